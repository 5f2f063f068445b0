"""The array API: stylizes images and frame sequences in memory."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from fractions import Fraction
from functools import cached_property, partial
from itertools import chain, pairwise
from typing import Any

import numpy as np
import torch

from vidstyle.config.settings import Settings
from vidstyle.device import resolve_device
from vidstyle.errors import UsageError, translate_memory_errors
from vidstyle.flow.estimators import FlowEstimator, create_flow_estimator
from vidstyle.nst.image_stylizer import ImageStylizer
from vidstyle.nst.inputs import StyleBlend
from vidstyle.nst.style_targets import StyleBank
from vidstyle.nst.weights import load_vgg
from vidstyle.ops.convert import to_tensor
from vidstyle.progress import Step
from vidstyle.temporal.keyframes import Checkpoint, StylizedFrame, stylize_shot
from vidstyle.temporal.style_schedule import StyleSchedule
from vidstyle.types import FloatArray, Frame, ImageArray

__all__ = ["Checkpoint", "StylizedFrame", "Stylizer"]

logger = logging.getLogger(__name__)

_MIN_FRAME_SIDE_PX = 4
"""The layers of the refinement stage halve the size twice."""


class Stylizer:
    """Stylizes images and videos. It holds no per-shot state, so it can serve several at once.

    Images are (H, W, 3) RGB arrays of uint8 or uint16.

    Args:
        styles: one or more style images. With none, only user keyframes and `optimize.init`
            change a video.
        on_step: called after every optimiser step.
        init_image: the image that `settings.optimize.init` names, if any.
    """

    def __init__(
        self,
        styles: ImageArray | Sequence[ImageArray],
        settings: Settings,
        on_step: Callable[[Step], object] | None = None,
        init_image: ImageArray | None = None,
    ) -> None:
        self._styles = styles if isinstance(styles, Sequence) else [styles]
        self._settings = settings
        self._on_step = on_step
        self._init_image = init_image

    def image(self, image: ImageArray) -> ImageArray:
        """Stylizes one image. The result has its size and type. For errors, see `video`."""
        return next(self.video([Frame(0, Fraction(0), image)])).image

    @torch.inference_mode(False)  # also enables gradients, which callers may have disabled
    def video(
        self,
        frames: Iterable[Frame],
        checkpoint: Checkpoint | None = None,
        schedule: StyleSchedule | None = None,
        estimate_flow: FlowEstimator | None = None,
        user_keyframes: Mapping[int, ImageArray] | None = None,
    ) -> Iterator[StylizedFrame]:
        """Stylizes the frames of one shot, in order. Reads ahead to the next keyframe.

        Args:
            frames: all of one size. With a `checkpoint`, those after its frame.
            checkpoint: the `StylizedFrame.checkpoint` to resume from.
            schedule: style weights over space and time. Default: equal weights everywhere.
            estimate_flow: default: the estimator of `settings.flow`.
            user_keyframes: frame index → hand-painted image of the frame's size. It is
                propagated in both directions.

        Raises:
            UsageError: an array has the wrong shape or type, or the device is not available.
            WeightsError: the model cannot be loaded.
            OutOfMemoryError: the GPU or the main memory is full.
        """
        settings = self._settings
        has_style = self._styles and settings.style.weight
        if not (has_style or user_keyframes or settings.optimize.init != "content"):
            yield from (StylizedFrame(frame, frame.image) for frame in frames)
            return
        device = str(self._style_bank.network.device)
        stylize = partial(
            stylize_shot,
            settings=settings,
            create_stylizer=self._create_image_stylizer,
            estimate_flow=estimate_flow or create_flow_estimator(settings.flow.estimator, device),
            blend_at=schedule.at if schedule else self._uniform_blend,
            on_step=self._on_step,
        )
        frames = map(_validate_frame, frames)
        keyframes = user_keyframes or {}
        results: Iterator[StylizedFrame]
        if not settings.temporal.weight:  # every frame is a shot of its own
            results = chain.from_iterable(stylize(iter([frame]), keyframes) for frame in frames)
        elif settings.temporal.loop:
            results = _stylize_loop(stylize, frames, keyframes)
        else:
            results = stylize(frames, keyframes, checkpoint)

        start = time.monotonic()
        with translate_memory_errors():
            for result in results:
                yield replace(result, seconds=time.monotonic() - start)
                start = time.monotonic()

    @cached_property
    @translate_memory_errors()
    def _style_bank(self) -> StyleBank:
        """Loaded on first use, since a job without a style needs no network."""
        styles = [to_tensor(_validate_image(style)) for style in self._styles]
        run = self._settings.run
        device = resolve_device(run.device)
        logger.info("device: %s", device)
        return StyleBank(styles, self._settings, load_vgg(run.weights, device, run.model))

    def _create_image_stylizer(self, reference_frame: FloatArray) -> ImageStylizer:
        bank = self._style_bank
        reference = to_tensor(reference_frame, bank.network.device)
        init_image = None
        if self._init_image is not None:
            init_image = to_tensor(_validate_image(self._init_image))
        return ImageStylizer(bank, self._settings, reference, init_image)

    def _uniform_blend(self, _: Frame) -> StyleBlend:
        count = max(len(self._styles), 1)
        return StyleBlend((1 / count,) * len(self._styles))


def _stylize_loop(
    stylize: Callable[..., Iterator[StylizedFrame]],
    frames: Iterator[Frame],
    user_keyframes: Mapping[int, ImageArray],
) -> Iterator[StylizedFrame]:
    """Stylizes a loop by appending its first frame as a final keyframe, which is not yielded.

    It yields no checkpoints, since they would lack the first frame.
    """
    for first in frames:
        (opening,) = stylize(iter([first]), user_keyframes)
        yield replace(opening, checkpoint=None)
        if opening.checkpoint is not None:  # leading black frames have none
            break
    else:
        return
    keyframes = {**user_keyframes, first.index: opening.image}
    remaining = stylize(chain(frames, [first]), keyframes, opening.checkpoint)
    for result, _ in pairwise(remaining):
        yield replace(result, checkpoint=None)


def _validate_image(image: ImageArray) -> ImageArray:
    array: Any = np.asarray(image)
    if array.shape[2:] != (3,) or array.dtype not in (np.uint8, np.uint16):
        raise UsageError(
            f"expected an image array (H, W, 3) of uint8 or uint16, got {array.shape} of "
            f"{array.dtype}; to read a file, use numpy.asarray(PIL.Image.open(file))"
        )
    return array


def _validate_frame(frame: Frame) -> Frame:
    height, width = _validate_image(frame.image).shape[:2]
    if min(height, width) < _MIN_FRAME_SIDE_PX:
        raise UsageError(f"an image of {width}×{height} pixels is too small to stylize")
    return frame
