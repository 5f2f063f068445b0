"""Makes the images of `experiments.md` from its commands: `python docs/make_experiments.py`.

Names such as `sweep temporal` select a subset. Results are kept in `.gallery/` and reused, so
delete that directory after a change to the stylization.
"""

import contextlib
import json
import math
import shlex
import sys
from pathlib import Path
from typing import NamedTuple

from make_images import GALLERY_ENTRY, IMAGES, RESULTS, ROOT, join, label_of, read_frames
from PIL import Image, ImageDraw, ImageFont, ImageOps

from vidstyle import Progress, Step
from vidstyle.cli.arguments import parse, settings_of
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.run import run_job

SHARED_FLAGS = ["--model", "vgg16", "--size", "192", "--iterations", "100"]
"""The flags that the page adds to every command, unless the command sets them itself."""
CAPTION_HEIGHT_PX = 20
PLOT_SIZE_PX = 388, 148
PLOT_MARGIN_PX = 32
CURVE_COLORS = "#0072b2", "#d55e00"
FONT = ImageFont.load_default(13)


class Result(NamedTuple):
    """The outcome of a documented command."""

    label: str
    frames: list[Image.Image]
    losses: list[float]
    """The total loss before each optimiser step."""
    inputs: dict[str, Path]
    """The command's input and its style, by their captions."""


class LossRecorder(Progress):
    """Records the total loss of every optimiser step."""

    def __init__(self) -> None:
        self.losses: list[float] = []

    def step(self, step: Step) -> None:
        """Appends the sum of the step's loss terms."""
        self.losses.append(sum(step.losses.values()))


def run(command: str) -> Result:
    """Runs a documented command in `sample_media`, unless its result is kept already."""
    arguments = parse([*SHARED_FLAGS, *shlex.split(command, comments=True)[1:]])
    output = RESULTS / "experiments" / arguments.output
    log = output.with_suffix(".json")
    if not log.exists():
        print(command, flush=True)
        recorder = LossRecorder()
        job = Job.create(arguments.source, arguments.styles, output, settings_of(arguments))
        run_job(job, recorder, overwrite=True)
        log.write_text(json.dumps(recorder.losses))
    paths = map(Path, [arguments.source, *arguments.styles])
    inputs = dict(zip(["input", "style"], paths, strict=False))
    return Result(label_of(command), read_frames(output), json.loads(log.read_text()), inputs)


def add_caption(image: Image.Image, caption: str) -> Image.Image:
    """Returns an image with a line of text below."""
    tile = ImageOps.expand(image, (0, 0, 0, CAPTION_HEIGHT_PX), "white")
    ImageDraw.Draw(tile).text((2, image.height + 2), caption, "black", FONT)
    return tile


def plot_losses(results: list[Result]) -> Image.Image:
    """Draws the loss of each result against the step, on a logarithmic axis."""
    plot = Image.new("RGB", PLOT_SIZE_PX, "white")
    draw = ImageDraw.Draw(plot)
    exponents = [math.log10(loss) for result in results for loss in result.losses]
    lowest, highest = math.floor(min(exponents)), math.ceil(max(exponents))
    steps = len(results[0].losses)

    def locate(step: float, loss: float) -> tuple[float, float]:
        x = PLOT_MARGIN_PX + step / steps * (plot.width - PLOT_MARGIN_PX)
        depth = (highest - math.log10(loss)) / (highest - lowest)
        return x, 6 + depth * (plot.height - CAPTION_HEIGHT_PX - 6)

    for loss in (10**exponent for exponent in range(lowest, highest + 1)):
        draw.line([locate(0, loss), locate(steps, loss)], "lightgrey")
        draw.text(locate(-1, loss), f"{loss:g}", "black", FONT, anchor="rm")
    draw.text((PLOT_MARGIN_PX, plot.height - 18), f"loss in steps 1 to {steps}", "black", FONT)
    for row, (result, color) in enumerate(zip(results, CURVE_COLORS, strict=True)):
        draw.line([locate(*point) for point in enumerate(result.losses)], color, 2)
        draw.text((plot.width - 60, 10 + 16 * row), result.label, color, FONT)
        print(f"{result.label}: loss {result.losses[0]:.3g} to {min(result.losses):.3g}")
    return plot


def write_figure(results: list[Result], path: Path) -> None:
    """Shows results in a row: videos alone, and images beside their inputs or their losses."""
    columns = [[add_caption(frame, each.label) for frame in each.frames] for each in results]
    rows = [[*tiles] for tiles in zip(*columns, strict=True)]
    if len(rows) > 1:
        first, *others = (join(tiles, len(tiles)) for tiles in rows)
        first.save(path, append_images=others, duration=80, loop=0, quality=85, method=6)
        return
    (tiles,) = rows
    if path.stem.endswith("optimizers"):
        tiles.append(plot_losses(results))
    else:
        size = results[0].frames[0].size
        inputs = results[0].inputs.items()
        tiles[:0] = [add_caption(ImageOps.fit(Image.open(x), size), name) for name, x in inputs]
    join(tiles, len(tiles)).save(path, quality=92, subsampling=0)


def main() -> None:
    """Makes the named images, or all of them."""
    names = sys.argv[1:]
    page = (ROOT / "docs" / "experiments.md").read_text("utf-8")
    for file, commands in GALLERY_ENTRY.findall(page):
        path = IMAGES / file
        if not names or path.stem.removeprefix("experiment-") in names:
            with contextlib.chdir(ROOT / "sample_media"):
                write_figure([*map(run, commands.splitlines())], path)
            print(f"{path}: {path.stat().st_size // 1000} kB", flush=True)


if __name__ == "__main__":
    main()
