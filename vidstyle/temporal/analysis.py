"""Per-frame analysis before stylization: content descriptor, fade and optical flow."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from fractions import Fraction
from itertools import islice
from typing import NamedTuple

import numpy as np

from vidstyle.concurrency import parallel_map
from vidstyle.flow.estimators import FlowEstimator, farneback
from vidstyle.flow.occlusion import has_content_changed, is_camera_static, moving_object_mask
from vidstyle.flow.warp import sample
from vidstyle.nst.inputs import StyleBlend
from vidstyle.nst.style_targets import StyleTargets
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.filters import gaussian_blur, high_pass
from vidstyle.ops.resize import fit_size, resize, size_of
from vidstyle.progress import timed
from vidstyle.temporal.black_regions import fade_brightness
from vidstyle.types import FloatArray, Flow, Frame, ImageArray, Mask

MAX_LOOKAHEAD_FRAMES = 64
"""Frames held in memory to find the end of a fade-in, or the next user keyframe."""
_MIN_REFERENCE_CONTRAST = 0.9
"""Contrast of the reference frame, relative to the highest. Frames in a fade have less."""
_FLASH_THRESHOLD = 0.02
"""Mean illumination change that misleads the flow. Ordinary footage stays below 0.01."""


class FrameContent(NamedTuple):
    """What a frame shows, at the working resolution (h, w)."""

    image: FloatArray
    """(h, w, 3) in [0, 1], without the fade. The flow is estimated on it, since colour transfer
    can hide edges and amplify noise."""
    descriptor: FloatArray
    """The content descriptor; see `flow.occlusion`."""


class FrameAnalysis(NamedTuple):
    """A frame and its relation to the previous one."""

    frame: Frame
    blend: StyleBlend
    user_keyframe: ImageArray | None
    content: FrameContent
    brightness: float
    """Gain of a fade: 1 outside of fades, 0 for a black frame."""
    has_changed: bool
    """False for a repeated or black frame, whose `content` is that of the previous frame."""
    backward_flow: Flow
    """From this frame into the previous one."""
    forward_flow: Flow
    """From the previous frame into this one."""
    moving_mask: Mask
    """Objects that move independently of the camera."""
    is_camera_static: bool = True


class FrameAnalyzer:
    """Analyses the frames of one shot, on the CPU.

    Args:
        reference_frame: (h, w, 3) in [0, 1]; see `select_reference_frame`.
        blend_at: returns the style weights of a frame.
    """

    def __init__(
        self,
        styles: StyleTargets,
        reference_frame: FloatArray,
        estimate_flow: FlowEstimator,
        blend_at: Callable[[Frame], StyleBlend],
    ) -> None:
        self._styles = styles
        self._reference_frame = reference_frame
        self._estimate_flow = estimate_flow
        self._blend_at = blend_at

    def analyze(
        self,
        frames: Iterable[Frame],
        user_keyframes: Mapping[int, ImageArray],
        previous: FrameContent | None = None,
    ) -> Generator[FrameAnalysis]:
        """Compares each frame with the one before, or the first with `previous`."""
        return parallel_map(self._add_flow, self._describe_frames(frames, user_keyframes, previous))

    def _describe_frames(
        self,
        frames: Iterable[Frame],
        user_keyframes: Mapping[int, ImageArray],
        previous: FrameContent | None,
    ) -> Iterator[tuple[FrameAnalysis, FrameContent | None]]:
        """Yields each analysis, still with zero flow, and the content of the frame before."""
        size = size_of(self._reference_frame)
        zero_flow = np.zeros((*size, 2), np.float32)
        no_motion = zero_flow, zero_flow, np.zeros(size, np.float32)
        for frame in frames:
            user_keyframe = user_keyframes.get(frame.index)
            image = resize(frame.rgb, size) / np.float32(255)
            brightness = 1.0
            if user_keyframe is None:
                brightness = fade_brightness(image, self._reference_frame)
            blend = self._blend_at(frame).transform(lambda masks: resize(masks, size, "bilinear"))
            content = self._describe((image / (brightness or 1)).clip(0, 1), blend)
            if previous is not None and user_keyframe is None:
                differs = has_content_changed(content.descriptor, previous.descriptor)
                if not (brightness and differs):
                    content = previous  # lets slow motion accumulate
            has_changed = content is not previous
            analysis = FrameAnalysis(
                frame, blend, user_keyframe, content, brightness, has_changed, *no_motion
            )
            yield analysis, previous
            previous = content

    @timed("colour transfer")
    def _describe(self, image: FloatArray, blend: StyleBlend) -> FrameContent:
        tensor = to_tensor(image)
        colors = self._styles.transfer_colors(tensor, blend, use_palette=False)
        channels = [to_array(colors, np.float32)]
        if blend.masks is not None or len(blend.weights) > 1:
            channels.append(to_array(blend.weight_maps(tensor).transpose(0, 1), np.float32))
        return FrameContent(image, np.dstack(channels))

    @timed("optical flow")
    def _add_flow(self, pair: tuple[FrameAnalysis, FrameContent | None]) -> FrameAnalysis:
        analysis, previous = pair
        if previous is None or not analysis.has_changed:
            return analysis
        index = analysis.frame.index

        def estimate(images: tuple[FloatArray, FloatArray], is_forward: bool = False) -> Flow:
            frames = [_to_frame(index, images[0]), _to_frame(index - 1, images[1])]
            current, reference = reversed(frames) if is_forward else frames
            if index == 0:  # the end of a loop, which a directory of .flo files does not cover
                return farneback(current.rgb, reference.rgb)
            return self._estimate_flow(current, reference)

        images = analysis.content.image, previous.image
        backward = estimate(images)
        illumination = gaussian_blur(images[0] - sample(images[1], backward), 4)
        if np.abs(illumination).mean() > _FLASH_THRESHOLD:
            images = high_pass(images[0], 4, offset=0.5), high_pass(images[1], 4, offset=0.5)
            backward = estimate(images)
        return analysis._replace(
            backward_flow=backward,
            forward_flow=estimate(images, is_forward=True),
            moving_mask=moving_object_mask(*images, backward),
            is_camera_static=is_camera_static(images[0], backward),
        )


def to_working_size(frame: Frame, max_side: int) -> FloatArray:
    """Returns a frame at the working resolution, (h, w, 3) in [0, 1]."""
    return resize(frame.rgb, fit_size(size_of(frame.image), max_side)) / np.float32(255)


def select_reference_frame(
    frames: Iterator[Frame], count: int, max_side: int
) -> tuple[FloatArray, list[Frame]]:
    """Finds the first frame with nearly full contrast among the next `count`.

    If the contrast is still rising then, as in a fade-in, it reads further.

    Returns:
        That frame at the working resolution, and all frames that were read.
    """

    def contrast(frame: Frame) -> float:
        return float(to_working_size(frame, max_side).std(axis=(0, 1), dtype=np.float64).mean())

    candidates = [*islice(frames, count)]
    contrasts = [contrast(frame) for frame in candidates]
    if contrasts[-1] == max(contrasts):
        more = [*islice(frames, max(MAX_LOOKAHEAD_FRAMES - count, 0))]
        candidates += more
        contrasts += [contrast(frame) for frame in more]
    has_full_contrast = np.array(contrasts) >= _MIN_REFERENCE_CONTRAST * max(contrasts)
    return to_working_size(candidates[has_full_contrast.argmax()], max_side), candidates


def _to_frame(index: int, image: FloatArray) -> Frame:
    return Frame(index, Fraction(0), (255 * image.clip(0, 1)).round().astype(np.uint8))
