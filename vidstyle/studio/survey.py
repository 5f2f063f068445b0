"""The background task behind the strip: finds the shots, their progress and their thumbnails."""

from concurrent.futures import CancelledError
from contextlib import suppress
from dataclasses import replace
from functools import cached_property
from pathlib import Path

from vidstyle.concurrency import stop_conditions
from vidstyle.config.recorded import list_recorded
from vidstyle.config.settings import Look
from vidstyle.errors import VidstyleError, translate_memory_errors
from vidstyle.media.images.files import write_image
from vidstyle.pipeline.chunks.records import divide_into_chunks
from vidstyle.pipeline.job.job_inputs import JobInputs
from vidstyle.pipeline.job.preparation import prepare_job, prepare_preview
from vidstyle.pipeline.plan.fingerprint import stays_as_filmed
from vidstyle.pipeline.plan.migration import migrate
from vidstyle.pipeline.plan.planning import lay_out
from vidstyle.pipeline.plan.scans import scan_looks
from vidstyle.pipeline.preview.previews import choose_frame, preview_settings
from vidstyle.pipeline.workspace.directory import Workspace
from vidstyle.pipeline.workspace.frame_store import FrameStore
from vidstyle.pipeline.workspace.layout import make_key
from vidstyle.studio.parameters import Parameters, Shot
from vidstyle.studio.tasks import Task
from vidstyle.types import ImageArray, to_uint8

_THUMBNAIL_SIDE_PX = 192
"""Longest side, in pixels, at which a shot's thumbnail is stylized."""


class Survey(Task):
    """Surveys the film after another task, and gives way as soon as that task is cancelled.

    Attributes:
        store: the frames of the parameters' job. None until the job is laid out, or for one shot.
    """

    def __init__(self, parameters: Parameters, leader: Task, previous: Survey | None) -> None:
        super().__init__(parameters)
        self._leader = leader
        self.store: FrameStore | None = None
        self._stylized: dict[str, ImageArray] = {}
        if previous and previous.parameters.source is parameters.source:
            self._stylized = previous._stylized  # a change of strength only composites again
            if previous.store and previous.parameters.job == parameters.job:
                self.store = previous.store

    def _should_stop(self) -> bool:
        return self.is_cancelled or self._leader.is_cancelled

    def _show(self, fraction: float, text: str) -> None:
        if self._should_stop():
            raise CancelledError

    def run(self, stylizes: bool) -> None:
        """Runs in the worker thread. Errors are left to the job, which meets them too.

        Args:
            stylizes: whether to render the missing thumbnails in their looks.
        """
        if self.parameters.source.info.frames == 1:
            return
        stop_conditions.set((self._should_stop,))
        with suppress(CancelledError, VidstyleError), translate_memory_errors():
            self.stage("starting")
            # Suppressed inside, since a workspace that is left with an error deletes its scans.
            workspace = Workspace(self.parameters.stored_job.workspace_directory)
            with workspace, suppress(CancelledError, VidstyleError):
                self._find_shots(workspace)
                if self.parameters.has_cuts and not self.store:
                    job = prepare_job(self.parameters.stored_job)
                    migrate(job, workspace, self)
                    _, layout, _ = lay_out(job, workspace, self)
                    layout.chunks = divide_into_chunks(layout, workspace.chunk_directory, False)
                    self.store = FrameStore(workspace.directory, layout)
            if self.parameters.has_cuts and stylizes:
                self._render_thumbnails()

    def count_open_frames(self) -> list[int]:
        """Returns the number of frames that the job has yet to stylize, for each shot with any."""
        if not self.store:
            chosen = self.parameters.frames
            shots = [shot.frames for shot in self.parameters.shots] or [chosen]
            counts = [
                len(range(max(s.start, chosen.start), min(s.stop, chosen.stop))) for s in shots
            ]
        else:
            finished = self.store.finished_frames()
            stored = (s for s in self.store.layout.shots if not stays_as_filmed(s.fingerprint))
            counts = [len({*shot.frames} - finished) for shot in stored]
        return [*filter(None, counts)]

    def find_thumbnail(self, shot: Shot) -> Path:
        """Returns a shot's thumbnail in the shot's look if that is rendered, or else as filmed."""
        file = self._name_thumbnail(self._keys[shot])
        return file if file.exists() else self._name_thumbnail(shot.frame)

    def _find_shots(self, workspace: Workspace) -> None:
        if self.parameters.shots:
            return
        job = prepare_job(self.parameters.whole_film.stored_job)
        migrate(job, workspace, self)
        scanned = scan_looks(job, job.open_sources()[0], workspace.directory, self)
        shots = [Shot(shot.scan.frames, choose_frame(shot.scan)) for shot, _ in scanned]
        source = self.parameters.source.downscale(_THUMBNAIL_SIDE_PX)
        for shot in shots if len(shots) > 1 else ():
            self.stage("reading thumbnails")
            if not (file := self._name_thumbnail(shot.frame)).exists():
                file.parent.mkdir(exist_ok=True)
                write_image(file, source.frame_at(shot.frame).rgb)
        self.parameters.shots[:] = shots

    def _render_thumbnails(self) -> None:
        """Renders the missing thumbnails, from the previewed shot outwards."""
        film = self.parameters.whole_film
        missing = [
            shot for shot, key in self._keys.items() if not self._name_thumbnail(key).exists()
        ]
        if not missing:
            return
        self.stage("rendering thumbnails")
        job = replace(film.job, settings=preview_settings(film.job.settings))
        inputs = JobInputs(prepare_preview(job, _THUMBNAIL_SIDE_PX), self.step)
        for shot in sorted(missing, key=lambda shot: abs(shot.frame - film.frame)):
            self.stage("rendering thumbnails")
            look, (key, _) = film.find_look(shot), self._keys[shot]
            if key not in self._stylized:
                self._stylized[key] = inputs.stylize_frame(shot.frame, look, shot.frames).image
            frame, settings = inputs.source.frame_at(shot.frame), inputs.looks[look].settings
            image = to_uint8(inputs.finish_preview(self._stylized[key], frame, settings, look))
            write_image(self._name_thumbnail(self._keys[shot]), image[..., :3])

    @cached_property
    def _keys(self) -> dict[Shot, tuple[str, str]]:
        """Each shot → digests of the settings that stylize and that composite its thumbnail."""
        film = self.parameters.whole_film
        looks = [_describe_look(look) for look in film.job.list_looks()]
        described = ((shot, *looks[film.find_look(shot)]) for shot in film.shots)
        return {shot: (make_key([shot.frame, frames]), rest) for shot, frames, rest in described}

    def _name_thumbnail(self, key: object) -> Path:
        return self.parameters.directory / "thumbnails" / f"{make_key(key)}.jpg"


def _describe_look(look: Look) -> tuple[str, str]:
    settings = look.settings
    frames = make_key([look.styles, settings.keyframes, list_recorded(settings, "frames")])
    return frames, make_key(list_recorded(settings, "finishing"))
