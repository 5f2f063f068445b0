"""The published method: Ruder, Dosovitskiy & Brox 2016, "Artistic Style Transfer for Videos".

The first frame is stylized like an image (Gatys et al. 2016). Each later frame x starts from the
previous result, warped along the optical flow, and all its pixels minimise eq. 9 of the paper
(arXiv 1604.08610):

    α · content_loss(x, frame) + β · gram_loss(x, style) + γ · Σⱼ temporal_loss(x, ωⱼ, cⱼ)

where ωⱼ is the warped result of j frames before, cⱼ weights each pixel, and `temporal_loss` is
mean(c · (x − ω)²). The sum is over j = 1, which alone gives eq. 8, and `--long-term-frames`. The
losses are in `nst.losses`, and α, β and γ in `nst.schedule`. There is no multi-pass algorithm.

`--preset ruder` selects this module, and also turns off vidstyle's other additions,
such as colour transfer and patch replacement. That leaves `--keyframe-iterations` steps of L-BFGS
against the unpruned network, at the output size. As in the default, `temporal.driver` copies
repeated frames. The first frame, and the frames that lead up to a painting or to the end of a loop,
go through `propagation.stylize_interval`.
"""

import numpy as np

from vidstyle.flow.occlusion import disocclusion_mask, weight_earlier_frames
from vidstyle.nst.inputs import TemporalTarget, WarmStart
from vidstyle.nst.schedule import plan_published_frame
from vidstyle.temporal.analysis import FrameAnalysis, estimate_flows
from vidstyle.temporal.canvas import Canvas
from vidstyle.temporal.frame_optimizer import FrameOptimizer
from vidstyle.temporal.state import PropagationState
from vidstyle.temporal.warm_start import warp_reference
from vidstyle.types import Flow, Mask


def stylize_frame(
    frame: FrameAnalysis, state: PropagationState, optimizer: FrameOptimizer
) -> Canvas:
    """Stylizes frame i as in Ruder et al. 2016, given the state after frame i − 1."""
    # Start from the warped previous result (section 4.1), or where that is wrong, from the content.
    previous, new = _warp_result(frame, state.previous, frame.backward_flow)

    # Warp each result i − j that exists, by the flow between frames i and i − j (eq. 9).
    images, matches = [previous.to_image()], [1 - new]
    flows = [[frame.backward_flow, frame.forward_flow]]
    estimator = optimizer.context.flow_estimator
    for distance in optimizer.context.settings.long_term_distances:
        if distance <= len(state.history):
            content, result = state.history[-distance]
            flows.append(
                [*estimate_flows(estimator, frame, frame.source.index - distance, content)]
            )
            warped, mismatch = _warp_result(frame, result, flows[-1][0])
            images.append(warped.to_image())
            matches.append(1 - mismatch)

    # c is 0 where the two flows disagree, and on motion boundaries (eq. 5 and 6).
    # Our flow is cruder than the paper's, so c is also 0 where the content does not match.
    # Each pixel is tied only to the nearest result that shows the pixel (eq. 10).
    targets = [*map(TemporalTarget, images, weight_earlier_frames(flows, matches), strict=True)]

    # Minimise the content, style and temporal losses (eq. 7 and 9).
    start = WarmStart(images[0], update=np.ones_like(new), reinitialize=new, targets=targets)
    people = optimizer.find_people(frame)
    return optimizer.optimize(frame, previous, start, plan_published_frame, people)


def _warp_result(frame: FrameAnalysis, result: Canvas, flow: Flow) -> tuple[Canvas, Mask]:
    """Returns a warped result ω, and the pixels where ω shows other content, (h, w) in [0, 1]."""
    reference = warp_reference(frame, result, flow)
    return reference.warped, disocclusion_mask(reference.confidence)
