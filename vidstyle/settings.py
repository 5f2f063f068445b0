"""All settings in one model, with a section for each stage.

Flags, presets (`configs/*.toml`), the Python API and `docs/options.md` are derived from it. So is
the check whether the frames of an earlier run can be reused. Defaults are defined only here.
"""

from __future__ import annotations

import difflib
import json
import re
import tomllib
import typing
from collections.abc import Mapping
from dataclasses import dataclass
from fractions import Fraction
from pathlib import Path
from typing import Annotated, Any, Literal, Self

from pydantic import (
    AfterValidator,
    BaseModel,
    ConfigDict,
    Field,
    FilePath,
    PlainValidator,
    ValidationError,
)

from vidstyle.errors import UsageError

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
"""A layer of VGG-19 that a loss can use."""
VGG_LAYERS: tuple[str, ...] = typing.get_args(VggLayer)
"""All of them, from shallow to deep."""


# Values that are written as text ------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Position:
    """A position in a clip, in seconds or in frames from its start."""

    seconds: Fraction | None = None
    frames: int | None = None

    @classmethod
    def parse(cls, given: object) -> Self:
        """Parses `12.5` or `12.5s`, `[HH:]MM:SS.mmm`, or `48f`.

        Raises:
            ValueError: it is none of these.
        """
        text = str(given)
        if re.fullmatch(r"[0-9]{1,12}f", text):
            return cls(frames=int(text[:-1]))
        if not re.fullmatch(r"([0-9]{1,4}:){0,2}[0-9]{1,9}(\.[0-9]*)?s?", text):
            raise ValueError(
                f"{text!r} is not a time; write seconds (12.5), [HH:]MM:SS.mmm or frames (48f)"
            )
        seconds = Fraction(0)
        for part in text.removesuffix("s").split(":"):
            seconds = 60 * seconds + Fraction(part)
        return cls(seconds=seconds.limit_denominator(1_000_000))  # 0.6666667 is 2/3

    def __str__(self) -> str:
        if self.frames is not None:
            return f"{self.frames}f"
        return f"{float(self.seconds or 0):.10g}"


_ENTRY = re.compile(r"\s*(?P<when>[0-9][0-9:.]*[sf]?)\s*:\s*(?P<what>\S.*?)\s*")
_NEXT_ENTRY = re.compile(r",(?=\s*[0-9][0-9:.]*[sf]?\s*:)")


def schedule_entries(text: str) -> list[tuple[Position, str]]:
    """Parses `0s: a.jpg, 3s: b.jpg` into the start time and path of each style.

    Raises:
        ValueError: the syntax is wrong, or the first time is not 0.
    """
    entries = []
    for part in _NEXT_ENTRY.split(text):
        match = _ENTRY.fullmatch(part)
        if match is None:
            raise ValueError(
                f"{part.strip()!r} is not a time and a picture; "
                "write a schedule as '0s: a.jpg, 3s: b.jpg'"
            )
        entries.append((Position.parse(match["when"]), match["what"]))
    if entries[0][0] not in (Position(seconds=Fraction(0)), Position(frames=0)):
        raise ValueError("the first style of a schedule has to begin at 0s")
    return entries


def _check_schedule(text: str) -> str:
    schedule_entries(text)
    return text


def _check_flow(name: str) -> str:
    has_files = any(Path(name).glob("backward_*.flo"))
    if name not in ("farneback", "raft", "none") and not has_files:
        raise ValueError(
            f"{name!r} is no estimator and no folder of flow; "
            "use farneback, raft, none or a folder with backward_2_1.flo, forward_1_2.flo, …"
        )
    return name


FlowName = Annotated[str, AfterValidator(_check_flow)]
Layers = Annotated[tuple[VggLayer, ...], Field(min_length=1)]
Moment = Annotated[Position, PlainValidator(Position.parse)]
ScheduleText = Annotated[str, AfterValidator(_check_schedule)]
Weight = Annotated[float, Field(ge=0)]


# Sections -----------------------------------------------------------------------------------------


def _setting(default: Any, flag: str, text: str, *, repaints: bool = True, **limits: Any) -> Any:
    """Defines a setting and its flag. `repaints`: whether a change of it means painting again."""
    extra: dict[str, Any] = {"flag": flag, "text": text, "repaints": repaints}
    return Field(default, json_schema_extra=extra, **limits)


class _Section(BaseModel):
    model_config = ConfigDict(frozen=True, extra="forbid", allow_inf_nan=False)


