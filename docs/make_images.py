"""Regenerates the gallery from its commands: `python docs/make_images.py [NAME ...]`.

Names such as `flicker styles` select a subset. Results are kept in `.gallery/` and reused, so
delete that directory after a change to the stylization.
"""

import math
import re
import shlex
import subprocess
import sys
from pathlib import Path

from PIL import Image, ImageDraw, ImageFont, ImageOps

from vidstyle.cli.arguments import parse
from vidstyle.config.sections import SourceSettings
from vidstyle.media.decoding.source import open_source

ROOT = Path(__file__).parent.parent
IMAGES = ROOT / "docs" / "images"
RESULTS = ROOT / ".gallery"
GALLERY_ENTRY = re.compile(r"!\[[^\]]*\]\(images/(\S+)\)\n\n```bash\n(.*?)```", re.DOTALL)
"""Matches the file name of a gallery image and the commands that produce it."""
VIDEO_SIZE = (640, 360)
SHEET_WIDTH_PX = 1260
GAP_PX = 4
MAX_ANIMATION_FRAMES = 20
"""Most frames in the animation of one result. WebP has no motion compensation, so each frame takes
about 40 kB. A comparison keeps all frames, since dropping frames would change the flicker."""


def run(command: str) -> tuple[list[Image.Image], Path, Path, float]:
    """Runs a documented command. Returns its frames, input, style and frame duration in ms."""
    argv = shlex.split(command, comments=True)[1:]
    arguments = parse(argv)
    output = RESULTS / Path(arguments.output).name
    if not output.exists():
        print(command, flush=True)
        program = [sys.executable, "-m", "vidstyle"]
        subprocess.run([*program, *argv, "--output", output], cwd=ROOT, check=True)
    duration = 1000 / open_source(output, SourceSettings()).info.rate
    return read_frames(output), ROOT / arguments.source, ROOT / arguments.styles[0], float(duration)


def read_frames(path: Path) -> list[Image.Image]:
    """Returns the frames of a video or image."""
    return [Image.fromarray(frame.rgb) for frame in open_source(path, SourceSettings()).frames()]


def make_tile(image: Image.Image, size: tuple[int, int], label: str) -> Image.Image:
    """Fits an image to (width, height), and writes a label in its corner."""
    tile = ImageOps.fit(image, size, Image.Resampling.LANCZOS, centering=(0.5, 0.1))
    draw = ImageDraw.Draw(tile)
    font = ImageFont.load_default(16)
    draw.rectangle((0, 0, draw.textlength(label, font) + 12, 24), "white")
    draw.text((6, 2), label, "black", font)
    return tile


def join(tiles: list[Image.Image], columns: int) -> Image.Image:
    """Arranges tiles of equal height in a grid."""
    rows = [tiles[start : start + columns] for start in range(0, len(tiles), columns)]
    width = sum(tile.width + GAP_PX for tile in rows[0]) - GAP_PX
    stride = tiles[0].height + GAP_PX
    sheet = Image.new("RGB", (width, len(rows) * stride - GAP_PX), "white")
    for number, row in enumerate(rows):
        left = 0
        for tile in row:
            sheet.paste(tile, (left, number * stride))
            left += tile.width + GAP_PX
    return sheet


def label_of(command: str) -> str:
    """Returns the comment of a command."""
    return command.partition("#")[2].strip()


def write_animation(commands: list[str], path: Path) -> None:
    """Shows one result beside its content and style, or several results beside each other."""
    is_single = len(commands) == 1
    panels = []
    for command in commands:
        results, source, style, duration = run(command)
        size = VIDEO_SIZE if is_single else results[0].size
        panels.append([make_tile(frame, size, label_of(command) or "result") for frame in results])
    if is_single:
        size = VIDEO_SIZE[0] // 2, (VIDEO_SIZE[1] - GAP_PX) // 2
        style_tile = make_tile(read_frames(style)[0], size, "style")
        contents = [make_tile(frame, size, "content") for frame in read_frames(source)]
        panels.insert(0, [join([content, style_tile], 1) for content in contents])
    frames = [join([*tiles], len(tiles)) for tiles in zip(*panels, strict=False)]
    if is_single and len(frames) > MAX_ANIMATION_FRAMES:
        frames = frames[::2][:MAX_ANIMATION_FRAMES]
        duration *= 2
    first, *others = frames
    quality = 40 if is_single else 70  # compression would hide a comparison's fine flicker
    options = {"duration": round(duration), "loop": 0, "quality": quality, "method": 6}
    first.save(path, append_images=others, **options)


def write_sheet(commands: list[str], path: Path) -> None:
    """Shows a photo and its results in a grid, or a few frames and their results in rows.

    Two results of one photo and one style are shown below the photo and the style.
    """
    rows, styles = {}, set()
    for command in commands:
        rows[label_of(command)], source, style, _ = run(command)
        styles.add(style)
    contents = read_frames(source)
    columns = min(math.ceil(math.sqrt(len(commands) + 1)), 4) if len(commands) > 2 else 3
    if len(commands) == 2 and len(styles) == len(contents) == 1:
        rows, columns = {"style": read_frames(style), **rows}, 2
    columns = max(columns, len(contents))
    width = SHEET_WIDTH_PX // columns
    size = width, round(width * contents[0].height / contents[0].width)
    rows = {"content": contents, **rows}
    tiles = [make_tile(frame, size, label) for label, frames in rows.items() for frame in frames]
    join(tiles, columns).save(path, quality=82)


def main() -> None:
    """Regenerates the named images, or all of them."""
    names = sys.argv[1:]
    for file, commands in GALLERY_ENTRY.findall((ROOT / "docs" / "gallery.md").read_text("utf-8")):
        path = IMAGES / file
        if not names or path.stem in names:
            write = write_animation if path.suffix == ".webp" else write_sheet
            write(commands.splitlines(), path)
            print(f"{path}: {path.stat().st_size // 1000} kB", flush=True)


if __name__ == "__main__":
    main()
