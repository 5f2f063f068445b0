"""Decodes images of more than 8 bits per channel, which Pillow would clip or reduce."""

from pathlib import Path
from typing import Any

import av
import numpy as np
from PIL import Image
from PIL.ExifTags import Base as Tag

from vidstyle.media.color_spaces import to_rgb
from vidstyle.types import AnyArray, ImageArray, ImageUint16

_DEMUXERS = {"PNG": "png_pipe", "TIFF": "tiff_pipe", "JPEG2000": "j2k_pipe"}
"""Pillow's name of each format whose deep images FFmpeg decodes → FFmpeg's name of the demuxer."""
_JPEG2000_HEADER_BYTES = 4096
"""Number of bytes at the start of a JPEG 2000 file that are searched for the bit depth."""


def read_deep_pixels(path: Path, image: Image.Image) -> ImageArray | None:
    """Returns a deep image as (H, W, 3 or 4) uint16, or None to read 8 bits with Pillow."""
    if is_deep_grey(image) and not image.has_transparency_data:
        return np.dstack([scale_grey(np.asarray(image), image)] * 3)
    if not _needs_ffmpeg(path, image):
        return None
    with av.open(f"file:{path}", format=_DEMUXERS[str(image.format)]) as container:
        return to_rgb(next(container.decode(video=0)))


def is_deep_grey(image: Image.Image) -> bool:
    """Returns whether an image has one channel of 9 to 16 bits."""
    return image.mode.startswith("I")


def scale_grey(values: AnyArray, image: Image.Image) -> ImageUint16:
    """Converts values of a deep grey image to uint16, with black at 0 and white at 65535."""
    tags = getattr(image, "tag_v2", {})  # Pillow scales all formats but TIFF
    white = 2 ** max(tags.get(Tag.BitsPerSample, [16])) - 1
    scaled = (values.astype(np.uint32) * 65535 // white).astype(np.uint16)
    return ~scaled if tags.get(Tag.PhotometricInterpretation) == 0 else scaled


def is_deep_jpeg2000(path: Path, image: Image.Image) -> bool:
    """Returns whether an image is a JPEG 2000 of over 8 bits, whose white Pillow turns black."""
    if image.format != "JPEG2000":
        return False
    with path.open("rb") as file:
        _, marker, sizes = file.read(_JPEG2000_HEADER_BYTES).partition(b"\xff\x4f\xff\x51")
    return not marker or sizes[38] >= 8  # the number of bits minus 1, in the marker SIZ


def _needs_ffmpeg(path: Path, image: Any) -> bool:
    """Returns whether an image has deep colours, in a layout that FFmpeg decodes correctly."""
    if image.format == "PNG":
        return ";16" in str(image.tile)
    if image.format != "TIFF" or image.mode == "CMYK":
        return is_deep_jpeg2000(path, image)
    tags = image.tag_v2
    has_plain_alpha = tags.get(Tag.ExtraSamples, ()) in ((), (2,))
    is_plain = has_plain_alpha and Tag.TileWidth not in tags and not tags._bigtiff
    return is_plain and 16 in tags.get(Tag.BitsPerSample, ())
