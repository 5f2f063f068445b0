"""Shows what the working tree changes in the results of an earlier revision.

    python -m benchmarks.compare REVISION [DIRECTORY] [--style STYLE] [-o PAGE] [FLAGS ...]

Both versions stylize each video of the directory, by default the sample media. Other flags, such as
`--preset draft`, are passed on. The script lists how much each result differs, and writes a page
with the input, the old and the new result side by side.
"""

import argparse
import base64
import html
import io
import os
import subprocess
import sys
import tarfile
from pathlib import Path
from tempfile import TemporaryDirectory

import numpy as np
from PIL import Image

from benchmarks.report import ROOT, SAMPLES
from vidstyle.cli.arguments import parse, settings_of
from vidstyle.config.sections import SourceSettings
from vidstyle.media.decoding.source import VIDEO_SUFFIXES, open_source

SHOWN_FRAMES = 4
"""Number of evenly spaced frames of a changed result on the page, besides the most changed."""


def extract_revision(revision: str, directory: Path) -> None:
    """Writes the package and the presets of a git revision into a directory."""
    command = ["git", "-C", ROOT, "archive", revision, "vidstyle", "configs"]
    archive = subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout
    with tarfile.open(fileobj=io.BytesIO(archive)) as files:
        files.extractall(directory, filter="data")


def stylize(checkout: Path, argv: list[str], output: Path) -> bool:
    """Runs the vidstyle of a checkout, with lossless output. Returns whether the job succeeded."""
    # -P keeps the package in the current directory from being imported instead.
    command = [sys.executable, "-P", "-m", "vidstyle", *argv, "-o", output, "--codec", "ffv1", "-y"]
    return not subprocess.run(command, env=os.environ | {"PYTHONPATH": str(checkout)}).returncode


def compare(clip: Path, run: SourceSettings, old: Path, new: Path) -> tuple[str, str]:
    """Returns a summary of the difference between two results, and HTML with changed frames."""
    sources = open_source(clip, run), open_source(old), open_source(new)
    _, before, after = (source.info for source in sources)
    if (before.frames, before.size) != (after.frames, after.size):
        return "the results differ in length or size", ""
    pairs = zip(sources[1].frames(), sources[2].frames(), strict=True)
    errors = np.array([np.abs(a.rgb.astype(int) - b.rgb).mean() for a, b in pairs])
    if not errors.any():
        return "identical", ""
    worst = int(errors.argmax())
    figures = ""
    for index in sorted({worst, *np.linspace(0, len(errors) - 1, SHOWN_FRAMES, dtype=int)}):
        row = np.hstack([next(source.frames(index)).rgb[: after.height] for source in sources])
        Image.fromarray(row).save(jpeg := io.BytesIO(), "JPEG", quality=92)
        data = base64.b64encode(jpeg.getvalue()).decode()
        figures += f'<p>frame {index}: input, old, new<br><img src="data:image/jpeg;base64,{data}">'
    return (
        f"differs by {errors.mean():.1f} grey levels, and {errors[worst]:.1f} in frame {worst}",
        figures,
    )


def main(argv: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser(
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    parser.add_argument("revision", help="a git revision, such as the last release")
    parser.add_argument("directory", type=Path, nargs="?", default=SAMPLES)
    parser.add_argument("--style", type=Path, default=SAMPLES / "style.jpg")
    parser.add_argument("-o", "--output", type=Path, default=Path("compare.html"))
    arguments, flags = parser.parse_known_args(argv)
    paths = sorted(arguments.directory.glob("[!.]*"))
    clips = [path for path in paths if path.suffix.lower() in VIDEO_SUFFIXES]
    if not clips:
        parser.error(f"{arguments.directory} has no videos; put REVISION and DIRECTORY first")
    if not arguments.output.parent.is_dir():
        parser.error(f"{arguments.output.parent} is not a directory; create it, or change -o")
    page = f"<!doctype html><meta charset=utf-8><h1>Since {html.escape(arguments.revision)}</h1>"
    with TemporaryDirectory() as name:
        checkout, old, new = Path(name), Path(name, "old.mkv"), Path(name, "new.mkv")
        extract_revision(arguments.revision, checkout)
        for clip in clips:
            job = [str(clip), str(arguments.style), "--quiet", *flags]
            versions = {"the revision": (checkout, old), "the working tree": (ROOT, new)}
            failed = [key for key, (root, path) in versions.items() if not stylize(root, job, path)]
            if failed:  # the job has printed its own error
                summary, figures = f"FAILED with {' and '.join(failed)}", ""
            else:
                summary, figures = compare(clip, settings_of(parse(job)), old, new)
            print(f"{clip.name}: {summary}", flush=True)
            page += f"<h2>{html.escape(clip.name)}: {summary}</h2>{figures}"
            arguments.output.write_text(page, "utf-8")
    print(f"Wrote {arguments.output}")


if __name__ == "__main__":
    try:
        main()
    except subprocess.CalledProcessError as error:  # git has printed its own error
        sys.exit(error.returncode)
