"""Prints the README's comparison of the methods: `python -m benchmarks.methods [FLAGS ...]`.

Each stylizes 24 frames of the cockatoo at 256×144, with its own step counts. `ruder` takes most of
the time. `benchmarks.metrics` defines the figures, which are measured before video compression.
"""

import sys
import tempfile
from pathlib import Path

from benchmarks.metrics import GAPS, measure
from benchmarks.report import SAMPLES, measure_run
from vidstyle.config.settings import RunSettings
from vidstyle.media.source import open_pair

METHODS = {
    "default": [],
    "`draft`": ["--preset", "draft"],
    "`ruder`": ["--preset", "ruder"],
    "each frame by itself": ["--temporal-weight", "0"],
}


def main() -> None:
    clip, style = SAMPLES / "cockatoo.mp4", SAMPLES / "styles" / "auvers.jpg"
    argv = [str(clip), str(style), "--size", "256", "--end", "24f", "--model", "vgg16"]
    print("| method | time per frame | warping error, 1 frame | 10 frames | sharpness | fidelity |")
    print("|---" * 6 + "|")
    for name, flags in METHODS.items():
        with tempfile.TemporaryDirectory() as directory:
            output = f"{directory}/frames/"
            seconds = measure_run([*argv, *flags, *sys.argv[1:]], output)["later frame (s)"]
            source, stylized = open_pair(clip, Path(output), RunSettings())
            metrics = measure(source.frames(), (frame.rgb for frame in stylized.frames()))
        figures = *(metrics.errors[gap] for gap in GAPS), metrics.sharpness, metrics.fidelity
        cells = name, f"{seconds:.1f} s", *(f"{figure:.2f}" for figure in figures)
        print(f"| {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main()
