"""Times every feature through the command, `stylize` and `Stylizer`, on a small and a large input.

    python -m benchmarks.features [NAME ...]

A NAME is a feature, an interface or a size. Without a name of one kind, all of that kind run.
Each cell has the CPU time of a draft, and its ratio to the plain job in the same column. The
command's time includes the start of Python and torch. The other interfaces run in this process,
after a first job. The whole table takes about 15 minutes on one core. Linux only.
"""

import argparse
import logging
import shutil
import time
from collections.abc import Callable, Sequence
from contextlib import chdir
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import islice, product
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import cv2
import numpy as np

import vidstyle
from benchmarks.cost import measure_python
from benchmarks.styles import SAMPLES
from vidstyle.config.fields import to_flag
from vidstyle.config.sections import EncodeSettings
from vidstyle.media.decoding.source import open_source
from vidstyle.media.encoding.video_encoder import encode_video_chunk
from vidstyle.media.images.files import read_image, write_image

FRAME_COUNT = 12
"""Length of the input video, in frames."""
SIZES_PX = {"small": (360, 640), "large": (1080, 1920)}
"""(height, width) of the inputs."""
INTERFACES = "command", "stylize", "Stylizer"
_FILE_INTERFACES = INTERFACES[:2]


@dataclass(frozen=True)
class Feature:
    """A job on the files of `make_inputs`."""

    keywords: dict[str, Any] = field(default_factory=dict)
    """Arguments of `stylize`, which are also the command's flags."""
    source: str = "clip.mp4"
    styles: Sequence[str] = ("style.jpg",)
    output: str = "out.mp4"
    interfaces: Sequence[str] = _FILE_INTERFACES
    earlier: dict[str, Any] | None = None
    """The `keywords` of a job that runs first, untimed, and whose workspace this job revises."""


_KEPT = {"cuts": f"{FRAME_COUNT * 3 // 4}f", "keep_workspace": True}
"""Keywords that keep a workspace with two shots, of which the last has a quarter of the frames."""
FEATURES = {
    "plain": Feature(interfaces=INTERFACES),
    "photo": Feature(source="photo.jpg", output="out.jpg", interfaces=INTERFACES),
    "batch": Feature({"batch": True}, source="batch", output="out/"),  # the clip and the photo
    "directory": Feature(source="frames", output="out/"),
    **{name: Feature(output=f"out.{name}") for name in ("mkv", "mov", "webm", "gif", "webp")},
    "apng": Feature(output="out.apng"),
    **{name: Feature(output=f"out/%04d.{name}") for name in ("jpg", "tif", "exr")},
    "mask": Feature({"mask": "mask.png", "mask_feather": 8}, interfaces=INTERFACES),
    "mask-track": Feature({"mask": "mask.png", "mask_track": True}),
    "select": Feature({"select": "dog"}, interfaces=INTERFACES),
    "painting": Feature({"keyframes": "paintings"}, styles=(), interfaces=INTERFACES),
    "schedule": Feature(
        {"style_schedule": "0f: style.jpg, 3f: other.jpg", "style_fade": 0.25}, styles=()
    ),
    "preview": Feature({"preview": True}, output="out.png", interfaces=["command"]),
    "preview-shots": Feature({"preview_shots": True}, output="out.png", interfaces=["command"]),
    "revise-strength": Feature({**_KEPT, "strength": 0.6}, earlier=_KEPT),
    "revise-shot": Feature({**_KEPT, "preset": ["draft", "last-shot.toml"]}, earlier=_KEPT),
}


