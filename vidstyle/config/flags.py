"""Conversion between settings and command-line flags."""

from __future__ import annotations

import argparse
import shlex
import subprocess
import sys
from collections.abc import Container, Sequence
from itertools import pairwise
from pathlib import Path
from typing import Any

from vidstyle.config.settings import FlagInfo, Settings, flag_table


def add_setting_flags(
    parser: argparse.ArgumentParser, visible: Container[str] | None = None
) -> None:
    """Adds a flag for every setting, and a negation such as `--no-loop` for boolean settings.

    Values are left as strings, for `Settings` to parse and validate.

    Args:
        visible: the flags that the help lists. By default, the help lists every flag.
    """
    for info in flag_table():
        text = info.help if visible is None or info.flag in visible else argparse.SUPPRESS
        parser.add_argument(info.flag, help=text, **_argparse_options(info))


def _argparse_options(info: FlagInfo) -> dict[str, Any]:
    """Returns the keyword arguments of `add_argument` for a setting's flag."""
    if info.annotation is bool:
        return {"action": argparse.BooleanOptionalAction}
    if info.keyword == "keyframes":  # one value per flag, so that a positional STYLE can follow
        return {"action": "append", "metavar": "PATH"}
    if info.keyword == "select":
        return {"action": "append", "metavar": "NAME|X,Y"}
    if info.keyword == "preserve_color":  # `expand_bare_flags` supplies a missing amount
        return {"metavar": "AMOUNT", "nargs": "?"}
    if info.keyword == "workspace":
        return {"metavar": "DIR"}
    if "tuple" in str(info.annotation):
        return {"action": "extend", "metavar": info.keyword.split("_")[-1].upper(), "nargs": "+"}
    return {"metavar": info.keyword.split("_")[-1].upper()}


def expand_bare_flags(argv: Sequence[str]) -> list[str]:
    """Returns `argv` with each `--preserve-color` that lacks a number set to the amount 1.

    With argparse's `const`, a path after the flag would be taken for the amount.
    """
    return [
        f"{word}=1" if word == "--preserve-color" and not _is_number(following) else word
        for word, following in pairwise([*argv, ""])
    ]


def _is_number(word: str) -> bool:
    try:
        float(word)
    except ValueError:
        return False
    return True


def flag_values(arguments: argparse.Namespace) -> dict[str, Any]:
    """Returns the settings that were given as flags, as unvalidated keywords."""
    values = {info.keyword: getattr(arguments, info.keyword) for info in flag_table()}
    return {keyword: value for keyword, value in values.items() if value is not None}


def format_command(
    source: Path, styles: Sequence[Path], output: Path, settings: Settings, preset: str = "balanced"
) -> str:
    """Returns the `vidstyle` command line that runs a job, quoted for the system's shell.

    The command omits the directory of `source` and all settings that have their value in `preset`.
    """
    words = ["vidstyle", source.name, *map(str, styles), "-o", str(output)]
    base = Settings.load(preset)
    if base != Settings():
        words += ["--preset", preset]
    for info in flag_table():
        value = info.value_in(settings)
        if value == info.value_in(base):
            continue
        if isinstance(value, bool):
            words.append(info.flag if value else info.flag.replace("--", "--no-", 1))
        else:
            for item in value if isinstance(value, tuple) else [value]:
                words += [info.flag, str(item)]
    if sys.platform == "win32":
        return subprocess.list2cmdline(words)
    return shlex.join(words)
