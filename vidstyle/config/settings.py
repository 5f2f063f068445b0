"""The schema of the settings, with one section per stage. `config.loading` reads their files.

This is the only place where defaults and limits are defined. The command-line flags, the format of
presets (`configs/*.toml`), `docs/options.md` and a workspace's fingerprint are derived from it.
"""

from __future__ import annotations

import os
import re
import typing
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from fractions import Fraction
from pathlib import Path
from typing import Annotated, Any, Literal, Self

from pydantic import (
    AfterValidator,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    PlainValidator,
    ValidationError,
)
from pydantic.types import PathType

from vidstyle.config.loading import describe_error, preset_file, preset_values
from vidstyle.errors import UsageError
from vidstyle.paths import PathLike, expand_path, is_path, to_path

VggLayer = Literal[
    "relu1_1",
    "relu1_2",
    "relu2_1",
    "relu2_2",
    "relu3_1",
    "relu3_2",
    "relu3_3",
    "relu3_4",
    "relu4_1",
    "relu4_2",
    "relu4_3",
    "relu4_4",
    "relu5_1",
    "relu5_2",
    "relu5_3",
    "relu5_4",
]
"""The name of an activation that a loss can use. VGG-16 lacks those that end in 4."""
VGG_LAYERS: tuple[str, ...] = typing.get_args(VggLayer)
"""All layer names, from shallow to deep."""
FLOW_ESTIMATORS = ("farneback", "raft", "none")
"""Any other value of `flow.estimator` is a directory."""


# Values parsed from strings -----------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Position:
    """An offset from the start of a video, in either seconds or frames."""

    seconds: Fraction = Fraction(0)
    frames: int | None = None

    @classmethod
    def parse(cls, value: object) -> Self:
        """Parses `12.5` or `12.5s`, `[HH:]MM:SS.mmm`, or `48f`.

        Raises:
            ValueError: the value has none of these formats.
        """
        text = str(value)
        if re.fullmatch(r"[0-9]{1,12}f", text):
            return cls(frames=int(text[:-1]))
        if not re.fullmatch(r"([0-9]{1,4}:){0,2}[0-9]{1,9}(\.[0-9]*)?s?", text):
            raise ValueError(
                f"{text!r} is not a time; use seconds (12.5), [HH:]MM:SS.mmm or frames (48f)"
            )
        seconds = Fraction(0)
        for part in text.removesuffix("s").split(":"):
            seconds = 60 * seconds + Fraction(part)
        return cls(seconds=seconds.limit_denominator(1_000_000))  # 0.6666667 becomes 2/3

    def __str__(self) -> str:
        if self.frames is not None:
            return f"{self.frames}f"
        return f"{float(self.seconds):.10g}"


@dataclass(frozen=True, slots=True)
class Pixel:
    """A position in a frame, counted from its top left corner."""

    x: int
    y: int

    @classmethod
    def parse(cls, value: object) -> Self:
        """Parses `320,180` or a pair of integers.

        Raises:
            ValueError: the value is neither.
        """
        text = ",".join(map(str, value)) if isinstance(value, tuple | list) else str(value)
        match = re.fullmatch(r"([0-9]{1,9}), *([0-9]{1,9})", text)
        if match is None:
            raise ValueError(f"{text!r} is not a position; use X,Y in pixels, such as 320,180")
        return cls(int(match[1]), int(match[2]))

    def __str__(self) -> str:
        return f"{self.x},{self.y}"


_SCHEDULE_ENTRY = re.compile(r"\s*(?P<time>[0-9][0-9:.]*[sf]?)\s*:\s*(?P<path>\S.*?)\s*")
_SCHEDULE_SEPARATOR = re.compile(r",(?=\s*[0-9][0-9:.]*[sf]?\s*:)")


