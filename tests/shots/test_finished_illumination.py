"""Tests the illumination gain on finished pictures. Each past fault stands beside its opposite."""

import itertools
from fractions import Fraction

import cv2
import numpy as np
import pytest

from benchmarks.styles import SAMPLES
from tests.clips import make_clip, read_frames
from tests.helpers import NO_SUBJECTS
from tests.pipeline.helpers import fast_keywords, read_stack
from vidstyle import Stylizer
from vidstyle import stylize as stylize_file
from vidstyle.media.images.files import read_style
from vidstyle.ops.resize import resize
from vidstyle.shots.cuts import split_shots
from vidstyle.types import Frame

SIZE = 54, 96
PHOTO = resize(read_frames(SAMPLES / "clip.mp4")[0], SIZE, "area")
STYLE = resize(read_style(SAMPLES / "styles" / "starry-night.jpg"), (64, 80))
BRIGHT_STYLE = resize(read_style(SAMPLES / "styles" / "great-wave.jpg"), (64, 80))
LAMP = np.s_[8:14, 70:78]
SCENERY = np.s_[:, 18:36]
"""Rows of all frames that neither the lamp nor any lettering reaches."""


def stylize(images, fps=12, keyframes=None, style=STYLE, **keywords):
    stylizer = Stylizer(style, **fast_keywords(flow="none", **NO_SUBJECTS) | keywords)
    return np.stack([*stylizer.video(images, fps=fps, keyframes=keyframes)]).astype(float)


def illuminate(gains):
    """Returns a frame of `PHOTO` for each gain, which is grey or RGB."""
    return np.stack([np.multiply(PHOTO, gain).round().astype(np.uint8) for gain in gains])


def means(video):
    return video.mean(axis=(1, 2, 3))


def add_lettering(images, opacity):
    """Adds a white subtitle that fills most of its rows, and a logo."""
    letters = np.zeros((*SIZE, 1))
    letters[44:49, 8:88] = np.resize([1, 1, 0], 80)[:, None]
    letters[4:9, 82:90] = 1
    return (images + opacity * letters * (255 - images)).round().astype(np.uint8)


@pytest.fixture(scope="module")
def steady_mean():
    return stylize([PHOTO]).mean()


