"""Previews: one frame with several presets or styles, or one frame of every shot."""

from collections.abc import Container, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from itertools import product
from pathlib import Path
from typing import TYPE_CHECKING

import numpy as np

from vidstyle.config.recorded import list_recorded
from vidstyle.config.settings import Settings
from vidstyle.errors import BatchError, UsageError
from vidstyle.media.encoding.output import (
    check_file,
    check_no_overlap,
    check_parent_writable,
    output_kind,
)
from vidstyle.media.images.files import read_style, write_image
from vidstyle.media.images.sequences import existing_frames
from vidstyle.ops.resize import size_of
from vidstyle.pipeline.batch.batch_jobs import catch_failure
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.looks import find_look
from vidstyle.pipeline.job.preparation import prepare_job, prepare_preview
from vidstyle.pipeline.job.validation import (
    check_inputs,
    check_styles,
    find_unmet_needs,
    report_blend,
)
from vidstyle.pipeline.preview.contact_sheet import check_sheet_size, draw_contact_sheet
from vidstyle.progress import Progress
from vidstyle.types import ImageArray, Size

if TYPE_CHECKING:
    from vidstyle.pipeline.job.job_inputs import JobInputs
    from vidstyle.shots.scan import ShotScan

_MAX_TILE_SIDE_PX = 320
"""Longest side, in pixels, at which a previewed frame is stylized and shown without `--size`."""
_MIN_LIGHT_FRACTION = 0.8
"""Least light of the frame that stands for a shot, as a fraction of the shot's fullest light."""
_MAX_ITERATIONS, _MAX_WORKING_SIZE_PX = 4, 320
"""Upper limits on `iterations` and `working_size` in a preview. With less, no shapes form."""


def preview(
    source: Path,
    styles: Sequence[Path],
    presets: Mapping[str, Settings],
    sheet: Path,
    progress: Progress,
    overwrite: bool = False,
    keywords: Container[str] = (),
) -> None:
    """Stylizes one downscaled frame with each preset, and writes a contact sheet.

    Uses the frame at `start` if that is set, else the middle frame.

    Args:
        styles: style images to blend. The images in a directory of styles are alternatives, and
            get one cell each.
        presets: the settings to compare, keyed by the name to show in the caption.
        keywords: the settings that were given as flags, for a warning if they cannot act.
    """
    alternatives = [existing_frames(style) or [style] for style in styles]
    jobs = {}
    for blend, preset in product(product(*alternatives), presets):
        names = [style.name for style in blend if style not in styles]
        jobs[", ".join([*names, preset])] = Job.from_paths(source, blend, sheet, presets[preset])
    _check_jobs([*jobs.values()], sheet, overwrite)
    for job in jobs.values():
        check_inputs(job)
    job = next(reversed(jobs.values()))
    check_sheet_size(sheet, len(styles) + 1 + len(jobs), _find_tile_size([*jobs.values()]))
    job.settings.warn_about_ignored(keywords, find_unmet_needs(job))
    report_blend(job, source)

    cache = {}
    cells: list[tuple[ImageArray, str]] = []
    for name, job in jobs.items():
        progress.stage(f"stylizing {name}", len(cells), len(jobs))
        settings = job.settings
        inputs = _open_preview(job)
        is_prompted = settings.selected_points or settings.mask_track  # prompts refer to frame 0
        index = 0 if settings.start or is_prompted else inputs.source.info.frames // 2
        look = find_look(inputs.job, inputs.source, index)
        own_settings, own_styles = job.list_looks()[look]
        cache_key = str((own_styles, list_recorded(own_settings, "frames")))
        if cache_key not in cache:  # presets that differ only in compositing share one result
            cache[cache_key] = inputs.stylize_frame(index, look)
        stylized = cache[cache_key]
        image = inputs.finish_preview(stylized.image, stylized.frame, own_settings, look)
        cells.append((image, name))

    originals = [(stylized.frame.image, f"source\nat {float(stylized.frame.time):.1f} s")]
    originals += [(read_style(path), path.name) for path in styles if path.is_file()]
    check_file(sheet, overwrite)  # a file may have appeared meanwhile
    write_image(sheet, draw_contact_sheet(originals + cells, size_of(stylized.frame.image)))


