"""Tests of batch processing."""

import base64
import json
import os
import shutil
from functools import partial
from pathlib import Path

import av
import numpy as np
import pytest
from av.stream import Disposition
from PIL import Image

from tests.clips import make_clip, moving
from tests.helpers import random_blocks
from tests.pipeline.helpers import (
    CHEAP_KEYWORDS,
    fast_keywords,
    make_style,
    make_symlink,
    read_files,
    write_png,
)
from tests.scenes import procedural_image
from vidstyle import stylize, stylize_batch
from vidstyle.config.sections import EncodeSettings
from vidstyle.errors import BatchError, UsageError
from vidstyle.media.decoding.source import open_source
from vidstyle.paths import find_cache_directory
from vidstyle.pipeline.batch.batch_inputs import list_inputs


@pytest.mark.slow
def test_batch_stylizes_each_valid_input_once(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    style = make_style(tmp_path / "style.png")
    inputs = tmp_path / "in"
    (inputs / "frames").mkdir(parents=True)
    write_png(inputs / "frames" / "0001.png", procedural_image(32, 48))
    write_png(inputs / "photo.jp2", procedural_image(32, 48, seed=1))
    make_clip(inputs / "phone.MOV", 1)
    first = Image.fromarray(procedural_image(32, 48, seed=2))
    second = Image.fromarray(procedural_image(32, 48, seed=3))
    first.save(inputs / "sticker.png", save_all=True, append_images=[second])
    (inputs / "broken.mp4").write_bytes(b"not a video")
    (inputs / "notes.txt").write_text("not an input")
    with pytest.raises(BatchError, match="1 of 5 failed"):
        stylize_batch(inputs, style, tmp_path / "out", **CHEAP_KEYWORDS)
    assert "broken.mp4" in caplog.text
    expected = ["frames", "phone.MOV.mp4", "photo.jp2.png", "sticker.apng"]
    assert sorted(path.name for path in (tmp_path / "out").iterdir()) == expected
    (inputs / "broken.mp4").unlink()
    assert stylize_batch(inputs, style, tmp_path / "out", **CHEAP_KEYWORDS) == []


def test_directory_without_inputs_is_rejected(tmp_path: Path) -> None:
    with pytest.raises(UsageError, match="contains no videos, images"):
        stylize_batch(tmp_path, "style.png", tmp_path / "out")


NO_STYLE = fast_keywords(style_weight=0)


@pytest.fixture
def inputs(tmp_path: Path) -> Path:
    """A batch with one directory of two frames."""
    (tmp_path / "in" / "shot_1").mkdir(parents=True)
    for index in range(2):
        write_png(tmp_path / "in" / "shot_1" / f"{index}.png", procedural_image(32, 48))
    return tmp_path / "in"


def test_unfinished_output_is_not_skipped(inputs: Path, tmp_path: Path) -> None:
    batch = inputs, [], tmp_path / "out"
    output = tmp_path / "out" / "shot_1"
    (output / ".vidstyle-killed").mkdir(parents=True)
    assert stylize_batch(*batch, **NO_STYLE) == [output]
    assert stylize_batch(*batch, **NO_STYLE) == []
    (output / "1.png").unlink()
    write_png(inputs / "photo.png", procedural_image(32, 48))
    (tmp_path / "out" / "photo.png").touch()
    with pytest.raises(BatchError, match="2 of 2 failed"):  # replacing files needs `overwrite`
        stylize_batch(*batch, **NO_STYLE)


def test_corrupt_image_does_not_stop_the_batch(inputs: Path, tmp_path: Path) -> None:
    (inputs / "broken.png").write_bytes(b"not an image")
    with pytest.raises(BatchError, match="1 of 2 failed"):
        stylize_batch(inputs, [], tmp_path / "out", **NO_STYLE)


def test_inputs_with_the_same_output_are_rejected(inputs: Path, tmp_path: Path) -> None:
    shutil.copytree(inputs / "shot_1", inputs / "shot.1")
    with pytest.raises(UsageError, match=r"shot\.1 and .*shot_1 would both be written to"):
        stylize_batch(inputs, [], tmp_path / "out", overwrite=True, **NO_STYLE)


def test_subdirectories_are_mirrored(inputs: Path) -> None:
    day = inputs / "trip" / "day.2"
    day.mkdir(parents=True)
    make_clip(day / "b.mp4", 1)
    write_png(day / "tall.png", procedural_image(48, 32))
    write_png(day / "wide.png", procedural_image(32, 48))
    batch = inputs, [], inputs / "out"
    names = ["shot_1", "trip/day.2/b.mp4", "trip/day.2/tall.png", "trip/day.2/wide.png"]
    assert stylize_batch(*batch, **NO_STYLE) == [inputs / "out" / name for name in names]
    assert stylize_batch(*batch, **NO_STYLE) == []


@pytest.mark.parametrize("change", ["input", "style", "--strength", "--mask"])
def test_outdated_output_is_not_skipped(change, inputs, tmp_path):
    style, mask = make_style(tmp_path / "style.png"), tmp_path / "mask.png"
    write_png(mask, procedural_image(32, 48))
    batch = partial(stylize_batch, inputs, style, tmp_path / "out", style_weight=0, mask=mask)
    (output,) = batch()
    for file in style, mask, inputs / "shot_1" / "1.png":  # the times do not count
        os.utime(file, (output.stat().st_mtime + 60,) * 2)
    assert batch(device="cpu", strength=1, crf=20) == []
    file = {"input": inputs / "shot_1" / "1.png", "style": style, "--mask": mask}.get(change)
    if file:
        write_png(file, procedural_image(32, 48) | 3)
        os.utime(file, (0, 0))
    keywords = {} if file else {"strength": 0.5}
    before = read_files(output)
    with pytest.raises(BatchError) as raised:
        batch(**keywords)
    assert f"this has changed: {change}; delete it" in str(*raised.value.failures.values())
    assert read_files(output) == before
    shutil.rmtree(output)
    assert batch(**keywords) == [output]
    assert batch(**keywords) == []


def test_output_without_a_record_is_judged_by_its_time(inputs, tmp_path, monkeypatch):
    (output,) = stylize_batch(inputs, [], tmp_path / "out", style_weight=0)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "other machine"))
    assert stylize_batch(inputs, [], tmp_path / "out", style_weight=0) == []
    os.utime(inputs / "shot_1" / "1.png", (output.stat().st_mtime + 60,) * 2)
    with pytest.raises(BatchError):
        stylize_batch(inputs, [], tmp_path / "out", style_weight=0)


