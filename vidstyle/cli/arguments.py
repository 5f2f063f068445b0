"""Parses the command line. The flags of the settings come from `vidstyle.config.flags`."""

import argparse
import difflib
import os
import platform
import re
from collections.abc import Sequence
from functools import partial
from importlib.metadata import version
from typing import NoReturn

from vidstyle._version import __version__
from vidstyle.config.fields import to_flag
from vidstyle.config.flags import add_setting_flags, expand_bare_flags, flag_values, list_flags
from vidstyle.config.loading import presets
from vidstyle.config.sections import FLAG_TABLE, SourceSettings
from vidstyle.config.settings import Settings
from vidstyle.console import escape_controls
from vidstyle.errors import UsageError

_DESCRIPTION = """\
Neural style transfer for videos and images.

  vidstyle clip.mp4 styles/ --preview            compare styles on one frame
  vidstyle clip.mp4 style.jpg --preview          compare presets on one frame
  vidstyle clip.mp4 style.jpg -o stylized.mp4    stylize a video
  vidstyle photo.jpg style.jpg -o stylized.png   stylize an image
  vidstyle studio clip.mp4                       adjust the settings in a browser"""
"""Summary and usage examples at the top of `--help`."""
_SHORT_HELP_FLAGS = (
    "--size",
    "--style-scale",
    "--style-weight",
    "--content-weight",
    "--select",
    "--start",
    "--end",
)
"""Flags of the settings that `--help` lists. `--help-all` lists every setting."""
_EXPORT_FLAGS = [
    "--export-keyframes",
    "--source",
    "--styles",
    "--preset",
    "--config",
    *map(to_flag, SourceSettings.model_fields),
    "--overwrite",
    "--quiet",
    "--verbose",
]
"""The flags that apply to `--export-keyframes`. INPUT and STYLE count as flags here."""
_FLAGS_WITHOUT_PREVIEW = [
    "--batch",
    "--format",
    "--preview-shots",
    "--workers",
    "--fresh",
    "--keep-workspace",
    "--conform",
    *(info.flag for info in FLAG_TABLE.values() if "full run" in info.needs),
]
"""The flags that do not apply to `--preview`."""


class Parser(argparse.ArgumentParser):
    """An argument parser whose errors show the user's words as text."""

    def error(self, message: str) -> NoReturn:
        """Prints the usage and a message, and exits with the code 2."""
        super().error(escape_controls(message))


def build_parser(full_help: bool = False) -> argparse.ArgumentParser:
    """Builds the parser of all flags. Without `full_help`, its help lists only the common ones."""
    parser = Parser(
        "vidstyle",
        usage="vidstyle INPUT STYLE [STYLE ...] -o OUTPUT [options]",
        description=_DESCRIPTION,
        formatter_class=partial(argparse.RawDescriptionHelpFormatter, max_help_position=27),
        allow_abbrev=False,
    )
    add = parser.add_argument
    add_boolean = partial(add, action="store_true")
    add("source", metavar="INPUT", nargs="?", help="video, image or directory of frames")
    add("styles", metavar="STYLE", nargs="*", help="style image")
    add("-o", "--output", metavar="FILE", help="output path: .mp4, .png, …")
    add_boolean("-y", "--overwrite", help="replace the output if it exists")
    add_boolean("--preview", help="compare presets or styles on one frame")
    add_boolean("--preview-shots", help="show one frame of every shot, in its look")
    add(
        "--export-keyframes",
        metavar="DIR",
        help="export frames to paint over by hand and pass to --keyframes",
    )
    add_boolean(
        "--batch", help="stylize all files in the directory INPUT, as in --batch --format mov"
    )
    format_help = "format of the videos of a batch: mp4, mov, mkv, webm, gif, webp or apng"
    add("--format", metavar="EXT", help=format_help if full_help else argparse.SUPPRESS)
    add_list = partial(add, action="append", default=[])
    add_list("--preset", metavar="NAME", help=f"repeatable: {', '.join(presets())}")
    add_list("--config", metavar="FILE", help="TOML settings file, in the format of a preset")
    add_setting_flags(parser, None if full_help else _SHORT_HELP_FLAGS)
    add_boolean("--fresh", help="discard the frames of an earlier run instead of reusing them")
    add_boolean(
        "--keep-workspace", help="keep the frames, to revise shots or to --conform a new edit"
    )
    conform_help = "find the kept shots in a new edit, for the next job to reuse"
    add_boolean("--conform", help=conform_help if full_help else argparse.SUPPRESS)
    add("--workers", metavar="N", type=int, help="stylize N video segments in parallel")
    add_boolean("-q", "--quiet", help="print only errors, and a warning if faces cannot be found")
    add_boolean(
        "-v", "--verbose", help="log the device, the model, the shots and the time of each stage"
    )
    add_boolean("--help-all", help="show all settings")
    add(
        "--version",
        action="version",
        version=describe_versions(),
        help="show versions for a bug report",
    )
    return parser


