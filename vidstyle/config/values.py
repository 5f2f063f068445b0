"""The types of the settings' values, and how they are parsed from strings."""

import dataclasses
import os
import re
from contextlib import suppress
from dataclasses import dataclass
from fractions import Fraction
from pathlib import Path
from typing import Annotated, Any, Literal, Self

from pydantic import AfterValidator, BeforeValidator, Field, PlainValidator, ValidationInfo

from vidstyle.config.object_names import parse_class_name
from vidstyle.paths import expand_path, is_path, resolve_missing_parents

_VGG19_BLOCK_DEPTHS = 2, 2, 4, 4, 4
"""Number of convolutions in each block of VGG-19. VGG-16 has at most three."""
VGG_LAYERS = tuple(
    f"relu{block}_{layer}"
    for block, depth in enumerate(_VGG19_BLOCK_DEPTHS, 1)
    for layer in range(1, depth + 1)
)
"""Names of all VGG layers that a loss can use, from `relu1_1` to `relu5_4`."""
FLOW_ESTIMATORS = ("farneback", "raft", "none")
"""Names of the optical flow estimators. Any other `--flow` is a directory of .flo files."""
MODELS = ("vgg16", "vgg19", "prefer-vgg19")
"""Names of the networks that are downloaded. Any other `--model` is a file."""
INITS = ("content", "noise", "style")
"""Names of the starting points of the optimisation. Any other `--init` is an image file."""
NO_STYLE = "none"
"""The word that shows the footage as filmed, in place of a style in a schedule or a shot."""
_PATH_ALTERNATIVES = {
    "flow": FLOW_ESTIMATORS,
    "model": MODELS,
    "init": INITS,
    "style_schedule": (NO_STYLE,),
}
"""Keyword → the words that the setting takes in place of a path."""


@dataclass(frozen=True, slots=True)
class Position:
    """An offset from the start of a video, in either seconds or frames."""

    seconds: Fraction = Fraction(0)
    """Offset in seconds. Applies only if `frames` is None."""
    frames: int | None = None
    """Offset in frames, or None if the offset is in seconds."""

    @classmethod
    def parse(cls, value: object) -> Self:
        """Parses seconds (`12.5`, `12.5s`), `[HH:]MM:SS.mmm` or `48f`, or raises ValueError."""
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
        return f"{float(self.seconds):.10f}".rstrip("0").rstrip(".")  # `parse` reads no exponent


@dataclass(frozen=True, slots=True)
class Pixel:
    """Pixel coordinates in a frame, counted from the top left corner."""

    x: int
    y: int

    @classmethod
    def parse(cls, value: object) -> Self | str:
        """Parses a value of `--select`: X,Y as a string or a pair of integers, or a class name."""
        text = ",".join(map(str, value)) if isinstance(value, tuple | list) else str(value)
        match = re.fullmatch(r"([0-9]{1,9}), *([0-9]{1,9})", text)
        return cls(int(match[1]), int(match[2])) if match else parse_class_name(text)

    def __str__(self) -> str:
        return f"{self.x},{self.y}"


@dataclass(frozen=True, slots=True)
class ShotEntry:
    """One table of the setting `shots`: how the look of one shot differs from the job's."""

    at: Position
    """Any position in the shot."""
    styles: tuple[Path, ...] | None
    """The shot's style images, or None for the job's styles."""
    values: tuple[tuple[str, Any], ...]
    """The keyword and the parsed value of each setting that differs, including a preset's."""
    files: tuple[Path, ...] = dataclasses.field(default=(), compare=False, repr=False)
    """The presets and settings files that the values were read from."""
    rank: int = dataclasses.field(default=0, repr=False)
    """The position of the entry's settings file. In one shot, the highest rank wins."""


_SCHEDULE_ENTRY = re.compile(r"\s*(?P<time>[0-9][0-9:.]*[sf]?)\s*:\s*(?P<path>\S.*?)\s*")
"""Matches one `TIME: IMAGE` entry of `--style-schedule`."""
_SCHEDULE_SEPARATOR = re.compile(r",(?=\s*[0-9][0-9:.]*[sf]?\s*:)")
"""Matches a comma before a `TIME:` in `--style-schedule`. Other commas belong to a file name."""


def schedule_entries(text: str | None) -> list[tuple[Position, str]]:
    """Parses `0s: a.jpg, 3s: b.jpg` into the start time and path of each style. None has no styles.

    Raises:
        ValueError: the syntax is invalid, or the first time is not 0.
    """
    if text is None:
        return []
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


def check_schedule(text: str, field: ValidationInfo) -> str:
    """Returns a schedule with its paths located. Raises ValueError if the syntax is invalid."""
    entries = schedule_entries(text)
    return ", ".join(f"{time}: {_locate_path(name, field)}" for time, name in entries)


def check_flow(name: str) -> str:
    """Returns a value of `--flow`. Raises ValueError unless it names an estimator or .flo files."""
    if name not in FLOW_ESTIMATORS and not any(Path(name).glob("backward_*.flo")):
        raise ValueError(
            f"{name!r} is neither a flow estimator nor a directory of .flo files; "
            "use farneback, raft, none or a directory with backward_2_1.flo, forward_1_2.flo, …"
        )
    return name


def check_model(name: str) -> str:
    """Returns a value of `--model`. Raises ValueError unless it names a model or a file."""
    if name not in MODELS and not os.path.isfile(name):
        raise ValueError(
            f"{name!r} is neither a model nor a file; use {', '.join(MODELS)} or a file"
        )
    return name


def _check_path(path: Path) -> Path:
    with suppress(OSError):  # the path need not exist
        os.stat(path)  # raises ValueError for characters that no file name can have
    return resolve_missing_parents(path)


def _locate_path(value: object, field: Any) -> object:
    """Expands `~` in a path, and joins the path to the directory of its settings file, if any."""
    if not is_path(value) or value in _PATH_ALTERNATIVES.get(field.field_name, ()):
        return value
    return os.path.join(field.context or "", expand_path(value))


def _parse_cut(value: object) -> Position | str:
    return "none" if value == "none" else Position.parse(value)


def _parse_layer(value: object) -> str:
    """Turns a paper's "conv4_2" into "relu4_2". The papers, too, mean the rectified activations."""
    name = str(value).replace("conv", "relu")
    if name not in VGG_LAYERS:
        raise ValueError(f"must be {', '.join(map(repr, VGG_LAYERS))}, not {str(value)!r}")
    return name


# With `type` statements, these aliases would hide their constraints from the fields' metadata.
NewPath = Annotated[Path, BeforeValidator(_locate_path), AfterValidator(_check_path)]
"""A valid path that need not exist yet, with `~` expanded."""
PathText = Annotated[str, BeforeValidator(_locate_path)]
"""A string that may be a path, with `~` expanded."""
Layers = Annotated[tuple[Annotated[str, PlainValidator(_parse_layer)], ...], Field(min_length=1)]
"""The names of one or more VGG layers, which may be given as in the papers."""
Timestamp = Annotated[Position, PlainValidator(Position.parse)]
"""An offset into a video, parsed from seconds, `[HH:]MM:SS.mmm` or a frame number (`48f`)."""
Cut = Annotated[Position | Literal["none"], PlainValidator(_parse_cut)]
"""The start of a new shot, or `none`, which turns cut detection off."""
Weight = Annotated[float, Field(ge=0)]
"""A non-negative weight of a loss term or a style."""
Amount = Annotated[float, Field(ge=0, le=1)]
"""A fraction from 0 to 1."""
