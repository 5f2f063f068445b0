"""Neural style transfer for videos and images.

Example:
    import vidstyle

    image = vidstyle.Stylizer("style.jpg", preset="draft")("photo.jpg")
    vidstyle.stylize("clip.mp4", "style.jpg", "stylized.mp4", progress=True)

To read the code, start with `docs/architecture.md`, which lists the packages.
"""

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
    from vidstyle.pipeline.batch.batch_jobs import stylize_batch
    from vidstyle.pipeline.conform.step import conform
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
    "conform",
    "stylize",
    "stylize_batch",
]

_LAZY_IMPORTS = {
    "Stylizer": "vidstyle.stylizer",
    "conform": "vidstyle.pipeline.conform.step",
    "stylize": "vidstyle.pipeline.run",
    "stylize_batch": "vidstyle.pipeline.batch.batch_jobs",
}
"""Public name → module that is imported on first use: FFmpeg and torch take seconds to load."""


def __getattr__(name: str) -> Any:
    if name not in _LAZY_IMPORTS:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(_LAZY_IMPORTS[name]), name)


def __dir__() -> list[str]:
    return __all__
