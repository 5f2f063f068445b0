"""The command line that is equivalent to the studio's job."""

from collections.abc import Mapping
from pathlib import Path

from vidstyle.config.flags import format_command, format_path, quote_words
from vidstyle.studio.parameters import Parameters


def name_files(parameters: Parameters, upload_names: Mapping[Path, str]) -> dict[Path, Path]:
    """Returns the name of each of the job's files in a directory that holds the user's files.

    Of different files with one name, only the input or else the latest upload gets that name. The
    others are named by their full paths.

    Args:
        upload_names: the path of each uploaded copy → the name of the user's own file.
    """
    job = parameters.job
    names = {job.source: Path(upload_names.get(job.source, job.source.name))}
    styles = (path for look in job.list_looks() for path in look.styles)
    latest = {Path(name): path for path, name in upload_names.items()}
    for path in *styles, *map(Path, job.settings.keyframes):
        name = Path(upload_names.get(path, path))
        is_taken = name in names.values() or latest.get(name, path) != path
        names.setdefault(path, path.absolute() if is_taken else name)
    return names


def format_equivalent_command(parameters: Parameters, upload_names: Mapping[Path, str]) -> str:
    """Returns the command that runs the job in a directory that holds the user's files."""
    job, names = parameters.job, name_files(parameters, upload_names)
    styles = [names[path] for path in job.styles]
    keyframes = tuple(str(names[Path(path)]) for path in job.settings.keyframes)
    settings = job.settings.override(keyframes=keyframes)
    command = format_command(names[job.source], styles, job.output, settings, parameters.preset)
    config = quote_words(["--config", format_path(parameters.looks_name)])
    return f"{command} {config}" if parameters.looks else command
