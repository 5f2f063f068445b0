"""Regenerates the gallery videos and contact sheets: `python docs/make_images.py [NAME ...]`.

Names such as `runner styles` select a subset. Everything takes half an hour on two slow cores.
"""

import re
import shlex
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import numpy as np
from PIL import Image

from vidstyle.config.settings import RunSettings
from vidstyle.media.images import read_style
from vidstyle.media.source import open_source
from vidstyle.ops.resize import resize
from vidstyle.types import ImageUint8

ROOT = Path(__file__).parent.parent
IMAGES = ROOT / "docs" / "images"
WORK_DIR = ROOT / ".gallery"
GALLERY_ENTRY = re.compile(
    r"!\[[^\]]*\]\(images/videos/(\S+)\.webp\)\n\n```bash\n(.*?)```", re.DOTALL
)
"""Matches the name of a gallery video and the commands that produce it."""
STYLES = ("poppies", "linocut", "starry-night", "stained-glass", "points", "ink-wash")
PRESETS = ("balanced", "bold", "broad-strokes", "mosaic", "own-colors")
TILE_SIZE = (267, 400)
"""(height, width) of an image on a contact sheet."""
GAP_PX = 4
"""Gap between side-by-side videos. It must match that of `--compare`."""
MAX_WIDTH_PX = 644
"""Limit for both videos together."""
MAX_FILE_BYTES = 300_000
"""Limit per video, so that the gallery loads quickly."""


def render_video(name: str, commands: str) -> None:
    """Runs one command and saves input and result side by side, or two and saves both results."""
    panels: list[list[ImageUint8]] = []
    for number, line in enumerate(commands.splitlines()):
        comparison = WORK_DIR / f"{name}-{number}-both"
        command = [*shlex.split(line), "--compare", str(comparison)]
        run(command, WORK_DIR / f"{name}-{number}")
        frames = [frame.rgb for frame in open_source(comparison, RunSettings()).frames()]
        width = (frames[0].shape[1] - GAP_PX) // 2
        sources = [frame[:, :width] for frame in frames]
        if "--keyframes" in command:
            (keyframe_path,) = (ROOT / command[command.index("--keyframes") + 1]).iterdir()
            keyframe = resize(read_style(keyframe_path), sources[0].shape[:2])
            sources = [keyframe] * len(frames)
        panels += [sources, [frame[:, width + GAP_PX :] for frame in frames]]
    if len(panels) > 2:
        panels = panels[1::2]
    gap = np.full((len(panels[0][0]), GAP_PX, 3), 255, np.uint8)
    write_animation(
        [np.hstack([left, gap, right]) for left, right in zip(*panels, strict=True)], name
    )


def write_animation(frames: list[ImageUint8], name: str) -> None:
    """Writes an animated WebP, lowering quality and frame rate until it is small enough."""
    path = IMAGES / "videos" / f"{name}.webp"
    images = [Image.fromarray(image) for image in frames]
    for image in images:
        image.thumbnail((MAX_WIDTH_PX, MAX_WIDTH_PX))
    for step, quality in ((1, 75), (1, 55), (2, 75), (2, 55), (2, 35)):
        first, *others = images[::step]
        first.save(path, append_images=others, duration=42 * step, loop=0, quality=quality)
        if path.stat().st_size < MAX_FILE_BYTES:
            break
    print(f"{path}: {path.stat().st_size // 1000} kB", flush=True)


def write_sheet(name: str, images: Sequence[Path]) -> None:
    """Writes a contact sheet of six images in two rows."""
    tiles = []
    for path in images:
        tile = resize(read_style(path), TILE_SIZE)
        tiles.append(np.pad(tile, ((3, 3), (3, 3), (0, 0)), constant_values=255))
    rows = [np.hstack(tiles[:3]), np.hstack(tiles[3:])]
    sheet = Image.fromarray(np.vstack(rows)[3:-3, 3:-3])
    sheet.save(IMAGES / f"{name}.jpg", quality=82)


def stylize_sample(style: str, preset: str) -> Path:
    """Stylizes the sample photo and returns the path of the result."""
    path = WORK_DIR / f"{style}-{preset}.png"
    command = f"vidstyle sample_media/photo.jpg sample_media/styles/{style}.jpg --size 512"
    run([*shlex.split(command), "--preset", preset], path)
    return path


def run(command: Sequence[str], output: Path) -> None:
    """Runs a documented command, overriding its output path."""
    print(shlex.join(command), flush=True)
    arguments = [*command[1:], "--output", str(output), "--overwrite"]
    subprocess.run([sys.executable, "-m", "vidstyle", *arguments], cwd=ROOT, check=True)


def main() -> None:
    """Regenerates the named images, or all of them."""
    names = sys.argv[1:]
    WORK_DIR.mkdir(exist_ok=True)
    if not names or "styles" in names:
        write_sheet("styles", [stylize_sample(style, "balanced") for style in STYLES])
    if not names or "presets" in names:
        photo = ROOT / "sample_media" / "photo.jpg"
        write_sheet(
            "presets", [photo, *(stylize_sample("starry-night", preset) for preset in PRESETS)]
        )
    for name, commands in GALLERY_ENTRY.findall((ROOT / "docs" / "gallery.md").read_text("utf-8")):
        if not names or name in names:
            render_video(name, commands)


if __name__ == "__main__":
    main()
