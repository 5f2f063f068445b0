"""Reads the input files of a job, and builds an `Engine` from their contents."""

from __future__ import annotations

import time
from collections.abc import Generator, Iterable
from dataclasses import replace
from functools import cache, cached_property, partial
from itertools import pairwise
from pathlib import Path
from typing import Any

from vidstyle.config.sections import SourceSettings
from vidstyle.config.settings import Settings
from vidstyle.engine import Engine
from vidstyle.finisher import FrameFinisher
from vidstyle.flow.estimators import read_flow_file
from vidstyle.media.images import read_style
from vidstyle.media.source import Source, open_source
from vidstyle.ops.resize import resize, size_of
from vidstyle.pipeline.preparation import PreparedJob
from vidstyle.pipeline.stamps import InputStamps
from vidstyle.pipeline.tracked_masks import open_masks
from vidstyle.progress import StepCallback, ignore_progress
from vidstyle.shots.cuts import split_shots
from vidstyle.shots.letterbox import STABLE_LETTERBOX_FRAMES
from vidstyle.temporal.driver import StylizedFrame
from vidstyle.temporal.style_schedule import StyleSchedule
from vidstyle.types import Flow, Frame, ImageArray, MediaInfo, Size

_CUT_SEARCH_FRAMES = 256
"""Length of the blocks, in frames, in which a preview searches for cuts. The previews of other
frames reuse the result of each whole block."""


class JobInputs:
    """The opened source, styles, masks and paintings of a job, ready for stylization.

    Args:
        job: a job that has passed `check_inputs`.
        on_step: a function that is called after every optimiser step.

    Attributes:
        source: the input as it is stylized, in the job's render format.
        output_source: the input at the size and the bit depth of the output.

    Raises:
        UsageError: the device or flow estimator is not available.
        MediaError: a file cannot be read.
    """

    def __init__(self, job: PreparedJob, on_step: StepCallback = ignore_progress) -> None:
        settings = job.settings
        self.job = job
        self.source, self.output_source = job.open_sources()
        # A bound method would form a cycle, which keeps the networks in memory after the job.
        read_frame = partial(_read_frame, self.output_source)
        self._paintings = job.paintings.fit(job.render_format, read_frame)
        styles = [read_style(path) for path in job.styles]
        engine = Engine(styles, settings, job.people_detector, partial(_read_flow, job.stamps))
        engine = engine.choose_styles(self._paintings, settings.mask_count)
        names = [path.name for path in job.styles]
        self._engine = engine.prepare_styles(names, self._paintings, self.source.frames())
        self._on_step = on_step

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
        info = self.output_source.info
        masks = open_masks(self.job, source)
        self.job.stamps.check_all()  # masks or styles may have changed while opening
        style_count = self._engine.count_styles(bool(self._paintings))
        return StyleSchedule(
            self.job.settings, style_count, masks, info.rate, info.start, info.size
        )

    def stylize_shot(self, frames: Iterable[Frame], **options: Any) -> Generator[StylizedFrame]:
        """Calls `Engine.stylize_shot` with the job's masks, paintings and step callback."""
        return self._engine.stylize_shot(
            frames,
            schedule=self.schedule,
            paintings=self._paintings,
            on_step=self._on_step,
            runs_ahead=True,
            **options,
        )

    def stylize_frame(self, index: int) -> StylizedFrame:
        """Stylizes one frame independently of its neighbours, and records the time in `seconds`."""
        frame = self.source.frame_at(index)
        if self._engine.styles or self._paintings:
            self._engine.load_networks()  # a download must not count as stylization
        settings = self.job.settings
        has_outlines = self._engine.styles and settings.outlines and settings.temporal_weight
        is_painted = bool(has_outlines) and self._shares_shot_with_painting(index)
        start = time.monotonic()
        (result,) = self.stylize_shot([frame], is_painted=is_painted)
        return replace(result, seconds=time.monotonic() - start)

    def _shares_shot_with_painting(self, index: int) -> bool:
        """Returns whether no cut lies between a frame and the nearest painting on either side."""
        earlier = [other for other in self._paintings if other <= index]
        later = [other for other in self._paintings if other > index]
        spans = [(other, index) for other in earlier[-1:]] + [(index, other) for other in later[:1]]
        values = {key: getattr(self.job.settings, key) for key in SourceSettings.model_fields}
        video = self.job.source, SourceSettings.model_construct(**values), self.source.info.size
        return any(all(_is_uncut(*video, *part) for part in _split_span(*span)) for span in spans)

    def finish_preview(self, stylized: ImageArray, frame: Frame, settings: Settings) -> ImageArray:
        """Finishes a stylized image of any size, (h, w, 3), for a job from `prepare_preview`.

        Args:
            settings: the settings of finishing, such as `strength`, in place of the job's.
        """
        finisher = FrameFinisher(settings, self.job.render_format, self.schedule)
        return finisher.finish(resize(stylized, size_of(frame.image)), frame, frame).image


def _split_span(first: int, last: int) -> Iterable[tuple[int, int]]:
    """Splits a span of frames at the multiples of `_CUT_SEARCH_FRAMES`.

    Returns the first and last index of each part. Consecutive parts overlap by one frame, so that
    no cut falls between two parts.
    """
    block_start = first - first % _CUT_SEARCH_FRAMES
    borders = range(block_start + _CUT_SEARCH_FRAMES, last, _CUT_SEARCH_FRAMES)
    return pairwise([first, *borders, last])


@cache  # the previews of other frames, styles and presets need not decode the frames again
def _is_uncut(path: Path, settings: SourceSettings, size: Size, first: int, last: int) -> bool:
    """Returns whether two frames, given by index, share a shot. Decodes up to the next cut."""
    source = open_source(path, settings).downscale(max(size))
    start = max(first - STABLE_LETTERBOX_FRAMES, 0)  # a cut depends on the frames before the cut
    for shot in split_shots(source.frames(start)):
        if shot.first > first:
            break
        if any(frame.index == last for frame in shot.frames):
            return True
    return False


def _read_frame(source: Source, index: int) -> ImageArray:
    """Returns the pixels of a source's frame, (H, W, 3 or 4)."""
    return next(source.read([source.numbers[index]]))


def _read_flow(stamps: InputStamps, file: Path) -> Flow:
    """Reads a .flo file. Raises MediaError if the file has changed during the job."""
    flow = read_flow_file(file)
    stamps.check(file)
    return flow
