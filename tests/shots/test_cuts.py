"""Tests of shot boundary detection."""

from collections.abc import Iterator
from dataclasses import replace
from fractions import Fraction
from pathlib import Path

import cv2
import numpy as np
import pytest

from benchmarks import cuts as benchmark
from tests.clips import make_clip, read_frames
from tests.helpers import NO_SUBJECTS
from tests.pipeline.helpers import FAST_KEYWORDS
from tests.scenes import Scene, procedural_image
from vidstyle import Stylizer
from vidstyle.config.sections import SourceSettings
from vidstyle.config.settings import Settings
from vidstyle.errors import UsageError
from vidstyle.media.decoding.source import open_source
from vidstyle.media.images.files import read_image
from vidstyle.shots.cuts import split_shots
from vidstyle.shots.scan import scan_shot
from vidstyle.types import Frame

MEDIA = Path(__file__).parents[2] / "sample_media"
SIZE = 72, 128
OTHER_BACKGROUND = 255 - procedural_image(144, 256, seed=3)
PAN = [Scene(size=SIZE).frame(t) for t in range(24)]
FAST = [Scene(size=SIZE, pan=(9, 3)).frame(t) for t in range(12)]
OTHER = [
    Scene(size=SIZE, background=OTHER_BACKGROUND, pan=(-1.2, 0.5), disc_radius=0).frame(t)
    for t in range(18)
]
BLACK = [np.zeros_like(PAN[0])]


def to_frames(images: list[np.ndarray]) -> Iterator[Frame]:
    for index, image in enumerate(images):
        yield Frame(index, Fraction(index, 25), image)


def cuts(images: list[np.ndarray]) -> list[int]:
    """Returns the index of the first frame after each cut."""
    return [shot.first for shot in split_shots(to_frames(images))][1:]


def add_brightness(
    images: list[np.ndarray], first: int, length: int, offset: int
) -> list[np.ndarray]:
    """Adds `offset` to `length` frames, starting at `first`."""
    changed = list(images)
    for index in range(first, min(first + length, len(images))):
        changed[index] = (images[index] + float(offset)).clip(0, 255).astype(np.uint8)
    return changed


def dissolve(
    images: list[np.ndarray], others: list[np.ndarray], alphas: np.ndarray
) -> list[np.ndarray]:
    """Cross-fades two videos. `alphas` are the weights of the second one."""
    return [
        cv2.addWeighted(first, 1 - alpha, other, alpha, 0)
        for first, other, alpha in zip(images, others, alphas, strict=True)
    ]


def repeat_frames(images: list[np.ndarray], times: int) -> list[np.ndarray]:
    return [image for image in images for _ in range(times)]


def test_cut_is_detected_at_any_position() -> None:
    for position in (1, 2, 6, 11):
        assert cuts(PAN[:position] + OTHER[position:12]) == [position]
    assert cuts(PAN[:6] + OTHER[:2] + PAN[6:12]) == [6, 8]
    for times in (2, 3, 8):  # as in animation
        assert cuts(repeat_frames(PAN[:6] + OTHER[:6], times)) == [6 * times]


def test_cut_is_detected_in_dark_video_and_across_blank_frames() -> None:
    both = PAN[:6] + OTHER[:6]
    assert cuts([(image * 0.1).astype(np.uint8) for image in both]) == [6]
    assert cuts([np.repeat(image[..., 1:2], 3, axis=2) for image in both]) == [6]
    for grey_level, length in (0, 1), (255, 4), (0, 12):
        blank = [np.full_like(PAN[0], grey_level)] * length
        assert cuts(PAN[:6] + blank + OTHER[:6]) == [6 + length]
        alphas = np.linspace(0, 1, length + 1)[1:]
        fades_out = dissolve(PAN[6 : 6 + length], blank, alphas)
        fades_in = dissolve(blank, OTHER[:length], alphas)
        video = PAN[:6] + fades_out + fades_in + OTHER[length : length + 6]
        assert cuts(video) == [6 + length]


def test_shot_ends_where_a_letterbox_comes_or_goes() -> None:
    boxed = [np.pad(image[8:-8], ((8, 8), (0, 0), (0, 0))) for image in PAN]
    assert cuts(boxed[:4] + PAN[4:8] + boxed[8:12]) == [4, 8]
    assert cuts([*boxed[:4], PAN[4], *boxed[5:8]]) == [], "a flash"
    sliding = [np.pad(PAN[t][8 - t : 64 + t], ((8 - t, 8 - t), (0, 0), (0, 0))) for t in range(9)]
    assert cuts(sliding) == []
    assert cuts(sliding[:1] * 40 + sliding)[0] == 43, "the cropped letterbox goes"
    assert cuts([(image * (t / 12)).astype(np.uint8) for t, image in enumerate(boxed[:12])]) == []


