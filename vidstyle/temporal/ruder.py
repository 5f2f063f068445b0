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

import torch
from torch import Tensor

from vidstyle.flow.occlusion import disocclusion_mask, long_term_weights, non_occlusion_mask
from vidstyle.nst.inputs import TemporalTarget, WarmStart
from vidstyle.nst.schedule import plan_published_frame
from vidstyle.ops.convert import to_tensor
from vidstyle.ops.pixels import to_unit_range
from vidstyle.ops.replay import retry_without_graphs
from vidstyle.temporal.analysis import DeviceFrame, estimate_flows
from vidstyle.temporal.canvas import Canvas
from vidstyle.temporal.frame_optimizer import FrameOptimizer
from vidstyle.temporal.motion import Motion
from vidstyle.temporal.state import PropagationState
from vidstyle.temporal.warm_start import warp_reference
from vidstyle.types import Flow


@retry_without_graphs
def stylize_frame(frame: DeviceFrame, state: PropagationState, optimizer: FrameOptimizer) -> Canvas:
    """Stylizes frame i as in Ruder et al. 2016, given the state after frame i − 1."""
    analysis, context = frame.analysis, optimizer.context
    # Start from the warped previous result (section 4.1), or where that is wrong, from the content.
    flows = analysis.backward_flow, analysis.forward_flow
    previous, new, mask = _warp_result(frame, state.previous, *flows)

    # Warp each result i − j that exists, by the flow between frames i and i − j (eq. 9).
    results, masks = [previous], [mask]
    for distance in context.settings.long_term_distances:
        if distance <= len(state.history):
            content, result = state.history[-distance]
            index = analysis.source.index - distance
            backward, forward = estimate_flows(context.flow_estimator, analysis, index, content)
            warped, _, mask = _warp_result(frame, result, backward, forward)
            results.append(warped)
            masks.append(mask)

    # Each pixel is tied only to the nearest result that shows the pixel (eq. 10).
    images = [to_unit_range(result.to_image()) for result in results]
    targets = [*map(TemporalTarget, images, long_term_weights(torch.stack(masks)), strict=True)]

    # Minimise the content, style and temporal losses (eq. 7 and 9).
    start = WarmStart(images[0], update=torch.ones_like(new), reinitialize=new, targets=targets)
    people = optimizer.find_people(frame)
    return optimizer.optimize(frame, previous, start, plan_published_frame, people)


def _warp_result(
    frame: DeviceFrame, result: Canvas, backward: Flow, forward: Flow
) -> tuple[Canvas, Tensor, Tensor]:
    """Returns a warped result ω, the mask of the pixels where ω shows other content, and c.

    c is 0 where the two flows disagree, and on motion boundaries (eq. 5 and 6). Our flow is cruder
    than the paper's, so c is also 0 where the content does not match.
    """
    flows = [to_tensor(flow, result.maps.device) for flow in (backward, forward)]
    motion = Motion(flows[0], frame.analysis.is_camera_static)
    reference = warp_reference(frame.content, result, motion)
    mismatch = disocclusion_mask(reference.confidence)
    return reference.warped, mismatch, non_occlusion_mask(*flows) * (1 - mismatch)
