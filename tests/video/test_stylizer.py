"""What can be relied on when the frames of a film are painted."""

from __future__ import annotations

from fractions import Fraction
from typing import Any

import cv2
import numpy as np
import pytest

from vidstyle.errors import UsageError
from vidstyle.nst.target import Blend
from vidstyle.settings import Settings
from vidstyle.types import Frame, Picture
from vidstyle.video.stylizer import Step, Stylized, Stylizer

SIZE = 64, 96
RED = 250, 10, 10


def clouds(seed: int, size: tuple[int, int] = SIZE, smooth: int = 8) -> Any:
    """(H, W, 3) uint8: squares of random colours."""
    height, width = size
    small = (height // smooth + 1, width // smooth + 1, 3)
    colors = (255 * np.random.default_rng(seed).random(small)).astype(np.uint8)
    return np.kron(colors, np.ones((smooth, smooth, 1), np.uint8))[:height, :width]


STYLE = clouds(1, smooth=4)
WIDE = clouds(0, (64, 160), 4)


def film(pictures: list[Any]) -> list[Frame]:
    return [
        Frame(index, Fraction(index, 24), np.ascontiguousarray(picture))
        for index, picture in enumerate(pictures)
    ]


def panning(count: int, speed: int = 2) -> list[Frame]:
    """The camera moves to the right."""
    return film([WIDE[:, speed * index : speed * index + 96] for index in range(count)])


def stylizer(*styles: Picture, **sections: dict[str, Any]) -> Stylizer:
    """Takes only a few steps, with shallow layers."""
    few = {"optimize": {"first_iterations": 3, "iterations": 2}}
    shallow = {"style": {"layers": ["relu1_1", "relu2_1"]}, "content": {"layers": ["relu2_1"]}}
    return Stylizer(styles or [STYLE], Settings.from_mapping(few, shallow, sections))


def images(painted: list[Stylized]) -> Any:
    return np.stack([frame.image for frame in painted]).astype(int)


def test_only_what_changes_is_painted() -> None:
    """A frame is repeated, then a ball passes a wall."""
    wall = clouds(0, (64, 128), 16)
    pictures = [wall.copy() for _ in range(6)]
    for index in (2, 3, 4):
        pictures[index][16:40, 16 * index : 16 * index + 20] = (240, 240, 20)
    painted = list(stylizer(run={"paint_size": 128}).film(film(pictures)))
    first, again, ball, *_, last = images(painted)
    np.testing.assert_array_equal(again, first)
    assert painted[1].mpx_steps == 0
    assert np.abs(ball - first)[18:38, 34:50].mean() > 20
    np.testing.assert_array_equal(ball[:, 108:], first[:, 108:])
    assert np.abs(last - first)[16:40, 32:84].mean() < 1  # the same strokes as before


def test_what_is_behind_a_thing_that_pauses_over_two_keys_keeps_its_paint() -> None:
    wall = clouds(0, (64, 128), 16)
    parked = wall.copy()
    parked[16:40, 32:56] = (240, 240, 20)
    frames = film([wall, parked, parked, parked, parked, wall])
    first, *_, last = images(list(stylizer(temporal={"key_interval": 2}).film(frames)))
    assert np.abs(last - first)[20:36, 36:52].mean() < 2


def test_the_painting_moves_with_the_camera_and_resumes_at_a_key_frame() -> None:
    """The film repeats every frame, as drawn ones do, and is painted at half its size. After the
    first key frame, it is black for a moment."""
    pictures = [frame.picture for frame in panning(6) for _ in range(2)]
    pictures[5:7] = [np.zeros_like(pictures[0])] * 2
    frames = film(pictures)
    painter = stylizer(STYLE, clouds(5), run={"paint_size": 48}, temporal={"key_interval": 4})
    painted = list(painter.film(frames))
    first, *_, last = images(painted)
    stuck = np.abs(last[:, 8:76] - first[:, 8:76]).mean()
    moved = np.abs(last[:, 8:76] - first[:, 18:86]).mean()
    assert moved < 0.7 * stuck
    key = next(frame for frame in painted[1:] if frame.state is not None)
    after = key.frame.index + 1
    rest = list(painter.film(frames[after:], key.state))
    np.testing.assert_array_equal(images(rest), images(painted)[after:])


def test_what_a_shaking_camera_shows_only_between_keys_is_painted_boldly() -> None:
    """Only the cost of bold paint grows with `first_iterations`."""
    frames = film([WIDE[:, left : left + 96] for left in (0, 8, 0)])
    costs = []
    for steps in (2, 8):
        painter = stylizer(optimize={"first_iterations": steps})
        _, between, _ = painter.film(frames)
        costs.append(between.mpx_steps)
    assert costs[1] > 1.2 * costs[0] > 0


def test_the_painting_moves_with_a_very_slow_camera() -> None:
    """0.08 pixels a frame look like noise."""
    wide = cv2.GaussianBlur(WIDE, (0, 0), 3)
    pictures = []
    for index in range(32):
        shift = np.array([[1, 0, -0.08 * index], [0, 1, 0]])
        pictures.append(cv2.warpAffine(wide, shift, (160, 64), flags=cv2.INTER_CUBIC)[:, :96])
    first, *_, last = images(list(stylizer().film(film(pictures)))).mean(axis=3)
    window = cv2.createHanningWindow((80, 48), cv2.CV_64F)
    (moved, _), _ = cv2.phaseCorrelate(first[8:-8, 8:-8], last[8:-8, 8:-8], window)
    assert moved == pytest.approx(-0.08 * 31, abs=0.9)


def test_a_slow_zoom_does_not_stretch_the_strokes() -> None:
    """From one key frame to the next, it zooms by only 4 %."""
    scene = cv2.GaussianBlur(clouds(3), (0, 0), 2)
    pictures = []
    for index in range(33):
        zoom = cv2.getRotationMatrix2D((48, 32), 0, 1.02**index)
        pictures.append(cv2.warpAffine(scene, zoom, (96, 64), flags=cv2.INTER_CUBIC))
    painter = stylizer(temporal={"key_interval": 2})
    first, *_, last = images(list(painter.film(film(pictures))))
    stretched = cv2.warpAffine(first.astype(np.float32), zoom, (96, 64), flags=cv2.INTER_CUBIC)
    strokes = np.diff([stretched, last], axis=2).reshape(2, -1)
    assert np.corrcoef(strokes)[0, 1] < 0.4  # 0.6 if paint is never renewed


def test_new_sky_does_not_repeat_the_strokes_beside_it() -> None:
    sky = cv2.GaussianBlur(clouds(3, (40, 128), 16), (0, 0), 10) // 8 + 170
    ground = clouds(4, (56, 96), 4)
    pictures = [np.vstack([sky[:, 4 * t : 4 * t + 96], ground]) for t in range(8)]
    *_, last = images(list(stylizer(run={"paint_size": 96}).film(film(pictures))))
    assert np.abs(last[4:32, 72:92] - last[4:32, 76:96]).mean() > 6


def test_fades_and_black_bars_with_subtitles_stay_as_they_are() -> None:
    picture = WIDE[:, :96].copy()
    picture[:12] = picture[52:] = 0
    titled = picture.copy()
    titled[56:60, 30:60:2] = 255
    pictures = [0 * picture, picture // 4, picture // 2, picture, titled, 0 * picture]
    black, dim, dusk, full, subtitled, end = images(list(stylizer().film(film(pictures))))
    assert not black.any()
    assert not end.any()
    assert not full[:12].any()
    assert full[12].any()
    np.testing.assert_array_equal(subtitled[52:], titled[52:])
    assert dim.mean() / full.mean() == pytest.approx(0.25, abs=0.1)
    assert dusk.mean() / full.mean() == pytest.approx(0.5, abs=0.15)


def test_who_moves_is_whole_in_a_fade() -> None:
    """After it, the film is painted as if there had been none."""
    faded = []
    for index in range(8):
        picture = clouds(0, (64, 128), 16) // 2 + 40
        picture[16:44, 12 * index : 12 * index + 24] = 230, 225, 200
        faded.append((picture * min((index + 1) / 6, 1)).astype(np.uint8))
    *_, after_fade = images(list(stylizer().film(film(faded))))
    expected = stylizer().image(picture)
    forms_apart = np.abs(cv2.blur((after_fade - expected).astype(np.float32), (8, 8)))
    assert forms_apart.mean() < 18


def test_a_card_of_one_colour_does_not_give_a_film_its_colours() -> None:
    card = np.full((*SIZE, 3), (0, 0, 255), np.uint8)
    picture = WIDE[:, :96] // 2 + 64
    *_, after_card = images(list(stylizer().film(film([card, picture]))))
    mean = after_card.mean(axis=(0, 1))
    assert np.abs(mean - STYLE.mean(axis=(0, 1))).max() < 20


def test_light_from_one_side_lights_the_strokes_that_are_there() -> None:
    """They are not painted anew, and the other side stays as it is."""
    window = np.linspace(1, 0, 96)[:, None]
    room = 100 + 0.3 * WIDE[:, :96]
    pictures = [(room + light * window).astype(np.uint8) for light in (0, 8, 16)]
    painted = list(stylizer().film(film(pictures)))
    assert [one.mpx_steps for one in painted[1:]] == [0, 0]
    dark, _, lit = images(painted)
    assert lit[:, :30].mean() > 1.2 * dark[:, :30].mean()
    assert np.abs(lit - dark)[:, 90:].mean() < 2


def test_lightning_leaves_no_trace() -> None:
    night = WIDE[:, :96] // 4
    before, lightning, after = images(list(stylizer().film(film([night, 4 * night, night]))))
    assert lightning.mean() > 1.5 * before.mean()
    assert after.mean() == pytest.approx(before.mean(), rel=0.1)


def test_a_film_that_suddenly_shows_something_else_is_painted_anew() -> None:
    *_, last = images(list(stylizer().film(film([clouds(3), clouds(4), clouds(4)]))))
    new, old = (stylizer().image(clouds(seed)).astype(int) for seed in (4, 3))
    assert np.abs(last - new).mean() < 0.7 * np.abs(last - old).mean()


def test_a_resting_film_changes_with_its_schedule() -> None:
    class Schedule:
        def at(self, frame: Frame) -> Blend:
            return Blend((1.0, 0.0) if frame.index < 1 else (0.0, 1.0))

    light, dark = np.full_like(STYLE, 230), np.full_like(STYLE, 20)
    rests = film([WIDE[:, :96]] * 4)
    guide: Any = Schedule()
    first, *_, last = images(list(stylizer(light, dark).film(rests, guide=guide)))
    assert last.mean() < first.mean() - 10


def test_a_loop_ends_as_it_begins() -> None:
    """Also if its last frame would be a key."""
    there_and_back = film([WIDE[:, left : left + 96] for left in (0, 24, 0)])
    looping = stylizer(temporal={"loop": True, "key_interval": 2})
    first, _, last = images(list(looping.film(there_and_back)))
    assert np.abs(last - first).mean() < 2


def test_without_a_temporal_weight_every_frame_is_painted_by_itself() -> None:
    frames = panning(2)
    _, second = stylizer(temporal={"weight": 0}).film(frames)
    np.testing.assert_array_equal(second.image, stylizer().image(frames[1].picture))


def drawn(frame: Frame, left: int) -> Any:
    """The frame in other colours, with a red square on it."""
    picture = 255 - frame.picture // 2
    picture[20:44, left : left + 24] = RED
    return picture


def test_a_film_follows_its_frames_that_were_painted_by_hand() -> None:
    """In both directions, over many key frames."""
    frames = panning(12, speed=1)
    by_hand = {index: drawn(frames[index], 40 - index) for index in (4, 9)}
    painter = stylizer(temporal={"key_interval": 2})
    painted = list(painter.film(frames, by_hand=by_hand))
    for index, picture in by_hand.items():
        np.testing.assert_array_equal(painted[index].image, picture)
    for index in (0, 6, 11):
        inside = painted[index].image[22:42, 42 - index : 62 - index]
        assert (np.abs(inside.astype(int) - RED).max(axis=2) < 60).mean() > 0.9
    rest = list(painter.film(frames[5:], painted[4].state, by_hand=by_hand))
    np.testing.assert_array_equal(images(rest), images(painted)[5:])


def test_frames_between_two_painted_by_hand_are_blended() -> None:
    frames = film([WIDE[:, :96], WIDE[:, :96], WIDE[:, 1:97], WIDE[:, 1:97], WIDE[:, 1:97]])
    by_hand = {0: np.full((*SIZE, 3), 40, np.uint8), 4: np.full((*SIZE, 3), 200, np.uint8)}
    painted = images(list(stylizer().film(frames, by_hand=by_hand)))
    light = list(painted[:, 8:-8, 8:-8].mean(axis=(1, 2, 3)))
    assert light == sorted(light)
    assert (light[0], light[4]) == (40, 200)
    assert 60 < light[2] < 180


def test_a_picture_keeps_its_16_bits_and_every_step_is_told() -> None:
    steps: list[Step] = []
    settings = Settings.from_mapping({"optimize": {"first_iterations": 3}})
    deep = WIDE[:, :96].astype(np.uint16) * 257
    painted = Stylizer(STYLE, settings, steps.append).image(deep)
    assert painted.dtype == np.uint16
    assert painted.shape == deep.shape
    fractions = [step.fraction for step in steps]
    assert fractions == sorted(fractions)
    assert fractions[-1] == pytest.approx(1)
    so_far = steps[0].image
    assert so_far is not None
    assert so_far().dtype == np.uint8


def test_arrays_that_cannot_be_painted_are_explained() -> None:
    with pytest.raises(UsageError, match="a picture of 96×3 pixels is too small to paint"):
        stylizer().image(WIDE[:3, :96])
    with pytest.raises(UsageError, match=r"\(height, width, 3\) of uint8 or uint16"):
        stylizer().image(WIDE / 255)


def test_a_key_frame_keeps_the_strokes_next_to_what_the_camera_turns_to() -> None:
    first, key = images(list(stylizer().film(panning(2, speed=8))))
    assert np.abs(key[8:-8, 78:82] - first[8:-8, 86:90]).mean() < 4
