"""What users of the command `vidstyle` can rely on."""

import subprocess
import sys
from pathlib import Path

import pytest
from PIL import Image

from tests.clips import make_clip, read_pictures
from vidstyle.job.job import Job
from vidstyle.settings import Settings, flag_table
from vidstyle.ui import cli

QUICK = ["--iterations", "1", "--first-iterations", "1"]


def settings_of(*words):
    arguments = cli.parse(["clip.mp4", "style.jpg", *words])
    return cli.settings_of(arguments, arguments.preset)


def test_flags_override_the_config_which_overrides_the_preset(tmp_path):
    preset = tmp_path / "preset.toml"
    preset.write_text("[style]\nscale = 2.0\nweight = 2.0\n[run]\nsize = 32\n")
    config = tmp_path / "config.toml"
    config.write_text("[style]\nscale = 3.0\n[run]\nsize = 64\n")
    assert settings_of() == Settings()
    chosen = settings_of("--preset", str(preset), "--config", str(config), "--style-scale", "1")
    assert chosen.style.weight == 2
    assert chosen.run.size == 64
    assert chosen.style.scale == 1


def test_flags_may_stand_between_paths():
    for words in ("clip a b --size 9", "--size 9 clip a b", "clip --size 9 a --loop b"):
        arguments = cli.parse(words.split())
        assert arguments.source == Path("clip")
        assert arguments.styles == [Path("a"), Path("b")]


