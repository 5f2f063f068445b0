"""Conversions and saturating arithmetic of images in grey levels, which are uint8 or float32.

Such "pixels" are tensors, (1, C, H, W), whose channels are interleaved, as OpenCV needs them.
"""

from functools import partial
from typing import Any, Literal

import cv2
import numpy as np
import torch
from torch import Tensor

from vidstyle.ops import dispatch
from vidstyle.ops.dispatch import map_pixels, primitive, view_array, view_tensor
from vidstyle.ops.resize import resize, size_of
from vidstyle.types import AnyArray, Mask

_STRIPE_ROWS = 32
"""Number of rows that `blend_images` processes at once, which stay in the CPU's cache."""


@primitive
def to_unit_range(pixels: Tensor) -> Tensor:
    """Converts an image in grey levels to contiguous float32, clamped to [0, 1]."""
    image = _split_channels(view_array(pixels), 255)
    return image if pixels.dtype == torch.uint8 else image.clamp_(0, 1)


@primitive
def to_pixels(image: Tensor, dtype: torch.dtype, scale: float = 255) -> Tensor:
    """Multiplies an image without negative values by `scale`, and returns pixels of `dtype`."""
    planes = image.numpy()[0]
    if dtype == torch.uint8:
        planes = [cv2.convertScaleAbs(plane, alpha=scale) for plane in planes]
    else:
        planes = np.float32(scale) * planes
    return view_tensor(cv2.merge([*planes]))


def change_dtype(pixels: Tensor, dtype: torch.dtype) -> Tensor:
    """Returns pixels in a dtype, without a copy if they have it."""
    return pixels if pixels.dtype == dtype else to_pixels(pixels, dtype, scale=1)


def widen(pixels: Tensor) -> Tensor:
    """Converts pixels on a GPU to float32, and returns pixels on a CPU unchanged.

    A GPU has no arithmetic in 8 bits, and would spend most of its time on converting.
    """
    return pixels if dispatch.uses_cpu_kernels(pixels) else pixels.float()


@primitive
def to_luma(image: Tensor) -> Tensor:
    """Returns the BT.601 luma of an RGB image, (1, 1, H, W), in the image's dtype and unit."""
    return map_pixels(partial(cv2.cvtColor, code=cv2.COLOR_RGB2GRAY), image)


@primitive
def to_luminance(pixels: Tensor) -> Tensor:
    """Returns the mean of an RGB image's channels, (1, 1, H, W), in the image's dtype and unit."""
    return map_pixels(partial(cv2.transform, m=np.full((1, 3), 1 / 3)), pixels)


@primitive
def convert_colors(image: Tensor, space: Literal["hsv", "lab"]) -> Tensor:
    """Converts an sRGB image in [0, 1] to HSV, with the hue in degrees, or to CIE L*a*b*."""
    code = cv2.COLOR_RGB2HSV if space == "hsv" else cv2.COLOR_RGB2Lab
    return _split_channels(cv2.cvtColor(view_array(image), code))


@primitive
def join_channel(colors: Tensor, plane: Tensor) -> Tensor:
    """Returns RGB pixels with a fourth channel of the same dtype, (1, 1, H, W)."""
    pixels = cv2.cvtColor(view_array(colors), cv2.COLOR_RGB2RGBA)
    return view_tensor(cv2.insertChannel(view_array(plane), pixels, 3))


@primitive
def take_colors(pixels: Tensor) -> Tensor:
    """Returns the first three of the four channels of pixels."""
    return map_pixels(partial(cv2.cvtColor, code=cv2.COLOR_RGBA2RGB), pixels)


@primitive
def take_fourth_channel(pixels: Tensor) -> Tensor:
    """Returns the last of the four channels of pixels, (1, 1, H, W)."""
    return map_pixels(partial(cv2.extractChannel, coi=3), pixels)


@primitive
def add_weighted(
    first: Tensor,
    weight: float,
    second: Tensor,
    second_weight: float,
    offset: float = 0,
    as_float: bool = False,
) -> Tensor:
    """Returns the weighted sum of two images plus an offset, in their dtype or as float32."""
    depth = cv2.CV_32F if as_float else -1
    return map_pixels(
        lambda x, y: cv2.addWeighted(x, weight, y, second_weight, offset, None, depth),
        first,
        second,
    )


@primitive
def add_change(pixels: Tensor, change: Tensor) -> Tensor:
    """Adds a float32 change of any size, with one channel or three, to RGB pixels."""
    image, values = view_array(pixels), view_array(change)
    enlarge = partial(resize, size=size_of(image), mode="bilinear")
    if image.dtype != np.uint8:
        return view_tensor(image + np.atleast_3d(enlarge(values)))
    # Each sign by itself fits into 8 bits, which are faster than floats, and saturate.
    parts = [enlarge(cv2.multiply(values, (sign,) * 4, dtype=cv2.CV_8U)) for sign in (1, -1)]
    gain, loss = (x if x.ndim == 3 else cv2.cvtColor(x, cv2.COLOR_GRAY2RGB) for x in parts)
    return view_tensor(cv2.subtract(cv2.add(image, gain), loss))


@primitive
def blend_images[ImageT: (AnyArray, Tensor)](start: ImageT, end: ImageT, alpha: ImageT) -> ImageT:
    """Interpolates linearly between two images, both uint8 or float32, and both arrays or tensors.

    `alpha`, a mask in [0, 1] of any size, is the weight of `end`. Equal pixels stay bit-identical.
    """
    return map_pixels(_blend_arrays, start, end, alpha)


def _blend_arrays(start: AnyArray, end: AnyArray, alpha: Mask) -> AnyArray:
    if start.dtype != np.uint8:
        alpha = resize(alpha, size_of(start), "bilinear")
        return start + (alpha if start.ndim == 2 else alpha[..., None]) * (end - start)
    plane = resize(cv2.convertScaleAbs(alpha, alpha=255), size_of(start), "bilinear")
    result = start.copy()
    for top in range(0, len(start), _STRIPE_ROWS):
        left, _, width, _ = cv2.boundingRect(plane[top : top + _STRIPE_ROWS])
        if width:
            box = np.s_[top : top + _STRIPE_ROWS, left : left + width]
            first, weights = result[box], cv2.merge([plane[box]] * (start.size // plane.size))
            # Each value moves towards `end` by at most `reach`, which needs no signed numbers.
            reach = cv2.multiply(cv2.absdiff(first, end[box]), weights, scale=1 / 255)
            cv2.min(cv2.max(end[box], cv2.subtract(first, reach)), cv2.add(first, reach), first)
    return result


def _split_channels(array: AnyArray, divisor: float = 1) -> Tensor:
    """Returns an array, (H, W[, C]), divided by a number, as a contiguous float32 tensor."""
    planes: Any = cv2.split(array)  # several times faster than a transposed copy
    result = np.empty((1, len(planes), *size_of(array)), np.float32)
    for plane, target in zip(planes, result[0], strict=True):
        np.divide(plane, divisor, out=target, dtype=np.float32)
    return torch.from_numpy(result)
