"""Saves the looks of a film as a settings file, and reads such a file without trusting it."""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path, PureWindowsPath
from typing import Any, NamedTuple

import tomlkit

from vidstyle.config.flags import format_path
from vidstyle.config.loading import preset_values
from vidstyle.config.parsing import parse_values
from vidstyle.config.settings import Settings
from vidstyle.config.shot_looks import choose_look
from vidstyle.errors import UsageError
from vidstyle.studio.equivalent_command import name_files
from vidstyle.studio.parameters import LOOK_KEYWORDS, WEIGHT_LIMITS, Parameters, Shot
from vidstyle.studio.selection import make_directory


class LoadedLooks(NamedTuple):
    """The contents of a settings file, as far as the page has controls for them."""

    fields: dict[str, Any]
    """New values of `Parameters`. The `looks` lack the styles, which may not be uploaded yet.
    A file without looks has no `looks`."""
    style_names: dict[Shot, list[str]]
    """The styles of each shot, as the file names them. No name may be opened as a path."""
    ignored: list[str]
    """The keys that the page has no control for."""


def write_looks(
    parameters: Parameters, upload_names: Mapping[Path, str], awaited: Mapping[Shot, list[str]]
) -> Path:
    """Writes the settings file that the equivalent command names, and returns the file's path.

    Args:
        awaited: the style names of each shot whose styles are not all uploaded yet.
    """
    parameters = replace(parameters, looks=set_styles(parameters.looks, awaited))
    names = name_files(parameters, upload_names)
    values = {keyword: getattr(parameters, keyword) for keyword in LOOK_KEYWORDS}
    entries = parameters.list_entries(lambda path: format_path(names.get(Path(path), path)))
    file = make_directory(parameters.source) / parameters.looks_name
    file.write_text(tomlkit.dumps(values | {"shots": entries}), "utf-8")
    return file


def read_looks(file: Path, parameters: Parameters) -> LoadedLooks:
    """Reads a settings file, and opens no other file. Raises UsageError if the file is invalid."""
    ignored: list[str] = []

    def keep_usable(table: Any, *others: str) -> Any:
        """Drops all other keys before parsing, which would look for the files that they name."""
        if not isinstance(table, dict):
            return table  # `parse_values` refuses it
        usable = {*LOOK_KEYWORDS, *others}
        weight, (lowest, highest) = table.get("style_weight"), WEIGHT_LIMITS
        if not (isinstance(weight, int | float) and lowest <= weight <= highest):
            usable.remove("style_weight")
        ignored.extend(key for key in table if key not in usable)
        return {key: value for key, value in table.items() if key in usable}

    values = keep_usable(preset_values(file), "shots")
    if isinstance(values.get("shots"), list):
        values["shots"] = [keep_usable(table, "at", "style") for table in values["shots"]]
    try:
        fields = parse_values(values, Path())
    except UsageError as error:
        raise UsageError(f"{file}: {error}") from None
    settings = Settings().override(shots=fields.pop("shots", ()))
    indices = parameters.source.locate_looks(settings.shots)
    looks, style_names = {}, {}
    for shot in parameters.shots:
        if look := choose_look(shot.frames, indices, settings):
            entry = settings.shots[look - 1]
            looks[shot] = {key: value for key, value in entry.values if key in LOOK_KEYWORDS}
            if entry.styles is not None:
                style_names[shot] = [*map(str, entry.styles)]
    if looks:
        fields["looks"] = looks
    return LoadedLooks(fields, style_names, [*dict.fromkeys(ignored)])


def set_styles(
    looks: Mapping[Shot, Mapping[str, Any]], styles: Mapping[Shot, list[str]]
) -> dict[Shot, Mapping[str, Any]]:
    """Returns a copy of `looks` in which the shots of `styles` have the given styles."""
    return {**looks} | {shot: {**looks.get(shot, {}), "styles": styles[shot]} for shot in styles}


def find_styles(
    names: Iterable[str], styles: Iterable[str], upload_names: Mapping[Path, str]
) -> dict[str, str]:
    """Matches names with styles by path, or else by file name. No two names share a style."""
    names, styles = dict.fromkeys(names), [*styles]
    found = {name: name for name in names if name in styles}
    by_name = {
        upload_names.get(Path(path), Path(path).name): path for path in styles if path not in found
    }
    for name in names:
        if name not in found and strip_directory(name) in by_name:
            found[name] = by_name.pop(strip_directory(name))
    return found


def strip_directory(name: str) -> str:
    """Returns the file name in a path from any system."""
    return PureWindowsPath(name).name