def preview_shots(jobs: Mapping[str, Job], progress: Progress, overwrite: bool = False) -> int:
    """Writes a contact sheet with one frame of every shot, in the look that the shot will get.

    Args:
        jobs: the name to show in a caption → a job whose output is the sheet.

    Returns:
        The number of shots.

    Raises:
        BatchError: some of several jobs failed. The sheet shows the others, if there are any.
    """
    sheet = next(iter(jobs.values())).output
    _check_jobs([*jobs.values()], sheet, overwrite)
    failures: dict[Path, Exception] = {}
    guard = partial(catch_failure, failures) if len(jobs) > 1 else nullcontext
    shots = {}
    for name, job in jobs.items():
        with guard(job):
            check_inputs(job)
            from vidstyle.pipeline.plan.scans import scan_looks  # loads torch, which takes seconds

            # `size` is the tiles', and could move a cut.
            whole = prepare_job(job.override(size=None), fresh=True)
            shots[name] = scan_looks(whole, whole.open_sources()[0], None, progress)
    count = sum(map(len, shots.values()))
    tile_size = _find_tile_size([jobs[name] for name in shots]) if shots else (1, 1)
    check_sheet_size(sheet, max(count, 1), tile_size)

    cells: list[tuple[ImageArray, str]] = []
    for name in shots:
        with guard(jobs[name]):
            inputs = _open_preview(jobs[name])
            for number, ((scan, *_), look) in enumerate(shots[name], 1):
                progress.stage(f"stylizing shot {number} of {name}", len(cells), count)
                image, caption = _stylize_shot(inputs, scan, look)
                first, last = (inputs.source.numbers[scan.frames[end]] for end in (0, -1))
                span = f"{first}f to {last}f, {inputs.name_styles(look, scan.frames)}"
                cells.append((image, f"{caption}\n{span}\nshot {number} of {name}"))
    if cells:
        check_file(sheet, overwrite)  # a file may have appeared meanwhile
        write_image(sheet, draw_contact_sheet(cells, tile_size))
    if failures:
        others = f", {sheet} shows the others" if cells else ""
        message = f"{len(failures)} of {len(jobs)} failed{others}; fix the errors above"
        raise BatchError(message, [sheet] if cells else [], failures)
    return count


def _stylize_shot(inputs: JobInputs, scan: ShotScan, look: int) -> tuple[ImageArray, str]:
    """Returns the finished frame that stands for a shot, and a caption with its position."""
    settings = inputs.looks[look].settings
    is_prompted = settings.mask_track or (settings.selected_points and not scan.first)
    index = scan.first if is_prompted else choose_frame(scan)
    result = inputs.stylize_frame(index, look, scan.frames)
    image = inputs.finish_preview(result.image, result.frame, settings, look)
    minutes, seconds = divmod(float(result.frame.time), 60)
    return image, f'at = "{inputs.source.numbers[index]}f" ({minutes:.0f}:{seconds:04.1f})'


def choose_frame(scan: ShotScan) -> int:
    """Returns the index of the middle frame among a shot's well-lit frames.

    A single frame is stylized without the shot's illumination gain, and so at full light.
    """
    light = scan.opacity * np.minimum(scan.illumination_gain.mean(axis=1), 1)
    lit = np.flatnonzero(light >= _MIN_LIGHT_FRACTION * light.max())
    return scan.first + int(lit[len(lit) // 2])


def _check_jobs(jobs: Sequence[Job], sheet: Path, overwrite: bool) -> None:
    """Validates the styles of a preview's jobs, and the path of the sheet."""
    if output_kind(sheet) != "image":
        raise UsageError(f"{sheet}: a preview must be an image; use a name that ends in .png")
    for job in jobs:
        check_styles(job)
        check_no_overlap(job.outputs, job.inputs)
    check_parent_writable(sheet)
    check_file(sheet, overwrite)


def _find_tile_size(jobs: Sequence[Job]) -> Size:
    """Returns the (height, width) that holds a previewed frame of any of the jobs."""
    distinct = {(job.source, job.settings.size): job for job in jobs}.values()
    sizes = (job.open_source().downscale(_find_tile_side(job)).info.size for job in distinct)
    height, width = map(max, zip(*sizes, strict=True))
    return height, width


def _find_tile_side(job: Job) -> int:
    return job.settings.size or _MAX_TILE_SIDE_PX


def _open_preview(job: Job) -> JobInputs:
    """Opens a job's files for stylizing single frames at the size of a tile."""
    from vidstyle.pipeline.job.job_inputs import JobInputs  # loads torch, which takes seconds

    fast_job = replace(job, settings=preview_settings(job.settings))
    return JobInputs(prepare_preview(fast_job, _find_tile_side(job)))


def preview_settings(settings: Settings) -> Settings:
    """Returns faster settings for a preview: the job's method, with fewer steps at a lower size.

    The settings are returned unchanged if fewer steps would not predict the full result: when the
    network width is set explicitly, or the method uses no colour transfer.
    """
    if settings.network_width != "auto" or not settings.color_transfer:
        return settings
    return settings.override(
        iterations=min(settings.iterations, _MAX_ITERATIONS),
        working_size=min(settings.working_size, _MAX_WORKING_SIZE_PX),
    )
