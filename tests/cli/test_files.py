"""Tests that a job keeps its inputs, names stale frames, and reads a video only once."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.clips import make_clip
from tests.media.helpers import convert
from tests.pipeline.helpers import (
    FAST_KEYWORDS,
    fast_settings,
    make_style,
    make_symlink,
    make_video,
)
from vidstyle import cli, stylize, stylize_batch
from vidstyle.errors import UsageError
from vidstyle.media.decoding import video_decoder as decode
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.validation import check_job


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    names = ["photo", "style", "mask", "photo.preview", "shot/000", "shot/001", "take10"]
    names += ["out/frame_000000", "a.png.vidstyle/0/style", "full/other"]
    for name in names:
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        make_style(Path(f"{name}.png"))
    make_video(Path("clip.mkv"))
    Path("hard.png").hardlink_to("mask.png")
    Path("custom.toml").touch()
    Path("mask.toml").write_text('mask = "out"')
    Path("schedule.toml").write_text('style_schedule = "0s: out/frame_000000.png"')
    Path("toml").mkdir()
    Path("toml/000.png").write_text("iterations = 1")


def contents():
    return {path: path.is_file() and path.read_bytes() for path in Path().rglob("*")}


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    [
        "photo.png style.png -o .",
        "photo.png style.png -o new/../photo.png",
        "shot/%03d.png style.png -o shot/",
        "shot/%03d.png style.png -o shot/%03d",
        "shot style.png -o link/%03d.png",
        "shot style.png -o shot/001.png --end 1f",
        "photo.png take10.png -o take1%d.png",
        "clip.mkv out/frame_000000.png -o out",
        "photo.png style.png --mask mask.png -o hard.png",
        "photo.png style.png --init mask.png -o mask.png",
        "photo.png --keyframes photo.preview.png -o photo.preview.png",
        "photo.png a.png.vidstyle/0/style.png -o a.png --fresh",
        "photo.png style.png --mask photo.preview.png --preview",
        "shot/%03d.png --export-keyframes shot",
        "shot style.png --batch -o out",
        "clip.mkv --config mask.toml --export-keyframes out",
        "clip.mkv out/frame_000000.png --export-keyframes out",
        "clip.mkv --config schedule.toml --export-keyframes out",
        "shot --config toml/000.png --export-keyframes toml",
        "shot style.png --config toml/000.png --batch -o toml",
        "photo.png style.png --config toml/000.png --preview -o toml/000.png",
        "photo.png style.png --preset draft,toml/000.png --preview -o toml/000.png",
    ],
)
def test_input_is_never_overwritten(command, capsys):
    if "link/" in command:
        make_symlink(Path("link"), "shot")
    if command.endswith("--batch -o out"):
        make_symlink(Path("out/000.png"), "../shot/001.png")
    before = contents()
    for overwrite in ["-y"], []:
        assert cli.main([*command.split(), *overwrite]) == 2
        assert "is also an input" in capsys.readouterr().err
        assert contents() == before


@pytest.mark.parametrize(
    "command",
    [
        "~/photo.png ~/style.png -o photo.png",
        "photo.png style.png -o ~/photo.png",
        "photo.png style.png --mask=~/mask.png -o mask.png",
        "photo.png style.png --model ~/mask.png -o mask.png",
        "photo.png --style-schedule 0s:~/style.png -o style.png",
    ],
)
def test_tilde_is_the_home_directory(command, tmp_path, monkeypatch, capsys):
    for variable in ("HOME", "USERPROFILE"):
        monkeypatch.setenv(variable, str(tmp_path))
    assert cli.main(command.split()) == 2
    assert "is also an input" in capsys.readouterr().err


@pytest.mark.parametrize("function", [stylize, stylize_batch])
def test_output_cannot_replace_the_settings_file(function):
    path = "toml/000.png"
    for options in ({"preset": path}, {"preset": ["draft", path], "size": 32}):
        with pytest.raises(UsageError, match="is also an input"):
            function("shot", "style.png", "toml", overwrite=True, **options)


def test_error_for_a_directory_with_files_offers_a_file_in_it(capsys):
    assert cli.main(["clip.mkv", "style.png", "-o", "full"]) == 2
    assert "such as a file in that directory" in capsys.readouterr().err


@pytest.mark.parametrize("output", [".", "shot/new%03d.png", "shot/new"])
def test_output_may_be_beside_the_inputs(output):
    check_job(Job.create("shot/%03d.png", "style.png", output, fast_settings()), overwrite=True)


@pytest.mark.parametrize("output", ["new", "new/frame_%06d.png"])
def test_stale_frames_are_named(output, caplog):
    convert(Path("clip.mkv"), Path(output))
    assert not caplog.text
    convert(Path("clip.mkv"), Path(output), overwrite=True, end="2f")
    assert "(4, from frame_000002.png on)" in caplog.text


@pytest.fixture(scope="module")
def long_clip(tmp_path_factory):
    path = tmp_path_factory.mktemp("long") / "long.mkv"
    return make_clip(path, 600, rate=10, audio="aac", options={"g": "10"})


@pytest.mark.slow
@pytest.mark.parametrize("first", [0, 550])
def test_trial_reads_the_input_once(first, long_clip, monkeypatch):
    clip = long_clip.copy(Path(f"{first}.mkv"))  # a new file, which has no cached index
    with decode.open_video(clip) as (container, _):
        total = sum(1 for _ in container.demux())
    shift = Mock(wraps=decode._shift)  # called for each packet that is read
    monkeypatch.setattr(decode, "_shift", shift)
    stylize(clip, "style.png", "b.mkv", start=f"{first}f", end=f"{first + 1}f", **FAST_KEYWORDS)
    assert total * 0.9 < shift.call_count < total * 1.3


@pytest.mark.slow
@pytest.mark.parametrize("suffix", [".mp4", ".mkv", ".ts"])
def test_partial_reading_loses_no_audio(suffix):
    clip = make_clip(Path(f"long{suffix}"), 150, rate=10, audio="aac", options={"g": "10"})
    partial = convert(clip, Path("a.mp4"), start="8", end="10")
    decode.index_video(clip).interleave_delta = 100  # forces a full pass
    assert convert(clip, Path("b.mp4"), start="8", end="10").read_bytes() == partial.read_bytes()


def test_replaced_video_is_indexed_again():
    for frames in (3, 5):
        assert len(decode.index_video(make_clip(Path("b.mkv"), frames)).times) == frames + 1
