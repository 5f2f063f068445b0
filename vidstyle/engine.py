"""`Engine`, which owns the styles, the networks and the flow estimator, and stylizes shots.

`Stylizer` and the jobs on files of `vidstyle.pipeline` both use an engine, so both give the same
result. The engine is internal: it neither validates nor converts its inputs.
"""

import logging
from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from contextlib import closing
from copy import copy
from functools import cached_property, lru_cache, partial
from itertools import starmap, zip_longest
from pathlib import Path
from typing import Self

import numpy as np
import torch

from vidstyle.color.linear import match_colors
from vidstyle.color.transfer import ShotColors
from vidstyle.config.settings import Look, Settings
from vidstyle.device import resolve_device, suggest_cpu
from vidstyle.flow.estimators import FlowEstimator, create_flow_estimator, read_flow_file
from vidstyle.media.images.borders import crop_border
from vidstyle.media.images.files import MAX_INIT_PIXELS, read_style
from vidstyle.media.user_inputs.paintings import Paintings, are_all_styles, find_lender
from vidstyle.networks.weights import load_vgg
from vidstyle.nst.image_stylizer import ImageStylizer
from vidstyle.nst.style_bank import StyleBank
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.dispatch import view_array
from vidstyle.ops.pixels import to_unit_range
from vidstyle.ops.replay import GraphCache
from vidstyle.progress import StepCallback, ignore_progress
from vidstyle.shots.illumination import measure_contrast
from vidstyle.shots.scan import ShotScan, scan_uncut
from vidstyle.shots.shot_state import Painting
from vidstyle.shots.style_schedule import StyleSchedule
from vidstyle.subjects.people import choose_detector, find_people, load_detector
from vidstyle.synthesis.analogy import Analogy
from vidstyle.temporal import driver
from vidstyle.temporal.context import ShotContext
from vidstyle.temporal.driver import WHOLE_SHOT, SegmentBounds, StylizedFrame
from vidstyle.types import FloatArray, Flow, Frame, ImageArray, People, PeopleDetector

logger = logging.getLogger(__name__)

_MAX_FLAT_STYLE_STD = 2
"""Standard deviation, in 8-bit grey levels, below which a style image counts as one flat colour."""
_MAX_BLANK_STD = 10
"""Largest standard deviation of a blank frame, in 8-bit grey levels. `--recolor-style` skips blank
frames, which are too flat to take colours from."""
_CACHED_ANALOGIES = 3
"""Number of paintings whose search index is kept: two for a frame, one for the next keyframe."""
_MPS_CACHE_FRAMES = 50
"""Number of frames after which the cache of an MPS device is emptied. The cache keeps a compiled
graph for every tensor shape, without a limit (pytorch/pytorch#181485)."""


def find_palette(frames: Iterable[Frame], looks: Iterable[Look]) -> Frame | None:
    """Returns the first frame that is not blank. Reads none unless a look has `recolor_style`."""
    if not any(look.settings.recolor_style for look in looks):
        return None
    return next((frame for frame in frames if frame.rgb.std() > _MAX_BLANK_STD), None)


def _pass_through(frames: Iterable[Frame]) -> Iterable[StylizedFrame]:
    return (StylizedFrame(frame, frame.image) for frame in frames)


class LookEngines:
    """The engine of each look of a job. Only two engines keep their features, to bound memory.

    Args:
        engines: an engine for each result of `Settings.list_looks`. Equal looks should share one.
    """

    def __init__(self, engines: Sequence[Engine]) -> None:
        self.all = engines
        self._latest = engines[0]

    def take(self, look: int) -> Engine:
        """Returns the engine of the look with this position, for stylizing a shot."""
        engine, usual = self.all[look], self.all[0]
        if engine is not usual and engine is not self._latest:
            if self._latest is not usual:
                self._latest.free_styles()
            self._latest = engine
        return engine


