"""Runs the command on truncated and bit-flipped videos, images and settings files.

    python -m benchmarks.fuzz [--cases 300] [--first 0] [--timeout 20] [--keep DIR]

Each case must give a readable output or a one-line error, within the time limit, and leave no other
files. Cases run in forked processes, with a style weight of 0 so that no network is loaded. A case
depends only on its number. The exit code is 1 if any case fails. It needs Linux.
"""

import argparse
import contextlib
import faulthandler
import multiprocessing
import os
import random
import resource
import shutil
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

import numpy as np
from PIL import Image, ImageCms

import vidstyle.pipeline.batch.batch_jobs
import vidstyle.pipeline.job.job_inputs  # noqa: F401  (loads torch once, before forking)
from tests.clips import Display, Extras, make_clip, moving
from vidstyle import cli
from vidstyle.config.sections import SourceSettings
from vidstyle.media.decoding.source import open_source
from vidstyle.media.images.files import write_image

FORK = multiprocessing.get_context("fork")
MAX_MEMORY_BYTES = 3 * 2**30
HEADER_BYTES = 512
PASSED = ("result", "error")
VIDEOS = {
    "h264.mp4": {
        "audio": "aac",
        "display": Display(rotation=90),
        "extras": Extras(subtitles=[(0, 0.2, "text")]),
    },
    "faststart.mp4": {
        "audio": "aac",
        "extras": Extras(container_options={"movflags": "+faststart"}),
    },
    "h264.mkv": {
        "audio": "flac",
        "extras": Extras(subtitles=[(0, 0.2, "text")], chapters=[(0, 0.2, "one")]),
    },
    "vp9.webm": {"codec": "libvpx-vp9", "audio": "libopus"},
    "prores.mov": {"codec": "prores_ks", "pix_fmt": "yuv422p10le", "audio": "pcm_s16le"},
    "mpeg4.avi": {"codec": "mpeg4", "audio": "mp2"},
    "mpeg2.ts": {"codec": "mpeg2video", "audio": "ac3"},
}
SETTINGS = """\
description = "Settings of every type"
style_loss = "gram"
style_layers = ["relu1_1", "relu2_1"]
style_scale = 1.5
style_blend = [1.0]
mask = ["../originals/rgb.png"]
mask_invert = true
flow = "farneback"
init = "content"
preserve_color = 0.5
codec = "libx264"
crf = 20
size = 48
start = "1f"
end = "0:00.2"
fps = 12.5
"""


def make_originals(directory: Path) -> list[list[Path]]:
    """Writes the undamaged files, and returns the videos, the images and the settings files."""
    directory.mkdir()
    videos = []
    for name, options in VIDEOS.items():
        extras = options.get("extras", Extras())._replace(metadata={"title": "Café"})
        videos.append(make_clip(directory / name, 6, **options | {"extras": extras}))
    first, *others = (Image.fromarray(moving(index)) for index in range(3))
    exif = Image.Exif()
    exif.update({271: "Camera", 274: 3})  # make, orientation
    profile = ImageCms.ImageCmsProfile(ImageCms.createProfile("sRGB")).tobytes()
    for suffix in ("png", "jpg", "webp", "tif", "avif", "bmp", "jp2"):
        first.save(directory / f"rgb.{suffix}", exif=exif, icc_profile=profile, dpi=(72, 72))
    first.save(directory / "lzw.tif", compression="tiff_lzw")
    for suffix in ("gif", "webp", "apng"):
        first.save(directory / f"animated.{suffix}", save_all=True, append_images=others)
    for suffix in ("png", "tif", "exr"):
        write_image(directory / f"deep.{suffix}", moving(0).astype(np.uint16) * 257)
    images = sorted({*directory.iterdir()} - {*videos})
    settings = [directory / "utf-8.toml", directory / "utf-16.toml"]
    for path in settings:
        path.write_text(SETTINGS, path.stem)
    return [videos, images, settings]


def damage(data: bytes, rng: random.Random) -> bytes:
    """Truncates the data, or flips bits. Headers, which can be at either end, get most flips."""
    if rng.random() < 0.25:
        return data[: rng.randrange(len(data))]
    damaged = bytearray(data)
    header = min(HEADER_BYTES, len(data))
    for _ in range(rng.choice([1, 1, 2, 4, 16])):
        positions = rng.choice([range(header), range(-header, 0), range(len(data))])
        damaged[rng.choice(positions)] ^= 1 << rng.randrange(8)
    return bytes(damaged)


