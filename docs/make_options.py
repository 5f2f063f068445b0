"""Generates `options.md` and a list in `stability.md`: `python docs/make_options.py`."""

import re
import tomllib
from pathlib import Path
from typing import Any

from vidstyle.config.flags import describe_flag
from vidstyle.config.loading import preset_file, presets
from vidstyle.config.sections import FLAG_TABLE

HEADER = """\
# Options

Each flag below is also a keyword in Python, and a key in the TOML files that `--config FILE` reads:
`--style-scale 2` is `style_scale=2`, or the line `style_scale = 2`. A path in such a file is
relative to the file. Flags override `--config`, which overrides `--preset`, which overrides the
defaults. Repeated presets apply in order: `--preset draft --preset bold` is a bold draft.
Every boolean setting has a negation: `--no-loop` turns off `loop = true` from a preset or a file.
For the flags that are not settings, such as `--batch`, `--format` and `--workers`, run
`vidstyle --help-all`.
`--preview` compares presets, or [a directory of styles](presets.md#choosing-a-style), on one frame.
A flag that cannot act, such as `--loop` for a photo, gets a warning; a value from a preset or a
file does not. A setting that is marked as not [stable](stability.md) can change in any release.
"""


def page() -> str:
    """Returns the page as Markdown."""
    lines = [HEADER]
    section = ""
    for info in FLAG_TABLE.values():
        if info.section != section:
            section = info.section
            summary = section.__doc__
            lines += [
                f"## {section.__name__.removesuffix('Settings').lower()}",
                "",
                f"{summary}",
                "",
            ]
            lines += ["| flag | default | description |", "|---|---|---|"]
        default = format_default(info.default)
        name = info.flag if info.has_flag else info.keyword
        lines.append(f"| `{name}` | {default} | {describe_flag(info)} |")
    lines += ["## Presets", "", "| preset | description |", "|---|---|"]
    for name in presets():
        description = tomllib.loads(preset_file(name).read_text("utf-8"))["description"]
        lines.append(f"| `{name}` | {description} |")
    return "\n".join(lines).replace("|\n## ", "|\n\n## ") + "\n"


def update_stability(text: str) -> str:
    """Returns the text of `stability.md` with the current list of flags that are not stable."""
    flags = ", ".join(f"`{info.flag}`" for info in FLAG_TABLE.values() if not info.is_stable)
    return re.sub(r"(tune the optimiser:\*\*).*", rf"\1 {flags}.", text)


def format_default(default: Any) -> str:
    """Formats a default value for a table cell."""
    if default in (None, ()):
        return ""
    if isinstance(default, bool):
        return "on" if default else "off"
    if isinstance(default, tuple):
        return f"`{' '.join(map(str, default))}`"
    return f"`{default}`"


if __name__ == "__main__":
    Path(__file__).with_name("options.md").write_text(page(), encoding="utf-8", newline="\n")
    stability = Path(__file__).with_name("stability.md")
    stability.write_text(update_stability(stability.read_text("utf-8")), "utf-8", newline="\n")
