"""Checks the commands, examples, options and links in the README and docs/."""

import contextlib
import re
import runpy
import shlex
import shutil
import subprocess
from fractions import Fraction
from pathlib import Path

import av
import cv2
import numpy as np
import pytest

from tests.clips import make_clip, moving, read_frames
from tests.pipeline.helpers import fast_toml, read_stack
from vidstyle import cli
from vidstyle.cli.arguments import parse, settings_of
from vidstyle.media.decoding.source import open_source
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.validation import check_job

ROOT = Path(__file__).parent.parent
FAST_SETTINGS = fast_toml(working_size=32)
FASTER_SETTINGS = fast_toml(working_size=32, saliency=False, preserve_skin=0, frame_iterations=0)
"""Searches for no subjects, and takes no steps between keyframes."""
FAST_FLAGS = ["--config", "fast.toml", "--size", "64", "--overwrite"]
HARDWARE_FLAGS = {"--workers", "--device"}
"""Flags that need a cluster or a GPU."""
MIN_CHANGE_GREY_LEVELS = 5
"""Mean difference from the input, in 8-bit grey levels, that counts as stylized."""
PAGES = [page.relative_to(ROOT) for page in sorted([*ROOT.glob("*.md"), *ROOT.glob("docs/*.md")])]
PAGES_WITH_SMALL_JOBS = [
    page.as_posix()
    for page in PAGES
    if page.stem not in ("experiments", "gallery", "performance")
    and re.search(r"\nvidstyle \S+[./]\w* ", (ROOT / page).read_text(encoding="utf-8"))
]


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


def write_dog(path, frames=3):
    """Writes the start of the sample clip at 128×96. The dog covers the pixel 60,40."""
    images = read_frames(ROOT / "sample_media" / "clip.mp4")[:frames]
    size, area = (128, 96), cv2.INTER_AREA
    make_clip(path, [cv2.resize(image[:, 40:520], size, interpolation=area) for image in images])


def write_style(path):
    """Writes a style that is unlike the content, so that its effect shows."""
    write_rgb(path, 255 * (moving(0) < 128).astype(np.uint8))


def copy_sample(path):
    shutil.copy(ROOT / path, path)


INPUTS = {
    "clip.mp4": write_dog,
    "clips/a.mp4": lambda path: make_clip(path, 2),
    "edit2.mp4": lambda path: write_dog(path, 2),
    "fade_to_white.mp4": lambda path: make_clip(path, 3),
    "frame_000024.png": lambda path: write_rgb(path, moving(0)),
    "frames/0.png": lambda path: write_rgb(path, moving(0)),
    "frames/1.png": lambda path: write_rgb(path, moving(1)),
    "keyframes/frame_000000.png": lambda path: write_rgb(path, 255 - moving(0)),
    "looks.toml": lambda path: path.write_text('[[shots]]\nat = "0f"\nstyle_weight = 2'),
    "mask.png": lambda path: write_rgb(path, moving(0)),
    "painted/frame_000000_styled.png": lambda path: write_rgb(path, 255 - moving(0)),
    "photo.jpg": lambda path: write_rgb(path, moving(0)),
    "sample_media/clip.mp4": lambda path: make_clip(path, read_frames(ROOT / path)[:1]),
    "sample_media/styles/auvers.jpg": copy_sample,
    "sample_media/styles/stained-glass.jpg": copy_sample,
    "second.jpg": write_style,
    "shot.1001.png": lambda path: write_rgb(path, moving(1001)),
    "shot.1002.png": lambda path: write_rgb(path, moving(1002)),
    "shot.1003.png": lambda path: write_rgb(path, moving(1003)),
    "style.jpg": write_style,
    "styles/0.png": lambda path: write_rgb(path, moving(0)),
    "styles/1.png": lambda path: write_rgb(path, moving(1)),
}
"""The name of each file that the documented commands read → a function that writes it."""
LONG_CLIP_OUTPUTS = {"2/"}
"""Outputs of the commands that need 27 frames of clip.mp4, which would slow down all others."""


@pytest.fixture(scope="module")
def inputs(tmp_path_factory):
    """A directory with the files of `INPUTS`."""
    directory = tmp_path_factory.mktemp("inputs")
    with contextlib.chdir(directory):
        for name, write in INPUTS.items():
            Path(name).parent.mkdir(parents=True, exist_ok=True)
            write(Path(name))
    return directory


def write_rgb(path, image):
    cv2.imwrite(str(path), image[..., ::-1])


def name_output(arguments):
    """Returns the path that a parsed command writes."""
    named = arguments.export_keyframes or arguments.output
    kind = "shots" if arguments.preview_shots else "preview"
    return Path(named or f"{Path(arguments.source).stem}.{kind}.png")


def check_outputs(argv):
    """Checks that a command has written the frames that it selects, and has stylized them."""
    arguments = parse(argv)
    source = Path(arguments.source)
    if arguments.preview or arguments.preview_shots:
        (sheet,) = read_stack(name_output(arguments))
        assert sheet.std() > MIN_CHANGE_GREY_LEVELS, argv
        return
    run = settings_of(arguments)
    output = name_output(arguments)
    if arguments.batch:
        source, output = source / "a.mp4", output / "a.mp4"
    expected = np.stack([frame.rgb for frame in open_source(source, run).frames()])
    result = read_stack(output)
    if arguments.export_keyframes:
        np.testing.assert_array_equal(result, expected[:1])
        return
    assert result.shape == expected.shape, argv
    assert np.abs(result - expected).mean() > MIN_CHANGE_GREY_LEVELS, argv
    assert result.std(axis=(1, 2)).min() > 0, argv


