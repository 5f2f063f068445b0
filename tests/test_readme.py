"""Checks the commands, examples, options and links in the README and docs/."""

import re
import runpy
import shlex
import shutil
from pathlib import Path

import cv2
import numpy as np
import pytest

from tests.clips import make_clip, moving, read_frames
from tests.pipeline.helpers import read_stack
from vidstyle import cli
from vidstyle.media.source import open_source
from vidstyle.pipeline.job import Job
from vidstyle.pipeline.validation import check_job

ROOT = Path(__file__).parent.parent
FAST_SETTINGS = """
style_layers = "relu1_1"
content_layers = "relu1_1"
iterations = 3
keyframe_iterations = 1
working_size = 32
"""
FAST_FLAGS = ["--config", "fast.toml", "--size", "64", "--overwrite"]
HARDWARE_FLAGS = {"--workers", "--device"}
"""Flags that need a cluster or a GPU."""
MIN_CHANGE_LEVELS = 5
"""Mean difference from the input, in 8-bit levels, that counts as stylized."""


def documented_commands(page):
    """Returns the arguments of every `vidstyle` command on a page, which must have one."""
    commands = []
    text = (ROOT / page).read_text(encoding="utf-8").replace("\\\n", " ")
    for block in re.findall(r"```bash\n(.*?)```", text, re.DOTALL):
        for line in re.findall(r"^vidstyle .*", block, re.MULTILINE):
            argv = shlex.split(line, comments=True)
            if not HARDWARE_FLAGS & set(argv):
                commands.append(argv[1:])
    assert commands, f"{page} has no command"
    return commands


def make_inputs(argv):
    """Creates a command's inputs: copies of the sample media, or small synthetic files."""
    previous = ""
    for word in argv:
        names = re.findall(r"[^ ]+\.jpg", word) if ": " in word else [word]
        for name in names:
            path = Path(name)
            is_output = previous in ("-o", "--export-keyframes")
            if not is_output and not name.startswith("-") and not path.exists():
                make_input(path, name, argv)
        previous = word


def make_input(path, name, argv):
    path.parent.mkdir(parents=True, exist_ok=True)
    if path.suffix == ".mp4" and "dog" in argv:  # one frame, since tracking is slow
        make_clip(path, [read_frames(ROOT / "sample_media" / "clip.mp4")[0]])
    elif (ROOT / path).is_file():
        shutil.copy(ROOT / path, path)
    elif "%" in name:
        for number in range(1001, 1004):
            write_rgb(Path(name % number), moving(number))
    elif name.endswith("/") and "--keyframes" in argv:
        write_rgb(path / "frame_000000.png", 255 - moving(0))
    elif name.endswith("/") and "--batch" in argv:
        path.mkdir()
        make_clip(path / "a.mp4", 2)
    elif name.endswith("/"):
        write_rgb(path / "0.png", moving(0))
        write_rgb(path / "1.png", moving(1))
    elif path.suffix == ".mp4" and "--select" in argv:  # needs an object at 60,40
        make_clip(path, [cv2.circle(moving(i), (56, 38), 8, (255, 0, 0), -1) for i in range(3)])
    elif path.suffix in (".mp4", ".mkv", ".mov"):
        make_clip(path, 27 if "24f" in argv else 3)
    elif name in ("style.jpg", "second.jpg"):  # unlike the content, so that its effect shows
        write_rgb(path, 255 * (moving(0) < 128).astype(np.uint8))
    elif path.suffix in (".jpg", ".png"):
        write_rgb(path, moving(0))


def write_rgb(path, image):
    path.parent.mkdir(exist_ok=True)
    cv2.imwrite(str(path), image[..., ::-1])


def check_outputs(argv):
    """Checks that a command has written the frames that it selects, and has stylized them."""
    arguments = cli.parse(argv)
    source = arguments.source
    if arguments.preview:
        (sheet,) = read_stack(Path(f"{source.stem}.preview.png"))
        assert sheet.std() > MIN_CHANGE_LEVELS, argv
        return
    run = cli.settings_of(arguments)
    output = Path(arguments.export_keyframes or arguments.output)
    if arguments.batch:
        source, output = source / "a.mp4", output / "a.mp4"
    expected = np.stack([frame.rgb for frame in open_source(source, run).frames()])
    result = read_stack(output)
    if arguments.export_keyframes:
        np.testing.assert_array_equal(result, expected[:1])
        return
    assert result.shape == expected.shape, argv
    assert np.abs(result - expected).mean() > MIN_CHANGE_LEVELS, argv
    assert result.std(axis=(1, 2)).min() > 0, argv


@pytest.mark.parametrize("page", ["README.md", "docs/presets.md", "docs/recipes.md"])
def test_every_command_on_a_page_runs(page, tmp_path, monkeypatch, sam, detector):
    for number, argv in enumerate(documented_commands(page)):
        (tmp_path / f"{number}").mkdir()
        monkeypatch.chdir(tmp_path / f"{number}")
        make_inputs(argv)
        Path("fast.toml").write_text(FAST_SETTINGS)
        assert cli.main([*argv, *FAST_FLAGS]) == 0, argv
        check_outputs([*argv, *FAST_FLAGS])


@pytest.mark.slow  # needs the extra `dev`
def test_gallery_commands_pass_validation(tmp_path, monkeypatch):
    """The commands are not run, because these videos take too long."""
    monkeypatch.chdir(tmp_path)
    for argv in documented_commands("docs/gallery.md"):
        make_inputs(argv)
        arguments = cli.parse(argv)
        settings = cli.settings_of(arguments)
        check_job(Job.create(arguments.source, arguments.styles, arguments.output, settings))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("page", "outputs"),
    [
        ("README.md", ["draft.mp4"]),
        ("docs/api.md", ["stylized.mp4", "stylized.png", "result.png", "0.png", "1.png"]),
    ],
)
def test_python_examples_run(page, outputs, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    make_clip(Path("clip.mp4"), 1, size=(32, 24))
    write_rgb(Path("photo.jpg"), moving(0, 32, 24))
    write_rgb(Path("style.jpg"), moving(1))
    text = (ROOT / page).read_text(encoding="utf-8")
    exec("".join(re.findall(r"```python\n(.*?)```", text, re.DOTALL)), {})
    for name in outputs:
        assert read_stack(Path(name)).std() > 0, name


def test_options_page_is_up_to_date():
    """To update it, run `python docs/make_options.py`."""
    generated = runpy.run_path(str(ROOT / "docs" / "make_options.py"))["page"]()
    assert (ROOT / "docs" / "options.md").read_text(encoding="utf-8") == generated


def test_links_point_to_existing_files():
    pages = [*ROOT.glob("*.md"), *ROOT.glob("docs/*.md"), *ROOT.glob("integrations/*/*.md")]
    for page in (*pages, ROOT / "sample_media" / "CREDITS.md", ROOT / "benchmarks" / "README.md"):
        for target in re.findall(r"\]\((?!http)([^)#]+)", page.read_text(encoding="utf-8")):
            assert (page.parent / target).exists(), f"{page.name}: {target}"
