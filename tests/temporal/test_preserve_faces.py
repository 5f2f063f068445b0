"""`preserve_faces` in a photo, in keyframes and between them."""

import cv2
import numpy as np
import pytest

from benchmarks.styles import SAMPLES
from tests.helpers import SHALLOW
from tests.people import find_people
from tests.pipeline.helpers import FAST_KEYWORDS
from vidstyle import Stylizer
from vidstyle.media.images.files import read_style
from vidstyle.ops.filters import band_pass

pytestmark = pytest.mark.slow

STYLE = SAMPLES / "styles/starry-night.jpg"
KEYWORDS = SHALLOW | {"iterations": 4}


@pytest.fixture(scope="module")
def portrait():
    """A head and shoulders, and masks of the face and of the scenery."""
    photo = cv2.resize(read_style(SAMPLES / "face.jpg"), (512, 512))[16:240, 112:336].copy()
    people = find_people(photo.astype(np.float32) / 255)
    near = cv2.dilate(people.skin_and_hair, np.ones((21, 21)))
    return photo, people.faces > 0.9, near == 0


def measure_strokes(result, photo, mask):
    return band_pass((result.astype(np.float32) - photo).mean(axis=2), 0.5, 3)[mask].std()


def test_face_gets_strokes_evenly_and_the_scenery_does_not(portrait):
    photo, face, scenery = portrait
    results = [Stylizer(STYLE, preserve_faces=x, **KEYWORDS)(photo) for x in (1, 0.5, 0)]
    spared, half, painted = (measure_strokes(result, photo, face) for result in results)
    assert half > 1.2 * spared
    assert painted > 1.2 * half
    before, _, after = (measure_strokes(result, photo, scenery) for result in results)
    assert after == pytest.approx(before, rel=0.05)


def test_face_that_passes_between_two_keyframes_gets_strokes(portrait):
    photo, face, _ = portrait
    canvas = np.pad(photo, ((0, 0), (224, 224), (0, 0)), "edge")
    frames = [canvas[:, offset : offset + 224] for offset in (0, 112, 224, 112, 0)]

    def measure(amount):
        keywords = FAST_KEYWORDS | {"cuts": "none", "follow_light": False}
        stylizer = Stylizer(STYLE, preserve_faces=amount, **keywords)
        return measure_strokes([*stylizer.video(frames)][2], photo, face)

    assert measure(0) > 1.3 * measure(1)
