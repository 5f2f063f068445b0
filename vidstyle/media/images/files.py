"""Reading and writing of image files. Embedded colour profiles are converted to sRGB."""

import logging
import math
from contextlib import suppress
from pathlib import Path
from typing import Any

import cv2
import numpy as np
from PIL import Image
from PIL.ExifTags import IFD, TAGS
from PIL.ExifTags import Base as Tag

from vidstyle.errors import TooLargeError, UsageError
from vidstyle.limits import MAX_PIXELS, MAX_SCAN_PIXELS
from vidstyle.media.diagnostics import collect_diagnostics
from vidstyle.media.images.deep import is_deep_grey, is_deep_jpeg2000, read_deep_pixels, scale_grey
from vidstyle.media.images.exr import is_exr, read_exr, read_exr_size, write_exr
from vidstyle.media.images.headers import open_image
from vidstyle.media.images.profiles import ImageColors
from vidstyle.media.privacy import filter_exif, name_private_tags
from vidstyle.ops.resize import resize, size_of
from vidstyle.paths import atomic_write
from vidstyle.types import Frame, ImageArray, ImageUint8, Size, to_uint8, to_uint16

logger = logging.getLogger(__name__)

ANIMATED_SUFFIXES = (".gif", ".webp", ".apng")
"""Suffixes of the output image formats that hold several frames."""
OPAQUE_SUFFIXES = (".jpg", ".jpeg", ".bmp")
"""Suffixes of the output image formats that are written without an alpha channel."""
DEEP_SUFFIXES = (".png", ".tif", ".tiff", ".exr")
"""Suffixes of the output image formats that keep more than 8 bits per channel."""
WRITABLE_SUFFIXES = DEEP_SUFFIXES + OPAQUE_SUFFIXES + ANIMATED_SUFFIXES
"""Lower-case suffixes of all output image formats."""
MAX_STYLE_PIXELS = 1 << 21
"""Area in pixels to which a larger style image is reduced when it is read.

The area is twice the largest area at which the network sees a style image.
"""
MAX_INIT_PIXELS = 1 << 24
"""Area in pixels to which a larger initial image (`--init`) is reduced when it is read.

The limit is higher than for a style image, because an initial image's detail can reach the output.
"""
_POSSIBLY_ANIMATED_SUFFIXES = frozenset({*ANIMATED_SUFFIXES, ".png", ".avif"})
"""Suffixes of the input images that have to be opened to tell a still image from an animation."""
_MAX_ASPECT_RATIO_ERROR = 0.03
"""Largest relative difference between the aspect ratios of a mask or painting and of the frames.

Larger differences indicate cropping rather than rounding.
"""


# Reading --------------------------------------------------------------------------------------


def is_animated(path: Path) -> bool:
    """Returns whether an image file has several frames. Raises MediaError for a corrupt file."""
    if path.suffix.lower() not in _POSSIBLY_ANIMATED_SUFFIXES:
        return False
    # The limit on the size depends on the use of the image, so the reader reports an excess.
    with suppress(TooLargeError), collect_diagnostics(path), open_image(path) as image:
        return bool(getattr(image, "is_animated", False))
    return False


def has_alpha_channel(path: Path) -> bool:
    """Returns whether an image's header allows for transparency. Always true for an EXR file."""
    if is_exr(path):
        return True
    with open_image(path) as image:
        return image.has_transparency_data


def is_from_camera(path: Path) -> bool:
    """Returns whether an image's EXIF names a camera, the time of a shot, or a rotation."""
    if is_exr(path):
        return False
    with collect_diagnostics(path), open_image(path) as image:
        exif = image.getexif()
        is_rotated = exif.get(Tag.Orientation, 1) > 1
        is_dated = Tag.DateTimeOriginal in exif.get_ifd(IFD.Exif)
        return is_rotated or is_dated or Tag.Make in exif or Tag.Model in exif


def read_image_size(path: Path, max_pixels: int = MAX_PIXELS) -> Size:
    """Reads an image's (height, width) from the header, without applying the EXIF orientation.

    Raises:
        MediaError: the file is no image that can be read, or has more than `max_pixels`.
    """
    with collect_diagnostics(path):
        if is_exr(path):
            return read_exr_size(path)
        with open_image(path, max_pixels) as image:
            return image.height, image.width


def read_style_size(path: Path) -> Size:
    """Reads a style image's (height, width) from the header. A style may be a very large scan."""
    return read_image_size(path, MAX_SCAN_PIXELS)


