"""The command's actions: stylizing, previews, exporting keyframes, and serving the studio."""

import argparse
import os
import signal
import time
from collections.abc import Sequence
from functools import partial
from importlib.util import find_spec
from itertools import product
from pathlib import Path

from vidstyle.cli.arguments import Parser, list_presets, settings_of
from vidstyle.config.flags import flag_values, format_flags, format_path, quote_words
from vidstyle.config.sections import FLAG_TABLE
from vidstyle.console import format_duration, log_to_terminal
from vidstyle.errors import UsageError, translate_memory_errors
from vidstyle.paths import advise_directory, identify_file, to_path, to_paths
from vidstyle.progress import Progress

_MAX_NEIGHBOR_STYLES = 4
"""Largest number of styles, not counting the last, that may lie beside an input image. Without
blend weights or masks, a larger number is taken as the expansion of a wildcard."""
_PREVIEW_PRESETS = "balanced,bold,motifs,broad-strokes,small-strokes,own-colors"
"""The presets that `--preview` compares, unless `--preset` lists others."""


@translate_memory_errors()
def dispatch(arguments: argparse.Namespace, progress: Progress) -> list[str]:
    """Runs the action that the flags select, and returns the lines of a summary for the user."""
    if arguments.preview:
        return [_run_preview(arguments, progress)]
    if arguments.preview_shots:
        return [_run_shot_preview(arguments, progress)]
    if arguments.export_keyframes:
        return [_run_frame_export(arguments)]
    if arguments.output and arguments.conform:
        return _run_conform(arguments, progress)
    if arguments.output:
        return [_run_stylization(arguments, progress)]
    raise UsageError(
        "no output given; use -o, as in vidstyle clip.mp4 style.jpg -o out.mp4, or --preview"
    )


