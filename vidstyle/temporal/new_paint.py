"""Gives the new pixels of a frame the paint that the user's paintings have for such pixels."""

import numpy as np

from vidstyle.progress import timed
from vidstyle.synthesis.analogy import Analogy
from vidstyle.temporal.analysis import FrameAnalysis
from vidstyle.temporal.canvas import Canvas, Map
from vidstyle.temporal.context import ShotContext
from vidstyle.types import AnyArray, Mask

_WARPED_WEIGHT = 0.4
"""Weight that the warped paint keeps in a new pixel, at a warp confidence of 1. The weight acts as
a temporal loss, since patches that are matched anew in each frame would flicker."""


@timed("optimisation")
def copy_paint(
    frame: FrameAnalysis,
    warped: Canvas,
    new: Mask,
    context: ShotContext,
    warp_confidence: Mask | None = None,
) -> tuple[Canvas, Mask]:
    """Fills the new pixels of a warped canvas from the shot's paintings, if it has any.

    The latest painting comes first, and the painting before fills in the rest.

    Args:
        new: the pixels that need new strokes, (h, w) in [0, 1].
        warp_confidence: the confidence of `warped`, (h, w) in [0, 1]. None in a keyframe, whose
            new pixels keep none of the warped paint.

    Returns:
        The canvas with the paint, and the part of `new` that no painting shows, which is left
        to the optimiser.
    """
    if not (frame.shot.paintings and new.any()):
        return warped, new
    *earlier, latest = frame.shot.paintings
    paint, confidence = _paint(frame, warped, new, context.get_analogy(latest))
    weight = frame.painting_weight * confidence
    if not earlier:
        confidence = weight
    elif (rest := new * (1 - weight)).any():
        older_paint, older_confidence = _paint(frame, warped, rest, context.get_analogy(*earlier))
        older_weight: AnyArray = (1 - weight) * older_confidence * (rest > 0)
        paint = paint.blend(older_paint, older_weight / (weight + older_weight + 1e-6))
        confidence = np.maximum(confidence, older_confidence)
    if warp_confidence is not None:
        paint = paint.blend(warped, _WARPED_WEIGHT * warp_confidence)

    # The optimiser's result will cover the paint with the opacity `remaining`.
    remaining = new * (1 - confidence)
    opacity = new * confidence / np.maximum(1 - remaining, 1e-6)
    return warped.blend(paint, opacity), remaining


def _paint(
    frame: FrameAnalysis, warped: Canvas, mask: Mask, analogy: Analogy
) -> tuple[Canvas, Mask]:
    """Returns the results of `Analogy.paint`, with the image as a canvas like `warped`."""
    paint, confidence, brushwork = analogy.paint(
        frame.source.image, frame.content.guide, mask, frame.is_camera_static
    )
    painted = Canvas.create(paint.clip(0), frame, warped.people, warped.pixels.dtype)
    return painted.with_maps({Map.BRUSHWORK: brushwork}), confidence