def schedule_entries(text: str) -> list[tuple[Position, str]]:
    """Parses `0s: a.jpg, 3s: b.jpg` into the start time and path of each style.

    Raises:
        ValueError: the syntax is invalid, or the first time is not 0.
    """
    entries = []
    for part in _SCHEDULE_SEPARATOR.split(text):
        match = _SCHEDULE_ENTRY.fullmatch(part)
        if match is None:
            raise ValueError(
                f"{part.strip()!r} is not of the form TIME: IMAGE; "
                "a schedule looks like '0s: a.jpg, 3s: b.jpg'"
            )
        entries.append((Position.parse(match["time"]), match["path"]))
    if entries[0][0] not in (Position(), Position(frames=0)):
        raise ValueError("the first style of a schedule must start at 0s")
    return entries


def _check_schedule(text: str) -> str:
    schedule_entries(text)
    return text


def _check_flow(name: str) -> str:
    has_files = any(Path(name).glob("backward_*.flo"))
    if name not in FLOW_ESTIMATORS and not has_files:
        raise ValueError(
            f"{name!r} is neither a flow estimator nor a directory of .flo files; "
            "use farneback, raft, none or a directory with backward_2_1.flo, forward_1_2.flo, …"
        )
    return name


def _check_path(path: Path) -> Path:
    with suppress(OSError):  # it need not exist
        os.stat(path)  # raises ValueError for characters that no file name can have
    return path


def _expand_if_path(value: object) -> object:
    return expand_path(value) if is_path(value) else value


def _parse_cut(value: object) -> Position | str:
    return "none" if value == "none" else Position.parse(value)


NewPath = Annotated[Path, BeforeValidator(_expand_if_path), AfterValidator(_check_path)]
PathText = Annotated[str, BeforeValidator(_expand_if_path)]
FlowName = Annotated[PathText, AfterValidator(_check_flow)]
Layers = Annotated[tuple[VggLayer, ...], Field(min_length=1)]
Timestamp = Annotated[Position, PlainValidator(Position.parse)]
Cut = Annotated[Position | Literal["none"], PlainValidator(_parse_cut)]
ScheduleText = Annotated[str, AfterValidator(_check_schedule)]
Weight = Annotated[float, Field(ge=0)]


# Sections -----------------------------------------------------------------------------------------


def _setting(
    default: Any, flag: str, help: str, *, affects_frames: bool = True, **limits: Any
) -> Any:
    """Defines a field and its flag; see `FlagInfo`. `limits` are constraints of `Field`."""
    extra: dict[str, Any] = {"flag": flag, "help": help, "affects_frames": affects_frames}
    return Field(default, json_schema_extra=extra, **limits)


class _Section(BaseModel):
    model_config = ConfigDict(frozen=True, extra="forbid", allow_inf_nan=False)


class StyleSettings(_Section):
    """The style images and the style loss."""

    weight: Weight = _setting(
        1.0,
        "--style-weight",
        "weight of the style loss: 0.3 is subtle, 3 is very strong",
    )
    loss: Literal["nearest", "gram", "gatys", "histogram"] = _setting(
        "nearest",
        "--style-loss",
        "style loss: nearest (matches each feature with its nearest neighbour in the style "
        "image), or one of the feature statistics gram, gatys (the original Gram loss), "
        "histogram",
    )
    layers: Layers = _setting(
        ("relu1_1", "relu2_1", "relu3_1", "relu4_1", "relu5_1"),
        "--style-layers",
        "VGG layers of the style loss: shallow ones capture colour and fine texture, deep ones "
        "large structures",
    )
    scale: float = _setting(
        1.0,
        "--style-scale",
        "stroke size: 2 doubles it, 0.5 halves it",
        gt=0,
        le=8,
    )
    blend: tuple[Weight, ...] | None = _setting(
        None,
        "--style-blend",
        "blend weights, one per STYLE (default: equal)",
    )
    schedule: ScheduleText | None = _setting(
        None,
        "--style-schedule",
        "styles that change over time, instead of STYLE: '0s: a.jpg, 3s: b.jpg' (times refer to "
        "the output)",
    )
    fade: float = _setting(
        1.0,
        "--style-fade",
        "duration of the cross-fade between scheduled styles, in seconds",
        ge=0,
    )
    keyframes: tuple[PathText, ...] = _setting(
        (),
        "--keyframes",
        "a frame from --export-keyframes that you have painted over, or a directory of them; the "
        "edits are propagated through the video",
    )
    recolor: bool = _setting(
        False,
        "--recolor-style",
        "transfer the input's colours to the style image before stylization",
    )

    @property
    def scheduled_paths(self) -> list[Path]:
        """The style images that `schedule` names."""
        entries = schedule_entries(self.schedule) if self.schedule else []
        return [to_path(name) for _, name in entries]

    @property
    def amount(self) -> float:
        """How far the additions to the style loss apply, in [0, 1]. They fade with its weight."""
        return min(self.weight, 1.0)


