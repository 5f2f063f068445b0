"""A late frame of a long take must be as good as the first frame.

Short keyframe intervals make a few frames accumulate artefacts like a long take.
"""

from functools import partial
from itertools import islice

import cv2
import numpy as np
import pytest
import torch

from benchmarks.ageing import compare_look
from benchmarks.styles import SAMPLES
from tests.costs import find_renewed_pixels
from tests.helpers import (
    PANORAMA,
    SHALLOW,
    make_plain_engine,
    random_blocks,
    stack_images,
    to_frames,
)
from tests.pipeline.helpers import FAST_KEYWORDS
from tests.temporal.portraits import (
    CALIBRATION_PORTRAIT,
    FACE,
    OTHER_PORTRAIT,
    STYLE,
    film_portrait,
    stylize,
)
from vidstyle.config.settings import Settings
from vidstyle.engine import Engine
from vidstyle.media.images.files import read_style
from vidstyle.nst.levels import OPTIMIZERS
from vidstyle.nst.terms import TERMS
from vidstyle.ops.dispatch import view_array
from vidstyle.ops.filters import band_pass
from vidstyle.ops.resize import resize
from vidstyle.pipeline.workspace.checkpoints import from_arrays, to_arrays
from vidstyle.subjects.people import find_people
from vidstyle.temporal.driver import Checkpoint, SegmentBounds
from vidstyle.temporal.restart import choose_restart
from vidstyle.types import People

film_speaker = partial(film_portrait, OTHER_PORTRAIT)
PORTRAITS = {"other": OTHER_PORTRAIT, "calibration": CALIBRATION_PORTRAIT}


def read_keyframe(result):
    return view_array(result.checkpoint.state.keyframe.canvas.to_image())


def measure_strokes(image, region):
    return np.median(np.abs(band_pass(image.mean(axis=2), 0.6, 2)[region]))


@pytest.mark.slow
@pytest.mark.parametrize(("name", "weight"), [("other", 0.1), ("calibration", 1), ("other", 100)])
def test_talking_face_accumulates_no_artifacts(name, weight):
    film = partial(film_portrait, PORTRAITS[name])
    images = [film(abs((t + 4) % 8 - 4), (t + 3) % 8 > 3) for t in range(33)]
    video = stack_images(stylize(images, "draft", temporal_weight=weight))
    is_face = np.zeros((128, 128), bool)
    is_face[FACE] = True
    look = compare_look(images[0], video[-1], video[0], is_face)
    assert look.likeness > 0.97
    assert 0.75 < look.lines < 1.2


@pytest.mark.slow
@pytest.mark.parametrize(("name", "weight"), [("calibration", 1), ("other", 10)])
def test_many_steps_do_not_sharpen_a_face_from_keyframe_to_keyframe(name, weight):
    """With many steps, a strong temporal loss would restore the previous keyframe's sharpening."""
    images = [film_portrait(PORTRAITS[name], abs((t + 2) % 4 - 2)) for t in range(17)]
    settings = {"keyframe_interval": 2, "iterations": 20, "temporal_weight": weight}
    results = [*stylize(images, "draft", **settings)]
    early, late = (read_keyframe(results[t]) for t in (4, 16))
    assert measure_strokes(late, FACE) < 1.1 * measure_strokes(early, FACE)


@pytest.mark.slow
@pytest.mark.parametrize("weight", [0.1, 1, 100])
def test_keyframes_change_only_pixels_that_restart(weight):
    """A screen shows another image in each interval, so its surroundings could add up steps."""
    images = [PANORAMA[:, :96].copy() for _ in range(9)]
    for t, image in enumerate(images):
        image[24:40, 40:56] = random_blocks((t + 3) // 4, (16, 16))
    engine = make_plain_engine(keyframe_interval=4, temporal_weight=weight, flow="none")
    results, renewed = find_renewed_pixels(engine.stylize_shot(to_frames(images)))
    before, after = (read_keyframe(results[t]) for t in (4, 8))
    has_changed = (before != after).any(axis=2)
    assert has_changed[24:40, 40:56].mean() > 0.9
    assert (renewed[5][has_changed] == 1).all()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "settings"),
    [("other", {}), ("calibration", {"preserve_skin": 0}), ("other", {"content_weight": 0.3})],
    ids=str,
)
def test_person_who_moves_restarts_as_a_whole_and_the_wall_stays(name, settings):
    images = [film_portrait(PORTRAITS[name], t - 4, width=176) for t in range(5)]
    results, renewed = find_renewed_pixels(stylize(images, "draft", **FAST_KEYWORDS | settings))
    assert renewed[4][40:84, 46:82].min() == 1  # the face, below the hair
    assert not np.ptp(stack_images(results)[:, :, 120:], axis=0).any()