def test_motion_is_not_a_cut() -> None:
    """Includes fast action, in which consecutive frames are uncorrelated."""
    for times in (1, 2, 5):
        assert cuts(repeat_frames(PAN[:12], times)) == []
        assert cuts(repeat_frames(FAST, times)) == []
    random = np.random.default_rng(0)
    street = procedural_image(360, 640)
    action = []
    for _ in range(50):
        top, left = random.integers(0, (288, 512))
        action.append(cv2.blur(street[top : top + 72, left : left + 128], (5, 1)))
    assert cuts(action) == []
    assert cuts(PAN[:6] + action + PAN[:6]) == [6, 56]


def make_static(count: int, low: int, high: int) -> list[np.ndarray]:
    """Returns sharp frames that share nothing but their palette, like spray or a blizzard."""
    return [*np.random.default_rng(low).integers(low, high, (count, *SIZE, 3), np.uint8)]


def test_cut_in_fast_action_is_found_by_its_colours() -> None:
    assert cuts(make_static(12, 0, 128)) == []
    assert cuts(make_static(6, 60, 124) + make_static(6, 70, 134)) == [6]


def test_single_outlier_frame_is_not_a_cut() -> None:
    assert cuts(PAN[:6] + OTHER[:1] + PAN[7:12]) == []


def test_named_cuts_add_to_detected_ones_in_either_direction(tmp_path: Path) -> None:
    clip = make_clip(tmp_path / "clip.mkv", PAN[:8] + OTHER[:4], codec="ffv1", pix_fmt="bgr0")
    source = open_source(clip, SourceSettings(start="2f", cuts=["8f", "1f", "5f"]))
    frames = list(source.frames())
    shots = [(shot.index, source.names[shot.first]) for shot in split_shots(frames)]
    assert shots == [(0, "frame_000002.png"), (1, "frame_000005.png"), (2, "frame_000008.png")]
    assert [source.info.number + shot.first for shot in split_shots(frames[::-1])] == [11, 7, 4]
    with pytest.raises(UsageError, match="12f is after the last frame, which is 11f"):
        open_source(clip, SourceSettings(cuts=["12f"]))


def test_flashes_fades_and_subtitles_are_not_cuts() -> None:
    for offset, pan_length, fast_length in (-60, 1, 2), (60, 2, 1), (150, 20, 20):
        assert cuts(add_brightness(PAN[:12], 6, pan_length, offset)) == []
        assert cuts(add_brightness(FAST, 6, fast_length, offset)) == []
    for grey_level, length in (255, 1), (0, 4), (255, 12):
        assert cuts(PAN[:6] + [np.full_like(PAN[0], grey_level)] * length + PAN[6:12]) == []
    alphas = np.clip((np.arange(18) - 4) / 10, 0, 1)
    assert cuts(dissolve(PAN[:18], OTHER, alphas)) == []
    fade = [(PAN[t] * (abs(t - 10) / 10)).astype(np.uint8) for t in range(21)]
    assert cuts(fade) == []
    assert cuts(3 * BLACK + fade[10:] + 3 * BLACK + PAN[20:]) == []
    titled = []
    for t, image in enumerate(PAN[:12]):
        text = "Who is there?" if t < 6 else "Only the wind."
        titled.append(cv2.putText(image.copy(), text, (4, 66), 0, 0.4, (255, 255, 255)))
    assert cuts(titled) == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("clip", "offset", "expected"),
    [("clip.mp4", -60, []), ("cockatoo.mp4", 60, []), ("city.mp4", 150, [12])],
)
def test_cuts_in_sample_videos_are_detected(clip: str, offset: int, expected: list[int]) -> None:
    images = [
        cv2.resize(image, (192, 108), interpolation=cv2.INTER_AREA)
        for image in read_frames(MEDIA / clip)
    ]
    assert cuts(images) == cuts(add_brightness(images, 5, 2, offset)) == expected


