"""Chooses the pixels of a keyframe that restart from the content image, and so get new strokes."""

from __future__ import annotations

from typing import NamedTuple

import numpy as np

from vidstyle.flow.camera import fill_outlines
from vidstyle.flow.occlusion import clean_mask
from vidstyle.ops.filters import grow_mask, shrink_mask
from vidstyle.types import Flow, Mask

_PEOPLE_MARGIN_PX = 4
"""Distance by which `clean_mask` grows a mask, in working-resolution pixels. The masks of people
and of the background are shrunk by this distance first, so that neither grows into the other."""


class Restart(NamedTuple):
    """The result of `choose_restart`. All masks are (h, w) in [0, 1]."""

    region: Mask
    """The pixels that restart from the content image, with a feathered edge."""
    outdated: Mask
    """The pixels whose warped strokes are wrong, and so are no target for the temporal loss."""
    deferred: Mask
    """The new pixels that the keyframe leaves to `propagation.stylize_frame`."""


def choose_restart(
    new: Mask,
    flow: Flow,
    untracked: Mask,
    skin: Mask,
    earlier_skin: Mask,
    interval_fraction: float = 1.0,
) -> Restart:
    """Chooses what restarts in a keyframe: new pixels, moving people, and the places they left.

    All masks are (h, w) in [0, 1].

    Args:
        new: the pixels that the warped previous keyframe does not show.
        flow: the flow into the previous keyframe, (h, w, 2) in pixels, exactly 0 at resting pixels.
        untracked: the pixels that the flow cannot follow through the last few frames.
        skin: the keyframe's faces and other skin.
        earlier_skin: the pixels whose warped strokes were made for skin.
        interval_fraction: the frames since the previous keyframe, over the keyframe interval.
    """
    # A patchwork of old and new strokes would mark a face, so a moving face restarts as a whole.
    changed = np.maximum(new, flow.any(axis=2)) > 0.5
    interior = shrink_mask(skin, _PEOPLE_MARGIN_PX)
    moved = interior * fill_outlines(interior * changed > 0.5)

    # The background beside a face got as few strokes as the face, and restarts once it is clear.
    vacated = earlier_skin * (1 - grow_mask(skin, _PEOPLE_MARGIN_PX))
    outdated = np.maximum(new, clean_mask(vacated))
    mostly_outdated = (2 * outdated - 1).clip(0)  # a mostly valid pixel is not worth a restart
    region = np.maximum(mostly_outdated, clean_mask(moved))

    # On untracked pixels, a keyframe's strokes would flash for a single frame.
    deferred = new * untracked * (1 - moved)
    region = np.minimum(region, clean_mask(region - deferred))

    # A shot's last interval can be short, and must not exchange valid strokes faster than others.
    region = np.minimum(region, np.maximum(2 * new - 1, interval_fraction))
    return Restart(region, outdated, deferred)