def describe_versions() -> str:
    """Returns one line with the versions of vidstyle, torch, PyAV, Python and the system."""
    python = f"Python {platform.python_version()}"
    libraries = f"torch {version('torch')}, PyAV {version('av')}"
    return f"vidstyle {__version__}, {libraries}, {python}, {platform.platform()}"


def parse(argv: Sequence[str]) -> argparse.Namespace:
    """Parses a command line without the program name. Settings are validated by `settings_of`.

    Raises:
        UsageError: a flag is unknown or would be ignored, INPUT is missing, or a flag with several
            values has consumed INPUT or STYLE.
    """
    for word in argv[:1]:
        if not os.path.exists(word) and difflib.get_close_matches(word, ["studio"], cutoff=0.8):
            raise UsageError(f"{word}: no such file or command; did you mean vidstyle studio?")
    parser = build_parser()
    flag_words, paths = split_at_dashes(argv)  # argparse ignores `--` among intermixed arguments
    arguments, unknown = parser.parse_known_intermixed_args(expand_bare_flags(flag_words))
    if arguments.source is None and paths:
        arguments.source = paths.pop(0)
    if paths:
        arguments.styles = [*arguments.styles, *paths]
    if unknown:
        flag = unknown[0].partition("=")[0]
        if flag in ("-i", "--input", "--content", "-s", "--style"):
            raise UsageError(f"{flag}: input and style need no flag; use {parser.usage}")
        known = re.findall(r"(?<![\w-])--?[a-z][\w-]*", build_parser(full_help=True).format_help())
        flags = {_sort_words(name): name for name in known}
        closest = flags[difflib.get_close_matches(_sort_words(flag), flags, cutoff=0)[0]]
        raise UsageError(f"unknown flag {flag}; did you mean {closest}? See --help-all")
    _check_files_not_taken(arguments)
    given = [name for name, value in vars(arguments).items() if value != parser.get_default(name)]
    _check_flags_apply([*map(to_flag, given)])
    if arguments.source is None:
        raise UsageError(f"no input given; use {parser.usage}")
    return arguments


def split_at_dashes(argv: Sequence[str]) -> tuple[list[str], list[str]]:
    """Returns the words before the first `--`, and the words after it, which are all paths."""
    end = argv.index("--") if "--" in argv else len(argv)
    return [*argv[:end]], [*argv[end + 1 :]]


def _check_files_not_taken(arguments: argparse.Namespace) -> None:
    """Raises UsageError if a flag with several values has consumed INPUT or STYLE."""
    has_style = arguments.styles or arguments.keyframes
    for info in list_flags():
        values = getattr(arguments, info.keyword)
        takes_files = info.keyword == "mask" and has_style and arguments.source
        if not isinstance(values, list) or info.has_single_values or takes_files:
            continue
        for file in filter(os.path.isfile, values[1:]):
            raise UsageError(f"{info.flag} took {file} as a value; put INPUT and STYLE first")


def _check_flags_apply(flags: list[str]) -> None:
    """Raises UsageError if the action that the flags select would ignore one of them."""
    for flag in flags:
        if "--export-keyframes" in flags and flag not in _EXPORT_FLAGS:
            raise UsageError(f"--export-keyframes stylizes nothing; run it without {flag}")
        if "--preview" in flags and flag in _FLAGS_WITHOUT_PREVIEW:
            raise UsageError(f"--preview stylizes a single small frame; run it without {flag}")
        if "--conform" in flags and flag in ("--batch", "--fresh", "--preview-shots"):
            raise UsageError(
                f"--conform prepares the kept frames of one job; run it without {flag}"
            )
    if "--format" in flags and "--batch" not in flags:
        raise UsageError("--format needs --batch; for one input, name the output, as in -o out.mov")


def _sort_words(flag: str) -> str:
    """Sorts the words of a flag, so that `--invert-mask` matches `--mask-invert`."""
    return "-".join(sorted(flag.split("-")))


def settings_of(arguments: argparse.Namespace, presets: Sequence[str] = ()) -> Settings:
    """Merges `presets` or else `--preset`, then `--config`, then the flags, over the defaults."""
    return Settings.load(list_presets(arguments, presets), **flag_values(arguments))


def list_presets(arguments: argparse.Namespace, presets: Sequence[str] = ()) -> list[str]:
    """Returns `presets` or else the values of `--preset`, followed by the files of `--config`."""
    return [*(presets or arguments.preset), *arguments.config]
