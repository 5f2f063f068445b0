"""The values of the studio's controls, and their translation into jobs."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property, lru_cache
from pathlib import Path
from typing import Any, NamedTuple

from vidstyle.config.settings import Settings
from vidstyle.config.values import NO_STYLE
from vidstyle.media.decoding.source import Source
from vidstyle.media.images.sequences import LiteralPath, frame_name
from vidstyle.paths import shorten_name
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.preview.previews import preview_settings
from vidstyle.pipeline.workspace.layout import make_key
from vidstyle.studio.selection import Selection
from vidstyle.types import Frame

PREVIEW_SIDE_PX = 512
"""Longest side, in pixels, at which frames are previewed on the page."""
WEIGHT_LIMITS = 0.1, 10
"""The lowest and the highest style weight that the page offers."""
_STYLIZING = "style_weight", "style_scale", "motifs", "preserve_skin", "preserve_faces"
"""The settings on the page that change stylized frames."""
_FINISHING = "strength", "preserve_color", "preserve_brightness"
"""The settings on the page that change only the compositing."""
LOOK_KEYWORDS = _STYLIZING + _FINISHING
"""The settings that a shot can have for itself. Each is a field of `Parameters`. None is a path."""


class Shot(NamedTuple):
    """A shot of the input: the indices of its frames, and of the frame that stands for it."""

    frames: range
    frame: int


@dataclass(frozen=True)
class Parameters:
    """The studio's input video or image, and the values of all controls on the page."""

    source: Source
    selection: Selection
    """The objects that the user has selected, which form the job's mask."""
    paintings: Mapping[int, str]
    """Paths of the user's paintings, keyed by frame index."""
    styles: list[str]
    """Paths of the selected style images."""
    blend_styles: bool = False
    """Whether several styles can be selected."""
    style_weight: float = 1.0
    """Weight of the style loss."""
    style_scale: float = 1.0
    """Relative stroke size: 2 doubles the size."""
    motifs: bool = False
    """Whether to reproduce the style's own shapes, as for `--motifs`."""
    strength: float = 1.0
    """Opacity of the stylized frame over the input, in [0, 1]."""
    preserve_color: float = 0.0
    """Fraction of the input's colours to keep, in [0, 1]."""
    preserve_brightness: float = 0.0
    """Fraction of the input's brightness to keep, in [0, 1]."""
    preserve_skin: float = 1.0
    """Fraction of their own colours that skin and hair keep, in [0, 1]."""
    preserve_faces: float = 1.0
    """Fraction of their usual protection from strokes that faces and skin get, in [0, 1]."""
    size: int = 0
    """Longest side of the output in pixels. 0 keeps the size of the input."""
    preset: str = "balanced"
    """Name of the preset that supplies all other settings."""
    first_frame: int = 0
    """Index of the first frame to stylize. `frames` swaps the two ends if they are reversed."""
    last_frame: int = 0
    """Index of the last frame to stylize, inclusive."""
    frame: int = 0
    """Index of the previewed frame."""
    mask_mode: str | None = "exclude"
    """Treatment of the selected objects: "exclude" leaves the objects unstylized, "only" stylizes
    nothing else, and the path of an image gives the objects that style. None while the user is
    editing the selection."""
    select_people: bool = False
    """Whether all people are selected. The page offers either this or clicking on objects."""
    device: str = "auto"
    """The device for stylization and tracking, as for `--device`."""
    tracked_ranges: set[range] = field(default_factory=set, compare=False)
    """The ranges of frames in which a job has tracked all people. Copies share the set."""
    shots: list[Shot] = field(default_factory=list, compare=False)
    """The input's shots. Copies share the list, which is empty until a `Survey` has filled it."""
    looks: Mapping[Shot, Mapping[str, Any]] = field(default_factory=dict)
    """The fields in which shots differ from the film. Empty `styles` leave a shot as filmed."""
    edits_shot: bool = False
    """Whether the controls set the look of the previewed shot, instead of the film's."""

    @property
    def has_cuts(self) -> bool:
        """Whether the input is known to have several shots."""
        return len(self.shots) > 1

    @property
    def shot(self) -> Shot | None:
        """The shot of the previewed frame. None until the shots are known."""
        return next((shot for shot in self.shots if self.frame in shot.frames), None)

    @cached_property
    def displayed(self) -> Parameters:
        """The values that the controls show. With `edits_shot`, they include the shot's look."""
        look = self.looks.get(self.shot, {}) if self.edits_shot and self.shot else {}
        shown = replace(self, **look)
        return replace(shown, blend_styles=self.blend_styles or len(shown.styles) > 1)

    @cached_property
    def whole_film(self) -> Parameters:
        """The parameters for all frames, without a selection, which may not be tracked yet."""
        ends: dict[str, Any] = {"first_frame": 0, "last_frame": self.source.info.frames - 1}
        return replace(self, selection=Selection(self.source), select_people=False, **ends)

    @property
    def directory(self) -> Path:
        """The directory of the input's workspace and thumbnails, beside the upload."""
        path = self.source.info.path
        return path.parent / make_key(path.name)

    @property
    def looks_name(self) -> str:
        """The name of the settings file that has the looks."""
        return f"{shorten_name(self.source.info.path.stem)}.looks.toml"

    def find_look(self, shot: Shot | None) -> int:
        """Returns the position of a shot's look in the job's `list_looks`."""
        return self._sorted_shots.index(shot) + 1 if shot and shot in self.looks else 0

    @cached_property
    def _sorted_shots(self) -> list[Shot]:
        return sorted(self.looks, key=lambda shot: shot.frame)

    def list_entries(self, name_style: Callable[[str], str] = str) -> list[dict[str, Any]]:
        """Returns the looks as the value of the setting `shots`."""
        entries = []
        for shot in self._sorted_shots:
            look = dict(self.looks[shot])
            entry: dict[str, Any] = {"at": f"{shot.frame}f"}
            if (styles := look.pop("styles", None)) is not None:
                paths = [*styles, *self.object_styles]
                entry["style"] = [*map(name_style, paths)] if styles else NO_STYLE
            entries.append(entry | look)
        return entries

    @property
    def has_selection(self) -> bool:
        """Whether objects or all people are selected."""
        return bool(self.selection.objects) or self.select_people

    @property
    def object_styles(self) -> list[str]:
        """The selection's own style, if any. A style without a mask fills the remaining region."""
        mode = self.mask_mode
        return [mode] if self.has_selection and mode and mode not in ("exclude", "only") else []

    @property
    def frames(self) -> range:
        """Indices of the frames to stylize."""
        first, last = sorted([self.first_frame, self.last_frame])
        return range(first, last + 1)

    @property
    def content(self) -> Frame:
        """The unstylized frame that is being previewed, downscaled to `PREVIEW_SIDE_PX`."""
        return _read_preview_frame(self.source, self.frame)

    @property
    def style_name(self) -> str:
        """The names of the selected style images, for the label and the file name of a result."""
        return "+".join(Path(path).stem for path in self.styles) or "keyframes"

    @cached_property
    def preview_job(self) -> Job:
        """The job that stylizes the previewed frame, without colour post-processing.

        Parameters with equal preview jobs can use the same stylized frame. Unless paintings serve
        as the style, only the nearest painting on each side of the frame can affect the preview.
        """
        parameters = self
        if self.styles:
            earlier = sorted(index for index in self.paintings if index <= self.frame)
            later = sorted(index for index in self.paintings if index > self.frame)
            nearest = {index: self.paintings[index] for index in earlier[-1:] + later[:1]}
            parameters = replace(self, paintings=nearest)
        output = frame_name(self.frame)
        job = parameters._create_job(output, self.selection.directory / output)
        settings, styles = job.list_looks()[self.find_look(self.shot)]
        settings = settings.override(**{name: getattr(Parameters, name) for name in _FINISHING})
        return replace(job, styles=styles, settings=preview_settings(settings))

    @property
    def stored_job(self) -> Job:
        """A copy of `job` with a fixed output, so that all jobs on the input share a workspace."""
        return replace(self.job, output=self.directory / f"stylized{self.job.output.suffix}")

    @property
    def files(self) -> set[Path]:
        """The input, the styles of all looks, and the paintings."""
        styles = (style for look in self.looks.values() for style in look.get("styles", ()))
        names = *self.styles, *styles, *self.paintings.values()
        return {self.source.info.path, *map(Path, names)}

    @cached_property
    def job(self) -> Job:
        """The job that stylizes the chosen range of frames at the chosen output size."""
        info = self.source.info
        extension = "png" if info.kind == "image" else "mp4"
        span = {"start": f"{self.frames.start}f", "end": f"{self.frames.stop}f"}
        return self._create_job(
            shorten_name(f"{info.path.stem}.{self.style_name}") + f".{extension}",
            self.selection.directory,
            size=self.size or None,
            **span if len(self.frames) < info.frames else {},
        )

    def _create_job(self, output: str, mask_path: Path, **keywords: Any) -> Job:
        """Creates a job from the preset and the controls.

        Args:
            mask_path: the selection's mask image, or its directory of masks.
            **keywords: further settings, named like the flags.
        """
        styles = [*self.styles]
        paintings = [*self.paintings.values()]
        keywords |= {keyword: getattr(self, keyword) for keyword in LOOK_KEYWORDS}
        keywords.update(keyframes=paintings, shots=self.list_entries())
        if self.has_selection:
            paths = [mask_path] * (len(styles) or 1)  # a painting stands in for a missing style
            keywords |= {"mask": paths} if self.selection.objects else {"select": "person"}
            keywords["mask_invert"] = self.mask_mode != "only"
            if self.object_styles:
                styles = [*(styles or paintings[:1]), *self.object_styles]
        settings = Settings.load(self.preset, device=self.device, **keywords)
        return Job.from_paths(
            self.source.info.path, [*map(Path, styles)], LiteralPath(output), settings
        )


@lru_cache
def _read_preview_frame(source: Source, index: int) -> Frame:
    return source.downscale(PREVIEW_SIDE_PX).frame_at(index)
