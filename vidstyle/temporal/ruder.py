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

from __future__ import annotations

import numpy as np
import torch

from vidstyle.flow.occlusion import disocclusion_mask, long_term_weights, non_occlusion_mask
from vidstyle.nst.inputs import TemporalTarget, WarmStart
from vidstyle.nst.schedule import plan_published_frame
from vidstyle.ops.convert import to_tensor
from vidstyle.temporal.analysis import FrameAnalysis, estimate_flows
from vidstyle.temporal.frame_optimizer import FrameOptimizer
from vidstyle.temporal.state import PropagationState, Stylization
from vidstyle.temporal.warm_start import warp_reference
from vidstyle.types import Flow, Mask


def stylize_frame(
    frame: FrameAnalysis, state: PropagationState, optimizer: FrameOptimizer
) -> Stylization:
    """Stylizes frame i as in Ruder et al. 2016, given the state after frame i − 1."""
    # Start from the warped previous result (section 4.1), or where that is wrong, from the content.
    previous, new = _warp_result(frame, state.previous, frame.backward_flow)

    # Warp each result i − j that exists, by the flow between frames i and i − j (eq. 9).
    images = [previous.image]
    masks = [_mask_occlusions(new, frame.backward_flow, frame.forward_flow)]
    for distance in optimizer.context.settings.long_term_distances:
        if distance <= len(state.history):
            content, result = state.history[-distance]
            index = frame.source.index - distance
            backward, forward = estimate_flows(
                optimizer.context.flow_estimator, frame, index, content
            )
            warped, mismatch = _warp_result(frame, result, backward)
            images.append(warped.image)
            masks.append(_mask_occlusions(mismatch, backward, forward))

    # Tie each pixel only to the nearest result that shows the pixel (eq. 10).
    weights = long_term_weights(torch.stack(masks)).numpy()
    targets = [*map(TemporalTarget, images, weights)]

    # Minimise the content, style and temporal losses (eq. 7 and 9).
    start = WarmStart(previous.image, update=np.ones_like(new), reinitialize=new, targets=targets)
    people = optimizer.find_people(frame)
    return optimizer.optimize(frame, previous, start, plan_published_frame, people)


def _warp_result(frame: FrameAnalysis, result: Stylization, flow: Flow) -> tuple[Stylization, Mask]:
    """Returns a warped result ω, and the pixels where ω shows other content, (h, w) in [0, 1]."""
    reference = warp_reference(frame, result, flow)
    return reference.warped, disocclusion_mask(reference.confidence)


def _mask_occlusions(mismatch: Mask, backward: Flow, forward: Flow) -> torch.Tensor:
    """Returns the occlusion mask c, (h, w) in [0, 1], given the mask of `_warp_result`."""
    # c is 0 where the two flows disagree, and on motion boundaries (eq. 5 and 6).
    consistent = non_occlusion_mask(to_tensor(backward), to_tensor(forward))[0, 0]
    # Our flow is cruder than the paper's, so c is also 0 where the content does not match.
    return consistent * torch.from_numpy(1 - mismatch)
