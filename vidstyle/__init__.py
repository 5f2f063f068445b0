"""Neural style transfer for videos and images.

Example:
    import vidstyle

    image = vidstyle.Stylizer("style.jpg", preset="draft")("photo.jpg")
    vidstyle.stylize("clip.mp4", "style.jpg", "stylized.mp4", progress=vidstyle.ProgressBar())

To read the code, start with `engine`. Modules and packages, from the highest level down:

- `cli`, `studio`: the command and the browser UI.
- `pipeline`: resumable jobs on files, `stylize` and `stylize_batch`.
- `stylizer`: `Stylizer`, which stylizes images and frames in memory.
- `engine`: the styles, networks and flow estimator behind both `pipeline` and `stylizer`.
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
    from vidstyle.flow.occlusion import occlusion_mask
    from vidstyle.nst.losses import content_loss, gram, gram_loss, temporal_loss, total_variation
    from vidstyle.nst.vgg import VGG
    from vidstyle.nst.weights import pretrained_vgg
    from vidstyle.ops.warp import warp
    from vidstyle.pipeline.batch import stylize_batch
    from vidstyle.pipeline.run import stylize
    from vidstyle.stylizer import Stylizer

__all__ = [
    "VGG",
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
    "content_loss",
    "gram",
    "gram_loss",
    "occlusion_mask",
    "pretrained_vgg",
    "stylize",
    "stylize_batch",
    "temporal_loss",
    "total_variation",
    "warp",
]

_LAZY_IMPORTS = {
    "VGG": "vidstyle.nst.vgg",
    "content_loss": "vidstyle.nst.losses",
    "gram": "vidstyle.nst.losses",
    "gram_loss": "vidstyle.nst.losses",
    "occlusion_mask": "vidstyle.flow.occlusion",
    "pretrained_vgg": "vidstyle.nst.weights",
    "temporal_loss": "vidstyle.nst.losses",
    "total_variation": "vidstyle.nst.losses",
    "warp": "vidstyle.ops.warp",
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
