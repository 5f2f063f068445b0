"""The stages of a job: decoding, stylization, compositing and encoding."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import cached_property
from itertools import islice
from pathlib import Path

import torch

from vidstyle.concurrency import parallel_map
from vidstyle.config.settings import ColorSettings, Settings
from vidstyle.device import resolve_device
from vidstyle.errors import MediaError, UsageError
from vidstyle.flow.estimators import create_flow_estimator
from vidstyle.media.encode import write_frames
from vidstyle.media.images import MAX_INIT_PIXELS, read_image, read_style
from vidstyle.media.sequences import warn_about_stale_frames
from vidstyle.media.source import Source, open_source
from vidstyle.ops.color import match_colors
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.resize import resize, size_of
from vidstyle.pipeline.composite import composite
from vidstyle.pipeline.debug import write_debug_images
from vidstyle.pipeline.job import Job
from vidstyle.pipeline.masks import tracked_masks_path
from vidstyle.pipeline.saving import FrameCallback, save_frames
from vidstyle.pipeline.segments import Segment, frame_range, load_segments
from vidstyle.pipeline.user_keyframes import read_keyframes
from vidstyle.pipeline.workspace import Workspace, read_stylized_frame
from vidstyle.progress import Progress, Step, timed, timed_iterator
from vidstyle.stylizer import VideoStylizer
from vidstyle.temporal.loop import Checkpoint, EndKeyframe, StylizedFrame
from vidstyle.temporal.shots import split_shots
from vidstyle.temporal.style_schedule import StyleSchedule
from vidstyle.types import Frame, ImageArray, Shot

logger = logging.getLogger(__name__)

_MAX_BLANK_STD = 10
"""Standard deviation, in 8-bit levels, up to which a frame is too flat as a colour reference."""


def decode_shots(source: Source) -> Iterator[Shot]:
    """Yields and logs the shots of a source. Decoding and shot detection are timed as one stage."""
    info = source.info
    for shot in timed_iterator("decoding", split_shots(source.frames())):
        logger.info(
            "%s: shot %d starts at frame %d",
            info.path.name,
            shot.index + 1,
            info.number + shot.first,
        )
        yield replace(shot, frames=timed_iterator("decoding", shot.frames))


class JobRunner:
    """Opens the source, styles and user keyframes of a job, and runs its stages.

    Args:
        job: must have passed `Job.check_inputs`.
        on_step: called after every optimiser step.
        max_side: downscales frames to at most this many pixels per side, for previews.

    Raises:
        UsageError: the device or flow estimator is not available, or no user keyframe was edited.
        MediaError: a file cannot be read.
    """

    def __init__(
        self,
        job: Job,
        on_step: Callable[[Step], object] | None = None,
        max_side: int | None = None,
    ) -> None:
        settings = job.settings
        self.job = job
        self.source = open_source(job.source, settings.run)
        if max_side is not None:
            self.source = self.source.downscale(max_side)
        device = resolve_device(settings.run.device)
        self._estimate_flow = create_flow_estimator(settings.flow.estimator, str(device))
        self._user_keyframes: dict[int, ImageArray] = {}
        if settings.style.keyframes:
            keyframes = read_keyframes(settings.style.keyframes, self.source)
            self._user_keyframes = {index: keyframe.image for index, keyframe in keyframes.items()}
            if not keyframes:
                raise UsageError(
                    "--keyframes: no keyframe was edited; "
                    "paint over one and save it under the same name"
                )
        self._styles: list[ImageArray] = [read_style(path) for path in job.styles]
        if not self._styles:
            self._styles = list(self._user_keyframes.values())
        if settings.style.recolor:
            self._styles = recolor_styles(self._styles, self.source.frames())
        self._stylizer = VideoStylizer(self._styles, settings, on_step, read_init_image(settings))

    @cached_property
    def schedule(self) -> StyleSchedule:
        """The style weights and masks of each frame. Call `track_masks` before the first access."""
        directory = tracked_masks_path(self.job)
        tracked_masks = directory if directory.is_dir() else None
        return StyleSchedule(self.job.settings, len(self._styles), self.source.info, tracked_masks)

    def stylize_frame(self, index: int) -> StylizedFrame:
        """Stylizes one frame independently of its neighbours."""
        frame = next(self.source.frames_at([index]))
        return next(self._stylize([frame]))

    def composite_frame(
        self, stylized: ImageArray, frame: Frame, color: ColorSettings | None = None
    ) -> ImageArray:
        """Composites a single frame as it would appear in the output.

        Args:
            stylized: (h, w, 3), resized to the frame. It may be the image of a `Step`.
            color: overrides the job's colour settings.
        """
        settings = self.job.settings
        image = resize(stylized, size_of(frame.rgb))
        masks = self.schedule.composite_masks(frame)
        return composite(image, frame, masks, color or settings.color, settings.mask.blend)

    def stylize_shot(self, shot: Shot, workspace: Workspace, on_frame: FrameCallback) -> None:
        """Stylizes a shot into the workspace, resuming from its last checkpoint.

        A shot that an earlier run has split keeps its segments. For `on_frame`, see `save_frames`.

        Raises:
            WorkspaceError: a frame cannot be saved.
        """
        shot_workspace = workspace.shot(shot.index)
        if self.job.settings.temporal.loop or shot_workspace.load_split():
            # These need to know where the shot ends, which costs a second decoding pass.
            for segment in load_segments(workspace, shot.index, frame_range(shot)):
                self.stylize_segment(segment, workspace, on_frame)
        elif not shot_workspace.is_complete:
            checkpoint_index, checkpoint = shot_workspace.load_checkpoint()
            frames = (frame for frame in shot.frames if frame.index > checkpoint_index)
            save_frames(self._stylize(frames, checkpoint), shot_workspace, on_frame)
            shot_workspace.mark_complete()

    def stylize_segment(
        self, segment: Segment, workspace: Workspace, on_frame: FrameCallback
    ) -> None:
        """Like `stylize_shot`, for one segment. The segments of a job can run in any order."""
        shot_workspace = workspace.shot(segment.shot_index, segment.number)
        if not shot_workspace.is_complete:
            results = self._stylize_segment(segment, workspace, *shot_workspace.load_checkpoint())
            save_frames(results, shot_workspace, on_frame)
            shot_workspace.mark_complete()

    def encode(self, workspace: Workspace, progress: Progress) -> None:
        """Composites the frames of a complete workspace and writes the output.

        Raises:
            MediaError: the output cannot be written.
            WorkspaceError: a saved frame is corrupt.
        """
        job = self.job
        with timed("encoding"):
            frames = self._composite_frames(workspace.files(), progress)
            info = replace(self.source.info, has_alpha=self.source.has_transparency())
            write_frames(job.output, frames, info, job.settings.encode)
        if job.settings.run.debug is not None:
            directory = job.settings.run.debug / job.output.name / "flow"
            files = (directory / f"{Path(name).stem}.png" for name in self.source.names)
            warn_about_stale_frames(directory, files)

    def _stylize(
        self,
        frames: Iterable[Frame],
        checkpoint: Checkpoint | None = None,
        end: EndKeyframe | None = None,
        shot_frames: Iterable[Frame] | None = None,
    ) -> Iterator[StylizedFrame]:
        results = self._stylizer.video(
            frames,
            checkpoint,
            self.schedule,
            self._estimate_flow,
            self._user_keyframes,
            end=end,
            shot_frames=shot_frames,
        )
        debug = self.job.settings.run.debug
        if debug is None:
            return results
        directory = debug / self.job.output.name  # the jobs of a batch share the setting
        return (write_debug_images(directory, result) for result in results)

    def _stylize_segment(
        self,
        segment: Segment,
        workspace: Workspace,
        checkpoint_index: int = -1,
        checkpoint: Checkpoint | None = None,
    ) -> Iterator[StylizedFrame]:
        remaining = range(max(segment.frames.start, checkpoint_index + 1), segment.frames.stop)
        shot_frames = None if segment.frames == segment.shot else self._decode(segment.shot)
        end = self._end_keyframe(segment, workspace)
        return self._stylize(self._decode(remaining), checkpoint, end, shot_frames)

    def _decode(self, indices: range) -> Iterator[Frame]:
        return timed_iterator("decoding", islice(self.source.frames(indices.start), len(indices)))

    def _end_keyframe(self, segment: Segment, workspace: Workspace) -> EndKeyframe | None:
        """Returns the first frame of the next segment, or of the video if this closes a loop."""
        if segment.frames.stop < segment.shot.stop:
            shot_index, number, index = segment.shot_index, segment.number + 1, segment.frames.stop
        elif self._closes_loop(segment.shot):
            shot_index, number, index = 0, 0, 0
        else:
            return None

        def read_or_stylize() -> ImageArray:
            with suppress(MediaError):  # not saved yet
                return read_image(workspace.shot(shot_index).file(index))
            shot = segment.shot
            if index not in shot:
                shot = frame_range(next(split_shots(self.source.frames())))
            following = load_segments(workspace, shot_index, shot)[number]
            return next(self._stylize_segment(following, workspace)).image

        return EndKeyframe(next(self.source.frames_at([index])), read_or_stylize)

    def _closes_loop(self, shot: range) -> bool:
        """Returns whether a shot ends a loop, and leads into the first frame without a cut."""
        last = self.source.info.frames - 1
        if not (self.job.settings.temporal.loop and last in shot):
            return False
        # The cuts that are named lie inside the video, not between its ends.
        ends = (replace(frame, section=0) for frame in self.source.frames_at([last, 0]))
        return 0 in shot or len([*split_shots(ends)]) == 1

    def _composite_frames(self, files: Mapping[int, Path], progress: Progress) -> Iterator[Frame]:
        """Yields the output frames, given the files of the stylized frames by index."""
        settings = self.job.settings

        def read_and_composite(item: tuple[Frame, torch.Tensor | None]) -> Frame:
            frame, masks = item
            stylized = read_stylized_frame(files[frame.index])
            image = composite(stylized, frame, masks, settings.color, settings.mask.blend)
            return replace(frame, image=image)

        # The schedule is stateful, so the masks are read on this thread.
        items = ((frame, self.schedule.composite_masks(frame)) for frame in self.source.frames())
        for frame in parallel_map(read_and_composite, items):
            progress.stage("encoding", frame.index / self.source.info.frames)
            yield frame


def read_init_image(settings: Settings) -> ImageArray | None:
    """Reads the image that `optimize.init` names, if any."""
    path = settings.optimize.init_image
    return None if path is None else read_style(path, MAX_INIT_PIXELS)


def recolor_styles(styles: list[ImageArray], frames: Iterable[Frame]) -> list[ImageArray]:
    """Transfers the colours of the first non-blank frame, if any, to the style images."""
    for frame in frames:
        if frame.rgb.std() > _MAX_BLANK_STD:
            reference = to_tensor(frame.rgb)
            return [to_array(match_colors(to_tensor(style), reference)) for style in styles]
    return styles
