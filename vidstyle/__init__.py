"""Neural style transfer for videos and images.

Example:
    import vidstyle

    image = vidstyle.Stylizer("style.jpg", preset="draft")("photo.jpg")
    vidstyle.stylize("clip.mp4", "style.jpg", "stylized.mp4", progress=vidstyle.ProgressBar())
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

from vidstyle._version import __version__
from vidstyle.config.settings import Settings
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

if TYPE_CHECKING:
    from vidstyle.pipeline.batch import stylize_batch
    from vidstyle.pipeline.in_memory import Stylizer
    from vidstyle.pipeline.run import stylize

__all__ = [
    "BatchError",
    "MediaError",
    "OutOfMemoryError",
    "ProgressBar",
    "Settings",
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
    "Stylizer": "vidstyle.pipeline.in_memory",
    "stylize": "vidstyle.pipeline.run",
    "stylize_batch": "vidstyle.pipeline.batch",
}
"""Names that are imported on first use, because FFmpeg and torch take seconds to load."""


def __getattr__(name: str) -> Any:
    if name not in _LAZY_IMPORTS:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(_LAZY_IMPORTS[name]), name)


def __dir__() -> list[str]:
    return __all__
