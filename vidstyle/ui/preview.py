"""Writes a preview: one frame in several looks, with the time that the whole job would take."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import numpy as np
from PIL import Image, ImageDraw, ImageFont

from vidstyle.errors import UsageError
from vidstyle.job.job import Job
from vidstyle.job.progress import Progress
from vidstyle.media.images import read_style, write_picture
from vidstyle.media.writer import check_file, check_no_overlap, output_kind
from vidstyle.settings import Settings
from vidstyle.types import MediaInfo, Picture, to_8_bit
from vidstyle.ui.console import duration, film_cost

if TYPE_CHECKING:
    from vidstyle.video.stylizer import Stylized

# Modules that load torch, which takes seconds, are imported after the jobs were checked.

_SIDE = 320
"""Longest side of the pictures on the sheet, in pixels."""
_MARGIN = 24
_TEXT = 48
"""Height of the text below a picture, in pixels."""


def preview(
    source: Path,
    styles: Sequence[Path],
    looks: Mapping[str, Settings],
    sheet: Path,
    progress: Progress,
    overwrite: bool = False,
) -> None:
    """Paints one small frame with each of the settings, and writes how long the whole job takes.

    Takes the frame at `run.start`, else the middle one.

    Args:
        source, styles: as for `vidstyle.stylize`.
        looks: name → settings.
        sheet: the picture to write.

    Raises:
        UsageError: paths or settings are wrong.
        MediaError: a file cannot be read, or the sheet cannot be written.
    """
    if output_kind(sheet) != "image":
        raise UsageError(f"{sheet}: a preview is a picture; name it {sheet.with_suffix('.png')}")
    check_file(sheet, overwrite)
    check_no_overlap(sheet, [source, *styles])
    jobs = {name: Job.of(source, styles, sheet, settings) for name, settings in looks.items()}
    for job in jobs.values():
        info = job.check_inputs()

    from vidstyle.job.open_job import OpenJob

    painted: dict[str, Stylized] = {}
    cells: list[tuple[Picture, str]] = []
    for name, job in jobs.items():
        progress.stage(f"painting {name}", len(cells) / len(jobs))
        opened = OpenJob(job, longest=_SIDE)
        strokes = str(job.settings.frame_values())
        if strokes not in painted:  # else it differs only in the output's colours
            painted[strokes] = opened.paint_one(_chosen_frame(job.settings, info))
        one = painted[strokes]
        seconds = one.seconds * relative_cost(one, info, job.settings)
        picture = opened.finish_one(one.image, one.frame)
        cells.append((picture, f"{name}\nabout {duration(seconds)}"))

    given = [(one.frame.picture, f"source\nat {float(one.frame.time):.1f} s")]
    given += [(read_style(path), "style") for path in styles[:1]]
    write_picture(sheet, _arrange(given + cells))


def _chosen_frame(settings: Settings, info: MediaInfo) -> int:
    """Returns the index of the frame to show. Tracked masks are known for the first one."""
    if settings.run.start or settings.mask.follow:
        return 0
    return info.frames // 2


def relative_cost(painted: Stylized, info: MediaInfo, settings: Settings) -> float:
    """Estimates how many times longer the whole job takes than one small `painted` frame.

    Assumes that the film has no cut, and that a frame twice as wide and high costs twice as much,
    since only strokes are painted at full size. `info` describes the source.
    """
    longest = settings.run.size or max(info.height, info.width)
    growth = longest / max(painted.frame.rgb.shape)
    frames = film_cost(info.frames) if settings.temporal.weight else info.frames
    return growth * frames


def _arrange(cells: Sequence[tuple[Picture, str]]) -> Picture:
    """Arranges pictures in rows of four, with a text below each."""
    height, width = cells[0][0].shape[:2]
    across = width + _MARGIN
    down = height + _TEXT + _MARGIN
    rows = math.ceil(len(cells) / 4)
    size = min(len(cells), 4) * across + _MARGIN, rows * down + _MARGIN
    page = Image.new("RGB", size, "white")
    draw = ImageDraw.Draw(page)
    for number, (picture, text) in enumerate(cells):
        x = _MARGIN + number % 4 * across
        y = _MARGIN + number // 4 * down
        small = Image.fromarray(to_8_bit(picture))
        small.thumbnail((width, height))
        page.paste(small, (x, y))
        draw.text((x, y + height + 8), text, "black", ImageFont.load_default(16))
    return np.asarray(page)
