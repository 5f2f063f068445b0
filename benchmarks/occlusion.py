"""Measures whether strokes return after an occlusion, with and without the long-term loss.

A card passes in front of a photo, while the camera pans. The figure is the mean absolute difference
of the background behind the card's path, between the first and the last frame, in 8-bit grey
levels.

    python -m benchmarks.occlusion docs/images/long-term.jpg
"""

import argparse

import numpy as np
from PIL import Image

from benchmarks.styles import SAMPLES
from vidstyle import Stylizer
from vidstyle.media.images.files import read_style
from vidstyle.ops.resize import resize
from vidstyle.types import ImageArray

FRAME_COUNT = 13
HEIGHT_PX, WIDTH_PX = 128, 192
CARD_PX = 64
"""Side of the card, in pixels."""
CARD_ROWS = slice(32, 32 + CARD_PX)


def film_occlusion() -> list[ImageArray]:
    """Returns a pan by one pixel a frame. The first and the last frame do not show the card."""
    photo = resize(read_style(SAMPLES / "photo.jpg"), (HEIGHT_PX, WIDTH_PX + FRAME_COUNT))
    card = resize(read_style(SAMPLES / "styles" / "composition.jpg"), (CARD_PX, CARD_PX))
    frames = []
    for index, left in enumerate(np.linspace(0, WIDTH_PX + CARD_PX, FRAME_COUNT, dtype=int)):
        padded = np.pad(photo[:, index : index + WIDTH_PX], ((0, 0), (CARD_PX, CARD_PX), (0, 0)))
        padded[CARD_ROWS, left : left + CARD_PX] = card
        frames.append(padded[:, CARD_PX:-CARD_PX])
    return frames


def main() -> None:
    """Prints the figures, and saves a row of frames and their difference for each setting."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("sheet", help="the image file to write")
    sheet = parser.parse_args().sheet
    pan_px, rows = FRAME_COUNT - 1, []
    for distances in (1,), (1, 2, 4, 8):
        style = SAMPLES / "styles" / "starry-night.jpg"
        stylizer = Stylizer(style, preset="ruder", model="vgg16", long_term_frames=distances)
        video = [*stylizer.video(film_occlusion())]
        difference = np.abs(video[0][:, pan_px:].astype(int) - video[-1][:, :-pan_px])
        print(f"distances {distances}: {difference[CARD_ROWS].mean():.1f} grey levels", flush=True)
        shown = (3 * difference).clip(0, 255).astype(np.uint8)
        rows.append(np.hstack([*video[:: FRAME_COUNT // 2], shown]))
    Image.fromarray(np.vstack(rows)).save(sheet, quality=90)


if __name__ == "__main__":
    main()
