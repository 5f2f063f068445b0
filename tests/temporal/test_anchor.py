"""With `--keyframe-interval 1`, all three losses act on every frame, and nothing drifts."""

import numpy as np
import pytest

from benchmarks.ageing import compare_look
from benchmarks.styles import SAMPLES
from tests.helpers import make_engine, panning, stack_images
from tests.nst.helpers import content_error
from tests.temporal.portraits import FACE, OTHER_PORTRAIT, STYLE, film_portrait, stylize
from vidstyle.media.images import read_style
from vidstyle.nst.losses import gram, gram_loss
from vidstyle.nst.terms import TERMS
from vidstyle.ops.convert import to_tensor
from vidstyle.ops.resize import resize
from vidstyle.pipeline.checkpoints import from_arrays, to_arrays
from vidstyle.temporal.driver import Checkpoint, SegmentBounds

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("loss", ["content", "style", "temporal"])
def test_each_loss_acts_on_pixels_that_are_not_new(network, monkeypatch, loss):
    images = [film_portrait(OTHER_PORTRAIT, t) for t in range(4)]

    def measure_error(video):
        last = to_tensor(np.uint8(video[-1]))
        if loss == "temporal":
            return np.abs(video[-1] - video[-2])[:, :20].mean()
        if loss == "content":
            return content_error(network, last[..., *FACE], to_tensor(images[-1][FACE]), "relu3_1")
        style = to_tensor(resize(STYLE, (114, 144)))
        return gram_loss(*(gram(network(x, ["relu2_1"])["relu2_1"]) for x in (last, style)))

    errors = []
    for build_term in TERMS[loss], lambda tile: lambda features: 0 * features["input"].sum():
        results = stylize(images, keyframe_interval=1, color_transfer=False, iterations=4)
        next(results)
        monkeypatch.setitem(TERMS, loss, build_term)
        errors.append(measure_error(stack_images(results)))
    whole, ablated = errors
    assert whole < 0.9 * ablated


@pytest.mark.parametrize("preset", ["balanced", "draft"])
def test_face_and_wall_look_as_in_the_first_frame(preset):
    images = [film_portrait(OTHER_PORTRAIT, 0.7 * abs((t + 4) % 8 - 4)) for t in range(33)]
    video = stack_images(stylize(images, preset, keyframe_interval=1))
    is_face = np.zeros((128, 128), bool)
    is_face[FACE] = True
    look = compare_look(images[0], video[-1], video[0], is_face)
    early, late = (np.abs(video[t] - video[0])[:, :16].mean() for t in (10, 32))
    assert look.likeness > 0.95
    assert 0.75 < look.lines < 1.2
    assert 0 < late < 1.2 * early


@pytest.mark.parametrize(("speed_px", "last"), [(0.1, 59), (0.5, 23), (1, 23)])
def test_slow_pan_leaves_no_streaks_at_the_entering_edge(speed_px, last):
    """The frames that are measured are the last before a renewal of the anchor."""
    photo = resize(read_style(SAMPLES / "photo.jpg"), (1200, 1800))[500:1140]
    lefts = round(10 * speed_px) * np.arange(last + 1)
    images = [resize(photo[:, left : left + 1120], (64, 112)) for left in lefts]
    video = stack_images(stylize(images, "draft", keyframe_interval=1))
    for t in last - 12, last:
        (still,) = stack_images(stylize([images[t]], "draft"))
        edge, expected = (np.diff(image[:, -5:], axis=1).std() for image in (video[t], still))
        assert edge > 0.5 * expected


def test_shot_resumes_exactly_on_both_sides_of_a_renewal_of_the_anchor():
    frames = panning(15)
    engine = make_engine(keyframe_interval=1)
    results = [*engine.stylize_shot(frames, runs_ahead=True)]
    for index in 11, 12:
        arrays = to_arrays(results[index].checkpoint)
        checkpoint = from_arrays(Checkpoint, {key: np.array(arrays[key]) for key in arrays})
        resumed = engine.stylize_shot(frames[index + 1 :], bounds=SegmentBounds(checkpoint, frames))
        np.testing.assert_array_equal(stack_images(resumed), stack_images(results[index + 1 :]))
