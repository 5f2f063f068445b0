"""Fills the new pixels of a frame with paint from similar regions of the user's paintings."""

import torch
from torch import Tensor

from vidstyle.ops.convert import move
from vidstyle.ops.dispatch import view_array, view_tensor
from vidstyle.ops.pixels import to_pixels
from vidstyle.progress import timed
from vidstyle.synthesis.analogy import Analogy
from vidstyle.temporal.analysis import DeviceFrame
from vidstyle.temporal.canvas import Canvas, Map
from vidstyle.temporal.context import ShotContext

_WARPED_WEIGHT = 0.4
"""Weight that the warped paint keeps in a new pixel, at a warp confidence of 1. The weight acts as
a temporal loss, since patches that are matched anew in each frame would flicker."""


@timed("optimisation")
def copy_paint(
    frame: DeviceFrame,
    warped: Canvas,
    new: Tensor,
    context: ShotContext,
    warp_confidence: Tensor | None = None,
) -> tuple[Canvas, Tensor]:
    """Fills the new pixels of a warped canvas from the shot's paintings, if it has any.

    The latest painting comes first, and the painting before fills in the rest.

    Args:
        new: the pixels that need new strokes.
        warp_confidence: the confidence of `warped`. None in a keyframe, whose
            new pixels keep none of the warped paint.

    Returns:
        The canvas with the paint, and the part of `new` that no painting shows, which is left
        to the optimiser.
    """
    if not (frame.has_paintings and new.any()):
        return warped, new
    *earlier, latest = frame.analysis.shot.paintings
    paint, confidence = _paint(frame, warped, new, context.get_analogy(latest))
    weight = frame.analysis.painting_weight * confidence
    if not earlier:
        confidence = weight
    elif (rest := new * (1 - weight)).any():
        older_paint, older_confidence = _paint(frame, warped, rest, context.get_analogy(*earlier))
        older_weight = (1 - weight) * older_confidence * (rest > 0)
        paint = paint.blend(older_paint, older_weight / (weight + older_weight + 1e-6))
        confidence = torch.maximum(confidence, older_confidence)
    if warp_confidence is not None:
        paint = paint.blend(warped, _WARPED_WEIGHT * warp_confidence)

    # The optimiser's result will cover the paint with the opacity `remaining`.
    remaining = new * (1 - confidence)
    opacity = new * confidence / (1 - remaining).clamp_min(1e-6)
    return warped.blend(paint, opacity), remaining


def _paint(
    frame: DeviceFrame, warped: Canvas, mask: Tensor, analogy: Analogy
) -> tuple[Canvas, Tensor]:
    """Returns the results of `Analogy.paint`, from the CPU, with the image as a canvas."""
    analysis = frame.analysis
    arrays = analogy.paint(
        analysis.source.image, analysis.content.guide, view_array(mask), analysis.is_camera_static
    )
    paint, confidence, brushwork = move([*map(view_tensor, arrays)], mask.device)
    pixels = to_pixels(paint.clamp_min(0), warped.pixels.dtype, scale=1)
    painted = Canvas.create(pixels, frame.content, warped.people, is_painted=True)
    return painted.with_maps({Map.BRUSHWORK: brushwork}), confidence