class ContentSettings(_Section):
    """The content loss."""

    weight: Weight = _setting(
        1.0,
        "--content-weight",
        "weight of the content loss: 2 for faces, 0 for texture synthesis",
    )
    layers: Layers = _setting(
        ("relu2_1", "relu3_1", "relu4_2"),
        "--content-layers",
        "VGG layers of the content loss",
    )

    @property
    def amount(self) -> float:
        """How far the additions that protect the content apply, in [0, 1]."""
        return min(self.weight, 1.0)


class MethodSettings(_Section):
    """Additions to the published method. The presets `gatys` and `ruder` turn all off."""

    color_transfer: bool = _setting(
        True,
        "--color-transfer",
        "give the content image the style's colours and contrast before optimisation",
    )
    saliency: bool = _setting(
        True,
        "--saliency",
        "raise the content weight on faces and salient objects",
    )
    patches: bool = _setting(
        True,
        "--patches",
        "replace patches of the image by those of the style, rotated along the contours",
    )
    contours: bool = _setting(
        True,
        "--contours",
        "smooth faces, skin and what the optimiser adds along the contours",
    )
    coarse_to_fine: bool = _setting(
        True,
        "--coarse-to-fine",
        "optimise on an image pyramid, for larger strokes",
    )
    refine: bool = _setting(
        True,
        "--refine",
        "use all layers only at --working-size, then upsample and refine with the shallow ones; "
        "otherwise all layers run at the output size",
    )
    keep_black: bool = _setting(
        True,
        "--keep-black",
        "keep letterbox bars and black frames black, and let the style fade with the video",
    )


class MaskSettings(_Section):
    """Masks that assign styles to regions."""

    paths: tuple[PathText, ...] = _setting(
        (),
        "--mask",
        "image, video or directory that is white where a style applies: one per STYLE, or one "
        "fewer, in which case the last style fills the rest",
    )
    select: tuple[Annotated[Pixel, PlainValidator(Pixel.parse)], ...] = _setting(
        (),
        "--select",
        "select and track the object at this pixel of the frame at --start, before --size, "
        "instead of --mask; repeat it for more parts or objects",
    )
    invert: bool = _setting(
        False,
        "--mask-invert",
        "apply the style where the mask is black instead of white, or around the selected object",
    )
    feather: float = _setting(
        0.0,
        "--mask-feather",
        "width of the feathered edge of a mask, in pixels",
        ge=0,
        le=1000,
    )
    blend: Literal["alpha", "poisson"] = _setting(
        "alpha",
        "--mask-blend",
        "how the stylized region is composited over the input: alpha, or poisson (matches the "
        "input's lighting and colours)",
        affects_frames=False,
    )
    track: bool = _setting(
        False,
        "--mask-track",
        "track the objects that the masks select in the first frame of each shot; rough masks are "
        "sufficient",
    )

    @property
    def count(self) -> int:
        """The number of masks. All points of `select` form one."""
        return len(self.paths) + bool(self.select)

    @property
    def tracks_objects(self) -> bool:
        """Whether the masks come from SAM 2."""
        return self.track or bool(self.select)


class TemporalSettings(_Section):
    """Temporal consistency within a shot."""

    weight: Weight = _setting(
        1.0,
        "--temporal-weight",
        "weight of the temporal loss, and of the previous frame against the keyframes: more is "
        "steadier but softer; 0 stylizes every frame independently",
    )
    keyframe_interval: int = _setting(
        24,
        "--keyframe-interval",
        "maximum number of frames between keyframes, the long-term references; 1 uses none, and "
        "optimises all pixels of every frame",
        ge=1,
        le=100,
    )
    loop: bool = _setting(
        False,
        "--loop",
        "blend the last frames into the first, for a video that loops",
    )


