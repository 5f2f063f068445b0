"""What can be chosen in the studio, and the job that paints it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from vidstyle.job.job import Job
from vidstyle.job.masks import Thing
from vidstyle.media.reader import Source
from vidstyle.media.sequences import frame_name
from vidstyle.settings import ColorSettings, MaskSettings, RunSettings, Settings, StyleSettings


@dataclass(frozen=True)
class Look:
    """A film, and what it is painted like."""

    film: Source
    """The film or picture."""
    thing: Thing
    """What was pointed at, if anything."""
    by_hand: Mapping[int, Path]
    """Frames that were painted over or drawn on: index → picture."""
    styles: tuple[str, ...]
    """Paths of pictures."""
    mixes: bool = False
    """Whether there can be several styles."""
    weight: float = 1.0
    scale: float = 1.0
    strength: float = 1.0
    colors: bool = False
    """Whether the film keeps its colours."""
    size: int = 0
    """Longest side in pixels; 0 for that of the film."""
    frame: int = 0
    """Index of the frame that is shown."""
    use: str | None = "keep"
    """Whether to "keep" the thing as filmed or to paint "only" it, or the path of its own style.

    None while somebody points at it.
    """

    def preview_job(self) -> Job:
        """Returns the job that paints the frame that is shown, without its final colours.

        If two looks have equal jobs, the frame need not be painted again. Other frames painted by
        hand change this one only if there is no style.
        """
        look = replace(self, size=0, strength=1.0, colors=False)
        if self.styles and self.frame not in self.by_hand:
            look = replace(look, by_hand={})
        output = frame_name(self.frame)
        return look._job(output, self.thing.folder / output)

    def job(self) -> Job:
        """Returns the job that paints the whole film."""
        info = self.film.info
        ending = "png" if info.kind == "image" else "mp4"
        return self._job(f"{info.path.stem}.painted.{ending}", self.thing.folder)

    def _job(self, output: str, masks: Path) -> Job:
        styles = [*self.styles]
        mask = MaskSettings()
        if self.thing.pointed:
            paths = (str(masks),) * len(styles)
            mask = MaskSettings(paths=paths, invert=self.use != "only")
            if self.use not in (None, "keep", "only"):
                styles.append(self.use)  # the last style gets the rest
        settings = Settings(
            style=StyleSettings(
                weight=self.weight,
                scale=self.scale,
                keys=tuple(str(path) for path in self.by_hand.values()),
            ),
            color=ColorSettings(strength=self.strength, preserve=self.colors),
            run=RunSettings(size=self.size or None),
            mask=mask,
        )
        return Job.of(self.film.info.path, styles, output, settings)
