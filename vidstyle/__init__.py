"""Neural style transfer for videos and images.

Example:
    import vidstyle

    image = vidstyle.Stylizer("style.jpg", preset="draft")("photo.jpg")
    vidstyle.stylize("clip.mp4", "style.jpg", "stylized.mp4", progress=True)

To read the code, start with `engine`. Modules and packages, from the highest level down:

- `cli`, `studio`: the command and the browser UI.
- `blocks`: the network, the losses and the warp, for PyTorch code of your own.
- `pipeline`: resumable jobs on files, `stylize` and `stylize_batch`.
- `stylizer`: `Stylizer`, which stylizes images and frames in memory.
- `engine`: the styles, networks and flow estimator behind both `pipeline` and `stylizer`.
- `finisher`: the one way from a stylized image to a frame of the output.
- `temporal`, `tracking`: temporally consistent stylization of one shot; object masks.
- `shots`: cut detection and measurements of a shot.
- `nst`: neural style transfer of one image: the network, the losses and the optimisers.
- `flow`: optical flow and occlusion masks.
- `media`: reading and writing of videos and images.
- `ops`: stateless image operations.
- `config`: settings, presets and flags.
- `console`, `progress`: terminal output and progress events.
- `concurrency`, `device`, `errors`, `paths`, `types`: shared utilities.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

from vidstyle._version import __version__
from vidstyle.console import ProgressBar
from vidstyle.errors import (
    BatchError,
    MediaError,
    OutOfMemoryError,
    UsageError,
    VidstyleError,
    WeightsError,
    WorkspaceError,
)
from vidstyle.progress import Progress, Step

if TYPE_CHECKING:
    from vidstyle.pipeline.batch import stylize_batch
    from vidstyle.pipeline.run import stylize
    from vidstyle.stylizer import Stylizer

__all__ = [
    "BatchError",
    "MediaError",
    "OutOfMemoryError",
    "Progress",
    "ProgressBar",
    "Step",
    "Stylizer",
    "UsageError",
    "VidstyleError",
    "WeightsError",
    "WorkspaceError",
    "__version__",
    "stylize",
    "stylize_batch",
]

_LAZY_IMPORTS = {
    "Stylizer": "vidstyle.stylizer",
    "stylize": "vidstyle.pipeline.run",
    "stylize_batch": "vidstyle.pipeline.batch",
}
"""Public name → module that is imported on first use: FFmpeg and torch take seconds to load."""


def __getattr__(name: str) -> Any:
    if name not in _LAZY_IMPORTS:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(_LAZY_IMPORTS[name]), name)


def __dir__() -> list[str]:
    return __all__
