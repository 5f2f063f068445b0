"""Small shots, and a fast engine that stylizes them."""

from collections.abc import Callable, Iterable
from fractions import Fraction
from functools import partial
from typing import Any
from unittest.mock import patch

import numpy as np

from tests.pipeline.helpers import fast_settings
from vidstyle.engine import Engine
from vidstyle.shots.scan import scan_uncut
from vidstyle.temporal.driver import EndKeyframe, SegmentBounds, StylizedFrame
from vidstyle.types import Frame, ImageArray

SIZE = 64, 96
RED = 250, 10, 10
NO_SUBJECTS = {"saliency": False, "preserve_skin": 0}
"""Saves the search for people, captions and salient objects."""
SHALLOW = {
    "style_layers": ["relu1_1", "relu2_1", "relu3_1"],
    "content_layers": ["relu2_1", "relu3_1"],
}
"""The default layers without the deepest, which take most of the time to prune and to run."""


def random_blocks(seed: int, size: tuple[int, int] = SIZE, block_size: int = 8) -> Any:
    """Returns randomly coloured squares, (H, W, 3) uint8."""
    height, width = size
    small = (height // block_size + 1, width // block_size + 1, 3)
    colors = (255 * np.random.default_rng(seed).random(small)).astype(np.uint8)
    return np.kron(colors, np.ones((block_size, block_size, 1), np.uint8))[:height, :width]


STYLE = random_blocks(1, block_size=4)
PANORAMA = random_blocks(0, (64, 160), 4)


def to_frames(images: list[Any]) -> list[Frame]:
    return [
        Frame(index, Fraction(index, 24), np.ascontiguousarray(image))
        for index, image in enumerate(images)
    ]


def panning(count: int, speed: int = 2) -> list[Frame]:
    """Returns a pan to the right by `speed` pixels per frame."""
    return to_frames([PANORAMA[:, speed * index : speed * index + 96] for index in range(count)])


def make_engine(*styles: ImageArray, **keywords: object) -> Engine:
    """Returns a fast engine: few steps and shallow layers."""
    # The engine's tests measure the images, and their thresholds were chosen with these values.
    overrides = {"iterations": 3, "keyframe_iterations": 2, "content_layers": ["relu2_1"]}
    return Engine(styles or [STYLE], fast_settings(**overrides | keywords))


def make_plain_engine(*styles: ImageArray, **keywords: object) -> Engine:
    """Returns a fast engine that treats all parts of a frame as scenery."""
    return make_engine(*styles, **NO_SUBJECTS | keywords)


def make_bare_engine(*styles: ImageArray, **keywords: object) -> Engine:
    """Returns the fastest engine, for tests that do not measure strokes."""
    steps = {"iterations": 1, "keyframe_iterations": 1, "frame_iterations": 0}
    return make_plain_engine(*styles, **steps | {"patches": False} | keywords)


def analyze_frames(engine: Engine, frames: list[Frame], read: Callable[..., Any]) -> list[Any]:
    """Returns what `read` takes from the analysis of each frame. Nothing is stylized."""
    values: list[Any] = []

    def record(intervals, *_):
        for interval in intervals:
            values.extend(map(read, interval.frames))
        yield from ()

    with patch("vidstyle.temporal.driver._add_keyframes", record):
        assert not [*engine.stylize_shot(frames)]
    return values


def stack_images(results: Iterable[StylizedFrame]) -> Any:
    return np.stack([result.image for result in results]).astype(int)


def stylize_loop(engine: Engine, frames: list[Frame], **options: Any) -> list[StylizedFrame]:
    """Stylizes a shot that blends into its first frame, as a job with `loop` does."""
    end = EndKeyframe(frames[0], lambda: first.image, scan_uncut(frames, engine.settings))
    results = engine.stylize_shot(frames, bounds=SegmentBounds(end=end), **options)
    first: StylizedFrame = next(results)
    return [first, *results]


def set_flag(request, backend, name, value):
    """Sets a flag of torch for one test. `monkeypatch` would try to delete the flag afterwards."""
    request.addfinalizer(partial(setattr, backend, name, getattr(backend, name)))
    setattr(backend, name, value)


def changing_square(side: int) -> list[np.ndarray]:
    images = [random_blocks(0, (96, 128), 16) for _ in range(4)]
    for index, image in enumerate(images):
        image[:side, :side] = random_blocks(index + 1, (side, side))
    return images


def dissolve(first, second, weights):
    return to_frames([((1 - w) * first + w * second).astype(np.uint8) for w in weights])
