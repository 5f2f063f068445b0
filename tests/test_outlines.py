"""Tests of the outlines that are drawn into the content image."""

import cv2
import numpy as np
import pytest
import torch

from benchmarks.styles import SAMPLES
from tests.arrays import call_on_arrays
from tests.helpers import NO_SUBJECTS, SHALLOW
from tests.pipeline.helpers import FAST_KEYWORDS
from vidstyle import Stylizer
from vidstyle.config.settings import Settings
from vidstyle.engine import Engine
from vidstyle.media.images.files import read_style
from vidstyle.ops.convert import to_tensor
from vidstyle.ops.outlines import find_outlines
from vidstyle.ops.resize import resize
from vidstyle.ops.style_blend import StyleBlend
from vidstyle.types import People, to_float

STYLE = read_style(SAMPLES / "style.jpg")
GROUND = resize(read_style(SAMPLES / "photo.jpg"), (96, 192), "area") // 4 + 100
BALL_COLOR = 70, 130, 190
NO_SKIN = torch.zeros(1, 1, 1, 1)
FASTEST = FAST_KEYWORDS | NO_SUBJECTS | {"patches": False, "frame_iterations": 0}


def measure_distance(number):
    """Returns each pixel's distance from the outline of a fast ball in a frame; negative inside."""
    rows, columns = np.indices(GROUND.shape[:2])
    return np.hypot(rows - 48 - 20 * (-1) ** number, columns - 25 - 28 * number) - 15 - number % 3


def draw_ball(number):
    return np.where(measure_distance(number)[..., None] < 0, np.uint8(BALL_COLOR), GROUND)


def measure_ink(frame, skin=NO_SKIN, style=STYLE, **settings):
    """Returns how much the outlines darken a frame's content image, (H, W) in RGB units."""
    contents, people = [], People(0 * skin, skin, 0 * skin)
    for outlines in False, True:
        engine = Engine([style], Settings.load(outlines=outlines, **settings))
        build = engine._create_stylizer(to_float(GROUND)).for_frames().build_content
        contents.append(build(to_tensor(frame), StyleBlend((1,)), people))
    return (contents[0] - contents[1])[0].mean(dim=0).numpy()


@pytest.mark.parametrize("color", [(0.2, 0.2, 0.2), (0.9, 0.9, 0.9), (0.3, 0.52, 0.7)])
def test_step_gets_one_thin_line(color):
    image = np.full((32, 48, 3), 0.5, np.float32)
    image[:, 24:] = color
    outlines = call_on_arrays(find_outlines, image)
    assert outlines[:, 21:27].max(axis=1).min() > 0.8
    assert not np.delete(outlines, np.s_[21:27], axis=1).any()


@pytest.mark.parametrize("color", [(0.2, 0.2, 0.2), (0.3, 0.52, 0.7)])
@pytest.mark.parametrize(("width", "opacities"), [(5, (0.2, 0.4)), (7, (0.2, 0.4)), (12, (0.9, 1))])
def test_narrow_stripe_gets_faint_lines_and_a_wide_stripe_full_lines(color, width, opacities):
    image = np.full((32, 64, 3), 0.5, np.float32)
    image[:, 24 : 24 + width] = color
    assert opacities[0] <= call_on_arrays(find_outlines, image).max() <= opacities[1]


def test_noise_and_shading_get_no_lines():
    noise = np.random.default_rng(0).normal(0, 0.04, (96, 128, 3))
    assert not call_on_arrays(
        find_outlines, np.float32(np.linspace(0.2, 0.8, 128)[:, None] + noise)
    ).any()


def test_white_letters_keep_their_width():
    image = np.full((64, 96, 3), 100, np.uint8)
    image[12:52, 20:26] = image[12:18, 40:80] = image[12:52, 57:63] = 255
    outlines = call_on_arrays(find_outlines, to_float(image))
    assert outlines.max() > 0.8
    assert outlines[image[..., 0] == 255].mean() < 0.03