class FlowSettings(_Section):
    """Optical flow between the input frames."""

    estimator: FlowName = _setting(
        "farneback",
        "--flow",
        "optical flow estimator: farneback (with refinement), raft, none, or a directory of .flo "
        "files (backward_2_1.flo, forward_1_2.flo, …; 1 is the first stylized frame)",
    )

    @property
    def files(self) -> list[Path]:
        """The .flo files, if `estimator` is a directory."""
        if self.estimator in FLOW_ESTIMATORS:
            return []
        return sorted(Path(self.estimator).glob("*.flo"))


class OptimizeSettings(_Section):
    """The optimiser, its initialisation and regularisation."""

    optimizer: Literal["lbfgs", "adam"] = _setting(
        "lbfgs",
        "--optimizer",
        "lbfgs or adam",
    )
    iterations: int = _setting(
        3,
        "--iterations",
        "optimiser steps per scale for the later keyframes of a shot. Their working size gets a "
        "third, or none below 6, unless --keyframe-interval is 1 or --no-coarse-to-fine is set",
        ge=1,
    )
    frame_iterations: int = _setting(
        2,
        "--frame-iterations",
        "optimiser steps on the changed regions of every frame, always on the pruned network. With "
        "--keyframe-interval 1 or --no-refine, --iterations applies instead",
        ge=0,
    )
    first_iterations: int = _setting(
        10,
        "--first-iterations",
        "optimiser steps per scale for an image or the first frame of a shot. The working size "
        "gets a third, unless --no-coarse-to-fine is set. Refinement gets half; by default, also "
        "in later keyframes",
        ge=1,
    )
    network_width: Literal["full", "auto", "pruned"] = _setting(
        "auto",
        "--network-width",
        "full, pruned (a quarter of VGG's channels: several times faster, with weaker strokes), or "
        "auto, which prunes previews, and the fine scales of keyframes that follow an interval",
    )
    init: PathText = _setting(
        "content",
        "--init",
        "initialisation of an image or shot: content, noise, style, or the path of an image",
    )
    tv_weight: Weight = _setting(
        1.0,
        "--tv-weight",
        "weight of the total variation loss: 0 leaves grain in flat regions, 3 smooths them",
    )

    @property
    def init_image(self) -> Path | None:
        """The image that initialises the optimisation, if `init` is a path."""
        return None if self.init in ("content", "noise", "style") else Path(self.init)


class ColorSettings(_Section):
    """Colour adjustments applied after stylization."""

    preserve: float = _setting(
        0.0,
        "--preserve-color",
        "how much of the input's colours to keep, from 0 to 1; 1, or the flag alone, takes only "
        "the luminance from the stylized frame",
        affects_frames=False,
        ge=0,
        le=1,
    )
    strength: float = _setting(
        1.0,
        "--strength",
        "opacity of the stylized frame over the input, from 0 to 1",
        affects_frames=False,
        ge=0,
        le=1,
    )


class EncodeSettings(_Section):
    """Encoding of the output."""

    codec: str | None = _setting(
        None,
        "--codec",
        "any video encoder available in PyAV (default: depends on the output's extension)",
        affects_frames=False,
    )
    codec_profile: str | None = _setting(
        None,
        "--codec-profile",
        "the encoder's profile, such as hq or 4444 for ProRes, dnxhr_hqx for dnxhd, or main10",
        affects_frames=False,
    )
    crf: float | None = _setting(
        None,
        "--crf",
        "constant rate factor; lower means higher quality (default: depends on the codec)",
        affects_frames=False,
        ge=0,
    )
    pix_fmt: str | None = _setting(
        None,
        "--pix-fmt",
        "pixel format, such as yuv420p or yuv444p10le (default: depends on the codec)",
        affects_frames=False,
    )


