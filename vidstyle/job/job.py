"""A job: what to paint, like what, and how."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from importlib.util import find_spec
from pathlib import Path
from typing import Self

from vidstyle import __version__
from vidstyle.errors import UsageError
from vidstyle.job.keys import check_keys
from vidstyle.job.store import FrameStore
from vidstyle.media.images import check_shape, picture_size
from vidstyle.media.reader import kind_of, open_source
from vidstyle.media.sequences import frame_files
from vidstyle.media.writer import check_no_overlap, check_output
from vidstyle.settings import RunSettings, Settings, schedule_entries
from vidstyle.types import MediaInfo, Picture

PathLike = str | Path

_HASHED_BYTES = 2**20
"""How much of the weights is hashed. All of it would take a second at every start."""


@dataclass(frozen=True)
class Job:
    """Everything that another process needs to paint a film or picture."""

    source: Path
    styles: tuple[Path, ...]
    output: Path
    settings: Settings

    @classmethod
    def of(
        cls,
        source: PathLike,
        styles: PathLike | Sequence[PathLike],
        output: PathLike,
        settings: Settings | None = None,
    ) -> Self:
        """Makes a job from the arguments of `vidstyle.stylize`.

        Adds the styles of a schedule. A texture, which has no content, is painted like its source.

        Raises:
            UsageError: there is no style, or there are styles and a schedule of others.
        """
        chosen = settings or Settings()
        given = [styles] if isinstance(styles, str | Path) else styles
        pictures = [Path(style) for style in given]
        if chosen.style.schedule is not None:
            if pictures:
                raise UsageError(
                    f"style.schedule names the styles; leave out {pictures[0]}, or the schedule"
                )
            pictures = [Path(style) for _, style in schedule_entries(chosen.style.schedule)]
        if not pictures and not chosen.content.weight:
            pictures = [Path(source)]
        if not (pictures or chosen.style.keys):
            raise UsageError(
                "there is no style picture; name it after the film or picture to paint"
            )
        return cls(Path(source), tuple(pictures), Path(output), chosen)

    @property
    def start(self) -> Path | None:
        """The picture to start from, if `optimize.init` names one."""
        init = self.settings.optimize.init
        return None if init in ("content", "noise", "style") else Path(init)

    def check(self, overwrite: bool = False) -> None:
        """Checks all paths and settings, before anything is painted or torch is loaded.

        Raises:
            UsageError: one is wrong.
            MediaError: a file cannot be read.
        """
        info = self.check_inputs()
        check_no_overlap(self.output, [self.source, *self.styles])
        check_output(self.output, self.settings.encode, overwrite, info)

    def check_inputs(self) -> MediaInfo:
        """Checks everything but the output. Returns a description of the source."""
        source = open_source(self.source, self.settings.run)
        self.check_styles()
        check_keys(self.settings.style.keys, source)
        for mask in self.settings.mask.paths:
            self._check_mask(Path(mask), source.info)
        return source.info

    def check_styles(self) -> None:
        """Checks the styles and how they are used, which is the same for all jobs of a batch."""
        pictures = list(self.styles)
        if self.start is not None:
            pictures.append(self.start)
        for path in pictures:
            if kind_of(path) != "image":
                raise UsageError(
                    f"{path}: is not a picture, as a style has to be; "
                    "name what to paint first, then its styles"
                )
            picture_size(path)  # raises if it only has the name of one
        if self.styles:
            self.settings.shares(len(self.styles))  # raises if weights or masks do not fit
        if self.settings.mask.follow and not self.settings.mask.paths:
            raise UsageError("mask.follow: there is no mask to follow; give one with mask.paths")

    def _check_mask(self, path: Path, film: MediaInfo) -> None:
        """Raises UsageError if a mask does not fit the film, or would leave all of it as it is."""
        mask = open_source(path, RunSettings())
        size = mask.info.height, mask.info.width
        check_shape(f"mask.paths {path}", size, (film.height, film.width))
        unpainted = 255 if self.settings.mask.invert else 0
        for frame in mask.frames():
            shown: Picture = frame.rgb
            if frame.alpha is not None and frame.alpha.min() < 255:  # a cut-out
                shown = frame.alpha
            if (shown != unpainted).any():
                return
        color = "white" if self.settings.mask.invert else "black or transparent"
        raise UsageError(f"mask.paths {path}: is {color} all over; mark in it what to paint")

    @cached_property
    def made_from(self) -> dict[str, str]:
        """Everything that the frames depend on: hashes of files, and settings by name.

        Raises WeightsError; see `weights_file`.
        """
        from vidstyle.nst.vgg import weights_file  # loads torch

        settings = self.settings
        values = settings.frame_values()
        if not settings.temporal.loop:  # only the frames of a loop depend on its end
            del values["run.end"]
        files = {
            "style.keys": settings.style.keys,
            "mask.paths": settings.mask.paths,
            "flow.estimator": [settings.flow.estimator],
            "optimize.init": [settings.optimize.init],
        }
        for name, paths in files.items():
            values[name] += " " + _hash(Path(path) for path in paths)
        with weights_file(settings.run.weights).open("rb") as weights:
            values["run.weights"] = hashlib.sha256(weights.read(_HASHED_BYTES)).hexdigest()
        return {
            "input": _hash([self.source]),
            "style": _hash(self.styles),
            "version of vidstyle": __version__,
            **values,
        }

    def store(self, frames: int = 0) -> FrameStore:
        """Returns the store of the finished frames. To paint, give the job's number of `frames`."""
        return FrameStore(self.output, self.made_from, frames)


def check_workers(workers: int | None) -> None:
    """Raises UsageError if so many shots cannot be painted in parallel. None means without Ray."""
    if workers is None:
        return
    if workers < 1:
        raise UsageError(f"workers={workers}: has to be 1 or more")
    if find_spec("ray") is None:
        raise UsageError("painting in parallel needs Ray: pip install ray")


def _hash(paths: Iterable[Path]) -> str:
    """Returns the SHA-256 of files, sequences, and directories of frames or flow."""
    digest = hashlib.sha256()
    for path in paths:
        for file in [*frame_files(path).values(), *sorted(path.glob("*.flo"))]:
            if file.is_file():  # settings may also have the name of a method
                digest.update(file.name.encode())  # it says which frame a key or flow is for
                with file.open("rb") as opened:
                    digest.update(hashlib.file_digest(opened, "sha256").digest())
    return digest.hexdigest()
