"""The analysis of a frame before stylization, on the CPU and on the job's device."""

from collections.abc import Callable, Iterator
from fractions import Fraction
from typing import NamedTuple

import numpy as np
import torch
from torch import Tensor

from vidstyle.flow.estimators import FlowEstimator, farneback
from vidstyle.flow.flashes import estimate_both_ways
from vidstyle.flow.occlusion import SKIN_CHANNEL
from vidstyle.nst.image_stylizer import ImageStylizer
from vidstyle.ops.convert import move, to_array
from vidstyle.ops.dispatch import view_array, view_tensor
from vidstyle.ops.resize import size_of
from vidstyle.ops.style_blend import StyleBlend
from vidstyle.ops.warp import invert_flow
from vidstyle.progress import timed
from vidstyle.shots.noise import Noise
from vidstyle.shots.normalization import NormalizedFrame
from vidstyle.shots.shot_state import ShotState
from vidstyle.subjects.captions import CaptionHistory
from vidstyle.synthesis.analogy import create_guide
from vidstyle.types import FloatArray, Flow, Frame, ImageUint8, Size


class FrameContent(NamedTuple):
    """A frame's unstylized active area, in the forms that flow estimation and comparisons need."""

    image: Tensor
    """The frame at the working resolution, (1, 3, h, w) uint8. The flow is estimated on this image,
    since colour transfer can hide edges and amplify noise."""
    descriptor: Tensor
    """The content descriptor by which frames are compared, (1, C, h, w): the colour-transferred
    RGB image, the hue of skin and, with masks or several styles, the weight of each style."""
    detail: Tensor
    """The frame's `extract_detail` at the render size, (1, 1, H, W) uint8, scaled by the contrast
    gain of the colour transfer."""
    noise: Noise
    """The sensor noise of the shot, scaled to the contrast of `descriptor` and `detail`."""

    @property
    def guide(self) -> FloatArray:
        """`image` and the weights of the styles, as the guide by which an `Analogy` finds paint."""
        weights = to_array(self.descriptor, np.float32)[..., SKIN_CHANNEL + 1 :]
        return create_guide(view_array(self.image), weights)


class FrameAnalysis(NamedTuple):
    """A frame's active area with all that is measured before stylization, on the CPU."""

    source: NormalizedFrame
    """The input frame without its letterbox and illumination gain, which is what gets stylized."""
    shot: ShotState
    """The measurements of the shot after this frame, except for the captions."""
    stylizer: ImageStylizer
    """The image optimiser, with a colour transfer that is fitted to the shot's reference frame."""
    blend: StyleBlend
    """The frame's style weights, and any style masks at the working resolution."""
    given_keyframe: FloatArray | None
    """A finished stylization of this frame, (H, W, 3), painted by the user or computed
    elsewhere. None for a frame that has to be stylized."""
    content: FrameContent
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
    read_captions: Callable[[], CaptionHistory] = CaptionHistory
    """Returns the lines of text near this frame, and waits for their search if necessary."""
    read_caption_mask: Callable[[], ImageUint8 | None] = lambda: None
    """Returns the frame's `find_captions`, or None without captions, and waits likewise."""

    @property
    def forward_flow(self) -> Flow:
        """Optical flow from the previous frame into this frame, (h, w, 2) in pixels.

        Without an estimate of this direction, the backward flow is inverted.
        """
        estimated = self.estimated_forward_flow
        return invert_flow(self.backward_flow) if estimated is None else estimated

    def upload(self, device: torch.device) -> DeviceFrame:
        """Returns the frame with its images on a device. The CPU needs no copies."""
        image = self.source.image
        pixels = image if image.dtype == np.uint8 else np.divide(image, 257, dtype=np.float32)
        return DeviceFrame(self, view_tensor(pixels), self.content, self.blend).to(device)


class DeviceFrame(NamedTuple):
    """A frame as the methods stylize it, with its images on the job's device."""

    analysis: FrameAnalysis
    pixels: Tensor
    """The normalised frame in grey levels, (1, 3, H, W): uint8, or float32 for 16 bits."""
    content: FrameContent
    blend: StyleBlend

    def to(self, device: torch.device) -> DeviceFrame:
        """Returns the frame with its images on a device."""
        return DeviceFrame(self.analysis, *move(self[1:], device))

    @property
    def size(self) -> Size:
        """The render size of the frame without its letterbox bars, (H, W) in pixels."""
        return size_of(self.pixels)

    @property
    def has_paintings(self) -> bool:
        """Whether the frame is stylized from the user's paintings."""
        return bool(self.analysis.shot.paintings)


def estimate_flows(
    estimator: FlowEstimator, frame: FrameAnalysis, other_index: int, other_image: ImageUint8
) -> Iterator[Flow]:
    """Yields the flow from a frame into an earlier frame, and then back, each (h, w, 2) in pixels.

    The earlier frame is given by its `Frame.index` and its `FrameContent.image`.
    """

    @timed("optical flow")
    def estimate(current: Frame, reference: Frame) -> Flow:
        if frame.source.index == 0:  # the end of a loop, which .flo files do not cover
            return farneback(current.rgb, reference.rgb)
        return estimator.estimate(current, reference)

    later = Frame(frame.source.index, Fraction(0), view_array(frame.content.image))
    return estimate_both_ways(estimate, later, Frame(other_index, Fraction(0), other_image))