class RunSettings(_Section):
    """Time range, resolution, model and device."""

    size: int | None = _setting(
        None,
        "--size",
        "longer side of the output in pixels (default: that of the input)",
        ge=16,
        le=2**15,
    )
    working_size: int = _setting(
        384,
        "--working-size",
        "longer side in pixels at which the coarse stage runs: smaller is faster and gives larger "
        "strokes",
        ge=32,
        le=4096,
    )
    start: Timestamp | None = _setting(
        None,
        "--start",
        "start: seconds, [HH:]MM:SS.mmm, or a frame from 0, such as 48f",
    )
    end: Timestamp | None = _setting(
        None,
        "--end",
        "end time (exclusive), in the same formats",
    )
    cuts: tuple[Cut, ...] = _setting(
        (),
        "--cuts",
        "cuts to add to those that are detected: the first frame of each new shot, in the formats "
        "of --start; none turns detection off",
    )
    fps: float | None = _setting(
        None,
        "--fps",
        "frame rate of the output (default: that of the input)",
        ge=0.001,
        le=1000,
    )
    model: Literal["vgg16", "vgg19", "prefer-vgg19"] | None = _setting(
        None,
        "--model",
        "vgg16 (the default) or vgg19, with torchvision's weights from Hugging Face; "
        "prefer-vgg19 falls back to vgg16 if only that can be downloaded",
    )
    weights: Annotated[NewPath, PathType("file")] | None = _setting(
        None,
        "--weights",
        "file with VGG-19 or VGG-16 weights, instead of --model",
    )
    device: str = _setting(
        "auto",
        "--device",
        "auto, cpu, cuda, cuda:1, or mps",
        affects_frames=False,
    )
    seed: int = _setting(
        0,
        "--seed",
        "random seed for --init noise",
        ge=0,
        lt=2**63,
    )
    workspace: NewPath | None = _setting(
        None,
        "--workspace",
        "directory, such as one on another disk, that holds the job's temporary files until the "
        "output is written (default: that of the output)",
        affects_frames=False,
    )
    debug: NewPath | None = _setting(
        None,
        "--debug",
        "directory for images of each frame's optical flow, warp confidence, renewed region and "
        "keyframe flag",
        affects_frames=False,
    )


# Settings -----------------------------------------------------------------------------------------


