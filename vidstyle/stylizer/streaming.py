"""Splits frames that can be read only once into shots, and scans and stylizes each shot."""

from collections.abc import Callable, Generator, Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import replace
from functools import partial
from itertools import chain, islice
from typing import Any

from vidstyle.config.settings import Settings
from vidstyle.config.shot_looks import choose_look
from vidstyle.media.user_inputs.paintings import Paintings
from vidstyle.media.user_inputs.spool import Spool
from vidstyle.shots.cuts import split_shots
from vidstyle.shots.scan import (
    ShotScan,
    cut_after_leader,
    list_scan_settings,
    read_opening,
    scan_shot,
)
from vidstyle.stylizer.caller_frames import CallerFrame
from vidstyle.temporal.intervals import PAINTING_REACH_FRAMES
from vidstyle.types import Frame, Shot


def stylize_shots[Result](
    frames: Iterator[Frame],
    settings: Settings,
    indices: Mapping[int, int],
    stylize_shot: Callable[..., Iterator[Result]],
    paintings: Paintings,
    reads_ahead: bool,
) -> Generator[Result]:
    """Splits a video into shots, and yields the results of `stylize_shot` for each shot.

    Args:
        indices: the look of an entry of `shots` → the index of the frame that the entry names.
        stylize_shot: takes a look, followed by the arguments of `Engine.stylize_shot`.
        reads_ahead: whether to read each shot as a whole first, which an endless source forbids.
    """
    if not (settings.temporal_weight or settings.shots):
        yield from stylize_shot(0, frames)  # the engine would ignore the scans, which take time
        return
    looks = settings.list_looks()
    for shot in split_shots(frames if settings.follow_light else cut_after_leader(frames)):
        if not reads_ahead:
            opening, scan, is_painted = _scan_opening(shot, settings, paintings)
            yield from stylize_shot(0, opening, scan, is_painted=is_painted)
            continue
        with _scan_ahead(shot.frames, settings) as (replay, scan):
            look = choose_look(scan.frames, indices, settings)
            if list_scan_settings(looks[look].settings) != list_scan_settings(settings):
                scan = scan_shot(replay(), looks[look].settings)
            yield from stylize_shot(look, replay(), scan)


def _scan_opening(
    shot: Shot, settings: Settings, paintings: Paintings
) -> tuple[Iterator[Frame], ShotScan, bool]:
    """Scans the start of a shot that may be endless.

    Returns:
        The shot's frames, the scan, and whether the shot has a painting. A painting that is too
        far ahead to wait for counts if the shot lasts `PAINTING_REACH_FRAMES`.
    """
    held = read_opening(shot.frames)
    scan = scan_shot(held, settings)
    lengths = [index + 1 - shot.first for index in paintings if index >= shot.first]
    awaited_count = min(*lengths, PAINTING_REACH_FRAMES) if lengths else 0
    held += islice(shot.frames, max(awaited_count - len(held), 0))
    is_painted = 0 < awaited_count <= len(held)
    return chain(iter(held), shot.frames), scan, is_painted  # `iter` frees the list after its use


@contextmanager
def _scan_ahead(
    frames: Iterator[Frame], settings: Settings
) -> Iterator[tuple[Callable[[], Iterator[Frame]], ShotScan]]:
    """Scans a shot that can be read only once, and yields a reader of its frames, and the scan.

    Estimating the illumination gain needs the whole shot, which then waits in a temporary file.
    Only each frame's functions, which cannot be pickled, stay in memory.
    """

    def store(value: object) -> Callable[[], Any]:
        return partial(spool.__getitem__, spool.append(value))

    def save(frame: Any) -> Frame:
        read_original = frame.read_original and store(frame.read_original())
        functions = {"restore": frame.restore, "read_original": read_original}
        saved.append((store(replace(frame, restore=None, read_original=None)), functions))
        return frame

    saved: list[tuple[Callable[[], CallerFrame], dict[str, Any]]] = []
    with closing(Spool(advice=", or pass follow_light=False")) as spool:
        scan = scan_shot(map(save, frames), settings)
        yield lambda: (replace(read(), **functions) for read, functions in saved), scan