def make_inputs(size: tuple[int, int]) -> None:
    """Writes the inputs of all features into the current directory, at this (height, width)."""
    source = open_source(SAMPLES / "clip.mp4")
    frames = [
        replace(frame, image=cv2.resize(frame.image, size[::-1], interpolation=cv2.INTER_CUBIC))
        for frame in islice(source.frames(), FRAME_COUNT)
    ]
    clip, info = Path("clip.mp4"), replace(source.info, height=size[0], width=size[1])
    encode_video_chunk(clip, clip, frames, info, EncodeSettings(crf=16))
    for frame in frames:
        write_image(Path(f"frames/{frame.index:06}.png"), frame.image)
    write_image(Path("photo.jpg"), frames[0].image)
    write_image(Path("paintings/frame_000000.png"), 255 - frames[0].image // 64 * 64)
    mask = np.zeros(size, np.uint8)
    mask[size[0] // 4 :, size[1] // 3 : -size[1] // 3] = 255
    write_image(Path("mask.png"), mask)
    shutil.copy(SAMPLES / "style.jpg", "style.jpg")
    shutil.copy(SAMPLES / "styles/great-wave.jpg", "other.jpg")
    Path("last-shot.toml").write_text(f'[[shots]]\nat = "{FRAME_COUNT - 1}f"\nstyle = "other.jpg"')
    Path("batch").mkdir()
    for name in "clip.mp4", "photo.jpg":
        shutil.copy(name, "batch")


def run_command(feature: Feature, keywords: dict[str, Any]) -> float:
    """Runs a job in a process of its own, and returns the CPU time in seconds."""
    flags = [
        to_flag(name) if item is True else f"{to_flag(name)}={item}"
        for name, value in keywords.items()
        for item in (value if isinstance(value, list) else [value])
    ]
    job = [feature.source, *feature.styles, "-o", feature.output, *flags]
    return measure_python(["-m", "vidstyle", *job, "--overwrite", "--quiet"]).cpu_seconds


def run_stylize(feature: Feature, keywords: dict[str, Any]) -> float:
    """Runs a job with `stylize` or `stylize_batch`, and returns the CPU time in seconds."""
    stylize = vidstyle.stylize_batch if keywords.pop("batch", False) else vidstyle.stylize
    paths = feature.source, feature.styles, feature.output
    return _measure_call(partial(stylize, *paths, overwrite=True, **keywords))


def run_stylizer(feature: Feature, keywords: dict[str, Any]) -> float:
    """Runs a job on decoded frames with a new `Stylizer`, and returns the CPU time in seconds."""
    images = [frame.image for frame in open_source(Path(feature.source)).frames()]
    files = Path(keywords.pop("keyframes")).iterdir() if "keyframes" in keywords else ()
    paintings = {int(file.stem.removeprefix("frame_")): read_image(file) for file in files}

    def run() -> object:
        stylizer = vidstyle.Stylizer([*feature.styles], **keywords)
        return [*stylizer.video(images, keyframes=paintings)] if images[1:] else stylizer(*images)

    return _measure_call(run)


def _measure_call(function: Callable[[], object]) -> float:
    start = time.process_time()
    function()
    return time.process_time() - start


def measure(feature: Feature, interface: str) -> float:
    """Returns the CPU time of a feature in seconds. The current directory must hold the inputs."""
    run = dict(zip(INTERFACES, (run_command, run_stylize, run_stylizer), strict=True))[interface]
    with TemporaryDirectory(dir=".") as directory:
        feature = replace(feature, output=f"{directory}/{feature.output}")
        if feature.earlier is not None:
            run(feature, {"preset": "draft", **feature.earlier})
        return run(feature, {"preset": "draft", **feature.keywords})


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    kinds = FEATURES, INTERFACES, SIZES_PX
    known = [name for kind in kinds for name in kind]
    parser.add_argument("names", metavar="NAME", nargs="*", help=", ".join(known))
    names = parser.parse_args().names
    if unknown := sorted({*names} - {*known}):
        parser.error(f"unknown name {unknown[0]}; choose from {', '.join(known)}")
    features, interfaces, sizes = ([n for n in kind if n in names] or [*kind] for kind in kinds)
    columns = [*product(sizes, interfaces)]
    print("| feature |", *(f"{interface}, {size} |" for size, interface in columns))
    print("|---" * (1 + len(columns)) + "|")
    with TemporaryDirectory() as root:
        for size in sizes:
            Path(root, size).mkdir()
            with chdir(Path(root, size)):
                make_inputs(SIZES_PX[size])
        with chdir(Path(root, sizes[0])):
            measure(FEATURES["plain"], "stylize")  # imports torch, and reads the weights once
        plain_seconds: dict[tuple[str, str], float] = {}

        def fill_cell(feature: Feature, size: str, interface: str) -> str:
            if interface not in feature.interfaces:
                return "|"
            with chdir(Path(root, size)):
                seconds = measure(feature, interface)
            ratio = seconds / plain_seconds.setdefault((size, interface), seconds)
            return f"{seconds:.1f} s, {ratio:.2f} |"

        for name in dict.fromkeys(["plain", *features]):
            print(f"| {name} |", *(fill_cell(FEATURES[name], *c) for c in columns), flush=True)


if __name__ == "__main__":
    logging.disable(logging.WARNING)  # like --quiet
    main()
