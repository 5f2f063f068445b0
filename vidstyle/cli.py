"""The `vidstyle` command. The flags of the settings come from `vidstyle.config.flags`.

Modules that load FFmpeg or torch are imported inside functions, so that the help and usage errors
appear without delay.
"""

from __future__ import annotations

import argparse
import difflib
import io
import logging
import os
import platform
import signal
import sys
import time
import warnings
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from functools import partial
from importlib.metadata import version
from importlib.util import find_spec
from itertools import product
from pathlib import Path
from typing import NoReturn

from vidstyle._version import __version__
from vidstyle.config.flags import (
    add_setting_flags,
    expand_bare_flags,
    flag_values,
    format_path,
    quote_words,
)
from vidstyle.config.loading import presets
from vidstyle.config.settings import (
    FLAG_TABLE,
    RENAMED_SETTINGS,
    Settings,
    SourceSettings,
    to_flag,
)
from vidstyle.console import (
    ProgressBar,
    escape_controls,
    format_duration,
    log_to_terminal,
    print_message,
)
from vidstyle.errors import UsageError, VidstyleError, translate_memory_errors
from vidstyle.paths import advise_directory, to_path, to_paths
from vidstyle.progress import Progress
from vidstyle.runtime import configure_allocators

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
    "--workers",
    "--fresh",
    "--keep-workspace",
    *(info.flag for info in FLAG_TABLE.values() if "full run" in info.needs),
]
"""The flags that do not apply to `--preview`."""
_MAX_NEIGHBOR_STYLES = 4
"""Most styles before the last one that may come from the directory of an input image, unless
weights or masks show that the styles are meant. More are taken for the files of a wildcard."""
_PREVIEW_PRESETS = "balanced,bold,motifs,broad-strokes,small-strokes,own-colors"
"""The presets that `--preview` compares, unless `--preset` lists others."""


class _Parser(argparse.ArgumentParser):
    """An argument parser whose errors show the user's words as text."""

    def error(self, message: str) -> NoReturn:
        super().error(escape_controls(message))


