"""Finds the shots that the entries of `shots` name, where no scan of the whole input is at hand."""

from collections.abc import Iterable
from functools import lru_cache, partial
from itertools import pairwise, takewhile
from pathlib import Path

from vidstyle.config.sections import SourceSettings
from vidstyle.config.shot_looks import choose_look
from vidstyle.media.decoding.source import Source, open_source
from vidstyle.media.decoding.timeline import locate_shot_entries
from vidstyle.paths import stamp_file
from vidstyle.pipeline.job.description import Job
from vidstyle.shots.cuts import split_shots
from vidstyle.shots.letterbox import STABLE_LETTERBOX_FRAMES
from vidstyle.types import Size

_CUT_SEARCH_FRAMES = 256
"""Length of the blocks, in frames, in which cuts are searched. The previews of other frames reuse
the result of each whole block."""


def locate_looks(job: Job, source: Source) -> dict[int, int]:
    """Returns a frame index for each entry of `shots` whose shot the job's range shows, by look."""
    indices = source.locate_looks(job.settings.shots)
    numbers = locate_shot_entries(source.input_times, job.settings.shots)
    whole = job.override(start=None, end=None, fps=None)
    first, last = source.numbers[0], source.input_stop - 1
    earlier = sorted({number for number in numbers if number < first}, reverse=True)
    later = sorted({number for number in numbers if number > last})
    for index, edge, outside in (0, first, earlier), (source.info.frames - 1, last, later):
        shown = {*takewhile(partial(share_shot, whole, source, edge), outside)}
        indices |= {look: index for look, number in enumerate(numbers, 1) if number in shown}
    return indices


def find_look(job: Job, source: Source, index: int) -> int:
    """Returns the look of a frame's shot, after a search for cuts up to the entries."""
    indices = locate_looks(job, source)
    is_near = partial(share_shot, job, source, index)
    ordered = sorted(indices.values())
    earlier = takewhile(is_near, (other for other in ordered[::-1] if other < index))
    later = takewhile(is_near, (other for other in ordered if other > index))
    shot = range(min([index, *earlier]), max([index, *later]) + 1)
    return choose_look(shot, indices, job.settings)


def share_shot(job: Job, source: Source, index: int, other: int) -> bool:
    """Returns whether no cut lies between two frames of a job, at the size of `source`."""
    values = {key: getattr(job.settings, key) for key in SourceSettings.model_fields}
    settings = SourceSettings.model_construct(**values)
    version = hash((*map(stamp_file, dict.fromkeys(source.input_files)),))
    video = job.source, version, settings, source.info.size
    return all(_is_uncut(*video, *part) for part in _split_span(*sorted([index, other])))


def _split_span(first: int, last: int) -> Iterable[tuple[int, int]]:
    """Splits a span of frames at the multiples of `_CUT_SEARCH_FRAMES`.

    Returns the first and last index of each part. Consecutive parts overlap by one frame, so that
    no cut falls between two parts.
    """
    block_start = first - first % _CUT_SEARCH_FRAMES
    borders = range(block_start + _CUT_SEARCH_FRAMES, last, _CUT_SEARCH_FRAMES)
    return pairwise([first, *borders, last])


@lru_cache(2**12)  # the previews of other frames, styles and presets need not decode again
def _is_uncut(
    path: Path, _version: int, settings: SourceSettings, size: Size, first: int, last: int
) -> bool:
    """Returns whether two frames, given by index, share a shot. Decodes up to the next cut.

    `_version` only extends the cache key, so that a changed file misses.
    """
    source = open_source(path, settings).downscale(max(size))
    start = max(first - STABLE_LETTERBOX_FRAMES, 0)  # a cut depends on the frames before the cut
    for shot in split_shots(source.frames(start)):
        if shot.first > first:
            break
        if any(frame.index == last for frame in shot.frames):
            return True
    return False
