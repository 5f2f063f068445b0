"""Corrects a warped canvas by what has changed in the content since its strokes were made.

    output(t) = warp(stylized(reference)) + content(t) − warp(content(reference))

Lighting, shadows and snow therefore need no special handling. Colours are compared at the working
resolution, and structures that are too thin for that resolution at the render size.
"""

from functools import partial

import torch
from torch import Tensor
from torch.nn.functional import softshrink

from vidstyle.ops.filters import gaussian_blur, is_blank, mean_channel, ramp
from vidstyle.ops.pixels import to_pixels
from vidstyle.ops.resize import resample
from vidstyle.synthesis.sharpness import restore_variance
from vidstyle.temporal.analysis import FrameContent
from vidstyle.temporal.canvas import Canvas, Map
from vidstyle.temporal.detail import detail_change_mask, replace_detail

_CHANGE_SIGMA_PX = 0.6
"""Sigma of the blur on the colour change that `render` adds, in working-resolution pixels."""
_RELIGHT_SIGMA_PX = 4
"""Sigma of the blur that reduces a colour change to lighting, in working-resolution pixels."""
_MAX_RELIGHT_GREY_LEVELS = 24
"""Largest colour change that `relight` applies. With more, a flash in a keyframe would last."""
_MAX_HIDDEN_GREY_LEVELS = 32
"""Largest change of the detail, in grey levels, that brushwork hides. Fur changes by less."""
_REPLACED_COVERAGES = 0.15, 0.65
"""Two values of `Map.CHANGED_DETAIL` at which none and all of the detail is replaced. A thin line
covers only a part of a working-resolution pixel."""
_CODEC_NOISE_GREY_LEVELS = 8
"""Soft threshold on colour changes, which drops codec noise, so that static regions stay still."""


def render(canvas: Canvas, content: FrameContent) -> Tensor:
    """Returns the image to show, (1, 3, H, W), for the canvas and the content of a frame.

    The colour difference between the frame and the depicted content is added, the strokes get back
    the contrast that warping has removed, and changed detail is replaced.
    """
    change = content.noise.remove(content.descriptor[:, :3] - canvas.descriptor[:, :3])
    change = softshrink(gaussian_blur(change, _CHANGE_SIGMA_PX), _CODEC_NOISE_GREY_LEVELS)
    image = canvas.to_image(_keep_hue_of_people(canvas, change))
    image = restore_variance(image, canvas.maps.narrow(1, Map.FINE_VARIANCE, 2))
    mask = ramp(canvas.get(Map.CHANGED_DETAIL), *_REPLACED_COVERAGES)
    return replace_detail(image, canvas.detail, content.detail, mask)


def mark_changed_detail(canvas: Canvas, content: FrameContent) -> Canvas:
    """Sets `Map.CHANGED_DETAIL` where a frame and its warped canvas have different edges.

    Under brushwork, only edges as strong as a subtitle's count.
    """
    depicted = to_pixels(canvas.detail, torch.uint8, scale=1)
    compare = partial(detail_change_mask, content.detail, depicted, canvas.working_size)
    changed, brushwork = compare(content.noise.fine), canvas.get(Map.BRUSHWORK)
    if not is_blank(brushwork):
        strong = compare(max(content.noise.fine, _MAX_HIDDEN_GREY_LEVELS))
        changed = torch.lerp(changed, strong, brushwork)
    return canvas.with_maps({Map.CHANGED_DETAIL: changed})


def relight(canvas: Canvas, content: FrameContent, mask: Tensor) -> Canvas:
    """Gives a warped canvas the lighting of its frame, within a mask.

    Otherwise, old and new strokes would depict different exposures, and the old strokes would stop
    matching the frames.
    """
    change = mask * (content.descriptor[:, :3] - canvas.descriptor[:, :3])
    change = softshrink(gaussian_blur(change, _RELIGHT_SIGMA_PX), _CODEC_NOISE_GREY_LEVELS)
    change = change.clip(-_MAX_RELIGHT_GREY_LEVELS, _MAX_RELIGHT_GREY_LEVELS)
    return canvas.correct(_keep_hue_of_people(canvas, change), change)


def _keep_hue_of_people(canvas: Canvas, change: Tensor) -> Tensor:
    """Reduces a change of the descriptor's colours, (1, 3, h, w), to shading on skin and hair.

    The descriptor has the style's colours on skin too, so a shadow would tint a face.
    """
    mask = canvas.people.skin_and_hair
    if is_blank(mask):
        return change
    samples = resample(canvas.pixels, canvas.working_size, "bilinear")
    colors = (canvas.correction + samples[:, :3].contiguous()).clamp_min(1)
    return torch.lerp(change, mean_channel(change) / mean_channel(colors) * colors, mask)
