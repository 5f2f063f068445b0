"""With `--keyframe-interval 1`, all three losses act on every frame, and nothing drifts."""

from fractions import Fraction
from unittest.mock import patch

import cv2
import numpy as np
import pytest

from benchmarks.ageing import compare_look
from benchmarks.styles import SAMPLES
from tests.helpers import (
    NO_SUBJECTS,
    SHALLOW,
    make_bare_engine,
    make_plain_engine,
    panning,
    stack_images,
    to_frames,
)
from tests.nst.helpers import content_error
from tests.temporal.portraits import FACE, OTHER_PORTRAIT, STYLE, film_portrait, stylize
from vidstyle.config.settings import Settings
from vidstyle.engine import Engine
from vidstyle.media.images.files import read_style
from vidstyle.nst.losses import gram, gram_loss
from vidstyle.nst.terms import TERMS
from vidstyle.ops.convert import to_tensor
from vidstyle.ops.dispatch import view_array
from vidstyle.ops.resize import resize
from vidstyle.pipeline.workspace.checkpoints import from_arrays, to_arrays
from vidstyle.temporal import propagation
from vidstyle.temporal.driver import Checkpoint, SegmentBounds
from vidstyle.temporal.frame_optimizer import FrameOptimizer
from vidstyle.types import Frame


@pytest.mark.slow
def test_each_loss_acts_on_pixels_that_are_not_new(network, monkeypatch):
    images = [film_portrait(OTHER_PORTRAIT, t) for t in range(4)]
    settings = Settings.load(keyframe_interval=1, color_transfer=False, iterations=4, **SHALLOW)
    engine, frames = Engine([STYLE], settings), to_frames(images)
    first, *whole = engine.stylize_shot(frames)

    def measure_error(loss, results):
        video = stack_images(results)
        last = to_tensor(np.uint8(video[-1]))
        if loss == "temporal":
            return np.abs(video[-1] - video[-2])[:, :20].mean()
        if loss == "content":
            return content_error(network, last[..., *FACE], to_tensor(images[-1][FACE]), "relu3_1")
        style = to_tensor(resize(STYLE, (114, 144)))
        return gram_loss(*(gram(network(x, ["relu2_1"])["relu2_1"]) for x in (last, style)))

    for loss in "content", "style", "temporal":
        with monkeypatch.context() as ablation:
            ablation.setitem(TERMS, loss, lambda tile: lambda features: 0 * features["input"].sum())
            ablated = engine.stylize_shot(
                frames[1:], bounds=SegmentBounds(first.checkpoint, frames)
            )
            assert measure_error(loss, whole) < 0.9 * measure_error(loss, ablated), loss


@pytest.mark.slow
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


@pytest.mark.slow
@pytest.mark.parametrize(("speed_px", "last"), [(0.1, 59), (0.5, 23), (1, 23)])
def test_slow_pan_leaves_no_streaks_at_the_entering_edge(speed_px, last):
    """The frames that are measured are the last before a keyframe."""
    photo = resize(read_style(SAMPLES / "photo.jpg"), (1200, 1800))[500:1140]
    settings = {"keyframe_interval": 1, **NO_SUBJECTS}
    lefts = round(10 * speed_px) * np.arange(last + 1)
    images = [resize(photo[:, left : left + 1120], (64, 112)) for left in lefts]
    video = stack_images(stylize(images, "draft", **settings))
    for t in last - 12, last:
        (still,) = stack_images(stylize([images[t]], "draft", **settings))
        edge, expected = (np.diff(image[:, -5:], axis=1).std() for image in (video[t], still))
        assert edge > 0.5 * expected


@pytest.mark.slow
def test_shot_resumes_exactly_after_each_keyframe():
    frames = panning(15)
    engine = make_plain_engine(keyframe_interval=1)
    results = [*engine.stylize_shot(frames, runs_ahead=True)]
    assert [result.frame.index for result in results if result.checkpoint] == [0, 12, 14]
    for index in 0, 12:
        arrays = to_arrays(results[index].checkpoint)
        checkpoint = from_arrays(Checkpoint, {key: np.array(arrays[key]) for key in arrays})
        resumed = engine.stylize_shot(frames[index + 1 :], bounds=SegmentBounds(checkpoint, frames))
        np.testing.assert_array_equal(stack_images(resumed), stack_images(results[index + 1 :]))


