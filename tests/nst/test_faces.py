"""Faces are found by one example."""

import numpy as np
import pytest
import torch

from benchmarks.looks import SAMPLES
from vidstyle.imaging import resize, to_tensor
from vidstyle.media.images import read_style
from vidstyle.media.reader import open_source
from vidstyle.nst.faces import FACE_LAYER, find_faces
from vidstyle.nst.saliency import Finder
from vidstyle.settings import RunSettings


def faces_in(picture, network):
    image = resize(to_tensor(np.ascontiguousarray(picture)), (256, 256))
    return find_faces(network(image, [FACE_LAYER])[FACE_LAYER], network)[0, 0]


@pytest.mark.parametrize("light", [1.0, 0.3])
def test_a_face_is_found_but_not_the_helmet_under_it(network, light):
    mirrored = read_style(SAMPLES / "face.jpg")[:, ::-1]
    found = faces_in((light * mirrored).astype(np.uint8), network)
    assert found[3:5, 8:10].min() > 0.9
    assert found[9:].mean() < 0.02


def test_the_rabbits_face_is_found_in_fog_as_in_sun(network):
    frame = next(open_source(SAMPLES / "clip.mp4", RunSettings()).frames())
    sunny = resize(to_tensor(frame.rgb), (288, 512)).clamp(0, 1)
    found = []
    for image in (sunny, 0.7 + 0.25 * sunny):
        _, faces = Finder(network, image, 1.0).find(image, torch.ones_like(image[:, :1]))
        found.append(faces[0, 0])
    assert found[0][130:170, 150:185].max() > 0.8
    np.testing.assert_allclose(found[1], found[0], atol=0.05)


def test_a_tower_is_no_face(network):
    assert faces_in(read_style(SAMPLES / "photo.jpg"), network).max() < 0.1
