"""Tests that changes of the light pass through, whatever their length and the frame rate.

Most tests inspect the illumination gain, and need no network. `test_finished_illumination.py` tests
the finished pictures.
"""

from fractions import Fraction
from functools import cache
from pathlib import Path

import numpy as np
import pytest

from benchmarks.styles import SAMPLES
from tests.clips import make_clip, read_frames
from tests.helpers import NO_SUBJECTS, make_bare_engine, stack_images, to_frames
from tests.pipeline.helpers import fast_keywords, read_stack
from tests.scenes import Scene
from tests.shots.generated import GeneratedShot
from vidstyle import Stylizer, UsageError, stylize
from vidstyle.config.settings import Settings
from vidstyle.ops.resize import resize
from vidstyle.pipeline.workspace.checkpoints import from_arrays, to_arrays
from vidstyle.shots.illumination import estimate_illumination_gain, measure_frames
from vidstyle.shots.normalization import normalize_frames
from vidstyle.shots.scan import scan_shot, scan_uncut
from vidstyle.shots.shot_state import analyze_shot
from vidstyle.temporal.driver import Checkpoint, EndKeyframe, SegmentBounds
from vidstyle.types import Frame

SIZE = 36, 64
WHITE, BLUE = (1, 1, 1), (0.3, 0.4, 1)
CHANGES = {
    "dip": ((0, 0.5, 0.5, 1), (1, 0.4, 0.4, 1)),
    "fade-out": ((0, 1), (1, 0)),
    "fade-in": ((0, 1), (0, 1)),
    "lamp": ((0, 1), (0.4, 1)),
    "blue": ((0, 0.5, 0.5, 1), (WHITE, BLUE, BLUE, WHITE)),
}
"""Points in time, as fractions of a change's duration, and the illumination gain at each point."""


@cache
def read_footage(name):
    """Returns a few seconds of footage at 24 frames per second, played forwards and backwards."""
    if name == "generated pan":
        images = [Scene(SIZE, pan=(0.5, 0.1), disc_step=(0.6, 0)).frame(t) for t in range(48)]
    elif name == "title on black":
        images = GeneratedShot(0, "black", "title pulses").render()[:1]
    else:
        images = read_frames(SAMPLES / name)
    images = [resize(image, SIZE, "area") for image in images]
    return [*images, *reversed(images)]


