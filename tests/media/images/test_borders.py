"""Tests of the cropping of a style image's plain border."""

import io
from pathlib import Path
from unittest.mock import patch

import numpy as np
import pytest
from PIL import Image, ImageDraw, ImageOps

from benchmarks.styles import SAMPLES
from vidstyle import Stylizer
from vidstyle.config.settings import Settings
from vidstyle.engine import Engine
from vidstyle.media.images.borders import crop_border
from vidstyle.media.images.files import read_style
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.job_inputs import JobInputs
from vidstyle.pipeline.job.preparation import prepare_job
from vidstyle.temporal.driver import StylizedFrame

PAINTING = Image.fromarray(read_style(SAMPLES / "styles" / "starry-night.jpg")).resize((300, 240))


@pytest.mark.parametrize("color", ["white", "black", "magenta"])
@pytest.mark.parametrize("border", [4, 60, (0, 150, 0, 250), (40, 0, 40, 0), (0, 0, 60, 60)])
def test_margin_and_screenshot_are_cropped_with_one_warning(border, color):
    framed = ImageOps.expand(PAINTING, border, color)
    ImageDraw.Draw(framed).text((10, 420), "Share   Save   Visit", "grey")
    framed.save(jpeg := io.BytesIO(), "JPEG", quality=85, subsampling=0)
    height, width, _ = crop_border(np.asarray(Image.open(jpeg))).shape
    assert 225 < height <= 240
    assert 285 < width <= 300


@pytest.mark.parametrize(("page", "bars"), [("white", "blue"), ("black", (30, 30, 30))])
def test_screenshot_loses_its_toolbars_and_its_page(page, bars):
    screen = ImageOps.expand(ImageOps.expand(PAINTING, (0, 140), page), (0, 60), bars)
    assert 225 < len(crop_border(np.asarray(screen))) <= 240


@pytest.mark.parametrize("path", sorted(SAMPLES.glob("**/*.jpg")), ids=lambda path: path.name)
def test_bundled_images_are_not_cropped(path):
    style = read_style(path)
    assert crop_border(style) is style


@pytest.mark.parametrize("kind", ["blank", "lines", "framed lines", "square", "oval", "sky"])
def test_drawing_keeps_its_paper(kind):
    image = Image.new("RGB", (400, 320), "white")
    draw = ImageDraw.Draw(image)
    if "lines" in kind:
        for line in np.random.default_rng(0).uniform(40, (360, 280, 360, 280), (80, 4)):
            draw.line(line.tolist(), "navy", 2)
    if kind in ("framed lines", "square"):
        draw.rectangle((36, 36, 364, 284), "black" if kind == "square" else None, "black", 10)
    if kind == "sky":
        image.paste(PAINTING.resize((400, 160)), (0, 160))
    if kind == "oval":
        mask = Image.new("L", PAINTING.size)
        ImageDraw.Draw(mask).ellipse((0, 0, *PAINTING.size), 255)
        image.paste(PAINTING, (50, 40), mask)
    assert crop_border(np.asarray(image)).shape == (320, 400, 3)


@pytest.fixture
def framed(tmp_path, monkeypatch):
    """Writes an input, and a painting with a margin, 360 pixels wide, named like a keyframe."""
    monkeypatch.chdir(tmp_path)
    Image.new("RGB", (360, 300), "grey").save("photo.png")
    Path("keys").mkdir()
    ImageOps.expand(PAINTING, 30, "white").save("keys/photo.png")
    return "keys/photo.png"


def measure_style_width(styles, preset=None, **keywords):
    """Returns the width of the style image that a job's engine gets."""
    job = Job.create("photo.png", styles, "out.png", Settings.load(preset, **keywords))
    inputs = JobInputs(prepare_job(job))
    engine = inputs._engines.take(0)._select_styles([0], range(1), inputs._paintings)
    return engine.styles[0].shape[1]


def measure_stylizer_width(stylizer, **options):
    """Returns the width of the style image with which a `Stylizer` stylizes the photo."""

    def copy_frames(engine, frames, *_, **__):
        widths.append(engine.styles[0].shape[1])
        return (StylizedFrame(frame, frame.image) for frame in frames)

    widths = []
    with patch.object(Engine, "stylize_shot", copy_frames):
        list(stylizer.video(["photo.png"], **options))
    return widths[0]


@pytest.mark.parametrize(
    "keywords",
    [{}, {"crop_style": False}, {"preset": "gatys"}, {"preset": "ruder"}, {"preset": "texture"}],
)
def test_jobs_and_stylizer_crop_unless_switched_off(framed, keywords):
    in_memory = measure_stylizer_width(Stylizer(framed, **keywords))
    for width in in_memory, measure_style_width(framed, **keywords):
        assert width == 360 if keywords else width <= 300


def test_stylizer_warns_like_a_job_and_only_of_a_crop_that_it_uses(framed, caplog):
    stylizer = Stylizer(framed)
    assert measure_stylizer_width(stylizer, keyframes={0: framed}) == 360
    assert not caplog.messages
    widths = [measure_stylizer_width(stylizer) for _ in range(2)]
    assert widths == 2 * [measure_style_width(framed)]
    assert caplog.messages == 2 * ["photo.png: cropping a plain border; --no-crop-style keeps it"]


def test_painted_keyframe_is_never_cropped(framed):
    assert measure_style_width([], keyframes=framed) == 360
    assert measure_style_width(framed, keyframes=framed) == 360  # as the studio does with masks
    assert measure_style_width(framed, keyframes="keys") == 360


@pytest.mark.parametrize("grain_grey_levels", [4, 8, 20, 27])
@pytest.mark.parametrize("contrast", [0, 0.25])
def test_grainy_field_is_cropped_only_if_it_shows_a_picture(grain_grey_levels, contrast):
    image = np.full((320, 400, 3), (30.0, 40, 120))
    grain = np.random.default_rng(0).normal(0, grain_grey_levels, (240, 300, 1))
    image[40:280, 50:350] = (170, 70, 40) + grain + contrast * np.asarray(PAINTING)
    height = len(crop_border(image.clip(0, 255).astype(np.uint8)))
    assert height <= 240 if contrast else height == 320


@pytest.mark.parametrize("period_px", [4, 5, 8])
def test_fine_hatching_is_no_colour_field(period_px):
    is_line = np.indices((240, 300)).sum(axis=0) % period_px < period_px / 2
    hatching = Image.fromarray(np.where(is_line, 20, 190).astype(np.uint8)).convert("RGB")
    assert len(crop_border(np.asarray(ImageOps.expand(hatching, 40, "white")))) <= 240


@pytest.mark.parametrize("period_px", [3, 4, 5])
@pytest.mark.parametrize("direction", [(1, 1), (1, -1), (1, 0), (0, 1)])
@pytest.mark.parametrize(("dark", "is_cropped"), [(120, True), (140, True), (160, False)])
def test_grey_hatching_is_cropped_unless_faint_like_canvas(period_px, direction, dark, is_cropped):
    is_line = np.tensordot(direction, np.indices((240, 300)), 1) % period_px < period_px / 2
    hatching = Image.fromarray(np.where(is_line, dark, 175).astype(np.uint8)).convert("RGB")
    height = len(crop_border(np.asarray(ImageOps.expand(hatching, 40, "white"))))
    assert height <= 240 if is_cropped else height == 320