class StyleSettings(_Section):
    """Style pictures, and how they are used."""

    weight: Weight = _setting(
        1.0,
        "--style-weight",
        "strength of the style: 0.3 is a hint of it, 3 is very strong",
    )
    loss: Literal["nearest", "gram", "gatys", "wasserstein", "histogram"] = _setting(
        "nearest",
        "--style-loss",
        "how pictures are compared with the style: nearest (each place with the most similar part "
        "of the style), or by statistics alone: gram, gatys (the original formula), wasserstein, "
        "histogram",
    )
    layers: Layers = _setting(
        ("relu1_1", "relu2_1", "relu3_1", "relu4_1", "relu5_1"),
        "--style-layers",
        "VGG-19 layers to compare with the style: shallow ones for colour and grain, deep ones for "
        "large forms",
    )
    scale: float = _setting(
        1.0,
        "--style-scale",
        "size of the strokes: 2 doubles them, 0.5 halves them",
        gt=0,
        le=8,
    )
    planes: int | None = _setting(
        None,
        "--planes",
        "number of flat planes with straight edges to cut the picture into (default: 80 if the "
        "style has long straight lines in many directions, else 0)",
        ge=0,
        le=1000,
    )
    blend: tuple[Weight, ...] | None = _setting(
        None,
        "--style-blend",
        "a weight for each STYLE (default: equal)",
    )
    schedule: ScheduleText | None = _setting(
        None,
        "--style-schedule",
        "styles over time, instead of STYLE: '0s: a.jpg, 3s: b.jpg' (times in the output)",
    )
    fade: float = _setting(
        1.0,
        "--style-fade",
        "seconds of the transition from one scheduled style to the next",
        ge=0,
    )
    keys: tuple[str, ...] = _setting(
        (),
        "--keys",
        "frames from --export-keys that you drew on or painted over, or their folder; the film "
        "follows them",
    )
    recolor: bool = _setting(
        False,
        "--recolor-style",
        "give the style the colours of the source before painting",
    )


class ContentSettings(_Section):
    """How closely the source is kept."""

    weight: Weight = _setting(
        1.0,
        "--content-weight",
        "how closely the source is kept: 2 for faces, 0 for a texture of the style alone",
    )
    layers: Layers = _setting(
        ("relu2_1", "relu3_1", "relu4_2"),
        "--content-layers",
        "VGG-19 layers to compare with the source",
    )


class MaskSettings(_Section):
    """Masks: which style is painted where."""

    paths: tuple[str, ...] = _setting(
        (),
        "--mask",
        "picture, film or folder, white where a style goes: one for each STYLE, or for all but the "
        "last, which gets the rest",
    )
    invert: bool = _setting(
        False,
        "--mask-invert",
        "black is where a style goes, not white",
    )
    feather: float = _setting(
        0.0,
        "--mask-feather",
        "pixels over which the edge of a mask is softened",
        ge=0,
        le=1000,
    )
    blend: Literal["alpha", "poisson"] = _setting(
        "alpha",
        "--mask-blend",
        "how painting and source are blended: alpha, or poisson (matches the source's light and "
        "colours)",
        repaints=False,
    )
    follow: bool = _setting(
        False,
        "--mask-follow",
        "follows what the masks show in the first frame of each shot; they may be rough",
    )


class TemporalSettings(_Section):
    """Consistency between the frames of a shot."""

    weight: Weight = _setting(
        1.0,
        "--temporal-weight",
        "how closely a frame follows the one before; 0 paints every frame by itself",
    )
    key_interval: int = _setting(
        16,
        "--key-interval",
        "most frames from one key frame to the next; those between are filled in. 1 paints every "
        "frame from the one before",
        ge=1,
        le=100,
    )
    loop: bool = _setting(
        False,
        "--loop",
        "make the last frame lead into the first, for a film that repeats",
    )


class FlowSettings(_Section):
    """Optical flow between the source frames."""

    estimator: FlowName = _setting(
        "farneback",
        "--flow",
        "optical flow: farneback (refined), raft, none, or a directory of .flo files "
        "(backward_2_1.flo, forward_1_2.flo, …; 1 is the first painted frame)",
    )


