"""Faces are found by one example."""

import numpy as np
import pytest

from benchmarks.looks import SAMPLES
from vidstyle.imaging import resize, to_tensor
from vidstyle.media.images import read_style
from vidstyle.nst.faces import FACE_LAYER, find_faces


def faces_in(picture, network):
    image = resize(to_tensor(np.ascontiguousarray(picture)), (256, 256))
    return find_faces(network(image, [FACE_LAYER])[FACE_LAYER], network)[0, 0]


@pytest.mark.parametrize("light", [1.0, 0.3])
def test_a_face_is_found_but_not_the_helmet_under_it(network, light):
    mirrored = read_style(SAMPLES / "face.jpg")[:, ::-1]
    found = faces_in((light * mirrored).astype(np.uint8), network)
    assert found[3:5, 8:10].min() > 0.9
    assert found[9:].mean() < 0.02


def test_a_tower_is_no_face(network):
    assert faces_in(read_style(SAMPLES / "photo.jpg"), network).max() < 0.1
