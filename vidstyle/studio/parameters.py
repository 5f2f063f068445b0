"""The values of the studio's controls, and their translation into jobs."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from vidstyle.config.settings import (
    ColorSettings,
    MaskSettings,
    RunSettings,
    Settings,
    StyleSettings,
)
from vidstyle.media.sequences import frame_name
from vidstyle.media.source import Source
from vidstyle.pipeline.job import Job
from vidstyle.pipeline.preview import preview_settings
from vidstyle.studio.selection import Selection


@dataclass(frozen=True)
class Parameters:
    """The input and everything that the user has chosen for it."""

    source: Source
    selection: Selection
    user_keyframes: Mapping[int, Path]
    """Image files by frame index."""
    styles: tuple[str, ...]
    """Paths of the selected style images."""
    blend_styles: bool = False
    """Whether several styles can be selected."""
    weight: float = 1.0
    scale: float = 1.0
    strength: float = 1.0
    preserve_color: float = 0.0
    size: int = 0
    """Longest side of the output in pixels. 0 keeps the size of the input."""
    frame: int = 0
    """Index of the previewed frame."""
    mask_mode: str | None = "exclude"
    """How the selection is treated: "exclude" leaves it unstylized, "only" stylizes nothing
    else, and the path of an image gives it its own style. None while it is being selected."""
    device: str = "auto"

    def preview_job(self) -> Job:
        """Returns the job that stylizes the previewed frame, without colour post-processing.

        Parameters with equal preview jobs can use the same stylized frame. User keyframes at other
        indices are left out, unless they serve as the style.
        """
        parameters = replace(self, size=0, strength=1.0, preserve_color=0.0)
        if self.styles and self.frame not in self.user_keyframes:
            parameters = replace(parameters, user_keyframes={})
        output = frame_name(self.frame)
        job = parameters._create_job(output, self.selection.directory / output)
        return replace(job, settings=preview_settings(job.settings))

    def job(self) -> Job:
        """Returns the job that stylizes the whole input."""
        info = self.source.info
        extension = "png" if info.kind == "image" else "mp4"
        return self._create_job(f"{info.path.stem}.stylized.{extension}", self.selection.directory)

    def _create_job(self, output: str, mask_path: Path) -> Job:
        styles = [*self.styles]
        mask = MaskSettings()
        if self.selection.objects:
            paths = (str(mask_path),) * len(styles)
            mask = MaskSettings(paths=paths, invert=self.mask_mode != "only")
            if self.mask_mode not in (None, "exclude", "only"):
                styles.append(self.mask_mode)  # a style without a mask fills the remaining region
        settings = Settings(
            style=StyleSettings(
                weight=self.weight,
                scale=self.scale,
                keyframes=tuple(str(path) for path in self.user_keyframes.values()),
            ),
            color=ColorSettings(strength=self.strength, preserve=self.preserve_color),
            run=RunSettings(size=self.size or None, device=self.device),
            mask=mask,
        )
        return Job.create(self.source.info.path, styles, output, settings)
