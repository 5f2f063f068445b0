"""Reads presets and settings files, and describes invalid values in one line."""

from __future__ import annotations

import json
import tomllib
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from vidstyle.errors import UsageError
from vidstyle.paths import PathLike, expand_path, to_path

Presets = PathLike | Sequence[PathLike] | None
"""The name of a preset or the path of a settings file, or a list of those to apply in order."""

_PRESET_DIRECTORY = Path(__file__).parents[1] / "configs"
"""Directory of the built-in presets, with one TOML file per preset."""
if not _PRESET_DIRECTORY.is_dir():  # a source checkout rather than an installed wheel
    _PRESET_DIRECTORY = Path(__file__).parents[2] / "configs"


def presets() -> list[str]:
    """Returns the names of the built-in presets."""
    return [path.stem for path in sorted(_PRESET_DIRECTORY.glob("[!.]*.toml"))]


def preset_file(name: PathLike) -> Path:
    """Returns the TOML file for a preset's name (`draft`) or a file's path (`custom.toml`).

    Raises:
        UsageError: there is no such preset or file.
    """
    path = to_path(name, "--preset")
    if expand_path(name) in presets():  # `./draft` is a file
        return _PRESET_DIRECTORY / f"{path}.toml"
    if not path.is_file():
        raise UsageError(f"{path}: no such preset or file; choose from {', '.join(presets())}")
    return path


def is_built_in(file: Path) -> bool:
    """Returns whether a result of `preset_file` is one of vidstyle's presets, not a user's file."""
    return file.parent == _PRESET_DIRECTORY


def preset_values(file: Path) -> dict[str, Any]:
    """Reads a preset or a settings file as unvalidated `{keyword: value}`."""
    try:
        data = file.read_bytes()
        values = tomllib.loads(data.decode(json.detect_encoding(data)))  # Windows may write UTF-16
        repr(values)  # raises for an integer that is too long for an error message
        values.pop("description", None)
        return values
    except OSError as error:
        raise UsageError(f"cannot read {file}: {error.strerror}; choose another file") from None
    except (ValueError, RecursionError) as error:
        raise UsageError(f"{file}: invalid TOML: {error}") from None


_REQUIREMENTS = {
    "greater_than_equal": "at least {ge:g}",
    "less_than": "less than {lt:g}",
    "less_than_equal": "at most {le:g}",
    "literal_error": "{expected}",
    "int_parsing": "an integer",
    "int_from_float": "an integer",
    "int_type": "an integer",
    "string_type": "a string",
    "float_parsing": "a number",
    "finite_number": "a finite number",
    "bool_parsing": "true or false",
    "tuple_type": "a list",
    "too_short": "a non-empty list",
}
"""Pydantic error type → phrase that completes "must be …" in an error message."""


def describe_error(error: ValidationError, spell: Callable[[str], str]) -> str:
    """Describes the first validation error: `--size: must be an integer, not 'big'`.

    Args:
        spell: a function that turns a setting's keyword into the name that the message uses.
    """
    first = error.errors()[0]
    name = spell(str(first["loc"][0]))
    context = first.get("ctx", {})
    if first["type"] == "value_error":
        return f"{name}: {context['error']}"
    requirement = _REQUIREMENTS.get(first["type"], "of another type").format(**context)
    value = first["input"]
    given = type(value).__name__ if "\n" in repr(value) else repr(value)  # such as an array
    return f"{name}: must be {requirement}, not {given}"
