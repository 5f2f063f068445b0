"""Tests of the masks of faces, skin and hair, on photos to which the probe was not fitted."""

from pathlib import Path

import cv2
import numpy as np
import pytest
import torch

from benchmarks import people as fitting
from benchmarks.styles import SAMPLES
from tests.arrays import call_on_arrays
from tests.clips import read_frames
from tests.people import find_people
from tests.temporal.portraits import CHEEKS, HAIR, color_head
from vidstyle import Stylizer
from vidstyle.media.images.files import read_style
from vidstyle.networks.weights import HUB_DINOV2, download_file, load_dinov2
from vidstyle.ops.guided import joint_bilateral_filter
from vidstyle.ops.resize import resize
from vidstyle.types import to_float

OTHER_FACE = Path(__file__).parents[1] / "hopper.jpg"
"""A portrait with glasses and a cap."""
CONDITIONS = {
    "clear": lambda photo: photo,
    "dark": lambda photo: 0.3 * photo,
    "foggy": lambda photo: 0.7 + 0.25 * photo,
    "grey": lambda photo: photo[..., [1, 1, 1]],
    "blue": lambda photo: photo * np.float32([0.5, 0.7, 1]),
}


def read_photo(path):
    return to_float(resize(read_style(path), (256, 256)))


@pytest.mark.slow
@pytest.mark.parametrize("condition", CONDITIONS)
def test_detects_face_but_not_flag_or_uniform(condition):
    faces, skin, _ = find_people(CONDITIONS[condition](read_photo(OTHER_FACE)))
    assert faces[80:144, 112:160].min() > 0.9
    assert (skin >= faces).all()
    assert faces[:, :48].max() < 0.1
    assert faces[208:].max() < 0.1


@pytest.mark.parametrize("condition", CONDITIONS)
@pytest.mark.parametrize("is_coarse", [pytest.param(False, marks=pytest.mark.slow), True])
def test_detects_face_but_not_helmet(condition, is_coarse):
    mirrored = CONDITIONS[condition](read_photo(SAMPLES / "face.jpg")[:, ::-1])
    faces, *_ = find_people(mirrored, is_coarse=is_coarse)
    assert faces[48:76, 132:156].min() > 0.9
    assert faces[144:].mean() < 0.02


@pytest.mark.slow
def test_masks_are_contrast_invariant():
    clear = read_photo(OTHER_FACE)
    np.testing.assert_allclose(find_people(0.7 + 0.25 * clear), find_people(clear), atol=0.05)


@pytest.mark.slow
@pytest.mark.parametrize("sky_rows", [0, 128])
def test_building_and_pale_sky_are_neither_face_nor_skin(sky_rows):
    photo = read_photo(SAMPLES / "photo.jpg")
    photo[:sky_rows] = np.divide((235, 228, 220), 255)
    assert np.max(find_people(photo)) < 0.1


@pytest.mark.parametrize("size", [(4, 4), (16, 384), (64, 96)], ids=str)
@pytest.mark.parametrize("color", [(0, 0, 0), (0.8, 0.6, 0.45)], ids=["black", "beige"])
def test_blank_frame_of_any_size_shows_nobody(size, color):
    masks = find_people(np.full((*size, 3), color, np.float32))
    np.testing.assert_array_equal(masks, np.zeros((3, *size)))


def test_bilateral_filter_averages_only_on_each_side_of_an_edge():
    values, guide = np.float32([[0, 3, 6, 30, 60], [0, 0, 0, 1, 1]])[:, None, :, None]
    result = call_on_arrays(joint_bilateral_filter, values, guide, (-1, 0, 1), sigma=0.1)
    np.testing.assert_allclose(result.ravel(), [1, 3, 4.5, 45, 50], rtol=1e-5)


@pytest.mark.slow
@pytest.mark.usefixtures("real_hub")
@pytest.mark.parametrize("size", [(126, 224), (154, 70)], ids=str)
def test_backbone_equals_the_model_of_transformers(size):
    transformers = pytest.importorskip("transformers")
    repository, revision = HUB_DINOV2
    directory = download_file(repository, "config.json", revision).parent
    reference = transformers.Dinov2Model.from_pretrained(directory).requires_grad_(False)
    image = torch.randn(1, 3, *size, generator=torch.Generator().manual_seed(0))
    tokens = reference.embeddings(image)
    network = load_dinov2(12, torch.float32, image.device)
    for block, output in zip(reference.encoder.layer, network(image), strict=True):
        tokens = block(tokens)
        torch.testing.assert_close(output.flatten(2).mT, tokens[:, 1:], rtol=1e-4, atol=1e-3)