def build_parser(full_help: bool = False) -> argparse.ArgumentParser:
    """Builds the argument parser of the `vidstyle` command.

    Args:
        full_help: whether the help lists every flag. By default, the help lists only the most
            common settings. The parser accepts all flags either way.
    """
    parser = _Parser(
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
    add(
        "--export-keyframes",
        metavar="DIR",
        help="export frames to paint over by hand and pass to --keyframes",
    )
    add_boolean("--batch", help="stylize every video and image in the directory INPUT")
    add_list = partial(add, action="append", default=[])
    add_list(
        "--preset",
        metavar="NAME",
        help=f"named settings, repeatable: {', '.join(presets())}",
    )
    add_list("--config", metavar="FILE", help="TOML settings file, in the format of a preset")
    add_setting_flags(parser, None if full_help else _SHORT_HELP_FLAGS)
    add_boolean("--fresh", help="discard the frames of an earlier run instead of resuming")
    add_boolean(
        "--keep-workspace", help="keep the stylized frames, so that encoding them again is quick"
    )
    add(
        "--workers",
        metavar="N",
        type=int,
        help="stylize N video segments in parallel",
    )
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
    flag_words, paths = _split_at_dashes(argv)  # argparse ignores `--` among intermixed arguments
    arguments, unknown = parser.parse_known_intermixed_args(expand_bare_flags(flag_words))
    if arguments.source is None and paths:
        arguments.source = paths.pop(0)
    if paths:
        arguments.styles = [*arguments.styles, *paths]
    if unknown:
        flag = unknown[0].partition("=")[0]
        if flag in ("-i", "--input", "--content", "-s", "--style"):
            raise UsageError(f"{flag}: input and style need no flag; use {parser.usage}")
        flags = {_sort_words(known): known for known in parser._option_string_actions}
        closest = flags[difflib.get_close_matches(_sort_words(flag), flags, cutoff=0)[0]]
        if successor := RENAMED_SETTINGS.get(flag.lstrip("-").replace("-", "_")):
            closest = f"--{successor}"
        raise UsageError(f"unknown flag {flag}; did you mean {closest}? See --help-all")
    _check_files_not_taken(arguments)
    given = [name for name, value in vars(arguments).items() if value != parser.get_default(name)]
    _check_flags_apply([*map(to_flag, given)])
    if arguments.source is None:
        raise UsageError(f"no input given; use {parser.usage}")
    return arguments


def _split_at_dashes(argv: Sequence[str]) -> tuple[list[str], list[str]]:
    """Returns the words before the first `--`, and the words after it, which are all paths."""
    end = argv.index("--") if "--" in argv else len(argv)
    return [*argv[:end]], [*argv[end + 1 :]]


def _check_files_not_taken(arguments: argparse.Namespace) -> None:
    """Raises UsageError if a flag with several values has consumed INPUT or STYLE."""
    has_style = arguments.styles or arguments.keyframes
    for info in FLAG_TABLE.values():
        values = getattr(arguments, info.keyword)
        takes_files = info.keyword == "mask" and has_style and arguments.source
        if not isinstance(values, list) or info.has_single_values or takes_files:
            continue
        for file in filter(os.path.isfile, values[1:]):
            raise UsageError(f"{info.flag} took {file} as a value; put INPUT and STYLE first")


def _check_flags_apply(flags: list[str]) -> None:
    """Raises UsageError if `--export-keyframes` or `--preview` would ignore one of the flags."""
    for flag in flags:
        if "--export-keyframes" in flags and flag not in _EXPORT_FLAGS:
            raise UsageError(f"--export-keyframes stylizes nothing; run it without {flag}")
        if "--preview" in flags and flag in _FLAGS_WITHOUT_PREVIEW:
            raise UsageError(f"--preview stylizes a single small frame; run it without {flag}")


def _sort_words(flag: str) -> str:
    """Sorts the words of a flag, so that `--invert-mask` matches `--mask-invert`."""
    return "-".join(sorted(flag.split("-")))


def settings_of(arguments: argparse.Namespace, presets: Sequence[str] = ()) -> Settings:
    """Merges `presets` or else `--preset`, then `--config`, then the flags, over the defaults."""
    return Settings.load(_list_presets(arguments, presets), **flag_values(arguments))


def _list_presets(arguments: argparse.Namespace, presets: Sequence[str] = ()) -> list[str]:
    """Returns `presets` or else the values of `--preset`, followed by the files of `--config`."""
    return [*(presets or arguments.preset), *arguments.config]


@contextmanager
def _interrupt_on_signals(message: str) -> Iterator[list[int]]:
    """Handles Ctrl-C and SIGTERM for the duration of a `with` block.

    The first signal raises KeyboardInterrupt, so that the job can save its frames. A second signal
    ends the process at once: another exception would break the saving, whereas a killed job can
    resume. SIGTERM needs a handler because process 1 of a container otherwise ignores the signal.

    Args:
        message: the line to print to stderr if a second signal ends the process.

    Yields:
        An empty list, to which the first signal's number is appended, for the exit code. The
        exception cannot carry the number, since Ray raises a KeyboardInterrupt of its own.
    """
    received: list[int] = []

    def interrupt(number: int, _: object) -> None:
        if received:
            line = ("\n" if os.isatty(2) else "") + message + "\n"
            with suppress(OSError):
                os.write(2, line.encode())  # `sys.stderr` is not reentrant
            os._exit(128 + number)
        received.append(number)
        raise KeyboardInterrupt

    numbers = [signal.SIGTERM]
    if signal.getsignal(signal.SIGINT) != signal.SIG_IGN:  # as in a script's background job
        numbers.append(signal.SIGINT)
    previous = {number: signal.signal(number, interrupt) for number in numbers}
    try:
        yield received
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)


@contextmanager
def _recover_interrupt() -> Iterator[None]:
    """Turns a RuntimeError that a KeyboardInterrupt caused back into a KeyboardInterrupt.

    A signal that arrives inside `threading.Condition.wait` can end in "release unlocked lock".
    """
    try:
        yield
    except RuntimeError as error:
        if isinstance(error.__context__, KeyboardInterrupt):
            raise error.__context__ from None
        raise


def main(argv: Sequence[str] | None = None) -> int:
    """Runs the `vidstyle` command, and prints an expected error as one line on stderr.

    Args:
        argv: the command line without the program name. Defaults to `sys.argv[1:]`.

    Returns:
        The exit code: 0 on success, 1 if the job failed, 2 for a usage error, 130 after Ctrl-C,
        or 143 after SIGTERM.
    """
    argv = sys.argv[1:] if argv is None else list(argv)
    without_fresh = " without --fresh" if "--fresh" in _split_at_dashes(argv)[0] else ""
    interrupted_message = f"Interrupted. To resume, run the same command{without_fresh}."
    with _interrupt_on_signals(interrupted_message) as signals:
        return _run_command(argv, interrupted_message, signals)


