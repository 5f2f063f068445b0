"""Corrects a warped canvas by what has changed in the content since its strokes were made.

    output(t) = warp(stylized(reference)) + content(t) − warp(content(reference))

Lighting, shadows and snow therefore need no special handling. Colours are compared at the working
resolution, and structures that are too thin for that resolution at the render size.
"""

from functools import partial

import cv2
import numpy as np

from vidstyle.ops.filters import blend_images, gaussian_blur, ramp, soft_threshold
from vidstyle.ops.resize import resize
from vidstyle.temporal.analysis import FrameContent
from vidstyle.temporal.canvas import Canvas, Map
from vidstyle.temporal.detail import detail_change_mask, replace_detail
from vidstyle.temporal.sharpness import restore_variance
from vidstyle.types import AnyArray, FloatArray, Mask

_CHANGE_SIGMA_PX = 0.6
"""Sigma of the blur on the colour change that `render` adds, in working-resolution pixels."""
_RELIGHT_SIGMA_PX = 4
"""Sigma of the blur that reduces a colour change to lighting, in working-resolution pixels."""
_MAX_RELIGHT_GREY_LEVELS = 24
"""Largest colour change that `relight` applies. With more, a flash in a keyframe would last."""
_MAX_HIDDEN_GREY_LEVELS = 32
"""Largest change of `Detail` that brushwork hides. Fur stays below."""
_REPLACED_COVERAGES = 0.15, 0.65
"""Two values of `Map.CHANGED_DETAIL` at which none and all of the detail is replaced. A thin line
covers only a part of a working-resolution pixel."""
_CODEC_NOISE_GREY_LEVELS = 8
"""Soft threshold on colour changes, which drops codec noise, so that static regions stay still."""


def render(canvas: Canvas, content: FrameContent) -> AnyArray:
    """Returns the image to show, (H, W, 3), for the canvas and the content of a frame.

    The colour difference between the frame and the depicted content is added, the strokes get back
    the contrast that warping has removed, and changed detail is replaced.
    """
    change = content.noise.remove((content.descriptor - canvas.descriptor)[..., :3])
    change = soft_threshold(gaussian_blur(change, _CHANGE_SIGMA_PX), _CODEC_NOISE_GREY_LEVELS)
    image = canvas.to_image(_keep_hue_of_people(canvas, change))
    image = restore_variance(image, canvas.maps[[Map.FINE_VARIANCE, Map.COARSE_VARIANCE]])
    mask = ramp(canvas.maps[Map.CHANGED_DETAIL], *_REPLACED_COVERAGES)
    return replace_detail(image, canvas.detail, content.detail, mask)


def mark_changed_detail(canvas: Canvas, content: FrameContent) -> Canvas:
    """Sets `Map.CHANGED_DETAIL` where a frame and its warped canvas have different edges.

    Under brushwork, only edges as strong as a subtitle's count.
    """
    depicted = np.asarray(cv2.convertScaleAbs(canvas.detail), np.uint8)
    compare = partial(detail_change_mask, content.detail, depicted, canvas.working_size)
    changed, brushwork = compare(content.noise.fine), canvas.maps[Map.BRUSHWORK]
    if brushwork.any():
        strong = compare(max(content.noise.fine, _MAX_HIDDEN_GREY_LEVELS))
        changed = blend_images(changed, strong, brushwork)
    return canvas.with_maps({Map.CHANGED_DETAIL: changed})


def relight(canvas: Canvas, content: FrameContent, mask: Mask) -> Canvas:
    """Gives a warped canvas the lighting of its frame, within a mask, (h, w).

    Otherwise, old and new strokes would depict different exposures, and the old strokes would stop
    matching the frames.
    """
    change = mask[..., None] * (content.descriptor - canvas.descriptor)[..., :3]
    change = soft_threshold(gaussian_blur(change, _RELIGHT_SIGMA_PX), _CODEC_NOISE_GREY_LEVELS)
    change = change.clip(-_MAX_RELIGHT_GREY_LEVELS, _MAX_RELIGHT_GREY_LEVELS)
    return canvas.correct(_keep_hue_of_people(canvas, change), change)


def _keep_hue_of_people(canvas: Canvas, change: FloatArray) -> FloatArray:
    """Reduces a change of the descriptor's colours, (h, w, 3), to shading on skin and hair.

    The descriptor has the style's colours on skin too, so a shadow would tint a face.
    """
    mask = canvas.people.skin_and_hair
    if not mask.any():
        return change
    samples = resize(canvas.pixels, canvas.working_size, "bilinear")
    colors = (samples[..., :3] + canvas.correction).clip(1)
    channel_sum = np.ones((1, 3))
    gain = cv2.transform(change, channel_sum) / cv2.transform(colors, channel_sum)
    return blend_images(change, gain[..., None] * colors, mask)
