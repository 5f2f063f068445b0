"""Prints the time by stage, the peak memory and the warping error of four methods on one clip.

    python -m benchmarks.methods CLIP STYLE [--frames 25] [--methods default draft] [FLAGS ...]

Each method runs as a command of its own. Start-up counts towards the first frame, and encoding
towards the later ones. Other flags, such as `--size 640`, are passed on. Stages overlap, so their
times can exceed the total. It needs Linux or macOS.
"""

from __future__ import annotations

import argparse
import os
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from benchmarks.metrics import measure
from vidstyle.config.settings import RunSettings
from vidstyle.media.source import open_pair

METHODS = {
    "per-frame": ["--temporal-weight", "0"],
    "ruder": ["--preset", "ruder"],
    "default": [],
    "draft": ["--preset", "draft"],
}


def run_method(clip: Path, output: Path, workspace: Path, flags: list[str]) -> None:
    """Stylizes a clip in a subprocess, and prints its measurements."""
    flags = [*flags, "--workspace", str(workspace), "--keep-workspace"]
    command = [sys.executable, "-m", "vidstyle", str(clip), *flags, "-o", str(output), "-y", "-v"]
    start = time.time()  # the clock of modification times
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
        log = process.stdout.read().decode()
        _, status, usage = os.wait4(process.pid, 0)
    seconds = time.time() - start
    if status:
        sys.exit(log)
    source, stylized = open_pair(clip, output, RunSettings())
    info = stylized.info
    first_seconds = min(file.stat().st_mtime for file in workspace.glob("*/0*/*.png")) - start
    later_seconds = (seconds - first_seconds) / max(info.frames - 1, 1)
    peak_bytes = usage.ru_maxrss * (1 if sys.platform == "darwin" else 1024)
    stages = re.findall(r"time for (.+?): ([\d.]+ s)", log)
    print(f"  {info.frames} frames of {info.width}×{info.height}: {seconds:.0f} s", end="")
    print(f", first frame {first_seconds:.0f} s, then {later_seconds:.2f} s per frame", end="")
    print(f", {usage.ru_utime + usage.ru_stime:.0f} CPU s, peak memory {peak_bytes / 1e9:.2f} GB")
    print("  " + ", ".join(f"{stage} {duration}" for stage, duration in stages))
    print(f"  {measure(source.frames(), (frame.rgb for frame in stylized.frames()))}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("clip", type=Path)
    parser.add_argument("style")
    parser.add_argument("--frames", type=int, default=25)
    parser.add_argument("--methods", nargs="+", choices=METHODS, default=METHODS)
    parser.add_argument("--keep", type=Path, metavar="DIR", help="where to keep the videos")
    arguments, flags = parser.parse_known_args()
    flags = [arguments.style, "--end", f"{arguments.frames}f", *flags]
    with tempfile.TemporaryDirectory() as temporary:
        for method in arguments.methods:
            print(method, flush=True)
            output = Path(arguments.keep or temporary) / f"{arguments.clip.stem}.{method}.mp4"
            workspace = Path(temporary) / method
            run_method(arguments.clip, output, workspace, [*flags, *METHODS[method]])


if __name__ == "__main__":
    main()
