"""Compositing of a stylized frame over the input frame, by the mask and colour settings."""

from __future__ import annotations

import cv2
import numpy as np
import torch
from torch.nn import functional

from vidstyle.config.settings import Settings
from vidstyle.ops.color import transfer_luminance
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.types import Frame, ImageArray

_POISSON_PADDING_PX = 8
"""Padding around the images for Poisson blending, in pixels. The padding keeps the image border
from acting as a boundary of the blended region."""


def shows_content(has_masks: bool, settings: Settings) -> bool:
    """Returns whether `composite` needs the input frame, because of masks or colour settings.

    If not, `composite` returns the stylized image unchanged.
    """
    return has_masks or settings.preserve_color > 0 or settings.strength < 1


def composite(
    stylized: ImageArray, frame: Frame, masks: torch.Tensor | None, settings: Settings
) -> ImageArray:
    """Composites a stylized image over the input frame.

    The opacity of the stylized image is `strength` times the sum of the style masks.
    `preserve_color` blends linearly towards stylizing only the luminance (Gatys et al. 2016,
    "Preserving Color in Neural Artistic Style Transfer").

    Args:
        stylized: the stylized image, (H, W, 3), at the size of `frame`.
        masks: the style masks, (num_styles, 1, H, W) in [0, 1]. None if the styles cover the frame.

    Returns:
        The composite, with the shape and dtype of `stylized`.
    """
    if not shows_content(masks is not None, settings):
        return stylized
    image = to_tensor(stylized)
    content = to_tensor(frame.image)
    if settings.preserve_color:
        image = torch.lerp(image, transfer_luminance(image, content), settings.preserve_color)
    opacity = torch.tensor(settings.strength)
    if masks is not None:
        coverage = masks.sum(dim=0, keepdim=True).clamp(0, 1)
        if settings.mask_blend == "poisson":
            image = blend_poisson(image, content, coverage)
        opacity = opacity * coverage
    return to_array(torch.lerp(content, image, opacity), stylized.dtype)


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
