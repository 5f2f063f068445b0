"""Per-frame analysis before stylization: content descriptor, fade and optical flow."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from fractions import Fraction
from itertools import islice
from typing import NamedTuple

import cv2
import numpy as np

from vidstyle.flow.estimators import FlowEstimator
from vidstyle.flow.occlusion import FLOW_NOISE_PX, change_mask
from vidstyle.flow.warp import sample
from vidstyle.nst.image_stylizer import ImageStylizer
from vidstyle.nst.inputs import StyleBlend
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.filters import gaussian_blur, high_pass
from vidstyle.ops.resize import fit_size, resize, size_of
from vidstyle.progress import timed
from vidstyle.temporal.black_regions import fade_brightness
from vidstyle.types import BoolMask, FloatArray, Flow, Frame, ImageArray

MAX_LOOKAHEAD_FRAMES = 64
"""Frames held in memory to find the end of a fade-in, or the next user keyframe."""
_MIN_REFERENCE_CONTRAST = 0.9
"""Contrast of the reference frame, relative to the highest. Frames in a fade have less."""
_FLASH_THRESHOLD = 0.02
"""Mean illumination change that misleads the flow. Ordinary footage stays below 0.01."""


class FrameAnalysis(NamedTuple):
    """A frame and its relation to the previous one, at the working resolution (h, w)."""

    frame: Frame
    blend: StyleBlend
    user_keyframe: ImageArray | None
    small: FloatArray
    """(h, w, 3): the frame without its fade. The flow is estimated on it."""
    descriptor: FloatArray
    """The content descriptor; see `flow.occlusion`."""
    brightness: float
    """Gain of a fade: 1 outside of fades, 0 for a black frame."""
    has_changed: bool
    """False for a repeated or black frame."""
    backward_flow: Flow
    """From this frame into the previous one."""
    forward_flow: Flow
    """From the previous frame into this one."""


class FrameAnalyzer:
    """Analyses the frames of one shot.

    Args:
        reference_frame: (h, w, 3) in [0, 1]; see `select_reference_frame`.
        blend_at: returns the style weights of a frame.
    """

    def __init__(
        self,
        stylizer: ImageStylizer,
        reference_frame: FloatArray,
        estimate_flow: FlowEstimator,
        blend_at: Callable[[Frame], StyleBlend],
    ) -> None:
        self._stylizer = stylizer
        self._reference_frame = reference_frame
        self._estimate_flow = estimate_flow
        self._blend_at = blend_at

    def analyze(
        self,
        frames: Iterable[Frame],
        user_keyframes: Mapping[int, ImageArray],
        previous: tuple[FloatArray, FloatArray] | None,
    ) -> Iterator[FrameAnalysis]:
        """Compares each frame with the previous one.

        Args:
            previous: `small` and `descriptor` of the frame before the first, when resuming.
        """
        size = size_of(self._reference_frame)
        device = self._stylizer.device
        for frame in frames:
            user_keyframe = user_keyframes.get(frame.index)
            small = resize(frame.rgb, size) / np.float32(255)
            brightness = 1.0
            if user_keyframe is None:
                brightness = fade_brightness(small, self._reference_frame)
            small = (small / (brightness or 1)).clip(0, 1)
            blend = self._blend_at(frame)
            blend = blend.transform(lambda masks: resize(masks.to(device), size, "bilinear"))
            descriptor = self._describe(small, blend)
            is_first = previous is None
            previous_small, previous_descriptor = previous or (small, descriptor)
            changed = change_mask(descriptor, previous_descriptor) & (brightness > 0)
            has_changed = is_first or user_keyframe is not None or bool(changed.any())
            if not has_changed:  # lets slow motion accumulate
                small = previous_small
                descriptor = previous_descriptor
            flows = self._estimate_flows(frame.index, small, previous_small, changed)
            yield FrameAnalysis(
                frame, blend, user_keyframe, small, descriptor, brightness, has_changed, *flows
            )
            previous = small, descriptor

    def _describe(self, small: FloatArray, blend: StyleBlend) -> FloatArray:
        image = to_tensor(small, self._stylizer.device)
        colors = self._stylizer.targets.match_colors(image, blend)
        weights = blend.weight_maps(image).transpose(0, 1)
        return np.dstack([to_array(colors, np.float32), to_array(weights, np.float32)])

    @timed("optical flow")
    def _estimate_flows(
        self, index: int, image: FloatArray, previous: FloatArray, changed: BoolMask
    ) -> tuple[Flow, Flow]:
        """Returns the backward and forward flow, which are exactly 0 in static regions.

        The images keep their own colours, since colour transfer can hide edges and amplify noise.
        """
        if not changed.any():
            zero = np.zeros((*changed.shape, 2), np.float32)
            return zero, zero
        current = _to_frame(index, image)
        reference = _to_frame(index - 1, previous)
        backward = self._estimate_flow(current, reference)
        illumination = gaussian_blur(image - sample(previous, backward), 4)
        if np.abs(illumination).mean() > _FLASH_THRESHOLD:
            current = _to_frame(index, high_pass(image, 4, offset=0.5).clip(0, 1))
            reference = _to_frame(index - 1, high_pass(previous, 4, offset=0.5).clip(0, 1))
            backward = self._estimate_flow(current, reference)
        forward = self._estimate_flow(reference, current)
        return _zero_static_flow(backward, changed), _zero_static_flow(forward, changed)


def to_working_size(frame: Frame, max_side: int) -> FloatArray:
    """Returns a frame at the working resolution, (h, w, 3) in [0, 1]."""
    return resize(frame.rgb, fit_size(size_of(frame.image), max_side)) / np.float32(255)


def select_reference_frame(
    lookahead: list[Frame], remaining: Iterator[Frame], max_side: int
) -> FloatArray:
    """Returns the first frame with nearly full contrast, at the working resolution.

    If the contrast is still rising at the end of `lookahead`, as in a fade-in, frames are moved
    there from `remaining`.
    """

    def contrast(frame: Frame) -> float:
        return float(to_working_size(frame, max_side).std(axis=(0, 1), dtype=np.float64).mean())

    contrasts = [contrast(frame) for frame in lookahead]
    if contrasts[-1] == max(contrasts):
        more = [*islice(remaining, max(MAX_LOOKAHEAD_FRAMES - len(lookahead), 0))]
        lookahead += more
        contrasts += [contrast(frame) for frame in more]
    has_full_contrast = np.array(contrasts) >= _MIN_REFERENCE_CONTRAST * max(contrasts)
    return to_working_size(lookahead[has_full_contrast.argmax()], max_side)


def _to_frame(index: int, image: FloatArray) -> Frame:
    return Frame(index, Fraction(0), (255 * image).round().astype(np.uint8))


def _zero_static_flow(flow: Flow, changed: BoolMask) -> Flow:
    is_moving = changed | (np.linalg.norm(flow, axis=2) > FLOW_NOISE_PX)
    near_motion = cv2.dilate(is_moving.astype(np.uint8), np.ones((9, 9)))
    return flow * near_motion[..., None]
