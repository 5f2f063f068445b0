"""Side-by-side comparison of an input and its stylized result."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

import numpy as np

from vidstyle.config.settings import Settings
from vidstyle.media.encode import check_no_overlap, check_output, write_frames
from vidstyle.media.sequences import written_paths
from vidstyle.media.source import open_pair
from vidstyle.ops.resize import resize
from vidstyle.progress import Progress
from vidstyle.types import Frame

_GAP_PX = 4
"""Width in pixels of the white bar between the two halves. The width is even, since chroma
subsampling needs an even frame width."""


def compare(
    source: Path,
    result: Path,
    output: Path,
    settings: Settings,
    overwrite: bool,
    progress: Progress,
    styles: Iterable[Path] = (),
) -> None:
    """Writes a video or image with `source` on the left and `result` on the right.

    The audio is taken from `result`.

    Args:
        settings: the settings of the job that produced `result`. They select the time range of
            `source` and the encoding of the comparison.
        styles: the job's style images. `output` may replace neither these nor any other input.

    Raises:
        UsageError: the output path is invalid.
        MediaError: an input cannot be read, or the output cannot be written.
    """
    content, stylized = open_pair(source, result, settings.run)
    duration = min(content.info.duration, stylized.info.duration)
    info = replace(stylized.info, width=2 * stylized.info.width + _GAP_PX, duration=duration)
    check_no_overlap(
        written_paths(output, result), [source, result, *styles, *settings.input_paths]
    )
    check_output(output, settings.encode, overwrite, info, "--compare")
    gap = np.full((info.height, _GAP_PX, 3), 255, np.uint8)

    def stack(left: Frame, right: Frame) -> Frame:
        progress.stage("writing the comparison", right.index / info.frames)
        image = np.hstack([resize(left.rgb, stylized.info.size), gap, right.rgb])
        return replace(right, image=image, alpha=None)

    write_frames(output, map(stack, content.frames(), stylized.frames()), info, settings.encode)
