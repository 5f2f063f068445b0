"""The command line that is equivalent to the studio's job."""

from collections.abc import Mapping
from pathlib import Path

from vidstyle.config.flags import format_command
from vidstyle.studio.parameters import Parameters


def format_equivalent_command(parameters: Parameters, upload_names: Mapping[Path, str]) -> str:
    """Returns the command that runs the job in a directory that holds the user's files.

    Of different files with one name, all but the first are named by their full paths.

    Args:
        upload_names: the path of each uploaded copy → the name of the user's own file.
    """
    job = parameters.job
    source = Path(upload_names.get(job.source, job.source.name))
    owners = {source: job.source}  # argument → the file that it stands for

    def to_argument(path: Path) -> Path:
        argument = Path(upload_names.get(path, path))
        return argument if owners.setdefault(argument, path) == path else path.absolute()

    styles = [*map(to_argument, job.styles)]
    keyframes = tuple(str(to_argument(Path(path))) for path in job.settings.keyframes)
    settings = job.settings.override(keyframes=keyframes)
    return format_command(source, styles, job.output, settings, parameters.preset)
