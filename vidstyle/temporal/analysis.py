"""Per-frame analysis before stylization: content descriptor, fade and optical flow."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from fractions import Fraction
from itertools import chain, islice
from typing import NamedTuple

import numpy as np

from vidstyle.config.settings import Settings
from vidstyle.flow.estimators import FlowEstimator, farneback
from vidstyle.flow.occlusion import has_content_changed, is_camera_static
from vidstyle.nst.image_stylizer import ImageStylizer
from vidstyle.nst.inputs import StyleBlend
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.filters import gaussian_blur, high_pass
from vidstyle.ops.resize import fit_size, resize, size_of
from vidstyle.ops.tiling import crop
from vidstyle.ops.warp import invert_flow, sample
from vidstyle.progress import timed
from vidstyle.temporal.black_regions import (
    STABLE_BAR_FRAMES,
    Highlights,
    do_bars_move,
    fade_brightness,
    find_active_area,
    has_black_ground,
    style_opacity,
)
from vidstyle.temporal.color_reference import ColorReference, measure_contrast
from vidstyle.temporal.detail import Detail, detail_change_mask, extract_detail
from vidstyle.temporal.noise import NOISE_FRAMES, Noise, measure_noise
from vidstyle.types import FloatArray, Flow, Frame, ImageArray, ImageUint8, Region

MAX_LOOKAHEAD_FRAMES = 64
"""Frames held in memory to find the end of a fade-in, or the next user keyframe."""
_MIN_REFERENCE_CONTRAST = 0.9
"""Contrast of the reference frame, relative to the highest. Frames in a fade have less."""
SKIN_CONTRAST = 0.4
"""Value of skin in its channel of the descriptor, on the scale of the colours."""
_FLASH_THRESHOLD = 0.02
"""Mean illumination change that misleads the flow. Ordinary footage stays below 0.01."""


class ShotLayout(NamedTuple):
    """What carries over from frame to frame within a shot; see `analyze_shot`."""

    active_area: Region
    """The part of the frames between their letterbox bars. Only that is stylized."""
    reference: ColorReference
    noise: Noise = Noise()
    highlights: Highlights | None = None
    """Only for a shot with a black ground."""
    is_painted: bool = False
    """Whether the shot has had a user keyframe."""

    def shrink(self, frame: Frame) -> FloatArray:
        """Returns the active area at the working resolution, (h, w, 3) in [0, 1]."""
        return resize(frame.rgb[self.active_area], size_of(self.reference.image)) / np.float32(255)

    def follow(self, frame: Frame, settings: Settings) -> ShotLayout:
        """Returns the layout after a frame."""
        reference = self.reference
        if settings.method.color_transfer:
            reference = reference.follow(self.shrink(frame))
        highlights = self.highlights and self.highlights.follow(frame.rgb[self.active_area])
        return self._replace(reference=reference, highlights=highlights)


class FrameContent(NamedTuple):
    """What the active area of a frame shows."""

    image: FloatArray
    """(h, w, 3) in [0, 1], without the fade. The flow is estimated on it, since colour transfer
    can hide edges and amplify noise."""
    descriptor: FloatArray
    """The content descriptor; see `flow.occlusion`."""
    detail: Detail
    """At the output size, without the fade and with the contrast of the descriptor."""
    noise: Noise
    """Of the descriptor and the detail."""


class FrameAnalysis(NamedTuple):
    """A frame and its relation to the previous one."""

    frame: Frame
    layout: ShotLayout
    """The other fields are cropped to its active area."""
    stylizer: ImageStylizer
    """Fitted to the reference frame of the layout."""
    blend: StyleBlend
    user_keyframe: ImageArray | None
    content: FrameContent
    brightness: float
    """Gain of a fade: 1 outside of fades."""
    opacity: float
    """Of the stylization over the frame: 0 for a black frame."""
    has_changed: bool
    """False for a repeated or black frame, whose `content` is that of the previous frame."""
    backward_flow: Flow
    """From this frame into the previous one."""
    forward_flow: Flow
    """From the previous frame into this one."""
    is_camera_static: bool = True


def describe_frames(
    frames: Iterable[Frame],
    layout: ShotLayout,
    previous: FrameContent | None,
    settings: Settings,
    create_stylizer: Callable[[FloatArray], ImageStylizer],
    blend_at: Callable[[Frame], StyleBlend],
    user_keyframes: Mapping[int, ImageArray],
) -> Iterator[tuple[FrameAnalysis, FrameContent | None]]:
    """Yields each analysis, still with zero flow, and the content of the frame before."""
    area = layout.active_area
    size = size_of(layout.reference.image)
    zero_flow = np.zeros((*size, 2), np.float32)
    stylizer = create_stylizer(layout.reference.image)
    for frame in frames:
        layout = layout.follow(frame, settings)
        if layout.reference.rate:
            stylizer = create_stylizer(layout.reference.image)
        image = layout.shrink(frame)
        brightness = opacity = 1.0
        user_keyframe = user_keyframes.get(frame.index)
        if user_keyframe is not None:
            user_keyframe = user_keyframe[area]
            layout = layout._replace(is_painted=True)
        elif settings.method.keep_black:
            brightness = fade_brightness(image, layout.reference.image, layout.highlights)
            is_empty_ground = layout.highlights is not None and brightness == 1
            opacity = 1.0 if is_empty_ground else style_opacity(frame)
        blend = blend_at(frame).transform(lambda masks: resize(crop(masks, area), size, "bilinear"))
        content = _describe(frame.rgb[area], image, brightness, blend, stylizer, layout.noise)
        may_repeat = user_keyframe is None
        if previous and may_repeat and not (opacity and _differ(content, previous)):
            content = previous  # lets slow motion accumulate
        analysis = FrameAnalysis(
            frame,
            layout,
            stylizer,
            blend,
            user_keyframe,
            content,
            brightness,
            opacity,
            content is not previous,
            zero_flow,
            zero_flow,
        )
        yield analysis, previous
        previous = content


@timed("colour transfer")
def _describe(
    large: ImageUint8,
    small: FloatArray,
    brightness: float,
    blend: StyleBlend,
    stylizer: ImageStylizer,
    noise: Noise,
) -> FrameContent:
    image = (small / brightness).clip(0, 1)
    tensor = to_tensor(image)
    colors = stylizer.targets.transfer_colors(tensor, blend, use_palette=False)
    channels = [colors, SKIN_CONTRAST * stylizer.detect_skin(tensor)]
    if blend.masks is not None or len(blend.weights) > 1:
        channels.append(blend.weight_maps(tensor).transpose(0, 1))
    descriptor = np.dstack([to_array(one, np.float32) for one in channels])
    detail = extract_detail(large, stylizer.targets.contrast_gain / brightness, size_of(image))
    return FrameContent(image, descriptor, detail, noise.amplify(stylizer.targets.contrast_gain))


@timed("optical flow")
def add_flow(
    estimate_flow: FlowEstimator,
    exact_forward: bool,
    pair: tuple[FrameAnalysis, FrameContent | None],
) -> FrameAnalysis:
    """Completes an item of `describe_frames`.

    Args:
        exact_forward: estimate the forward flow. Inverting the backward flow is faster, but
            wrong at occlusions.
    """
    analysis, previous = pair
    if previous is None or not analysis.has_changed:
        return analysis
    index = analysis.frame.index

    def estimate(images: tuple[FloatArray, FloatArray], is_forward: bool = False) -> Flow:
        frames = [_to_frame(index, images[0]), _to_frame(index - 1, images[1])]
        current, reference = reversed(frames) if is_forward else frames
        if index == 0:  # the end of a loop, which a directory of .flo files does not cover
            return farneback(current.rgb, reference.rgb)
        return estimate_flow(current, reference)

    images = analysis.content.image, previous.image
    backward = estimate(images)
    illumination = gaussian_blur(images[0] - sample(images[1], backward), 4)
    if np.abs(illumination).mean() > _FLASH_THRESHOLD:
        images = high_pass(images[0], 4, offset=0.5), high_pass(images[1], 4, offset=0.5)
        backward = estimate(images)
    forward = estimate(images, is_forward=True) if exact_forward else invert_flow(backward)
    return analysis._replace(
        backward_flow=backward,
        forward_flow=forward,
        is_camera_static=is_camera_static(images[0], backward, analysis.content.noise.margin),
    )


def analyze_shot(
    frames: Iterator[Frame], count: int, max_side: int, find_bars: bool
) -> tuple[ShotLayout, Iterator[Frame]]:
    """Finds the bars and the first frame with nearly full contrast among the next `count` frames.

    If the contrast is still rising then, as in a fade-in, it reads further.

    Returns:
        The layout of the shot, and all its frames.
    """
    candidates = [*islice(frames, count)]
    contrasts = [measure_contrast(frame.rgb) for frame in candidates]
    if contrasts[-1] == max(contrasts):
        more = [*islice(frames, max(MAX_LOOKAHEAD_FRAMES - count, 0))]
        candidates += more
        contrasts += [measure_contrast(frame.rgb) for frame in more]
    has_full_contrast = np.array(contrasts) >= _MIN_REFERENCE_CONTRAST * max(contrasts)
    height, width = size_of(candidates[0].rgb)
    area = slice(0, height), slice(0, width)
    if find_bars:
        inside = find_active_area(frame.rgb for frame in candidates)
        if inside != area:
            candidates += islice(frames, max(STABLE_BAR_FRAMES - len(candidates), 0))
            area = area if do_bars_move(candidates) else inside
    index = has_full_contrast.argmax()
    candidates += islice(frames, NOISE_FRAMES)
    images = [frame.rgb[area] for frame in candidates]
    reference = images[index]
    small = resize(reference, fit_size(size_of(reference), max_side)) / np.float32(255)
    all_frames = chain(iter(candidates), frames)  # `iter` frees the list once it has been used
    highlights = Highlights.measure(reference) if has_black_ground(reference) else None
    noise = measure_noise(images[: index + NOISE_FRAMES][-NOISE_FRAMES:], size_of(small))
    return ShotLayout(area, ColorReference(small, anchor=small), noise, highlights), all_frames


def _differ(content: FrameContent, other: FrameContent) -> bool:
    if has_content_changed(content.descriptor, other.descriptor):
        return True
    return bool(
        detail_change_mask(
            content.detail, other.detail, size_of(content.image), content.noise.fine
        ).any()
    )


def _to_frame(index: int, image: FloatArray) -> Frame:
    return Frame(index, Fraction(0), (255 * image.clip(0, 1)).round().astype(np.uint8))
