"""Checks and times vidstyle on a machine with a GPU and many cores, in one go. Linux only.

    python -m benchmarks.gpu CLIP FILM [--against CHECKOUT] [--only NAME ...] [--sheets DIRECTORY]

CLIP is moving footage of 250 frames or more, which is resized for each job. FILM has several shots.
The checks run side by side, and the exit code is 1 if one fails. The timings run one at a time,
each in a process that has first stylized two frames. That start-up is reported apart, so a time
covers all from the scan to the finished file. `--rehearse` makes all jobs tiny, for a CPU.
"""

import argparse
import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from pathlib import Path
from tempfile import TemporaryDirectory

import av
import numpy as np
from PIL import Image

from benchmarks.report import ROOT, SAMPLES, describe_machine

STYLE, OTHER_STYLE = SAMPLES / "style.jpg", SAMPLES / "styles" / "great-wave.jpg"
CHECK_ENVIRONMENT = {"OMP_NUM_THREADS": "6"}
"""Limits the threads of checks, which share the machine. With six, chunks are still streamed."""
JOB = """
import json, sys, time
start = time.monotonic()
from vidstyle import cli
cli.configure_runtime()
import torch
cap_gb, warm_up, command = json.loads(sys.argv[1])
if cap_gb:  # a card's memory also holds the CUDA context, of about 0.6 GB
    torch.cuda.set_per_process_memory_fraction((cap_gb - 0.6) * 1e9 / torch.cuda.mem_get_info()[1])
code = warm_up and cli.main(warm_up)
ready = time.monotonic()
code = code or cli.main(command)
figures = {"start_up": ready - start, "seconds": time.monotonic() - ready}
print(json.dumps(figures | {"gpu_gb": torch.cuda.max_memory_reserved() / 1e9}))
sys.exit(code)
"""
"""The program of one job. It must also run with the package of an earlier release."""


def read_frames(path: Path, count: int | None = None) -> Iterator[np.ndarray]:
    with av.open(str(path)) as container:
        for frame in islice(container.decode(video=0), count):
            yield frame.to_ndarray(format="rgb24")


