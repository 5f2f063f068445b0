"""Contact sheet of one frame stylized with several presets or styles."""

from __future__ import annotations

import math
from collections.abc import Container, Mapping, Sequence
from dataclasses import replace
from itertools import product
from pathlib import Path

import numpy as np
from PIL import Image, ImageDraw

from vidstyle.config.settings import Settings
from vidstyle.errors import UsageError
from vidstyle.limits import MAX_IMAGE_SIDES_PX, MAX_SIDE_PX, describe_excess
from vidstyle.media.encode import check_file, check_no_overlap, check_parent_writable, output_kind
from vidstyle.media.images import read_style, write_image
from vidstyle.media.sequences import existing_frames
from vidstyle.ops.resize import size_of
from vidstyle.pipeline.job import Job
from vidstyle.pipeline.preparation import prepare_preview
from vidstyle.pipeline.validation import check_inputs, find_unmet_needs, report_blend
from vidstyle.progress import Progress
from vidstyle.types import ImageArray, to_uint8

_MAX_THUMBNAIL_SIDE_PX = 320
"""Longest side, in pixels, at which the previewed frame is stylized and shown."""
_MARGIN_PX = 24
"""Space around and between the cells of the contact sheet, in pixels."""
_CAPTION_HEIGHT_PX = 48
"""Height reserved for the two-line caption below each thumbnail, in pixels."""
_MIN_CAPTION_WIDTH_PX = 200
"""Smallest width of a cell, in pixels, which leaves room for the caption of a narrow thumbnail."""
_COLUMNS = 4
"""Largest number of cells in a row of the contact sheet."""
MAX_PREVIEW_STEPS = 6
"""Upper limit on `iterations` in a preview that uses the quarter network."""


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
        source: a video, an image, a directory of frames, or a pattern such as `shot.%04d.png`.
        styles: style images to blend. The images in a directory of styles are alternatives, and
            get one cell each.
        presets: the settings to compare, keyed by the name to show in the caption.
        sheet: the path of the output image.
        keywords: the settings that were given as flags, for a warning if they cannot act.

    Raises:
        UsageError: a path or setting is invalid.
        MediaError: an input cannot be read, or the sheet cannot be written.
    """
    if output_kind(sheet) != "image":
        raise UsageError(f"{sheet}: a preview must be an image; use a name that ends in .png")
    alternatives = [existing_frames(style) or [style] for style in styles]
    _check_sheet_size(sheet, len(styles) + 1 + math.prod(map(len, [*alternatives, presets])))
    jobs = {}
    for blend, preset in product(product(*alternatives), presets):
        names = [style.name for style in blend if style not in styles]
        jobs[", ".join([*names, preset])] = Job.from_paths(source, blend, sheet, presets[preset])
    for job in jobs.values():
        check_inputs(job)
        check_no_overlap(job.outputs, job.inputs)
    check_parent_writable(sheet)
    check_file(sheet, overwrite)
    job.settings.warn_about_ignored(keywords, find_unmet_needs(job))
    report_blend(job, source)

    from vidstyle.pipeline.job_inputs import JobInputs  # loads torch, which takes seconds

    cache = {}
    cells: list[tuple[ImageArray, str]] = []
    for name, job in jobs.items():
        progress.stage(f"stylizing {name}", len(cells), len(jobs))
        settings = job.settings
        preview_job = replace(job, settings=preview_settings(settings))
        inputs = JobInputs(prepare_preview(preview_job, _MAX_THUMBNAIL_SIDE_PX))
        is_prompted = settings.selected_points or settings.mask_track  # prompts refer to frame 0
        index = 0 if settings.start or is_prompted else inputs.source.info.frames // 2
        cache_key = str((job.styles, settings.frame_values()))
        if cache_key not in cache:  # presets that differ only in compositing share one result
            cache[cache_key] = inputs.stylize_frame(index)
        stylized = cache[cache_key]
        image = inputs.finish_preview(stylized.image, stylized.frame, settings)
        cells.append((image, name))

    originals = [(stylized.frame.image, f"source\nat {float(stylized.frame.time):.1f} s")]
    originals += [(read_style(path), path.name) for path in styles if path.is_file()]
    write_image(sheet, _draw_contact_sheet(originals + cells))


def _check_sheet_size(sheet: Path, cell_count: int) -> None:
    """Raises UsageError if a contact sheet with this many cells could exceed a limit."""
    stride = _MAX_THUMBNAIL_SIDE_PX + _MARGIN_PX
    height = math.ceil(cell_count / _COLUMNS) * (stride + _CAPTION_HEIGHT_PX) + _MARGIN_PX
    max_side = MAX_IMAGE_SIDES_PX.get(sheet.suffix.lower(), MAX_SIDE_PX)
    if excess := describe_excess((height, _COLUMNS * stride + _MARGIN_PX), max_side=max_side):
        raise UsageError(f"{sheet}: {cell_count} tiles need up to {excess}; compare fewer styles")


def preview_settings(settings: Settings) -> Settings:
    """Returns faster settings for a preview: the quarter network, and few optimiser steps.

    The settings are returned unchanged if such a preview would not predict the full result: when
    the network width is set explicitly, or the method uses no colour transfer.
    """
    if settings.network_width != "auto" or not settings.color_transfer:
        return settings
    steps = min(settings.iterations, MAX_PREVIEW_STEPS)
    return settings.override(network_width="pruned", iterations=steps)


def _draw_contact_sheet(cells: Sequence[tuple[ImageArray, str]]) -> ImageArray:
    """Arranges (image, caption) pairs in a grid. The first image sets the cell size."""
    height, width = size_of(cells[0][0])
    stride_x = max(width, _MIN_CAPTION_WIDTH_PX) + _MARGIN_PX
    stride_y = height + _CAPTION_HEIGHT_PX + _MARGIN_PX
    sheet_width = min(len(cells), _COLUMNS) * stride_x + _MARGIN_PX
    sheet_height = math.ceil(len(cells) / _COLUMNS) * stride_y + _MARGIN_PX
    sheet = Image.new("RGB", (sheet_width, sheet_height), "white")
    draw = ImageDraw.Draw(sheet)
    for index, (image, caption) in enumerate(cells):
        row, column = divmod(index, _COLUMNS)
        x = _MARGIN_PX + column * stride_x
        y = _MARGIN_PX + row * stride_y
        thumbnail = Image.fromarray(to_uint8(image))
        thumbnail.thumbnail((width, height))
        # Paint over the previous cell's caption where it extends into this cell.
        draw.rectangle((x - _MARGIN_PX, y, sheet_width, y + stride_y), "white")
        sheet.paste(thumbnail, (x, y))
        draw.text((x, y + height + 8), caption, "black", font_size=16)
    return np.asarray(sheet)
