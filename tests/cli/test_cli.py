"""Tests of the `vidstyle` command."""

import re
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest
from PIL import Image

from tests.clips import make_clip, read_frames
from tests.pipeline.helpers import fast_flags
from vidstyle import cli
from vidstyle.cli.arguments import build_parser, parse
from vidstyle.cli.arguments import settings_of as merge_settings
from vidstyle.config.flags import format_command
from vidstyle.config.sections import FLAG_TABLE
from vidstyle.config.settings import Settings
from vidstyle.errors import UsageError


def settings_of(*words):
    arguments = parse(["clip.mp4", "style.jpg", *words])
    return merge_settings(arguments)


def test_flags_override_the_config_which_overrides_the_preset(tmp_path):
    preset = tmp_path / "preset.toml"
    preset.write_text("style_scale = 2.0\nstyle_weight = 2.0\nsize = 32\n")
    config = tmp_path / "config.toml"
    config.write_text("style_scale = 3.0\nsize = 64\n")
    assert settings_of() == Settings()
    settings = settings_of("--preset", str(preset), "--config", str(config), "--style-scale", "1")
    assert settings.style_weight == 2
    assert settings.size == 64
    assert settings.style_scale == 1


@pytest.mark.parametrize(
    "info",
    [info for info in FLAG_TABLE.values() if isinstance(info.default, bool)],
    ids=lambda info: info.flag,
)
def test_negated_flag_overrides_a_preset(info, tmp_path):
    preset = tmp_path / "preset.toml"
    preset.write_text(f"{info.keyword} = true\n")
    negation = "--no-" + info.flag.removeprefix("--")
    assert getattr(settings_of(info.flag), info.keyword) is True
    assert getattr(settings_of("--preset", str(preset)), info.keyword) is True
    assert getattr(settings_of("--preset", str(preset), negation), info.keyword) is False


@pytest.mark.parametrize(
    "name", ["overwrite", "preview", "batch", "fresh", "keep-workspace", "quiet", "verbose"]
)
def test_boolean_flags_of_the_command_have_no_negation(name):
    def value(*flags):
        return getattr(parse(["clip.mp4", *flags]), name.replace("-", "_"))

    assert value() is False
    assert value(f"--{name}") is True
    with pytest.raises(UsageError, match="unknown flag"):
        value(f"--no-{name}")


def test_flags_and_paths_can_be_interleaved():
    for words in ("clip a b --size 9", "--size 9 clip a b", "clip --size 9 a --loop b"):
        arguments = parse(words.split())
        assert arguments.source == "clip"
        assert arguments.styles == ["a", "b"]


@pytest.mark.parametrize(
    ("words", "amount"),
    [
        ("clip a", 0),
        ("clip a --preserve-color", 1),
        ("clip a --preserve-color --size 32", 1),
        ("--preserve-color clip a", 1),
        ("clip --preserve-color a", 1),
        ("--preserve-color 0.5 clip a", 0.5),
        ("clip a --preserve-color=0.25", 0.25),
        ("clip a --preset own-colors", 1),
        ("clip a --preset own-colors --preserve-color 0", 0),
    ],
)
def test_preserve_color_takes_an_optional_amount(words, amount):
    arguments = parse(words.split())
    assert (arguments.source, arguments.styles) == ("clip", ["a"])
    assert merge_settings(arguments).preserve_color == amount


@pytest.mark.parametrize("name", ["brightness", "skin"])
def test_bare_flag_overrides_the_preset_film(name):
    arguments = parse([f"--preserve-{name}", "clip", "a", "--preset", "film"])
    assert arguments.source == "clip"
    assert getattr(merge_settings(arguments), f"preserve_{name}") == 1


