"""Validates the paths and settings of a job, without loading torch."""

import logging
import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path

from vidstyle.config.fields import Need
from vidstyle.config.settings import Look
from vidstyle.config.values import schedule_entries
from vidstyle.errors import UsageError, VidstyleError
from vidstyle.media.decoding.source import (
    check_init_image,
    find_output_size,
    input_kind,
    open_source,
    read_input_size,
)
from vidstyle.media.encoding.output import (
    check_no_overlap,
    check_output,
    check_output_size,
    check_parent_writable,
    output_kind,
)
from vidstyle.media.images.files import read_image_size, read_style_size
from vidstyle.media.images.sequences import (
    check_no_leftovers,
    existing_frames,
    frame_files,
    name_output_frames,
    warn_about_gaps,
)
from vidstyle.media.user_inputs.masks import check_mask
from vidstyle.media.user_inputs.pairing import report_pairing
from vidstyle.paths import advise_directory
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.painting_files import check_paintings, find_paintings
from vidstyle.pipeline.workspace.directory import Workspace
from vidstyle.tracking import check_installed
from vidstyle.types import MediaInfo

logger = logging.getLogger(__name__)


def find_unmet_needs(job: Job) -> set[Need]:
    """Returns what some settings need in order to act, and a job lacks."""
    settings = job.settings
    unmet = settings.find_unmet_mask_needs(len(job.styles), settings.mask_count)
    with suppress(VidstyleError):  # `check_job` reports an invalid path
        if output_kind(job.output) != "video":
            unmet.add("video output")
        if input_kind(job.source) == "image":
            unmet.add("video input")
        if settings.mask_count > 1 and not job.styles:  # the masks assign the paintings as styles
            paintings = find_paintings(settings.keyframes, job.open_source(), warns=False)
            unmet |= settings.find_unmet_mask_needs(len(paintings), settings.mask_count)
    if unmet >= {"video input", "video output"}:
        unmet.add("video")
    return unmet


def check_job(job: Job, overwrite: bool = False) -> None:
    """Validates all paths and settings of a job. Raises UsageError or MediaError."""
    check_limits(job)
    info = check_inputs(job)
    check_no_overlap(job.outputs, job.inputs)
    check_output(job.output, job.settings, overwrite, info)
    if info.kind != "image" and existing_frames(job.output):
        names = name_output_frames(job.output, job.open_source().names, info)
        check_no_leftovers(job.output, names)
    if sys.platform == "win32":
        Workspace(job.workspace_directory).check_windows_limit()
    directory = job.settings.workspace
    try:
        if directory is not None:
            check_parent_writable(directory / job.output.name)
    except UsageError:
        raise UsageError(
            f"--workspace: cannot write to {directory}; choose a writable directory"
        ) from None


def check_limits(job: Job) -> None:
    """Checks the sizes of the inputs and the output from headers, as a long video opens slowly."""
    size = find_output_size(read_input_size(job.source), job.settings)
    check_styles(job)
    for path in map(Path, job.settings.mask):
        read_input_size(path)
    for path in filter(Path.exists, map(Path, job.settings.keyframes)):
        for file in frame_files(path).values():
            read_image_size(file)
    check_output_size(job.output, size, job.source)