def list_names(directory: Path, **keywords: str) -> list[str]:
    outputs = list_inputs(directory, directory / "out", EncodeSettings(**keywords))
    return [output.relative_to(directory / "out").as_posix() for output in outputs]


@pytest.mark.parametrize(
    ("names", "exif", "is_related", "are_frames"),
    [
        ("r_1 r_2 r_3 r_5", {}, True, True),
        ("a1_v2 a2_v2", {0x0131: "Blender"}, True, True),
        ("IMG_1 IMG_2 IMG_3", {0x0110: "Phone"}, True, False),
        ("IMG_1 IMG_2 IMG_3", {}, False, False),
        ("IMG_1 IMG_4 IMG_9 IMG_20", {}, True, False),
        ("front side back", {}, True, False),
        ("0001", {}, True, False),
    ],
)
def test_photos_are_told_from_frames(names, exif, is_related, are_frames, tmp_path):
    (tmp_path / "set").mkdir()
    tags = Image.Exif()
    tags.update(exif)
    for number, name in enumerate(names.split()):
        pixels = moving(number) if is_related else np.roll(moving(0), number, axis=2)
        Image.fromarray(pixels).save(tmp_path / "set" / f"{name}.jpg", exif=tags)
    photos = sorted(f"set/{name}.jpg" for name in names.split())
    assert list_names(tmp_path) == (["set"] if are_frames else photos)


def test_frames_may_have_a_stray_image_or_timestamps_as_names(tmp_path):
    names = {"stray": ["1", "2", "3", "4", "poster"], "times": ["9.90", "9.98", "10.07", "10.14"]}
    for directory, stems in names.items():
        (tmp_path / directory).mkdir()
        for number, stem in enumerate(stems):
            write_png(tmp_path / directory / f"{stem}.png", moving(number))
    assert list_names(tmp_path) == [*names]


def test_photos_on_one_background_are_no_frames(tmp_path):
    (tmp_path / "set").mkdir()
    for number in range(6):
        image = np.full((64, 96, 3), 255, np.uint8)
        image[16:48, 24:72] = random_blocks(number, (32, 48))
        write_png(tmp_path / "set" / f"item{number}.png", image)
    assert len(list_names(tmp_path)) == 6


def test_video_is_taken_whatever_its_suffix(tmp_path, caplog):
    clip = make_clip(tmp_path / "a.mp4", 1)
    for name in "b.insv", "c":
        shutil.copy(clip, tmp_path / name)
    (tmp_path / "notes.txt").write_text("not an input")
    assert list_names(tmp_path) == ["a.mp4", "b.insv.mp4", "c.mp4"]
    (warning,) = caplog.messages
    assert warning.endswith("notes.txt")