def _run_command(argv: list[str], interrupted_message: str, signals: list[int]) -> int:
    """Runs a command line, and returns the exit code. `signals` has the signal that ends it."""
    configure_runtime()
    if not argv or "--help-all" in _split_at_dashes(argv)[0]:
        build_parser(full_help=bool(argv)).print_help()
        return 0
    try:
        if argv[0] == "studio":
            _run_studio(argv[1:])
            return 0
        arguments = parse(argv)
        if arguments.quiet:
            log_to_terminal(logging.ERROR)
            progress = Progress()
        else:
            log_to_terminal(logging.INFO if arguments.verbose else logging.WARNING)
            progress = ProgressBar()
        with closing(progress), _recover_interrupt():
            summary = _dispatch(arguments, progress)
    except KeyboardInterrupt as interrupt:
        if signal.getsignal(signal.SIGINT) != signal.SIG_IGN:
            signal.signal(signal.SIGINT, lambda *_: None)  # or the message could appear twice
        notes = getattr(interrupt, "__notes__", None)  # of work that cannot be resumed
        print_message(f"Interrupted. {notes[0]}" if notes else interrupted_message)
        return 128 + (signals[0] if signals else signal.SIGINT)
    except VidstyleError as error:
        print_message(f"error: {error}")
        return error.exit_code
    except OSError as error:  # any access to a path can fail, even an existence check
        if error.filename is None:
            raise
        print_message(f"error: {error.filename}: {error.strerror}; check the path and permissions")
        return 1
    if not arguments.quiet:
        print(escape_controls(summary))
    return 0


