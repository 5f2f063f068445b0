"""The values of the studio's controls, and their translation into jobs."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import cached_property, lru_cache
from pathlib import Path
from typing import Any

from vidstyle.config.loading import preset_values
from vidstyle.config.settings import Settings
from vidstyle.media.sequences import frame_name
from vidstyle.media.source import Source
from vidstyle.pipeline.job import Job
from vidstyle.pipeline.preview import preview_settings
from vidstyle.studio.selection import Selection
from vidstyle.types import Frame

PREVIEW_SIDE_PX = 512
"""Longest side of the frames on the page."""


@dataclass(frozen=True)
class Parameters:
    """The input and everything that the user has chosen for it."""

    source: Source
    selection: Selection
    user_keyframes: Mapping[int, str]
    """Image files by frame index."""
    styles: list[str]
    """Paths of the selected style images."""
    blend_styles: bool = False
    """Whether several styles can be selected."""
    weight: float = 1.0
    scale: float = 1.0
    strength: float = 1.0
    preserve_color: float = 0.0
    size: int = 0
    """Longest side of the output in pixels. 0 keeps the size of the input."""
    preset: str = "balanced"
    first_frame: int = 0
    last_frame: int = 0
    frame: int = 0
    """Index of the previewed frame."""
    mask_mode: str | None = "exclude"
    """How the selection is treated: "exclude" leaves it unstylized, "only" stylizes nothing
    else, and the path of an image gives it its own style. None while it is being selected."""
    device: str = "auto"

    @property
    def frames(self) -> range:
        """Indices of the frames to stylize."""
        first, last = sorted([self.first_frame, self.last_frame])
        return range(first, last + 1)

    @property
    def content(self) -> Frame:
        """The previewed frame, at preview size."""
        return _read_preview_frame(self.source, self.frame)

    @cached_property
    def preview_job(self) -> Job:
        """The job that stylizes the previewed frame, without colour post-processing.

        Parameters with equal preview jobs can use the same stylized frame. User keyframes at other
        indices are left out, unless they serve as the style.
        """
        parameters = self
        if self.styles and self.frame not in self.user_keyframes:
            parameters = replace(self, user_keyframes={})
        output = frame_name(self.frame)
        job = parameters._create_job(output, self.selection.directory / output)
        return replace(job, settings=preview_settings(job.settings))

    @cached_property
    def job(self) -> Job:
        """The job that stylizes `frames`."""
        info = self.source.info
        extension = "png" if info.kind == "image" else "mp4"
        run: dict[str, Any] = {"size": self.size or None}
        if len(self.frames) < info.frames:
            run.update(start=f"{self.frames.start}f", end=f"{self.frames.stop}f")
        return self._create_job(
            f"{info.path.stem}.stylized.{extension}",
            self.selection.directory,
            color={"strength": self.strength, "preserve": self.preserve_color},
            run=run,
        )

    def _create_job(self, output: str, mask_path: Path, **sections: Any) -> Job:
        styles = [*self.styles]
        keyframes = [*self.user_keyframes.values()]
        sections["style"] = {"weight": self.weight, "scale": self.scale, "keyframes": keyframes}
        if self.selection.objects:
            paths = [str(mask_path)] * len(styles)
            sections["mask"] = {"paths": paths, "invert": self.mask_mode != "only"}
            if self.mask_mode not in (None, "exclude", "only"):
                styles.append(self.mask_mode)  # a style without a mask fills the remaining region
        settings = Settings.from_mapping(preset_values(self.preset), sections)
        job = Job.create(self.source.info.path, styles, output, settings)
        return job.with_run(device=self.device)


@lru_cache
def _read_preview_frame(source: Source, index: int) -> Frame:
    return next(source.downscale(PREVIEW_SIDE_PX).frames(index))
