"""Tests of style blends, schedules and masks."""

import atexit
import shutil
from dataclasses import replace
from fractions import Fraction
from functools import cache
from pathlib import Path
from tempfile import mkdtemp

import cv2
import numpy as np
import pytest
from PIL import Image

from tests.clips import make_clip
from tests.scenes import Scene
from vidstyle.config.settings import Settings
from vidstyle.errors import UsageError
from vidstyle.media.decoding.source import Source, open_source
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.preparation import prepare_preview
from vidstyle.pipeline.job.tracked_masks import open_masks
from vidstyle.pipeline.job.validation import check_inputs
from vidstyle.shots.style_schedule import StyleSchedule
from vidstyle.types import Frame

SIZE = (48, 64)
SCENE = Scene(size=SIZE)


def make_schedule(
    styles: int, size: tuple[int, int] = SIZE, start: int = 0, **keywords: object
) -> StyleSchedule:
    """Returns the schedule for 100 frames at 24 frames per second, from frame `start` on."""
    source = open_source(make_blank_clip(size))
    source.info = replace(source.info, start=Fraction(start, 24))
    return open_schedule(Settings.load(**keywords), styles, source)


@cache
def make_blank_clip(size: tuple[int, int]) -> Path:
    directory = mkdtemp()
    atexit.register(shutil.rmtree, directory)
    return make_clip(Path(directory, "blank.mp4"), [np.zeros((*size, 3), np.uint8)] * 100, rate=24)


def open_schedule(settings: Settings, styles: int, source: Source) -> StyleSchedule:
    info = source.info
    masks = open_masks(prepare_preview(Job(info.path, (), Path("out"), settings), 64), source, None)
    return StyleSchedule(settings, styles, masks, info.rate, info.start)


def frame(t: int, scene: Scene = SCENE, pts: int | None = None) -> Frame:
    return Frame(t, Fraction(t if pts is None else pts, 24), scene.frame(t))


def masks_at(schedule: StyleSchedule, target: Frame) -> np.ndarray:
    masks = schedule.at(target).masks
    assert masks is not None
    return masks[:, 0].numpy()


def write_mask(path: Path, mask: np.ndarray) -> str:
    assert cv2.imwrite(str(path), np.asarray(mask * 255, np.uint8))
    return str(path)


@pytest.fixture
def left_mask(tmp_path: Path) -> str:
    mask = np.zeros((96, 128))
    mask[:, :64] = 1
    return write_mask(tmp_path / "left.png", mask)


def test_blend_weights_sum_to_1() -> None:
    assert make_schedule(4).at(frame(0)).weights == (0.25,) * 4
    assert make_schedule(2, style_blend=[1, 3]).at(frame(0)).weights == (0.25, 0.75)


@pytest.mark.parametrize(
    ("schedule", "fade", "expected"),
    [
        ("0s: a, 0.5s: b", 0.25, {0: (1, 0), 12: (1, 0), 15: (0.5, 0.5), 18: (0, 1), 99: (0, 1)}),
        ("0s: a, 12f: b", 0, {11: (1, 0), 12: (0, 1)}),
        (
            "0s: a, 1s: b, 1.5s: c",
            1,
            {42: (0.1875, 0.5625, 0.25)},
        ),  # c fades in before b is complete
    ],
)
def test_schedule_cross_fades_between_styles(
    schedule: str, fade: float, expected: dict[int, tuple[float, ...]]
) -> None:
    """The weights do not depend on the order of access or on `--start`."""
    for start in (0, 240):
        styles = make_schedule(
            schedule.count(":"), start=start, style_schedule=schedule, style_fade=fade
        )
        for t, weights in reversed(expected.items()):
            assert styles.at(frame(t, pts=start + t)).weights == pytest.approx(weights)


def test_mask_is_resized_and_last_style_fills_the_background(left_mask: str) -> None:
    schedule = make_schedule(2, mask=[left_mask])
    assert schedule.composite_masks(frame(0)) is None
    for t in (3, 0):
        masks = masks_at(schedule, frame(t))
        assert masks.shape == (2, *SIZE)
        np.testing.assert_allclose(masks.sum(axis=0), 1)
        assert masks[0, :, :31].min() == masks[1, :, 33:].min() == 1


def test_transparent_mask_uses_its_alpha_channel(tmp_path: Path) -> None:
    """The colour channels are ignored."""
    for color in (20, 255):
        rgba = np.full((*SIZE, 4), color, np.uint8)
        rgba[:, :32, 3] = 255
        rgba[:, 32:, 3] = 0
        assert cv2.imwrite(str(tmp_path / f"{color}.png"), rgba)
        schedule = make_schedule(1, mask=[str(tmp_path / f"{color}.png")])
        mask = masks_at(schedule, frame(0))[0]
        assert (mask[:, :32] == 1).all()
        assert (mask[:, 32:] == 0).all()


def test_opaque_mask_uses_its_color_channels(tmp_path: Path) -> None:
    mask = np.zeros((*SIZE, 4), np.uint8)
    mask[:, :32] = 255
    mask[..., 3] = 255
    assert cv2.imwrite(str(tmp_path / "mask.png"), mask)
    schedule = make_schedule(1, mask=[str(tmp_path / "mask.png")])
    assert masks_at(schedule, frame(0))[0].mean() == pytest.approx(0.5)


