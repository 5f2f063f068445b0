"""Opens image files with Pillow, and rejects files whose headers show an unsupported content."""

import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

from PIL import Image, UnidentifiedImageError
from PIL.ExifTags import Base as Tag

from vidstyle.errors import MediaError, TooLargeError
from vidstyle.limits import MAX_PIXELS, MAX_SCAN_PIXELS, describe_excess

with suppress(ImportError):  # optional dependency
    import pillow_heif

    pillow_heif.register_heif_opener()

READABLE_SUFFIXES = frozenset(
    {".png", ".apng", ".jpg", ".jpeg", ".jfif", ".webp", ".gif", ".avif", ".heic", ".heif", ".hif"}
    | {".tif", ".tiff", ".exr", ".bmp", ".tga", ".jp2", ".ppm", ".pgm"}
)
"""Lower-case suffixes of the supported input image formats."""
_DEPTH_ADVICE = "save it with 8 or 16 bits per channel, or as EXR"
"""End of the error message about an image whose white level is unknown."""
_MAX_TIFF_DIRECTORIES = 32
"""Number of a TIFF's images that are searched for a second page. A pyramid has about ten."""
_LIMIT_LOCK = threading.Lock()
_previous_limits: list[int | None] = []
"""Stack of limits that `_raise_pillow_limit` restores, with the host's limit at the bottom."""


@contextmanager
def _raise_pillow_limit() -> Iterator[None]:
    """Raises Pillow's global limit on pixels while any thread is inside the `with` block.

    The last thread to leave restores the limit of the host program.
    """
    with _LIMIT_LOCK:
        _previous_limits.append(Image.MAX_IMAGE_PIXELS)
        Image.MAX_IMAGE_PIXELS = MAX_SCAN_PIXELS
    try:
        yield
    finally:
        with _LIMIT_LOCK:
            Image.MAX_IMAGE_PIXELS = _previous_limits.pop()


def _allowed_formats() -> list[str]:
    """Returns Pillow's names of the supported formats. Others, such as EPS, can run programs."""
    names = Image.registered_extensions()
    formats = {names[suffix] for suffix in READABLE_SUFFIXES & names.keys()}
    return sorted(formats, key=lambda name: name == "TGA")  # TGA has no signature, so try it last


def check_format(image: Image.Image) -> None:
    """Raises MediaError if a lazily opened Pillow image has an unsupported file format.

    An image whose pixels are already loaded always passes.
    """
    is_decoded = not getattr(image, "tile", None)
    if not is_decoded and image.format not in (*_allowed_formats(), "MPO"):  # MPO is a JPEG
        raise MediaError(
            f"{image.format} images are not supported; if you trust the file, call its load() first"
        )


def check_file_size(path: Path, size: tuple[int, int], max_pixels: int = MAX_PIXELS) -> None:
    """Raises TooLargeError if the (height, width) of an image or a video exceeds the limits."""
    if excess := describe_excess(size, max_pixels):
        raise TooLargeError(f"{path} has {excess}; scale it down")


@contextmanager
def open_image(path: Path, max_pixels: int = MAX_PIXELS) -> Iterator[Image.Image]:
    """Opens an image lazily with Pillow, if its content is in a supported format.

    Raises:
        MediaError: the file is not an image, is too large, has several pages, has pixels of an
            unknown range, or is corrupt, even if decoding fails only inside the `with` block.
    """
    try:
        with ExitStack() as stack:
            with _raise_pillow_limit():
                image = stack.enter_context(Image.open(path, formats=_allowed_formats()))
                check_file_size(path, (image.height, image.width), max_pixels)
                _check_pixels(path, image)
            if image.format == "TIFF" or max_pixels > MAX_PIXELS:  # Pillow checks while loading
                stack.enter_context(_raise_pillow_limit())
            yield image
    except MemoryError, MediaError:
        raise
    except Image.DecompressionBombError:
        raise TooLargeError(
            f"{path} is too large: the limit is {max_pixels // 10**6} megapixels; scale it down"
        ) from None
    except Exception as error:  # damaged files raise errors of many kinds
        advice = "convert it to PNG or JPEG (for HEIC, run: pip install pillow-heif)"
        if isinstance(error, UnidentifiedImageError) and path.suffix.lower() in (".tif", ".tiff"):
            advice = f"if it has floating-point pixels, {_DEPTH_ADVICE}"
        raise MediaError(f"cannot read {path} as an image: {error}; {advice}") from None


def _check_pixels(path: Path, image: Any) -> None:
    """Raises MediaError if reading an image would mean guessing its white, or dropping pages."""
    tags = getattr(image, "tag_v2", {})  # TIFF only
    is_signed = max(tags.get(Tag.SampleFormat, [1])) in (2, 3)
    if image.mode == "F" or is_signed or max(tags.get(Tag.BitsPerSample, [8])) > 16:
        raise MediaError(f"{path} has floating-point, signed or 32-bit pixels; {_DEPTH_ADVICE}")
    if tags and image.is_animated and _has_second_page(image):
        raise MediaError(
            f"{path} has several pages; save each as a file of its own, and pass their directory"
        )


def _has_second_page(tiff: Any) -> bool:
    """Returns whether a TIFF has a further image that is neither a thumbnail nor a mask."""
    width = tiff.width
    with suppress(EOFError):
        for number in range(1, _MAX_TIFF_DIRECTORIES):
            with suppress(SyntaxError):  # Pillow has no mode for a mask
                tiff.seek(number)
                subfile_type = tiff.tag_v2.get(Tag.NewSubfileType, 0)  # 1: reduced, 4: mask
                if not subfile_type & 5 and 4 * tiff.width > width:  # some thumbnails lack the flag
                    return True
    tiff.seek(0)
    return False