@pytest.mark.slow
def test_steps_on_a_restarted_face_are_reported(monkeypatch):
    taken, reported = [], []

    def count_steps(objective, image, steps, on_step, *options, optimize=OPTIMIZERS["lbfgs"]):
        return optimize(objective, image, steps, lambda x: taken.append(on_step(x)), *options)

    monkeypatch.setitem(OPTIMIZERS, "lbfgs", count_steps)
    settings = Settings.load("draft", keyframe_interval=4, working_size=128, **SHALLOW)
    engine = Engine([STYLE], settings)
    frames = to_frames([film_speaker(t - 4, scale=2) for t in range(5)])
    stack_images(engine.stylize_shot(frames, on_step=reported.append))
    assert len(reported) == len(taken) > 0


@pytest.mark.slow
def test_person_who_rests_stays_while_something_else_moves():
    images = [film_speaker(0, width=176) for _ in range(9)]
    for t, image in enumerate(images):
        image[10 * t : 10 * t + 12, 145:157] = 20, 60, 220
    video = stack_images(stylize(images, "draft", **FAST_KEYWORDS))
    assert not np.ptp(video[:, :, :110], axis=0).any()


@pytest.mark.slow
def test_scenery_in_the_color_of_skin_keeps_its_strokes_in_a_pan():
    photo = resize(read_style(SAMPLES / "photo.jpg"), (128, 192))
    _, renewed = find_renewed_pixels(stylize([photo[:, t : t + 176] for t in range(5)], "draft"))
    assert not renewed[4][:, :150].any()


@pytest.mark.slow
def test_temporal_loss_keeps_a_restarted_face_near_the_previous_keyframe(monkeypatch):
    errors = []
    for build_term in TERMS["temporal"], lambda tile: None:
        monkeypatch.setitem(TERMS, "temporal", build_term)
        first, *_, last = stack_images(stylize([film_speaker(t) for t in range(5)], **SHALLOW))
        errors.append(np.abs(np.roll(last, -4, axis=1) - first)[FACE].mean())
    whole, ablated = errors
    assert whole < 0.92 * ablated


@pytest.mark.slow
@pytest.mark.parametrize(("name", "preset"), [("other", "balanced"), ("calibration", "draft")])
def test_large_face_keeps_its_strokes_on_and_between_keyframes(name, preset):
    """The frames have five times the working size, as 1080p has by default."""
    images = [film_portrait(PORTRAITS[name], t, scale=5) for t in range(13)]
    video = stack_images(stylize(images, preset, working_size=128, keyframe_interval=6))
    foreheads = [np.s_[160:205, 260 + 5 * t : 380 + 5 * t] for t in range(13)]
    strokes = np.array([*map(measure_strokes, video, foreheads, strict=True)])
    assert strokes.min() > 0.7 * strokes[0]
    assert strokes[9] > 0.9 * strokes[[6, 12]].mean()


@pytest.mark.slow
def test_overlapping_tiles_do_not_double_the_steps_on_a_face(monkeypatch):
    def repeat_fine_tiles(mask, max_pixels, **_):
        is_partial = max_pixels < np.inf and not mask.all()
        whole = np.s_[0 : mask.shape[2], 0 : mask.shape[3]]
        return [whole] * (copies if is_partial else 1)

    monkeypatch.setattr("vidstyle.ops.tiling.split_into_tiles", repeat_fine_tiles)
    images = [film_speaker(t) for t in range(5)]
    copies = 1
    once = stack_images(stylize(images, "draft", **SHALLOW))
    copies = 2
    twice = stack_images(stylize(images, "draft", **SHALLOW))
    assert np.abs(twice - once)[-1, *FACE].mean() < 0.1


@pytest.mark.slow
def test_highlight_between_keyframes_leaves_no_streaks_on_a_cheek():
    images = [film_speaker(0, scale=3) for _ in range(3)]
    cv2.circle(images[1], (150, 190), 24, (150, 160, 200), -1)
    first, lit, _ = stack_images(stylize(images, working_size=128))
    cheek = np.s_[178:202, 138:162]
    assert measure_strokes(lit, cheek) < 1.2 * measure_strokes(first, cheek)


@pytest.mark.slow
def test_object_that_passes_before_a_face_gets_strokes():
    images = [film_speaker(0, width=208) for _ in range(3)]
    images[1][10:100, 25:200] = 60, 90, 200
    _, covered, _ = stack_images(stylize(images, "draft"))
    _, without_faces, _ = stack_images(stylize(images, "draft", saliency=False))
    assert measure_strokes(covered, FACE) > 0.7 * measure_strokes(without_faces, FACE)


