"""Generates `docs/options.md` from the settings: `python docs/make_options.py`."""

from pathlib import Path
from typing import Any

from vidstyle.config.loading import presets
from vidstyle.config.settings import Settings, flag_table

HEADER = """\
# Options

Every flag below has a key in the TOML files that `--config FILE` reads: `--style-scale 2` is
`scale = 2` under `[style]`. In Python, it is the keyword `style_scale`, or `Settings.style.scale`.
Flags override `--config`, which overrides `--preset`, which overrides the defaults.
Every boolean setting has a negation: `--no-loop` turns off `loop = true` from a preset or a file.
For the flags that are not settings, such as `--batch` and `--workers`, run `vidstyle --help-all`.
`--preview` compares presets, or [a directory of styles](recipes.md#choosing-a-style), on one frame.
"""


def page() -> str:
    """Returns the page as Markdown."""
    lines = [HEADER]
    section = ""
    for info in flag_table():
        if info.section != section:
            section = info.section
            summary = type(getattr(Settings(), section)).__doc__
            lines += [f"## {section}", "", f"{summary}", ""]
            lines += ["| flag | key | default | description |", "|---|---|---|---|"]
        default = format_default(info.default)
        lines.append(f"| `{info.flag}` | `{info.key}` | {default} | {info.help} |")
    lines += ["## Presets", "", "| preset | description |", "|---|---|"]
    lines += [f"| `{name}` | {description} |" for name, description in presets().items()]
    return "\n".join(lines).replace("|\n## ", "|\n\n## ") + "\n"


def format_default(default: Any) -> str:
    """Formats a default value for a table cell."""
    if default in (None, ()):
        return ""
    if isinstance(default, bool):
        return "on" if default else "off"
    if isinstance(default, tuple):
        return f"`{' '.join(default)}`"
    return f"`{default}`"


if __name__ == "__main__":
    Path(__file__).with_name("options.md").write_text(page(), encoding="utf-8", newline="\n")
