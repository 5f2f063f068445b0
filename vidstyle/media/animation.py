"""Writes animated GIF, WebP and PNG files, which store only what changes from frame to frame."""

from __future__ import annotations

from collections.abc import Iterable
from fractions import Fraction
from itertools import pairwise
from pathlib import Path
from typing import Any

import av
from av.filter import Graph
from PIL import Image

from vidstyle.media.images import atomic_write, stack_alpha
from vidstyle.types import Frame, MediaInfo, to_uint8

_TICK_SECONDS = Fraction(1, 100)
"""Unit of the delays between the frames of a GIF, which the other formats share here."""
_TRANSPARENT_INDEX = 255
"""The entry that FFmpeg reserves in a palette for transparent pixels."""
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
            images.append(Image.fromarray(to_uint8(stack_alpha(frame))))
            ticks.append(tick)
    ticks.append(max(round(info.duration / _TICK_SECONDS), ticks[-1] + _MIN_DELAY_TICKS))
    # With transparency, no frame may build on the frame before, which would show through.
    options: dict[str, Any] = {"quality": 90, "kmax": int(info.has_alpha)}
    if path.suffix.lower() == ".gif":
        images = _quantize(images)
        options = {"transparency": _TRANSPARENT_INDEX, "disposal": 2 if info.has_alpha else 1}
        options["optimize"] = not info.has_alpha
    durations_ms = [10 * (stop - start) for start, stop in pairwise(ticks)]
    with atomic_write(path) as temporary:
        first, *others = images
        first.save(
            temporary, save_all=True, append_images=others, duration=durations_ms, loop=0, **options
        )


def _quantize(images: list[Image.Image]) -> list[Image.Image]:
    """Maps frames to one palette, without dithering, so that still pixels stay still."""
    graph = Graph()
    width, height = images[0].size
    source = graph.add_buffer(None, width, height, av.VideoFormat("rgba"), None, _TICK_SECONDS)
    split, generator = graph.add("split"), graph.add("palettegen")
    mapper = graph.add("paletteuse", "dither=none")
    graph.link_nodes(source, split, mapper, graph.add("buffersink"))
    split.link_to(generator, output_idx=1)
    generator.link_to(mapper, input_idx=1)
    graph.configure()
    for index, image in enumerate(images):
        frame = av.VideoFrame.from_bytes(image.convert("RGBA").tobytes(), width, height)
        frame.pts = index
        graph.push(frame)
    graph.push(None)
    quantized = []
    for _ in images:
        indices, argb_palette = graph.vpull().to_ndarray()
        quantized.append(Image.fromarray(indices))
        quantized[-1].putpalette(argb_palette[:, 1:].tobytes())
    return quantized
