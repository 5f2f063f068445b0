"""Everything that the README and docs/ show works: commands, examples, options and links."""

import re
import runpy
import shlex
import shutil
from pathlib import Path

import cv2
import pytest

from tests.clips import make_clip, moving
from vidstyle.job.job import Job
from vidstyle.ui import cli

ROOT = Path(__file__).parent.parent
QUICK = shlex.split(
    "--style-layers relu1_1 --content-layers relu1_1 --first-iterations 1 --iterations 1 "
    "--paint-size 32 --size 64 --overwrite"
)
NEEDS_HARDWARE = {"--workers", "--device"}
"""Flags that need a cluster or a GPU."""


def commands(page):
    """Yields the words of every `vidstyle` command on a page, without the first one."""
    text = (ROOT / page).read_text(encoding="utf-8").replace("\\\n", " ")
    for block in re.findall(r"```bash\n(.*?)```", text, re.DOTALL):
        for line in re.findall(r"^vidstyle .*", block, re.MULTILINE):
            words = shlex.split(line, comments=True)
            if not NEEDS_HARDWARE & set(words):
                yield words[1:]


def make_inputs(words):
    """Makes the files that a command reads: those of the project, or small ones."""
    before = ""
    for word in words:
        names = re.findall(r"[^ ]+\.jpg", word) if ": " in word else [word]
        for name in names:
            path = Path(name)
            is_output = before in ("-o", "--compare", "--export-keys")
            if not is_output and not name.startswith("-") and not path.exists():
                make_input(path, name, words)
        before = word


def make_input(path, name, words):
    path.parent.mkdir(parents=True, exist_ok=True)
    if (ROOT / path).is_file():
        shutil.copy(ROOT / path, path)
    elif (ROOT / path).is_dir() and name.startswith("sample_media/"):
        shutil.copytree(ROOT / path, path)
    elif "%" in name:
        for number in range(1001, 1004):
            write(Path(name % number), moving(number))
    elif name.endswith("/") and "--keys" in words:
        write(path / "frame_000000.png", 255 - moving(0))
    elif name.endswith("/") and "--batch" in words:
        path.mkdir()
        make_clip(path / "a.mp4", 2)
    elif name.endswith("/"):
        write(path / "0.png", moving(0))
        write(path / "1.png", moving(1))
    elif path.suffix in (".mp4", ".mkv", ".mov"):
        make_clip(path, 27 if "24f" in words else 3)
    elif path.suffix in (".jpg", ".png"):
        write(path, moving(0))


def write(path, picture):
    path.parent.mkdir(exist_ok=True)
    cv2.imwrite(str(path), picture[..., ::-1])


@pytest.mark.parametrize("page", ["README.md", "docs/looks.md", "docs/recipes.md"])
def test_every_command_on_a_page_runs(page, tmp_path, monkeypatch):
    for number, words in enumerate(commands(page)):
        (tmp_path / f"{number}").mkdir()
        monkeypatch.chdir(tmp_path / f"{number}")
        make_inputs(words)
        assert cli.main([*words, *QUICK]) == 0, words


def test_the_commands_of_the_gallery_find_their_files(tmp_path, monkeypatch):
    """Without painting: these films are long."""
    monkeypatch.chdir(tmp_path)
    for words in commands("docs/gallery.md"):
        make_inputs(words)
        arguments = cli.parse(words)
        settings = cli.settings_of(arguments, arguments.preset)
        Job.of(arguments.source, arguments.styles, arguments.output, settings).check()


def test_python_examples_run(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    make_clip(Path("clip.mp4"), 1, size=(32, 24))
    write(Path("photo.jpg"), moving(0, 32, 24))
    write(Path("style.jpg"), moving(1))
    text = (ROOT / "docs" / "api.md").read_text(encoding="utf-8")
    exec("".join(re.findall(r"```python\n(.*?)```", text, re.DOTALL)), {})
    for name in ("painted.mp4", "painted.png", "painting.png", "0.png", "1.png"):
        assert Path(name).exists()


def test_the_table_of_options_is_current():
    """`python docs/make_options.py` writes it."""
    made = runpy.run_path(str(ROOT / "docs" / "make_options.py"))["page"]()
    assert (ROOT / "docs" / "options.md").read_text(encoding="utf-8") == made


def test_links_point_to_existing_files():
    pages = [*ROOT.glob("*.md"), *ROOT.glob("docs/*.md"), *ROOT.glob("integrations/*/*.md")]
    for page in (*pages, ROOT / "sample_media" / "CREDITS.md"):
        for target in re.findall(r"\]\((?!http)([^)#]+)", page.read_text(encoding="utf-8")):
            assert (page.parent / target).exists(), f"{page.name}: {target}"
