"""Tests of video input: frames, timestamps and colours."""

import os
import subprocess
import sys
from fractions import Fraction
from pathlib import Path
from typing import Any

import av
import numpy as np
import pytest
from PIL import Image

from tests.clips import (
    Colors,
    Display,
    Extras,
    corrupt_packets,
    make_clip,
    make_variable_size_clip,
    moving,
    quadrants,
)
from tests.media.helpers import matches_frame, mean_abs_error, read
from vidstyle.config.sections import SourceSettings
from vidstyle.errors import MediaError, UsageError
from vidstyle.media.color_spaces import to_srgb
from vidstyle.media.decoding.source import input_kind, open_source
from vidstyle.shots.letterbox import find_active_area, measure_lines


@pytest.fixture(scope="module")
def clip(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A clip of 60 frames at 24 fps."""
    return make_clip(tmp_path_factory.mktemp("clip") / "clip.mp4", 60, rate=24, options={"g": "12"})


PRORES: dict[str, Any] = {"codec": "prores_ks", "pix_fmt": "yuv422p10le"}
# AVI has no colour tags, and untagged videos of this size are BT.601.
MPEG4: dict[str, Any] = {"codec": "mpeg4", "colors": Colors(matrix=6), "options": {"bf": "2"}}


@pytest.mark.parametrize(
    ("name", "clip_options"),
    [
        ("phone.mp4", {}),
        ("recording.mkv", {}),
        ("master.mov", PRORES),
        ("web.webm", {"codec": "libvpx-vp9"}),
        ("old.avi", MPEG4),
        ("new.avi", {"options": {"bf": "2"}}),
    ],
)
def test_all_frames_are_decoded(
    name: str, clip_options: dict[str, Any], tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Includes AVI, which stores no presentation timestamps."""
    video = make_clip(tmp_path / name, 12, **clip_options)
    frames = read(video)
    assert [frame.time * 25 for frame in frames] == list(range(12))
    assert all(matches_frame(frame.rgb, frame.index) for frame in frames)
    half = read(video, fps=12.5)
    assert [frame.time * 25 for frame in half] == list(range(0, 12, 2))
    assert all(matches_frame(frame.rgb, 2 * frame.index) for frame in half)
    assert not caplog.records


def test_timestamps_are_exact(tmp_path: Path) -> None:
    """Covers a variable frame rate, and a constant one that Matroska rounds to milliseconds."""
    times = [0, 1, 5, 6, 20, 21, 22, 90]
    variable = make_clip(tmp_path / "a.mp4", 8, pts=times, time_base=Fraction(1, 90))
    assert [frame.time * 90 for frame in read(variable)] == times
    rate = Fraction(24000, 1001)
    source = open_source(make_clip(tmp_path / "b.mkv", 40, rate=rate), SourceSettings())
    assert [frame.time * rate for frame in source.frames()] == list(range(40))
    assert (source.info.rate, source.info.duration) == (rate, 40 / rate)


@pytest.mark.parametrize(
    ("start", "end", "first", "stop"),
    [
        ("10f", "20f", 10, 20),
        ("0.5", "1", 12, 24),
        ("0.51", None, 13, 60),
        ("1", "30f", 24, 30),
        (None, "99", 0, 60),
    ],
)
def test_range_is_selected_in_seconds_or_frames(
    clip: Path, start: str | None, end: str | None, first: int, stop: int
) -> None:
    source = open_source(clip, SourceSettings(start=start, end=end))
    frames = list(source.frames())
    assert [frame.time * 24 for frame in frames] == list(range(first, stop))
    assert [frame.index for frame in frames] == list(range(stop - first))
    assert source.info.duration == Fraction(stop - first, 24)
    assert matches_frame(frames[0].rgb, first)


def test_empty_range_raises_usage_error(clip: Path) -> None:
    for start, end in (("60f", None), ("2.5", "3"), ("20f", "10f")):
        with pytest.raises(UsageError, match=r"no frame between .* input has 60 frames, 2\.50 s\)"):
            open_source(clip, SourceSettings(start=start, end=end))


def test_start_time_matches_video_players(tmp_path: Path) -> None:
    """Time counts from the container's start, and a held frame may begin before the range."""
    late_pts = list(range(20, 40))
    audio_first = make_clip(
        tmp_path / "a.mov", 20, rate=10, pts=late_pts, audio="aac", extras=Extras(audio_seconds=4)
    )
    frames = read(audio_first, start="2.5", end="3")
    assert len(frames) == 5
    assert all(matches_frame(frame.rgb, 5 + frame.index) for frame in frames)

    recording = make_clip(tmp_path / "screen.mp4", 6, pts=[0, 1, 2, 300, 301, 302])
    source = open_source(recording, SourceSettings(start="5", end="7"))
    (held,) = source.frames()
    assert (held.time, source.info.duration) == (5, 2)
    assert matches_frame(held.rgb, 2)

    broadcast = make_clip(
        tmp_path / "a.ts", 10, extras=Extras(container_options={"output_ts_offset": "100"})
    )
    assert [round(frame.time * 25) for frame in read(broadcast, start="0.2")] == [5, 6, 7, 8, 9]


@pytest.mark.parametrize("run", [{}, {"start": "3f"}, {"fps": 7, "start": "0.3"}])
def test_random_access_matches_sequential_decoding(tmp_path: Path, run: dict[str, Any]) -> None:
    """A resumed job depends on this to get identical frames."""
    path = make_clip(tmp_path / "a.mkv", 120, rate=4, size=(32, 32), options={"g": "12"})
    source = open_source(path, SourceSettings(**run))
    all_frames = list(source.frames())
    for frame in map(source.frame_at, [0, 1, 50, 99]):
        assert frame.time == all_frames[frame.index].time
        assert np.array_equal(frame.rgb, all_frames[frame.index].rgb)


def test_resampling_drops_or_repeats_frames_evenly(tmp_path: Path) -> None:
    """The timestamps have 2 ms of jitter, as in phone recordings."""
    times = [3000 * number + (0, 180, -180)[number % 3] for number in range(12)]
    phone = make_clip(tmp_path / "a.mp4", 12, pts=times, time_base=Fraction(1, 90000), rate=30)
    frames = read(phone, fps=15)
    assert len(frames) == 6
    assert all(matches_frame(frame.rgb, 2 * frame.index) for frame in frames)
    uneven = make_clip(tmp_path / "b.mp4", 3, pts=[0, 1, 4], rate=10)
    assert [frame.time * 10 for frame in read(uneven, fps=10)] == [0, 1, 2, 3, 4]


@pytest.mark.parametrize("mirrored", [False, True])
@pytest.mark.parametrize("rotation", [0, 90, 180, -90])
def test_display_matrix_is_applied(tmp_path: Path, rotation: int, mirrored: bool) -> None:
    image = quadrants(96, 48)
    path = make_clip(
        tmp_path / "a.mp4", [image] * 2, display=Display(rotation=rotation, mirrored=mirrored)
    )
    expected = np.rot90(image, rotation // 90)[:, :: -1 if mirrored else 1]
    assert all(mean_abs_error(frame.rgb, expected) < 4 for frame in read(path))


def test_frames_have_square_pixels(tmp_path: Path) -> None:
    wide = make_clip(tmp_path / "wide.mp4", 1, display=Display(aspect=Fraction(4, 3)))
    assert read(wide)[0].rgb.shape == (48, 85, 3)
    source = open_source(wide, SourceSettings(size=50))
    assert (source.info.width, source.info.height) == (50, 28)
    assert next(source.frames()).rgb.shape == (28, 50, 3)


def test_tagged_and_untagged_colors_are_decoded(tmp_path: Path) -> None:
    """Untagged video is BT.601 up to 576 lines, and BT.709 above."""
    lossless: dict[str, Any] = {"codec": "ffv1", "pix_fmt": "yuv444p"}
    for matrix, color_range in ((1, 1), (6, 2)):
        tagged = {"colors": Colors(matrix=matrix, color_range=color_range), **lossless}
        path = make_clip(tmp_path / f"{matrix}.mkv", [quadrants()], **tagged)
        assert mean_abs_error(read(path)[0].rgb, quadrants()) < 0.9
    for matrix, height in ((6, 576), (1, 720)):
        image = quadrants(64, height)
        untagged = {"colors": Colors(matrix=matrix, tagged=False), **lossless}
        path = make_clip(tmp_path / f"{height}.mkv", [image], **untagged)
        assert mean_abs_error(read(path)[0].rgb, image) < 0.9


@pytest.mark.parametrize(
    ("primaries", "stored"), [(9, (174, 76, 52)), (11, (198, 62, 52)), (12, (194, 61, 52))]
)
def test_wide_gamut_is_converted(tmp_path: Path, primaries: int, stored: tuple[int, ...]) -> None:
    """`stored` is one sRGB red in BT.2020, DCI-P3 and Display P3, as converted by zimg."""
    image = np.full((16, 16, 3), stored, np.uint8)
    path = make_clip(tmp_path / "a.mov", [image], colors=Colors(primaries=primaries), **PRORES)
    np.testing.assert_allclose(read(path)[0].rgb[8, 8], (210, 40, 40), atol=4)


def test_ten_bits_are_kept_and_hdr_is_tone_mapped(tmp_path: Path) -> None:
    (frame,) = read(make_clip(tmp_path / "a.mov", 1, **PRORES))
    assert frame.image.dtype == np.uint16
    for transfer in (16, 18):  # PQ and HLG
        hdr = make_clip(
            tmp_path / f"{transfer}.mov", 1, colors=Colors(transfer=transfer, matrix=9), **PRORES
        )
        expected = to_srgb(moving(0), 9, transfer)
        assert mean_abs_error(read(hdr)[0].rgb, expected) < 8


def test_interlaced_video_is_deinterlaced(tmp_path: Path) -> None:
    """A bar that moves between the two fields shows no combing."""
    images = []
    for number in range(6):
        image = np.full((48, 64, 3), 40, np.uint8)
        for field in (0, 1):
            left = 8 * number + 4 * field
            image[field::2, left : left + 12] = 220
        images.append(image)
    options = {"flags": "+ildct+ilme", "x264-params": "interlaced=1"}
    frames = read(make_clip(tmp_path / "a.mp4", images, options=options, pix_fmt="yuv444p"))
    assert [frame.time * 25 for frame in frames] == list(range(6))

    def combing(image: Any) -> float:
        return float(np.abs(np.diff(image[..., 1].astype(int), axis=0)).mean())

    assert combing(frames[3].rgb) < combing(images[3]) / 4


def test_variable_size_video_is_resized_to_its_first_frame(tmp_path: Path) -> None:
    """Browsers record such videos. `size` overrides the size."""
    video = make_variable_size_clip(tmp_path / "a.webm", [(32, 24), (64, 48)])
    assert {frame.rgb.shape for frame in read(video)} == {(24, 32, 3)}
    large = read(video, size=64)
    assert mean_abs_error(large[0].rgb, moving(0)) < 12
    assert matches_frame(large[-1].rgb, len(large) - 1)


@pytest.mark.parametrize("sizes", [[(64, 48), (48, 64)], [(48, 64), (64, 48)]])
def test_turned_recording_gets_a_letterbox(tmp_path: Path, sizes: list[tuple[int, int]]) -> None:
    frame = read(make_variable_size_clip(tmp_path / "a.webm", sizes))[-1]
    is_bar = frame.rgb.max(axis=2) == 0
    expected = np.pad(np.zeros((48, 36), bool), ((0, 0), (14, 14)), constant_values=True)
    np.testing.assert_array_equal(is_bar, expected if sizes[0] == (64, 48) else expected.T)
    is_bar[find_active_area(measure_lines(frame.rgb))] ^= True
    assert is_bar.all()


def test_broadcast_changes_its_pixel_shape_and_size(tmp_path: Path) -> None:
    """The clock restarts with each part. The last two have the same shape on screen."""
    options = {"flags": "+ildct+ilme"}
    parts = [
        make_clip(
            tmp_path / f"{n}.ts",
            6,
            size=(width, 48),
            display=Display(aspect=aspect),
            options=options,
        )
        for n, (width, aspect) in enumerate(
            [(64, Fraction(2)), (64, Fraction(1)), (32, Fraction(2))]
        )
    ]
    (tmp_path / "a.ts").write_bytes(b"".join(part.read_bytes() for part in parts))
    frames = read(tmp_path / "a.ts")
    assert [frame.time * 25 for frame in frames] == list(range(18))
    assert [frame.rgb[0].any(axis=1).sum() for frame in frames] == [128] * 6 + [64] * 12


@pytest.mark.parametrize("suffix", [".gif", ".webp", ".png"])
def test_animations_are_read_as_videos(tmp_path: Path, suffix: str) -> None:
    noise = np.random.default_rng(0).integers(0, 256, (3, 60, 80, 3), dtype=np.uint8)
    first, *others = [Image.fromarray(image // 8 + 60 * n) for n, image in enumerate(noise, 1)]
    path = tmp_path / f"a{suffix}"
    first.save(path, save_all=True, append_images=others, duration=[100, 50, 300])
    assert input_kind(path) == "video"
    source = open_source(path, SourceSettings())
    frames = list(source.frames())
    assert source.info.duration == Fraction(45, 100)
    assert [frame.time for frame in frames] == [0, Fraction(1, 10), Fraction(15, 100)]
    assert [round(frame.rgb.mean() / 60) for frame in frames] == [1, 2, 3]
    path.write_bytes(path.read_bytes()[: path.stat().st_size * 5 // 8])
    with pytest.raises(MediaError, match=r"cannot read .* as an image"):
        read(path)


def test_corrupt_frames_are_replaced_to_keep_audio_in_sync(
    clip: Path, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    intact = make_clip(tmp_path / "whole.mkv", 24, codec="ffv1", pix_fmt="bgr0")
    frames = read(corrupt_packets(intact, tmp_path / "a.mkv", [10, 11]))
    assert [frame.time * 25 for frame in frames] == list(range(24))
    (warning,) = caplog.messages
    assert "a.mkv has damaged frames, the first at 0.40 s" in warning
    expected_indices = [12 if index in (10, 11) else index for index in range(24)]
    for frame, index in zip(frames, expected_indices, strict=True):
        assert np.array_equal(frame.rgb, moving(index))

    corrupt_start = read(corrupt_packets(clip, tmp_path / "late.mp4", [0]))
    assert len(corrupt_start) == 60
    assert matches_frame(corrupt_start[50].rgb, 50)
    source = open_source(corrupt_packets(clip, tmp_path / "b.mp4", range(24, 60)), SourceSettings())
    *_, last = source.frames()
    assert last.index == 59
    assert matches_frame(last.rgb, 23)


@pytest.mark.parametrize(("name", "options"), [("a.mkv", {}), ("a.mp4", {"movflags": "faststart"})])
def test_truncated_file_logs_a_warning(
    tmp_path: Path, name: str, options: dict[str, str], caplog: pytest.LogCaptureFixture
) -> None:
    path = make_clip(
        tmp_path / name, 50, options={"g": "1"}, extras=Extras(container_options=options)
    )
    path.write_bytes(path.read_bytes()[: path.stat().st_size // 2])
    assert open_source(path, SourceSettings()).info.frames < 30
    assert f"{name} is truncated" in caplog.text
    assert "of 2.00 s" in caplog.text


PLAYLIST = b"#EXTM3U\n#EXT-X-TARGETDURATION:1\n#EXTINF:1,\nvideo.mp4\n#EXT-X-ENDLIST\n"


@pytest.mark.parametrize(
    ("name", "content", "pattern"),
    [
        ("a.mp4", b"", "cannot read .* as a video"),
        ("a.txt", b"This is only plain text.\n" * 40, "cannot read .* as a video"),
        ("a.m3u8", PLAYLIST, "cannot read .* as a video"),
        ("a.mp4", b"ffconcat version 1.0\nfile video.mp4\n", "cannot read .* as a video"),
        ("a.png", b"This is only plain text.\n" * 40, "cannot read .* as an image"),
    ],
)
def test_invalid_files_and_playlists_raise_media_error(
    tmp_path: Path, name: str, content: bytes, pattern: str
) -> None:
    """Playlists are rejected because they can open arbitrary files."""
    (tmp_path / name).write_bytes(content)
    make_clip(tmp_path / "video.mp4", 2)
    with pytest.raises(MediaError, match=pattern) as caught:
        read(tmp_path / name)
    assert "\n" not in str(caught.value)


@pytest.mark.parametrize(
    "name", ["#1 100%.video", "誕生日 😀 .video", "12:30.video", "\udce9.video"]
)
def test_special_characters_in_file_names(tmp_path: Path, name: str) -> None:
    """The last name is not valid UTF-8."""
    if sys.platform != "linux" and name[0] in "1\udce9":
        pytest.skip("the file system does not allow this name")
    make_clip(tmp_path / "a.mp4", 2).rename(tmp_path / name)
    assert len(read(tmp_path / name)) == 2


@pytest.mark.skipif(os.name == "nt", reason="Windows has no fork")
def test_process_can_fork_while_a_thread_decodes(clip: Path) -> None:
    """Ray forks when it starts."""
    program = f"""
import subprocess, threading
from pathlib import Path
from vidstyle.media.decoding.source import open_source
from vidstyle.config.sections import SourceSettings

def read():
    source = open_source(Path({str(clip)!r}), SourceSettings())
    next(source.frames())
    has_read.set()
    forked.wait()

has_read, forked = threading.Event(), threading.Event()
threading.Thread(target=read, daemon=True).start()
has_read.wait()
subprocess.run(["true"], preexec_fn=lambda: None)
forked.set()
"""
    subprocess.run([sys.executable, "-c", program], check=True, timeout=60)


def test_damaged_h264_is_decoded_alike_with_any_thread_limit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = make_clip(tmp_path / "damaged.mp4", 24, size=(320, 240), options={"threads": "1"})
    with av.open(str(path)) as container:
        packet = next(container.demux(video=0))
        middle = (packet.pos or 0) + packet.size // 2
    with path.open("r+b") as file:
        file.seek(middle)
        file.write(bytes(50))
    results = []
    for threads in "1", "2":
        monkeypatch.setenv("OMP_NUM_THREADS", threads)
        results.append([frame.rgb for frame in read(path)])
    assert np.array_equal(*results)
