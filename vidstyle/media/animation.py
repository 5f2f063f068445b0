"""Writes animated GIF, WebP and PNG files, which store only what changes from frame to frame."""

from __future__ import annotations

from collections.abc import Iterable
from fractions import Fraction
from itertools import pairwise
from pathlib import Path

import av
from av.filter import Graph
from PIL import Image

from vidstyle.media.images import atomic_write, stack_alpha
from vidstyle.types import Frame, ImageUint8, MediaInfo, to_uint8

_TICK_SECONDS = Fraction(1, 100)
"""Unit of the delays between the frames of a GIF, which the other formats share here."""
_MIN_DELAY_TICKS = 2
"""Shortest delay between two frames. Browsers slow down frames that are shorter."""


def write_animation(path: Path, frames: Iterable[Frame], info: MediaInfo) -> None:
    """Writes a looping GIF, WebP or APNG. Above 50 frames per second, frames are dropped.

    Args:
        info: the properties of the source, with `has_alpha` set if any frame has alpha.

    Raises:
        MediaError: the file cannot be written.
    """
    images = []
    ticks: list[int] = []
    for frame in frames:
        tick = round((frame.time - info.start) / _TICK_SECONDS)
        if not ticks or tick >= ticks[-1] + _MIN_DELAY_TICKS:
            images.append(to_uint8(stack_alpha(frame)))
            ticks.append(tick)
    ticks.append(max(round(info.duration / _TICK_SECONDS), ticks[-1] + _MIN_DELAY_TICKS))
    with atomic_write(path) as temporary:
        if path.suffix.lower() == ".gif":
            _write_gif(temporary, images, ticks, info.has_alpha)
            return
        first, *others = map(Image.fromarray, images)
        first.save(
            temporary,
            save_all=True,
            append_images=others,
            duration=[10 * (stop - start) for start, stop in pairwise(ticks)],
            loop=0,
            quality=90,
            kmax=int(info.has_alpha),  # WebP loses transparency unless every frame is a keyframe
        )


def _write_gif(path: Path, images: list[ImageUint8], ticks: list[int], has_alpha: bool) -> None:
    """Writes a GIF with one palette and without dithering, so that still pixels stay still.

    Args:
        images: the frames, each (H, W, 3 or 4).
        ticks: the start of each frame, followed by the end of the last frame, in `_TICK_SECONDS`.
    """
    height, width = images[0].shape[:2]
    graph = Graph()
    source = graph.add_buffer(None, width, height, av.VideoFormat("rgba"), None, _TICK_SECONDS)
    split, generator = graph.add("split"), graph.add("palettegen")
    mapper = graph.add("paletteuse", "dither=none")
    graph.link_nodes(source, split, mapper, graph.add("buffersink"))
    split.link_to(generator, output_idx=1)
    generator.link_to(mapper, input_idx=1)
    graph.configure()
    for image, tick in zip(images, ticks, strict=False):
        rgba = Image.fromarray(image).convert("RGBA")
        if has_alpha and image[..., 3:].all():
            rgba.putpixel((0, 0), 0)  # or the encoder would not clear the canvas after this frame
        frame = av.VideoFrame.from_bytes(rgba.tobytes(), width, height)
        frame.pts = tick
        graph.push(frame)
    graph.push(None)
    options = {"final_delay": str(ticks[-1] - ticks[-2])}
    with av.open(f"file:{path}", "w", format="gif", container_options=options) as container:
        stream = container.add_stream("gif", width=width, height=height, time_base=_TICK_SECONDS)
        stream.pix_fmt = "pal8"
        for _ in images:
            container.mux(stream.encode(graph.vpull()))
        container.mux(stream.encode(None))