@pytest.mark.parametrize("page", PAGES_WITH_SMALL_JOBS)
def test_every_command_on_a_page_runs(page, inputs, tmp_path, monkeypatch, sam, detector):
    for number, argv in enumerate(documented_commands(page)):
        if "looks.edit2.toml" not in argv:  # which the command before has written
            monkeypatch.chdir(shutil.copytree(inputs, tmp_path / f"{number}"))
        if parse(argv).output in LONG_CLIP_OUTPUTS:
            write_dog(Path("clip.mp4"), 27)
        Path("fast.toml").write_text(FAST_SETTINGS if page == "README.md" else FASTER_SETTINGS)
        if "--conform" in argv:  # continues from a job on the old edit
            old = ["clip.mp4", "style.jpg", "-o", "cut.mp4", "--config", "looks.toml", *FAST_FLAGS]
            assert cli.main([*old, "--keep-workspace"]) == 0
        assert cli.main([*argv, *FAST_FLAGS]) == 0, argv
        if "--conform" not in argv:
            check_outputs([*argv, *FAST_FLAGS])


def test_no_command_of_the_readme_replaces_the_result_of_another():
    outputs = [name_output(parse(argv)) for argv in documented_commands("README.md")]
    assert len(set(outputs)) == len(outputs)


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("ffmpeg"), reason="needs the ffmpeg command")
@pytest.mark.parametrize("rate", ["24", "30000/1001", "60"])
def test_recipe_puts_the_subject_on_a_transparent_background(rate, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    masks = np.zeros((5, 48, 64, 3), np.uint8)
    Path("masks").mkdir()
    for number, mask in enumerate(masks, 1):
        mask[16:32, 8 * number : 8 * number + 16] = 255
        write_rgb(f"masks/{number:04d}.png", mask)
    make_clip(Path("mask.mp4"), [*masks], rate=Fraction(rate))
    make_clip(Path("clip.mp4"), len(masks), rate=Fraction(rate), audio="aac")
    write_style(Path("style.jpg"))
    Path("fast.toml").write_text(FASTER_SETTINGS)

    page = (ROOT / "docs" / "masks.md").read_text(encoding="utf-8")
    recipe = page.partition("## A transparent background")[2]
    stylize, merge = re.search("```bash\n(.*)\n(.*)", recipe).groups()
    assert cli.main([*shlex.split(stylize, comments=True)[1:], *FAST_FLAGS]) == 0
    for mask_input in "-i mask.mp4", "-framerate 25 -i masks/%04d.png":
        assert mask_input in recipe
        command = merge.replace("-i mask.mp4", mask_input.replace("25", rate))
        subprocess.run(shlex.split(command), check=True)
        with av.open("subject.mov") as result:
            assert result.streams.audio
            frames = [*result.decode(video=0)]
        assert [frame.pts * frame.time_base * Fraction(rate) for frame in frames] == [0, 1, 2, 3, 4]
        pixels = np.stack([frame.to_ndarray(format="rgba") for frame in frames]).astype(float)
        np.testing.assert_allclose(pixels[..., 3], masks[..., 0], atol=2)
        error = np.abs(pixels[..., :3] - read_frames(Path("stylized.mov")))
        assert error.mean() < MIN_CHANGE_GREY_LEVELS
        Path("subject.mov").unlink()


@pytest.mark.slow  # needs the extra `dev`
def test_gallery_commands_pass_validation(tmp_path, monkeypatch):
    """The commands are not run, because these videos take too long."""
    monkeypatch.chdir(tmp_path)
    shutil.copytree(ROOT / "sample_media", "sample_media")
    for argv in documented_commands("docs/gallery.md"):
        arguments = parse(argv)
        settings = settings_of(arguments)
        check_job(Job.create(arguments.source, arguments.styles, arguments.output, settings))


def test_experiment_commands_pass_validation(tmp_path, monkeypatch):
    """`tests/test_experiments.py` runs smaller versions of the commands."""
    monkeypatch.chdir(shutil.copytree(ROOT / "sample_media", tmp_path / "sample_media"))
    for arguments in map(parse, documented_commands("docs/experiments.md")):
        settings = settings_of(arguments)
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
    text = text.partition("## Building blocks")[0]  # test_building_blocks.py runs that loop
    exec("".join(re.findall(r"```python\n(.*?)```", text, re.DOTALL)), {})
    for name in outputs:
        assert read_stack(Path(name)).std() > 0, name


def test_options_page_is_up_to_date():
    """To update it, run `python docs/make_options.py`."""
    generated = runpy.run_path(str(ROOT / "docs" / "make_options.py"))["page"]()
    assert (ROOT / "docs" / "options.md").read_text(encoding="utf-8") == generated


def list_anchors(page):
    headings = re.findall(r"^#+ (.*)", page.read_text(encoding="utf-8"), re.MULTILINE)
    return [re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") for heading in headings]


def test_links_point_to_existing_files_and_headings():
    directories = "", "benchmarks/", "docs/", "integrations/*/", "sample_media/"
    pages = [page for name in directories for page in ROOT.glob(f"{name}[!.]*.md")]
    for page in [*pages, ROOT / "docs" / "quickstart.ipynb"]:
        text = page.read_text(encoding="utf-8")
        for name, anchor in re.findall(r"\]\((?!http)([^)#]*)#?([^)]*)\)", text):
            target = page.parent / name if name else page
            assert target.exists(), f"{page.name}: {name}"
            assert not anchor or anchor in list_anchors(target), f"{page.name}: {name}#{anchor}"


def test_pages_are_short_and_listed_in_the_readme():
    table = (ROOT / "README.md").read_text(encoding="utf-8").rpartition("\n## ")[2]
    for page in PAGES:
        words = (ROOT / page).read_text(encoding="utf-8").split()
        assert len(words) <= 1800 or page.stem == "options", page
        assert f"]({page.as_posix()})" in table or page.stem == "README", page