def test_shots_partition_the_frames_and_are_read_lazily() -> None:
    video = PAN[:6] + OTHER[:5] + PAN[12:16]
    shots = [[frame.index for frame in shot.frames] for shot in split_shots(to_frames(video))]
    assert shots == [[0, 1, 2, 3, 4, 5], [6, 7, 8, 9, 10], [11, 12, 13, 14]]
    assert cuts([]) == cuts(PAN[:1]) == []
    assert (cuts(FAST[:2]), cuts([FAST[0], OTHER[0]])) == ([], [1])
    unread = to_frames(PAN)
    shot = next(split_shots(unread))
    next(shot.frames)
    assert next(unread).index <= 7


@pytest.mark.slow
@pytest.mark.parametrize(
    ("margins", "times"), [(range(20, 0, -1), 5), (range(20), 1), (range(0, 21, 4), 5)]
)
def test_zoom_on_black_is_one_uncropped_shot(margins: range, times: int) -> None:
    zoom = [
        np.pad(cv2.resize(PAN[0], (320 - 2 * px, 180 - 2 * px)), ((px, px), (px, px), (0, 0)))
        for px in margins
    ]
    images = repeat_frames(zoom, times)
    assert cuts(images) == []
    shot = scan_shot(next(split_shots(to_frames(images))).frames, Settings())
    assert images[0][shot.active_area].shape == (180, 320, 3)


def test_cuts_none_leaves_only_named_cuts(tmp_path: Path) -> None:
    clip = make_clip(tmp_path / "clip.mkv", PAN[:8] + OTHER[:4])
    for named, expected in ([], [0, 8]), (["none"], [0]), (["none", "3f"], [0, 3]):
        frames = open_source(clip, SourceSettings(cuts=named)).frames()
        assert [shot.first for shot in split_shots(frames)] == expected


@pytest.mark.slow
def test_cuts_none_applies_in_memory() -> None:
    def last_frame(**keywords: str) -> np.ndarray:
        stylizer = Stylizer(PAN[0], size=48, **FAST_KEYWORDS | NO_SUBJECTS | keywords)
        return [*stylizer.video(PAN[:2] + OTHER[:2])][-1]

    assert not np.array_equal(last_frame(), last_frame(cuts="none"))


@pytest.fixture(scope="module")
def footage() -> list[list[np.ndarray]]:
    clips = (read_frames(MEDIA / f"{name}.mp4")[:10] for name in ("clip", "cockatoo", "city"))
    return [[*map(benchmark.fit, clip)] for clip in clips]


def test_cuts_are_found_behind_overlays_across_blends_and_between_photos(footage) -> None:
    for kind, video, expected in benchmark.list_cases(footage):
        found = cuts(video)
        assert len(found) == len(expected), kind
        assert np.allclose(found, expected, atol=kind == "one blended frame"), kind


@pytest.mark.parametrize("offset", [0, 120])
def test_closer_view_of_the_same_subject_is_a_cut(footage, offset: int) -> None:
    video = footage[0][:5] + [cv2.resize(x[14:-14, 45:-5], (256, 144)) for x in footage[0][5:]]
    assert cuts(add_brightness(video, 0, len(video), offset)) == [5]


def test_each_photo_of_a_long_series_is_a_shot() -> None:
    files = [MEDIA / "photo.jpg", MEDIA / "face.jpg", *sorted(MEDIA.glob("styles/*.jpg"))]
    photos = [benchmark.fit(read_image(file)) for file in files]
    assert cuts(photos) == [*range(1, len(photos))]


def test_animation_on_fours_and_grain_are_not_cuts(footage) -> None:
    assert cuts(repeat_frames(footage[1][::3], 4)) == []
    sky = np.linspace(60, 120, 144)[:, None, None] * np.ones((256, 3))
    grain = np.random.default_rng(0).normal(0, 1, (4, 144, 256, 1))
    assert cuts(repeat_frames([*np.uint8(sky + grain)], 8)) == []


