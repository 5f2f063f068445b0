"""Compares the default preset's results, with torchvision's VGG-16, to the images in `golden/`.

To regenerate them after an intended change: `UPDATE_GOLDEN=1 python -m pytest tests/test_golden.py`
"""

import os
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from vidstyle import Settings, Stylizer

GOLDEN = Path(__file__).parent / "golden"
MEDIA = Path(__file__).parent.parent / "sample_media"
MAX_DIFFERENCE = 2.0
"""Mean, in 8-bit levels. Other instruction sets give up to 0.7;
twice the style weight, 2.5 to 7."""


@pytest.mark.usefixtures("real_hub")
@pytest.mark.parametrize(("content", "style"), [("photo", "starry-night"), ("face", "linocut")])
def test_result_matches_golden_image(content, style):
    settings = Settings.from_mapping({"run": {"model": "vgg16", "size": 96, "device": "cpu"}})
    stylizer = Stylizer(MEDIA / "styles" / f"{style}.jpg", settings)
    result = np.asarray(stylizer(MEDIA / f"{content}.jpg"))
    path = GOLDEN / f"{content}_{style}.png"
    if os.environ.get("UPDATE_GOLDEN"):
        Image.fromarray(result).save(path)
    with Image.open(path) as golden:
        difference = result.astype(np.float32) - np.asarray(golden)
    assert np.abs(difference).mean() < MAX_DIFFERENCE