def test_help_is_short_and_help_all_has_every_setting(capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", "100")
    with pytest.raises(SystemExit):
        cli.main(["--help"])
    text = capsys.readouterr().out
    assert len(text.splitlines()) <= 40
    assert "--select" in text
    cli.main(["--help-all"])
    text = capsys.readouterr().out
    assert all(info.flag in text for info in FLAG_TABLE.values() if info.has_flag)


def test_help_marks_what_is_not_stable():
    actions = build_parser(full_help=True)._option_string_actions
    assert actions["--iterations"].help.endswith("(not stable)")
    assert "raft (not stable" in actions["--flow"].help
    assert "stable" not in actions["--style-scale"].help


def test_studio_has_its_own_help(capsys):
    with pytest.raises(SystemExit):
        cli.main(["studio", "clip.mp4", "--help"])
    assert capsys.readouterr().out.startswith("usage: vidstyle studio [-h] [--device DEVICE]")


def test_formatted_command_is_quoted_for_the_shell(monkeypatch):
    job = Path("my clip.mp4"), [Path(r"styles\a.jpg")], Path("a.mp4"), Settings.load("own-colors")
    monkeypatch.setattr("sys.platform", "linux")
    assert format_command(*job).startswith(r"vidstyle 'my clip.mp4' 'styles\a.jpg' -o a.mp4 --")
    monkeypatch.setattr("sys.platform", "win32")
    assert format_command(*job).startswith(r'vidstyle "my clip.mp4" styles\a.jpg -o a.mp4 --')


def test_formatted_command_keeps_every_painting():
    settings = Settings.load(keyframes=["a.png", "b.png"])
    words = format_command(Path("clip.mp4"), [Path("style.jpg")], Path("a.mp4"), settings).split()
    arguments = parse(words[1:])
    assert arguments.styles == ["style.jpg"]
    assert merge_settings(arguments) == settings


@pytest.fixture
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    make_clip(Path("clip.mp4"), 2)
    Image.new("RGB", (32, 32), "red").save("style.jpg")
    Image.new("L", (64, 48)).save("black.png")
    Image.new("RGBA", (64, 48), (255, 255, 255, 0)).save("empty.png")
    Image.new("L", (50, 50), "white").save("square.png")
    Image.new("RGB", (50, 50)).save("frame_000001.png")
    Path("notes.txt").write_text("not an image")
    Path("clips").mkdir()
    make_clip(Path("clips/one.mp4"), 1)


USAGE_ERRORS = {
    "clip.mp4 style.jpg": "no output given; use -o, as in vidstyle clip.mp4 style.jpg -o",
    "clip.mp4 . -o a.mp4": ".: compare its styles with --preview, or pass one of them",
    "clip.mp4 -o a.mp4": "no style image given",
    "clip.mpf style.jpg -o a.mp4": "clip.mpf: no such file or directory; check the name",
    "style.jpg clip.mp4 -o a.png": "clip.mp4: a style must be an image",
    "clip.mp4 style.jpg -o a.mp4 --init gone.png": "gone.png: no such file or directory",
    "clip.mp4 style.jpg -o a.mp4 --init nosie": (
        "--init: nosie: no such file or directory; choose content, noise, style or the path of an"
    ),
    "clip.mp4 style.jpg -o a.mp4 --init clip.mp4": "--init: clip.mp4: not an image; choose content",
    "clip.mp4 style.jpg -o a.mp4 --workspace notes.txt": "--workspace: cannot write to notes.txt",
    "clip.mp4 notes.txt -o a.mp4": "notes.txt: a style must be an image",
    "clip.mp4 style.jpg -o a.mp4 --sise 32": "unknown flag --sise; did you mean --size?",
    "clip.mp4 style.jpg -o a.mp4 --sise=32": "unknown flag --sise; did you mean --size?",
    "clip.mp4 style.jpg -o a.mp4 --invert-mask": "did you mean --mask-invert?",
    "studio clip.mpf": "clip.mpf: no such file; check the path",
    "clip.mp4 style.jpg -o style.jpg": "style.jpg is also an input of this job",
    "clip.mp4 style.jpg -o a.png": "a.png: this format holds only one frame",
    "clip.mp4 style.jpg -o a.mp4 --size big": "--size: must be an integer, not 'big'",
    "clip.mp4 style.jpg -o a.mp4 --strength 7": "--strength: must be at most 1, not '7'",
    "clip.mp4 style.jpg -o a.mp4 --flow farnebak": "--flow: 'farnebak' is neither a flow",
    "clip.mp4 style.jpg -o a.mp4 --model a.pth": "--model: 'a.pth' is neither a model nor a file",
    "clip.mp4 style.jpg -o a.mp4 --preset drat": "drat: no such preset or file; choose from",
    "clip.mp4 style.jpg -o a.mp4 --mask black.png": "black.png is entirely black or transparent",
    "clip.mp4 style.jpg -o a.mp4 --mask empty.png": "empty.png is entirely black or transparent",
    "clip.mp4 style.jpg -o a.mp4 --mask square.png": "different aspect ratio (50×50) from the",
    "clip.mp4 style.jpg -o a.mp4 --select dgo": "unknown object 'dgo'; the nearest names are dog,",
    "clip.mp4 --select 9,900 style.jpg -o a.mp4": "--select: 9,900 is outside clip.mp4 (",
    "clip.mp4 style.jpg -o a.mp4 --select 1,1 --mask black.png": "--select: cannot be combined",
    "clip.mp4 style.jpg -o a.mp4 --mask-track": "--mask-track: no mask to track",
    "clip.mp4 style.jpg -o a.mp4 --keyframes black.png": "black.png: clip.mp4 has no frame with",
    "clip.mp4 --keyframes frame_000001.png -o a.mp4": (
        "frame_000001.png has a different aspect ratio (50×50)"
    ),
    "clip.mp4 style.jpg -o a.mp4 --flow clips": "'clips' is neither a flow estimator nor a",
    "clip.mp4 style.jpg -o a.mp4 --workers 0": "--workers: must be at least 1, got 0",
    "clip.mp4 style.jpg -o notes.txt/a.mp4": "notes.txt is not a writable directory",
    "clip.mp4 --export-keyframes keys -o a.mp4": "run it without --output",
    "clip.mp4 --export-keyframes style.jpg": "style.jpg is a file; choose a directory",
    "clip.mp4 style.jpg -o a.mp4 --start 2f --end 1f": "no frame between --start and --end",
    "clip.mp4 style.jpg -o a.mp4 --style-blend 1 2": "--style-blend: got 2 weights for 1 styles",
    "clip.mp4 style.jpg -o a.mp4 --style-schedule 0s:style.jpg": "--style-schedule: already",
    "clip.mp4 style.jpg -o clips/one.mp4": (
        "clips/one.mp4 already exists; pass --overwrite to replace it"
    ),
    "clips style.jpg -o clips --batch": "clips: the output of a batch must be a separate",
    "clip.mp4 style.jpg -o a.mp4 --format mov": "--format needs --batch",
    "clips style.jpg -o stylized --batch --format avi": "--format: cannot write videos as 'avi'",
    "clips style.jpg --preview-shots --batch --format avi": "--format: cannot write videos",
    "clips gone.jpg -o stylized --batch --fresh": "gone.jpg: no such file or directory",
}


@pytest.mark.slow  # needs the extra `dev`
def test_usage_errors_are_reported_in_one_line(files, capsys):
    for command, expected in USAGE_ERRORS.items():
        assert cli.main(command.split()) == 2, command
        error = capsys.readouterr().err
        assert error.startswith("error: ")
        assert error.count("\n") == 1
        if "--select 9,900" in command and find_spec("transformers") is None:
            expected = "requires Transformers"
        assert expected in error.replace("\\", "/")  # Windows' separator


@pytest.mark.slow
def test_usage_errors_and_unreadable_files_are_reported_before_torch_is_imported(files):
    Path("text.jpg").write_text("not an image")
    commands = [*USAGE_ERRORS, "clip.mp4 text.jpg -o a.mp4", "studio notes.txt"]
    program = (
        "import sys; from vidstyle.cli import main\n"
        f"for command in {commands}:\n"
        "    assert main(command.split()), command\n"
        "    assert 'torch' not in sys.modules, command"
    )
    subprocess.run([sys.executable, "-c", program], check=True)


@pytest.mark.slow
def test_stylization_and_quiet_batch(files, capsys):
    command = ["clip.mp4", "style.jpg", "-o", "stylized.mp4"]
    assert cli.main([*command, *fast_flags()]) == 0
    printed = capsys.readouterr()
    assert printed.out.startswith("Wrote stylized.mp4 in ")
    assert "info: " not in printed.err
    assert len(read_frames(Path("stylized.mp4"))) == 2
    assert (
        cli.main(["clips", "style.jpg", "-o", "stylized", "--batch", "--quiet", *fast_flags()]) == 0
    )
    assert capsys.readouterr() == ("", "")
    assert len(read_frames(Path("stylized/one.mp4"))) == 1


@pytest.mark.slow
def test_quiet_process_ends_without_a_word(files):
    # Adam imports Triton, if it is installed, which reports objects that outlive the interpreter.
    command = ["style.jpg", "style.jpg", "-o", "a.png", "-q", *fast_flags(), "--optimizer", "adam"]
    result = subprocess.run([sys.executable, "-m", "vidstyle", *command], capture_output=True)
    assert (result.returncode, result.stdout, result.stderr) == (0, b"", b"")


@pytest.mark.slow
def test_verbose_logs_device_model_shots_and_stage_times(files):
    command = ["clip.mp4", "style.jpg", "-o", "a.mp4", *fast_flags()]
    # A new process, because the model is loaded, and logged, only once per process.
    result = subprocess.run(
        [sys.executable, "-m", "vidstyle", *command, "-v", "--device", "cpu"],
        capture_output=True,
        text=True,
        errors="replace",
        check=True,
    )
    assert "info: device: cpu" in result.stderr
    assert "info: model: VGG-16" in result.stderr
    assert "info: clip.mp4: shot 1 starts at frame 0" in result.stderr
    stages = re.findall(r"info: time for (.+): \d+\.\d s", result.stderr)
    assert {"decoding", "optical flow", "optimisation", "encoding"} <= set(stages)


@pytest.mark.parametrize(("flags", "advice"), [([], ""), (["--fresh"], " without --fresh")])
def test_interrupted_job_explains_how_to_resume(flags, advice, files, capsys, monkeypatch):
    def interrupt(*_, **__):
        raise KeyboardInterrupt

    monkeypatch.setattr("vidstyle.pipeline.run.stylize", interrupt)
    assert cli.main(["clip.mp4", "style.jpg", "-o", "a.mp4", *flags]) == 130
    assert f"To resume, run the same command{advice}." in capsys.readouterr().err


@pytest.mark.parametrize(
    ("word", "suggests"),
    [("studoi", True), ("Studio", True), ("studio.mp4", False), ("studios", False)],
)
def test_misspelt_studio_is_suggested(word, suggests, files, capsys):
    Path("studios").mkdir()
    assert cli.main([word, "clip.mp4"]) == 2
    assert ("did you mean vidstyle studio?" in capsys.readouterr().err) == suggests