def film(name, fps, times, gains):
    """Returns frames of footage whose light has `gains` at `times`, and the gains, (T, 3)."""
    footage = read_footage(name)
    seconds = np.arange(round(times[-1] * fps) + 1) / fps
    channels = np.ones((3, 1)) * np.reshape(gains, (len(times), -1)).T
    gains = np.stack([np.interp(seconds, times, channel) for channel in channels], axis=1)
    images = (gain * footage[i * 24 // fps % len(footage)] for i, gain in enumerate(gains))
    return [
        Frame(index, Fraction(index, fps), image.round().astype(np.uint8))
        for index, image in enumerate(images)
    ], gains


def plan_change(change, seconds):
    """Returns the times and gains of a shot that has steady light before and after a change."""
    fractions, gains = CHANGES[change]
    start = 1.25
    times = (start + seconds * fraction for fraction in fractions)
    return (0, *times, start + seconds + 0.75), (gains[0], *gains, gains[-1])


def scan_illumination(frames):
    return scan_shot(frames, Settings()).illumination_gain


def illumination_of(images):
    return estimate_illumination_gain(
        measure_frames(to_frames(np.asarray(images).astype(np.uint8))), 24
    )


def assert_follows(illumination, gains, tolerance=0.08):
    """Black frames are copied, so only the darkest frames may have an illumination gain of 0."""
    is_black = ~illumination.any(axis=1)
    assert gains[is_black].max(initial=0) < 0.2
    assert illumination[~is_black] == pytest.approx(gains[~is_black], abs=tolerance)
    assert is_black[~gains.any(axis=1)].all()


def follow_frames(frames):
    """Runs the analysis of a shot, and returns its states."""
    scan = scan_shot(frames, Settings())
    shot, normalized = analyze_shot(normalize_frames(frames, scan, {}), scan.reference, Settings())
    states = [shot]
    for frame in normalized:
        states.append(states[-1].follow(frame, Settings()))
    return states


@pytest.mark.parametrize(
    ("name", "fps", "seconds", "change"),
    [
        *(("clip.mp4", 24, 2 / 24, change) for change in CHANGES),
        pytest.param("clip.mp4", 12, 10, "dip", marks=pytest.mark.slow),
        pytest.param("clip.mp4", 12, 10, "fade-in", marks=pytest.mark.slow),
        pytest.param("clip.mp4", 60, 1, "fade-out", marks=pytest.mark.slow),
        pytest.param("clip.mp4", 60, 1, "lamp", marks=pytest.mark.slow),
        pytest.param("generated pan", 24, 1, "blue", marks=pytest.mark.slow),
        pytest.param("generated pan", 24, 1, "fade-in", marks=pytest.mark.slow),
        pytest.param("generated pan", 60, 10, "dip", marks=pytest.mark.slow),
    ],
)
def test_gain_follows_a_change_forwards_and_backwards(name, fps, seconds, change):
    frames, gains = film(name, fps, *plan_change(change, seconds))
    illumination = scan_illumination(frames)
    assert_follows(
        illumination, gains, tolerance=0.085 if seconds == 10 else 0.08
    )  # the content drifts
    backwards = estimate_illumination_gain(measure_frames(reversed(frames)), fps)
    assert backwards[::-1] == pytest.approx(illumination, abs=0.07)
    if change in ("dip", "blue"):  # the light returns
        assert illumination[-1] == pytest.approx(illumination[0], abs=0.04)


@pytest.mark.slow
@pytest.mark.parametrize("path", [SAMPLES / "clip.mp4", Path("benchmarks/cockatoo.mp4")], ids=str)
def test_ordinary_footage_is_in_full_light(path):
    assert (illumination_of([resize(image, (72, 128)) for image in read_frames(path)]) == 1).all()


@pytest.mark.parametrize(("gain", "expected"), [(0.8, 1), (0.6, 0.6)])
def test_only_a_deep_dip_counts(gain, expected):
    frames, _ = film("clip.mp4", 12, (0, 1, 1.5, 2, 3), (1, 1, gain, 1, 1))
    assert scan_illumination(frames).min() == pytest.approx(expected, abs=0.03)


@pytest.mark.parametrize(
    ("fps", "seconds"), [(12, 0.5), pytest.param(60, 4, marks=pytest.mark.slow)]
)
def test_title_on_black_fades_out_at_any_pace(fps, seconds):
    frames, gains = film("title on black", fps, *plan_change("fade-out", seconds))
    assert_follows(scan_illumination(frames), gains)


@pytest.mark.slow
@pytest.mark.parametrize(("fps", "seconds", "full_gain"), [(60, 0.9, 0.4), (12, 1.15, 1)])
def test_flash_exceeds_full_light_and_a_lamp_is_full_light(fps, seconds, full_gain):
    """The shot is so long that the bright frames are fewer than a tenth."""
    times = 0, 1.49, 1.495, 1.49 + seconds, 1.495 + seconds, 13
    frames, gains = film("clip.mp4", fps, times, (0.4, 0.4, 1, 1, 0.4, 0.4))
    assert scan_illumination(frames) == pytest.approx(gains / full_gain, rel=0.08)


@pytest.mark.slow
@pytest.mark.parametrize(("fps", "start"), [(12, 0), (24, 0.5), (60, 0.9)])
def test_flash_at_the_start_of_a_shot_is_not_the_full_light(fps, start):
    times = start - 0.002, start - 0.001, start + 0.15, start + 0.151, 2
    frames, _ = film("clip.mp4", fps, times, (0.45, 1, 1, 0.45, 0.45))
    assert scan_illumination(frames)[-1] == pytest.approx(WHITE, rel=0.05)


@pytest.mark.parametrize("fade_seconds", [0.01, 0.3])
def test_short_picture_before_black_is_no_flash(fade_seconds):
    frames, gains = film("clip.mp4", 24, (0, 0.1, 0.1 + fade_seconds, 2), (1, 1, 0, 0))
    scan = scan_shot(frames, Settings())
    assert_follows(scan.illumination_gain, gains)
    assert scan.reference == 0


def test_fade_that_hovers_around_black_does_not_flash():
    gains = np.r_[np.linspace(1, 0.16, 30), np.resize([0.08, 0.16], 10), 0]
    illumination = illumination_of(gains[:, None, None, None] * read_footage("clip.mp4")[0])
    assert illumination[30:].max() < 0.2


@pytest.mark.slow
@pytest.mark.parametrize("grey_level", [0, 18])
def test_short_picture_between_long_black_is_in_full_light(grey_level):
    picture = read_footage("clip.mp4")[0]
    black = [np.full_like(picture, grey_level)] * 60
    illumination = illumination_of([*black, *[picture] * 6, *black])
    np.testing.assert_array_equal(illumination[:, 0], np.repeat([0, 1, 0], [60, 6, 60]))


def test_starry_sky_is_not_black_and_fades():
    stars = np.zeros((360, 640, 3))
    stars[9::40, 7::45] = 200
    gains = np.interp(range(24), (12, 22), (1, 0))[:, None] * WHITE
    assert_follows(illumination_of(gains[:, None, None] * stars), gains)


@pytest.mark.parametrize("leader", [3, 36])
def test_black_leader_stays_black_and_the_stage_of_a_title_is_lit_slowly(leader):
    title = read_footage("title on black")[0]
    scan = scan_shot(to_frames([0 * title] * leader + [title] * 30 + [0 * title] * 4), Settings())
    assert (scan.illumination_gain == 1).all()
    expected = np.interp(range(leader + 34), (leader - 1, leader + 23), (0, 1))
    assert scan.opacity == pytest.approx(expected)


def test_painting_does_not_flash_while_a_stage_is_lit():
    title = read_footage("title on black")[0]
    frames = to_frames([0 * title] + [title] * 8)
    normalized = normalize_frames(frames, scan_shot(frames, Settings()), {4: title})
    assert [frame.opacity for frame in normalized] == pytest.approx(np.minimum(np.arange(9) / 4, 1))


@pytest.mark.parametrize("name", ["clip.mp4", "title on black"])
def test_dark_scene_fades_all_the_way_to_black(name):
    gains = np.interp(range(44), (12, 36), (1, 0))[:, None] * WHITE
    illumination = illumination_of(0.22 * gains[:, None, None] * read_footage(name)[0] + 0.5)
    assert illumination[:26] == pytest.approx(gains[:26], abs=0.08)
    assert (np.diff(illumination, axis=0) <= 0).all()
    assert not illumination[36:].any()


@pytest.mark.slow
@pytest.mark.parametrize("change", ["lamp", "fade-in"])
def test_letterbox_and_its_subtitles_are_no_part_of_the_gain(change):
    """The letterbox covers most of the frame, and the fade-in hides it for many frames."""
    frames, gains = film("clip.mp4", 24, *plan_change(change, 2))
    images = np.pad([frame.rgb for frame in frames], ((0, 0), (0, 0), (48, 48), (0, 0)))
    images[:, 16:20, 4:40:2] = 255 * (change == "lamp")
    scan = scan_uncut(to_frames(images), Settings())
    assert scan.active_area == (slice(0, 36), slice(48, 112))
    assert_follows(scan.illumination_gain, gains)


@pytest.mark.slow
@pytest.mark.parametrize("change", ["fade-out", "lamp", "blue"])
def test_light_alone_causes_no_fit(change):
    frames, _ = film("clip.mp4", 60, *plan_change(change, 2))
    states = follow_frames([frame for frame in frames if frame.time <= 3.75])
    assert states[-1].reference.image is states[0].reference.image


def test_light_of_one_color_leaves_the_normalized_frame_its_brightness():
    frames, _ = film("clip.mp4", 12, (0, 1, 1.1, 4), (WHITE, WHITE, (0, 0, 1), (0, 0, 1)))
    *_, last = normalize_frames(frames, scan_shot(frames, Settings()), {})
    assert last.image == pytest.approx(frames[-1].image[..., [2, 2, 2]], rel=0.1, abs=3)
    assert last.restore(last.image) == pytest.approx(frames[-1].image, abs=1)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fps", "start", "seconds", "gain", "is_tied"),
    [(12, 3, 0.1, 1, True), (60, 0, 0.8, 1, True), (12, 6, 2, 0.05, True), (12, 0, 1.2, 1, False)],
)
def test_club_has_one_gain_for_all_channels_unless_white_lasts(fps, start, seconds, gain, is_tied):
    times = np.arange(8 * fps) / fps
    gains = 0.15 + 0.85 * np.eye(3)[times.astype(int) % 3]
    gains[(start <= times) & (times < start + seconds)] = gain
    images = np.uint8(gains[:, None, None] * read_footage("clip.mp4")[0])
    illumination = estimate_illumination_gain(measure_frames(to_frames(images)), fps)
    assert (np.ptp(illumination, axis=1).max() < 0.01) == is_tied


def test_automatic_exposure_is_no_change_of_light():
    """The camera pans to a place that is three times as bright, and keeps the frame's mean."""
    panorama = np.tile(read_footage("clip.mp4")[0], (1, 3, 1)) * np.geomspace(1, 3, 192)[:, None]
    views = (panorama[:, min(2 * index, 128) :][:, :64] for index in range(80))
    assert (illumination_of([(90 * view / view.mean()).clip(0, 255) for view in views]) == 1).all()


def test_shadow_on_a_part_of_the_frame_is_no_change_of_light():
    shadow = np.interp(range(64), (20, 30), (0, 0.8))[:, None]
    images = [read_footage("clip.mp4")[0] * (1 - t * shadow) for t in np.linspace(0, 1, 48)]
    assert (illumination_of(images) == 1).all()


def test_fade_through_white_is_no_change_of_light():
    images = 0.6 * np.array(read_footage("generated pan"))
    whiteness = np.interp(range(len(images)), (30, 42, 54), (0, 1, 0))[:, None, None, None]
    assert (illumination_of(images + whiteness * (255 - images)) == 1).all()


def test_fade_from_white_is_no_dimming():
    frames, _ = film("clip.mp4", 24, (0, 4), (0.6, 0.6))
    for frame, weight in zip(frames, np.linspace(0.98, 0, 36), strict=False):
        frame.image[:] = frame.image + weight * (255 - frame.image)
    scan = scan_shot(frames, Settings())
    assert (scan.illumination_gain == 1).all()
    assert scan.reference >= 34


@pytest.mark.slow
@pytest.mark.parametrize(
    ("change", "prevailing", "dtype"), [("lamp", 0.9, np.uint16), ("blue", 1, np.uint8)]
)
def test_result_follows_the_light(change, prevailing, dtype):
    def stylize_means(frames):
        scale = np.iinfo(dtype).max // 255
        frames = [Frame(f.index, f.time, scale * f.image.astype(dtype)) for f in frames]
        return stack_images(make_bare_engine().stylize_shot(frames)).mean(axis=(1, 2))

    times, gains = plan_change(change, 1)
    frames, gains = film("clip.mp4", 12, times, gains)
    plain, _ = film("clip.mp4", 12, (0, times[-1]), (1, 1))
    shown = np.minimum(gains / prevailing, 1)
    assert stylize_means(frames) / stylize_means(plain) == pytest.approx(shown, abs=0.1)


@pytest.mark.slow
def test_dip_after_a_dimmed_painting_is_shown():
    frames, _ = film("clip.mp4", 12, (0, 0.5, 1, 1.5, 2, 3, 3.5), (1, 1, 0.4, 0.4, 1, 1, 0.5))
    video = stack_images(make_bare_engine().stylize_shot(frames, paintings={15: frames[15].image}))
    assert video[-1].mean() / video[30].mean() == pytest.approx(0.5, abs=0.1)
    assert video[[0, 30]].mean(axis=(1, 2, 3)).min() > 2 * video[15].mean()


@pytest.mark.slow
@pytest.mark.parametrize("gain", [1.5, 2.5])
def test_painting_in_dimmed_light_is_shown_as_painted_without_a_jump(gain):
    frames, _ = film("clip.mp4", 12, (0, 1.25, 1.5, 7), (1, 1, 0.4, 0.4))
    painted = np.uint8(frames[78].image * gain)
    painted[4:9, 4:10] = 255, 220, 40  # a small drawing that is too bright for the light
    video = stack_images(make_bare_engine().stylize_shot(frames, paintings={78: painted}))
    np.testing.assert_array_equal(video[78], painted)
    assert np.abs(video[[77, 79], 6, 7] - (255, 220, 40)).max() < 30
    assert np.abs(np.diff(video[24:].mean(axis=(1, 2, 3)))).max() < 4


@pytest.mark.slow
def test_job_resumes_exactly_and_segments_meet_while_the_light_changes():
    frames, _ = film("clip.mp4", 12, *plan_change("dip", 2))
    engine = make_bare_engine(keyframe_interval=10)
    results = [*engine.stylize_shot(frames)]
    whole = stack_images(results)
    arrays = {name: np.array(value) for name, value in to_arrays(results[20].checkpoint).items()}
    resumed = engine.stylize_shot(
        frames[21:],
        bounds=SegmentBounds(checkpoint=from_arrays(Checkpoint, arrays), shot_frames=frames),
    )
    np.testing.assert_array_equal(stack_images(resumed), whole[21:])

    seam = 24
    second = [*engine.stylize_shot(frames[seam:], bounds=SegmentBounds(shot_frames=frames))]
    end = EndKeyframe(frames[seam], lambda: second[0].image, scan_shot(frames, engine.settings))
    joined = stack_images(
        [
            *engine.stylize_shot(frames[:seam], bounds=SegmentBounds(end=end, shot_frames=frames)),
            *second,
        ]
    )
    steps, expected = (np.diff(video.mean(axis=(1, 2, 3))) for video in (joined, whole))
    assert steps[seam - 1] == pytest.approx(expected[seam - 1], abs=2)


@pytest.mark.slow
@pytest.mark.parametrize(("fps", "follow_light"), [(2, True), (60, True), (6, False)])
def test_api_equals_the_command(fps, follow_light, tmp_path):
    """A light of three frames is a lamp at 2 frames per second, and a flash at 60."""
    gains = np.where(np.isin(range(36), range(14, 17)), 1, 0.5)
    images = [np.uint8(gain * read_footage("clip.mp4")[0]) for gain in gains]
    source = make_clip(tmp_path / "in.avi", images, rate=fps, codec="ffv1", pix_fmt="bgr0")
    style, settings = SAMPLES / "style.jpg", fast_keywords(follow_light=follow_light, **NO_SUBJECTS)
    expected = read_stack(stylize(source, style, f"{tmp_path}/out/", **settings))
    np.testing.assert_array_equal([*Stylizer(style, **settings).video(images, fps=fps)], expected)


@pytest.mark.parametrize("fps", [0, -24, float("nan"), float("inf"), "24", None])
def test_invalid_frame_rate_is_refused(fps):
    with pytest.raises(UsageError, match="fps: expected a positive number"):
        Stylizer(SAMPLES / "style.jpg").video([], fps=fps)