@pytest.mark.slow
def test_temporal_loss_holds_the_strokes_of_a_pan(monkeypatch):
    errors = []
    for build_term in TERMS["temporal"], lambda tile: None:
        monkeypatch.setitem(TERMS, "temporal", build_term)
        engine = make_plain_engine(keyframe_interval=1, keyframe_iterations=3)
        first, second = stack_images(engine.stylize_shot(panning(2, speed=2)))
        errors.append(np.abs(second[:, :70] - first[:, 2:72]).mean())
    whole, ablated = errors
    assert whole < 0.8 * ablated


@pytest.mark.slow
def test_previous_frame_has_two_thirds_of_the_warm_start(monkeypatch):
    """The previous frame is replaced by white, and the keyframes by black."""
    stylize_frame = propagation.stylize_frame

    def fill(canvas, value):
        pixels = canvas.pixels.clone()
        pixels[:, :3] = value
        return canvas._replace(pixels=pixels)

    def stylize_marked(frame, previous, keyframes, *arguments):
        keyframes = [item._replace(warped=fill(item.warped, 0)) for item in keyframes]
        return stylize_frame(frame, fill(previous, 255), keyframes, *arguments)

    monkeypatch.setattr(propagation, "stylize_frame", stylize_marked)
    images = [panning(4)[index].image for index in (0, 1, 1, 2, 3)]
    with patch.object(FrameOptimizer, "optimize_frame", side_effect=lambda *args: args[1]) as spy:
        stack_images(make_bare_engine(keyframe_interval=1).stylize_shot(to_frames(images)))
    calls = [call.args for call in spy.call_args_list]
    assert [frame.analysis.source.index for frame, *_ in calls] == [1, 3, 4]
    for _, _, start, *_ in calls:
        assert start.update.all()
        assert 255 * np.median(view_array(start.image)) == pytest.approx(170, abs=1)


@pytest.mark.slow
def test_slow_zoom_has_no_pulse():
    def zoom(image, factor):
        height, width = image.shape[:2]
        matrix = cv2.getRotationMatrix2D(((width - 1) / 2, (height - 1) / 2), 0, factor)
        return cv2.warpAffine(image, matrix, (width, height), flags=cv2.INTER_LANCZOS4)

    photo = resize(read_style(SAMPLES / "photo.jpg"), (256, 384))
    images = [resize(zoom(photo, 1.012**t), (64, 96)) for t in range(26)]
    video = np.float32(stack_images(stylize(images, "draft", keyframe_interval=1, **NO_SUBJECTS)))
    errors = [np.abs(video[t + 1] - zoom(video[t], 1.012))[6:-6, 6:-6].mean() for t in range(25)]
    assert max(errors) < 1.5 * np.median(errors)


@pytest.mark.slow
@pytest.mark.parametrize("fps", [24, 50])
def test_fade_between_styles_has_no_pulse(fps):
    """The styles have equal colours, so that only the change of the strokes is measured."""
    photo = resize(read_style(SAMPLES / "photo.jpg"), (64, 96))
    keywords = {"style_schedule": "0s: a.jpg, 0.6s: b.jpg", **NO_SUBJECTS, **SHALLOW}
    settings = Settings.load("draft", keyframe_interval=1, **keywords)
    frames = [Frame(index, Fraction(index, fps), photo) for index in range(2 * fps)]
    video = stack_images(Engine([STYLE, STYLE.transpose(1, 0, 2)], settings).stylize_shot(frames))
    steps = np.abs(np.diff(video, axis=0)).mean(axis=(1, 2, 3))
    whole_change = np.abs(video[-1] - video[0]).mean()
    assert steps.max() < 0.15 * whole_change


def test_still_shot_rests_between_two_equal_paintings():
    (frame,) = panning(1)
    painting = frame.image.copy()
    painting[20:40, 30:60] = 255, 0, 200
    results = make_bare_engine(keyframe_interval=1).stylize_shot(
        to_frames([frame.image] * 3), paintings={0: painting, 2: painting}
    )
    np.testing.assert_array_equal(stack_images(results), [painting] * 3)
