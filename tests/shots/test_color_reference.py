"""Tests for edited video: the colours follow lasting changes, and no rule has a cliff."""

import numpy as np
import pytest

from tests.helpers import STYLE, dissolve, make_bare_engine, make_engine, stack_images, to_frames
from tests.nst.helpers import transfer_colors
from tests.pipeline.helpers import stylize_still
from tests.scenes import procedural_image
from vidstyle.config.settings import Settings
from vidstyle.ops.convert import to_tensor
from vidstyle.shots.cuts import split_shots
from vidstyle.shots.normalization import normalize_frames
from vidstyle.shots.scan import scan_shot
from vidstyle.shots.shot_state import analyze_shot
from vidstyle.temporal.driver import SegmentBounds

PHOTO = procedural_image(32, 48)


@pytest.mark.slow
def test_colors_follow_a_walk_into_daylight_and_resume():
    """The change begins beyond the lookahead for the reference frame."""
    weights = np.interp(range(110), (66, 96), (0, 1))
    frames = dissolve(0.4 * PHOTO, PHOTO, weights)
    engine = make_bare_engine()
    results = list(engine.stylize_shot(frames))
    means = stack_images(results).mean(axis=(1, 2, 3))
    # An illumination gain of 0.65 prevails, so the daylight has a display gain of 2 − 0.65, on a
    # curve that keeps white.
    still = stylize_still(engine, PHOTO).astype(float)
    assert means[0] == pytest.approx(0.4 / 0.65 * still.mean(), abs=10)
    assert means[-1] == pytest.approx((1.35 * still / (1 + 0.35 * still / 255)).mean(), abs=20)
    assert np.abs(np.diff(means)).max() < 20
    index = next(index for index in range(76, 109) if results[index].checkpoint)
    resumed = engine.stylize_shot(
        frames[index + 1 :],
        bounds=SegmentBounds(checkpoint=results[index].checkpoint, shot_frames=frames),
    )
    np.testing.assert_array_equal(stack_images(resumed), stack_images(results[index + 1 :]))


@pytest.mark.slow
@pytest.mark.parametrize("length", [50, 100, 240])
def test_fade_leaves_the_reference_unchanged(length):
    frames = dissolve(PHOTO, 0 * PHOTO, np.linspace(0, 1, length))
    scan = scan_shot(frames, Settings())
    normalized = normalize_frames(frames, scan, {})
    shot, normalized = analyze_shot(normalized, scan.reference, Settings())
    image = shot.reference.image
    for frame in normalized:
        shot = shot.follow(frame, Settings())
    assert shot.reference.image is image


@pytest.mark.parametrize(("fade_frames", "starts"), [(1, [0, 70]), (12, [0])])
def test_title_card_is_a_shot_unless_it_fades(fade_frames, starts):
    card = np.full_like(PHOTO, (20, 40, 200))
    frames = dissolve(card, PHOTO, np.interp(range(85), (69, 69 + fade_frames), (0, 1)))
    assert [shot.first for shot in split_shots(frames)] == starts


@pytest.mark.parametrize("sky_rows", [18, 28])
def test_slightly_brighter_sky_gives_a_similar_content_target(sky_rows):
    means = []
    for grey_level in (241, 243):
        image = to_tensor(PHOTO)
        image[..., :sky_rows, :] = grey_level / 255
        means.append(float(transfer_colors(to_tensor(STYLE), image).mean()))
    assert means[1] == pytest.approx(means[0], abs=0.02)


def test_nearly_black_video_stays_nearly_black():
    image = (26 / PHOTO.max() * PHOTO).astype(np.uint8)
    assert stack_images(make_engine().stylize_shot(to_frames([image]))).mean() < image.mean() + 12
