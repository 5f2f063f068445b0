"""Reads presets and settings files, and describes invalid values in one line."""

import json
import re
import tomllib
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from vidstyle.errors import UsageError
from vidstyle.limits import MAX_NESTING, MAX_SETTINGS_BYTES
from vidstyle.paths import PathLike, expand_path, to_path

type Presets = PathLike | Sequence[PathLike] | None
"""The name of a preset or the path of a settings file, or a list of those to apply in order."""

_PRESET_DIRECTORY = Path(__file__).parents[1] / "configs"
"""Directory of the built-in presets, with one TOML file per preset."""
if not _PRESET_DIRECTORY.is_dir():  # a source checkout rather than an installed wheel
    _PRESET_DIRECTORY = Path(__file__).parents[2] / "configs"
_BACKSLASH_ADVICE = "put a Windows path in single quotes, as in 'C:\\clips\\mask.png'"
"""The advice for a path whose backslashes TOML has read as escapes."""
_DEEP_KEY = re.compile(rf"(\.[ \t]*+[\w\"'-]++[ \t]*+){{{MAX_NESTING}}}")
"""Matches a dotted key of TOML that has too many parts."""
_SCHEDULE_SPACE = re.compile(r"^\s++(?=\d)|(?<!\s)\s*+(,\s*|$)|\d[sf]?\s*+:\s*")
"""Matches the white space around the times and the entries of a style schedule."""


def presets() -> list[str]:
    """Returns the names of the built-in presets."""
    return [path.stem for path in sorted(_PRESET_DIRECTORY.glob("[!.]*.toml"))]


def preset_file(name: PathLike) -> Path:
    """Returns the TOML file for a preset's name (`draft`) or a file's path (`custom.toml`)."""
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
    too_deep = f"{file}: has over {MAX_NESTING} levels of nesting, which is the limit"
    text = ""
    try:
        if file.stat().st_size > MAX_SETTINGS_BYTES:
            limit = f"{MAX_SETTINGS_BYTES // 10**6} MB"
            raise UsageError(f"{file}: is over {limit}, which is the limit for a settings file")
        data = file.read_bytes()
        text = data.decode(json.detect_encoding(data))  # Windows may write UTF-16
        if _DEEP_KEY.search(text):  # the parser's time grows with the square of a key's length
            raise UsageError(too_deep)
        values = tomllib.loads(text)
        repr(values)  # raises for an integer that is too long for an error message
    except OSError as error:
        raise UsageError(f"cannot read {file}: {error.strerror}; choose another file") from None
    except RecursionError:
        raise UsageError(too_deep) from None
    except ValueError as error:
        advice = f"; {_BACKSLASH_ADVICE}" if re.search(r'"[^"\n]*\\', text) else ""
        raise UsageError(f"{file}: invalid TOML: {error}{advice}") from None
    values.pop("description", None)
    for depth, key, value in _walk_values(values):
        if depth > MAX_NESTING:
            raise UsageError(too_deep)
        # "C:\new\table.png" is valid TOML. Only a schedule's own lines may break and be indented.
        if isinstance(value, str) and re.search(r"[\x00-\x1f]", _SCHEDULE_SPACE.sub("", value)):
            raise UsageError(f"{file}: {key}: has a control character; {_BACKSLASH_ADVICE}")
    return values


def _walk_values(value: object, key: str = "", depth: int = 0) -> Iterator[tuple[int, str, object]]:
    """Yields (depth, innermost key, value) for a value of TOML, and for all values inside it."""
    yield depth, key, value
    if isinstance(value, dict):
        for name, item in value.items():
            yield from _walk_values(item, name, depth + 1)
    elif isinstance(value, list):
        for item in value:
            yield from _walk_values(item, key, depth + 1)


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
    """Describes the first error, with `spell(keyword)` as its name: `--size: must be …`."""
    first = error.errors()[0]
    name = spell(str(first["loc"][0]))
    context = first.get("ctx", {})
    if first["type"] == "value_error":
        return f"{name}: {context['error']}"
    requirement = _REQUIREMENTS.get(first["type"], "of another type").format(**context)
    value = first["input"]
    given = type(value).__name__ if "\n" in repr(value) else repr(value)  # such as an array
    return f"{name}: must be {requirement}, not {given}"
