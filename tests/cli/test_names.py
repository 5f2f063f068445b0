"""The names of users' files stay text: in the terminal, in printed commands, and after `--`."""

import shlex
import sys
from pathlib import Path

import pytest

from tests.clips import make_clip
from vidstyle import cli
from vidstyle.cli.arguments import parse
from vidstyle.config.flags import format_command, quote_words
from vidstyle.config.settings import Settings

HOSTILE = "a\x1b[2J\x9b\r\u202e.mp4"


@pytest.fixture(autouse=True)
def clip(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return make_clip(Path("clip.mp4"), 2)


@pytest.mark.skipif(sys.platform == "win32", reason="Windows allows no control characters in names")
def test_control_characters_are_escaped(clip, capsys):
    clip.rename(HOSTILE)
    assert cli.main([HOSTILE, "-o", f"b{HOSTILE}", "--style-weight=0", "-v"]) == 0
    assert cli.main([f"missing{HOSTILE}", "-o", "a.mp4", "--style-weight=0"]) == 2
    with pytest.raises(SystemExit):
        cli.main(["studio", f"--{HOSTILE}"])
    text = "".join(capsys.readouterr())
    assert text.count(r"a\x1b[2J\x9b\r\u202e.mp4") >= 3
    assert text.replace("\n", "").isprintable()


@pytest.mark.parametrize("name", ["-y.mp4", "--help-all", "--preserve-color", "--"])
def test_two_dashes_end_the_flags(name, clip):
    clip.rename(name)
    assert cli.main(["-o", "a.mp4", "--style-weight=0", "-q", "--", name]) == 0
    assert Path("a.mp4").exists()
    arguments = parse(["clip.mp4", "a.jpg", "--mask", "m.png", "--", name, "-q"])
    assert (arguments.styles, arguments.mask) == (["a.jpg", name, "-q"], ["m.png"])
    assert not arguments.quiet


@pytest.mark.skipif(sys.platform == "win32", reason="quotes for a POSIX shell")
def test_printed_commands_are_quoted(capsys):
    assert cli.main(["clip.mp4", "--export-keyframes", "my keys;$(x)"]) == 0
    assert shlex.split(capsys.readouterr().out.split("then add ")[1]) == [
        "--keyframes",
        "my keys;$(x)",
    ]
    command = format_command(Path("-a's.mp4"), [Path("~b.jpg")], Path("-c.mp4"), Settings())
    assert shlex.split(command) == ["vidstyle", "./-a's.mp4", "./~b.jpg", "-o", "./-c.mp4"]


def test_commands_for_windows_are_quoted(monkeypatch):
    monkeypatch.setattr(sys, "platform", "win32")
    words = ["Tom&Jerry.mp4", "a(1).jpg", "my keys\\", r"C:\a.png"]
    assert quote_words(words) == r'"Tom&Jerry.mp4" "a(1).jpg" "my keys\\" C:\a.png'


def test_settings_file_still_takes_switches_and_a_schedule_of_several_lines():
    schedule = '"""\n\t0s:\ta.jpg\n,\n\t3s: b.jpg\n"""'
    Path("a.toml").write_text(f"preserve_color = true\nloop = true\nstyle_schedule = {schedule}")
    settings = Settings.load("a.toml")
    assert (settings.preserve_color, settings.loop, len(settings.scheduled_paths)) == (1, True, 2)
