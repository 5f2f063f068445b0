"""Per-frame analysis before stylization: content descriptor, fade and optical flow."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from fractions import Fraction
from statistics import fmean
from typing import Any, NamedTuple

import cv2
import numpy as np
import numpy.typing as npt

from vidstyle.flow.estimators import FlowEstimator, farneback
from vidstyle.flow.occlusion import has_content_changed, is_camera_static
from vidstyle.nst.color_transfer import ShotColors
from vidstyle.nst.inputs import StyleBlend
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.filters import gaussian_blur, high_pass
from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.tiling import crop
from vidstyle.ops.warp import invert_flow, sample
from vidstyle.progress import timed
from vidstyle.shots.noise import Noise
from vidstyle.shots.state import Outlook, ShotState
from vidstyle.temporal.context import ShotContext
from vidstyle.temporal.detail import Detail, detail_change_mask, extract_detail
from vidstyle.types import FloatArray, Flow, Frame, ImageArray, ImageUint8, Size

_SKIN_CONTRAST = 0.4
"""Value of skin in its channel of the descriptor, on the scale of the colours."""
_FLASH_THRESHOLD = 0.02
"""Mean illumination change that misleads the flow. Ordinary footage stays below 0.01."""
_FLASH_SIGMA_PX = 4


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

    source: Frame
    shot: ShotState
    """The other fields are cropped to its active area."""
    colors: ShotColors
    """Fitted to the reference frame of the shot."""
    blend: StyleBlend
    given_keyframe: ImageArray | None
    """Its stylization, if that is painted by hand or computed elsewhere."""
    content: FrameContent
    brightness: float
    """The frame's `Exposure.brightness`: below 1 in a fade or in dimmed light."""
    opacity: float
    """Of the stylization over the frame: 0 for a black frame."""
    has_changed: bool
    """False for a repeated or black frame, whose `content` is that of the previous frame."""
    backward_flow: Flow
    """From this frame into the previous one."""
    forward_flow: Flow
    """From the previous frame into this one."""
    is_camera_static: bool = True

    @property
    def size(self) -> Size:
        """That of the active area, at the output size."""
        return size_of(self.content.detail)

    def restore(self, stylized: npt.NDArray[Any]) -> ImageArray:
        """Gives an image in [0, 255] the fade, the bars and the bit depth of the frame."""
        image = self.source.image.copy()
        active = image[self.shot.active_area]
        gain = self.opacity * self.brightness * np.iinfo(image.dtype).max / 255
        depth = cv2.CV_8U if image.dtype == np.uint8 else cv2.CV_16U
        active[:] = cv2.addWeighted(stylized, gain, active, 1 - self.opacity, 0, dtype=depth)
        return image


def describe_frames(
    frames: Iterable[tuple[Outlook, StyleBlend]],
    shot: ShotState,
    previous: FrameContent | None,
    context: ShotContext,
) -> Iterator[tuple[FrameAnalysis, FrameContent | None]]:
    """Yields each frame's analysis, still with zero flow, and the content of the frame before.

    Args:
        shot: the state before the first frame.
        previous: the content of the frame before the first frame, if there is one.
    """
    area = shot.active_area
    size = size_of(shot.reference.image)
    zero_flow = np.zeros((*size, 2), np.float32)
    colors = context.fit_colors(shot.reference.image)
    for outlook, blend in frames:
        frame, reference_image = outlook.frame, shot.reference.image
        noise = shot.noise.follow(frame.index, outlook.images, size)
        shot = shot.follow(outlook, context.settings)._replace(noise=noise)
        if shot.reference.image is not reference_image:
            colors = context.fit_colors(shot.reference.image)
        image = shot.shrink(frame)
        brightness = opacity = 1.0
        user_keyframe = context.user_keyframes.get(frame.index)
        if user_keyframe is not None:
            user_keyframe = user_keyframe[area]
            shot = shot._replace(is_painted=True)
        elif context.settings.method.keep_black and not frame.is_still:
            brightness, opacity = shot.exposure.brightness, shot.exposure.opacity
        blend = blend.transform(lambda masks: resize(crop(masks, area), size, "bilinear"))
        content = _describe(frame.rgb[area], image, brightness, blend, colors, shot.noise)
        may_repeat = user_keyframe is None
        if previous and may_repeat and not (opacity and _differ(content, previous)):
            content = previous  # lets slow motion accumulate
        analysis = FrameAnalysis(
            frame,
            shot,
            colors,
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
    colors: ShotColors,
    noise: Noise,
) -> FrameContent:
    image = (small / brightness).clip(0, 1)
    tensor = to_tensor(image)
    transferred = colors.apply(tensor, blend, use_palette=False)
    channels = [transferred, _SKIN_CONTRAST * colors.detect_skin(tensor)]
    if blend.masks is not None or len(blend.weights) > 1:
        channels.append(blend.weight_maps(tensor).transpose(0, 1))
    descriptor = np.dstack([to_array(one, np.float32) for one in channels])
    gain = colors.contrast_gain / brightness
    detail = extract_detail(large, gain, size_of(image))
    return FrameContent(image, descriptor, detail, noise.amplify(gain))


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
    index = analysis.source.index

    def estimate(images: list[FloatArray], is_forward: bool = False) -> Flow:
        frames = [_to_frame(index, images[0]), _to_frame(index - 1, images[1])]
        current, reference = reversed(frames) if is_forward else frames
        if index == 0:  # the end of a loop, which a directory of .flo files does not cover
            return farneback(current.rgb, reference.rgb)
        return estimate_flow(current, reference)

    images = [analysis.content.image, previous.image]
    backward = estimate(images)
    illumination = gaussian_blur(images[0] - sample(images[1], backward), _FLASH_SIGMA_PX)
    if np.abs(illumination).mean() > _FLASH_THRESHOLD:
        images = [high_pass(image, _FLASH_SIGMA_PX, offset=0.5) for image in images]
        backward = estimate(images)
    forward = estimate(images, is_forward=True) if exact_forward else invert_flow(backward)
    return analysis._replace(
        backward_flow=backward,
        forward_flow=forward,
        is_camera_static=is_camera_static(images[0], backward, analysis.content.noise.margin),
    )


def stays_static(frames: Sequence[FrameAnalysis]) -> bool:
    """Returns whether the camera is static throughout these frames.

    In noisy footage, the majority decides, since noise makes the flow of single frames drift.
    """
    static_fraction = fmean(frame.is_camera_static for frame in frames)
    return static_fraction > 0.5 if frames[-1].content.noise.margin else static_fraction == 1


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