class Settings(_Section):
    """All settings, with one section per stage. Immutable; unknown keys are rejected."""

    style: StyleSettings = StyleSettings()
    content: ContentSettings = ContentSettings()
    method: MethodSettings = MethodSettings()
    mask: MaskSettings = MaskSettings()
    temporal: TemporalSettings = TemporalSettings()
    flow: FlowSettings = FlowSettings()
    optimize: OptimizeSettings = OptimizeSettings()
    color: ColorSettings = ColorSettings()
    encode: EncodeSettings = EncodeSettings()
    run: RunSettings = RunSettings()
    _files: tuple[Path, ...] = ()
    """The presets and settings files that the values were read from."""

    def __eq__(self, other: object) -> bool:
        """Compares the values, wherever they were read from."""
        return isinstance(other, Settings) and dict(self) == dict(other)

    def __hash__(self) -> int:
        return hash(tuple(self))

    @classmethod
    def from_mapping(cls, *layers: Mapping[str, Mapping[str, Any]]) -> Self:
        """Creates settings from nested mappings, such as `{"style": {"scale": 2}}`.

        Later layers override earlier ones key by key. Missing keys keep their defaults.

        Raises:
            UsageError: a section or key is unknown, or a value is invalid.
        """
        merged: dict[str, Mapping[str, Any]] = {}
        for layer in layers:
            for section, values in layer.items():
                previous = merged.get(section)
                merged[section] = {**previous, **values} if previous else values
        try:
            return cls.model_validate(merged)
        except ValidationError as error:
            flags = {info.name: info.flag for info in flag_table()}
            raise UsageError(describe_error(error, flags)) from None

    @classmethod
    def preset(cls, name: PathLike, *overrides: Mapping[str, Mapping[str, Any]]) -> Self:
        """Loads a preset (`draft`) or a settings file (`custom.toml`), and applies `overrides`.

        Raises:
            UsageError: there is no such preset or file, or a setting is invalid.
        """
        return cls.load([name], *overrides)

    @classmethod
    def load(cls, names: Iterable[PathLike], *overrides: Mapping[str, Mapping[str, Any]]) -> Self:
        """Like `preset`, for any number of presets and files. Later ones override earlier ones."""
        files = tuple(map(preset_file, names))
        layers = [preset_values(file) for file in files]
        for file, values in zip(files, layers, strict=True):
            try:
                cls.model_validate(values)
            except ValidationError as error:
                keys = {info.name: info.name for info in flag_table()}  # a file has no flags
                raise UsageError(f"{file}: {describe_error(error, keys)}") from None
        settings = cls.from_mapping(*layers, *overrides)
        settings._files = tuple(file.absolute() for file in files)
        return settings

    def override(self, values: Mapping[str, Mapping[str, Any]]) -> Self:
        """Returns a copy with other values; see `from_mapping`."""
        settings = self.from_mapping({section: dict(fields) for section, fields in self}, values)
        settings._files = self._files
        return settings

    @property
    def input_paths(self) -> list[Path]:
        """The files and directories that the settings name as inputs, or were read from."""
        paths = [Path(name) for name in self.style.keyframes + self.mask.paths]
        paths += filter(None, [self.optimize.init_image, self.run.weights])
        return [*paths, *self.style.scheduled_paths, *self.flow.files, *self._files]

    def style_weights(self, num_styles: int, num_masks: int = 0) -> tuple[float, ...]:
        """Returns the blend weight of each style, normalised to sum to 1.

        Raises:
            UsageError: the number of weights or masks does not match `num_styles`, all weights are
                0, or masks are combined with blend weights or a schedule.
        """
        weights = self.style.blend or (1.0,) * num_styles
        mask_setting = "--select" if self.mask.select else "--mask"
        if self.mask.select and self.mask.paths:
            raise UsageError("--select: cannot be combined with --mask; use only one of them")
        if len(weights) != num_styles or (num_styles and not sum(weights)):
            raise UsageError(
                f"--style-blend: got {len(weights)} weights for {num_styles} styles; "
                "give one per style, at least one of them above 0"
            )
        if num_masks and num_masks not in (num_styles, num_styles - 1):
            raise UsageError(
                f"{mask_setting}: got {num_masks} masks for {num_styles} styles; "
                "give one per style, or one fewer to let the last style fill the rest"
            )
        if num_masks and (self.style.blend or self.style.schedule):
            raise UsageError(
                f"{mask_setting}: cannot be combined with --style-blend or --style-schedule; "
                "use only one of them"
            )
        return tuple(weight / sum(weights) for weight in weights)

    def frame_values(self) -> dict[str, str]:
        """Returns the flags and values of the settings that affect the stylized frames."""
        return {info.flag: str(info.value_in(self)) for info in flag_table() if info.affects_frames}

    def output_values(self) -> dict[str, str]:
        """Returns the flags and values of the settings of compositing and encoding."""
        return {
            info.flag: str(info.value_in(self))
            for info in flag_table()
            if not info.affects_frames and info.section != "run"
        }


@dataclass(frozen=True, slots=True)
class FlagInfo:
    """The metadata of one setting, including its command-line flag."""

    section: str
    key: str
    annotation: Any
    default: Any
    flag: str
    help: str
    affects_frames: bool
    """Whether changing the setting invalidates the stylized frames in a workspace."""

    @property
    def name(self) -> str:
        """The dotted name used in `Settings` and in settings files, such as `style.scale`."""
        return f"{self.section}.{self.key}"

    @property
    def keyword(self) -> str:
        """The flag as a keyword argument, such as `style_scale`."""
        return self.flag.removeprefix("--").replace("-", "_")

    def value_in(self, settings: Settings) -> Any:
        """Returns this setting's value."""
        return getattr(getattr(settings, self.section), self.key)


def flag_table() -> list[FlagInfo]:
    """Returns the metadata of all settings, in the order of their definition."""
    table = []
    for section, values in Settings():
        for key, field in type(values).model_fields.items():
            extra: Any = field.json_schema_extra
            table.append(FlagInfo(section, key, field.annotation, field.default, **extra))
    return table