def read_image(path: Path) -> ImageArray:
    """Reads an image as sRGB, and applies its EXIF orientation.

    Returns:
        (H, W, 3), or (H, W, 4) if any pixel is not opaque. uint16 for EXR and 16-bit files,
        otherwise uint8.
    """
    with collect_diagnostics(path):
        if is_exr(path):
            pixels: ImageArray = read_exr(path)
        else:
            with open_image(path) as image:
                colors = ImageColors.read(image)
                deep = read_deep_pixels(path, image)
                pixels = colors.convert_image(image) if deep is None else colors.convert(deep)
                pixels = _apply_orientation(pixels, image)
    return drop_opaque_alpha(pixels)


def _apply_orientation(pixels: ImageArray, image: Image.Image) -> ImageArray:
    """Rotates and flips the decoded pixels of an image according to its EXIF orientation."""
    # Read the tag after decoding: Pillow orients TIFFs itself and then removes the tag.
    orientation = image.getexif().get(Tag.Orientation, 1)
    if orientation in (5, 6, 7, 8):
        pixels = pixels.swapaxes(0, 1)
    if orientation in (2, 3, 6, 7):
        pixels = pixels[:, ::-1]
    if orientation in (3, 4, 7, 8):
        pixels = pixels[::-1]
    return pixels


def drop_opaque_alpha(pixels: ImageArray) -> ImageArray:
    """Returns a contiguous (H, W, 3 or 4) image, without alpha if all pixels are opaque."""
    result: Any = pixels
    if pixels.shape[2] == 4 and pixels[..., 3].min() == np.iinfo(pixels.dtype).max:
        result = pixels[..., :3]
    return np.ascontiguousarray(result)


def flatten_alpha(image: ImageArray) -> ImageArray:
    """Composites an image, (H, W, 3 or 4), over white. Returns (H, W, 3) with the same dtype."""
    if image.shape[2] == 3:
        return image
    white = np.float32(np.iinfo(image.dtype).max)
    alpha = image[..., 3:] / white
    composite: Any = white - alpha * (white - image[..., :3])
    return composite.round().astype(image.dtype)


def split_alpha(pixels: ImageArray) -> dict[str, Any]:
    """Returns the fields `image` and `alpha` of a `Frame` with these pixels, (H, W, 3 or 4)."""
    alpha = pixels[..., 3] if pixels.shape[2] == 4 else None
    return {"image": np.ascontiguousarray(pixels[..., :3]), "alpha": alpha}


def stack_alpha(frame: Frame) -> ImageArray:
    """Returns a frame as (H, W, 4) RGBA, or as (H, W, 3) if it has no alpha."""
    if frame.alpha is None:
        return frame.image
    is_16_bit = frame.image.dtype == np.uint16
    alpha: Any = to_uint16(frame.alpha) if is_16_bit else to_uint8(frame.alpha)
    return np.dstack([frame.image, alpha])


