"""Per-frame analysis before stylization: content descriptor and optical flow."""

from collections.abc import Callable, Iterator
from fractions import Fraction
from functools import partial
from typing import NamedTuple

import numpy as np

from vidstyle.color.transfer import ShotColors
from vidstyle.flow.estimators import FlowEstimator, farneback
from vidstyle.flow.flashes import estimate_both_ways
from vidstyle.flow.occlusion import SKIN_CHANNEL, has_content_changed
from vidstyle.nst.image_stylizer import ImageStylizer
from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.style_blend import StyleBlend
from vidstyle.ops.tiling import crop
from vidstyle.ops.warp import invert_flow
from vidstyle.progress import timed
from vidstyle.shots.descriptor import describe_image
from vidstyle.shots.noise import Noise
from vidstyle.shots.normalization import NormalizedFrame
from vidstyle.shots.shot_state import Painting, ShotState
from vidstyle.synthesis.analogy import create_guide
from vidstyle.temporal.context import ShotContext
from vidstyle.temporal.detail import Detail, detail_change_mask, extract_detail
from vidstyle.types import FloatArray, Flow, Frame, ImageUint8, Size


class FrameContent(NamedTuple):
    """The unstylized content of a frame, in the forms that flow estimation and comparisons need.

    All arrays cover only the active area, the part of the frame between the letterbox bars.
    """

    image: ImageUint8
    """The frame at the working resolution, (h, w, 3). The flow is estimated on this image,
    since colour transfer can hide edges and amplify noise."""
    descriptor: FloatArray
    """The content descriptor by which frames are compared, (h, w, C): the colour-transferred RGB
    image, the hue of skin and, with masks or several styles, the weight of each style."""
    detail: Detail
    """The frame's high-pass filtered luma at the render size, (H, W), scaled by the contrast gain
    of the colour transfer."""
    noise: Noise
    """The sensor noise of the shot, scaled to the contrast of `descriptor` and `detail`."""

    @property
    def guide(self) -> FloatArray:
        """`image` and the weights of the styles, as the guide by which an `Analogy` finds paint."""
        return create_guide(self.image, self.descriptor[..., SKIN_CHANNEL + 1 :])


class FrameAnalysis(NamedTuple):
    """A frame with all that is measured before stylization: content and optical flow.

    All arrays cover only the active area, the part of the frame between the letterbox bars.
    """

    source: NormalizedFrame
    """The input frame without its letterbox and illumination gain, which is what gets stylized."""
    shot: ShotState
    """The measurements of the shot after this frame."""
    stylizer: ImageStylizer
    """The image optimiser, with a colour transfer that is fitted to the shot's reference frame."""
    blend: StyleBlend
    """The frame's style weights, and any style masks at the working resolution."""
    given_keyframe: FloatArray | None
    """A finished stylization of this frame, (H, W, 3), painted by the user or computed
    elsewhere. None for a frame that has to be stylized."""
    content: FrameContent
    """The frame's unstylized content, for flow estimation and for comparisons between frames."""
    has_changed: bool
    """Whether the frame has new content. A repeated or black frame has none, and shares the
    previous frame's `content`."""
    backward_flow: Flow
    """Optical flow from this frame into the previous frame, (h, w, 2) in pixels."""
    estimated_forward_flow: Flow | None = None
    """Optical flow from the previous frame into this frame, (h, w, 2) in pixels, if that direction
    was estimated too."""
    is_camera_static: bool = False
    """Whether the camera stands still throughout the frame's keyframe interval."""
    painting_weight: float = 1.0
    """Weight of the last of `shot.paintings`, which rises to 1 while that painting lies ahead."""

    @property
    def forward_flow(self) -> Flow:
        """Optical flow from the previous frame into this frame, (h, w, 2) in pixels.

        Without an estimate of this direction, the backward flow is inverted.
        """
        estimated = self.estimated_forward_flow
        return invert_flow(self.backward_flow) if estimated is None else estimated

    @property
    def size(self) -> Size:
        """The render size of the frame without its letterbox bars, (H, W) in pixels."""
        return size_of(self.content.detail)


Described = tuple[FrameAnalysis, FrameContent | None]
"""A frame's analysis with zero flow, and the content of the preceding frame, if there is one."""


