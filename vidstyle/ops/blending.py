"""Operations that blend a stylized image with the input: by opacity, brightness or gradients."""

from __future__ import annotations

import cv2
import numpy as np
import torch
from torch.nn import functional

from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.filters import blend_images, grow_mask, guided_filter
from vidstyle.ops.resize import fit_size, resize, size_of
from vidstyle.types import AnyArray, FloatArray, ImageArray

_POISSON_PADDING_PX = 8
"""Padding around the images for Poisson blending, in pixels. The padding keeps the image border
from acting as a boundary of the blended region."""
_BRIGHTNESS_SIDE_PX = 240
"""Longest side, in pixels, at which the local mean brightness of an image is measured."""
_BRIGHTNESS_RADIUS_FRACTION = 1 / 24
"""Radius of the window of the local mean brightness, as a fraction of the image's longer side. In a
smaller window, large strokes would count as shading, and be evened out."""
_EDGE_CONTRAST = 0.1
"""Local standard deviation of the input's brightness, in RGB units, above which the local mean
follows an edge. A mean across the edge would cause a halo."""
_MIN_WEIGHT = 1e-4
"""Weight of an unstylized pixel in the local mean brightness, which avoids a division by zero."""
_ODDS_OFFSET = 0.02
"""Margin beyond black and white, in RGB units, which bounds the gain of `transfer_brightness`."""
_MAX_WHITE_KEEPING_AMOUNT = 0.6
"""Largest amount at which `transfer_brightness` keeps white. Up to this amount, dimming all
grey levels alike would look like a grey veil."""


def mix_integers(
    background: ImageArray, foreground: ImageArray, opacity: torch.Tensor
) -> ImageArray:
    """Mixes two images, (H, W, 3) of one dtype, by an opacity that is (1, 1, H, W) or a scalar.

    The channels are mixed one at a time, since a whole frame of 4K takes 100 MB as floats.
    """
    alpha = opacity.expand(1, 1, *size_of(background))[0, 0].numpy()
    mixed = np.empty_like(background)
    for channel in range(3):
        start = background[..., channel].astype(np.float32)
        mixed[..., channel] = blend_images(start, foreground[..., channel], alpha).round()
    return mixed


def add_difference(
    image: ImageArray, minuend: ImageArray, subtrahend: ImageArray, amount: float
) -> AnyArray:
    """Returns image + amount · (minuend − subtrahend), clipped, for three images of one dtype.

    The two signs of the difference are added in turn, so that no image is converted to floats.
    """
    brightened = cv2.addWeighted(image, 1, cv2.subtract(minuend, subtrahend), amount, 0)
    return cv2.addWeighted(brightened, 1, cv2.subtract(subtrahend, minuend), -amount, 0)


def transfer_brightness(
    image: torch.Tensor, content: torch.Tensor, amount: float, coverage: torch.Tensor
) -> torch.Tensor:
    """Moves the local mean brightness of a stylized image towards the content image's.

    A grey level x becomes g·x / (1 + (g − 1)·x), which multiplies the odds x / (1 − x) by the gain
    g, and so cannot clip (Schlick 1994, "Fast Alternatives to Perlin's Bias and Gain Functions").
    The gain is smooth except at the content's edges, so the strokes are kept. Areas that equal the
    content image, such as letterbox bars, stay as they are.

    That curve keeps white, so strong darkening would saturate light paint instead of dimming it.
    From `_MAX_WHITE_KEEPING_AMOUNT` to 1, darkening therefore fades to one factor for all grey
    levels.

    Args:
        image, content: the stylized image and the input frame, (1, 3, H, W) in [0, 1].
        amount: the exponent of the gain: 0 changes nothing, and 1 matches the content.
        coverage: the part of `image` that will be shown, (1, 1, H, W) in [0, 1], or a scalar 1.

    Returns:
        The adjusted image, (1, 3, H, W) in [0, 1].
    """
    guide = content[0].mean(dim=0).numpy()
    size = fit_size(size_of(guide), _BRIGHTNESS_SIDE_PX, min_side=1)
    radius = round(_BRIGHTNESS_RADIUS_FRACTION * max(size))
    # A letterbox and the outside of a mask are not stylized, and would cause a bright rim.
    differs = (image != content)[0].amax(dim=0).byte().numpy()  # `amax` is faster than `any`
    # The closing adds single pixels that equal the content by chance.
    is_stylized = cv2.morphologyEx(differs, cv2.MORPH_CLOSE, np.ones((3, 3)))
    weights = resize(is_stylized * coverage.squeeze().numpy(), size, "area") + _MIN_WEIGHT

    def measure_odds(brightness: FloatArray) -> FloatArray:
        small = resize(brightness, size, "area")
        mean = guided_filter(small, guide, radius, _EDGE_CONTRAST**2, weights).clip(0, 1)
        return (mean + _ODDS_OFFSET) / (1 + _ODDS_OFFSET - mean)

    odds = measure_odds(image[0].mean(dim=0).numpy())
    ratio = odds / measure_odds(guide)
    inverse_gain = np.where(is_stylized, cv2.pow(ratio, amount), 1)
    divisor = torch.lerp(torch.from_numpy(inverse_gain), torch.ones(()), image)
    if amount > _MAX_WHITE_KEEPING_AMOUNT:
        divisor_of_mean = (odds + inverse_gain) / (odds + 1)
        # White gets no darker than the input, which keeps lamps and lettering bright.
        plain_divisor = divisor_of_mean / np.maximum(divisor_of_mean * guide, 1)
        fade = (amount - _MAX_WHITE_KEEPING_AMOUNT) / (1 - _MAX_WHITE_KEEPING_AMOUNT)
        is_darkened = torch.from_numpy(inverse_gain > 1)
        divisor.lerp_(torch.from_numpy(plain_divisor), fade * is_darkened)
    return torch.div(image, divisor, out=divisor)  # in place, since large allocations are slow


def blend_poisson(image: torch.Tensor, content: torch.Tensor, mask: torch.Tensor) -> torch.Tensor:
    """Blends `image` into `content` inside a mask (Pérez et al. 2003, "Poisson Image Editing").

    The blend is computed in 8 bits. Pixels just outside the mask change too, so the caller should
    composite the result by the mask.

    Args:
        image, content: the foreground and the background, (1, 3, H, W) in [0, 1].
        mask: the region to blend, (1, 1, H, W). The mask is thresholded at half its maximum.

    Returns:
        The blended image, (1, 3, H, W) in [0, 1], or `image` itself if the mask is empty.
    """
    margin = _POISSON_PADDING_PX
    padding = (margin,) * 4
    foreground = to_array(functional.pad(image, padding, "replicate"))
    background = to_array(functional.pad(content, padding, "replicate"))
    inside = functional.pad(mask, padding, "replicate")[0, 0] > mask.max() / 2
    binary = 255 * inside.byte().numpy()
    binary = grow_mask(binary, 1)  # OpenCV fails on thin regions
    binary[[0, -1]] = 0  # OpenCV also fails on regions that touch the border
    binary[:, [0, -1]] = 0
    left, top, width, height = cv2.boundingRect(binary)
    if not width:
        return image
    center = left + width // 2, top + height // 2  # OpenCV centres the mask on this point
    blended = cv2.seamlessClone(foreground, background, binary, center, cv2.NORMAL_CLONE)
    return to_tensor(blended[margin:-margin, margin:-margin])