def check_inputs(job: Job) -> MediaInfo:
    """Validates the source, styles, paintings and masks, and returns the source's properties."""
    source = job.open_source()
    warn_about_gaps(existing_frames(job.source))
    check_styles(job)
    check_paintings(job.settings.keyframes, source)
    for mask in map(Path, job.settings.mask):
        check_mask(mask, source.info.size, job.settings.mask_invert)
        report_pairing(open_source(mask), source, job.settings.mask_track)
    flow_count = job.settings.count_flow_frames()
    count = source.info.frames
    if flow_count not in (1, count) and source.numbers != [*range(count)]:
        raise UsageError(
            f"--flow: {job.settings.flow} has the flow of {flow_count} frames, but "
            f"{count} are stylized; compute the flow of just those, numbered from 1"
        )
    for look in job.list_looks():
        look.settings.check_long_term_flows(count)
    source.locate_looks(job.settings.shots)
    for time, name in schedule_entries(job.settings.style_schedule)[1:]:
        if (time.frames or 0) >= count or time.seconds > source.times[-1] - source.info.start:
            logger.warning("--style-schedule: %s ends before %s at %s", job.source.name, name, time)
    height, width = source.input_size
    for point in job.settings.selected_points:
        if point.x >= width or point.y >= height:
            raise UsageError(
                f"--select: {point} is outside {job.source} ({width}×{height}); "
                "give X,Y in pixels from the top left corner"
            )
    return source.info


def check_styles(job: Job) -> None:
    """Validates the style images and their settings, which all jobs of a batch share."""
    own_look, *others = job.list_looks()
    _check_look(own_look, job)
    for number, look in enumerate(others, 1):
        try:
            _check_look(look, job)
            if look.settings.needs_style and not (look.styles or look.settings.keyframes):
                raise UsageError("no style image given; add one with style")
        except UsageError as error:
            raise UsageError(f"shots, entry {number}: {error}") from None
    if job.settings.mask_track and not job.settings.mask_count:
        raise UsageError(
            "--mask-track: no mask to track; pass one with --mask, or a point with --select"
        )
    if job.settings.tracks_objects:
        check_installed()


def _check_look(look: Look, job: Job) -> None:
    """Validates the images of one of a job's looks, and their number."""
    check_init_image(look.settings)
    for path in look.styles:
        if existing_frames(path):
            raise UsageError(f"{path}: compare its styles with --preview, or pass one of them")
        if input_kind(path) != "image":
            is_swapped = are_swapped(job.source, look.styles)
            advice = "" if is_swapped else f"; {advise_directory(path)}"
            raise UsageError(
                f"{path}: a style must be an image; pass the input first, then the styles" + advice
            )
        read_style_size(path)  # raises if the file is not an image, despite its suffix
    if look.styles:
        # Raises if the number of weights or masks does not match.
        look.settings.blend_weights(len(look.styles), look.settings.mask_count)


def report_blend(job: Job, input_path: Path) -> None:
    """Logs a warning if several styles are blended without weights, as after a wildcard.

    Args:
        input_path: the input as the user has named it: for a batch, the directory.
    """
    settings = job.settings
    is_deliberate = settings.style_blend or settings.style_schedule or settings.mask_count
    if len(job.styles) > 1 and not is_deliberate:
        check_styles(job)
        logger.warning(
            "the input is %s, and the other %d images are blended equally as styles; "
            "--style-blend sets their weights",
            input_path,
            len(job.styles),
        )


def are_swapped(source: Path, styles: Sequence[Path]) -> bool:
    """Returns whether the input is an image and the last style is not, as in `a.jpg clip.mp4`."""
    return input_kind(source) == "image" and input_kind(styles[-1]) != "image"


def uses_cluster() -> bool:
    """Returns whether the user has named a Ray cluster, or this program is connected to one."""
    ray = sys.modules.get("ray")
    # With the address "local", Ray would start a cluster, which opens ports and asks cloud hosts.
    is_named = os.environ.get("RAY_ADDRESS", "") not in ("", "local")
    return is_named or bool(ray and ray.is_initialized())


def check_workers(workers: int | None) -> None:
    """Raises UsageError if `workers` is below 1, or a cluster needs Ray. None means none."""
    if workers is None:
        return
    if workers < 1:
        raise UsageError(f"--workers: must be at least 1, got {workers}")
    if uses_cluster() and find_spec("ray") is None:
        raise UsageError(
            "RAY_ADDRESS names a cluster: pip install 'ray>=2.61' in Python 3.14, or unset it"
        )
