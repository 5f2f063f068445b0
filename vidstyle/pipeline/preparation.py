"""Records the state of a job's input files, and resolves the job's render format, once."""

from __future__ import annotations

import hashlib
import logging
import os
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from vidstyle.errors import MediaError, UsageError
from vidstyle.media.encode import find_bit_depth
from vidstyle.media.images import read_image, read_image_size
from vidstyle.media.paintings import Paintings, check_painting_size
from vidstyle.media.sequences import frame_files
from vidstyle.media.source import RenderFormat, Source, choose_render_format
from vidstyle.pipeline.job import Job
from vidstyle.pipeline.painting_files import find_paintings, list_painting_files
from vidstyle.pipeline.stamps import InputStamps
from vidstyle.pipeline.workspace import Workspace
from vidstyle.progress import PEOPLE_LOGGER
from vidstyle.types import PeopleDetector

logger = logging.getLogger(__name__)


@dataclass(frozen=True, kw_only=True)
class PreparedJob(Job):
    """A job with all that is fixed when the job starts. Picklable, for workers."""

    render_format: RenderFormat
    """The size and bit depth of the stylized frames."""
    stamps: InputStamps = field(compare=False)
    """The state of each file that must not change while the job runs."""
    paintings: Paintings = field(compare=False)
    """The user's paintings, whose files may change while the job runs."""
    people_detector: PeopleDetector | None = None
    """The detector that an earlier run or the head of a cluster has chosen, or None."""

    def resolve_detector(self) -> PeopleDetector:
        """Returns `people_detector`, or else this machine's choice, which may need a download."""
        from vidstyle.subjects.people import choose_detector  # loads torch

        return self.people_detector or choose_detector(self.settings)

    def open_sources(self) -> tuple[Source, Source]:
        """Returns the job's input as two sources: in the render format, and in the output's."""
        source = self.open_source()
        self.stamps.watch(source)
        self.stamps.check_all()  # a deleted frame would shift the later frames
        size, output_size, bit_depth = self.render_format
        output_depth = find_bit_depth(self.output, self.settings)
        return source.convert(size, bit_depth), source.convert(output_size, output_depth)


def prepare_job(job: Job, has_workers: bool = False, fresh: bool = False) -> PreparedJob:
    """Returns a job that is ready to run. A job that is already prepared is returned as it is.

    The job stylizes in the bit depth of its output. A resumed job keeps the bit depth of its saved
    frames instead, since the output's format may change between two runs. A resumed job also keeps
    its detector of people, even if a better one has become available, and its paintings.

    Args:
        has_workers: whether workers run the job, each of which reads the styles anew too.
        fresh: whether to ignore the frames of an earlier run.

    Raises:
        UsageError, MediaError: the input cannot be opened, or the output's format is unknown.
        WorkspaceError: the workspace cannot be read.
    """
    if isinstance(job, PreparedJob):
        return job
    settings = job.settings
    paths: list[Any] = [job.source, *settings.mask, *settings.flow_files]
    if has_workers:
        paths += [*job.styles, settings.init_image]
    stamps = InputStamps(
        file for path in paths if path for file in frame_files(Path(path)).values()
    )
    workspace = Workspace(job.workspace_directory)
    saved_depth, detector = (None, None) if fresh else workspace.read_choices()
    if detector == "hue":
        logging.getLogger(PEOPLE_LOGGER).warning(
            "%s: finding people by the hue of skin alone, as when this job began, so faces are "
            "smeared; to use DINOv2, start again with --fresh and a connection",
            workspace.directory,
        )
    bit_depth = saved_depth or find_bit_depth(job.output, settings)
    source = job.open_source()
    is_still, has_paintings = source.info.kind == "image", bool(settings.keyframes)
    render = choose_render_format(source.input_size, settings, is_still, has_paintings, bit_depth)
    if not settings.changes_frames(has_paintings):
        detector = "none"
    return PreparedJob(
        **vars(job),
        render_format=render,
        stamps=stamps,
        paintings=_read_paintings(job, source, None if fresh else workspace),
        people_detector=detector,
    )


def prepare_preview(job: Job, max_side: int) -> PreparedJob:
    """Returns a job that stylizes and outputs at up to `max_side` pixels, and watches no file."""
    source = job.open_source()
    size = source.downscale(max_side).info.size
    render = RenderFormat(size, size, find_bit_depth(job.output, job.settings))
    paintings = _read_paintings(job, source)
    return PreparedJob(**vars(job), render_format=render, stamps=InputStamps(), paintings=paintings)


def _read_paintings(job: Job, source: Source, workspace: Workspace | None = None) -> Paintings:
    """Reads a job's edited paintings, or else the copies with which a resumed job has begun.

    Raises:
        UsageError: there are files, but none is edited.
    """
    paths = job.settings.keyframes
    files = [file for _, file in list_painting_files(paths, source)]
    origin = hashlib.sha256(ascii([*map(os.path.realpath, paths)]).encode()).hexdigest()

    def load(used: Mapping[int, Path]) -> Paintings:
        return Paintings(((index, read_image(file)) for index, file in used.items()), files, origin)

    paintings = load(find_paintings(paths, source))
    if paths and workspace:
        paintings = _restore_paintings(paintings, load, workspace, source)
    if paths and not paintings:
        raise UsageError(
            "--keyframes: no keyframe was edited; paint over one and save it under the same name"
        )
    return paintings


def _restore_paintings(
    current: Paintings,
    load: Callable[[Mapping[int, Path]], Paintings],
    workspace: Workspace,
    source: Source,
) -> Paintings:
    """Returns the paintings of a workspace's finished frames, with a warning if they have changed.

    Without intact copies, `current` is returned, and `Workspace` refuses to mix the two versions.

    Args:
        load: reads paintings, given their files by frame index.
    """
    digest, copies = workspace.find_paintings(current.origin)
    if digest == current.digest or not copies or max(copies) >= source.info.frames:
        return current
    try:  # a stranger can have written both the copies and the digest
        for file in copies.values():
            check_painting_size(file.name, read_image_size(file), source.info.size)
        saved = load(copies)
    except (MediaError, UsageError):
        return current
    if saved.digest != digest:
        return current
    logger.warning(
        "%s: resuming with the paintings with which this job began; "
        "to use the changed paintings, start again with --fresh",
        workspace.directory,
    )
    return saved
