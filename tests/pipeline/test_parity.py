"""Runs a table of jobs through `stylize` and through `Stylizer`, which must give equal pixels."""

from contextlib import closing

import numpy as np
import pytest
from PIL import Image

from tests.pipeline.helpers import CHEAP_KEYWORDS, FAST_KEYWORDS, read_stack, write_png
from tests.scenes import procedural_image
from vidstyle import Stylizer, stylize

SIZE = 32, 48
FRAMES = [np.roll(procedural_image(*SIZE, seed=t // 2), t, axis=1) for t in range(4)]
"""Two shots of two frames each."""
STYLES = [procedural_image(*SIZE, seed=seed) for seed in (5, 6)]
LEFT = np.tile(np.uint8([255, 0]).repeat(24), (32, 1))
PAINTINGS = {0: 255 - FRAMES[0], 3: 255 - FRAMES[3]}
LAYER = {3: np.dstack([PAINTINGS[3], LEFT])}
"""A transparent painting of the second shot, from which the first shot takes its style."""
PAPER = {"model": "vgg16", "iterations": 2}
JOBS = {
    "reconstruction": ([], {}, [], {"preset": "reconstruction", "temporal_weight": 0, **PAPER}),
    "style": (STYLES[:1], {}, [], {}),
    "blend": (STYLES, {}, [], {"style_blend": [1, 3]}),
    "two styles and a mask": (STYLES, {}, [LEFT], {}),
    "style and a painting": (STYLES[:1], {3: PAINTINGS[3]}, [], {}),
    "paintings": ([], PAINTINGS, [], {}),
    "transparent painting": ([], LAYER, [], {}),
    "blended paintings": ([], {0: PAINTINGS[0], **LAYER}, [], {"style_blend": [1, 3]}),
    "one painting and a mask": ([], {0: PAINTINGS[0]}, [LEFT], {}),
    "two paintings and a mask": ([], PAINTINGS, [LEFT], {}),
    "a mask, and a painting past the end": ([], {0: PAINTINGS[0], 4: PAINTINGS[3]}, [LEFT], {}),
    "two paintings and two masks": ([], PAINTINGS, [LEFT, ~LEFT], {}),
}
"""Name → the styles, the paintings, the masks and further keywords."""
WITH_DEFAULT_METHOD = "reconstruction", "style", "transparent painting"


@pytest.mark.slow
@pytest.mark.parametrize("name", JOBS)
def test_both_interfaces_give_the_same_frames(name, tmp_path):
    def save(directory, images):
        (tmp_path / directory).mkdir()
        files = {tmp_path / directory / f"{key}.png": image for key, image in images}
        for file, image in files.items():
            Image.fromarray(image).save(file)  # `write_png` takes no alpha
        return [*files]

    styles, paintings, masks, keywords = JOBS[name]
    method = FAST_KEYWORDS if name in WITH_DEFAULT_METHOD else CHEAP_KEYWORDS
    keywords = method | {"cuts": ["2f"]} | keywords
    save("frames", enumerate([*FRAMES, FRAMES[-1]]))
    files = {
        "keyframes": save("paintings", paintings.items()),
        "mask": save("masks", enumerate(masks)),
    }
    style_files = save("styles", enumerate(styles))
    output = stylize(
        tmp_path / "frames", style_files, tmp_path / "out", end="4f", **files, **keywords
    )
    stylizer = Stylizer(styles, **keywords)
    in_memory = stylizer.video(FRAMES, keyframes=paintings, mask=[mask > 0 for mask in masks])
    np.testing.assert_array_equal([*in_memory], read_stack(output))


def test_both_interfaces_take_the_input_as_the_style_of_a_texture(tmp_path):
    file = write_png(tmp_path / "in.png", FRAMES[0])
    output = stylize(file, [], tmp_path / "out.png", preset="texture", **PAPER)
    in_memory = Stylizer([], preset="texture", **PAPER)(FRAMES[0])
    np.testing.assert_array_equal([in_memory], read_stack(output))


def test_caller_may_change_the_paintings_after_the_call():
    paintings = {0: PAINTINGS[0].copy()}
    results = Stylizer([], **CHEAP_KEYWORDS).video(FRAMES[:1], keyframes=paintings)
    paintings.pop(0)[:] = 0
    np.testing.assert_array_equal(next(results), PAINTINGS[0])


@pytest.mark.parametrize("styles", [[], STYLES[:1]], ids=["no style", "style"])
def test_endless_source_does_not_wait_for_a_transparent_painting(styles):
    def film():
        yield from [FRAMES[0]] * 200
        pytest.fail("too many frames were read")

    stylizer = Stylizer(styles, **CHEAP_KEYWORDS, follow_light=False)
    with closing(stylizer.video(film(), keyframes={10**6: LAYER[3]})) as results:
        next(results)
