"""Writes a copy of a settings file with the positions of a new edit, and with its comments."""

import json
import re
import tomllib
from contextlib import suppress
from itertools import count, pairwise
from pathlib import Path
from typing import Any

import tomlkit
from tomlkit.exceptions import TOMLKitError

from vidstyle.errors import UsageError
from vidstyle.paths import atomic_write, shorten_name
from vidstyle.pipeline.conform.positions import Moves

_ENTRY_START = re.compile(r"""\s*(\[\[\s*["']?shots["']?\s*\]\]|\{.*\}\s*,?\s*(#.*)?$)""")
"""Matches the heading of an entry, or an entry that is an inline table on a line of its own."""


def write_moved_file(file: Path, moves: Moves, old_name: str, new_name: str) -> Path:
    """Returns a settings file with the new positions, which lies beside `file` or is `file`.

    No file is replaced: one that has the name already, but other content, is passed over.

    Raises:
        UsageError: the file's layout does not allow the change.
    """
    data = file.read_bytes()
    text = data.decode(json.detect_encoding(data))
    values = tomllib.loads(text)
    if not (values.get("shots") or values.get("cuts")):
        return file
    moves.apply(values)
    moved = None
    with suppress(TOMLKitError, ValueError, KeyError):
        moved = _move_positions(text.replace("\r\n", "\n").removesuffix("\n") + "\n", moves)
        moved = moved if _describe(tomllib.loads(moved)) == _describe(values) else None
    if moved is None:
        raise UsageError(
            f"--conform: cannot move the positions in {file}; "
            "put its [[shots]] last, without any other table among them"
        )
    data = moved.replace("\n", "\r\n" if "\r\n" in text else "\n").encode()
    stem = shorten_name(f"{file.stem.removesuffix(f'.{old_name}')}.{new_name}")
    names = (f"{stem}{f'-{number}' * (number > 1)}{file.suffix}" for number in count(1))
    paths = map(file.with_name, names)
    target = next(x for x in paths if not x.exists() or (x.is_file() and x.read_bytes() == data))
    if not target.exists():
        with atomic_write(target) as temporary:
            temporary.write_bytes(data)
    return target


def _describe(values: dict[str, Any]) -> str:
    return json.dumps({"shots": []} | values, sort_keys=True, default=str)


def _move_positions(text: str, moves: Moves) -> str:
    """Returns a TOML text in which each entry, with its comments, stands once per new position."""
    lines = re.findall(r".*\n", text)
    headings = [number for number, line in enumerate(lines) if _ENTRY_START.match(line)]
    document = tomlkit.parse(text)
    entries = document.get("shots", [])
    if len(headings) != len(entries) or not entries:  # entries share lines, or span them
        moves.apply(document)
        return document.as_string()

    # tomlkit gives the comments above an entry to the entry before, so the text is cut instead.
    starts = [_find_comments(lines, heading) for heading in headings]
    is_inline = lines[headings[0]].lstrip().startswith("{")
    stop = headings[-1] + 1 if is_inline else len(lines)
    blocks = []
    for first, last in pairwise([*starts, stop]):
        block = "".join(lines[first:last])
        if is_inline:
            block = re.sub(r"(?m)^(\s*\{.*\})(?=[ \t]*(#.*)?$)", r"\1,", block)
        before, after = ("shots = [\n", "]") if is_inline else ("", "")
        part: Any = tomlkit.parse(before + block + after)
        for position in moves.list_positions(part["shots"][0]):
            part["shots"][0]["at"] = position
            blocks.append(part.as_string().removeprefix(before).removesuffix(after))
    document = tomlkit.parse("".join([*lines[: starts[0]], *blocks, *lines[stop:]]))
    if moves.changes_cuts(tomllib.loads(text)):
        if "cuts" not in document:
            return tomlkit.dumps({"cuts": moves.cuts}) + document.as_string()
        document["cuts"] = moves.cuts
    return document.as_string()


def _find_comments(lines: list[str], heading: int) -> int:
    """Returns the first line of the comments above a heading that belong to its entry.

    Skips comments that follow the previous entry and end with a blank line, and settings that are
    commented out.
    """
    first = heading
    while first and re.match(r"\s*(#(?!\s*\w+\s*=)|$)", lines[first - 1]):
        first -= 1
    return next((number for number in range(first, heading) if lines[number].isspace()), first)