@pytest.mark.slow
@pytest.mark.parametrize("dtype", [np.uint8, np.uint16])
def test_lamp_stays_lit_in_a_fade_and_a_white_surface_does_not(dtype):
    gains = np.interp(range(30), (14, 28), (1, 0.15))
    images = illuminate(gains)
    images[:, *LAMP] = 250
    images[:, 8:14, 20:28] = (250 * gains)[:, None, None, None]
    video = stylize(images.astype(dtype) * dtype(np.iinfo(dtype).max // 255))
    assert video[-1][LAMP].mean() > 0.8 * video[0][LAMP].mean()
    assert video[-1, 8:14, 20:28].mean() < 0.25 * video[0, 8:14, 20:28].mean()
    assert video[-1].mean() < 0.25 * video[0].mean()


@pytest.mark.slow
def test_lamp_in_a_dim_painting_is_shown_as_painted():
    images = illuminate(np.interp(range(24), (14, 18), (1, 0.3)))
    images[:, *LAMP] = 250
    painted = images[21].copy()
    painted[LAMP] = 200, 120, 20
    video = stylize(images, keyframes={21: painted})
    assert video[21] == pytest.approx(painted, abs=1)
    assert video[[20, 22], 10, 74] == pytest.approx(np.array([[200, 120, 20]] * 2), abs=20)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fps", "lamp_fraction", "dim_brightness"), [(30, 0.12, 1), (12, 0.6, 0.4)]
)
def test_prevailing_gain_is_shown_at_full_brightness(
    fps, lamp_fraction, dim_brightness, steady_mean
):
    """A lamp is switched on for the end of the shot."""
    is_lit = np.linspace(1, 0, 3 * fps) < lamp_fraction
    grey_levels = means(stylize(illuminate(np.where(is_lit, 1, 0.4)), fps)) / steady_mean
    assert grey_levels[~is_lit] == pytest.approx(dim_brightness, abs=0.1)
    assert grey_levels[is_lit].min() > 1.15 * grey_levels[~is_lit].max()
    assert 0.9 < grey_levels[-1] < 1.5


@pytest.mark.slow
@pytest.mark.parametrize(("fps", "first_flash_seconds"), [(12, 0.4), (24, 0), (60, 0.9)])
def test_repeated_flashes_do_not_darken_a_shot(fps, first_flash_seconds, steady_mean):
    """A flash lasts a twelfth of a second, and comes once a second."""
    is_flash = (np.arange(4 * fps) - round(first_flash_seconds * fps)) % fps < fps // 12
    grey_levels = means(stylize(illuminate(np.where(is_flash, 1, 0.4)), fps)) / steady_mean
    assert grey_levels[~is_flash] == pytest.approx(1, abs=0.1)
    assert grey_levels[is_flash].min() > 1.15


@pytest.mark.slow
@pytest.mark.parametrize(("fps", "dtype"), [(12, np.uint8), (30, np.uint16)])
def test_highlights_do_not_clip_before_a_dimming(fps, dtype):
    white = np.iinfo(dtype).max
    images = illuminate(np.where(np.arange(8 * fps) < fps // 2, 1, 0.3)).astype(dtype)
    video = stylize(images * dtype(white // 255), fps, style=BRIGHT_STYLE) / white
    assert (video[0].max(axis=2) > 0.995).mean() < 0.03
    assert video[0].mean() > 1.08 * video[-1].mean()


@pytest.mark.slow
@pytest.mark.parametrize("dtype", [np.uint8, np.uint16])
def test_painting_in_a_flash_is_shown_as_painted(dtype):
    scale = dtype(np.iinfo(dtype).max // 255)
    images = illuminate(np.where(np.isin(range(36), range(20, 23)), 1, 0.4)).astype(dtype)
    painted = images[21].copy()
    painted[LAMP] = 255, 128, 20
    video = stylize(images * scale, keyframes={21: painted * scale}) / scale
    assert video[21] == pytest.approx(painted, abs=1)
    assert video[[20, 22], 10, 74] == pytest.approx(np.array([[255, 128, 20]] * 2), abs=20)
    assert video[24, 10, 74, 0] > 235  # the white of a channel is not dimmed to grey
    assert video[24].mean() < 0.85 * video[21].mean()


@pytest.mark.slow
@pytest.mark.parametrize(("fps", "white_seconds", "is_red"), [(12, 1.2, True), (30, 0.3, False)])
def test_red_light_is_shown_after_white_light_that_outlasts_a_flash(fps, white_seconds, is_red):
    """Without lasting white light, the style's colours are fitted to the red, as in a club."""
    is_white = np.arange(7 * fps) < white_seconds * fps
    last = stylize(illuminate(np.where(is_white[:, None], 1, (1, 0.15, 0.15))), fps)[-1]
    assert (last[..., 0].sum() / last.sum() > 0.6) == is_red


@pytest.mark.slow
def test_strobe_light_is_shown_as_filmed(steady_mean):
    gains = np.resize([1, 0.3], 40)
    video = stylize(illuminate(gains), 24)
    assert means(video) / steady_mean == pytest.approx(gains, abs=0.08)
    channels = video.mean(axis=(1, 2))
    assert channels / channels[0] == pytest.approx(np.outer(gains, (1, 1, 1)), abs=0.08)


@pytest.mark.slow
@pytest.mark.parametrize("opacity", [0.4, 1])
def test_dip_to_black_under_lettering_is_like_the_dip_alone(opacity):
    images = illuminate(np.interp(range(44), (8, 18, 24, 34), (1, 0, 0, 1)))
    video, plain = stylize(add_lettering(images, opacity), saliency=True), stylize(images)
    assert means(video[SCENERY]) == pytest.approx(means(plain[SCENERY]), abs=18)
    assert video[SCENERY][19:24].max() < 8
    logo = means(video[:, 5:8, 83:89])
    assert logo.min() > 0.6 * opacity * logo[0]


@pytest.mark.slow
@pytest.mark.parametrize("speed_px", [5, 6, 7])
def test_background_of_credits_stays_steady_across_a_gap(speed_px):
    """The amount of text changes the frame's mean as a fade would."""
    roll = np.zeros((600, 192, 3), np.uint8)
    for top in 25, 50, 75, 200, 225, 250, 275:
        cv2.putText(roll, f"Name {top}", (40, top), 0, 0.6, (255, 255, 255), 1, cv2.LINE_AA)
    images = np.stack([roll[speed_px * index :][:108] for index in range(180 // speed_px)])
    background = means(stylize(images, fps=24, saliency=True)[:, :, :24])
    assert np.ptp(background) < 12


@pytest.mark.slow
def test_light_that_is_never_white_gives_no_colors_outside_the_style():
    colors = np.repeat(0.2 + 0.8 * np.eye(3), 8, axis=0)
    first, plain = (image.mean(axis=(0, 1)) for image in (stylize(illuminate(colors))[0], STYLE))
    assert first / first.sum() == pytest.approx(plain / plain.sum(), abs=0.08)


@pytest.mark.slow
def test_white_light_after_blue_light_is_white_at_once():
    white, blue = (1, 1, 1), (0.3, 0.4, 1)
    video = stylize(illuminate([white] * 6 + [blue] * 8 + [white] * 14)).mean(axis=(1, 2))
    assert video[10] / video[0] == pytest.approx(blue, abs=0.1)
    assert video[14] / video[0] == pytest.approx(white, abs=0.1)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fade_frames", "kind", "has_letterbox"),
    [
        (6, "lettering", False),
        (90, "lettering", True),
        (6, "dark ceiling and floor", True),
        (90, "dark ceiling and floor", False),
    ],
)
def test_fade_is_no_letterbox_and_hides_none(fade_frames, kind, has_letterbox):
    knots = 0, fade_frames, fade_frames + 40, 2 * fade_frames + 40
    images = illuminate(np.interp(range(knots[-1] + 2), knots, (1, 0, 0, 1)))
    if kind == "lettering":
        images = add_lettering(images, 1)
    else:
        shade = np.interp(range(SIZE[0]), (0, 9, 10, 43, 44, 53), (0.1, 0.3, 1, 1, 0.3, 0.1))
        images = (images * shade[:, None, None]).astype(np.uint8)
    width = 12 * has_letterbox
    images = np.pad(images, ((0, 0), (0, 0), (width, width), (0, 0)))
    frames = (Frame(index, Fraction(index, 24), image) for index, image in enumerate(images))
    (shot,) = ([*shot.frames] for shot in split_shots(frames))
    assert {frame.image[frame.active_area].shape for frame in shot} == {PHOTO.shape}


@pytest.mark.slow
def test_noise_in_a_dim_shot_is_not_amplified():
    """Dividing by the gain amplifies the noise, which must not count as a change of the scene."""
    images = illuminate(np.interp(range(64), (24, 28), (1, 0.25))).astype(float)
    images += np.random.default_rng(0).normal(0, 3, (*images.shape[:3], 1))
    images = images.clip(0, 255).round()
    video = stylize(images.astype(np.uint8))
    before, after = (np.abs(np.diff(frames[-12:], axis=0)).mean() for frames in (images, video))
    assert after < 0.1 * before


@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "fps"), [("still", 24), ("rising contrast", 12), ("letterbox", 60), ("black", 12)]
)
def test_endless_source_streams_without_the_gain(source, fps, monkeypatch):
    def film():
        for index in itertools.count():
            assert index < 4 * fps
            image = PHOTO if source == "still" else np.roll(PHOTO, index, axis=1)
            if source == "rising contrast":
                image = cv2.convertScaleAbs(image, alpha=(index + 1) / (4 * fps))
            if source == "letterbox":
                image = np.pad(image, ((8, 8), (0, 0), (0, 0)))
            yield image * (source != "black")

    monkeypatch.delattr("vidstyle.media.user_inputs.spool.Spool.append")  # no frame may be stored
    stylizer = Stylizer(STYLE, follow_light=False, **fast_keywords(flow="none"))
    first = next(stylizer.video(film(), fps=fps))
    assert first[:8].any() == (source != "letterbox")


@pytest.mark.slow
@pytest.mark.parametrize("leader_frames", [3, 30])
def test_picture_after_a_black_leader_is_like_the_picture_alone_without_the_gain(leader_frames):
    boxed = np.pad(PHOTO, ((8, 8), (0, 0), (0, 0)))
    video = stylize([0 * boxed] * leader_frames + [boxed] * 2, follow_light=False)
    np.testing.assert_array_equal(video[leader_frames:], stylize([boxed] * 2))


@pytest.mark.slow
@pytest.mark.parametrize(
    "grey_levels", [[0] + [4] * 15, [0] * 8 + [12] * 15, [0, 3] * 3 + [6] * 12]
)
def test_uneven_leader_does_not_wash_out_a_stream(grey_levels, steady_mean):
    leader = [np.full_like(PHOTO, grey_level) for grey_level in grey_levels]
    video = stylize([*leader, PHOTO, PHOTO], follow_light=False)
    assert means(video[-2:]) == pytest.approx(steady_mean, abs=5)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("is_file", "leader_frames"), [(True, 3), (True, 30), (False, 1), (False, 6), (False, 7)]
)
def test_fade_in_does_not_flash_without_the_gain(is_file, leader_frames, tmp_path):
    """In a stream, a leader of over half a second has colours of its own."""
    images = illuminate(np.r_[np.zeros(leader_frames - 1), np.linspace(0, 1, 20)[:13] * 0.6])
    if is_file:
        clip = make_clip(tmp_path / "in.avi", [*images], rate=12, codec="ffv1", pix_fmt="bgr0")
        settings = fast_keywords(follow_light=False, **NO_SUBJECTS)
        video = read_stack(
            stylize_file(clip, SAMPLES / "style.jpg", f"{tmp_path}/out/", **settings)
        )
    else:
        video = stylize(images, follow_light=False)
    grey_levels = means(video)
    if not is_file and leader_frames > 6:
        grey_levels = grey_levels[leader_frames:]
    assert np.diff(grey_levels).min() > -4


@pytest.mark.parametrize(
    ("grey_level", "gain", "ringing"),
    [(0, 1, [5]), (16, 1, [0, 0, 10]), (16, 0.27, 0), (16, 0.2, 0)],
)
def test_letterbox_is_found_with_ringing_and_beside_a_dark_scene(grey_level, gain, ringing):
    image = np.full((94, 96, 3), grey_level, np.uint8)
    image[14:80] += np.resize(np.uint8(ringing), (96, 1))
    image[20:74] = gain * (130 + PHOTO // 8)
    (frame,) = next(split_shots([Frame(0, Fraction(0), image)])).frames
    assert frame.active_area == (slice(20, 74), slice(0, 96))


@pytest.mark.parametrize(("edge_grey_level", "top"), [(20, 20), (9, 20), (8, 0)])
def test_letterbox_ends_at_a_sharp_edge_even_if_the_scene_there_counts_as_black(
    edge_grey_level, top
):
    """The scene grows brighter from its top and bottom to its middle."""
    grey_levels = np.interp(range(54), (0, 26, 53), (edge_grey_level, 60, edge_grey_level))
    image = np.pad(
        np.uint8(grey_levels[:, None, None] * np.ones((96, 3))), ((20, 20), (0, 0), (0, 0))
    )
    (frame,) = next(split_shots([Frame(0, Fraction(0), image)])).frames
    assert len(image[frame.active_area]) == len(image) - 2 * top


@pytest.mark.parametrize(("scene_grey_level", "is_found"), [(120, True), (48, True), (47, False)])
@pytest.mark.parametrize("kind", ["two black levels", "soft edge"])
def test_uneven_letterbox_is_found_beside_a_bright_scene(kind, scene_grey_level, is_found):
    if kind == "soft edge":
        top = np.interp(range(80), (20, 30), (0, scene_grey_level))
    else:
        top = np.repeat([0, 16, scene_grey_level], [12, 13, 55])
    image = np.uint8(np.r_[top, top[::-1]][:, None, None] * np.ones((96, 3)))
    (frame,) = next(split_shots([Frame(0, Fraction(0), image)])).frames
    assert (100 <= len(image[frame.active_area]) <= 120) == is_found


def test_inner_bars_with_a_soft_edge_are_found_inside_outer_bars():
    top = np.interp(range(90), (11, 12, 28, 38), (0, 16, 16, 120))
    image = np.uint8(np.r_[top, top[::-1]][:, None, None] * np.ones((96, 3)))
    (frame,) = next(split_shots([Frame(0, Fraction(0), image)])).frames
    assert 28 <= frame.active_area[0].start <= 38
