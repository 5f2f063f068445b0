"""The published method: Ruder, Dosovitskiy & Brox 2016, "Artistic Style Transfer for Videos".

The first frame is stylized like an image (Gatys et al. 2016). Each later frame x starts from ω, the
previous result warped along the optical flow, and all its pixels minimise eq. 8 of the paper
(arXiv 1604.08610):

    α · content_loss(x, frame) + β · gram_loss(x, style) + γ · temporal_loss(x, ω, c)

where c is the occlusion mask, and `temporal_loss` is mean(c · (x − ω)²). The losses are in
`nst.losses`, and α, β and γ in `nst.schedule`. There are no keyframes, and neither the paper's
long-term loss nor its multi-pass algorithm.

`--keyframe-interval 1` selects this module. `--preset ruder` also turns off vidstyle's additions,
such as colour transfer and patch replacement. That leaves `--keyframe-iterations` steps of L-BFGS
against the unpruned network, at the output size. As in the default, `temporal.driver` has the
first frame stylized by `loop.approach_keyframe`, and copies repeated frames. The frames that lead
up to a painted keyframe, or to the end of a loop, also go through `loop.approach_keyframe`.
"""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from vidstyle.flow.occlusion import disocclusion_mask, non_occlusion_mask
from vidstyle.nst.inputs import TemporalTarget, UpdateMasks
from vidstyle.nst.schedule import plan_all_pixels
from vidstyle.ops.convert import to_tensor
from vidstyle.temporal.frame_optimizer import FrameOptimizer
from vidstyle.temporal.intervals import Interval
from vidstyle.temporal.state import LoopState
from vidstyle.temporal.warm_start import warp_reference


def stylize_interval(
    interval: Interval, state: LoopState, _keyframe: None, optimizer: FrameOptimizer
) -> Iterator[LoopState]:
    """Stylizes each frame from the warped previous frame alone, as in Ruder et al. 2016.

    All pixels are optimised, under the content, style and temporal losses.

    Args:
        state: the state after the frame before `interval`.

    Yields:
        The state after each frame of `interval.changed`.
    """
    previous = state.previous
    for frame in interval.changed:
        # Warp the previous result (section 4.1).
        reference = warp_reference(frame, previous, frame.backward_flow, is_lasting=True)

        # The occlusion mask c is 0 where the backward and forward flows disagree, and on motion
        # boundaries (eq. 5 and 6).
        flows = to_tensor(frame.backward_flow), to_tensor(frame.forward_flow)
        consistent = non_occlusion_mask(*flows)[0, 0].numpy()

        # Our flow is cruder than the paper's, so c is also 0 where the warped content does not
        # match the frame. Such pixels start from the content image instead of the warped result ω.
        new = disocclusion_mask(reference.confidence)
        masks = UpdateMasks(update=np.ones_like(new), reinitialize=new)
        target = TemporalTarget(reference.warped.image, consistent * (1 - new))

        # Minimise the content, style and temporal losses (eq. 7 and 8).
        previous = optimizer.optimize(frame, reference.warped, masks, [target], plan_all_pixels)
        yield state._replace(previous=previous, keyframe=None)
