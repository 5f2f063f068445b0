"""Interpretation of images as masks: by opacity, by brightness or as label maps."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import numpy as np
from PIL import Image

from vidstyle.config.settings import RunSettings
from vidstyle.media.source import input_kind, open_source
from vidstyle.types import Frame, Mask

_MAX_LABELS = 32


def is_label_map(path: Path) -> bool:
    """Returns whether images hold only a few class numbers or palette colours on black.

    All frames decide together, since the start of a fade looks like class numbers.
    """
    if input_kind(path) == "video":
        return False
    return all(map(_has_only_labels, open_source(path, RunSettings()).frames()))


def _has_only_labels(frame: Frame) -> bool:
    counts: Any = Image.fromarray(frame.rgb).getcolors(_MAX_LABELS) or []
    greys = [red for _, (red, green, blue) in counts if red == green == blue]
    return 0 in greys and max(greys) < _MAX_LABELS


def to_mask(frame: Frame, has_labels: bool) -> Mask:
    """Returns the opacity if there is transparency, else any label but 0, or the brightness."""
    if frame.alpha is not None:
        alpha = np.asarray(frame.alpha / np.iinfo(frame.alpha.dtype).max, np.float32)
        if alpha.min() < 1:
            return alpha
    if has_labels:
        return np.asarray(frame.image.any(axis=2), np.float32)
    return frame.rgb.mean(axis=2, dtype=np.float32) / 255
