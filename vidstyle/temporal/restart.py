"""Chooses the pixels of a keyframe that restart from the content image, and so get new strokes."""

from typing import NamedTuple

import torch
from torch import Tensor

from vidstyle.flow.camera import fill_outlines
from vidstyle.flow.occlusion import clean_mask
from vidstyle.ops.filters import differentiate, gaussian_blur, grow_mask
from vidstyle.ops.replay import replayable
from vidstyle.ops.resize import pool, size_of
from vidstyle.subjects.saliency import PEOPLE_MARGIN_PX
from vidstyle.temporal.analysis import FrameContent
from vidstyle.temporal.canvas import Canvas
from vidstyle.types import People, Size

_SURROUND_PX = 10
"""Distance from skin and hair within which a person drags the background's strokes along, or spills
into the mask, in working-resolution pixels."""
_GROWTH_PX = 4
"""Distance by which `clean_mask` grows a mask, in working-resolution pixels. The surround keeps
this distance from what must not restart."""
_MIN_EDGE_SLOPE = 3.825
"""Gradient, in grey levels per working-resolution pixel, from which an edge leaves a trace."""
_MIN_LOST_GREY_LEVELS = 0.5
"""Smallest loss of detail where an edge has vanished, in 8-bit grey levels of the detail."""
_FLOW_ERROR_PX = 2
"""Distance by which an edge may miss its warped position, in working-resolution pixels."""
_HALO_PX = 8
"""Distance from an edge up to which strokes follow the edge, in working-resolution pixels."""


class Restart(NamedTuple):
    """The masks that say which pixels of a keyframe get new strokes."""

    region: Tensor
    """The pixels that restart from the content image, with a feathered edge."""
    outdated: Tensor
    """The pixels whose warped strokes are wrong, and so are no target for the temporal loss."""
    deferred: Tensor
    """The new pixels that the keyframe leaves to `propagation.stylize_frame`."""


def surround_mask(people: People[Tensor]) -> Tensor:
    """Returns the pixels that need new strokes once the people have left.

    Faces and hair are left out, so that a head keeps its strokes if a later keyframe misses it.
    """
    heads = grow_mask((people.faces + people.hair).clamp(max=1), _GROWTH_PX)
    return grow_mask(people.skin_and_hair, _SURROUND_PX) * (1 - heads)


def find_traces(warped: Canvas, content: FrameContent) -> Tensor:
    """Returns the surroundings of the edges that have faded or left since the `warped` keyframe.

    The outline and the halo of an edge lie on ground that has not changed, and so would stay.
    """
    before = _measure_slope(warped.descriptor)
    after = grow_mask(_measure_slope(content.descriptor), _FLOW_ERROR_PX)
    has_vanished = (before > _MIN_EDGE_SLOPE) & (after < before / 2)
    # A seam between two exposures is an edge of the descriptor too, but has no detail to lose.
    old, new = (_measure_detail(x.detail, size_of(before)) for x in (warped, content))
    has_vanished &= old - new > _MIN_LOST_GREY_LEVELS
    return grow_mask(has_vanished.float(), _HALO_PX)


@replayable
def choose_restart(
    new: Tensor,
    flow: Tensor,
    untracked: Tensor,
    people: People[Tensor],
    surround: Tensor,
    interval_fraction: float = 1.0,
) -> Restart:
    """Chooses what restarts in a keyframe: new pixels, moving people, and the places they left.

    Args:
        new: the pixels that the warped previous keyframe does not show.
        flow: the flow into the previous keyframe, exactly 0 at resting pixels.
        untracked: the pixels that the flow cannot follow through the last few frames.
        people: the keyframe's people.
        surround: the previous keyframe's `Map.SURROUND`, warped to this keyframe, and the
            result of `find_traces`.
        interval_fraction: the frames since the previous keyframe, over the keyframe interval.
    """
    # A patchwork of old and new strokes would mark a face, so a moving face restarts as a whole.
    skin = people.skin
    changed = (new > 0.5) | (flow != 0).any(dim=1, keepdim=True)
    moved = skin * fill_outlines(skin * changed > 0.5)

    # A person would leave a trail of weak or repeated strokes on the background.
    vacated = surround * (1 - grow_mask(people.skin_and_hair, _SURROUND_PX + _GROWTH_PX))
    outdated = torch.maximum(new, clean_mask(vacated))
    mostly_outdated = (2 * outdated - 1).clip(0)  # a mostly valid pixel is not worth a restart
    moved_people = clean_mask(moved) * grow_mask(skin, PEOPLE_MARGIN_PX)
    region = torch.maximum(mostly_outdated, moved_people)

    # On untracked pixels, a keyframe's strokes would flash for a single frame.
    deferred = new * untracked * (1 - moved)
    region = torch.minimum(region, clean_mask(region - deferred))

    # A shot's last interval can be short, and must not exchange valid strokes faster than others.
    region = torch.minimum(region, (2 * new - 1).clamp_min(interval_fraction))
    return Restart(region, outdated, deferred)


def _measure_slope(descriptor: Tensor) -> Tensor:
    """Returns the steepest gradient of a descriptor's colours, in grey levels a pixel."""
    dx, dy = differentiate(gaussian_blur(descriptor[:, :3], 1))
    return (dx.square() + dy.square()).amax(dim=1, keepdim=True).sqrt()


def _measure_detail(detail: Tensor, size: Size) -> Tensor:
    """Returns the local magnitude of a detail, at the working resolution `size`."""
    magnitude = pool((detail.float() - 128).abs_(), size)
    return gaussian_blur(magnitude, _FLOW_ERROR_PX)
