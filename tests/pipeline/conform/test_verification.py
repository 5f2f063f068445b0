"""A frame that was only encoded again equals its proof, and a changed frame does not."""

from functools import cache
from io import BytesIO
from itertools import islice
from pathlib import Path

import av
import cv2
import numpy as np
import pytest
from PIL import Image

from vidstyle.pipeline.conform.verification import find_unchanged_frames
from vidstyle.pipeline.workspace.proofs import read_proof, write_proof

BOX = np.s_[60:108, 140:188]


def encode(images, crf):
    file = BytesIO()
    with av.open(file, "w", "mp4") as container:
        stream = container.add_stream("libx264", 25, {"crf": str(crf)}, width=320, height=180)
        for image in images:
            container.mux(stream.encode(av.VideoFrame.from_ndarray(np.uint8(image.clip(0, 255)))))
        container.mux(stream.encode())
    with av.open(BytesIO(file.getvalue())) as container:
        return [frame.to_ndarray(format="rgb24") for frame in container.decode(video=0)]


@cache
def read_master():
    with av.open(Path(__file__).parents[3] / "sample_media" / "rabbit.mp4") as container:
        frames = islice(container.decode(video=0), 12)
        return [frame.to_ndarray(width=320, height=180, format="rgb24") for frame in frames]


@pytest.fixture(scope="module")
def proofs(tmp_path_factory):
    file = tmp_path_factory.mktemp("proofs") / "proof.jpg"
    return [write_proof(file, image) or read_proof(file) for image in encode(read_master(), 18)]


def write(image, opacity):
    titled = cv2.putText(image.copy(), "2027", (140, 90), 0, 0.5, (255, 255, 255))
    return cv2.addWeighted(titled, opacity, image, 1 - opacity, 0)


def in_box(change):
    def apply(image):
        image = image.astype(np.float32)
        image[BOX] = change(image[BOX])
        return image

    return apply


CHANGES = {
    "title": lambda image: write(image, 1),
    "faint title": lambda image: write(image, 0.25),
    "blurred spot": in_box(lambda box: cv2.GaussianBlur(box, (0, 0), 5)),
    "other hue": in_box(lambda box: box + np.array([25, -15, 10])),
    "grade": lambda image: image + np.array([3, 0, -3]),
    "softer frame": lambda image: cv2.GaussianBlur(image, (0, 0), 1.2),
}


def test_new_encoding_changes_no_frame(proofs):
    assert find_unchanged_frames(zip(proofs, encode(read_master(), 23), strict=True)).all()


@pytest.mark.parametrize("name", CHANGES)
def test_change_costs_its_frames(proofs, name):
    master = read_master()
    images = encode([*master[:3], *map(CHANGES[name], master[3:9]), *master[9:]], 23)
    is_unchanged = find_unchanged_frames(zip(proofs, images, strict=True))
    assert not is_unchanged[3:9].any()
    assert is_unchanged[[0, 1, 2, 10, 11]].all()  # the codec takes a frame to restore a blur


@pytest.mark.parametrize(("ink", "paper"), [((255, 255, 0), (0, 0, 255)), (3 * [255], (255, 0, 0))])
def test_unchanged_coloured_title_equals_its_proof(tmp_path, ink, paper):
    card = cv2.putText(np.full((180, 320, 3), paper, np.uint8), "Score 12", (60, 99), 0, 1, ink, 2)
    Image.fromarray(card).save(tmp_path / "proof.jpg", quality=90)  # as 1.10.0 has stored it
    assert find_unchanged_frames(6 * [(read_proof(tmp_path / "proof.jpg"), card)]).all()


def test_faint_spot_is_a_change_only_if_it_lasts():
    wall = np.full((180, 320, 3), 128, np.uint8)
    spotted = wall.copy()
    spotted[80:96, 160:176] += 3
    assert find_unchanged_frames((wall, x) for x in [spotted, wall, spotted, spotted]).all()
    assert not find_unchanged_frames(4 * [(wall, spotted)]).any()


def test_pattern_on_the_whole_frame_is_not_taken_for_noise():
    wall = np.full((180, 320, 3), 128, np.uint8)
    stripes = np.sin(np.arange(320) * np.pi / 4)[:, None]
    assert find_unchanged_frames([(wall, np.uint8(wall + np.rint(1 * stripes)))]).all()
    assert not find_unchanged_frames([(wall, np.uint8(wall + np.rint(6 * stripes)))]).any()


def test_short_lapse_between_changed_frames_counts_as_changed(proofs):
    pairs = [(None if n in (0, 4, 9) else proof, proof) for n, proof in enumerate(proofs)]
    assert np.flatnonzero(find_unchanged_frames(pairs)).tolist() == [5, 6, 7, 8, 10, 11]


def test_damaged_proof_is_none(tmp_path):
    file = tmp_path / "proof.jpg"
    assert read_proof(file) is None
    write_proof(file, read_master()[0])
    file.write_bytes(file.read_bytes()[:5000])
    assert read_proof(file) is None
