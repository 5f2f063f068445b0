"""Tests for template-based face detection."""

from pathlib import Path

import cv2
import numpy as np
import pytest
import torch

from benchmarks.styles import SAMPLES
from vidstyle import Stylizer
from vidstyle.config.settings import Settings
from vidstyle.media.images import read_style
from vidstyle.nst.faces import FACE_LAYER, detect_faces, locate_faces
from vidstyle.nst.saliency import SaliencyEstimator
from vidstyle.nst.skin import FaceTone, SkinDetector
from vidstyle.nst.weights import load_vgg
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.resize import resize

OTHER_FACE = Path(__file__).with_name("hopper.jpg")
"""Not the template's person, and with glasses and a cap."""


def face_confidence(array, network):
    image = resize(to_tensor(np.ascontiguousarray(array)), (256, 256))
    return detect_faces(network(image, [FACE_LAYER])[FACE_LAYER], network)[0, 0]


@pytest.mark.slow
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


def face_mask(image, network, tone=None):
    settings = Settings.load(working_size=512)
    estimator = SaliencyEstimator(network, image, settings)
    skin = SkinDetector(image, tone or FaceTone())
    return estimator.estimate(image, skin).faces[0, 0]


@pytest.mark.slow
def test_face_detection_is_contrast_invariant_given_the_skin_mask(network, monkeypatch):
    """The outline of a face follows the colour of skin, which fog weakens."""
    clear = resize(to_tensor(read_style(OTHER_FACE)), (256, 256)).clamp(0, 1)
    skin = SkinDetector(clear, FaceTone())(clear)
    monkeypatch.setattr(SkinDetector, "__call__", lambda *_: skin)
    mask = face_mask(clear, network)
    assert mask[80:144, 112:160].max() > 0.8
    np.testing.assert_allclose(face_mask(0.7 + 0.25 * clear, network), mask, atol=0.05)


def test_building_is_not_detected_as_face(network):
    assert face_confidence(read_style(SAMPLES / "photo.jpg"), network).max() < 0.1


@pytest.mark.slow
@pytest.mark.usefixtures("real_hub")
def test_pale_sky_is_not_detected_as_face_with_torchvision_weights():
    network = load_vgg(model="vgg16")
    photo = read_style(SAMPLES / "photo.jpg")
    assert face_confidence(photo, network)[:6, 10:].max() < 0.1
    photo = photo.copy()
    photo[: len(photo) // 2] = 235, 228, 220
    assert face_confidence(photo, network)[:7].max() < 0.1
    assert face_confidence(read_style(OTHER_FACE), network)[5:9, 7:10].min() > 0.9


@pytest.mark.slow
def test_small_face_keeps_its_features_in_keyframes_and_between():
    """The face is 30 pixels wide, and jumps too far for the flow, so its pixels are always new."""
    head = 0.6 * resize(read_style(OTHER_FACE), (88, 88), "area") + 15
    frames = np.stack([resize(read_style(SAMPLES / "photo.jpg"), (112, 272), "area")] * 3)
    for index, frame in enumerate(frames):
        frame[24:, 90 * index :][:, :88] = head
    stylizer = Stylizer(SAMPLES / "style.jpg", preset="draft", cuts="none")
    results = [*stylizer.video(frames)]

    def extract_features(video, index):
        luma = video[index].mean(axis=2)
        return (luma - cv2.GaussianBlur(luma, (0, 0), 1.5))[48:72, 90 * index :][:, 34:58].ravel()

    first, between = (
        np.corrcoef(extract_features(frames, index), extract_features(results, index))[0, 1]
        for index in (0, 1)
    )
    assert first > 0.865  # 0.84 if the features are smoothed too
    assert between > 0.92  # 0.90


@pytest.mark.slow
@pytest.mark.parametrize("wall", [(215, 190, 150), (150, 165, 180)], ids=["beige", "blue"])
def test_mask_of_a_close_up_has_no_holes_and_spreads_no_further_on_the_wall(
    network, monkeypatch, wall
):
    def draw_oval(margin):
        axes = 125 + margin, 170 + margin
        return cv2.ellipse(np.zeros((384, 384), np.uint8), (192, 185), axes, 0, 0, 360, 1, -1) > 0

    head = resize(resize(read_style(SAMPLES / "face.jpg"), (512, 512))[60:180, 165:285], (384, 384))
    image = to_tensor(np.where(draw_oval(0)[..., None], head, np.uint8(wall)))
    tone = FaceTone.measure(to_array(image, np.float32), locate_faces(image, network))
    mask = face_mask(image, network, tone)
    monkeypatch.setattr(SaliencyEstimator, "_segment_faces", lambda *_: torch.zeros(1))
    one_scale = face_mask(image, network)
    assert one_scale[draw_oval(-15)].min() < 0.3
    assert mask[draw_oval(-15)].quantile(0.02) > 0.8
    assert (mask - one_scale)[~draw_oval(3)].max() < 0.1
