"""Parses and validates the values of settings, from keywords or from a settings file."""

import difflib
import os
import sys
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from vidstyle.config.fields import FlagInfo, to_flag
from vidstyle.config.loading import describe_error, is_built_in, preset_file, preset_values, presets
from vidstyle.config.sections import FLAG_TABLE, Schema
from vidstyle.config.values import NO_STYLE, Position, ShotEntry
from vidstyle.errors import UsageError
from vidstyle.paths import expand_path, is_path

_JOB_KEYWORDS = ("preset", "overwrite", "fresh", "keep_workspace", "progress", "workers")
"""Keywords of `stylize` that are not settings. A misspelt keyword can mean one of them too."""


def check_keyword(keyword: str) -> None:
    """Raises UsageError, with the most similar keyword, if `keyword` names no setting."""
    if keyword in _JOB_KEYWORDS:
        raise UsageError(f"{keyword} is no setting; only the command and `stylize` take it")
    if keyword not in FLAG_TABLE:
        closest = difflib.get_close_matches(keyword, [*FLAG_TABLE, *_JOB_KEYWORDS], cutoff=0)[0]
        raise UsageError(f"unknown setting {keyword}; did you mean {closest}?")


def _check_no_boolean(info: FlagInfo, value: object, name: str) -> None:
    """Raises UsageError for true or false in place of a number, which pydantic reads as 1 or 0."""
    items = value if isinstance(value, list | tuple) else [value]
    is_switch = isinstance(info.default, bool) or info.has_bare_flag
    if not is_switch and any(isinstance(item, bool) for item in items):
        raise UsageError(f"{name}: takes a value, not true or false")


def parse_values(keywords: Mapping[str, Any], directory: Path | None = None) -> dict[str, Any]:
    """Returns the parsed values of settings by keyword. Raises UsageError if one is invalid.

    Args:
        directory: the directory of the settings file that has the values, if any. Paths are then
            relative to the directory, and errors name keys instead of flags.
    """
    values = dict(keywords)
    torch = sys.modules.get("torch")  # importing torch would take seconds
    for keyword, value in keywords.items():
        if keyword == "shots":
            values[keyword] = _parse_shots(value, directory)
            continue
        check_keyword(keyword)
        _check_no_boolean(FLAG_TABLE[keyword], value, keyword if directory else to_flag(keyword))
        if FLAG_TABLE[keyword].is_list and is_path(value):
            values[keyword] = [value]  # like a flag with one value
        elif isinstance(value, getattr(torch, "device", ())):
            values[keyword] = str(value)
    try:
        settings = Schema.model_validate(values, context=directory)
    except ValidationError as error:
        raise UsageError(describe_error(error, str if directory else to_flag)) from None
    return {keyword: getattr(settings, keyword) for keyword in values}


def _parse_shots(tables: Any, directory: Path | None) -> list[ShotEntry]:
    """Parses the value of `shots`. Paths are relative to `directory`, as in `parse_values`."""
    tables = [] if tables is None else tables
    if not (isinstance(tables, list | tuple) and all(isinstance(t, Mapping) for t in tables)):
        form = "start each shot with [[shots]]" if directory else "pass a list of dictionaries"
        raise UsageError(f"shots: {form}")
    entries = []
    for number, table in enumerate(tables, 1):
        try:
            entries.append(_parse_shot(dict(table), directory))
        except UsageError as error:
            raise UsageError(f"shots, entry {number}: {error}") from None
    return entries


def _parse_shot(table: dict[str, Any], directory: Path | None) -> ShotEntry:
    """Parses one table of `shots`, and removes `at`, `style` and `preset` from the table."""

    def pop_paths(key: str) -> list[str]:
        value = table.pop(key, [])
        names = value if isinstance(value, list | tuple) else [value]
        if not all(map(is_path, names)):
            raise UsageError(f"{key}: must be a path, or a list of paths")
        return [*map(expand_path, names)]

    if "at" not in table:
        raise UsageError('has no `at`; name any position in the shot, such as at = "0:12"')
    try:
        at = Position.parse(table.pop("at"))
    except ValueError as error:
        raise UsageError(f"at: {error}") from None
    styles = None
    values: dict[str, Any] = {}
    if "style" in table:
        names = pop_paths("style")
        if names == [NO_STYLE]:
            names, values["style_schedule"] = [], f"0: {NO_STYLE}"
        elif NO_STYLE in names:
            raise UsageError(f"style: {NO_STYLE} cannot be blended; lower strength instead")
        styles = tuple(Path(directory or "", name) for name in names)
    files = [
        preset_file(name if name in presets() else os.path.join(directory or "", name))
        for name in pop_paths("preset")
    ]
    for file in files:
        values |= read_settings_file(file, is_for_shot=True)
    _check_look(table)
    values |= parse_values(table, directory)
    return ShotEntry(at, styles, tuple(values.items()), tuple(file.absolute() for file in files))


def _check_look(keywords: Iterable[str]) -> None:
    """Raises UsageError unless each keyword names a setting that a single shot can have."""
    for keyword in map(str, keywords):
        if keyword not in FLAG_TABLE and difflib.get_close_matches(keyword, ["style"], cutoff=0.8):
            raise UsageError(f"unknown setting {keyword}; did you mean style?")
        check_keyword(keyword)
        if not FLAG_TABLE[keyword].is_look:
            raise UsageError(f"{keyword}: applies to the whole file; set it outside of shots")


def read_settings_file(file: Path, is_for_shot: bool = False) -> dict[str, Any]:
    """Returns the parsed values of a preset or a settings file. Raises UsageError if invalid.

    Args:
        is_for_shot: whether the file may have only settings of the look. In a built-in preset,
            other settings, such as the render size, are skipped instead of refused.
    """
    values = preset_values(file)
    if is_for_shot and is_built_in(file):
        values = {key: value for key, value in values.items() if FLAG_TABLE[key].is_look}
    try:
        _check_look(values if is_for_shot else ())
        return parse_values(values, file.absolute().parent)
    except UsageError as error:
        raise UsageError(f"{file}: {error}") from None
