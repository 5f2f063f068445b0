"""Tests of how the masks of people become protection from strokes."""

import numpy as np
import torch

from benchmarks.styles import SAMPLES
from tests.temporal.masks import draw, make_people
from vidstyle.config.settings import Settings
from vidstyle.media.images.files import read_style
from vidstyle.ops.convert import to_tensor
from vidstyle.ops.resize import resize
from vidstyle.subjects.saliency import SaliencyEstimator, saliency
from vidstyle.types import People


def test_neck_is_protected_like_the_face_unlike_the_wall_and_a_distant_arm(network):
    face, neck, arm = np.s_[10:40, 20:50], np.s_[40:50, 25:45], np.s_[40:50, 100:140]
    frame = torch.full((1, 3, *draw().shape), 0.5)
    estimator = SaliencyEstimator(network, frame, Settings.load())
    people = make_people(faces=draw(face), skin=draw(face, neck, arm))
    saliency = estimator.estimate(frame, people.transform(to_tensor))
    protection = saliency.protection[0, 0]
    assert protection[neck].min() > 0.85
    assert protection[arm].max() < 0.5
    assert protection[10:40, 54:60].max() < 0.3


def test_large_face_is_spared_less_than_a_small_face_in_the_same_frame(network):
    faces = torch.zeros(1, 1, 160, 320)
    faces[..., 20:140, 10:120] = faces[..., 60:96, 270:300] = 1
    frame = torch.full((1, 3, 160, 320), 0.5)
    estimator = SaliencyEstimator(network, frame, Settings.load())
    spared = estimator.estimate(frame, People(faces, faces, 0 * faces)).spared[0, 0]
    assert spared[60:96, 270:300].min() > 0.99
    assert spared[30:130, 20:110].max() < 0.6


def test_building_is_more_salient_than_sky(network):
    photo = to_tensor(read_style(SAMPLES / "photo.jpg"))
    features = network(resize(photo, (160, 240)), ["relu5_3"])["relu5_3"]
    weights = resize(saliency(features, features.square().mean()), (160, 240))[0, 0]
    pagoda, sky = weights[20:120, 40:120], weights[:60, 150:]
    assert pagoda.mean() > 3 * sky.mean()
