"""Tests of video and animation output."""

import os
import sys
from collections.abc import Iterator
from fractions import Fraction
from pathlib import Path
from typing import Any

import av
import cv2
import numpy as np
import pytest
from PIL import Image

from tests.clips import make_clip, moving, quadrants, read_frames, read_times
from tests.media.helpers import convert, matches_frame, mean_abs_error, read, write_frames
from tests.pipeline.helpers import make_symlink
from tests.scenes import procedural_image
from vidstyle.config.sections import EncodeSettings, SourceSettings
from vidstyle.errors import MediaError, UsageError
from vidstyle.media.decoding.source import open_source
from vidstyle.media.encoding.animation import write_animation
from vidstyle.media.encoding.output import check_no_overlap, check_output, output_kind, output_path
from vidstyle.media.images.files import flatten_alpha, read_style
from vidstyle.types import Frame, MediaInfo, to_uint8

IMAGES = [moving(number) for number in range(8)]
RGBA_IMAGES = [
    np.dstack([np.full((48, 64, 3), 90, np.uint8), moving(number)[..., 0] // 200 * 255])
    for number in (0, 3)
]
"""An opaque square on a transparent background."""


def make_info(images: list[Any]) -> MediaInfo:
    height, width, channels = images[0].shape
    return MediaInfo(
        Path("synthetic"),
        "frames",
        width,
        height,
        rate=Fraction(25),
        frames=len(images),
        duration=Fraction(len(images), 25),
        has_alpha=channels == 4,
    )


def frames(images: list[Any]) -> Iterator[Frame]:
    for number, image in enumerate(images):
        alpha = image[..., 3] if image.shape[2] == 4 else None
        yield Frame(number, Fraction(number, 25), image[..., :3], f"{number}.png", alpha)


def interrupt_after(images: list[Any]) -> Iterator[Frame]:
    yield from frames(images)
    raise KeyboardInterrupt


def write(path: Path, images: list[Any], **encode: Any) -> Path:
    write_frames(path, frames(images), make_info(images), EncodeSettings(**encode))
    return path


@pytest.mark.parametrize(
    ("name", "encode", "codec", "pix_fmt"),
    [
        ("a.mp4", {}, "h264", "yuv420p"),
        ("a.webm", {}, "vp9", "yuv420p"),
        ("a.MOV", {}, "prores", "yuv422p10le"),
        ("a.mkv", {"codec": "ffv1"}, "ffv1", "bgr0"),
        ("a.mp4", {"codec": "hevc", "crf": 20}, "hevc", "yuv420p"),
        ("a.mp4", {"codec": "libsvtav1"}, "libdav1d", "yuv420p"),
        ("a.mp4", {"pix_fmt": "yuv444p10le"}, "h264", "yuv444p10le"),
    ],
)
def test_suffix_and_settings_select_codec_and_pixel_format(
    name: str,
    encode: dict[str, Any],
    codec: str,
    pix_fmt: str,
    tmp_path: Path,
    capfd: pytest.CaptureFixture[str],
) -> None:
    path = write(tmp_path / name, IMAGES, **encode)
    assert read_times(path) == [Fraction(number, 25) for number in range(8)]
    assert all(matches_frame(image, number) for number, image in enumerate(read_frames(path)))
    with av.open(str(path)) as container:
        context = container.streams.video[0].codec_context
        assert (context.name, context.pix_fmt) == (codec, pix_fmt)
        tags = (0, 2) if codec == "ffv1" else (1, 1)  # RGB, or BT.709 in limited range
        assert (context.colorspace, context.color_range) == tags
    out, err = capfd.readouterr()  # some encoders log to the terminal by default
    wine_error = "x265 [error]: unable to set thread affinity for NUMA node mask\r\n"
    assert (out, err.replace(wine_error, "")) == ("", "")


@pytest.mark.skipif(not hasattr(os, "sched_getscheduler"), reason="Linux only")
def test_av1_does_not_set_real_time_priority(tmp_path: Path) -> None:
    """When run as root, SVT-AV1 raises the priority of the thread that opens it."""
    write(tmp_path / "a.mp4", IMAGES, codec="libsvtav1")
    assert os.sched_getscheduler(0) == os.SCHED_OTHER


@pytest.mark.parametrize("suffix", [".mp4", ".mov", ".mkv", ".webm"])
def test_variable_frame_durations_are_preserved(tmp_path: Path, suffix: str) -> None:
    """Includes a frame that is held for seconds, in the middle and at the end."""
    times = [0, 1, 3, 4, 305, 306, 307, 308]
    source = make_clip(tmp_path / "in.mp4", 8, pts=times, options={"bf": "0"})
    full = convert(source, tmp_path / f"a{suffix}")
    assert [round(time * 25, 3) for time in read_times(full)] == times
    trimmed = convert(source, tmp_path / f"b{suffix}", end="5")
    for path, seconds in ((full, 309 / 25), (trimmed, 5)):
        with av.open(str(path)) as container:
            assert container.duration / 1e6 == pytest.approx(seconds, abs=0.002)


def test_default_quality_is_much_smaller_than_a_master(tmp_path: Path) -> None:
    painting = read_style(Path(__file__).parents[3] / "sample_media/styles/starry-night.jpg")
    images = [painting[:128, 128 * number :][:, :128] for number in range(4)]
    master = write(tmp_path / "master.mp4", images, crf=12)
    assert write(tmp_path / "a.mp4", images).stat().st_size < 0.6 * master.stat().st_size


def test_missing_directories_are_created(tmp_path: Path) -> None:
    for name in ("new/a.mp4", "newer/a.png", "a new/one/"):
        assert write(tmp_path / name, IMAGES[:1]).exists()


def test_nonstandard_frame_rate(tmp_path: Path) -> None:
    """The frame duration, 1/29.873 s, is not a multiple of the source's time base."""
    time_base = Fraction(1, 90000)
    source = make_clip(
        tmp_path / "in.mp4", 4, pts=[0, 3000, 6001, 9000], time_base=time_base, rate=30
    )
    times = read_times(convert(source, tmp_path / "a.mp4", fps=29.873))
    expected = [number / 29.873 for number in range(4)]
    assert [float(time) for time in times] == pytest.approx(expected, abs=1e-6)


def test_odd_sizes_lose_no_row(tmp_path: Path) -> None:
    """H.264 with subsampled chroma has only even sizes, so the last row and column are repeated."""
    odd = quadrants(67, 45)
    padded = np.pad(odd, ((0, 1), (0, 1), (0, 0)), "edge")
    for name, expected in (("a.webm", odd), ("a.mov", odd), ("a.mp4", padded)):
        (image,) = read_frames(write(tmp_path / name, [odd]))
        assert image.shape == expected.shape
        assert mean_abs_error(image, expected) < 5


def test_ten_bit_depth_is_preserved(tmp_path: Path) -> None:
    ramp = np.linspace(20000, 24000, 64).astype(np.uint16)
    image = np.broadcast_to(ramp[None, :, None], (48, 64, 3))
    ten_bit = {"codec": "ffv1", "pix_fmt": "yuv444p10le"}
    transcoded = convert(write(tmp_path / "a.mkv", [image], **ten_bit), tmp_path / "b.mkv", ten_bit)
    (frame,) = read(transcoded)
    assert len(np.unique(frame.image[..., 1])) > 45


@pytest.mark.slow
@pytest.mark.parametrize(
    "name", ["a.webm", "a.mov", "a.mkv", "a.webp", "a.apng", "a.gif", "frames"]
)
def test_alpha_is_preserved(name: str, tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """Alpha survives both writing the format and transcoding from it."""
    lossless = {"codec": "ffv1"} if name == "a.mkv" else {}
    first = write(tmp_path / name, RGBA_IMAGES, **lossless)
    for path in (first, convert(first, tmp_path / "b.webm")):
        for frame, expected in zip(read(path), RGBA_IMAGES, strict=True):
            assert frame.alpha is not None
            assert mean_abs_error(to_uint8(frame.alpha), expected[..., 3]) < 3
    assert not caplog.messages
    if name == "a.webm":
        opaque = convert(first, tmp_path / "a.mp4")
        assert "background will be white" in caplog.text
        assert mean_abs_error(read(opaque)[1].rgb, flatten_alpha(RGBA_IMAGES[1])) < 12


@pytest.mark.parametrize("suffix", [".gif", ".webp", ".apng"])
def test_animation_timing_is_preserved(tmp_path: Path, suffix: str) -> None:
    """At high frame rates, frames are dropped but the duration is preserved."""
    video = make_clip(tmp_path / "in.mp4", 24, rate=Fraction(24000, 1001))
    frames = read(convert(video, tmp_path / f"a{suffix}"))
    expected = [number * 1001 / 24000 for number in range(24)]
    assert [float(frame.time) for frame in frames] == pytest.approx(expected, abs=0.0051)
    assert matches_frame(frames[9].rgb, 9)
    fast = convert(make_clip(tmp_path / "fast.mp4", 30, rate=60), tmp_path / f"b{suffix}")
    assert open_source(fast, SourceSettings()).info.duration == Fraction(1, 2)


def paint_still_scene() -> list[np.ndarray]:
    """Returns blue strokes with a yellow star, across which a square of changing colours moves."""
    images = [np.uint8(procedural_image(72, 128) * [0.4, 0.6, 1]) for _ in range(12)]
    for number, image in enumerate(images):
        image[4:10, 4:10] = 250, 220, 30
        image[48:, 8 * number :][:, :24] = np.roll(procedural_image(24, 24, number), number, axis=2)
    return images


@pytest.mark.parametrize("suffix", [".gif", ".apng"])
def test_animation_keeps_still_pixels_and_stores_them_once(tmp_path: Path, suffix: str) -> None:
    images = paint_still_scene()
    path = write(tmp_path / f"a{suffix}", images)
    decoded = np.stack([frame.rgb for frame in read(path)]).astype(int)
    assert (decoded[:, :40] == decoded[0, :40]).all()
    assert np.abs(decoded[-1, 6:8, 6:8] - (250, 220, 30)).max() < 25
    assert np.abs(decoded - images).mean() < 5
    assert path.stat().st_size < 4 * write(tmp_path / f"b{suffix}", images[:1]).stat().st_size


@pytest.mark.parametrize("size", [(1, 1), (3, 700), (301, 403)])
def test_gif_has_the_nearest_palette_colour_in_every_frame(
    tmp_path: Path, size: tuple[int, int]
) -> None:
    """The palette of the largest size is chosen from a part of the pixels."""
    images = [procedural_image(301, 700, seed)[: size[0], : size[1]] for seed in range(3)]
    path = write(tmp_path / "a.gif", images)
    with Image.open(path) as gif:
        palette = np.reshape(gif.getpalette(), (256, 3))[:255]
    for frame, image in zip(read(path), images, strict=True):
        expected, actual = (x.reshape(-1, 3)[::29].astype(int) for x in (image, frame.rgb))
        least = ((expected[:, None] - palette) ** 2).sum(axis=2).min(axis=1)
        np.testing.assert_array_equal(((actual - expected) ** 2).sum(axis=1), least)
        assert mean_abs_error(frame.rgb, image) < 8


def test_gif_keeps_the_colour_of_a_thin_line(tmp_path: Path) -> None:
    image = np.full((400, 600, 3), 128, np.uint8)
    image[100], image[:, 201], image[203] = (255, 0, 0), (0, 255, 0), (0, 0, 255)
    image[:, 400] = 255, 0, 255
    first, _ = read(write(tmp_path / "a.gif", [image, image // 2 * 2]))
    lines = np.s_[[100, 50, 203, 50], [50, 201, 50, 400]]
    assert np.abs(first.rgb[lines].astype(int) - image[lines]).max() <= 2


def test_gif_may_be_transparent_throughout(tmp_path: Path) -> None:
    frames = read(write(tmp_path / "a.gif", [np.zeros((48, 64, 4), np.uint8)] * 2))
    assert all(frame.alpha is not None and not frame.alpha.any() for frame in frames)


def test_opaque_apng_is_lossless_without_an_alpha_channel(tmp_path: Path) -> None:
    images = paint_still_scene()
    path = write(tmp_path / "a.apng", images)
    np.testing.assert_array_equal([frame.rgb for frame in read(path)], images)
    with Image.open(path) as apng:
        assert apng.mode == "RGB"


def test_prores_with_alpha_is_nearly_lossless(tmp_path: Path) -> None:
    image = np.dstack([procedural_image(96, 128, 0), np.full((96, 128), 200, np.uint8)])
    (frame,) = read(write(tmp_path / "a.mov", [image]))
    assert np.abs(frame.rgb.astype(int) - image[..., :3]).max() <= 2


def test_prores_limits_its_data_rate_only_for_a_chosen_profile(tmp_path: Path) -> None:
    images = [np.random.default_rng(0).integers(0, 256, (96, 128, 1), np.uint8).repeat(3, axis=2)]
    default = write(tmp_path / "a.mov", images)
    limited = write(tmp_path / "b.mov", images, codec_profile="hq")
    assert mean_abs_error(read(default)[0].rgb, images[0]) < 3
    assert limited.stat().st_size < 0.8 * default.stat().st_size


def test_moving_object_leaves_no_trail_in_a_webp(tmp_path: Path) -> None:
    background = procedural_image(64, 96)
    images = [background.copy() for _ in range(12)]
    for number, image in enumerate(images[:-1]):
        image[16:32, 8 * number :][:, :16] = 255, 0, 0
    last = read(write(tmp_path / "a.webp", images))[-1].rgb.astype(int)
    fresh = read(write(tmp_path / "b.webp", images[::-1]))[0].rgb
    assert (np.abs(last - fresh).max(axis=2) > 20).mean() < 0.01


def test_webp_stores_still_pixels_once_per_keyframe(tmp_path: Path) -> None:
    images = [np.pad(image, ((144, 0), (0, 0), (0, 0)), "reflect") for image in paint_still_scene()]
    for image in images:
        image[:144] = images[0][:144]
    path = write(tmp_path / "a.webp", images)
    assert path.stat().st_size < 5 * write(tmp_path / "b.webp", images[:1]).stat().st_size
    still = np.stack([frame.rgb[:128] for frame in read(path)])
    assert np.diff(still, axis=0).any(axis=(1, 2, 3)).sum() <= len(images) // 3


def film_motion(kind: str) -> list[np.ndarray]:
    """Returns a slow fade to black, a slow pan or a still scene."""
    image = procedural_image(72, 160)
    if kind == "fade":
        return [np.uint8(gain * image) for gain in np.linspace(1, 0, 72)]
    if kind == "pan":
        shifts = (np.array([[1, 0, -0.1 * number], [0, 1, 0]]) for number in range(48))
        return [cv2.warpAffine(image, shift, (127, 71)) for shift in shifts]
    return paint_still_scene()


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["fade", "pan", "still"])
@pytest.mark.parametrize("suffix", [".gif", ".webp", ".apng"])
def test_every_frame_of_an_animation_is_right(tmp_path: Path, suffix: str, kind: str) -> None:
    images = film_motion(kind)
    decoded = read(write(tmp_path / f"a{suffix}", images))
    assert suffix == ".webp" or len(decoded) == len(images)  # a WebP merges frames that are alike
    for number, image in enumerate(images):
        frame = [frame for frame in decoded if frame.time <= Fraction(number, 25)][-1]
        errors = np.abs(frame.rgb.astype(int) - image).mean(axis=2)
        assert (errors > 20).mean() <= 0.02
        assert frame.alpha is None
    if kind == "fade":
        assert decoded[-1].rgb.max() <= 8


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="reads the resident size from /proc")
@pytest.mark.parametrize("suffix", [".gif", ".webp", ".apng"])
def test_memory_does_not_grow_with_an_animation(tmp_path: Path, suffix: str) -> None:
    image = np.zeros((480, 640, 3), np.uint8)
    info = MediaInfo(tmp_path, "frames", 640, 480, Fraction(25), 100, Fraction(4))
    sizes = []

    def read_frames() -> Iterator[Frame]:
        for index in range(100):
            pages = Path("/proc/self/statm").read_text().split()[1]
            sizes.append(int(pages) * os.sysconf("SC_PAGE_SIZE"))
            # Only two colours, since a GIF searches its palette for each pixel of a new colour.
            yield Frame(index, Fraction(index, 25), image + 100 * (index % 2))

    write_animation(
        tmp_path / f"a{suffix}", read_frames, [Fraction(index, 25) for index in range(100)], info
    )
    for one_pass in np.reshape(sizes, (-1, 100)):  # a GIF allocates a table between its two passes
        assert max(one_pass) - one_pass[10] < 20 * image.nbytes


@pytest.mark.parametrize("suffix", [".gif", ".webp", ".apng"])
def test_opaque_frame_does_not_show_through_the_next_frame(tmp_path: Path, suffix: str) -> None:
    opaque = np.full((48, 64, 4), 255, np.uint8)
    frames = read(write(tmp_path / f"a{suffix}", [RGBA_IMAGES[0], opaque, RGBA_IMAGES[1]]))
    assert mean_abs_error(frames[2].alpha, RGBA_IMAGES[1][..., 3]) < 3


@pytest.mark.parametrize("count", [1, 12])
def test_opaque_rectangle_on_transparency_stays_transparent_in_a_webp(
    tmp_path: Path, count: int
) -> None:
    images = np.zeros((12, 48, 64, 4), np.uint8)
    for number, image in enumerate(images):
        image[16:32, 8 + 2 * (number % count) :][:, :16] = 200, 40, 40, 255
    for frame, image in zip(read(write(tmp_path / "a.webp", [*images])), images, strict=False):
        assert np.abs(frame.alpha.astype(int) - image[..., 3]).max() <= 1


def test_parts_of_a_video_add_up_to_the_whole(tmp_path: Path) -> None:
    """The boundary lies inside an ordinary frame, and then inside a held frame."""
    video = make_clip(tmp_path / "in.mp4", 8, pts=[0, 1, 2, 3, 9, 10, 11, 12], rate=10)
    for boundary in "0.25", "0.55":
        parts = [open_source(video, SourceSettings(**{key: boundary})) for key in ("end", "start")]
        assert sum(part.info.duration for part in parts) == open_source(video).info.duration


def test_output_kind_is_inferred_from_the_path() -> None:
    kinds = {"a.mp4": "video", "a.PNG": "image", "a": "frames", "s.%04d.exr": "frames"}
    assert {name: output_kind(Path(name)) for name in kinds} == kinds
    with pytest.raises(UsageError, match=r"cannot write \.avi files; choose \.mp4"):
        output_kind(Path("a.avi"))


@pytest.mark.parametrize("name", ["out_0.01", "take.mp4"])
def test_trailing_slash_selects_a_directory(tmp_path: Path, name: str) -> None:
    assert output_kind(output_path(f"{tmp_path}/{name}/")) == "frames"
    (tmp_path / "file.1").touch()
    with pytest.raises(UsageError, match="cannot create the directory"):
        output_path(f"{tmp_path}/file.1/")


@pytest.mark.parametrize(
    ("name", "encode", "pattern"),
    [
        ("a.mp4", {"codec": "libx2644"}, "change .*codec"),
        ("a.webm", {"codec": "libx264"}, "change .*codec"),
        ("a.mp4", {"pix_fmt": "yuv42op"}, "change .*codec, .*pix.fmt"),
        ("existing.mp4", {}, "pass --overwrite to replace it"),
    ],
)
def test_invalid_output_raises_usage_error(
    tmp_path: Path, name: str, encode: dict[str, Any], pattern: str
) -> None:
    (tmp_path / "existing.mp4").write_bytes(b"previous output")
    with pytest.raises(UsageError, match=pattern) as caught:
        check_output(tmp_path / name, EncodeSettings(**encode), False, make_info(IMAGES))
    assert "\n" not in str(caught.value)
    assert len(list(tmp_path.iterdir())) == 1


def test_inputs_are_never_overwritten(tmp_path: Path) -> None:
    """Links stand in for A.mp4 and a.mp4 on a case-insensitive file system."""
    video = tmp_path / "a.mp4"
    video.touch()
    make_symlink((tmp_path / "link.mp4"), video)
    (tmp_path / "twin.mp4").hardlink_to(video)
    check_no_overlap([tmp_path / "b.mp4"], [video])
    for output in (video, tmp_path / "link.mp4", tmp_path / "twin.mp4"):
        with pytest.raises(UsageError, match="choose another name"):
            check_no_overlap([output], [video])


@pytest.mark.parametrize("name", ["a.mp4", "a.png"])
def test_interruption_keeps_the_existing_file(tmp_path: Path, name: str) -> None:
    (tmp_path / name).write_bytes(b"previous output")
    with pytest.raises(KeyboardInterrupt):
        write_frames(tmp_path / name, interrupt_after(IMAGES), make_info(IMAGES), EncodeSettings())
    (remaining,) = tmp_path.iterdir()
    assert (remaining.name, remaining.read_bytes()) == (name, b"previous output")


def test_full_disk_raises_and_leaves_no_file(tmp_path: Path) -> None:
    resource = pytest.importorskip("resource")  # not on Windows
    noise = list(np.random.default_rng(0).integers(0, 256, (6, 96, 128, 3), dtype=np.uint8))
    limit = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (20_000, limit[1]))
    try:
        with pytest.raises(MediaError, match=r"cannot write to .*a\.mkv: "):
            write(tmp_path / "a.mkv", noise)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limit)
    assert not list(tmp_path.iterdir())
