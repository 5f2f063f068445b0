"""Compositing of a stylized frame over the input frame, by the mask and colour settings."""

from __future__ import annotations

from dataclasses import replace

import cv2
import numpy as np
import torch
from torch.nn import functional

from vidstyle.config.settings import Settings
from vidstyle.ops.color import transfer_luminance
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.filters import blend_images, guided_filter
from vidstyle.ops.resize import enlarge, fit_size, resize, size_of
from vidstyle.types import FloatArray, Frame, ImageArray, Size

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
levels alike would look like a grey veil."""


def reveals_input(has_masks: bool, settings: Settings) -> bool:
    """Returns whether masks or `strength` let the input's own pixels show in the output."""
    return has_masks or settings.strength < 1


def needs_content(has_masks: bool, settings: Settings) -> bool:
    """Returns whether `composite` needs the input frame, because of masks or colour settings.

    If not, `composite` returns the stylized image unchanged.
    """
    adjusts_colors = bool(settings.preserve_color or settings.preserve_brightness)
    return adjusts_colors or reveals_input(has_masks, settings)


def finish_frame(
    stylized: ImageArray,
    frame: Frame,
    original: Frame,
    masks: torch.Tensor | None,
    settings: Settings,
    size: Size,
) -> Frame:
    """Turns a stylized image into a frame of the output: composited, enlarged, and with alpha.

    Args:
        stylized: the stylized image at the render size, (h, w, 3).
        frame: the input frame as it was stylized, at the render size.
        original: the input frame in the output's format. `frame` can stand in, which is faster,
            unless the input has alpha or `reveals_input` holds.
        masks: the style masks, (num_styles, 1, H, W) in [0, 1]. None if the styles cover the frame.
        size: (H, W), the size of the output in pixels.
    """
    image = composite(stylized, frame, masks, settings, original)
    return replace(original, image=enlarge(image, size))


def composite(
    stylized: ImageArray,
    frame: Frame,
    masks: torch.Tensor | None,
    settings: Settings,
    original: Frame | None = None,
) -> ImageArray:
    """Composites a stylized image over the input frame.

    The opacity of the stylized image is `strength` times the sum of the style masks.
    `preserve_color` blends linearly towards stylizing only the luminance (Gatys et al. 2016,
    "Preserving Color in Neural Artistic Style Transfer"). For `preserve_brightness`, see
    `transfer_brightness`.

    Colours are adjusted at the render size, (h, w). Only the last mix has the output size, (H, W).

    Args:
        stylized: the stylized image, (h, w, 3).
        frame: the input frame as it was stylized, at the render size.
        masks: the style masks, (num_styles, 1, H, W) in [0, 1]. None if the styles cover the frame.
        original: the input frame at the output's size and bit depth. By default, `frame`.

    Returns:
        The composite, with the shape and dtype of `original`. If not `needs_content`, `stylized`.
    """
    if not needs_content(masks is not None, settings):
        return stylized
    image = to_tensor(stylized)
    content = to_tensor(frame.image)
    coverage = torch.ones(()) if masks is None else masks.sum(dim=0, keepdim=True).clamp(0, 1)
    opacity = settings.strength * coverage
    if masks is not None:
        coverage = resize(coverage, size_of(stylized), "bilinear")
    if settings.preserve_brightness:
        image = transfer_brightness(image, content, settings.preserve_brightness, coverage)
    if settings.preserve_color:
        image = torch.lerp(image, transfer_luminance(image, content), settings.preserve_color)
    if masks is not None and settings.mask_blend == "poisson":
        image = blend_poisson(image, content, coverage)
    if original is None or original is frame:  # nothing to enlarge, so round only once
        return to_array(content.lerp_(image, opacity), frame.image.dtype)
    foreground = enlarge(to_array(image, original.image.dtype), size_of(original.image))
    return _mix_integers(original.image, foreground, opacity)


def _mix_integers(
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


def transfer_brightness(
    image: torch.Tensor, content: torch.Tensor, amount: float, coverage: torch.Tensor
) -> torch.Tensor:
    """Moves the local mean brightness of a stylized image towards the content image's.

    A level x becomes g·x / (1 + (g − 1)·x), which multiplies the odds x / (1 − x) by the gain g,
    and so cannot clip (Schlick 1994, "Fast Alternatives to Perlin's Bias and Gain Functions").
    The gain is smooth except at the content's edges, so the strokes are kept. Areas that equal the
    content image, such as letterbox bars, stay as they are.

    That curve keeps white, so strong darkening would saturate light paint instead of dimming it.
    From `_MAX_WHITE_KEEPING_AMOUNT` to 1, darkening therefore fades to one factor for all levels.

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
    # Bars, and the outside of a mask, are not stylized. Counting them would cause a bright rim.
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
    binary = cv2.dilate(binary, np.ones((3, 3), np.uint8))  # OpenCV fails on thin regions
    binary[[0, -1]] = 0  # OpenCV also fails on regions that touch the border
    binary[:, [0, -1]] = 0
    left, top, width, height = cv2.boundingRect(binary)
    if not width:
        return image
    center = left + width // 2, top + height // 2  # OpenCV centres the mask on this point
    blended = cv2.seamlessClone(foreground, background, binary, center, cv2.NORMAL_CLONE)
    return to_tensor(blended[margin:-margin, margin:-margin])
