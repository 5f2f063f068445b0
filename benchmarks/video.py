"""Renders strips of input and stylized frames. Inspect them after a change to `temporal/`.

    python -m benchmarks.video [NAME ...] [--clip CLIP STYLE ...] [--frames 24] [-o video.jpg]

Each caption gives the temporal consistency as defined in `metrics.py`.
"""

import argparse
from collections.abc import Callable, Iterator
from fractions import Fraction
from itertools import islice
from pathlib import Path

import cv2
import numpy as np

from benchmarks.metrics import measure
from benchmarks.styles import SAMPLES, add_caption, stack_rows
from vidstyle.config.sections import SourceSettings
from vidstyle.config.settings import Settings
from vidstyle.engine import Engine
from vidstyle.media.decoding.source import open_source
from vidstyle.media.images.files import read_style, write_image
from vidstyle.ops.resize import fit_size, resize
from vidstyle.types import Frame

Images = Iterator[np.ndarray]
SYNTHETIC_FRAMES = 100
"""Length of the synthetic videos."""


def read_clip(path: Path, first: int = 0) -> Images:
    return (frame.rgb for frame in open_source(path, SourceSettings()).frames(first))


def move_camera(name: str, zoom: float, path: Callable[[int], tuple[float, float]]) -> Images:
    """Moves a crop over a photo. `path` maps the frame index to its top left corner, (x, y)."""
    photo = read_style(SAMPLES / name)
    height, width = photo.shape[:2]
    photo = resize(photo, (round(zoom * height), round(zoom * width)))
    for index in range(SYNTHETIC_FRAMES):
        x, y = path(index)
        shift = np.float32([[1, 0, -x], [0, 1, -y]])
        yield cv2.warpAffine(photo, shift, (320, 180), flags=cv2.INTER_CUBIC)


def pan() -> Images:
    return move_camera(
        "photo.jpg", 1.4, lambda index: (40 + 12 * index, 250 + 3 * np.sin(index / 5))
    )


def face() -> Images:
    return move_camera("face.jpg", 0.9, lambda index: (20 + 9 * np.sin(index / 5), 10 + index))


def threes() -> Images:
    """Yields animation on threes: a shape that moves every third frame."""
    photo = next(move_camera("photo.jpg", 0.8, lambda _: (40, 60)))
    background = cv2.pyrMeanShiftFiltering(photo, 12, 40)
    for index in range(SYNTHETIC_FRAMES):
        image = background.copy()
        center = 30 + index // 3 * 26, 110
        cv2.ellipse(image, center, (24, 36), 0, 0, 360, (240, 200, 60), -1, cv2.LINE_AA)
        cv2.ellipse(image, center, (24, 36), 0, 0, 360, (10, 10, 10), 3, cv2.LINE_AA)
        yield image


def fade() -> Images:
    for index, frame in enumerate(read_clip(SAMPLES / "clip.mp4")):
        yield (frame * min(index / 12, 1)).astype(np.uint8)


def dissolve() -> Images:
    first = next(move_camera("face.jpg", 0.7, lambda _: (20, 10)))
    second = next(move_camera("photo.jpg", 0.6, lambda _: (30, 40)))
    for index in range(SYNTHETIC_FRAMES):
        alpha = min(max(index - 4, 0) / 10, 1)
        yield cv2.addWeighted(first, 1 - alpha, second, alpha, 0)


def lamps() -> Images:
    """Yields a dark scene with camera shake and flashing lights."""
    rows, columns = np.mgrid[:180, :320]
    views = move_camera("photo.jpg", 1, lambda i: (80 + 9 * np.sin(i / 4), 90 + 7 * np.cos(i / 3)))
    for index, view in enumerate(views):
        light = np.full((180, 320, 1), 0.12)
        if index % 6 in (2, 3):
            lamp = (80, 240, 160)[index // 6 % 3]
            distance = (columns - lamp) ** 2 + (rows - 20) ** 2
            light += np.exp(-distance / 10000)[..., None]
        yield (view * light).clip(0, 255).astype(np.uint8)


CASES: dict[str, tuple[str, Callable[[], Images]]] = {
    "samoyed": ("great-wave", lambda: read_clip(SAMPLES / "clip.mp4")),
    "cockatoo": ("auvers", lambda: read_clip(SAMPLES / "cockatoo.mp4")),
    "city": ("starry-night", lambda: read_clip(SAMPLES / "city.mp4", 12)),
    "pan": ("starry-night", pan),
    "face": ("starry-night", face),
    "threes": ("linocut", threes),
    "fade": ("auvers", fade),
    "dissolve": ("stained-glass", dissolve),
    "lamps": ("starry-night", lamps),
}
"""Maps a name to a style and a video."""


def render_strip(
    name: str, images: Images, style: Path, arguments: argparse.Namespace
) -> np.ndarray:
    """Stylizes a video. Returns five input frames above their results, with a caption."""
    frames = []
    for index, image in enumerate(islice(images, arguments.frames)):
        small = resize(image, fit_size(image.shape[:2], arguments.size))
        frames.append(Frame(index, Fraction(index, 24), small))
    settings = Settings.load(arguments.preset)
    first, *later = Engine([read_style(style)], settings).stylize_shot(frames)
    stylized = [first, *later]

    keyframes = {result.frame.index for result in stylized if result.checkpoint}
    consistency = measure(frames, [frame.image for frame in stylized], keyframes)
    text = f"{name}, {style.stem}: {consistency}"
    print(text, flush=True)
    samples = [stylized[round(quarter * len(later) / 4)] for quarter in range(5)]
    above = np.hstack([frame.frame.rgb for frame in samples])
    below = np.hstack([frame.image for frame in samples])
    return add_caption(np.vstack([above, below]), text)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    names = ", ".join(CASES)
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"any of {names} (default: all)")
    parser.add_argument(
        "--clip",
        nargs=2,
        type=Path,
        action="append",
        default=[],
        metavar=("CLIP", "STYLE"),
        help="a video and style to run instead of the built-in cases; repeatable",
    )
    parser.add_argument("--frames", type=int, default=24)
    parser.add_argument("--preset", default="balanced")
    parser.add_argument(
        "--size", type=int, default=640, help="limit for the longest side, in pixels"
    )
    parser.add_argument("-o", dest="output", type=Path, default=Path("video.jpg"))
    arguments = parser.parse_args()

    strips = []
    for path, style in arguments.clip:
        strips.append(render_strip(path.stem, read_clip(path), style, arguments))
    if not arguments.clip or arguments.names:
        for name in arguments.names or CASES:
            style_name, images = CASES[name]
            style = SAMPLES / "styles" / f"{style_name}.jpg"
            strips.append(render_strip(name, images(), style, arguments))
    write_image(arguments.output, stack_rows(strips))


if __name__ == "__main__":
    main()