def read_style(path: Path, max_pixels: int = MAX_STYLE_PIXELS) -> ImageUint8:
    """Reads a style image as (H, W, 3) uint8 sRGB, reduced to at most about `max_pixels`."""
    height, width = read_style_size(path)
    factor = math.isqrt(height * width // max_pixels)
    if factor < 2 or is_exr(path):
        return to_style(read_image(path), max_pixels)
    with collect_diagnostics(path), open_image(path, MAX_SCAN_PIXELS) as image:
        if is_deep_jpeg2000(path, image):
            return to_style(read_image(path), max_pixels)
        colors = ImageColors.read(image)
        image.draft(None, (math.ceil(width / factor), math.ceil(height / factor)))  # JPEG only
        pixels = _apply_orientation(colors.convert_image(_reduce(image, max_pixels)), image)
    return to_style(drop_opaque_alpha(pixels), max_pixels)


def _reduce(image: Image.Image, min_pixels: int) -> Image.Image:
    """Shrinks an image by the largest whole factor that leaves at least `min_pixels` pixels.

    The image is converted in strips, so that no copy has the full size.
    """
    image.load()  # can rotate a TIFF
    width, height = image.size
    factor = max(math.isqrt(width * height // min_pixels), 1)
    mode = "L" if is_deep_grey(image) else image.mode
    if image.has_transparency_data:
        mode = "RGBA"
    elif mode not in ("L", "CMYK"):  # these have their own colour profiles
        mode = "RGB"
    reduced = Image.new(mode, (math.ceil(width / factor), math.ceil(height / factor)))
    rows = 64 * factor
    for top in range(0, height, rows):
        strip = image.crop((0, top, width, min(top + rows, height)))
        if is_deep_grey(image):  # Pillow would clip it
            strip = Image.fromarray(to_uint8(scale_grey(np.asarray(strip), image)))
        reduced.paste(strip.convert(mode).reduce(factor), (0, top // factor))
    return reduced


def to_style(image: ImageArray, max_pixels: int = MAX_STYLE_PIXELS) -> ImageUint8:
    """Converts (H, W, 3 or 4) to a style image: (H, W, 3) uint8 of at most about `max_pixels`.

    Transparent borders are cropped, and the rest is composited over white.
    """
    if image.shape[2] == 4 and image[..., 3].any():
        visible = (image[..., 3] > 0).astype(np.uint8)
        left, top, width, height = cv2.boundingRect(visible)
        image = image[top : top + height, left : left + width]
    image = flatten_alpha(image)
    height, width = size_of(image)
    scale = math.sqrt(max_pixels / (height * width))
    if scale < 1:
        image = resize(image, (math.ceil(height * scale), math.ceil(width * scale)), "area")
    return to_uint8(image)


def check_aspect_ratio(
    name: str, size: Size, frame_size: Size, advice: str = "create it from an uncropped frame"
) -> None:
    """Raises UsageError unless a mask or painting has the aspect ratio of the frames, within 3 %.

    Sizes are (height, width). The message begins with `name`, and ends with `advice`.
    """
    height, width = size
    frame_height, frame_width = frame_size
    relative_aspect = width * frame_height / (height * frame_width)
    if abs(relative_aspect - 1) > _MAX_ASPECT_RATIO_ERROR:
        raise UsageError(
            f"{name} has a different aspect ratio ({width}×{height}) from the frames"
            f" ({frame_width}×{frame_height}); {advice}"
        )


# Writing --------------------------------------------------------------------------------------


def write_image(path: Path, image: ImageArray, **metadata: Any) -> None:
    """Atomically writes (H, W, 3 or 4) sRGB in the format given by the suffix of `path`.

    PNG and TIFF keep 16 bits per channel. For formats without alpha, the image is composited over
    white. An 8-bit PNG may also be grey, (H, W).

    Args:
        **metadata: keyword arguments of Pillow's `save`, such as `exif` and `dpi`. A 16-bit PNG
            takes only `exif`, and an EXR or a 16-bit TIFF takes none.
    """
    suffix = path.suffix.lower()
    pixels = flatten_alpha(image) if suffix in OPAQUE_SUFFIXES else image
    with atomic_write(path) as temporary:
        if suffix == ".exr":
            write_exr(temporary, pixels)
        elif pixels.dtype == np.uint16 and suffix in DEEP_SUFFIXES:
            write_with_opencv(temporary, pixels, exif=metadata.get("exif"))
        else:
            pixels = to_uint8(pixels).copy()
            if suffix == ".gif":  # GIF has only binary transparency
                pixels[..., 3:] = np.where(pixels[..., 3:] > 127, 255, 0)
            converted = Image.fromarray(pixels)
            # PNG compression level 1 is five times faster than the default, for 10 % more bytes.
            converted.save(temporary, quality=95, subsampling=0, compress_level=1, **metadata)


def write_with_opencv(
    path: Path, image: ImageArray, *options: int, exif: Image.Exif | None = None
) -> None:
    """Writes (H, W, 3 or 4) uint8 or uint16 RGB as a PNG or TIFF, keeping the bit depth.

    Args:
        *options: the parameters of `cv2.imwrite`, as alternating identifiers and values.
        exif: the tags to write into a PNG.
    """
    blocks = [np.frombuffer(exif.tobytes().removeprefix(b"Exif\0\0"), np.uint8)] if exif else []
    kinds = [cv2.IMAGE_METADATA_EXIF] * len(blocks)
    _, data = cv2.imencodeWithMetadata(path.suffix, swap_channels(image), kinds, blocks, options)
    path.write_bytes(data.data)


def swap_channels(image: Any) -> Any:
    """Converts an image, (H, W, 3 or 4), from RGB to OpenCV's BGR, or back. Alpha stays."""
    return cv2.cvtColor(image, cv2.COLOR_RGBA2BGRA if image.shape[2] == 4 else cv2.COLOR_RGB2BGR)


def read_metadata(path: Path) -> dict[str, Any]:
    """Returns `dpi` and the `exif` that may be copied, as keywords for Pillow's `save`.

    Logs a warning that names the private metadata that stays behind.
    """
    if is_exr(path):
        return {}
    with collect_diagnostics(path), open_image(path) as image:
        metadata = {"dpi": image.info["dpi"]} if image.info.get("dpi") else {}
        if exif := filter_exif(image.getexif()):
            metadata["exif"] = exif
        fields = {**image.getexif(), **image.getexif().get_ifd(IFD.Exif)}
        tags = {TAGS.get(tag, ""): value for tag, value in fields.items() if tag != Tag.MakerNote}
        tags |= {str(key): image.info[key] for key in image.info.keys() - {"exif", "icc_profile"}}
        if kinds := ", ".join(sorted({*name_private_tags(tags)})):
            logger.warning("the output will lack these parts of %s: %s", path, kinds)
        return metadata
