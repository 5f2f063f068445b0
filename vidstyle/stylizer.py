"""Stylizes the frames of one shot, for jobs on files and for `vidstyle.Stylizer`."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from itertools import chain

from vidstyle.config.settings import Settings
from vidstyle.device import resolve_device
from vidstyle.errors import UsageError
from vidstyle.flow.estimators import FlowEstimator, create_flow_estimator
from vidstyle.nst.image_stylizer import ImageStylizer
from vidstyle.nst.inputs import StyleBlend
from vidstyle.nst.style_targets import StyleBank
from vidstyle.nst.weights import load_vgg
from vidstyle.ops.convert import to_tensor
from vidstyle.progress import Step
from vidstyle.temporal.loop import Checkpoint, EndKeyframe, ShotContext, StylizedFrame, stylize_shot
from vidstyle.temporal.style_schedule import StyleSchedule
from vidstyle.types import FloatArray, Frame, ImageArray

logger = logging.getLogger(__name__)

_MIN_FRAME_SIDE_PX = 4
"""The layers of the refinement stage halve the size twice."""


class VideoStylizer:
    """Stylizes images and videos. It holds no per-shot state, so it can serve several at once.

    Images are (H, W, 3) RGB arrays of uint8 or uint16. Resizing, compositing and
    `default_torch_state` are left to the caller.

    Args:
        styles: the style images. With none, only user keyframes and `optimize.init` change a video.
        on_step: called after every optimiser step.
        init_image: the image that `settings.optimize.init` names, if any.
    """

    def __init__(
        self,
        styles: Sequence[ImageArray],
        settings: Settings,
        on_step: Callable[[Step], object] | None = None,
        init_image: ImageArray | None = None,
    ) -> None:
        self._styles = styles
        self._settings = settings
        self._on_step = on_step
        self._init_image = init_image

    def __reduce__(self) -> tuple[object, ...]:
        """Leaves out the networks and features, which a copy loads on first use."""
        return VideoStylizer, (self._styles, self._settings, self._on_step, self._init_image)

    def video(
        self,
        frames: Iterable[Frame],
        checkpoint: Checkpoint | None = None,
        schedule: StyleSchedule | None = None,
        estimate_flow: FlowEstimator | None = None,
        user_keyframes: Mapping[int, ImageArray] | None = None,
        end: EndKeyframe | None = None,
        shot_frames: Iterable[Frame] | None = None,
    ) -> Iterator[StylizedFrame]:
        """Stylizes the frames of one shot, in order. Another thread reads `frames` ahead.

        Args:
            frames: all of one size. With a `checkpoint`, those after its frame.
            checkpoint: the `StylizedFrame.checkpoint` to resume from.
            schedule: style weights over space and time. Default: equal weights everywhere.
            estimate_flow: default: the estimator of `settings.flow`.
            user_keyframes: frame index → hand-painted image of the frame's size. It is
                propagated in both directions.
            end: the keyframe that the last frames blend into, such as the first of a loop.
            shot_frames: if `frames` begin in the middle of a shot, the shot's frames from its
                start. They determine the colour transfer.

        Raises:
            UsageError: a frame is too small, or the device is not available.
            WeightsError: the model cannot be loaded.
        """
        settings = self._settings
        has_style = self._styles and settings.style.weight
        if not (has_style or user_keyframes or settings.optimize.init != "content"):
            yield from (StylizedFrame(frame, frame.image) for frame in frames)
            return
        context = ShotContext(
            settings,
            self._create_image_stylizer,
            estimate_flow or self._estimate_flow,
            schedule.at if schedule else self._uniform_blend,
            user_keyframes or {},
            self._on_step,
        )
        frames = map(_validate_frame, frames)
        results: Iterator[StylizedFrame]
        if not settings.temporal.weight:  # every frame is a shot of its own
            results = chain.from_iterable(stylize_shot(iter([frame]), context) for frame in frames)
        else:
            results = stylize_shot(frames, context, checkpoint, end, shot_frames)

        start = time.monotonic()
        for result in results:
            yield replace(result, seconds=time.monotonic() - start)
            start = time.monotonic()

    @cached_property
    def _style_bank(self) -> StyleBank:
        """Loaded on first use, since a job without a style needs no network."""
        styles = [to_tensor(style) for style in self._styles]
        run = self._settings.run
        device = resolve_device(run.device)
        logger.info("device: %s", device)
        return StyleBank(styles, self._settings, load_vgg(run.weights, device, run.model))

    @cached_property
    def _estimate_flow(self) -> FlowEstimator:
        device = str(self._style_bank.network.device)
        return create_flow_estimator(self._settings.flow.estimator, device)

    def _create_image_stylizer(self, reference_frame: FloatArray) -> ImageStylizer:
        bank = self._style_bank
        reference = to_tensor(reference_frame)
        init_image = None
        if self._init_image is not None:
            init_image = to_tensor(self._init_image)
        return ImageStylizer(bank, self._settings, reference, init_image)

    def _uniform_blend(self, _: Frame) -> StyleBlend:
        return StyleBlend(tuple(1 / len(self._styles) for _ in self._styles))


def _validate_frame(frame: Frame) -> Frame:
    height, width = frame.image.shape[:2]
    if min(height, width) < _MIN_FRAME_SIDE_PX:
        raise UsageError(f"an image of {width}×{height} pixels is too small to stylize")
    return frame