def test_linked_directory_is_visited_once(tmp_path):
    for directory in "in/real", "outside":
        (tmp_path / directory).mkdir(parents=True)
        make_clip(tmp_path / directory / "a.mp4", 1)
    links = {"a": "real", "z": "real", "b": "../outside", "c": "../outside", "real/up": ".."}
    for name, target in links.items():
        make_symlink(tmp_path / "in" / name, target)
    first, second = list_names(tmp_path / "in")
    assert first in ("b/a.mp4", "c/a.mp4")
    assert second == "real/a.mp4"


def test_alpha_stays(tmp_path):
    (tmp_path / "in").mkdir()
    for name, codec, pix_fmt in ("a.mov", "qtrle", "argb"), ("b.mkv", "ffv1", "bgra"):
        make_clip(tmp_path / "in" / name, 1, codec=codec, pix_fmt=pix_fmt)
    make_clip(tmp_path / "in" / "c.mov", 1)
    assert list_names(tmp_path / "in", codec="libvpx-vp9") == ["a.mov.webm", "b.mkv", "c.mov.mp4"]
    outputs = stylize_batch(tmp_path / "in", [], tmp_path / "out", style_weight=0)
    results = {output.name: open_source(output).info.has_alpha for output in outputs}
    assert results == {"a.mov": True, "b.mkv.mov": True, "c.mov.mp4": False}


@pytest.fixture
def mixed(inputs: Path) -> Path:
    """A batch with two videos of one stem, an animation, a photo and a directory of frames."""
    for name in "a.mp4", "a.MOV":
        make_clip(inputs / name, 2)
    first, second = (Image.fromarray(moving(number)) for number in range(2))
    first.save(inputs / "b.gif", save_all=True, append_images=[second])
    first.save(inputs / "c.jpg")
    return inputs


@pytest.mark.slow
def test_format_applies_to_all_but_photos(mixed, tmp_path):
    batch = partial(stylize_batch, mixed, [], tmp_path / "out", style_weight=0)
    outputs = batch(format="mov")
    names = ["a.MOV", "a.mp4.mov", "b.mov", "c.jpg", "shot_1.mov"]
    assert sorted(output.name for output in outputs) == names
    for output in set(outputs) - {tmp_path / "out" / "c.jpg"}:
        with av.open(str(output)) as video:
            stream = video.streams.video[0]
            assert (stream.codec_context.codec.name, stream.frames) == ("prores", 2)
    assert batch(format=".MOV") == []
    names = ["a.MOV.gif", "a.mp4.gif", "b.gif", "shot_1.gif"]
    assert sorted(output.name for output in batch(format="gif")) == names


@pytest.mark.parametrize(
    ("format", "codec", "message"),
    [
        ("mxf", None, "cannot write videos as 'mxf'; choose mp4, mkv, webm, mov, gif"),
        ("png", None, "cannot write videos as 'png'"),
        ("", None, "cannot write videos as ''"),
        ("mp4", "prores_ks", "mp4 cannot hold the codec prores_ks; choose mkv, mov$"),
        ("mov", "libvpx-vp9", "mov cannot hold the codec libvpx-vp9; choose mp4, mkv, webm$"),
    ],
)
def test_unusable_format_is_refused_before_any_work(format, codec, message, mixed, tmp_path):
    with pytest.raises(UsageError, match=f"^--format: {message}"):
        stylize_batch(mixed, [], tmp_path / "out", format=format, codec=codec, style_weight=0)
    assert not (tmp_path / "out").exists()


def test_format_for_photos_gets_a_warning(tmp_path, caplog):
    write_png(tmp_path / "a.png", moving(0))
    (output,) = stylize_batch(tmp_path, [], tmp_path / "out", format="mov", style_weight=0)
    assert output.name == "a.png"
    assert "ignoring --format" in caplog.text