def configure_runtime() -> None:
    """Configures output, OpenMP, MKL and the allocators. Must run before torch is imported."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):  # the locale may not encode a file name
            stream.reconfigure(errors="backslashreplace")
    warnings.filterwarnings("ignore", module="PIL")  # `media.diagnostics` logs Pillow's warnings
    os.environ.setdefault("MKL_CBWR", "AUTO")  # reproducible results
    configure_allocators()


@translate_memory_errors()
def _dispatch(arguments: argparse.Namespace, progress: Progress) -> str:
    """Runs the action that the flags select, and returns a summary for the user."""
    if arguments.preview:
        return _run_preview(arguments, progress)
    if arguments.export_keyframes:
        return _run_frame_export(arguments)
    if arguments.output:
        return _run_stylization(arguments, progress)
    raise UsageError(
        "no output given; use -o, as in vidstyle clip.mp4 style.jpg -o out.mp4, or --preview"
    )


def _run_studio(argv: Sequence[str]) -> None:
    """Serves the browser UI until Ctrl-C is pressed. `argv` is the arguments after `studio`."""
    from vidstyle.media.images import read_style_size
    from vidstyle.media.sequences import check_not_stream
    from vidstyle.media.source import open_source

    parser = _Parser(
        "vidstyle studio", description="Stylize videos and images interactively in a browser."
    )
    parser.add_argument("source", metavar="INPUT", type=to_path, nargs="?", help="video or image")
    parser.add_argument(
        "styles", metavar="STYLE", type=to_path, nargs="*", help="extra style image to offer"
    )
    parser.add_argument(
        "--device", default="auto", help="compute device: auto, cpu, cuda, cuda:1, or mps"
    )
    parser.add_argument(
        "--host",
        metavar="ADDRESS",
        help="serve other machines on this address, such as 0.0.0.0, behind a generated password",
    )
    arguments = parser.parse_args(argv)
    for path in filter(None, [arguments.source, *arguments.styles]):
        check_not_stream(path)
        if not path.is_file():
            raise UsageError(f"{path}: no such file; check the path")
    # Reject unreadable files before Gradio and torch are loaded.
    if arguments.source:
        open_source(arguments.source)
    for style in arguments.styles:
        read_style_size(style)
    if find_spec("gradio") is None:
        raise UsageError(
            "the studio requires Gradio and Transformers: pip install gradio 'transformers>=5.1'"
        )
    log_to_terminal()

    from vidstyle import studio
    from vidstyle.device import resolve_device

    resolve_device(arguments.device)  # fail before the browser opens
    # Exit at once, as the studio does on Ctrl-C: an exception would wait for the running job.
    signal.signal(signal.SIGTERM, lambda number, _: os._exit(128 + number))
    studio.main(arguments.source, arguments.styles, arguments.device, arguments.host)


def _run_stylization(arguments: argparse.Namespace, progress: Progress) -> str:
    """Stylizes one input, or with `--batch` a directory of inputs, and returns a summary."""
    from vidstyle.pipeline.batch import stylize_batch
    from vidstyle.pipeline.run import stylize

    _check_no_wildcard(arguments)
    start_time = time.monotonic()
    run = stylize_batch if arguments.batch else stylize
    result = run(
        arguments.source,
        arguments.styles,
        arguments.output,
        preset=_list_presets(arguments),
        overwrite=arguments.overwrite,
        fresh=arguments.fresh,
        keep_workspace=arguments.keep_workspace,
        workers=arguments.workers,
        progress=progress,
        **flag_values(arguments),
    )
    written = arguments.output
    if isinstance(result, list):  # a batch skips complete outputs
        written = f"{len(result)} output{'' if len(result) == 1 else 's'} to {written}"
    return f"Wrote {written} in {format_duration(time.monotonic() - start_time)}."


def _check_no_wildcard(arguments: argparse.Namespace) -> None:
    """Raises UsageError if the shell has spread a wildcard's images over INPUT and STYLE.

    The signs are several styles that lie beside an input image, and either an output for several
    frames, or more such styles than anyone would blend.
    """
    from vidstyle.media.encode import output_kind, output_path
    from vidstyle.media.source import input_kind
    from vidstyle.pipeline.validation import are_swapped

    source, styles = to_path(arguments.source), to_paths(arguments.styles)
    settings = settings_of(arguments)
    extra_styles = styles[:-1]
    if settings.style_blend or settings.mask_count >= len(extra_styles):
        return
    neighbor_count = sum(style.parent == source.parent for style in extra_styles)
    output = output_path(arguments.output)
    is_still = output_kind(output) == "image" and output.suffix.lower() not in (".gif", ".apng")
    limit = _MAX_NEIGHBOR_STYLES if is_still else 0
    has_many_photos = neighbor_count > limit and input_kind(source) == "image"
    if has_many_photos and not are_swapped(source, styles):
        raise UsageError(
            f"only {source} would be stylized, with the other files as styles; "
            f"{advise_directory(source)}. To blend the styles, add --style-blend with a weight each"
        )


def _run_preview(arguments: argparse.Namespace, progress: Progress) -> str:
    """Writes a contact sheet of one frame, stylized with several presets or styles."""
    from vidstyle.media.sequences import LiteralPath, check_not_stream
    from vidstyle.pipeline.preview import preview

    source, styles = to_path(arguments.source), to_paths(arguments.styles)
    default = "balanced" if any(map(Path.is_dir, styles)) else _PREVIEW_PRESETS
    choices = product(*(names.split(",") for names in arguments.preset or [default]))
    variants = {" --preset ".join(names): settings_of(arguments, names) for names in choices}
    sheet: Path = LiteralPath(to_path(arguments.output or f"{source.stem}.preview.png"))
    if arguments.output and arguments.overwrite and sheet.is_symlink():  # as for any named output
        check_not_stream(sheet)
        sheet = LiteralPath(os.path.realpath(sheet))
    overwrite = arguments.overwrite or not arguments.output
    given = flag_values(arguments)
    preview(source, styles, variants, sheet, progress, overwrite, given)
    return f"Wrote {sheet}. To apply a tile: vidstyle INPUT STYLE --preset NAME -o FILE"


def _run_frame_export(arguments: argparse.Namespace) -> str:
    """Exports frames for the user to paint over, and returns instructions for the next step."""
    from vidstyle.pipeline.painting_files import export_frames

    directory, settings = arguments.export_keyframes, settings_of(arguments)
    source, styles = to_path(arguments.source), to_paths(arguments.styles)
    export_frames(source, to_path(directory), settings, arguments.overwrite, styles)
    flag = quote_words(["--keyframes", format_path(to_path(directory))])
    return f"Paint over one or more of the images in {directory}, then add {flag}"