@pytest.mark.parametrize("whip", [[12, 45, 80, 80, 80, 45, 12], [50, 50, 50]])
def test_whip_pan_is_not_a_cut(whip: list[int]) -> None:
    street = cv2.resize(read_image(MEDIA / "photo.jpg"), (900, 500))
    speeds = [1] * 5 + whip + [1] * 5
    pairs = zip(speeds, np.cumsum(speeds), strict=True)
    assert cuts([cv2.blur(street, (1 + v // 2, 1))[200:344, x : x + 256] for v, x in pairs]) == []


@pytest.mark.parametrize("ground", [0, 240])
def test_drawn_figure_that_jumps_is_not_a_cut(ground: int) -> None:
    def draw(x: int, arm_y: int) -> np.ndarray:
        image = cv2.circle(np.full((144, 256, 3), ground, np.uint8), (x, 80), 36, (220, 60, 40), -1)
        return cv2.line(image, (x - 50, arm_y), (x + 50, 160 - arm_y), (90, 90, 90), 4)

    assert cuts([draw(60 + t, 60) for t in range(5)] + [draw(190 + t, 110) for t in range(5)]) == []


def add_title(images: list[np.ndarray]) -> list[np.ndarray]:
    return [cv2.putText(x.copy(), "LONG DAY", (50, 80), 0, 0.9, (250, 240, 90), 2) for x in images]


@pytest.mark.parametrize("ground", [0, 200])
def test_footage_behind_the_title_of_a_card_is_a_shot(footage, ground: int) -> None:
    card, shot = [np.full_like(footage[0][0], ground)] * 10, footage[0]
    assert cuts(add_title(card + shot)) == cuts(add_title(shot + card)) == [10]
    assert cuts(add_title(shot[:5] + card[:2] + shot[5:])) == [], "a flash"
    assert cuts(add_title(card + dissolve(card, shot, np.linspace(0.2, 2, 10).clip(0, 1)))) == []


def test_each_of_several_short_cards_is_a_shot(footage) -> None:
    white, black = ([np.full_like(footage[0][0], level)] * 8 for level in (255, 0))
    assert cuts(white + add_title(black) + footage[0]) == [8, 16]


def test_new_framing_before_a_resting_wall_is_a_cut() -> None:
    wall = cv2.GaussianBlur(procedural_image(144, 256), (0, 0), 12)

    def film(side: int, left: int) -> list[np.ndarray]:
        person = cv2.resize(read_image(MEDIA / "face.jpg"), (side, side))
        mask = cv2.circle(np.zeros((side, side), np.uint8), (side // 2,) * 2, side // 2, 1, -1)
        images = [wall.copy() for _ in range(6)]
        for step, image in enumerate(images):
            cv2.copyTo(person, mask, image[-side:, left + step : left + step + side])
        return images

    assert cuts(film(80, 20) + film(100, 130)) == [6]


def test_each_cut_names_its_reason() -> None:
    frames = [*to_frames(PAN[:6] + OTHER[:6])]
    frames[9:] = (replace(frame, section=1) for frame in frames[9:])
    first, second, third = (shot.reason for shot in split_shots(frames))
    assert (first, second[2:]) == ("", "% of the detail has no match")
    assert "named" in third


@pytest.mark.parametrize(("subtitle_frames", "bottom_px"), [(10, 28), (6, 32)])
def test_unequal_bars_are_found_under_a_subtitle_or_after_it(footage, subtitle_frames, bottom_px):
    """Until the subtitle leaves, the thin bars at the sides may be all that is found."""
    video = [np.pad(x[24:-bottom_px], ((24, bottom_px), (4, 4), (0, 0))) for x in footage[0]]
    for image in video[:subtitle_frames]:
        image[144 - bottom_px : 130, 16:-16:3] = 255
    rows, _ = scan_shot(next(split_shots(to_frames(video))).frames, Settings()).active_area
    assert cuts(video) == []
    assert rows.start == 24


@pytest.mark.parametrize("gap_px", [0, 2])
def test_shot_that_begins_with_a_long_subtitle_keeps_its_letterbox(footage, gap_px: int) -> None:
    video = [np.pad(image[24:-24], ((24, 24), (4, 4), (0, 0))) for image in footage[0]]
    for image in video[:6]:
        image[120 + gap_px : 130, 16:-16:3] = 255
    (shot,) = ([*shot.frames] for shot in split_shots(to_frames(video)))
    assert all(frame.active_area[0] == slice(24, 120) for frame in shot)


@pytest.mark.parametrize(
    ("before", "across", "after", "expected"),
    [(0.39, 0.79, 0.26, []), (0.47, 0.99, 0.53, [6])],
    ids=["a club's lamps change", "a film dips to white"],
)
def test_change_must_stand_out_from_its_neighbours(before, across, after, expected, monkeypatch):
    """The unmatched fractions are those of real footage on either side of the threshold."""

    def measure(window, earlier, later):
        first, second = (window[0].frames[0].index + position for position in (earlier, later))
        return before if second < 6 else after if first >= 6 else across

    monkeypatch.setattr("vidstyle.shots.cuts._measure_pair", measure)
    monkeypatch.setattr("vidstyle.shots.cuts._measure_colors", lambda *_: 10)
    assert cuts(PAN[:6] + OTHER[:6]) == expected