@pytest.mark.parametrize(
    ("codec", "names"),
    [
        ("prores_ks", "a.mov b.mp4.mov c.webm.mov d.mov"),
        ("libx264", "a.mov.mp4 b.mp4 c.webm.mp4 d.mov.mp4"),
        ("libvpx", "a.mov.mkv b.mp4.mkv c.webm d.mov.mkv"),
        ("ffv1", "a.mov.mp4 b.mp4 c.webm.mp4 d.mov.mkv"),
    ],
)
def test_codec_selects_a_container_that_holds_it(codec, names, tmp_path):
    make_clip(tmp_path / "a.mov", 1)
    make_clip(tmp_path / "b.mp4", 1)
    make_clip(tmp_path / "c.webm", 1, codec="libvpx-vp9")
    make_clip(tmp_path / "d.mov", 1, codec="qtrle", pix_fmt="argb")
    outputs = stylize_batch(tmp_path, [], tmp_path / "out", codec=codec, style_weight=0)
    assert [output.name for output in outputs] == names.split()


def test_others_are_called_completed_only_if_there_are_some(tmp_path):
    batch = partial(stylize_batch, tmp_path, [], tmp_path / "out", style_weight=0)
    (tmp_path / "broken.mp4").write_bytes(b"not a video")
    with pytest.raises(BatchError, match="1 of 1 failed; fix"):
        batch()
    write_png(tmp_path / "a.png", moving(0))
    with pytest.raises(BatchError, match="1 of 2 failed, the others were completed; fix"):
        batch()


@pytest.fixture
def photo_batch(tmp_path, monkeypatch):
    """Runs a batch of one photo, given the styles and settings. There are `a.png` and `b.png`."""
    monkeypatch.chdir(tmp_path)
    Path("in").mkdir()
    for number, name in enumerate(["in/photo.png", "a.png", "b.png"]):
        write_png(Path(name), procedural_image(32, 48, seed=number))
    return partial(stylize_batch, "in", output_directory="out", style_weight=0)


@pytest.mark.parametrize(
    "keywords",
    [
        {"keyframe_interval": 6, "loop": True, "follow_light": False, "render_size": 16},
        {"start": 1, "end": 2, "cuts": ["5f"], "fps": 12, "flow": "raft", "mask_invert": True},
        {"shots": [{"at": "5f", "style": "b.png"}, {"at": 0, "temporal_weight": 0}]},
        {"style_schedule": "0s: a.png, 2s: b.png, 3s: none", "style_fade": 2},
    ],
)
def test_setting_of_videos_neither_outdates_nor_fails_a_photo(keywords, photo_batch):
    styles = [] if "style_schedule" in keywords else ["a.png"]
    (output,) = photo_batch("a.png")
    assert photo_batch(styles, **keywords) == []
    assert photo_batch(styles, overwrite=True, **keywords) == [output]


@pytest.mark.parametrize(
    "keywords",
    [
        {"style_schedule": "0s: b.png, 2s: a.png"},
        {"style_schedule": "0s: none, 2s: a.png"},
        {"style_schedule": "0s: a.png", "shots": [{"at": "0f", "style": "b.png"}]},
    ],
)
def test_look_of_the_first_frame_outdates_a_photo(keywords, photo_batch):
    photo_batch("a.png")
    with pytest.raises(BatchError, match="1 of 1") as raised:
        photo_batch([], **keywords)
    assert "is outdated" in str(*raised.value.failures.values())


def test_setting_of_videos_outdates_the_video_beside_a_photo(photo_batch):
    clip = make_clip(Path("in/z.mp4"), 3)
    photo_batch([], end="2f")
    assert open_source(Path("out/z.mp4")).info.frames == 2
    with pytest.raises(BatchError) as raised:
        photo_batch([])
    assert [*raised.value.failures] == [clip]


def test_record_that_release_1_8_0_wrote_stays_valid(photo_batch):
    """The output and the record are those of the release, for the same call."""
    for number, name in enumerate(["in/photo.ppm", "a.ppm", "b.ppm"]):
        Path(name).write_bytes(b"P6 32 32 255 " + bytes([number]) * 3072)
    Path("in/photo.png").unlink()
    Path("out").mkdir()
    output = (
        "iVBORw0KGgoAAAANSUhEUgAAACAAAAAgCAIAAAD8GO2jAAAAIElEQVR4AWIY"
        "BaNgFIyCUTAKRsEoGAWjYBSMAsCgIQAADCAAAUcacGEAAAAASUVORK5CYII="
    )
    Path("out/photo.ppm.png").write_bytes(base64.b64decode(output))
    record = find_cache_directory() / "outputs" / "8611c9d6fd76ef9eee77bebbb4f05df0.jsonl"
    record.parent.mkdir(parents=True)
    record.write_text(
        json.dumps(
            {
                "--seed": "f55066853cd2d887d238ab27e85e6eb9",
                "--keyframe-interval": "2c033fa52e87428ff3360bcf78c164b8",
                "--style-weight": "33caa55e49959e13b6a7e7cc2556a2fd",
                "--style-schedule": "983355596199960da18ec891cf6b954d",
                "input": "c81be4629dd7b36e3edd49e4f8b5c67e",
                "style": "a90a5c7e5b5abea0c21b3962c59d1358",
            }
        )
    )
    batch = partial(photo_batch, [], style_schedule="0s: a.ppm, 2s: b.ppm")
    assert batch(seed=3, keyframe_interval=6) == batch(seed=3) == []
    with pytest.raises(BatchError) as raised:
        batch(seed=4)
    assert "changed: --seed;" in str(*raised.value.failures.values())