class OptimizeSettings(_Section):
    """Optimisation."""

    optimizer: Literal["lbfgs", "adam"] = _setting(
        "lbfgs",
        "--optimizer",
        "L-BFGS or Adam",
    )
    iterations: int = _setting(
        3,
        "--iterations",
        "steps for each later frame of a shot",
        ge=1,
    )
    first_iterations: int = _setting(
        10,
        "--first-iterations",
        "steps for a picture, and for what is new in a key frame, at each size",
        ge=1,
    )
    init: str = _setting(
        "content",
        "--init",
        "what a picture or shot is started from: content, noise, style, or the path of a picture",
    )
    tv_weight: Weight = _setting(
        1.0,
        "--tv-weight",
        "smoothness: 0 leaves grain in flat areas, 3 gives soft washes",
    )


class ColorSettings(_Section):
    """Colours of the output, adjusted after painting."""

    preserve: bool = _setting(
        False,
        "--preserve-color",
        "keep the source's colours, and take only light and dark from the painting",
        repaints=False,
    )
    strength: float = _setting(
        1.0,
        "--strength",
        "share of the painting in the output: 0 is the source",
        repaints=False,
        ge=0,
        le=1,
    )


class EncodeSettings(_Section):
    """Encoding of the output."""

    codec: str | None = _setting(
        None,
        "--codec",
        "video encoder, any that PyAV has (default: by the extension of the output)",
        repaints=False,
    )
    crf: float | None = _setting(
        None,
        "--crf",
        "constant quality, lower is better (default: by codec)",
        repaints=False,
        ge=0,
    )
    pix_fmt: str | None = _setting(
        None,
        "--pix-fmt",
        "pixel format, such as yuv420p or yuv444p10le (default: by codec)",
        repaints=False,
    )


class RunSettings(_Section):
    """Part of the input to paint, size, and device."""

    size: int | None = _setting(
        None,
        "--size",
        "longest side of the output in pixels (default: the input's)",
        ge=16,
    )
    paint_size: int = _setting(
        384,
        "--paint-size",
        "longest side in pixels for painting large forms: smaller is faster, with larger strokes",
        ge=32,
        le=4096,
    )
    start: Moment | None = _setting(
        None,
        "--start",
        "where to start: seconds, [HH:]MM:SS.mmm, or frames as 48f",
    )
    end: Moment | None = _setting(
        None,
        "--end",
        "where to stop, written the same way; that frame is left out",
    )
    fps: float | None = _setting(
        None,
        "--fps",
        "frame rate to paint at (default: as the input)",
        ge=0.001,
        le=1000,
    )
    weights: FilePath | None = _setting(
        None,
        "--weights",
        "file with VGG-19's weights (default: download them from Hugging Face, once)",
    )
    device: str = _setting(
        "auto",
        "--device",
        "auto, cpu, cuda, cuda:1, or mps",
        repaints=False,
    )
    seed: int = _setting(
        0,
        "--seed",
        "random seed for --init noise",
        ge=0,
        lt=2**63,
    )


# All of them --------------------------------------------------------------------------------------


class Settings(_Section):
    """All settings, with a section for each stage. Immutable; unknown keys are refused."""

    style: StyleSettings = StyleSettings()
    content: ContentSettings = ContentSettings()
    mask: MaskSettings = MaskSettings()
    temporal: TemporalSettings = TemporalSettings()
    flow: FlowSettings = FlowSettings()
    optimize: OptimizeSettings = OptimizeSettings()
    color: ColorSettings = ColorSettings()
    encode: EncodeSettings = EncodeSettings()
    run: RunSettings = RunSettings()

    @classmethod
    def from_mapping(cls, *layers: Mapping[str, Mapping[str, Any]]) -> Self:
        """Makes settings from nested values: `{"style": {"scale": 2}}`.

        Of several `layers`, later ones win. What none of them has gets its default.

        Raises:
            UsageError: an unknown section or key, or a value outside its limits.
        """
        merged: dict[str, Mapping[str, Any]] = {}
        for layer in layers:
            for section, values in layer.items():
                before = merged.get(section)
                merged[section] = {**before, **values} if before else values
        try:
            return cls.model_validate(merged)
        except ValidationError as error:
            raise UsageError(_describe(error)) from None

    @classmethod
    def preset(cls, name: str, *changes: Mapping[str, Mapping[str, Any]]) -> Self:
        """Loads a preset (`draft`) or a settings file (`film.toml`), with some `changes`.

        For the errors, see `preset_values` and `from_mapping`.
        """
        return cls.from_mapping(preset_values(name), *changes)

    def shares(self, styles: int) -> tuple[float, ...]:
        """Returns the weight of each of so many `styles`. The weights sum to 1.

        Raises:
            UsageError: the number of weights or masks does not fit.
        """
        weights = self.style.blend or (1.0,) * styles
        masks = len(self.mask.paths)
        if len(weights) != styles or (styles and not sum(weights)):
            raise UsageError(
                f"style.blend: {len(weights)} weights for {styles} styles; "
                "give one for each, not all of them 0"
            )
        if masks and masks not in (styles, styles - 1):
            raise UsageError(
                f"mask.paths: {masks} masks do not fit {styles} styles; "
                "give one for each, or for all but the last, which gets the rest"
            )
        if masks and (self.style.blend or self.style.schedule):
            raise UsageError(
                "mask.paths cannot be used with style.blend or style.schedule; give one of them"
            )
        return tuple(weight / sum(weights) for weight in weights)

    def frame_values(self) -> dict[str, str]:
        """Returns name → value for every setting that affects the stylized frames."""
        return {row.name: str(row.value_in(self)) for row in flag_table() if row.repaints}


