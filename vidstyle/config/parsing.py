"""Parses and validates the values of settings, from keywords or from a settings file."""

from __future__ import annotations

import difflib
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from pydantic import (
    ValidationError,
)

from vidstyle.config.fields import FlagInfo, to_flag
from vidstyle.config.loading import describe_error, preset_values
from vidstyle.config.sections import FLAG_TABLE, Schema
from vidstyle.errors import UsageError
from vidstyle.paths import is_path

RENAMED_SETTINGS = {"first_iterations": "iterations", "weights": "model", "settings": "preset"}
"""Keyword before 1.0 → its successor, where the most similar keyword would be a wrong hint."""
_JOB_KEYWORDS = ("preset", "overwrite", "fresh", "keep_workspace", "progress", "workers")
"""Keywords of `stylize` that are no settings, but are suggested for a misspelt keyword too."""


def check_keyword(keyword: str) -> None:
    """Raises UsageError, with the most similar keyword, if `keyword` names no setting."""
    if keyword in _JOB_KEYWORDS:
        raise UsageError(f"{keyword} is no setting; only the command and `stylize` take it")
    if keyword not in FLAG_TABLE:
        closest = difflib.get_close_matches(keyword, [*FLAG_TABLE, *_JOB_KEYWORDS], cutoff=0)[0]
        closest = RENAMED_SETTINGS.get(keyword, closest)
        raise UsageError(f"unknown setting {keyword}; did you mean {closest}?")


def _check_no_boolean(info: FlagInfo, value: object, name: str) -> None:
    """Raises UsageError for true or false in place of a number, which pydantic reads as 1 or 0."""
    items = value if isinstance(value, list | tuple) else [value]
    is_switch = isinstance(info.default, bool) or info.has_bare_flag
    if not is_switch and any(isinstance(item, bool) for item in items):
        raise UsageError(f"{name}: takes a value, not true or false")


def parse_values(keywords: Mapping[str, Any], directory: Path | None = None) -> dict[str, Any]:
    """Parses and validates the values of settings, and returns the values by keyword.

    Args:
        directory: the directory of the settings file that has the values, if any. Paths are then
            relative to the directory, and errors name keys instead of flags.

    Raises:
        UsageError: a keyword is unknown, or a value is invalid.
    """
    values = dict(keywords)
    torch = sys.modules.get("torch")  # importing torch would take seconds
    for keyword, value in keywords.items():
        if directory and isinstance(value, dict):
            raise UsageError(
                f"[{keyword}]: keys have no sections; write them as in style_scale = 2"
            )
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


def read_settings_file(file: Path) -> dict[str, Any]:
    """Returns the parsed values of a preset or a settings file. Raises UsageError if invalid."""
    values = preset_values(file)
    try:
        return parse_values(values, file.absolute().parent)
    except UsageError as error:
        raise UsageError(f"{file}: {error}") from None
