"""Conversion between settings and command-line flags."""

import argparse
import os
import re
import shlex
import sys
from collections.abc import Container, Mapping, Sequence
from itertools import groupby, pairwise
from pathlib import Path
from typing import Any

from vidstyle.config.fields import FlagInfo
from vidstyle.config.sections import FLAG_TABLE
from vidstyle.config.settings import Settings
from vidstyle.paths import PathLike

_PLAIN_WORD = re.compile(r"[\w.:/\\+-]+")
"""Matches a word that neither cmd nor PowerShell interprets."""


def list_flags() -> list[FlagInfo]:
    """Returns the settings that the command has a flag for."""
    return [info for info in FLAG_TABLE.values() if info.has_flag]


def add_setting_flags(parser: argparse.ArgumentParser, visible: Container[str] | None) -> None:
    """Adds a flag for every setting, and a negation such as `--no-loop` for boolean settings.

    Values are left as strings, for `Settings` to parse and validate.

    Args:
        visible: the flags that the help lists. With None, the help lists all, by section.
    """
    for section, infos in groupby(list_flags(), lambda info: info.section):
        group = parser if visible else parser.add_argument_group(description=section.__doc__)
        for info in infos:
            text = describe_flag(info) if not visible or info.flag in visible else argparse.SUPPRESS
            group.add_argument(info.flag, help=text, **_argparse_options(info))


def describe_flag(info: FlagInfo) -> str:
    """Returns the help text of a setting, with a mark if the setting is not stable."""
    return info.help if info.is_stable else f"{info.help} (not stable)"


def _argparse_options(info: FlagInfo) -> dict[str, Any]:
    """Returns the keyword arguments of `add_argument` for a setting's flag."""
    if isinstance(info.default, bool):
        return {"action": argparse.BooleanOptionalAction}
    if info.has_bare_flag:  # `expand_bare_flags` supplies a missing amount
        return {"metavar": "AMOUNT", "nargs": "?"}
    metavar = info.metavar or info.keyword.split("_")[-1].upper()
    if info.has_single_values:
        return {"action": "append", "metavar": metavar}
    if info.is_list:
        return {"action": "extend", "metavar": metavar, "nargs": "+"}
    return {"metavar": metavar}


def expand_bare_flags(argv: Sequence[str]) -> list[str]:
    """Returns `argv` with the amount 1 for each bare flag, such as `--preserve-color`.

    With argparse's `const`, a path after the flag would be taken for the amount.
    """
    flags = [info.flag for info in FLAG_TABLE.values() if info.has_bare_flag]
    return [
        f"{word}=1" if word in flags and not _is_number(following) else word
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
    values = vars(arguments)
    return {keyword: values[keyword] for keyword in FLAG_TABLE if values.get(keyword) is not None}


def format_command(
    source: Path, styles: Sequence[Path], output: Path, settings: Settings, preset: str = "balanced"
) -> str:
    """Returns the `vidstyle` command line that runs a job, quoted for the system's shell.

    The command omits the directory of `source` and all settings that have their value in `preset`.
    """
    inputs = map(format_path, [Path(source.name), *styles])
    words = ["vidstyle", *inputs, "-o", format_path(output)]
    base = Settings.load(preset)
    if base != Settings():
        words += ["--preset", preset]
    values = {info.keyword: getattr(settings, info.keyword) for info in list_flags()}
    changed = {key: value for key, value in values.items() if value != getattr(base, key)}
    return quote_words([*words, *format_flags(changed)])


def format_flags(keywords: Mapping[str, Any]) -> list[str]:
    """Returns the words of a command line that give settings these values."""
    words = []
    for keyword, value in keywords.items():
        flag = FLAG_TABLE[keyword].flag
        if isinstance(value, bool):
            words.append(flag if value else flag.replace("--", "--no-", 1))
        else:
            for item in value if isinstance(value, tuple | list) else [value]:
                words += [flag, format_path(str(item))]
    return words


def format_path(path: PathLike) -> str:
    """Returns a path as an argument that is taken for neither a flag nor a home directory."""
    name = os.fspath(path)
    return os.path.join(os.curdir, name) if name.startswith(("-", "~")) else name


def quote_words(words: Sequence[str]) -> str:
    """Joins words into a command for the system's shell, in which each word stays text."""
    if sys.platform != "win32":
        return shlex.join(words)
    # A name on Windows has no quotes. A backslash before the closing quote would escape the quote.
    quoted = (
        word if _PLAIN_WORD.fullmatch(word) else re.sub(r"(\\*)$", r'\1\1"', f'"{word}', count=1)
        for word in words
    )
    return " ".join(quoted)
