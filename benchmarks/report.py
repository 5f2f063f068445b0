"""Checks vidstyle on this machine, and prints its speed as Markdown, to paste into a report.

    python -m benchmarks.report [--clip CLIP --style STYLE] [--presets balanced draft] [FLAGS ...]

It compares small results with those in `tests/golden/` twice: in full float32, and with the
precision of a real job, which is TF32 on recent NVIDIA cards and bfloat16 on some CPUs. Then it
stylizes a clip with each preset, in a process of its own. Other flags, such as `--device cuda` or
`--size 640`, are passed on. Start-up counts towards the first frame, and encoding towards the later
ones. Stages overlap, so their times can exceed the total. The exit code is 1 if a result differs.
"""

import argparse
import io
import multiprocessing
import os
import platform
import re
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager, nullcontext, redirect_stderr, redirect_stdout
from pathlib import Path
from unittest.mock import patch

import cv2
import numpy as np

from vidstyle import VidstyleError, cli
from vidstyle.cli.arguments import describe_versions, parse, settings_of
from vidstyle.concurrency import count_cores
from vidstyle.config.settings import Settings
from vidstyle.media.decoding.source import open_source
from vidstyle.media.images.files import read_image
from vidstyle.ops.resize import resize

ROOT = Path(__file__).parent.parent
SAMPLES = ROOT / "sample_media"
GOLDEN_DIRECTORY = ROOT / "tests" / "golden"
SMALL = {"size": 96, "iterations": 6}
"""Settings with few steps, each of which amplifies the rounding errors of the steps before."""
LARGE = {"size": 256, "iterations": 3, "keyframe_iterations": 1, "patches": False}
"""Settings that reach the half and the quarter network, as a video of the usual size does. With
patches, rounding alone would change so large a result by up to 8 grey levels."""
GOLDEN_CASES = {
    "photo_starry-night": ("photo.jpg", "starry-night.jpg", 1, SMALL),
    "face_linocut": ("face.jpg", "linocut.jpg", 1, SMALL),
    "video_starry-night": ("photo.jpg", "starry-night.jpg", 9, SMALL),
    "video_linocut": ("photo.jpg", "linocut.jpg", 4, SMALL),
    "large-video_linocut": ("face.jpg", "linocut.jpg", 2, LARGE),
}
"""Name of a golden file → its photo, style, number of frames and settings."""
MAX_DIFFERENCE = 3.0
"""Mean, in 8-bit grey levels. Rounding moves strokes: other instruction sets give up to 2.9, but
`--content-weight 1.5` gives 3.3 to 4.4."""
MAX_GPU_PATCH_DIFFERENCE = 13.0
"""The limit on a GPU for cases with patches, where other rounding selects other patches. An H200
gives up to 9.7. That hides a faulty optimiser, which the case without patches shows."""
MAX_DETAIL_CHANGE = 0.025
"""Largest relative change of the amount of fine detail, which hardly depends on the choice of
patches. Another seed changes it by up to 1.5 %, and leaving out the patches mostly by more."""
DETAIL_SIGMA_PX = 1.5
"""Standard deviation of the blur that removes what counts as fine detail."""
MAX_REAL_JOB_DIFFERENCE = 9.0
"""Mean, in 8-bit grey levels, with the precision of a real job. bfloat16 gives up to 6.5 on a
healthy CPU, and TF32 adds up to 0.2 on an H200."""


@contextmanager
def disable_tf32() -> Iterator[None]:
    """Makes NVIDIA cards compute in full float32, like the CPU that has made the golden files."""
    from vidstyle.device import BACKEND_FLAGS

    with patch.dict(BACKEND_FLAGS, {"cudnn.conv.fp32_precision": "ieee"}):
        yield


def stylize_golden_case(
    name: str, device: str, model: str = "vgg16", bfloat16: bool = False, tf32: bool = False
) -> np.ndarray:
    """Returns the frames of a case one below the other, as the golden file has them.

    With `tf32`, NVIDIA cards convolve in TF32, as in a real job.
    """
    from vidstyle import Stylizer

    photo, style, count, settings = GOLDEN_CASES[name]
    keywords = {**settings, "device": device, "model": model, "bfloat16": bfloat16}
    with nullcontext() if tf32 else disable_tf32():
        stylizer = Stylizer(SAMPLES / "styles" / style, **keywords)
        return np.vstack([*stylizer.video(render_video(read_image(SAMPLES / photo), count))])