def test_background_is_unstylized_with_one_mask_per_style(left_mask: str) -> None:
    schedule = make_schedule(1, mask=[left_mask])
    assert schedule.composite_masks(frame(0)) is not None
    assert masks_at(schedule, frame(0)).mean() == pytest.approx(0.5, abs=0.01)
    schedule = make_schedule(2, mask=[left_mask, left_mask])
    # Overlapping masks are normalised.
    np.testing.assert_allclose(masks_at(schedule, frame(0))[:, :, :31], 0.5)


def test_feather_is_the_width_of_the_edge(left_mask: str) -> None:
    schedule = make_schedule(1, mask=[left_mask], mask_feather=10)
    row = masks_at(schedule, frame(0))[0, 24]
    assert 8 <= ((row > 0.1) & (row < 0.9)).sum() <= 12


def test_mask_can_be_inverted(left_mask: str) -> None:
    plain, inverted = (
        masks_at(make_schedule(1, mask=[left_mask], mask_invert=invert), frame(0))
        for invert in (False, True)
    )
    np.testing.assert_array_equal(inverted, 1 - plain)


def test_mask_video_supports_random_access(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """If the video is too short, its last frame is repeated with a warning."""
    caplog.set_level("WARNING", "vidstyle")  # an earlier test may have run the command with -q
    discs = [SCENE.on_disc(4 * t) for t in range(4)]
    (tmp_path / "masks").mkdir()
    for t in range(100):
        write_mask(tmp_path / "masks" / f"{t}.png", discs[min(t, 3)])
    images = [np.repeat(disc[..., None], 3, axis=2).astype(np.uint8) * 255 for disc in discs]
    video, half_rate = (
        make_clip(tmp_path / "masks.mp4", images, rate=24),
        make_clip(tmp_path / "half.mp4", images[::2], rate=12),
    )
    schedule = make_schedule(1, mask=[str(half_rate)])
    assert [
        ((masks_at(schedule, frame(t))[0] > 0.5) == discs[t // 2 * 2]).mean() > 0.99
        for t in range(4)
    ] == [True] * 4
    job = Job(make_blank_clip(SIZE), (), Path("out"), Settings.load(mask=[str(video)]))
    check_inputs(job)
    assert "ends 96 frames before the input" in caplog.messages[-1]
    for path in video, tmp_path / "masks":
        schedule = make_schedule(1, mask=[str(path)])
        for t in (0, 1, 1, 3, 2, 5):
            assert ((masks_at(schedule, frame(t))[0] > 0.5) == discs[min(t, 3)]).mean() > 0.99, (
                path.name,
                t,
            )


def test_mask_directory_stays_in_sync_at_another_frame_rate(tmp_path: Path) -> None:
    for t in range(8):
        mask = np.zeros(SIZE)
        mask[:, : 8 * t] = 1
        write_mask(tmp_path / f"{t}.png", mask)
    settings = Settings.load(mask=[str(tmp_path)], fps=12, start="2f")
    source = open_source(make_clip(tmp_path / "video.mp4", 8, rate=24), settings)
    schedule = open_schedule(settings, 1, source)
    assert [round(8 * masks_at(schedule, frame(t)).mean()) for t in range(3)] == [2, 4, 6]


def test_mismatched_weights_and_masks_are_rejected(left_mask: str) -> None:
    for styles, keywords, message in (
        (2, {"style_blend": [1, 2, 3]}, "3 weights for 2 styles"),
        (1, {"mask": [left_mask, left_mask]}, "2 masks for 1 style"),
        (
            2,
            {"mask": [left_mask], "style_blend": [1, 1]},
            "--mask: cannot be combined with --style-blend",
        ),
        (1, {"mask": ["gone.png"]}, r"gone\.png"),
    ):
        with pytest.raises(UsageError, match=message):
            make_schedule(styles, **keywords)  # type: ignore[arg-type]


@pytest.mark.parametrize("kind", ["8-bit", "16-bit", "ignore", "palette"])
def test_label_map_selects_all_labels(kind: str, tmp_path: Path) -> None:
    labels = np.zeros(SIZE, np.uint16 if kind == "16-bit" else np.uint8)
    labels[:8], labels[-8:] = 1, 2
    if kind == "ignore":
        labels[8] = 255
    image = Image.fromarray(labels)
    if kind == "palette":
        image.putpalette([0, 0, 0, 128, 0, 0, 224, 224, 192])
    image.save(tmp_path / "mask.png")
    schedule = make_schedule(1, mask=[str(tmp_path / "mask.png")])
    np.testing.assert_array_equal(masks_at(schedule, frame(0))[0], labels > 0)


def test_start_of_a_fade_is_not_a_label_map(tmp_path: Path) -> None:
    for t, grey_level in enumerate([1] + [255] * 99):
        Image.fromarray(grey_level * np.eye(*SIZE, dtype=np.uint8)).save(tmp_path / f"{t}.png")
    schedule = make_schedule(1, mask=[str(tmp_path)], end="1f")
    assert masks_at(schedule, frame(0)).max() < 0.01
