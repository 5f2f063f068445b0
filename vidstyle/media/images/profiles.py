"""Converts the colours of an image file to sRGB, by the file's ICC profile or colour tags."""

import io
import re
from contextlib import suppress
from functools import lru_cache
from typing import Any, NamedTuple

import av
import numpy as np
from PIL import Image, ImageCms

from vidstyle.media.color_spaces import HLG, PQ, to_srgb
from vidstyle.types import AnyArray, ImageArray, ImageUint8

_PROFILE_MODES = {"RGB ": "RGB", "GRAY": "L", "CMYK": "CMYK"}
"""The colour space of an ICC profile → Pillow's mode of the images that the profile describes."""
_MAX_SRGB_ERROR_GREY_LEVELS = 0.5
"""Largest mean change of colours, in 8-bit grey levels, by a profile that counts as sRGB. The many
profiles of sRGB differ in their rounding, which must not change any pixel."""
_PROBE_LEVELS = np.arange(0, 256, 15, dtype=np.uint8)
"""The values of each channel on which a profile is compared with sRGB."""


class ImageColors(NamedTuple):
    """The colour encoding that an image file declares for its pixel values."""

    profile: bytes | None
    """The embedded ICC profile."""
    tags: tuple[int, int] | None
    """The codes of the primaries and the transfer function (ITU-T H.273), which FFmpeg shares."""

    @classmethod
    def read(cls, image: Image.Image) -> ImageColors:
        """Reads an image's colour encoding. Loading a PNG or an AVIF first would lose its tags."""
        profile = image.info.get("icc_profile")
        tags = _read_tags(image)
        if not _is_hdr(tags) and profile:  # a profile can have tags too, but cannot tone-map
            tags = _search_tags(rb"cicp\0\0\0\0(.)(.)", profile)
        return cls(profile, tags if _is_hdr(tags) or not profile else None)

    def convert(self, pixels: ImageArray) -> ImageArray:
        """Converts (H, W, 3 or 4) to sRGB, with the same dtype. A corrupt profile is ignored."""
        if self.tags:
            return to_srgb(pixels, *self.tags)
        transform = _build_transform(self.profile)
        if transform is None or transform.input_mode == "CMYK":
            return pixels
        colors: Any = pixels[..., :3]
        if pixels.dtype == np.uint8:
            colors = _apply(transform, colors)
        else:  # Pillow converts only 8 bits, so interpolate between two 8-bit colours
            lower = np.minimum(colors // 257, 254).astype(np.uint8)
            start, stop = (
                _apply(transform, codes).astype(np.int32) for codes in (lower, lower + 1)
            )
            colors = (257 * start + (stop - start) * (colors - np.uint16(257) * lower)).astype("u2")
        return np.dstack([colors, pixels[..., 3:]])

    def convert_image(self, image: Image.Image) -> ImageUint8:
        """Converts an 8-bit image to sRGB, (H, W, 3), or (H, W, 4) if it has transparency data."""
        if image.mode == "CMYK":
            transform = _build_transform(self.profile)
            if transform is not None and transform.input_mode == "CMYK":
                return np.asarray(transform.apply(image))
            return np.asarray(image.convert("RGB"))
        pixels = np.asarray(image.convert("RGBA" if image.has_transparency_data else "RGB"))
        return np.asarray(self.convert(pixels), np.uint8)


def _is_hdr(tags: tuple[int, int] | None) -> bool:
    return tags is not None and tags[1] in (PQ, HLG)


def _read_tags(image: Any) -> tuple[int, int] | None:
    """Returns the colour tags of a HEIC, PNG or AVIF image, which Pillow does not apply."""
    if nclx := image.info.get("nclx_profile"):
        return nclx["color_primaries"], nclx["transfer_characteristics"]
    if image.format not in ("PNG", "AVIF") or not getattr(image, "fp", None):
        return None
    position = image.fp.tell()
    image.fp.seek(0)
    data = image.fp.read(image.tile[0].offset if image.tile else -1)  # an AVIF has no tile
    image.fp.seek(position)
    if image.format == "PNG":
        return _search_tags(rb"\0\0\0\x04cICP(.)(.)", data)
    with suppress(av.FFmpegError), av.open(io.BytesIO(data), format="mov") as container:
        for stream in container.streams.video:  # the `colr` box may lack the bitstream's tags
            return stream.codec_context.color_primaries, stream.codec_context.color_trc
    return _search_tags(rb"colrnclx\0(.)\0(.)", data)  # FFmpeg refuses several layers


def _search_tags(pattern: bytes, data: bytes) -> tuple[int, int] | None:
    """Returns the primaries and the transfer function, which a pattern captures as a byte each."""
    match = re.search(pattern, data, re.DOTALL)
    return (ord(match[1]), ord(match[2])) if match else None


@lru_cache(maxsize=4)
def _build_transform(profile: bytes | None) -> ImageCms.ImageCmsTransform | None:
    """Returns the conversion from a profile to sRGB, or None if the profile is sRGB or corrupt."""
    with suppress(ImageCms.PyCMSError, OSError, KeyError):
        source = ImageCms.ImageCmsProfile(io.BytesIO(profile or b""))
        mode = _PROFILE_MODES[source.profile.xcolor_space]
        intent = ImageCms.Intent.RELATIVE_COLORIMETRIC
        transform = ImageCms.buildTransform(
            source, ImageCms.createProfile("sRGB"), mode, "RGB", intent
        )
        return None if mode != "CMYK" and _keeps_colors(transform) else transform
    return None


def _keeps_colors(transform: ImageCms.ImageCmsTransform) -> bool:
    """Returns whether a conversion of RGB or grey changes the colours by no more than rounding."""
    channels = np.meshgrid(*[_PROBE_LEVELS] * 3)
    if transform.input_mode == "L":
        channels = (channels[0],) * 3
    colors = np.stack(channels, axis=-1).reshape(1, -1, 3)
    error = np.abs(_apply(transform, colors).astype(int) - colors).mean()
    return bool(error <= _MAX_SRGB_ERROR_GREY_LEVELS)


def _apply(transform: ImageCms.ImageCmsTransform, colors: AnyArray) -> ImageUint8:
    """Converts (H, W, 3) uint8. A grey profile does not apply to an image that has colours."""
    if transform.input_mode == "L":
        if (colors != colors[..., :1]).any():
            return colors
        colors = colors[..., 0]
    return np.asarray(transform.apply(Image.fromarray(colors)))