def render_video(photo: np.ndarray, count: int) -> Iterator[np.ndarray]:
    """Yields a pan that starts with the photo, while a portrait moves in from the other side."""
    height, width = photo.shape[:2]
    panorama = np.hstack([photo, photo[:, ::-1]])
    subject = resize(read_image(SAMPLES / "face.jpg"), (height, height))
    for index in range(count):
        offset = index * width // 12
        frame = panorama[:, offset : offset + width].copy()
        frame[:, : offset // 2] = subject[:, height - offset // 2 :]
        yield frame


def golden_difference(name: str, result: np.ndarray) -> float:
    """Returns the mean absolute difference from the golden file, in the worst frame."""
    difference = np.abs(result.astype(np.float32) - read_image(GOLDEN_DIRECTORY / f"{name}.png"))
    frames = GOLDEN_CASES[name][2]
    return float(difference.reshape(frames, -1).mean(axis=1).max())


def choose_tolerance(name: str, device: str) -> float:
    """Returns the largest `golden_difference` of a healthy device in float32."""
    has_patches = GOLDEN_CASES[name][3].get("patches", True)
    return MAX_GPU_PATCH_DIFFERENCE if has_patches and device != "cpu" else MAX_DIFFERENCE


def detail_change(name: str, result: np.ndarray) -> float:
    """Returns the fraction by which the amount of fine detail differs from the golden file's."""
    images = result, read_image(GOLDEN_DIRECTORY / f"{name}.png")
    greys = (image.mean(axis=2) for image in images)
    new, old = (abs(x - cv2.GaussianBlur(x, (0, 0), DETAIL_SIGMA_PX)).mean() for x in greys)
    return abs(new / old - 1)


def check_golden_case(name: str, device: str, settings: Settings) -> bool:
    """Prints how far a case is off in float32 and in a real job. Returns whether both pass."""
    exact = stylize_golden_case(name, device, settings.model)
    real = stylize_golden_case(name, device, settings.model, settings.bfloat16, tf32=True)
    exact_error, real_error = golden_difference(name, exact), golden_difference(name, real)
    tolerance, detail = choose_tolerance(name, device), detail_change(name, exact)
    real_tolerance = max(tolerance, MAX_REAL_JOB_DIFFERENCE)
    passes = exact_error < tolerance and real_error < real_tolerance and detail < MAX_DETAIL_CHANGE
    print(
        f"- {name}: {'ok' if passes else 'FAILED'}, "
        f"off by {exact_error:.1f} of {tolerance:g} grey levels in float32, "
        f"and by {real_error:.1f} of {real_tolerance:g} with a real job's precision; "
        f"the detail differs by {detail:.1%}, and may by {MAX_DETAIL_CHANGE:.1%}"
    )
    return passes


def run_command(argv: list[str]) -> dict[str, float]:
    """Runs vidstyle in this process. Returns its time by stage and its peak memory."""
    with redirect_stderr(io.StringIO()) as log, redirect_stdout(log):
        if cli.main([*argv, "--verbose"]):
            raise SystemExit(log.getvalue())
    import torch

    figures = {"CPU time (s)": time.process_time()}
    figures["calling thread's share of the CPU time"] = time.thread_time() / time.process_time()
    for stage, seconds in re.findall(r"time for (.+?): ([\d.]+) s", log.getvalue()):
        figures[f"{stage} (s)"] = float(seconds)
    if sys.platform == "linux":  # there, `ru_maxrss` includes the parent's peak
        (kibibytes,) = re.findall(r"VmHWM:\s*(\d+)", Path("/proc/self/status").read_text())
        figures["peak memory (GB)"] = int(kibibytes) * 1024 / 1e9
    elif sys.platform == "darwin":
        import resource

        figures["peak memory (GB)"] = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1e9
    if torch.cuda.is_initialized():
        peaks = map(torch.cuda.max_memory_allocated, range(torch.cuda.device_count()))
        figures["peak GPU memory (GB)"] = max(peaks) / 1e9
    return figures


def measure_run(argv: list[str]) -> dict[str, float]:
    """Stylizes a clip in a new process, and returns its figures by name."""
    with tempfile.TemporaryDirectory() as directory:
        argv = [*argv, "-o", f"{directory}/out.mp4"]
        argv += ["--workspace", directory, "--keep-workspace"]
        start = time.time()  # the clock of modification times
        with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
            figures = process.submit(run_command, argv).result()
            seconds = time.time() - start
        frames = [file.stat().st_mtime for file in Path(directory).glob("*/frames/[!.]*.png")]
    first = min(frames) - start
    later = (seconds - first) / max(len(frames) - 1, 1)
    return {
        "whole job (s)": seconds,
        "start-up and first frame (s)": first,
        "later frame (s)": later,
        **figures,
    }


def describe_machine(device: str) -> str:
    import torch

    processor = platform.processor() or platform.machine()
    if os.path.exists("/proc/cpuinfo"):
        names = re.findall(r"model name\s*: (.+)", Path("/proc/cpuinfo").read_text())
        processor = names[0] if names else processor
    gpu = f" ({torch.cuda.get_device_name(device)})" if device.startswith("cuda") else ""
    return f"{describe_versions()}; {processor}, {count_cores()} cores; device {device}{gpu}"


def print_table(columns: dict[str, list[dict[str, float]]]) -> None:
    """Prints the median of each figure over the runs of each preset."""
    print(f"| | {' | '.join(columns)} |\n|---|{'---|' * len(columns)}")
    for name in dict.fromkeys(name for runs in columns.values() for name in runs[0]):
        medians = [statistics.median(run.get(name, 0) for run in runs) for runs in columns.values()]
        print(f"| {name} | {' | '.join(f'{median:.2f}' for median in medians)} |")


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    parser.add_argument("--clip", type=Path, default=SAMPLES / "clip.mp4")
    parser.add_argument("--style", type=Path, default=SAMPLES / "styles" / "great-wave.jpg")
    parser.add_argument("--presets", "--preset", nargs="+", default=["balanced", "draft"])
    parser.add_argument("--runs", type=int, default=1, help="report the median of this many")
    arguments, flags = parser.parse_known_args()
    argv = [str(arguments.clip), str(arguments.style), *flags]
    run = settings_of(parse(argv))
    info = open_source(arguments.clip, run).info
    cli.configure_runtime()
    from vidstyle.device import resolve_device

    device = str(resolve_device(run.device))
    print(describe_machine(device), end="\n\n", flush=True)
    verdicts = [check_golden_case(name, device, run) for name in GOLDEN_CASES]

    clip = f"{arguments.clip.name}, {info.frames} frames of {info.width}×{info.height}"
    print(f"\n{' '.join([clip, *flags])}; median of {arguments.runs} run(s)\n", flush=True)
    columns = {
        preset: [measure_run([*argv, "--preset", preset]) for _ in range(arguments.runs)]
        for preset in arguments.presets
    }
    print_table(columns)
    return int(not all(verdicts))


if __name__ == "__main__":
    try:
        sys.exit(main())
    except VidstyleError as error:
        sys.exit(f"error: {error}")