class Bench:
    """The inputs of all jobs, in a directory that also gets their outputs."""

    def __init__(self, arguments: argparse.Namespace, directory: Path) -> None:
        self.arguments, self.directory = arguments, directory
        self.shrink = 16 if arguments.rehearse else 1
        self.frames = 4 if arguments.rehearse else 250
        self.clip = self.write_clip("clip.mp4", 1920, 1080, self.frames)
        self.short = self.write_clip("short.mp4", 1920, 1080, min(self.frames, 74))

    def write_clip(
        self, name: str, width: int, height: int, count: int, pix_fmt: str = "yuv420p"
    ) -> Path:
        width, height = (side // self.shrink // 2 * 2 for side in (width, height))
        path, options = self.directory / name, {"crf": "16", "preset": "veryfast"}
        with av.open(str(self.arguments.clip)) as source, av.open(str(path), "w") as target:
            stream = target.add_stream("libx264", 25, options, width=width, height=height)
            stream.codec_context.pix_fmt, stream.codec_context.thread_type = pix_fmt, "AUTO"
            for index, frame in enumerate(islice(source.decode(video=0), count)):
                frame = frame.reformat(width, height, pix_fmt, interpolation="BICUBIC")
                frame.pts, frame.time_base = index, 1 / stream.codec_context.framerate
                target.mux(stream.encode(frame))
            target.mux(stream.encode(None))
        return path

    def write_image(self, name: str, source: Path, width: int, height: int) -> Path:
        image = Image.open(source).resize((width // self.shrink, height // self.shrink))
        image.save(self.directory / name, quality=95)
        return self.directory / name

    def start(
        self,
        output: str,
        *flags: object,
        cap_gb: float = 0,
        cores: int = 0,
        checkout: Path = ROOT,
        is_timed: bool = False,
    ) -> subprocess.Popen[str]:
        """Starts a job, whose flags begin with the input."""
        command = [*map(str, flags), "-y", "--quiet"]
        if self.arguments.rehearse:
            command += ["--iterations=2", "--keyframe-iterations=1", "--keyframe-interval=2"]
        warm_up = [str(self.clip), str(STYLE), "-o", "warm-up.mp4", "--end=2f", "-y", "--quiet"]
        warm_up += [flag for flag in command if flag.startswith(("--device", "--style-weight"))]
        job = json.dumps([cap_gb, warm_up if is_timed else [], [*command, "-o", output]])
        pinning = ["taskset", "-c", f"0-{cores - 1}"] if cores else []
        path = os.pathsep.join([str(checkout), os.getenv("PYTHONPATH", "")])
        return subprocess.Popen(
            [*pinning, sys.executable, "-P", "-c", JOB, job],
            cwd=self.directory,
            env=os.environ | {"PYTHONPATH": path} | ({} if is_timed else CHECK_ENVIRONMENT),
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )

    def run(self, output: str, *flags: object, **options: object) -> dict[str, float]:
        """Runs a job, saves one of its late frames, and returns its figures."""
        process = self.start(output, *flags, **options)
        figures, errors = process.communicate()
        if process.returncode or errors:
            raise RuntimeError(errors[-3000:])
        if self.arguments.sheets:
            *_, frame = read_frames(self.directory / output, 62)
            Image.fromarray(frame).save(self.arguments.sheets / f"{output}.jpg", quality=88)
        return json.loads(figures.splitlines()[-1])

    def compare(self, *outputs: str) -> None:
        if len({(self.directory / output).read_bytes() for output in outputs}) > 1:
            raise RuntimeError(f"{' and '.join(outputs)} differ")


def list_checks(bench: Bench) -> dict[str, Callable[[], object]]:
    """Returns functions that raise RuntimeError if a feature fails."""
    run, short, film = bench.run, bench.short, bench.arguments.film.resolve()
    end = f"--end={min(bench.frames, 30)}f"
    small_film = (
        film,
        STYLE,
        f"--end={max(bench.frames // 2, 33)}f",
        f"--size={640 // bench.shrink}",
    )

    def resume() -> object:
        process = bench.start("resumed.mp4", short, STYLE)
        checkpoints = bench.directory / "resumed.mp4.vidstyle" / "checkpoints"
        while process.poll() is None and not any(checkpoints.glob("[!.]*[1-9].npz")):
            time.sleep(0.01)
        process.kill()
        process.communicate()
        run("resumed.mp4", short, STYLE)
        figures = run("whole.mp4", short, STYLE)
        bench.compare("resumed.mp4", "whole.mp4")
        return figures

    def repeat() -> None:
        for output in "first.mp4", "second.mp4":
            run(output, *small_film)
        bench.compare("first.mp4", "second.mp4")

    def revise() -> None:
        looks = bench.directory / "looks.toml"
        looks.write_text(f"[[shots]]\nat = '0f'\nstyle = '{OTHER_STYLE}'\n")
        run("revised.mp4", *small_film, "--keep-workspace")
        for output in "revised.mp4", "fresh.mp4":
            run(output, *small_film, "--config", looks)
        bench.compare("revised.mp4", "fresh.mp4")

    def paint() -> object:
        frame = next(read_frames(short))
        Image.fromarray(frame // 64 * 85).save(bench.directory / "frame_000000.png")
        return run("painting.mp4", short, STYLE, end, "--keyframes", "frame_000000.png")

    def mask() -> object:
        Image.linear_gradient("L").resize((192, 108)).save(bench.directory / "mask.png")
        return run("mask.mp4", short, STYLE, OTHER_STYLE, end, "--mask", "mask.png")

    def run_out_of_memory() -> str:
        _, errors = bench.start("full.mp4", short, STYLE, cap_gb=0.9).communicate()
        if not errors.startswith("error: out of GPU memory") or errors.count("\n") > 1:
            raise RuntimeError(errors[-3000:] or "the job has succeeded")
        return errors.strip()

    def write(name: str, *size: int, pix_fmt: str = "yuv420p") -> Path:
        return bench.write_clip(name, *size, min(bench.frames, 30), pix_fmt)

    published = "--end=3f", f"--size={512 // bench.shrink}", "--model=vgg16"
    schedule = f"--style-schedule=0s: none, 0.04s: {STYLE}, 0.6s: {OTHER_STYLE}"
    deep = "--codec=libx264", "--pix-fmt=yuv420p10le"
    checks = {
        "resume": resume,
        "repeat": repeat,
        "revise": revise,
        **{
            name: lambda name=name: run(f"{name}.mp4", short, STYLE, end, "--preset", name)
            for name in ("draft", "fine", "motifs")
        },
        **{
            name: lambda name=name: run(f"{name}.mp4", short, STYLE, *published, "--preset", name)
            for name in ("gatys", "ruder")
        },
        "painting": paint,
        "mask": mask,
        "schedule": lambda: run("schedule.mp4", short, end, schedule),
        "16-bit": lambda: run(
            "deep.mp4", write("deep-input.mp4", 1920, 1080, pix_fmt="yuv420p10le"), STYLE, *deep
        ),
        "4k": lambda: run("4k.mp4", write("4k-input.mp4", 3840, 2160), STYLE, "--render-size=3840"),
        "photo": lambda: run("photo.png", SAMPLES / "face.jpg", STYLE),
        "workers": lambda: run("workers.mp4", *small_film, "--workers=2"),
    }
    if not bench.arguments.rehearse:
        checks["6-gb"] = lambda: run("6-gb.mp4", bench.clip, STYLE, cap_gb=6)
        checks["too-little"] = run_out_of_memory
    return checks


def list_timings(bench: Bench) -> dict[str, Callable[[], object]]:
    """Returns functions that each time one job."""
    clip, film, cores = bench.clip, bench.arguments.film.resolve(), len(os.sched_getaffinity(0))

    def measure(name: str, *flags: object, **options: object) -> dict[str, float]:
        output = f"{name}.png" if name == "photo" else f"{name}.mp4"
        figures = bench.run(f"timed-{output}", *flags, is_timed=True, **options)
        with av.open(str(bench.directory / f"timed-{output}")) as container:
            frame_count = container.streams.video[0].frames or 1
        return figures | {"frames": frame_count, "fps": frame_count / figures["seconds"]}

    def time_photo() -> object:
        photo = bench.write_image("12-mp.jpg", SAMPLES / "photo.jpg", 4032, 3024)
        return measure("photo", photo, STYLE, f"--size={4032 // bench.shrink}")

    def time_ruder() -> object:
        flags = bench.write_clip("ruder-input.mp4", 1024, 436, 4 if bench.shrink > 1 else 11), STYLE
        flags += "--preset=ruder", "--model=vgg16"
        first, whole = measure("ruder", *flags, "--end=1f"), measure("ruder", *flags)
        return whole | {
            "later_frame": (whole["seconds"] - first["seconds"]) / (whole["frames"] - 1)
        }

    timings = {
        "1080p": lambda: measure("1080p", clip, STYLE),
        "1080p-floor": lambda: measure("floor", clip, STYLE, "--style-weight=0"),
        "1080p-cpu": lambda: measure("cpu", clip, STYLE, "--device=cpu"),
        "1080p-draft": lambda: measure("draft", clip, STYLE, "--preset=draft"),
        "demo": lambda: measure(
            "demo", SAMPLES / "clip.mp4", STYLE, f"--size={640 // bench.shrink}"
        ),
        "12-mp": time_photo,
        "2160p": lambda: measure(
            "2160p", bench.write_clip("2160p.mp4", 3840, 2160, min(bench.frames, 100)), STYLE
        ),
        "1024x436-ruder": time_ruder,
    }
    if against := bench.arguments.against:
        timings["1080p-against"] = lambda: measure("old", clip, STYLE, checkout=against.resolve())
    small = [f"--end={bench.frames}f", "--size=40"] if bench.arguments.rehearse else []
    for device in "auto", "cpu":
        for count, workers in (min(cores, 4), 0), (cores, 0), (cores, 2), (cores, 4), (cores, 8):
            name = f"film-{device}-{count}-cores-{workers}-workers"
            flags = [f"--device={device}", *small, *([f"--workers={workers}"] if workers else [])]
            if workers <= cores:
                timings[name] = lambda name=name, flags=flags, count=count: measure(
                    name, film, STYLE, *flags, cores=count
                )
    return timings


def report(name: str, function: Callable[[], object]) -> bool:
    """Prints the figures or the error of a check or a timing. Returns whether it has passed."""
    try:
        result = function()
    except RuntimeError as error:
        print(f"{name}: FAILED: {error}", flush=True)
        return False
    if isinstance(result, dict):
        result = ", ".join(f"{key} {value:.3g}" for key, value in result.items())
    print(f"{name}: {result or 'ok'}", flush=True)
    return True


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("clip", type=Path)
    parser.add_argument("film", type=Path)
    parser.add_argument("--against", type=Path, help="a checkout of an earlier release")
    parser.add_argument("--only", nargs="+", help="names of checks and timings, or 'checks'")
    parser.add_argument("--sheets", type=Path, help="a directory for one frame of each result")
    parser.add_argument("--rehearse", action="store_true")
    arguments = parser.parse_args()
    from vidstyle.device import resolve_device

    print(describe_machine(str(resolve_device("auto"))), flush=True)
    with TemporaryDirectory() as directory, ThreadPoolExecutor(os.process_cpu_count()) as pool:
        bench = Bench(arguments, Path(directory))
        checks, timings = list_checks(bench), list_timings(bench)
        names = arguments.only or ["checks", *timings]
        chosen = [name for name in checks if name in names or "checks" in names]
        verdicts = [*pool.map(report, chosen, map(checks.get, chosen))]
        verdicts += [report(name, timings[name]) for name in names if name in timings]
    return int(not all(verdicts))


if __name__ == "__main__":
    sys.exit(main())
