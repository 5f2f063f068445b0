"""`Engine`, which owns the styles, the networks and the flow estimator, and stylizes shots.

`Stylizer` and the jobs on files of `vidstyle.pipeline` both use an engine, so both give the same
result. The engine is internal: it neither validates nor converts its inputs.
"""

from __future__ import annotations

import logging
from collections.abc import Generator, Iterable, Mapping, Sequence
from contextlib import closing
from copy import copy
from dataclasses import replace
from functools import cached_property
from typing import Self

import torch

from vidstyle.config.settings import Settings
from vidstyle.device import resolve_device, suggest_cpu
from vidstyle.flow.estimators import FlowEstimator, create_flow_estimator
from vidstyle.media.images import MAX_INIT_PIXELS, read_style
from vidstyle.nst.color_transfer import ShotColors
from vidstyle.nst.faces import locate_faces
from vidstyle.nst.image_stylizer import ImageStylizer
from vidstyle.nst.skin import FaceTone
from vidstyle.nst.style_bank import StyleBank
from vidstyle.nst.vgg import VGG
from vidstyle.nst.weights import load_vgg
from vidstyle.ops.color import match_colors
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.resize import resize
from vidstyle.paths import FileCheck, accept_file
from vidstyle.progress import Step, StepCallback, ignore_progress
from vidstyle.shots.light import measure_contrast
from vidstyle.shots.scan import ShotScan, scan_uncut
from vidstyle.temporal import driver
from vidstyle.temporal.context import ShotContext
from vidstyle.temporal.driver import Checkpoint, EndKeyframe, StylizedFrame
from vidstyle.temporal.style_schedule import StyleSchedule
from vidstyle.types import FloatArray, Frame, ImageArray, Size

logger = logging.getLogger(__name__)

_MAX_FLAT_STYLE_STD = 2
"""Standard deviation, in 8-bit levels, below which a style image counts as one flat colour."""
_MAX_BLANK_STD = 10
"""Largest standard deviation of a blank frame, in 8-bit levels. `--recolor-style` skips blank
frames, which are too flat to take colours from."""
_MPS_CACHE_FRAMES = 50
"""Number of frames after which the cache of an MPS device is emptied. The cache keeps a compiled
graph for every tensor shape, without a limit (pytorch/pytorch#181485)."""


