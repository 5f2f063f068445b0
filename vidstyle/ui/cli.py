"""The command `vidstyle`. Its flags are those of `vidstyle.settings`, and a few for the job."""

from __future__ import annotations

import argparse
import ctypes
import difflib
import os
import platform
import shlex
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import closing
from importlib.metadata import version
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vidstyle import __version__
from vidstyle.errors import UsageError, VidstyleError
from vidstyle.job.progress import Progress
from vidstyle.settings import FlagInfo, RunSettings, Settings, flag_table, preset_values, presets
from vidstyle.ui.console import (
    ProgressBar,
    duration,
    log_to_terminal,
    say,
    with_flags,
)

if TYPE_CHECKING:
    from vidstyle.job.job import Job

ABOUT = """\
Paints a film or a picture in the style of another picture.

  vidstyle clip.mp4 style.jpg --preview          preview one frame in several looks
  vidstyle clip.mp4 style.jpg -o painted.mp4     paint the film
  vidstyle photo.jpg style.jpg -o painted.png    paint a picture
  vidstyle studio clip.mp4                       try the settings in the browser"""
COMMON = ("--size", "--style-scale", "--style-weight", "--content-weight", "--start", "--end")
"""Settings in the short help. `--help-all` shows all of them."""
LOOKS = ("balanced", "bold", "broad-strokes", "mosaic", "own-colors")
"""What `--preview` shows, unless `--preset` names others."""