def run_studio(argv: Sequence[str]) -> None:
    """Serves the browser UI until Ctrl-C is pressed. `argv` is the arguments after `studio`."""
    from vidstyle.media.decoding.source import open_source
    from vidstyle.media.images.files import read_style_size
    from vidstyle.media.images.sequences import check_not_stream

    parser = Parser(
        "vidstyle studio", description="Stylize videos and images interactively in a browser."
    )
    parser.add_argument("source", metavar="INPUT", type=to_path, nargs="?", help="video or image")
    parser.add_argument(
        "styles", metavar="STYLE", type=to_path, nargs="*", help="extra style image to offer"
    )
    parser.add_argument("--device", default="auto", help=FLAG_TABLE["device"].help)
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
            "the studio requires Gradio and Transformers: pip install gradio 'transformers>=5.27'"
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
    from vidstyle.pipeline.batch.batch_jobs import stylize_batch
    from vidstyle.pipeline.run import stylize

    _check_no_wildcard(arguments)
    start_time = time.monotonic()
    run = partial(stylize_batch, format=arguments.format) if arguments.batch else stylize
    result = run(
        arguments.source,
        arguments.styles,
        arguments.output,
        preset=list_presets(arguments),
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


def _run_conform(arguments: argparse.Namespace, progress: Progress) -> list[str]:
    """Conforms a workspace to a new edit, and returns a table of the shots and the next command."""
    from vidstyle.pipeline.conform.step import conform

    def describe(frames: range | None) -> str:
        return f"{frames[0]}f to {frames[-1]}f" if frames else "-"

    paths = arguments.source, arguments.styles, arguments.output
    presets = list_presets(arguments)
    result = conform(*paths, preset=presets, progress=progress, **flag_values(arguments))
    lines = [f"{'shot':<6}{'was':<20}{'is':<20}next job"]
    for number, (was, now, status) in enumerate(result.shots, 1):
        verdict = f"stylized ({status})" if now and not status.startswith("kept") else status
        lines.append(f"{number if now else '-':<6}{describe(was):<20}{describe(now):<20}{verdict}")
    words = ["vidstyle", *map(format_path, [paths[0], *paths[1]]), "-o", format_path(paths[2])]
    for number, name in enumerate(result.preset):
        words += ["--preset" if number < len(arguments.preset) else "--config", format_path(name)]
    words += ["--workers", str(arguments.workers)] if arguments.workers else []
    return [*lines, "Next, run:", quote_words([*words, *format_flags(result.keywords), "-y"])]


def _check_no_wildcard(arguments: argparse.Namespace) -> None:
    """Raises UsageError if the shell has spread a wildcard's images over INPUT and STYLE.

    The signs are several styles that lie beside an input image, and either an output for several
    frames, or more such styles than anyone would blend.
    """
    from vidstyle.media.decoding.source import input_kind
    from vidstyle.media.encoding.output import output_kind, output_path
    from vidstyle.pipeline.job.validation import are_swapped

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
    from vidstyle.pipeline.preview.previews import preview

    source, styles = to_path(arguments.source), to_paths(arguments.styles)
    default = "balanced" if any(map(Path.is_dir, styles)) else _PREVIEW_PRESETS
    choices = product(*(names.split(",") for names in arguments.preset or [default]))
    variants = {" --preset ".join(names): settings_of(arguments, names) for names in choices}
    sheet, overwrite = _name_sheet(arguments, f"{source.stem}.preview.png")
    given = flag_values(arguments)
    preview(source, styles, variants, sheet, progress, overwrite, given)
    return f"Wrote {sheet}. To apply a tile: vidstyle INPUT STYLE --preset NAME -o FILE"


def _run_shot_preview(arguments: argparse.Namespace, progress: Progress) -> str:
    """Writes a contact sheet with a frame of every shot, of one input or of a batch's inputs."""
    from vidstyle.pipeline.batch.batch_inputs import list_inputs
    from vidstyle.pipeline.batch.provenance import drop_video_settings
    from vidstyle.pipeline.job.description import Job
    from vidstyle.pipeline.preview.previews import preview_shots

    source, styles = to_path(arguments.source), to_paths(arguments.styles)
    settings = settings_of(arguments)
    sheet, overwrite = _name_sheet(arguments, f"{source.absolute().stem}.shots.png")
    sources = {source.name: source}
    if arguments.batch:
        paths = list_inputs(source, source / ".unused", settings, arguments.format).values()
        others = (path for path in paths if identify_file(path) != identify_file(sheet))
        sources = {str(path.relative_to(source)): path for path in others}
    jobs = {name: Job.from_paths(path, styles, sheet, settings) for name, path in sources.items()}
    if arguments.batch:
        jobs = {name: drop_video_settings(job) for name, job in jobs.items()}
    count = preview_shots(jobs, progress, overwrite)
    advice = "To change a shot, add [[shots]] with its `at` to the file of --config."
    return f"Wrote {sheet} with {count} shot{'s' * (count > 1)}. {advice}"


def _name_sheet(arguments: argparse.Namespace, default: str) -> tuple[Path, bool]:
    """Returns the path of a contact sheet, and whether the sheet may replace a file."""
    from vidstyle.media.images.sequences import LiteralPath, check_not_stream

    sheet: Path = LiteralPath(to_path(arguments.output or default))
    if arguments.output and arguments.overwrite and sheet.is_symlink():  # as for any named output
        check_not_stream(sheet)
        sheet = LiteralPath(os.path.realpath(sheet))
    return sheet, arguments.overwrite or not arguments.output


def _run_frame_export(arguments: argparse.Namespace) -> str:
    """Exports frames for the user to paint over, and returns instructions for the next step."""
    from vidstyle.pipeline.job.painting_files import export_frames

    directory, settings = arguments.export_keyframes, settings_of(arguments)
    source, styles = to_path(arguments.source), to_paths(arguments.styles)
    export_frames(source, to_path(directory), settings, arguments.overwrite, styles)
    flag = quote_words(["--keyframes", format_path(to_path(directory))])
    return f"Paint over one or more of the images in {directory}, then add {flag}"
