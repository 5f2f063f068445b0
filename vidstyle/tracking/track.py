"""Tracks an object through a shot: with SAM 2 in every second frame, and optical flow between."""

from collections.abc import Iterable, Iterator

import numpy as np
import torch

from vidstyle.flow.estimators import farneback
from vidstyle.ops.convert import to_tensor
from vidstyle.ops.resize import resize, shrink, size_of
from vidstyle.ops.warp import sample
from vidstyle.tracking.model import load_model, mixed_precision, preprocess
from vidstyle.tracking.segment import coarse_size, fill_speckles, is_background, to_coarse_mask
from vidstyle.types import BoolMask, FloatArray, Frame, ImageUint8

_FLOW_SIDE_PX = 384
"""Longest side, in pixels, of the frames on which the flow for warping masks is estimated."""
_MAX_LOGIT = 4
"""Magnitude to which the mask logits of a skipped frame's two neighbours are clipped before they
are summed, so that neither neighbour outweighs the other."""


def track(
    first: Frame, mask: BoolMask, frames: Iterable[Frame], device: torch.device
) -> Iterator[tuple[Frame, BoolMask]]:
    """Tracks an object through `frames`, and yields each frame with the object's mask.

    The masks are boolean, of `coarse_size`, and empty where the object is absent. SAM 2 sees every
    second frame and the last frame. The mask of a skipped frame is warped from both neighbours with
    optical flow.

    Args:
        first: the frame in which the object is known.
        mask: the object's boolean mask in `first`, (h, w), of any size.
        frames: the frames after `first`, or the frames before `first` in reverse order.
    """
    if is_background(mask):  # SAM 2 tracks objects, so track the background's complement
        yield from ((frame, ~tracked) for frame, tracked in track(first, ~mask, frames, device))
        return
    size = size_of(first.rgb)
    remaining = iter(frames)
    if not mask.any():
        yield from ((frame, np.zeros(coarse_size(size), np.bool_)) for frame in remaining)
    tracker = None
    for skipped in remaining:
        if tracker is None:  # created late, since a still image needs no tracker
            tracker = Tracker(mask, device)
            previous = first, tracker.step(first.rgb)
        frame = next(remaining, skipped)
        logits = tracker.step(frame.rgb)
        if frame is not skipped:
            warped = _warp_logits(*previous, skipped) + _warp_logits(frame, logits, skipped)
            yield skipped, to_coarse_mask(warped, size)
        yield frame, to_coarse_mask(logits, size)
        previous = frame, logits


class Tracker:
    """Tracks one object with SAM 2, frame by frame, in memory that does not grow with the video.

    Args:
        mask: the object's boolean mask, (h, w) of any size, in the image of the first `step`.
    """

    def __init__(self, mask: BoolMask, device: torch.device) -> None:
        self._model = load_model(device)
        from transformers import Sam2VideoInferenceSession  # `load_model` checked for the package

        self._session = Sam2VideoInferenceSession(
            inference_device=device,
            inference_state_device=device,
            video_storage_device=device,
            dtype=torch.float32,
        )
        side = self._model.image_size
        square = resize(mask.astype(np.float32), (side, side), "bilinear")
        self._session.add_mask_inputs(self._session.obj_id_to_idx(0), 0, to_tensor(square))
        self._session.obj_with_new_inputs = [0]
        self._index = 0

    def step(self, image: ImageUint8) -> FloatArray:
        """Returns the logits of the object's mask in the next image, at the model's resolution."""
        model, session = self._model, self._session
        frame = preprocess(image, (model.image_size,) * 2, model.device)
        with mixed_precision(model.device):
            output = model(session, frame_idx=self._index, frame=frame)
        # The session keeps everything, but the model reads only the prompt and the last outputs.
        expired = self._index - max(model.num_maskmem, model.config.max_object_pointers_in_encoder)
        session.output_dict_per_obj[0]["non_cond_frame_outputs"].pop(expired, None)
        session.frames_tracked_per_obj[0].pop(expired, None)
        session.processed_frames.clear()
        self._index += 1
        return fill_speckles(output.pred_masks[0, 0].float().cpu().numpy())


def _warp_logits(reference: Frame, logits: FloatArray, frame: Frame) -> FloatArray:
    """Warps the mask logits of `reference` to `frame` with optical flow, at a reduced size."""
    flow = farneback(shrink(frame.rgb, _FLOW_SIDE_PX), shrink(reference.rgb, _FLOW_SIDE_PX))
    resized = resize(logits, size_of(flow), "bilinear")
    return sample(resized.clip(-_MAX_LOGIT, _MAX_LOGIT), flow)
