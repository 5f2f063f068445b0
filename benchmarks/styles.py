"""Renders a contact sheet of images in several styles. Inspect it after a change to `nst/`.

    python -m benchmarks.styles [--images FILE ...] [--styles FILE ...] [--size 512] [-o FILE]

Each caption gives the cost and the band-pass contrast relative to the style image, at scales of
1, 2, 4 and 8 pixels. A ratio of 1 matches the style.
"""

import argparse
import time
from fractions import Fraction
from pathlib import Path

import cv2
import numpy as np

from vidstyle.config.settings import Settings
from vidstyle.engine import Engine
from vidstyle.media.images.files import read_style, write_image
from vidstyle.media.images.sequences import list_images
from vidstyle.ops.resize import fit_size, resize
from vidstyle.types import Frame

SAMPLES = Path(__file__).parent.parent / "sample_media"
SCALES_PX = 1, 2, 4, 8


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    photo = SAMPLES / "photo.jpg"
    styles = list_images(SAMPLES / "styles")
    parser.add_argument("--images", nargs="+", type=Path, default=[photo])
    parser.add_argument("--styles", nargs="+", type=Path, default=styles)
    parser.add_argument("--size", type=int, default=512, help="longest side in pixels")
    parser.add_argument("--preset", default="balanced")
    parser.add_argument("-o", dest="output", type=Path, default=Path("styles.jpg"))
    arguments = parser.parse_args()

    settings = Settings.load(arguments.preset)
    rows = []
    for path in arguments.images:
        image = read_style(path)
        size = fit_size(image.shape[:2], arguments.size)
        image = resize(image, size)
        tiles = [add_caption(image, path.stem)]
        for style_path in arguments.styles:
            tiles.append(stylize_with_caption(image, style_path, settings))
        rows.append(np.hstack(tiles))
    write_image(arguments.output, stack_rows(rows))


def stylize_with_caption(image: np.ndarray, style_path: Path, settings: Settings) -> np.ndarray:
    """Stylizes an image and adds a caption with its cost and contrast."""
    style = read_style(style_path)
    start = time.monotonic()
    (stylized,) = Engine([style], settings).stylize_shot([Frame(0, Fraction(0), image)])
    seconds = time.monotonic() - start
    ratios = contrast_over_style(stylized.image, style)
    summary = " ".join(f"{ratio:.2f}" for ratio in ratios)
    text = f"{seconds:.0f} s, contrast {summary}"
    print(f"{style_path.stem:20} {text}", flush=True)
    return add_caption(stylized.image, text)


def contrast_over_style(stylized: np.ndarray, style: np.ndarray) -> np.ndarray:
    """Returns the contrast ratio at each scale, with the style resized to the same area."""
    scale = (stylized[..., 0].size / style[..., 0].size) ** 0.5
    size = round(style.shape[0] * scale), round(style.shape[1] * scale)
    return band_contrast(stylized) / band_contrast(resize(style, size))


def band_contrast(image: np.ndarray) -> np.ndarray:
    """Returns the standard deviation of the difference of Gaussians at each of `SCALES_PX`."""
    deviations = []
    finer = image.astype(np.float32)
    for scale in SCALES_PX:
        coarser = cv2.GaussianBlur(image.astype(np.float32), (0, 0), scale)
        deviations.append((finer - coarser).std())
        finer = coarser
    return np.array(deviations)


def add_caption(image: np.ndarray, text: str) -> np.ndarray:
    """Adds a line of text below an image."""
    padded = cv2.copyMakeBorder(image, 0, 20, 0, 0, cv2.BORDER_CONSTANT, value=(0, 0, 0))
    origin = 4, padded.shape[0] - 6
    white = 255, 255, 255
    return cv2.putText(padded, text, origin, cv2.FONT_HERSHEY_SIMPLEX, 0.4, white, 1, cv2.LINE_AA)


def stack_rows(rows: list[np.ndarray]) -> np.ndarray:
    """Stacks images vertically, padding them to the same width."""
    width = max(row.shape[1] for row in rows)
    return np.vstack([np.pad(row, ((0, 0), (0, width - row.shape[1]), (0, 0))) for row in rows])


if __name__ == "__main__":
    main()
