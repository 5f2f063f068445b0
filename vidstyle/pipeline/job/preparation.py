"""Records the state of a job's input files, and resolves the job's render format, once."""

from dataclasses import dataclass, field
from pathlib import Path

from vidstyle.config.settings import Look, Settings
from vidstyle.errors import UsageError
from vidstyle.media.decoding.source import RenderFormat, Source, choose_render_format
from vidstyle.media.encoding.output import find_bit_depth
from vidstyle.media.images.files import read_image
from vidstyle.media.images.sequences import frame_files
from vidstyle.media.user_inputs.paintings import Paintings
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.painting_files import find_paintings, list_painting_files
from vidstyle.pipeline.job.stamps import InputStamps
from vidstyle.pipeline.workspace.directory import Workspace
from vidstyle.types import PeopleDetector


@dataclass(frozen=True, kw_only=True)
class PreparedJob(Job):
    """A job with all that is fixed when the job starts. Picklable, for workers."""

    render_format: RenderFormat
    """The size and bit depth of the stylized frames."""
    stamps: InputStamps = field(default_factory=InputStamps, compare=False)
    """The state of each file that must not change while the job runs."""
    style_stamps: InputStamps = field(default_factory=InputStamps, compare=False)
    """The state of the styles and initial images, which may change once they have been read."""
    paintings: Paintings = field(compare=False)
    """The user's paintings, whose files may change while the job runs."""
    people_detector: PeopleDetector | None = None
    """The detector of the workspace or the head of a cluster. None for this machine's choice."""
    preferred_model: str = "prefer-vgg19"
    """The network that "prefer-vgg19" stands for, if the head of a cluster has chosen it."""

    def list_looks(self) -> list[Look]:
        """Returns the job's own look, and the look of each entry of `shots`."""
        return [
            look._replace(settings=look.settings.override(model=self.preferred_model))
            if look.settings.model == "prefer-vgg19"
            else look
            for look in super().list_looks()
        ]

    def resolve_detector(self, settings: Settings) -> PeopleDetector:
        """Returns the detector of people for a look's settings, which may need a download."""
        from vidstyle.subjects.people import choose_detector  # loads torch

        if not (settings.protects_people and settings.changes_frames(bool(self.paintings))):
            return "none"
        return self.people_detector or choose_detector(settings)

    def open_sources(self) -> tuple[Source, Source]:
        """Returns the job's input as two sources: in the render format, and in the output's."""
        source = self.open_source()
        self.stamps.watch(source)
        self.stamps.check_all()  # a deleted frame would shift the later frames
        size, output_size, bit_depth = self.render_format
        output_depth = find_bit_depth(self.output, self.settings)
        return source.convert(size, bit_depth), source.convert(output_size, output_depth)


def prepare_job(job: Job, fresh: bool = False) -> PreparedJob:
    """Returns a job that is ready to run. A job that is already prepared is returned as it is.

    Args:
        fresh: whether the job ignores its workspace.
    """
    if isinstance(job, PreparedJob):
        return job
    settings = job.settings
    paths = [job.source, *map(Path, settings.mask), *settings.flow_files]
    stamps = InputStamps(file for path in paths for file in frame_files(path).values())
    styles = (
        path for look in job.list_looks() for path in (*look.styles, look.settings.init_image)
    )
    source = job.open_source()
    is_still, has_paintings = source.info.kind == "image", bool(settings.keyframes)
    bit_depth = find_bit_depth(job.output, settings)
    render = choose_render_format(source.input_size, settings, is_still, has_paintings, bit_depth)
    # Offline, the hue of skin would stand in for a missing DINOv2, and replace better frames.
    keeps_dinov2 = not fresh and Workspace(job.workspace_directory).has_used_dinov2()
    return PreparedJob(
        **vars(job),
        people_detector="dinov2" if keeps_dinov2 else None,
        render_format=render,
        stamps=stamps,
        style_stamps=InputStamps(filter(None, styles)),
        paintings=_read_paintings(job, source),
    )


def prepare_preview(job: Job, max_side: int) -> PreparedJob:
    """Returns a job that stylizes and outputs at up to `max_side` pixels, and watches no file."""
    source = job.open_source()
    size = source.downscale(max_side).info.size
    render = RenderFormat(size, size, find_bit_depth(job.output, job.settings))
    return PreparedJob(**vars(job), render_format=render, paintings=_read_paintings(job, source))


def _read_paintings(job: Job, source: Source) -> Paintings:
    """Reads a job's edited paintings. Raises UsageError if there are files, but none is edited."""
    paths = job.settings.keyframes
    files = [file for _, file in list_painting_files(paths, source)]
    used = find_paintings(paths, source)
    if paths and not used:
        raise UsageError(
            "--keyframes: no keyframe was edited; paint over one and save it under the same name"
        )
    return Paintings(((index, read_image(file)) for index, file in used.items()), files)