def test_skin_gets_no_lines():
    skin = torch.zeros(1, 1, *GROUND.shape[:2])
    skin[..., :25] = 1
    ink = measure_ink(draw_ball(0), skin)
    assert not ink[:, :25].any()
    assert ink[np.abs(measure_distance(0)) < 1].max() > 0.1


def test_weak_style_gets_weak_lines():
    weak, normal = (measure_ink(draw_ball(0), style_weight=x).sum() for x in (0.1, 1))
    assert 0 < weak < normal / 2


def test_style_without_lines_of_its_own_draws_none():
    assert not measure_ink(draw_ball(0), style=cv2.GaussianBlur(STYLE, (0, 0), 4)).any()


@pytest.mark.parametrize("working_size", [224, 384])
def test_line_is_as_wide_in_a_keyframe_as_at_the_working_resolution(working_size):
    frame = np.full((540, 960, 3), 140, np.uint8)
    frame[:, 480:] = BALL_COLOR
    small = resize(frame, (working_size * 9 // 16, working_size))
    profiles = (measure_ink(x, working_size=working_size).mean(axis=0) for x in (frame, small))
    enlarged = (cv2.resize(profile[None], (960, 1))[0] for profile in profiles)
    keyframe, new_pixels = ((profile > profile.max() / 2).sum() for profile in enlarged)
    assert keyframe == pytest.approx(new_pixels, abs=1)


@pytest.mark.slow
@pytest.mark.parametrize("preset", ["balanced", "draft"])
def test_fast_subject_has_an_outline_and_leaves_none_behind(preset):
    frames = [*map(draw_ball, range(6))]
    keywords = {"preset": preset, **SHALLOW, **NO_SUBJECTS}
    plain, outlined = (
        np.float32([*Stylizer(STYLE, **keywords, outlines=x).video(frames)]).mean(axis=3)
        for x in (False, True)
    )
    rims = [np.abs(measure_distance(number)) < 1.5 for number in range(6)]
    for number in 2, 3, 4:
        darkening = plain[number] - outlined[number]
        assert darkening[rims[number]].mean() > 10
        assert darkening[rims[number - 1]].mean() < 5


@pytest.mark.parametrize("styles", [[], [STYLE]])
def test_shot_with_a_painting_gains_no_lines(styles):
    """The painting is the last frame, so the first frames are stylized before it is read."""
    frames = [resize(draw_ball(number), (32, 64)) for number in range(4)]
    keywords = FASTEST | {"keyframe_interval": 2}
    plain, outlined = (
        [*Stylizer(styles, **keywords, outlines=x).video(frames, keyframes={3: 255 - frames[3]})]
        for x in (False, True)
    )
    np.testing.assert_array_equal(plain, outlined)


@pytest.mark.slow
@pytest.mark.parametrize("collect", [list, iter])
@pytest.mark.parametrize(
    ("painted", "cut", "has_lines"),
    [(40, 41, False), (40, 40, True), (150, 151, False), (150, 127, True)],
)
def test_lazy_shot_has_no_lines_before_a_distant_painting(painted, cut, has_lines, collect):
    frames = [resize(draw_ball(2), (32, 64))] * (painted + 2)
    keywords = FASTEST | {"follow_light": False, "cuts": [f"{cut}f"]}
    paintings = {painted: 255 - frames[0]}
    plain, outlined = (
        next(Stylizer(STYLE, **keywords, outlines=x).video(collect(frames), keyframes=paintings))
        for x in (False, True)
    )
    assert np.array_equal(plain, outlined) != has_lines


@pytest.mark.slow
def test_painting_after_a_long_shot_of_a_list_leaves_that_shot_its_lines():
    frames = [resize(draw_ball(2), (32, 64))] * 202
    stylizer = Stylizer(STYLE, **FASTEST, follow_light=False, cuts=["200f"])
    first = next(stylizer.video(frames, keyframes={201: 255 - frames[0]}))
    np.testing.assert_array_equal(first, next(stylizer.video(frames)))
