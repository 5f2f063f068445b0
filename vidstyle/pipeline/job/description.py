"""The description of a job: the paths and settings that the user has given."""

import hashlib
import os
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from fractions import Fraction
from pathlib import Path
from typing import Self

from vidstyle.config.settings import Look, Settings
from vidstyle.errors import UsageError, VidstyleError
from vidstyle.media.decoding.source import Source, input_kind, open_source
from vidstyle.media.encoding.output import output_path
from vidstyle.media.images.sequences import is_sequence, written_paths
from vidstyle.paths import PathLike, shorten_name, to_path, to_paths
from vidstyle.pipeline.workspace.directory import Workspace


@dataclass(frozen=True)
class Job:
    """The paths and settings for stylizing one input."""

    source: Path
    """The input: a video, an image, a directory of frames, or a pattern such as `shot.%04d.png`."""
    styles: tuple[Path, ...]
    """The style images. Empty if paintings serve as the style, or the style weight is 0."""
    output: Path
    """The file, directory of frames or numbered sequence to write."""
    settings: Settings

    @classmethod
    def create(
        cls,
        source: PathLike,
        styles: PathLike | Sequence[PathLike],
        output: PathLike,
        settings: Settings,
    ) -> Self:
        """Creates a job from the arguments of `vidstyle.stylize`, with `~` expanded."""
        source, is_photo = to_path(source), False
        with suppress(VidstyleError):  # `check_job` reports an invalid input
            is_photo = is_sequence(to_path(output)) and input_kind(source) == "image"
        return cls.from_paths(source, to_paths(styles), output_path(output, is_photo), settings)

    @classmethod
    def from_paths(
        cls, source: Path, styles: Sequence[Path], output: Path, settings: Settings
    ) -> Self:
        """Creates a job from paths that are taken literally.

        If `styles` is empty, the styles are taken from `style_schedule`. For texture synthesis (a
        content weight of 0), the style defaults to the source.

        Raises:
            UsageError: there is no style, or there are both styles and a schedule.
        """
        if settings.style_schedule is not None:
            if styles:
                raise UsageError(
                    "--style-schedule: already names the styles; "
                    f"remove either {styles[0]} or the schedule"
                )
            styles = settings.scheduled_paths
        if not (styles or settings.content_weight or settings.is_filmed):
            styles = [source]
        if settings.needs_style and not (styles or settings.keyframes):
            raise UsageError("no style image given; pass one after the input video or image")
        return cls(source, tuple(styles), output, settings)

    @property
    def workspace_directory(self) -> Path:
        """The absolute path of the job's workspace: `OUTPUT.vidstyle`, beside the output.

        If `workspace` is set, the workspace lies in that directory, and its name starts with a
        hash of the output's path.
        """
        stem = self.output.absolute()
        if self.settings.workspace is not None:
            # Outputs of the same name in different directories must not share a workspace.
            output = Path(os.path.normcase(os.path.realpath(self.output)))
            digest = hashlib.sha256(bytes(output)).hexdigest()
            stem = self.settings.workspace.absolute() / f"{digest[:8]}-{output.name}"
        return stem.parent / f"{shorten_name(stem.name)}.vidstyle"

    @property
    def inputs(self) -> list[Path]:
        """The files, directories of frames and numbered sequences that the job reads."""
        return [self.source, *self.styles, *self.settings.input_paths]

    @property
    def outputs(self) -> list[Path]:
        """The paths that the job can write, replace or delete."""
        return [
            *written_paths(self.output, self.source),
            *Workspace(self.workspace_directory).list_paths(),
        ]

    def list_looks(self) -> list[Look]:
        """Returns the job's own look, and the look of each entry of `shots`."""
        return self.settings.list_looks(self.styles)

    def open_source(self) -> Source:
        """Opens the job's input, with the frame range, rate and size of `settings`."""
        source = open_source(self.source, self.settings)
        if self.settings.loop:  # the video would stand still at the seam
            source.info = replace(source.info, audio_lead=Fraction(0), audio_tail=Fraction(0))
        return source

    def override(self, **changes: object) -> Self:
        """Returns a copy of the job with other settings, which are neither parsed nor validated."""
        return replace(self, settings=self.settings.override(**changes))