@pytest.mark.slow
def test_wall_gets_full_strokes_once_the_person_has_left(monkeypatch):
    def record(*arguments):
        restarts.append(choose_restart(*arguments))
        return restarts[-1]

    restarts = []
    monkeypatch.setattr("vidstyle.temporal.propagation.choose_restart", record)
    images = [film_portrait(CALIBRATION_PORTRAIT, 3 * t, width=224) for t in range(29)]
    video = stack_images(stylize(images))
    (still,) = stack_images(stylize(images[-1:]))
    trail = np.s_[78:94, 45:100]
    assert measure_strokes(video[-1], trail) > 0.5 * measure_strokes(still, trail)
    # The wall restarts only once. In the top rows, an earlier change is still dying away.
    assert [view_array(restart.region)[:, :40].max() for restart in restarts[-2:]] == [0, 0]
    wall = video[24:, 8:, :35]  # `restore_variance` reaches five columns into the resting wall
    assert np.ptp(wall, axis=0).max() <= 1  # on some CPUs, one pixel settles a frame later
    assert not np.ptp(wall[1:], axis=0).any()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "channels", "missed_cells"),
    [("other", [0, 1, 2], 4), ("calibration", [1, 1, 1], 8), ("other", [1, 1, 1], 16)],
    ids=["half_a_face", "one_grey_face", "both_grey_faces"],
)
def test_face_that_the_detector_misses_does_not_restart_as_background(
    monkeypatch, name, channels, missed_cells
):
    def miss_on_the_left(*arguments):
        masks = torch.stack(find_people(*arguments))
        masks[..., : 16 * missed_cells] = 0
        return People(*masks)

    film = partial(film_portrait, PORTRAITS[name])
    images = [np.hstack([film(t % 4)] * 2)[..., channels] for t in range(5)]
    results = stylize(images, "draft", keyframe_interval=2, working_size=256)
    first = next(results).image
    monkeypatch.setattr("vidstyle.engine.find_people", miss_on_the_left)
    is_face = np.zeros((128, 256), bool)
    is_face[FACE] = True
    look = compare_look(images[0], stack_images(results)[-1], first, is_face)
    assert look.likeness > 0.95
    assert look.lines < 1.2


@pytest.mark.slow
def test_grey_face_behind_a_cup_stays_protected(monkeypatch):
    images = [film_speaker(t % 2)[..., [1, 1, 1]] for t in range(9)]
    for image in images[1:]:
        image[58:120, 25:105] = random_blocks(0, (62, 80))[..., :1]
    results = stylize(images, "draft", keyframe_interval=2, **FAST_KEYWORDS)
    next(results)
    monkeypatch.setattr(
        "vidstyle.engine.find_people",
        lambda frame, *_: People(*torch.zeros(3, 1, 1, *frame.shape[2:])),
    )
    *_, last = results
    skin = view_array(last.checkpoint.state.keyframe.canvas.people.skin)
    assert skin[40:50, 50:78].mean() > 0.9


@pytest.mark.slow
def test_wooden_wall_between_two_speakers_rests():
    grain = resize(np.random.default_rng(0).normal(0, 7, (8, 90)), (128, 224))
    images = np.uint8([grain[..., None] + (190, 145, 110)] * 5)
    oval = cv2.ellipse(np.zeros((128, 128), np.uint8), (65, 56), (28, 40), 0, 0, 360, 1, -1) > 0
    for t, image in enumerate(images):
        for portrait, left in (OTHER_PORTRAIT, t), (CALIBRATION_PORTRAIT, 90 + t):
            image[:, left : left + 128][oval] = resize(portrait, (128, 128))[oval]
    video = stack_images(stylize(images, "draft"))
    assert np.abs(video[-1] - video[0])[30:90, 109:115].mean() < 1


@pytest.mark.slow
@pytest.mark.parametrize("last", [9, 10])
def test_face_does_not_jump_when_the_shot_ends_just_after_a_keyframe(last):
    images = [film_portrait(OTHER_PORTRAIT, t - last) for t in range(17)]
    changes = []
    for count in last + 1, 17:
        results = stylize(images[:count], "draft", keyframe_interval=8, content_weight=0.4)
        video = stack_images(islice(results, last + 1))
        changes.append(np.abs(video[last] - np.roll(video[last - 1], 1, axis=1))[FACE].mean())
    at_the_end, usual = changes
    assert at_the_end < 1.3 * usual


@pytest.mark.slow
@pytest.mark.parametrize(("name", "index"), [("other", 0), ("calibration", 4)])
def test_painted_face_keeps_its_paint(name, index):
    images = [film_portrait(PORTRAITS[name], t) for t in range(17)]
    painting = cv2.circle(images[index].copy(), (56 + index, 60), 5, (0, 60, 255), -1)
    last = stack_images(stylize(images, "draft", {index: painting}, **FAST_KEYWORDS))[-1]
    red, _, blue = last[58:63, 70:75].mean(axis=(0, 1))
    assert blue > red + 200


@pytest.mark.slow
def test_walking_person_resumes_exactly():
    frames = to_frames([film_speaker(4 * t, width=176) for t in range(9)])
    engine = Engine([STYLE], Settings.load("draft", keyframe_interval=4, **FAST_KEYWORDS))
    results = [*engine.stylize_shot(frames, runs_ahead=True)]
    arrays = {name: np.array(value) for name, value in to_arrays(results[4].checkpoint).items()}
    checkpoint = from_arrays(Checkpoint, arrays)
    resumed = engine.stylize_shot(
        frames[5:], bounds=SegmentBounds(checkpoint=checkpoint, shot_frames=frames)
    )
    np.testing.assert_array_equal(stack_images(resumed), stack_images(results[5:]))
