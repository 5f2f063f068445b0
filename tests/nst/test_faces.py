"""Tests for template-based face detection."""

from pathlib import Path

import numpy as np
import pytest
import torch

from benchmarks.styles import SAMPLES
from vidstyle.media.images import read_style
from vidstyle.nst.faces import FACE_LAYER, detect_faces
from vidstyle.nst.saliency import SaliencyEstimator
from vidstyle.nst.weights import load_vgg
from vidstyle.ops.convert import to_tensor
from vidstyle.ops.resize import resize

OTHER_FACE = Path(__file__).with_name("hopper.jpg")
"""Not the template's person, and with glasses and a cap."""


def face_confidence(array, network):
    image = resize(to_tensor(np.ascontiguousarray(array)), (256, 256))
    return detect_faces(network(image, [FACE_LAYER])[FACE_LAYER], network)[0, 0]


@pytest.mark.parametrize("exposure", [1.0, 0.3])
def test_detects_another_face_but_not_flag_or_uniform(network, exposure):
    confidence = face_confidence((exposure * read_style(OTHER_FACE)).astype(np.uint8), network)
    assert confidence[5:9, 7:10].min() > 0.9
    assert confidence[:, :3].max() < 0.1
    assert confidence[13:].max() < 0.1


@pytest.mark.parametrize("exposure", [1.0, 0.3])
def test_detects_face_but_not_helmet(network, exposure):
    mirrored = read_style(SAMPLES / "face.jpg")[:, ::-1]
    confidence = face_confidence((exposure * mirrored).astype(np.uint8), network)
    assert confidence[3:5, 8:10].min() > 0.9
    assert confidence[9:].mean() < 0.02


def test_animal_face_detection_is_contrast_invariant(vgg19):
    """VGG-16 does not find this face."""
    rabbit = read_style(Path(__file__).with_name("rabbit.jpg"))
    sunny = resize(to_tensor(rabbit), (288, 512)).clamp(0, 1)
    masks = []
    foggy = 0.7 + 0.25 * sunny
    for image in (sunny, foggy):
        estimator = SaliencyEstimator(vgg19, image, 1.0)
        _, faces = estimator.estimate(image, torch.ones_like(image[:, :1]))
        masks.append(faces[0, 0])
    assert masks[0][130:170, 150:185].max() > 0.8
    np.testing.assert_allclose(masks[1], masks[0], atol=0.05)


def test_building_is_not_detected_as_face(network):
    assert face_confidence(read_style(SAMPLES / "photo.jpg"), network).max() < 0.1


@pytest.mark.usefixtures("real_hub")
def test_pale_sky_is_not_detected_as_face_with_torchvision_weights():
    network = load_vgg(model="vgg16")
    photo = read_style(SAMPLES / "photo.jpg")
    assert face_confidence(photo, network)[:6, 10:].max() < 0.1
    photo = photo.copy()
    photo[: len(photo) // 2] = 235, 228, 220
    assert face_confidence(photo, network)[:7].max() < 0.1
    assert face_confidence(read_style(OTHER_FACE), network)[5:9, 7:10].min() > 0.9