class Engine:
    """Stylizes shots with fixed styles and settings. The networks are loaded on first use.

    Args:
        styles: any number of style images, each (H, W, 3). Without any, each shot takes a
            painting as its style.
        people_detector: the detector of a job's other frames. By default, the best one available.
        read_flow: reads a .flo file, if the setting `flow` names a directory.
    """

    _latest: Engine | None = None
    """The latest copy that `_select_styles` has made, whose features the next shot may share."""
    _palette: ImageArray | None = None
    """The frame, (H, W, 3), whose colours `recolor_style` gives to the styles."""

    def __init__(
        self,
        styles: Sequence[ImageArray],
        settings: Settings,
        people_detector: PeopleDetector | None = None,
        read_flow: Callable[[Path], Flow] = read_flow_file,
    ) -> None:
        self._read_flow = read_flow
        self._detector = people_detector
        self.styles = styles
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
        paintings: Mapping[int, ImageArray] | None = None,
        on_step: StepCallback = ignore_progress,
        bounds: SegmentBounds = WHOLE_SHOT,
        runs_ahead: bool = False,
        is_painted: bool = False,
    ) -> Generator[StylizedFrame]:
        """Lazily stylizes the frames of one shot, and yields a result per frame, in order.

        Black frames at the start of the shot are passed through, and so is a shot that the schedule
        shows as filmed. With a temporal weight of 0, each frame is stylized alone, and `scan` and
        `bounds` are ignored.

        Args:
            frames: consecutive frames without a cut, all of the same size.
            scan: the result of `scan_shot` for the whole shot. Without a scan, the frames are read
                into memory and scanned first, and any `bounds.shot_frames` must be a list.
            schedule: the style weights and masks of each frame. By default, there are no masks.
            paintings: `Frame.index` → hand-painted image, (H, W, 3) at the frame's size.
            bounds: how `frames` connect to other frames, when resuming, in a segment or in a loop.
            runs_ahead: see `ShotContext.runs_ahead`. The thread works between two results too, so
                `default_torch_state` must span the whole shot.
            is_painted: whether the shot is known to have a painting, even beyond `scan`.
        """
        settings = self.settings
        if not settings.changes_frames(bool(paintings)):
            yield from _pass_through(frames)
            return
        self.load_networks()
        paintings = paintings or {}
        schedule = schedule or StyleSchedule(settings, self.count_styles(bool(paintings)))
        shots: Iterable[Iterable[Frame]] = [frames]
        if not settings.temporal_weight:
            shots, scan, bounds = ([frame] for frame in frames), None, WHOLE_SHOT
        with suggest_cpu(self.device):
            for shot in shots:
                frames = shot if scan else [*shot]
                shot_scan = scan or scan_uncut(bounds.shot_frames or frames, settings)
                if not any(schedule.list_paint(shot_scan.frames)):
                    yield from _pass_through(frames)
                    continue
                shown, shot_schedule = schedule.select(shot_scan.frames)
                engine = self._select_styles(shown, shot_scan.frames, paintings)
                # A painter decides which lines a shot has.
                has_painting = is_painted or any(index in shot_scan.frames for index in paintings)
                no_outlines = has_painting or not self.styles
                context = ShotContext(
                    settings,
                    self.device,
                    self._find_people,
                    partial(engine._create_stylizer, no_outlines=no_outlines),
                    lru_cache(_CACHED_ANALOGIES)(self._create_analogy),
                    self.flow_estimator,
                    shot_schedule,
                    paintings,
                    on_step,
                    runs_ahead,
                )
                try:
                    yield from engine._run_driver(frames, shot_scan, context, bounds)
                finally:  # a still image needs no second width, and its caller may stop early
                    engine._style_bank.free_calibration()

    def count_styles(self, has_paintings: bool) -> int:
        """Returns the number of styles in each shot. A painting stands in for a missing style."""
        return len(self.styles) or int(has_paintings)

    def _select_styles(
        self, shown: list[int], shot: range, paintings: Mapping[int, ImageArray]
    ) -> Engine:
        """Returns an engine with only the styles at the positions `shown`, or with a painting."""
        if self.styles or not paintings:
            if len(shown) == len(self.styles):
                return self
            styles = [self.styles[position] for position in shown]
        else:
            styles = [self._recolor(paintings[find_lender(shot, paintings)])]
        pairs = zip_longest(self._latest.styles if self._latest else [], styles)
        if self._latest is None or not all(starmap(np.array_equal, pairs)):
            self._latest = self.with_styles(styles)
            self._latest.load_networks()
        return self._latest

    def _run_driver(
        self, frames: Iterable[Frame], scan: ShotScan, context: ShotContext, bounds: SegmentBounds
    ) -> Generator[StylizedFrame]:
        """Yields the results of a shot, and empties an MPS device's cache at regular intervals."""
        with closing(driver.stylize_shot(frames, scan, context, bounds)) as results:
            while True:
                with self._graphs.activate():
                    result = next(results, None)
                if result is None:
                    return
                if self.device.type == "mps" and result.frame.index % _MPS_CACHE_FRAMES == 0:
                    torch.mps.empty_cache()
                yield result

    def load_networks(self) -> None:
        """Loads the networks on the calling thread, where Ctrl-C stops a download."""
        with suggest_cpu(self.device):
            _ = self._style_bank
        load_detector(self._get_detector(), self.device, self.settings.bfloat16)

    def free_styles(self) -> None:
        """Frees the styles' features and pruned networks, which are computed again when needed."""
        for name in "_style_bank", "_graphs":
            vars(self).pop(name, None)
        self._latest = None

    def choose_styles(self, paintings: Paintings, mask_count: int) -> Engine:
        """Returns an engine whose styles are all paintings, if the settings assign them as such."""
        if self.styles or not (paintings and are_all_styles(self.settings, mask_count)):
            return self
        return self.with_styles(paintings.values())

    def prepare_styles(
        self, names: Sequence[str], paintings: Paintings, palette: Frame | None
    ) -> Engine:
        """Returns an engine with `crop_style` and `recolor_style` applied to the styles.

        Repeated calls share the features of the cropped styles, and warn of a crop only once.

        Args:
            names: the name of each style in a warning. Styles without a name are not cropped.
            paintings: the job's paintings. A style that equals a painting keeps its border, which
                is the video's letterbox.
            palette: the result of `find_palette`, whose colours `recolor_style` gives the styles.
        """
        to_crop = tuple(
            index
            for index, style in enumerate(self.styles[: len(names)])
            if self.settings.crop_style
            and self._artworks[index] is not style
            and not paintings.is_painting(style)
        )
        if to_crop not in self._cropped_engines:
            styles = [*self.styles]
            for index in to_crop:
                logger.warning(
                    "%s: cropping a plain border; --no-crop-style keeps it", names[index]
                )
                styles[index] = self._artworks[index]
            self._cropped_engines[to_crop] = self.with_styles(styles)
        cropped = self._cropped_engines[to_crop]
        if palette is None or not self.settings.recolor_style:
            return cropped
        engine = cropped.with_styles([])
        engine._palette = palette.rgb
        engine.styles = [*map(engine._recolor, cropped.styles)]
        return engine

    @cached_property
    def _artworks(self) -> list[ImageArray]:
        """Each style without its plain border."""
        return [*map(crop_border, self.styles)]

    @cached_property
    def _cropped_engines(self) -> dict[tuple[int, ...], Engine]:
        """The cache of `prepare_styles`, by the indices of the styles that are cropped."""
        return {}

    def _recolor(self, style: ImageArray) -> ImageArray:
        if self._palette is None:
            return style
        return to_array(match_colors(to_tensor(style), to_tensor(self._palette)))

    def with_styles(self, styles: Iterable[ImageArray]) -> Self:
        """Returns a copy with other style images, each (H, W, 3)."""
        engine = copy(self)  # without the features of the old styles
        engine.styles = [*styles]
        engine.flow_estimator = self.flow_estimator
        return engine

    def __getstate__(self) -> dict[str, object]:
        """Returns the state to pickle or copy, without the device, networks and style features."""
        names = "styles", "settings", "init_image", "_detector", "_read_flow"
        return {name: getattr(self, name) for name in names}

    @cached_property
    def device(self) -> torch.device:
        """The device that the setting `device` names on this machine."""
        return resolve_device(self.settings.device)

    @cached_property
    def flow_estimator(self) -> FlowEstimator:
        """The optical flow estimator that the setting `flow` names."""
        return create_flow_estimator(self.settings.flow, str(self.device), self._read_flow)

    @cached_property
    def _style_bank(self) -> StyleBank:
        styles = [to_tensor(style) for style in self.styles]
        logger.info("device: %s", self.device)
        return StyleBank(styles, self.settings, load_vgg(self.settings.model, self.device))

    @cached_property
    def _graphs(self) -> GraphCache:
        return GraphCache(self.device)

    def _get_detector(self) -> PeopleDetector:
        """Returns the detector of people, which is chosen once, and holds for later copies too."""
        self._detector = self._detector or choose_detector(self.settings)
        return self._detector

    def _find_people(self, pixels: torch.Tensor, is_coarse: bool) -> People[torch.Tensor]:
        image = to_unit_range(pixels)
        return find_people(image, self._get_detector(), is_coarse, self.settings.bfloat16)

    def _create_analogy(self, painting: Painting) -> Analogy:
        image, frame, guide = painting
        colors = to_tensor(guide[..., :3], self.device)
        people = find_people(colors, self._get_detector(), True, self.settings.bfloat16)
        return Analogy(image, frame, guide, view_array(people.faces))

    def _create_stylizer(self, reference: FloatArray, no_outlines: bool = False) -> ImageStylizer:
        settings = self.settings.override(outlines=False) if no_outlines else self.settings
        colors = ShotColors(self._style_bank.images, self.settings, to_tensor(reference))
        init_image = None if self.init_image is None else to_tensor(self.init_image)
        return ImageStylizer(self._style_bank, settings, colors, init_image)
