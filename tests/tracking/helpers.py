"""Stands in for the detector and the tracker: each class of objects is a colour."""

import numpy as np

from tests.clips import make_clip
from tests.helpers import random_blocks
from vidstyle.tracking import named

COLORS = {"ann": (255, 0, 0), "bob": (0, 255, 0), "lorry": (0, 0, 255)}

CLASSES = {"ann": "person", "bob": "person", "lorry": "truck"}


def find(image, *objects):
    return np.any([(image == COLORS[name]).all(axis=2) for name in objects], axis=0)


def draw(*objects, scene=0):
    image = random_blocks(scene, (64, 96), 4) // 2 + 20
    for name in objects:
        left = 8 + 28 * [*COLORS].index(name)
        image[24:32, left : left + 8] = COLORS[name]
    return image


def replace_models(monkeypatch):
    """Replaces the models, and returns a list that gets an entry for each search."""
    calls = []

    def detect_colors(image, _):
        calls.append(None)
        return [(CLASSES[name], name) for name in COLORS if find(image, name).any()]

    def track_colors(first, mask, frames, _):
        objects = [name for name in COLORS if (find(first.rgb, name) & mask).any()]
        for frame in frames:
            objects = [name for name in objects if find(frame.rgb, name).any()]
            yield frame, np.zeros_like(mask) | find(frame.rgb, *objects)

    monkeypatch.setattr(named, "detect", detect_colors)
    monkeypatch.setattr("vidstyle.pipeline.job.tracked_masks.detect", detect_colors)
    monkeypatch.setattr("vidstyle.pipeline.job.validation.check_installed", lambda: None)
    monkeypatch.setattr(named, "segment_detection", lambda image, name, _: find(image, name))
    monkeypatch.setattr(named, "track", track_colors)
    return calls


def write_video(path, images, fps=4):
    return make_clip(path, images, rate=fps, codec="ffv1", pix_fmt="bgr0")
