"""A synthetic speaker before a plain wall, for the tests of people in videos."""

from functools import lru_cache
from pathlib import Path

import cv2
import numpy as np

from benchmarks.styles import SAMPLES
from tests.helpers import to_frames
from vidstyle.config.settings import Settings
from vidstyle.engine import Engine
from vidstyle.media.images.files import read_style
from vidstyle.ops.resize import resize

CALIBRATION_PORTRAIT = resize(read_style(SAMPLES / "face.jpg"), (512, 512))[20:230, 120:330]
"""The photo on which the pruned networks are calibrated."""
OTHER_PORTRAIT = read_style(Path(__file__).parents[1] / "hopper.jpg")[13:219, 28:234]
"""A face that the pruning has not seen, with the eyes and the mouth in the same places."""
STYLE = read_style(SAMPLES / "styles" / "auvers.jpg")
FACE = np.s_[30:84, 46:82]
"""The face in a frame of `film_portrait`, at a scale of 1."""
HAIR = np.s_[8:28, 52:92]
"""A part of the hair in the result of `color_head`."""
CHEEKS = np.s_[54:72, 46:84]
"""A part of the face in the result of `color_head`."""
_HAIRLINE = [(93, 66), (92, 43), (64, 36), (41, 32), (36, 61)]
_HAIR_OUTLINE = [(22, 46), (21, 25), (44, 6), (58, 0), (82, 0), (102, 12), (110, 38), (104, 58)]
_NECK_OUTLINE = [(42, 98), (81, 102), (82, 90)]


def color_head(hair_color, skin_color=(230, 185, 160)):
    """Returns the calibration portrait, 128 × 128, with these median colours of hair and skin."""
    head = resize(CALIBRATION_PORTRAIT, (128, 128)).astype(np.float32)
    grey = head.mean(axis=2, keepdims=True)
    for outline, color in (_HAIR_OUTLINE, hair_color), (_NECK_OUTLINE, skin_color):
        mask = cv2.fillPoly(np.zeros((128, 128)), [np.int32(_HAIRLINE + outline)], 1)
        colored = color * np.sqrt(grey / np.median(grey[mask > 0]))
        head += cv2.GaussianBlur(mask, (0, 0), 0.7)[..., None] * (colored - head)
    return head.clip(0, 255).round().astype(np.uint8)


def film_portrait(portrait, shift, is_mouth_open=False, scale=1, width=128):
    """Returns a head, moved `shift` pixels to the right, before a grey wall of 128 × `width`."""
    head = resize(portrait, (128 * scale, 128 * scale)).copy()
    if is_mouth_open:
        mouth = scale * np.array([(63, 77), (7, 4)])
        cv2.ellipse(head, *mouth.tolist(), 0, 0, 360, (50, 10, 10), -1, cv2.LINE_AA)
    y, x = np.indices(head.shape[:2]) / scale
    outline = (20 * (1 - np.hypot((x - 65) / 33, (y - 52) / 44))).clip(0, 1)
    matrix = np.float32([[1, 0, scale * shift], [0, 1, 0]])
    layer = cv2.warpAffine(np.dstack([head, outline]), matrix, (width * scale, 128 * scale))
    wall = np.full_like(layer[..., :3], (150, 165, 180))
    wall[108 * scale :] = 20, 30, 50  # without a dark floor, the face would get all the contrast
    return np.uint8(wall + layer[..., 3:] * (layer[..., :3] - wall))


@lru_cache(3)
def _get_engine(settings):
    """Runs with equal settings share an engine, and so its pruned networks."""
    return Engine([STYLE], settings)


def stylize(images, preset="balanced", paintings=None, **settings):
    engine = _get_engine(Settings.load(preset, **{"keyframe_interval": 4} | settings))
    return engine.stylize_shot(to_frames(images), paintings=paintings)