def make_case(number: int, originals: list[list[Path]], directory: Path) -> tuple[list[str], str]:
    """Writes a damaged file. Returns the inputs and the output, relative to `directory`."""
    rng = random.Random(number)
    kind = rng.choices(range(3), weights=[9, 8, 3])[0]
    original = rng.choice(originals[kind])
    name = original.name
    directory.mkdir()
    (directory / name).write_bytes(damage(original.read_bytes(), rng))
    video, image = "../originals/h264.mkv", "../originals/rgb.png"
    if kind == 0:
        start = rng.choice([[], [], ["--start", "2f"]])
        return [name, image, *start], rng.choice(["out.mp4", "out.mkv", "out.webm", "out"])
    if kind == 2:
        return [video, image, "--config", name], "out.mp4"
    inputs = rng.choice(
        [[name, image], [name, image], [image, name], [video, image, "--mask", name]]
    )
    is_video = inputs[0] == video or inputs[0].startswith("animated")
    return inputs, rng.choice(["out.mp4", "out.gif"] if is_video else ["out.png", "out.jpg"])


def run_command(inputs: list[str], output: str, directory: Path, log: Path, timeout: float) -> None:
    """Runs in the forked process. Also decodes the output, which raises if it is incomplete."""
    os.chdir(directory)
    with log.open("wb") as file:
        os.dup2(file.fileno(), 1)
        os.dup2(file.fileno(), 2)
    sys.stdout, sys.stderr = sys.__stdout__, sys.__stderr__
    resource.setrlimit(resource.RLIMIT_DATA, (MAX_MEMORY_BYTES, MAX_MEMORY_BYTES))
    faulthandler.enable()
    faulthandler.dump_traceback_later(0.95 * timeout)  # shows where it hangs
    unused_weights = ["--model", "../originals/rgb.png"]  # saves their download
    code = cli.main([*inputs, "-o", output, "--quiet", "--style-weight", "0", *unused_weights])
    if code == 0:
        for _ in open_source(Path(output), SourceSettings()).frames():
            pass
    sys.exit(code)


def run_case(inputs: list[str], output: str, directory: Path, timeout: float) -> tuple[str, str]:
    """Returns the outcome, which is in `PASSED` or names the failure, and the printed text."""
    before = {*os.listdir(directory)}
    log = directory.with_suffix(".log")
    process = FORK.Process(target=run_command, args=(inputs, output, directory, log, timeout))
    process.start()
    process.join(timeout)
    code = process.exitcode
    process.kill()
    process.join()
    text = log.read_text(errors="replace")
    created = {*os.listdir(directory)} - before
    if code is None:
        return "hang", text
    if code < 0:
        return "crash", text
    if "Traceback" in text:
        return "traceback", text
    if code == 0:
        is_clean, is_complete = not text, created == {output}
    else:  # a failed job keeps its workspace, in order to resume
        is_clean = text.startswith("error: ") and text.count("\n") == 1
        is_complete = created <= {f"{output}.vidstyle"}
    if not is_complete:
        return "partial output", f"{text}created {sorted(created)}"
    if not is_clean:
        return "stray messages", text
    return "error" if code else "result", text


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--cases", type=int, default=300)
    parser.add_argument("--first", type=int, default=0, help="number of the first case")
    parser.add_argument("--timeout", type=float, default=20, help="seconds per case")
    parser.add_argument("--keep", type=Path, help="new directory for the files of failed cases")
    parser.add_argument("--verbose", action="store_true", help="also print the one-line errors")
    arguments = parser.parse_args()
    Image.init()
    outcomes: Counter[str] = Counter()
    start = time.monotonic()
    with contextlib.ExitStack() as stack:
        root = (
            arguments.keep or Path(stack.enter_context(tempfile.TemporaryDirectory()))
        ).resolve()
        root.mkdir(parents=True, exist_ok=True)
        with ProcessPoolExecutor(1, FORK) as pool:  # FFmpeg's threads would not survive a fork
            originals = pool.submit(make_originals, root / "originals").result()
        for number in range(arguments.first, arguments.first + arguments.cases):
            directory = root / str(number)
            inputs, output = make_case(number, originals, directory)
            outcome, text = run_case(inputs, output, directory, arguments.timeout)
            outcomes[outcome] += 1
            if outcome not in PASSED or (arguments.verbose and text):
                print(f"{number}: {outcome}: {' '.join(inputs)} -o {output}\n{text}", flush=True)
            if outcome in PASSED:
                shutil.rmtree(directory)
                directory.with_suffix(".log").unlink()
    counts = ", ".join(f"{outcome}: {count}" for outcome, count in outcomes.most_common())
    print(f"{arguments.cases} cases in {time.monotonic() - start:.0f} s; {counts}")
    return int(not outcomes.keys() <= {*PASSED})


if __name__ == "__main__":
    sys.exit(main())