class Engine:
    """Stylizes shots with fixed styles and settings. The networks are loaded on first use.

    Args:
        styles: any number of style images, each (H, W, 3).
        check_file: a function that receives each flow file once the file has been read.
    """

    def __init__(
        self,
        styles: Sequence[ImageArray],
        settings: Settings,
        check_file: FileCheck = accept_file,
    ) -> None:
        self.styles = styles
        self.check_file = check_file
        self.settings = settings
        for number, style in enumerate(styles, 1):
            if measure_contrast(style) < _MAX_FLAT_STYLE_STD:
                logger.warning(
                    "style %d is one flat colour, so the result will be nearly blank; "
                    "choose an image with strokes or texture",
                    number,
                )
        _ = self.flow_estimator  # fail now if the flow estimator or the device is not available
        path = settings.init_image
        self.init_image = None if path is None else read_style(path, MAX_INIT_PIXELS)

    def stylize_shot(
        self,
        frames: Iterable[Frame],
        scan: ShotScan | None = None,
        *,
        schedule: StyleSchedule | None = None,
        user_keyframes: Mapping[int, ImageArray] | None = None,
        on_step: StepCallback = ignore_progress,
        checkpoint: Checkpoint | None = None,
        end: EndKeyframe | None = None,
        shot_frames: Iterable[Frame] | None = None,
        runs_ahead: bool = False,
    ) -> Generator[StylizedFrame]:
        """Lazily stylizes the frames of one shot, and yields a result per frame, in order.

        Black frames at the start of the shot are passed through. With a temporal weight of 0, each
        frame is stylized alone, and `scan`, `checkpoint`, `end` and `shot_frames` are ignored.

        Args:
            frames: consecutive frames without a cut, all of the same size.
            scan: the result of `scan_shot` for the whole shot. Without a scan, the frames are read
                into memory and scanned first.
            schedule: the style weights and masks of each frame. By default, there are no masks.
            user_keyframes: `Frame.index` → hand-painted image, (H, W, 3) at the frame's size.
            checkpoint: a `StylizedFrame.checkpoint` to resume from. `frames` must then begin with
                the frame after the checkpoint's keyframe.
            end: the keyframe that the last frames blend into, such as the first frame of a loop.
            shot_frames: the shot's frames from its start, if `frames` are only a segment of the
                shot. The colour transfer depends on frames outside the segment.
            runs_ahead: whether a thread stylizes keyframes ahead, on a CPU. The thread works
                between two results too, so `default_torch_state` must span the whole shot.
        """
        settings = self.settings
        if not (settings.style_weight or user_keyframes or settings.init != "content"):
            yield from (StylizedFrame(frame, frame.image) for frame in frames)
            return
        context = ShotContext(
            settings,
            self._measure_faces,
            self._fit_colors,
            self._create_image_stylizer,
            self.flow_estimator,
            (schedule or StyleSchedule(settings, len(self.styles))).at,
            user_keyframes or {},
            on_step,
            runs_ahead and self.device.type == "cpu",  # MPS must not be used from two threads
        )
        with suggest_cpu(self.device):
            self.load_networks()
            if not settings.temporal_weight:
                for frame in frames:
                    results = driver.stylize_shot([frame], scan_uncut([frame], settings), context)
                    yield from self._limit_cache(results)
                return
            if scan is None:
                frames, shot_frames = [*frames], shot_frames and [*shot_frames]
                scan = scan_uncut(shot_frames or frames, settings)
            results = driver.stylize_shot(frames, scan, context, checkpoint, end, shot_frames)
            yield from self._limit_cache(results)

    def _limit_cache(self, results: Generator[StylizedFrame]) -> Generator[StylizedFrame]:
        """Yields the results, and empties the cache of an MPS device at regular intervals."""
        with closing(results):
            for result in results:
                if self.device.type == "mps" and result.frame.index % _MPS_CACHE_FRAMES == 0:
                    torch.mps.empty_cache()
                yield result

    def load_networks(self) -> None:
        """Loads the networks on the calling thread, where Ctrl-C stops a download."""
        _ = self._style_bank, self._cpu_network

    def recolor_styles(self, frames: Iterable[Frame]) -> Self:
        """Returns a copy whose style images have the colours of the first non-blank frame.

        Returns this engine itself if `recolor_style` is off or all frames are blank.
        """
        if not self.settings.recolor_style:
            return self
        for frame in frames:
            if frame.rgb.std() > _MAX_BLANK_STD:
                reference = to_tensor(frame.rgb)
                return self.with_styles(
                    to_array(match_colors(to_tensor(style), reference)) for style in self.styles
                )
        return self

    def with_styles(self, styles: Iterable[ImageArray]) -> Self:
        """Returns a copy with other style images, each (H, W, 3)."""
        engine = copy(self)  # without the features of the old styles
        engine.styles = [*styles]
        return engine

    def __getstate__(self) -> dict[str, object]:
        """Returns the state to pickle or copy, without the device, networks and style features."""
        names = "styles", "settings", "init_image", "check_file"
        return {name: getattr(self, name) for name in names}

    @cached_property
    def device(self) -> torch.device:
        """The device that the setting `device` names on this machine."""
        return resolve_device(self.settings.device)

    @cached_property
    def flow_estimator(self) -> FlowEstimator:
        """The optical flow estimator that the setting `flow` names."""
        return create_flow_estimator(self.settings.flow, str(self.device), self.check_file)

    @cached_property
    def _style_bank(self) -> StyleBank:
        styles = [to_tensor(style) for style in self.styles]
        logger.info("device: %s", self.device)
        return StyleBank(styles, self.settings, load_vgg(self.settings.model, self.device))

    @cached_property
    def _cpu_network(self) -> VGG:
        """The network for `_measure_faces`, which runs in a thread that must not use a GPU."""
        return load_vgg(self.settings.model)

    def _measure_faces(self, frame: FloatArray) -> FaceTone:
        if not self.settings.color_transfer:
            return FaceTone()
        return FaceTone.measure(frame, locate_faces(to_tensor(frame), self._cpu_network))

    def _fit_colors(self, reference_frame: FloatArray, face: FaceTone) -> ShotColors:
        return ShotColors(self._style_bank.images, self.settings, to_tensor(reference_frame), face)

    def _create_image_stylizer(self, colors: ShotColors) -> ImageStylizer:
        init_image = None if self.init_image is None else to_tensor(self.init_image)
        return ImageStylizer(self._style_bank, self.settings, colors, init_image)


def resize_step_images(on_step: StepCallback | None, size: Size) -> StepCallback:
    """Wraps a step callback, which then gets images of the output's `size`, not the render size."""
    if on_step is None:
        return ignore_progress

    def report(step: Step) -> None:
        render = step.image
        on_step(step if render is None else replace(step, image=lambda: resize(render(), size)))

    return report
