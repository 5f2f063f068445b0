"""Measures the temporary disk space of a job, and the time after the job's last stylized frame.

    python -m benchmarks.streaming CLIP STYLE [FLAGS OF VIDSTYLE ...]

The job runs in a new process, whose directory is sampled ten times a second.
"""

import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

SAMPLE_INTERVAL_SECONDS = 0.1


def measure_files(directory: Path) -> dict[Path, int]:
    """Returns the size in bytes of each file below a directory that a running job changes."""
    sizes = {}
    with suppress(FileNotFoundError):  # a subdirectory has just been deleted
        for path in directory.rglob("*"):
            with suppress(FileNotFoundError):
                sizes[path] = path.stat().st_size
    return sizes


def main(arguments: list[str]) -> None:
    with TemporaryDirectory() as name:
        output = Path(name, "out.mp4")
        start = last_frame_time = time.time()
        job = subprocess.Popen([sys.executable, "-m", "vidstyle", *arguments, "-o", output, "-q"])
        peak_bytes = 0
        frames: set[Path] = set()
        while job.poll() is None:
            sizes = measure_files(Path(name))
            peak_bytes = max(peak_bytes, sum(sizes.values()))
            if new_frames := {path for path in sizes if path.match("[0-9]*.png")} - frames:
                frames |= new_frames
                last_frame_time = time.time()
            time.sleep(SAMPLE_INTERVAL_SECONDS)
        if job.returncode:
            sys.exit(job.returncode)
        print(f"frames: {len(frames)}")
        print(f"whole job: {time.time() - start:.1f} s")
        print(f"last frame to finished file: {output.stat().st_mtime - last_frame_time:.1f} s")
        print(f"output: {output.stat().st_size / 1e6:.3f} MB")
        print(f"peak disk space, with the output: {peak_bytes / 1e6:.1f} MB")


if __name__ == "__main__":
    main(sys.argv[1:])
