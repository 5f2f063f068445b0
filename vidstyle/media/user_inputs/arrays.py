"""Conversion of the images and masks that callers hold in memory."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import torch
from PIL import Image, ImageOps

from vidstyle.errors import UsageError
from vidstyle.limits import MAX_PIXELS, MAX_SCAN_PIXELS, describe_excess
from vidstyle.media.color_spaces import quantize
from vidstyle.media.decoding.source import input_kind
from vidstyle.media.images.files import check_aspect_ratio, read_image, read_style, to_style
from vidstyle.media.images.headers import check_format
from vidstyle.media.images.profiles import ImageColors
from vidstyle.ops.resize import resize, size_of
from vidstyle.paths import PathLike, is_path, to_path
from vidstyle.types import AnyArray, FloatArray, Frame, ImageArray, Mask, MaskReader, Size, to_uint8

type ImageLike = PathLike | Image.Image | AnyArray | torch.Tensor
"""An image as a caller passes it: a path, a Pillow image, an array or a tensor.

Arrays are (H, W, C) and tensors are (C, H, W) or (1, C, H, W), with C = 3 (RGB) or 4 (RGBA). Values
are uint8, uint16, or floats in [0, 1].
"""
type MaskLike = AnyArray | torch.Tensor
"""A mask as a caller passes it, in [0, 1]: (H, W) for all frames, or (T, H, W) for T frames."""
type Restorer = Callable[[ImageArray], Any]
"""A function that converts a stylized image to the type, dtype and device of the caller's image."""
_RANGE_TOLERANCE = 1e-3
"""Largest distance outside [0, 1] at which a float value is clipped instead of rejected.

The tolerance allows for rounding errors in the caller's images and masks.
"""


def image_path(name: PathLike) -> Path:
    """Converts a name to a `Path`. Raises UsageError unless the path names a still image."""
    path = to_path(name)
    if input_kind(path) != "image":
        raise UsageError(f"{path}: not a single image; for videos, use vidstyle.stylize")
    return path


def load_style(style: ImageLike) -> ImageArray:
    """Returns a style image as (H, W, 3) uint8 sRGB, of at most about `MAX_STYLE_PIXELS`."""
    if is_path(style):
        return read_style(image_path(style))
    return to_style(to_pixels(style, MAX_SCAN_PIXELS)[0])


def to_pixels(image: ImageLike, max_pixels: int = MAX_PIXELS) -> tuple[ImageArray, Restorer]:
    """Converts a caller's image to an integer array, and returns the inverse conversion too.

    Returns:
        The pixels, (H, W, 3 or 4) uint8 or uint16, and a function that converts such an array back
        to the type of `image`. Floats become uint16. For a path, the function gives a Pillow image.
    """
    if is_path(image):
        return read_image(image_path(image)), lambda result: Image.fromarray(to_uint8(result))
    if isinstance(image, Image.Image):
        check_format(image)
        _check_size((image.height, image.width), max_pixels)
        if image.mode.startswith(("I", "F")):  # Pillow would clip these to 8 bits
            raise UsageError(f"cannot read Pillow's mode {image.mode}; pass a path or an array")
        colors = ImageColors.read(image)
        return colors.convert_image(ImageOps.exif_transpose(image)), Image.fromarray
    if isinstance(image, torch.Tensor):
        return _tensor_to_pixels(image)
    if not isinstance(image, np.ndarray):
        raise UsageError(
            f"expected a path, a Pillow image, an array or a tensor, got {type(image).__name__}"
        )
    if image.shape[2:] not in ((3,), (4,)) or not image.size:
        raise UsageError(f"expected an array (H, W, 3 or 4), got {image.shape}")
    _check_size(size_of(image), max_pixels)
    dtype = image.dtype
    if dtype in (np.uint8, np.uint16):
        return image.copy(), np.array  # the caller may reuse either buffer
    if dtype.kind != "f":
        raise UsageError(f"expected an image of uint8, uint16 or float, got {dtype}")
    pixels = quantize(_to_unit_range(image, "float image"))
    return pixels, lambda result: (result / 65535).astype(dtype)


def _check_size(size: Size, max_pixels: int) -> None:
    if excess := describe_excess(size, max_pixels):
        raise UsageError(f"the image has {excess}; scale it down")


def _tensor_to_pixels(image: torch.Tensor) -> tuple[ImageArray, Restorer]:
    """Converts a (C, H, W) or (1, C, H, W) tensor to (H, W, C) pixels, and returns the inverse."""
    shape, device, dtype = tuple(image.shape), image.device, image.dtype
    if shape[:-2] not in ((3,), (4,), (1, 3), (1, 4)):
        raise UsageError(f"expected a tensor (C, H, W) or (1, C, H, W) with C=3 or 4, got {shape}")
    if image.is_floating_point():
        image = image.float()  # NumPy has no bfloat16
    pixels, restore_array = to_pixels(image.reshape(shape[-3:]).permute(1, 2, 0).numpy(force=True))

    def restore(result: ImageArray) -> torch.Tensor:
        tensor = torch.from_numpy(restore_array(result)).permute(2, 0, 1).contiguous()
        return tensor.reshape(*shape[:-2], *size_of(result)).to(device, dtype)

    return pixels, restore


def mask_reader(mask: MaskLike, output_size: Size) -> MaskReader:
    """Returns a function that gives a frame's mask at the frame's size. The last mask repeats.

    Args:
        output_size: (height, width) of the output, whose aspect ratio the masks must have.

    Raises:
        UsageError: the mask has the wrong type or shape. The returned function raises UsageError
            if a mask has the wrong range or aspect ratio.
    """
    if not (isinstance(mask, np.ndarray | torch.Tensor) and mask.ndim in (2, 3) and len(mask)):
        raise UsageError("--mask: expected an array or a tensor, (H, W) or (T, H, W)")
    masks = mask[None] if mask.ndim == 2 else mask

    def read(frame: Frame) -> Mask:
        values = masks[min(frame.index, len(masks) - 1)]
        if isinstance(values, torch.Tensor):
            values = values.float().numpy(force=True)
        check_aspect_ratio("--mask: the mask", size_of(values), output_size)
        return resize(_to_unit_range(values, "mask"), size_of(frame.image))

    return read


def _to_unit_range(values: AnyArray, name: str) -> FloatArray:
    """Returns float32 clipped to [0, 1]. Raises UsageError for values clearly outside [0, 1]."""
    if not -_RANGE_TOLERANCE <= values.min() <= values.max() <= 1 + _RANGE_TOLERANCE:
        raise UsageError(
            f"expected a {name} in [0, 1], got [{values.min():.4g}, {values.max():.4g}]; "
            "scale or clip it"
        )
    return values.astype(np.float32).clip(0, 1)