def test_help_is_short_and_help_all_has_every_setting(capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", "100")
    with pytest.raises(SystemExit):
        cli.main(["--help"])
    assert len(capsys.readouterr().out.splitlines()) <= 40
    cli.main(["--help-all"])
    text = capsys.readouterr().out
    assert all(row.flag in text for row in flag_table())


def test_the_studio_has_its_own_help(capsys):
    with pytest.raises(SystemExit):
        cli.main(["studio", "clip.mp4", "--help"])
    assert capsys.readouterr().out.startswith("usage: vidstyle studio [-h] [INPUT] [STYLE ...]")


def test_a_command_to_copy_is_quoted_for_the_shell(monkeypatch):
    job = Job.of("my clip.mp4", r"styles\a.jpg", "a.mp4", Settings.preset("own-colors"))
    monkeypatch.setattr("sys.platform", "linux")
    assert cli.command_of(job).startswith(r"vidstyle 'my clip.mp4' 'styles\a.jpg' -o a.mp4 --")
    monkeypatch.setattr("sys.platform", "win32")
    assert cli.command_of(job).startswith(r'vidstyle "my clip.mp4" styles\a.jpg -o a.mp4 --')


def test_a_command_to_copy_has_all_frames_painted_by_hand():
    settings = Settings.from_mapping({"style": {"keys": ["a.png", "b.png"]}})
    words = cli.command_of(Job.of("clip.mp4", "style.jpg", "a.mp4", settings)).split()
    arguments = cli.parse(words[1:])
    assert arguments.styles == [Path("style.jpg")]
    assert cli.settings_of(arguments) == settings


@pytest.fixture
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    make_clip(Path("clip.mp4"), 2)
    Image.new("RGB", (32, 32), "red").save("style.jpg")
    Image.new("L", (64, 48)).save("black.png")
    Image.new("RGBA", (64, 48), (255, 255, 255, 0)).save("empty.png")
    Image.new("L", (50, 50), "white").save("square.png")
    Image.new("RGB", (50, 50)).save("frame_000001.png")
    Path("notes.txt").write_text("no picture")
    Path("clips").mkdir()
    make_clip(Path("clips/one.mp4"), 1)


MISTAKES = {
    "clip.mp4 style.jpg": "there is no output; write vidstyle clip.mp4 style.jpg -o painted.mp4",
    "clip.mp4 -o a.mp4": "there is no style picture",
    "clip.mpf style.jpg -o a.mp4": "clip.mpf: no such file or directory; check the name",
    "style.jpg clip.mp4 -o a.png": "clip.mp4: is not a picture",
    "clip.mp4 style.jpg -o a.mp4 --init gone.png": "gone.png: no such file or directory",
    "clip.mp4 notes.txt -o a.mp4": "notes.txt: is not a picture",
    "clip.mp4 style.jpg -o a.mp4 --compare style.jpg": "style.jpg: exists already",
    "clip.mp4 style.jpg -o a.mp4 --compare b.png": "b.png: this format holds only one frame",
    "clip.mp4 style.jpg -o a.mp4 --compare a.mp4 -y": "a.mp4: is also an input of this job",
    "clip.mp4 clips/one.mp4 --compare clip.mp4 -y": "clip.mp4: is also an input of this job",
    "clip.mp4 style.jpg -o a.mp4 --sise 32": "there is no --sise; did you mean --size?",
    "clip.mp4 style.jpg -o a.mp4 --invert-mask": "did you mean --mask-invert?",
    "studio clip.mpf": "clip.mpf: no such file; check the name",
    "clip.mp4 style.jpg -o style.jpg": "style.jpg: is also an input of this job",
    "clip.mp4 style.jpg -o a.png": "a.png: this format holds only one frame",
    "clip.mp4 style.jpg -o a.mp4 --size big": "--size: has to be a whole number, not 'big'",
    "clip.mp4 style.jpg -o a.mp4 --strength 7": "--strength: has to be 1 or less, not '7'",
    "clip.mp4 style.jpg -o a.mp4 --flow farnebak": "--flow: 'farnebak' is no estimator and no",
    "clip.mp4 style.jpg -o a.mp4 --weights a.pth": "--weights: has to be the path of a file",
    "clip.mp4 style.jpg -o a.mp4 --preset drat": "drat: is no preset and no file; presets are",
    "clip.mp4 style.jpg -o a.mp4 --mask black.png": "black.png: is black or transparent all over",
    "clip.mp4 style.jpg -o a.mp4 --mask empty.png": "empty.png: is black or transparent all over",
    "clip.mp4 style.jpg -o a.mp4 --mask square.png": "has another shape, 50×50 pixels, than the",
    "clip.mp4 style.jpg -o a.mp4 --mask-follow": "--mask-follow: there is no mask to follow",
    "clip.mp4 style.jpg -o a.mp4 --keys black.png": "black.png: clip.mp4 has no frame of this",
    "clip.mp4 --keys frame_000001.png -o a.mp4": "frame_000001.png: has another shape, 50×50",
    "clip.mp4 style.jpg -o a.mp4 --flow clips": "'clips' is no estimator and no folder of flow",
    "clip.mp4 style.jpg -o a.mp4 --workers 0": "--workers 0: has to be 1 or more",
    "clip.mp4 style.jpg -o notes.txt/a.mp4": "notes.txt is no folder that you can write to",
    "clip.mp4 --export-keys style.jpg": "style.jpg: is a file; name a folder",
    "clip.mp4 style.jpg -o a.mp4 --start 2f --end 1f": "no frame between --start and --end",
    "clip.mp4 style.jpg -o a.mp4 --style-blend 1 2": "--style-blend: 2 weights for 1 styles",
    "clip.mp4 style.jpg -o a.mp4 --style-schedule 0s:style.jpg": "--style-schedule names the",
    "clip.mp4 style.jpg -o clips/one.mp4": "clips/one.mp4: exists already; give -y to replace it",
    "clips style.jpg -o clips --batch": "clips: is no other folder",
    "clips gone.jpg -o painted --batch --fresh": "gone.jpg: no such file or directory",
}


def test_mistakes_are_explained_in_one_line(files, capsys):
    for command, said in MISTAKES.items():
        assert cli.main(command.split()) == 2, command
        error = capsys.readouterr().err
        assert error.startswith("error: ")
        assert error.count("\n") == 1
        assert said in error


def test_mistakes_are_found_before_torch_is_loaded(files):
    """Also files that cannot be read."""
    Path("text.jpg").write_text("no picture")
    commands = [*MISTAKES, "clip.mp4 text.jpg -o a.mp4", "studio notes.txt"]
    program = (
        "import sys; from vidstyle.ui.cli import main\n"
        f"for command in {commands}:\n"
        "    assert main(command.split()), command\n"
        "    assert 'torch' not in sys.modules, command"
    )
    subprocess.run([sys.executable, "-c", program], check=True)


def test_films_are_painted_and_compared_with_their_source(files, capsys):
    command = ["clip.mp4", "style.jpg", "-o", "painted.mp4", "--compare", "both.mp4"]
    assert cli.main([*command, *QUICK]) == 0
    assert capsys.readouterr().out.startswith("Wrote painted.mp4 in ")
    assert len(read_pictures(Path("painted.mp4"))) == 2
    assert len(read_pictures(Path("both.mp4"))) == 2
    capsys.readouterr()
    assert cli.main(["clips", "style.jpg", "-o", "painted", "--batch", "--quiet", *QUICK]) == 0
    assert capsys.readouterr() == ("", "")
    assert len(read_pictures(Path("painted/one.mp4"))) == 1


def test_an_interrupted_job_says_how_to_resume(files, capsys, monkeypatch):
    def stop(*_, **__):
        raise KeyboardInterrupt

    monkeypatch.setattr("vidstyle.job.pipeline.stylize", stop)
    assert cli.main(["clip.mp4", "style.jpg", "-o", "a.mp4"]) == 130
    assert "To resume, run the same command" in capsys.readouterr().err
