"""Reads the input files of a job, and builds an `Engine` from their contents."""

from __future__ import annotations

import time
from collections.abc import Generator, Iterable
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import Any

from vidstyle.config.settings import Settings
from vidstyle.engine import Engine, resize_step_images
from vidstyle.errors import UsageError
from vidstyle.finisher import FrameFinisher
from vidstyle.media.borders import crop_border
from vidstyle.media.images import read_style
from vidstyle.media.source import Source
from vidstyle.ops.resize import resize, size_of
from vidstyle.pipeline.masks import open_masks
from vidstyle.pipeline.preparation import PreparedJob
from vidstyle.pipeline.user_keyframes import find_keyframe_files, read_keyframes
from vidstyle.progress import StepCallback
from vidstyle.temporal.driver import StylizedFrame
from vidstyle.temporal.style_schedule import StyleSchedule
from vidstyle.types import Frame, ImageArray, MediaInfo


class JobInputs:
    """The opened source, styles, masks and user keyframes of a job, ready for stylization.

    Args:
        job: a job that has passed `check_inputs`.
        on_step: a function that is called after every optimiser step.

    Attributes:
        source: the input as it is stylized, in the job's render format.
        output_source: the input at the size and the bit depth of the output.

    Raises:
        UsageError: the device or flow estimator is not available, or no user keyframe was edited.
        MediaError: a file cannot be read.
    """

    def __init__(self, job: PreparedJob, on_step: StepCallback | None = None) -> None:
        settings = job.settings
        self.job = job
        self.source, self.output_source = job.open_sources()
        # Keyframes are compared at the output size, since shrinking can hide a small edit.
        keyframes = read_keyframes(settings.keyframes, self.output_source)
        if settings.keyframes and not keyframes:
            raise UsageError(
                "--keyframes: no keyframe was edited; "
                "paint over one and save it under the same name"
            )
        self._keyframes = {
            index: resize(keyframe.image, self.source.info.size)
            for index, keyframe in keyframes.items()
        }
        styles = [self._read_style(path) for path in job.styles]
        engine = Engine(styles or [*self._keyframes.values()], settings, job.stamps.check)
        self._engine = engine.recolor_styles(self.source.frames())
        self._on_step = resize_step_images(on_step, self.output_source.info.size)

    @cached_property
    def output_info(self) -> MediaInfo:
        """The properties of `output_source`, with `has_alpha` set if any frame has alpha."""
        return replace(self.output_source.info, has_alpha=self.source.has_transparency())

    @cached_property
    def schedule(self) -> StyleSchedule:
        """The style weights and masks of each frame, for use by the stylizing thread only."""
        return self.open_schedule(self.source)

    def open_schedule(self, source: Source) -> StyleSchedule:
        """Returns a new schedule of the style weights and masks, at the size of `source`.

        Call `track_masks` first, or the objects to track are selected in each frame independently.
        A schedule keeps its position in the mask files, so each thread needs its own schedule.
        """
        info = source.info
        scale = max(info.size) / max(self.output_source.info.size)
        masks = open_masks(self.job, source)
        self.job.stamps.check_all()  # masks, styles or keyframes may have changed while opening
        style_count = len(self._engine.styles)
        return StyleSchedule(self.job.settings, style_count, masks, info.rate, info.start, scale)

    def stylize_shot(self, frames: Iterable[Frame], **options: Any) -> Generator[StylizedFrame]:
        """Calls `Engine.stylize_shot` with the job's masks, user keyframes and step callback."""
        return self._engine.stylize_shot(
            frames,
            schedule=self.schedule,
            user_keyframes=self._keyframes,
            on_step=self._on_step,
            runs_ahead=True,
            **options,
        )

    def stylize_frame(self, index: int) -> StylizedFrame:
        """Stylizes one frame independently of its neighbours, and records the time in `seconds`."""
        frame = next(self.source.frames(index))
        if self._engine.styles:
            self._engine.load_networks()  # a download must not count as stylization
        start = time.monotonic()
        (result,) = self.stylize_shot([frame])
        return replace(result, seconds=time.monotonic() - start)

    def finish_preview(self, stylized: ImageArray, frame: Frame, settings: Settings) -> ImageArray:
        """Finishes a stylized image of any size, (h, w, 3), for a job from `prepare_preview`.

        Args:
            settings: the settings of finishing, such as `strength`, in place of the job's.
        """
        finisher = FrameFinisher(settings, self.job.render_format, self.schedule)
        return finisher.finish(resize(stylized, size_of(frame.image)), frame, frame).image

    def _read_style(self, path: Path) -> ImageArray:
        """Reads a style image, (H, W, 3), and applies `crop_style`, except to a user keyframe."""
        style, settings = read_style(path), self.job.settings
        files = find_keyframe_files(settings.keyframes, self.source)
        keyframes = (read_style(file) for _, file in files)
        return crop_border(style, path.name, keyframes) if settings.crop_style else style
