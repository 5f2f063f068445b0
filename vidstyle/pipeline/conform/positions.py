"""Moves the positions in a job's settings, `shots` and `cuts`, from one edit to another."""

import json
from collections.abc import Mapping, MutableMapping
from itertools import count
from pathlib import Path
from typing import Any, NamedTuple

import tomlkit

from vidstyle.config.values import Position
from vidstyle.paths import atomic_write


class Moves(NamedTuple):
    """The positions in a new edit."""

    entries: Mapping[str, list[str]]
    """The `at` of an entry → a position in each shot that the entry's shot has become."""
    cuts: list[str]
    """The new value of `cuts`."""

    def apply(self, values: MutableMapping[str, Any]) -> None:
        """Replaces the positions in keywords, or in a TOML document, which keeps its comments."""
        entries = values.get("shots") or []
        if values.get("cuts") or (entries and self.cuts):
            values["cuts"] = self.cuts
        for number in reversed(range(len(entries))):
            entry = entries[number]
            positions = self.entries[str(Position.parse(entry["at"]))]
            if not positions:
                del entries[number]
                continue
            entry["at"] = positions[-1]
            for position in reversed(positions[:-1]):  # a table ends with the next one's heading
                entries.insert(number, {**entry, "at": position})

    def write_file(self, file: Path, old_name: str, new_name: str) -> Path:
        """Returns a settings file with the new positions, which lies beside `file` or is `file`.

        No file is replaced: one that has the name already, but other content, is passed over.
        """
        data = file.read_bytes()
        text = data.decode(json.detect_encoding(data))
        document = tomlkit.parse(text if text.endswith("\n") else text + "\n")
        if not (document.get("shots") or document.get("cuts")):
            return file
        self.apply(document)
        data = document.as_string().encode()
        stem = f"{file.stem.removesuffix(f'.{old_name}')}.{new_name}"
        names = (f"{stem}{f'-{number}' * (number > 1)}{file.suffix}" for number in count(1))
        paths = map(file.with_name, names)
        target = next(path for path in paths if not path.exists() or path.read_bytes() == data)
        if not target.exists():
            with atomic_write(target) as temporary:
                temporary.write_bytes(data)
        return target