@pytest.mark.slow
def test_script_fits_a_probe_that_finds_what_was_labelled(monkeypatch):
    """The labels call the flag a face, which the bundled probe does not."""
    labels = np.zeros((256, 256), np.uint8)
    labels[:160, :48] = fitting.FACE
    examples = [(read_photo(OTHER_FACE), labels)]
    assert fitting.score_probe(examples)["recall of skin"][0] == 0
    probe = fitting.fit_probe(2 * examples, [(read_photo(SAMPLES / "photo.jpg"), 0 * labels)])
    monkeypatch.setattr("vidstyle.subjects.people._load_probe", lambda _: probe)
    for figure in "recall of skin", "precision of skin":
        assert np.divide(*fitting.score_probe(examples)[figure]) > 0.75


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
def test_mask_of_a_close_up_has_no_holes_and_spreads_no_further_on_the_wall(wall):
    def draw_oval(margin):
        axes = 125 + margin, 170 + margin
        return cv2.ellipse(np.zeros((384, 384), np.uint8), (192, 185), axes, 0, 0, 360, 1, -1) > 0

    head = resize(resize(read_style(SAMPLES / "face.jpg"), (512, 512))[60:180, 165:285], (384, 384))
    faces, *_ = find_people(to_float(np.where(draw_oval(0)[..., None], head, np.uint8(wall))))
    below_the_hair = np.arange(384)[:, None] > 100
    assert np.quantile(faces[draw_oval(-15) & below_the_hair], 0.02) > 0.8
    assert faces[~draw_oval(3)].max() < 0.1


def read_dog():
    """Returns a close-up of the sample clip's dog, (256, 256, 3) in [0, 1]."""
    frame = read_frames(SAMPLES / "clip.mp4")[30]
    return to_float(resize(frame[90:330, 170:410], (256, 256)))


@pytest.mark.parametrize("is_coarse", [pytest.param(False, marks=pytest.mark.slow), True])
def test_pet_in_close_up_has_neither_skin_nor_hair(is_coarse):
    assert find_people(read_dog(), is_coarse=is_coarse).skin_and_hair.max() < 0.1


@pytest.mark.slow
def test_cat_in_close_up_has_neither_skin_nor_hair():
    cat = to_float(read_style(OTHER_FACE.with_name("chelsea.jpg")))
    assert find_people(cat).skin_and_hair.mean() < 0.005


@pytest.mark.slow
def test_close_up_of_two_eyes_is_skin_up_to_the_corners():
    eyes = read_style(SAMPLES / "face.jpg")[85:125, 190:260]  # hair fills a twentieth
    assert find_people(to_float(resize(eyes, (180, 320)))).skin.mean() > 0.92


@pytest.mark.slow
def test_person_beside_a_pet_is_found():
    faces, _, hair = find_people(np.hstack([read_photo(OTHER_FACE)[:, :200], read_dog()]))
    assert faces[80:144, 112:160].min() > 0.9
    assert hair[:, 200:].max() < 0.1


@pytest.mark.slow
@pytest.mark.parametrize("color", [(22, 20, 20), (150, 70, 35), (200, 170, 110)], ids=str)
def test_hair_is_no_skin_and_leaves_no_gap_at_the_hairline(color):
    people = find_people(to_float(resize(color_head(color), (256, 256))))
    people = people.transform(lambda mask: resize(mask, (128, 128)))
    assert people.hair[HAIR].mean() > 0.9
    assert not people.hair[CHEEKS].any()
    assert people.skin_and_hair[12:60, 52:84].min() > 0.99


@pytest.mark.slow
def test_hair_is_found_without_any_skin_nearby():
    crown = resize(color_head((22, 20, 20))[:30, 20:116], (112, 256))
    assert find_people(to_float(crown)).hair.mean() > 0.25


def test_nothing_is_hair_without_dinov2():
    people = find_people(to_float(color_head((150, 70, 35))), "hue")
    assert people.skin[CHEEKS].mean() > 0.5
    assert not people.hair.any()