_ALLOWED = {
    "greater_than": "more than {gt:g}",
    "greater_than_equal": "{ge:g} or more",
    "less_than": "less than {lt:g}",
    "less_than_equal": "{le:g} or less",
    "literal_error": "{expected}",
    "int_parsing": "a whole number",
    "int_from_float": "a whole number",
    "float_parsing": "a number",
    "finite_number": "a number",
    "bool_parsing": "true or false",
    "tuple_type": "a list",
    "too_short": "a list that is not empty",
    "path_not_file": "the path of a file",
}
"""Mistakes, by pydantic's names, and what would be right."""


def _describe(error: ValidationError) -> str:
    """Describes the first mistake in a line: `run.size: has to be a whole number, not 'big'`."""
    first = error.errors()[0]
    name = ".".join(str(part) for part in first["loc"][:2])
    details = first.get("ctx", {})
    if first["type"] == "extra_forbidden":
        known = [row.name for row in flag_table()]
        near = difflib.get_close_matches(name, known, n=1, cutoff=0.0)
        return f"there is no {name}; did you mean {near[0]}?"
    if first["type"] == "value_error":
        return f"{name}: {details['error']}"
    allowed = _ALLOWED.get(first["type"], "of another type").format(**details)
    return f"{name}: has to be {allowed}, not {first['input']!r}"


@dataclass(frozen=True, slots=True)
class FlagInfo:
    """A command-line flag, derived from a field of the model."""

    section: str
    key: str
    annotation: Any
    default: Any
    flag: str
    text: str
    repaints: bool
    """Whether a change of it means painting again."""

    @property
    def name(self) -> str:
        """Its name in Python and in messages: `style.scale`."""
        return f"{self.section}.{self.key}"

    def value_in(self, settings: Settings) -> Any:
        """Returns the value that it has in some settings."""
        return getattr(getattr(settings, self.section), self.key)


def flag_table() -> list[FlagInfo]:
    """Returns the flags of all settings, in the model's order."""
    rows = []
    for section, values in Settings():
        for key, field in type(values).model_fields.items():
            extra: Any = field.json_schema_extra
            rows.append(FlagInfo(section, key, field.annotation, field.default, **extra))
    return rows


# Presets ------------------------------------------------------------------------------------------

_PRESETS = Path(__file__).parent / "configs"
if not _PRESETS.is_dir():  # a checkout
    _PRESETS = Path(__file__).parents[1] / "configs"


def presets() -> dict[str, str]:
    """Returns the names of the built-in presets, and what each is for."""
    paths = sorted(_PRESETS.glob("*.toml"))
    return {path.stem: _read_toml(path)["description"] for path in paths}


def preset_values(name: str) -> dict[str, Any]:
    """Reads the values of a preset (`draft`), or of a settings file (`film.toml`).

    Raises:
        UsageError: there is no such preset or file, or its settings are invalid.
    """
    path = _PRESETS / f"{name}.toml"
    if not path.is_file():
        path = Path(name)
    if not path.is_file():
        raise UsageError(f"{name}: is no preset and no file; presets are {', '.join(presets())}")
    values = _read_toml(path)
    values.pop("description", None)
    try:
        Settings.from_mapping(values)
    except UsageError as error:
        raise UsageError(f"{path}: {error}") from None
    return values


def _read_toml(path: Path) -> dict[str, Any]:
    data = path.read_bytes()
    try:
        return tomllib.loads(data.decode(json.detect_encoding(data)))  # Windows may write UTF-16
    except ValueError as error:
        raise UsageError(f"{path}: not a readable TOML file: {error}") from None
