"""Compares the results of the default settings and weights to the images in `golden/`.

To regenerate them after an intended change: `UPDATE_GOLDEN=1 python -m pytest tests/test_golden.py`
"""

import os
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from tests.pipeline.helpers import read_stack
from vidstyle import Settings, Stylizer, stylize

GOLDEN = Path(__file__).parent / "golden"
MEDIA = Path(__file__).parent.parent / "sample_media"
MAX_DIFFERENCE = 2.0
"""Mean, in 8-bit levels. Other instruction sets give up to 0.7;
twice the style weight, 2.5 to 7."""


def assert_matches_golden(result, name):
    """Compares each image of (N, H, W, 3). The golden file has them one below the other."""
    path = GOLDEN / f"{name}.png"
    if os.environ.get("UPDATE_GOLDEN"):
        Image.fromarray(np.vstack(result).astype(np.uint8)).save(path)
    with Image.open(path) as golden:
        difference = result.astype(np.float32) - np.split(np.asarray(golden), len(result))
    assert np.abs(difference).mean(axis=(1, 2, 3)).max() < MAX_DIFFERENCE


@pytest.mark.parametrize(("content", "style"), [("photo", "starry-night"), ("face", "linocut")])
def test_result_matches_golden_image(content, style):
    settings = Settings.from_mapping({"run": {"size": 96, "device": "cpu"}})
    stylizer = Stylizer(MEDIA / "styles" / f"{style}.jpg", settings)
    result = np.asarray(stylizer(MEDIA / f"{content}.jpg"))
    assert_matches_golden(result[None], f"{content}_{style}")


def test_result_matches_golden_video(tmp_path):
    settings = Settings.from_mapping({"run": {"size": 96, "end": "4f", "device": "cpu"}})
    stylize(MEDIA / "cockatoo.mp4", MEDIA / "styles" / "auvers.jpg", tmp_path / "out", settings)
    assert_matches_golden(read_stack(tmp_path / "out"), "cockatoo_auvers")
