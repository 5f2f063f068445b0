"""Reads the input files of a job, and builds an `Engine` for each look from their contents."""

import time
from collections.abc import Generator, Iterable
from dataclasses import replace
from functools import cache, cached_property, partial
from pathlib import Path
from typing import Any

from vidstyle.config.settings import Look, Settings
from vidstyle.config.values import NO_STYLE
from vidstyle.device import default_torch_state
from vidstyle.engine import Engine, LookEngines, find_palette
from vidstyle.finisher import FrameFinisher
from vidstyle.flow.estimators import read_flow_file
from vidstyle.media.decoding.source import Source
from vidstyle.media.images.files import read_style
from vidstyle.media.user_inputs.paintings import find_lender
from vidstyle.ops.resize import resize, size_of
from vidstyle.pipeline.job.looks import share_shot
from vidstyle.pipeline.job.preparation import PreparedJob
from vidstyle.pipeline.job.stamps import InputStamps
from vidstyle.pipeline.job.tracked_masks import open_masks
from vidstyle.pipeline.workspace.frame_store import FrameStore
from vidstyle.progress import StepCallback, ignore_progress
from vidstyle.shots.style_schedule import StyleSchedule
from vidstyle.temporal.driver import StylizedFrame
from vidstyle.types import Flow, Frame, ImageArray, MaskReader, MediaInfo


class JobInputs:
    """The opened source, styles, masks and paintings of a job, ready for stylization.

    Args:
        job: a job that has passed `check_inputs`.

    Attributes:
        source: the input as it is stylized, in the job's render format.
        output_source: the input at the size and the bit depth of the output.
        looks: the result of `Job.list_looks`. An argument `look` is a position in this list.
        frames: the job's store, which has the tracked masks. Set it before the first frame is
            stylized, or the objects to track are selected in each frame independently.

    Raises:
        UsageError: the device or flow estimator is not available.
    """

    frames: FrameStore | None = None

    def __init__(self, job: PreparedJob, on_step: StepCallback = ignore_progress) -> None:
        self.job = job
        self.looks = job.list_looks()
        self.source, self.output_source = job.open_sources()
        # A bound method would form a cycle, which keeps the networks in memory after the job.
        read_frame = partial(_read_frame, self.output_source)
        self._paintings = job.paintings.fit(job.render_format, read_frame)
        palette = find_palette(self.source.frames(), self.looks)
        read = cache(read_style)

        @cache
        def create_engine(look: Look) -> Engine:
            settings, paths = look
            detector = job.people_detector if settings.protects_people else "none"
            engine = Engine(
                [*map(read, paths)], settings, detector, partial(_read_flow, job.stamps)
            )
            engine = engine.choose_styles(self._paintings, settings.mask_count)
            return engine.prepare_styles([path.name for path in paths], self._paintings, palette)

        self._engines = LookEngines([*map(create_engine, self.looks)])
        job.style_stamps.check_all()
        self._on_step = on_step

    @cached_property
    def output_info(self) -> MediaInfo:
        """The properties of `output_source`, with `has_alpha` set if any frame has alpha."""
        return replace(self.output_source.info, has_alpha=self.source.has_transparency())

    @cached_property
    def masks(self) -> list[MaskReader]:
        """The masks at the render size, for use by the stylizing thread only."""
        return self.open_masks(self.source)

    def open_masks(self, source: Source) -> list[MaskReader]:
        """Opens the masks at the size of `source`. They keep their position, so share none."""
        masks = open_masks(self.job, source, self.frames)
        self.job.stamps.check_all()  # masks may have changed while opening
        return masks

    def open_schedule(self, look: int, masks: list[MaskReader]) -> StyleSchedule:
        """Returns the style weights and masks of each frame under a look."""
        info, settings = self.output_source.info, self.looks[look].settings
        style_count = self._engines.all[look].count_styles(bool(self._paintings))
        return StyleSchedule(
            settings, style_count, masks, info.rate, info.start, info.size, self.source.times
        )

    def name_styles(self, look: int, frames: range) -> str:
        """Returns the names of the styles that some frames show under a look."""
        paths = self.looks[look].styles
        if not paths:
            is_painted = self._paintings and self.looks[look].settings.needs_style
            return "paintings" if is_painted else NO_STYLE
        shown, _ = self.open_schedule(look, self.masks).select(frames)
        return " + ".join(paths[position].name for position in shown) or NO_STYLE

    def stylize_shot(
        self, frames: Iterable[Frame], look: int = 0, **options: Any
    ) -> Generator[StylizedFrame]:
        """Calls `Engine.stylize_shot` with the job's masks, paintings and step callback."""
        options.setdefault("paintings", self._paintings)
        return self._engines.take(look).stylize_shot(
            frames,
            schedule=self.open_schedule(look, self.masks),
            on_step=self._on_step,
            runs_ahead=True,
            **options,
        )

    @default_torch_state()
    def stylize_frame(self, index: int, look: int = 0, shot: range | None = None) -> StylizedFrame:
        """Stylizes one frame independently of its neighbours, and records the time in `seconds`.

        Args:
            shot: the frame's shot. If that is unknown, a search for cuts may be needed.
        """
        frame, engine = self.source.frame_at(index), self._engines.take(look)
        if engine.styles or self._paintings:
            engine.load_networks()  # a download must not count as stylization
        settings, paintings = engine.settings, self._paintings
        options: dict[str, Any] = {}
        if engine.styles and settings.outlines and settings.temporal_weight:
            if shot is None:
                earlier = [other for other in paintings if other <= index]
                neighbors = earlier[-1:] + [other for other in paintings if other > index][:1]
                is_near = partial(share_shot, self.job, self.source, index)
                options["is_painted"] = any(map(is_near, neighbors))
            else:
                options["is_painted"] = any(other in shot for other in paintings)
        elif shot and paintings and settings.temporal_weight and not engine.styles:
            used = {find_lender(shot, paintings), index} & paintings.keys()
            options["paintings"] = {other: paintings[other] for other in used}
        start = time.monotonic()
        (result,) = self.stylize_shot([frame], look, **options)
        return replace(result, seconds=time.monotonic() - start)

    def finish_preview(
        self, stylized: ImageArray, frame: Frame, settings: Settings, look: int = 0
    ) -> ImageArray:
        """Finishes a stylized image of any size, (h, w, 3), for a job from `prepare_preview`.

        Args:
            settings: the settings of finishing, such as `strength`, in place of the look's.
        """
        schedule = self.open_schedule(look, self.masks)
        finisher = FrameFinisher(settings, self.job.render_format, schedule)
        return finisher.finish(resize(stylized, size_of(frame.image)), frame, frame).image


def _read_frame(source: Source, index: int) -> ImageArray:
    """Returns the pixels of a source's frame, (H, W, 3 or 4)."""
    return next(source.read([source.numbers[index]]))


def _read_flow(stamps: InputStamps, file: Path) -> Flow:
    """Reads a .flo file. Raises MediaError if the file has changed during the job."""
    flow = read_flow_file(file)
    stamps.check(file)
    return flow