BYPRODUCTS = """$RECYCLE.BIN/S-1-5/a.mp4 RECYCLER/S-1-5-21/a.mp4 #recycle/a.mp4 @Recycle/a.mp4
#snapshot/a.mp4 day/@eaDir/a.mp4/SYNOPHOTO_FILM_M.mp4 GL010001.LRV DJI_0001.LRF MVI_0001.THM
LRV_20240101_120000_11_001.insv M4ROOT/SUB/C0001S03.MP4 M4ROOT/THMBNL/C0001T01.JPG
Proxy/a.mov a_Proxy.mp4 CONTENTS/PROXY/0001AB.MP4 CONTENTS/ICON/0001AB.BMP"""
LOOKALIKES = """a.mp4 recycle/a.mp4 Recycler/a.mp4 Trash/a.mp4 thumbnails/a.mp4 sub/a.mp4
Proxy/b.mp4 c_proxy.mp4 lrv_test.mp4 C0001S03.mp4 sub/ep1s01.mp4 CONTENTS/VIDEO/0001AB.mp4"""


def test_byproducts_are_left_out_and_named(tmp_path, caplog):
    clip = make_clip(tmp_path / "clip.mp4", 1)
    for name in f"{BYPRODUCTS} {LOOKALIKES} .Trash-1000/a.mp4".split():
        (tmp_path / "in" / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(clip, tmp_path / "in" / name)
    with caplog.at_level("INFO", "vidstyle"):
        assert {*list_names(tmp_path / "in")} == {*LOOKALIKES.split()}
    assert all(name.split("/")[0] in caplog.text for name in BYPRODUCTS.split())


def test_directory_that_shares_a_name_with_its_parent_is_taken(tmp_path):
    (tmp_path / "day").mkdir()
    for number, name in enumerate(["cover.png", "day/cover.png"]):
        write_png(tmp_path / name, moving(number))
    assert list_names(tmp_path) == ["cover.png", "day/cover.png"]


def test_earlier_outputs_are_inputs_only_on_their_own(inputs, caplog):
    make_clip(inputs / "a.mp4", 2)
    write_png(inputs / "b.png", moving(0))
    stylize_batch(inputs, [], inputs / "first", style_weight=0, size=32)
    names = ["a.mp4", "b.png", "shot_1"]
    assert list_names(inputs / "first") == names
    make_clip(inputs / "first" / "new.mp4", 3)
    assert {*list_names(inputs)} == {*names, "first/new.mp4"}
    assert "outputs of earlier batches" in caplog.text


def test_input_that_equals_its_output_stays_an_input(photo_batch):
    shutil.copy(stylize("a.png", [], "copy.png", style_weight=0), "in/photo.png")
    (output,) = photo_batch([])
    assert output.read_bytes() == Path("in/photo.png").read_bytes()
    shutil.copy("a.png", "in")
    assert list_names(Path("in")) == ["a.png", "photo.png"]


@pytest.mark.parametrize(
    ("name", "format", "has_cover"),
    [("b.mov", "mov", False), ("b.mp4", "mp4", True), ("b.avi", "mp3", False)],
)
def test_audio_is_left_out_whatever_its_suffix(name, format, has_cover, tmp_path, caplog):
    make_clip(tmp_path / "a.mp4", 1, audio="aac")
    with av.open(str(tmp_path / name), "w", format) as container:
        audio = container.add_stream("mp3", 48000)
        if has_cover:
            cover = container.add_stream("png", width=16, height=16, pix_fmt="rgb24")
            cover.disposition = Disposition.attached_pic
            container.mux(cover.encode(av.VideoFrame(16, 16, "rgb24")) + cover.encode())
        samples = av.AudioFrame.from_ndarray(np.zeros((2, 9600), np.float32), "fltp", "stereo")
        samples.rate = 48000
        container.mux(audio.encode(samples) + audio.encode())
    assert list_names(tmp_path) == ["a.mp4"]
    assert name in caplog.text
