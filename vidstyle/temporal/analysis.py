"""Per-frame analysis before stylization: content descriptor, fade and optical flow."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from fractions import Fraction
from itertools import islice
from typing import NamedTuple

import cv2
import numpy as np

from vidstyle.concurrency import parallel_map
from vidstyle.flow.estimators import FlowEstimator, farneback
from vidstyle.flow.occlusion import has_content_changed, is_camera_static
from vidstyle.nst.inputs import StyleBlend
from vidstyle.nst.skin import SkinDetector
from vidstyle.nst.style_targets import StyleTargets
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.filters import gaussian_blur, high_pass
from vidstyle.ops.resize import fit_size, resize, size_of
from vidstyle.ops.tiling import crop
from vidstyle.ops.warp import invert_flow, sample
from vidstyle.progress import timed
from vidstyle.temporal.black_regions import fade_brightness, find_active_area, is_black
from vidstyle.temporal.detail import Detail, detail_change_mask, extract_detail
from vidstyle.types import FloatArray, Flow, Frame, ImageArray, Region

MAX_LOOKAHEAD_FRAMES = 64
"""Frames held in memory to find the end of a fade-in, or the next user keyframe."""
_MIN_REFERENCE_CONTRAST = 0.9
"""Contrast of the reference frame, relative to the highest. Frames in a fade have less."""
SKIN_CONTRAST = 0.4
"""Value of skin in its channel of the descriptor, on the scale of the colours."""
_FLASH_THRESHOLD = 0.02
"""Mean illumination change that misleads the flow. Ordinary footage stays below 0.01."""


class ShotLayout(NamedTuple):
    """What is decided once per shot; see `analyze_shot`."""

    active_area: Region
    """The part of the frames between their letterbox bars. Only that is stylized."""
    reference_frame: FloatArray
    """That part of the first clear frame, (h, w, 3) in [0, 1] at the working resolution."""


class FrameContent(NamedTuple):
    """What the active area of a frame shows."""

    image: FloatArray
    """(h, w, 3) in [0, 1], without the fade. The flow is estimated on it, since colour transfer
    can hide edges and amplify noise."""
    descriptor: FloatArray
    """The content descriptor; see `flow.occlusion`."""
    detail: Detail
    """At the output size, without the fade and with the contrast of the descriptor."""


class FrameAnalysis(NamedTuple):
    """A frame and its relation to the previous one."""

    frame: Frame
    active_area: Region
    """The other fields are cropped to it."""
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
    is_camera_static: bool = True


class FrameAnalyzer:
    """Analyses the frames of one shot, on the CPU.

    Args:
        blend_at: returns the style weights of a frame.
        exact_forward: estimate the forward flow. Inverting the backward flow is faster, but
            wrong at occlusions.
        find_fades: detect fades and black frames. Otherwise every `brightness` is 1.
    """

    def __init__(
        self,
        styles: StyleTargets,
        layout: ShotLayout,
        estimate_flow: FlowEstimator,
        blend_at: Callable[[Frame], StyleBlend],
        exact_forward: bool = False,
        find_fades: bool = True,
    ) -> None:
        self._styles = styles
        self._area, self._reference_frame = layout
        self._skin = SkinDetector(to_tensor(layout.reference_frame))
        self._estimate_flow = estimate_flow
        self._blend_at = blend_at
        self._exact_forward = exact_forward
        self._find_fades = find_fades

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
        for frame in frames:
            user_keyframe = user_keyframes.get(frame.index)
            image = resize(frame.rgb[self._area], size) / np.float32(255)
            if user_keyframe is not None:
                user_keyframe = user_keyframe[self._area]
            if user_keyframe is not None or not self._find_fades:
                brightness = 1.0
            elif is_black(frame):
                brightness = 0.0
            else:
                brightness = fade_brightness(image, self._reference_frame)
            blend = self._blend_at(frame).transform(
                lambda masks: resize(crop(masks, self._area), size, "bilinear")
            )
            content = self._describe(frame, image, brightness or 1, blend)
            may_repeat = user_keyframe is None
            if previous and may_repeat and not (brightness and _differ(content, previous)):
                content = previous  # lets slow motion accumulate
            has_changed = content is not previous
            analysis = FrameAnalysis(
                frame,
                self._area,
                blend,
                user_keyframe,
                content,
                brightness,
                has_changed,
                zero_flow,
                zero_flow,
            )
            yield analysis, previous
            previous = content

    @timed("colour transfer")
    def _describe(
        self, frame: Frame, small: FloatArray, brightness: float, blend: StyleBlend
    ) -> FrameContent:
        image = (small / brightness).clip(0, 1)
        tensor = to_tensor(image)
        colors = self._styles.transfer_colors(tensor, blend, use_palette=False)
        channels = [
            to_array(one, np.float32) for one in (colors, SKIN_CONTRAST * self._skin(tensor))
        ]
        if blend.masks is not None or len(blend.weights) > 1:
            channels.append(to_array(blend.weight_maps(tensor).transpose(0, 1), np.float32))
        gain = self._styles.contrast_gain / brightness
        detail = extract_detail(frame.rgb[self._area], gain, size_of(image))
        return FrameContent(image, np.dstack(channels), detail)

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
        forward = (
            estimate(images, is_forward=True) if self._exact_forward else invert_flow(backward)
        )
        return analysis._replace(
            backward_flow=backward,
            forward_flow=forward,
            is_camera_static=is_camera_static(images[0], backward),
        )


def analyze_shot(
    frames: Iterator[Frame], count: int, max_side: int, find_bars: bool
) -> tuple[ShotLayout, list[Frame]]:
    """Finds the bars and the first frame with nearly full contrast among the next `count` frames.

    If the contrast is still rising then, as in a fade-in, it reads further.

    Returns:
        The layout of the shot, and all frames that were read.
    """

    def contrast(frame: Frame) -> float:
        return float(cv2.meanStdDev(frame.rgb)[1].mean())

    candidates = [*islice(frames, count)]
    contrasts = [contrast(frame) for frame in candidates]
    if contrasts[-1] == max(contrasts):
        more = [*islice(frames, max(MAX_LOOKAHEAD_FRAMES - count, 0))]
        candidates += more
        contrasts += [contrast(frame) for frame in more]
    has_full_contrast = np.array(contrasts) >= _MIN_REFERENCE_CONTRAST * max(contrasts)
    height, width = size_of(candidates[0].rgb)
    area = slice(0, height), slice(0, width)
    if find_bars:
        area = find_active_area(frame.rgb for frame in candidates)
    reference = candidates[has_full_contrast.argmax()].rgb[area]
    small = resize(reference, fit_size(size_of(reference), max_side)) / np.float32(255)
    return ShotLayout(area, small), candidates


def _differ(content: FrameContent, other: FrameContent) -> bool:
    if has_content_changed(content.descriptor, other.descriptor):
        return True
    return bool(detail_change_mask(content.detail, other.detail, size_of(content.image)).any())


def _to_frame(index: int, image: FloatArray) -> Frame:
    return Frame(index, Fraction(0), (255 * image.clip(0, 1)).round().astype(np.uint8))