def build_parser(everything: bool = False) -> argparse.ArgumentParser:
    """Builds the parser. Its help shows `everything`, or only the most common flags."""
    parser = argparse.ArgumentParser(
        "vidstyle",
        usage="vidstyle INPUT STYLE [STYLE ...] -o OUTPUT [options]",
        description=ABOUT,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    add = parser.add_argument
    add("source", metavar="INPUT", type=Path, help="film, picture or folder of frames to paint")
    add("styles", metavar="STYLE", type=Path, nargs="*", help="picture to paint it like")
    add("-o", "--output", metavar="OUTPUT", help="file to write: .mp4, .png, …")
    add("-y", "--overwrite", action="store_true", help="replace OUTPUT if it exists")
    add("--preview", action="store_true", help="only paint one frame, in several looks")
    add("--compare", metavar="FILE", type=Path, help="also write source and painting side by side")
    add("--export-keys", metavar="FOLDER", type=Path, help="write some frames to paint by hand")
    add("--batch", action="store_true", help="paint everything in the folder INPUT")
    add("--preset", metavar="NAME", help=f"ready-made settings: {', '.join(presets())}")
    add("--config", metavar="FILE", help="your own settings, written like a preset")
    for row in flag_table():
        is_shown = everything or row.flag in COMMON
        text = row.text if is_shown else argparse.SUPPRESS
        add(row.flag, dest=row.flag, help=text, **_value(row))
    add("--fresh", action="store_true", help="start over, without the frames of an earlier run")
    add("--keep-workspace", action="store_true", help="keep the finished frames")
    add("--workers", metavar="N", type=int, help="paint N shots in parallel, with Ray")
    add("-q", "--quiet", action="store_true", help="print errors only")
    add("--help-all", action="store_true", help="show all settings")
    add("--version", action="version", version=_versions(), help="print what a bug report needs")
    return parser


def _value(row: FlagInfo) -> dict[str, Any]:
    """Returns how a flag takes its value. It stays text, which the settings parse and check."""
    if row.annotation is bool:
        return {"action": "store_true", "default": None}
    if row.key == "keys":  # a STYLE may follow
        return {"action": "append", "metavar": "FRAMES"}
    if "tuple" in str(row.annotation):
        return {"action": "extend", "metavar": row.key.upper(), "nargs": "+"}
    return {"metavar": row.key.upper()}


def _versions() -> str:
    python = f"Python {platform.python_version()}"
    return f"vidstyle {__version__}, torch {version('torch')}, {python}, {platform.platform()}"


def parse(words: Sequence[str]) -> argparse.Namespace:
    """Parses a command line, without the program's name. Values of settings stay text.

    Raises UsageError if there is no such flag.
    """
    parser = build_parser()
    arguments, unknown = parser.parse_known_intermixed_args(words)
    if unknown:
        flags = {_in_order(flag): flag for flag in parser._option_string_actions}
        near = difflib.get_close_matches(_in_order(unknown[0]), flags, cutoff=0)[0]
        raise UsageError(f"there is no {unknown[0]}; did you mean {flags[near]}? See --help-all")
    return arguments


def _in_order(flag: str) -> str:
    """Sorts the words of a flag, so that `--invert-mask` is like `--mask-invert`."""
    return "-".join(sorted(flag.split("-")))


def settings_of(arguments: argparse.Namespace, preset: str | None = None) -> Settings:
    """Combines the settings: defaults < preset < `--config` < flags."""
    layers = [preset_values(origin) for origin in (preset, arguments.config) if origin]
    for row in flag_table():
        value = vars(arguments)[row.flag]
        if value is not None:
            layers.append({row.section: {row.key: value}})
    return Settings.from_mapping(*layers)


def command_of(job: Job) -> str:
    """Returns the command that runs a job, for the user to copy into the system's shell."""
    words = ["vidstyle", job.source.name, *map(str, job.styles), "-o", str(job.output)]
    for row in flag_table():
        value = row.value_in(job.settings)
        if value is True:
            words.append(row.flag)
        elif value != row.default:
            values = value if isinstance(value, tuple) else [value]
            for one in values:
                words += [row.flag, str(one)]
    if sys.platform == "win32":
        return subprocess.list2cmdline(words)
    return shlex.join(words)


def main(argv: Sequence[str] | None = None) -> int:
    """Runs the command, and returns its exit code."""
    words = sys.argv[1:] if argv is None else list(argv)
    _tune()
    if not words or "--help-all" in words:
        build_parser(everything=bool(words)).print_help()
        return 0
    try:
        if words[0] == "studio":
            return studio(words[1:])
        arguments = parse(words)
        log_to_terminal(arguments.quiet)
        progress = Progress()
        if not arguments.quiet:
            progress = ProgressBar(every=0 if os.isatty(2) else 30)
        with closing(progress):
            done = run(arguments, progress)
    except KeyboardInterrupt:
        say("Stopped. To resume, run the same command, without --fresh.")
        return 130
    except VidstyleError as error:
        say(f"error: {with_flags(error)}")
        return error.exit_code
    if not arguments.quiet:
        print(done)
    return 0


def _tune() -> None:
    """Sets up torch and glibc, before torch is loaded."""
    os.environ.setdefault("OMP_WAIT_POLICY", "PASSIVE")  # idle threads sleep
    os.environ.setdefault("MKL_CBWR", "AUTO")  # the same results every time
    os.environ.setdefault("THP_MEM_ALLOC_ENABLE", "1")  # large pages are faster to get
    if sys.platform == "linux":
        for option in (-1, -3):  # M_TRIM_THRESHOLD, M_MMAP_THRESHOLD: keep freed memory
            ctypes.CDLL(None).mallopt(option, 1 << 30)


def run(arguments: argparse.Namespace, progress: Progress) -> str:
    """Does what the flags ask for, and returns what to tell the user."""
    if arguments.preview:
        return preview(arguments, progress)
    settings = settings_of(arguments, arguments.preset)
    if arguments.export_keys:
        return export_keys(arguments, settings)
    if arguments.output:
        return paint(arguments, settings, progress)
    if arguments.compare and arguments.styles:
        return compare(arguments, settings, arguments.styles[0], progress)
    raise UsageError("there is no output; write vidstyle clip.mp4 style.jpg -o painted.mp4")


def studio(words: Sequence[str]) -> int:
    """Runs `vidstyle studio` until Ctrl-C is pressed. `words` are what follows."""
    from vidstyle.media.images import picture_size
    from vidstyle.media.reader import open_source

    parser = argparse.ArgumentParser("vidstyle studio", description="Paints films in the browser.")
    parser.add_argument("film", metavar="INPUT", type=Path, nargs="?", help="film or picture")
    parser.add_argument("styles", metavar="STYLE", type=Path, nargs="*", help="your own styles")
    arguments = parser.parse_args(words)
    for path in filter(None, [arguments.film, *arguments.styles]):
        if not path.is_file():
            raise UsageError(f"{path}: no such file; check the name")
    if arguments.film:
        open_source(arguments.film, RunSettings())  # raises if it is no film or picture
    for style in arguments.styles:
        picture_size(style)  # raises if it is no picture
    if find_spec("gradio") is None:
        raise UsageError("the studio needs Gradio: pip install gradio")
    log_to_terminal()

    from vidstyle.ui.studio import main

    main(arguments.film, arguments.styles)
    return 0


def paint(arguments: argparse.Namespace, settings: Settings, progress: Progress) -> str:
    """Paints a film, a picture, or with `--batch` everything in a folder."""
    from vidstyle.job.batch import stylize_batch
    from vidstyle.job.pipeline import stylize
    from vidstyle.media.reader import open_source
    from vidstyle.media.writer import check_no_overlap, check_output

    if arguments.compare:  # now, not after hours of painting
        info = open_source(arguments.source, settings.run).info
        check_no_overlap(arguments.compare, [arguments.source, Path(arguments.output)])
        check_output(arguments.compare, settings.encode, arguments.overwrite, info)
    began = time.monotonic()
    work = stylize_batch if arguments.batch else stylize
    work(
        arguments.source,
        arguments.styles,
        arguments.output,
        settings,
        overwrite=arguments.overwrite,
        fresh=arguments.fresh,
        keep_workspace=arguments.keep_workspace,
        workers=arguments.workers,
        progress=progress,
    )
    done = f"Wrote {arguments.output} in {duration(time.monotonic() - began)}."
    if arguments.compare:
        done += " " + compare(arguments, settings, Path(arguments.output), progress)
    return done


def compare(
    arguments: argparse.Namespace, settings: Settings, painting: Path, progress: Progress
) -> str:
    """Writes source and painting side by side."""
    from vidstyle.ui.compare import compare

    both = arguments.compare
    compare(arguments.source, painting, both, settings, arguments.overwrite, progress)
    return f"The comparison is in {both}."


def preview(arguments: argparse.Namespace, progress: Progress) -> str:
    """Paints one frame with several presets, and arranges the paintings on a sheet."""
    from vidstyle.ui.preview import preview

    names = arguments.preset.split(",") if arguments.preset else LOOKS
    looks = {name: settings_of(arguments, name) for name in names}
    sheet = Path(arguments.output or f"{arguments.source.stem}.preview.png")
    overwrite = arguments.overwrite or not arguments.output
    preview(arguments.source, arguments.styles, looks, sheet, progress, overwrite)
    return f"Wrote {sheet}. To paint like one of them, replace --preview by --preset NAME -o FILE."


def export_keys(arguments: argparse.Namespace, settings: Settings) -> str:
    """Writes some frames to paint by hand."""
    from vidstyle.job.keys import export_keys

    folder = arguments.export_keys
    export_keys(arguments.source, folder, settings, arguments.overwrite)
    return f"Paint over one or more of the pictures in {folder}, then add --keys {folder}"