def create_describer(
    shot: ShotState, previous: FrameContent | None, context: ShotContext
) -> Callable[[list[NormalizedFrame], StyleBlend], Described]:
    """Returns a function that analyses a shot's frames in order, except for the optical flow.

    The function takes a list of a frame and the next `NOISE_GAP_FRAMES` frames, and the frame's
    style weights and masks.

    Args:
        shot: the measurements of the shot before the first frame to analyse.
        previous: the content of the frame before that frame. None at the start of a shot.
    """
    size = size_of(shot.reference.image)
    still = np.zeros((*size, 2), np.float32)
    stylizer = context.create_stylizer(shot.reference.image)

    def describe(window: list[NormalizedFrame], blend: StyleBlend) -> Described:
        nonlocal shot, stylizer, previous
        frame, earlier = window[0], shot
        noise = shot.noise.follow(frame.position, [later.filmed for later in window], size)
        shot = shot.follow(frame, context.settings)._replace(noise=noise)
        if shot.reference.image is not earlier.reference.image:
            stylizer = context.create_stylizer(shot.reference.image)
        painted = None
        if frame.index in context.paintings:
            painted = frame.normalize_finished(context.paintings[frame.index])
        blend = blend.transform(partial(crop, tile=frame.active_area))
        blend = blend.transform(lambda masks: resize(masks, size, "bilinear"))
        noise = noise.amplify(frame.noise_gain)
        content = _describe(frame.rgb, shot.image, blend, stylizer.colors, noise)
        if painted is not None:
            painting = Painting.create(painted, frame.image, content.guide)
            shot = shot._replace(paintings=(*shot.paintings[-1:], painting))
        may_repeat = painted is None
        if previous and may_repeat and (frame.is_black or not _differ(content, previous)):
            # Later frames are compared with the last changed frame, so slow motion adds up.
            content = previous
        has_changed = content is not previous
        analysis = FrameAnalysis(frame, shot, stylizer, blend, painted, content, has_changed, still)
        described = analysis, previous
        previous = content
        return described

    return describe


@timed("colour transfer")
def _describe(
    large: ImageUint8, image: ImageUint8, blend: StyleBlend, colors: ShotColors, noise: Noise
) -> FrameContent:
    """Computes the content of a frame, from the frame at the render and the working size."""
    gain = colors.contrast_gain
    detail = extract_detail(large, gain, size_of(image))
    return FrameContent(image, describe_image(image, blend, colors), detail, noise.amplify(gain))


def add_flow(estimator: FlowEstimator, exact_forward: bool, pair: Described) -> FrameAnalysis:
    """Returns a frame's analysis with the optical flow filled in.

    The first frame of a shot, a repeated frame and a black frame keep their zero flow.

    Args:
        exact_forward: whether to estimate the forward flow too. Otherwise the backward flow is
            inverted, which is faster, but wrong at occlusions.
        pair: a frame's analysis and the previous frame's content, from `create_describer`.
    """
    analysis, previous = pair
    if previous is None or not analysis.has_changed:
        return analysis
    index = analysis.source.index - 1
    flows = estimate_flows(estimator, analysis, index, previous.image)
    backward = next(flows)
    forward = next(flows) if exact_forward else None
    return analysis._replace(backward_flow=backward, estimated_forward_flow=forward)


def estimate_flows(
    estimator: FlowEstimator, frame: FrameAnalysis, other_index: int, other_image: ImageUint8
) -> Iterator[Flow]:
    """Yields the flow from a frame into an earlier frame, and then back, each (h, w, 2) in pixels.

    Args:
        other_index, other_image: the `Frame.index` and the `FrameContent.image` of the other frame.
    """

    @timed("optical flow")
    def estimate(current: Frame, reference: Frame) -> Flow:
        if frame.source.index == 0:  # the end of a loop, which .flo files do not cover
            return farneback(current.rgb, reference.rgb)
        return estimator.estimate(current, reference)

    later = Frame(frame.source.index, Fraction(0), frame.content.image)
    return estimate_both_ways(estimate, later, Frame(other_index, Fraction(0), other_image))


def _differ(content: FrameContent, other: FrameContent) -> bool:
    """Returns whether the descriptors or the detail of two frames differ by more than noise."""
    if has_content_changed(content.descriptor, other.descriptor):
        return True
    size = size_of(content.image)
    return bool(detail_change_mask(content.detail, other.detail, size, content.noise.fine).any())
