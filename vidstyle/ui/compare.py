"""Writes a comparison: source and result side by side, frame by frame."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import numpy as np

from vidstyle.job.progress import Progress
from vidstyle.media.images import resize_picture
from vidstyle.media.reader import Source, open_pair
from vidstyle.media.writer import check_no_overlap, check_output, write_frames
from vidstyle.settings import Settings
from vidstyle.types import Frame

_GAP = 4
"""Pixels between the two; even, so that even sides stay even."""


def compare(
    source: Path,
    result: Path,
    output: Path,
    settings: Settings,
    overwrite: bool,
    progress: Progress,
) -> None:
    """Writes source and result as one film, with the result's sound, or as one picture.

    `settings` are those of the painting: they select the part of the source, and the encoding.

    Raises:
        UsageError: the output cannot be written there.
        MediaError: a file cannot be read, or the output cannot be written.
    """
    before, after = open_pair(source, result, settings.run)
    duration = min(before.info.duration, after.info.duration)
    info = replace(after.info, width=2 * after.info.width + _GAP, duration=duration)
    check_no_overlap(output, [source, result])
    check_output(output, settings.encode, overwrite, info)
    write_frames(output, _side_by_side(before, after, progress), info, settings.encode)


def _side_by_side(before: Source, after: Source, progress: Progress) -> Iterator[Frame]:
    height = after.info.height
    gap = np.full((height, _GAP, 3), 255, np.uint8)
    for original, painted in zip(before.frames(), after.frames(), strict=False):
        progress.stage("writing the comparison", painted.index / after.info.frames)
        left = resize_picture(original.rgb, (height, after.info.width))
        both = np.hstack([left, gap, painted.rgb])
        yield replace(painted, picture=both, alpha=None)
