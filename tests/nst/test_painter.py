"""What can be relied on when a picture is painted."""

import numpy as np
import pytest
import torch
from PIL import Image, ImageDraw, ImageFont

from benchmarks.looks import SAMPLES, contrast_over_style
from vidstyle import Stylizer
from vidstyle.errors import UsageError
from vidstyle.imaging import resize, to_tensor
from vidstyle.media.images import read_style, resize_picture
from vidstyle.nst.losses import STYLE_LOSSES, gram, nearest, relative_error
from vidstyle.nst.optimizers import OPTIMIZERS
from vidstyle.nst.painter import Painter, resolve_device
from vidstyle.nst.saliency import saliency
from vidstyle.nst.target import Blend, Effort, Parts
from vidstyle.nst.tiles import boxes, soft_edge
from vidstyle.nst.tone import Tone
from vidstyle.settings import Settings


def picture(seed, size=(32, 48), smooth=8):
    """Smooth noise."""
    generator = torch.Generator().manual_seed(seed)
    noise = torch.rand((1, 3, size[0] // smooth, size[1] // smooth), generator=generator)
    return torch.nn.functional.interpolate(noise, size, mode="bicubic").clamp(0, 1)


SOURCE = picture(0)
STYLE = picture(1, (48, 64), smooth=4)
OTHER = picture(2, (48, 64), smooth=16)
WHOLE = Blend((1.0,))


def painter(*styles, **sections):
    few = {"optimize": {"first_iterations": 4}}
    ready = Painter(styles, Settings.from_mapping(few, sections))
    ready.start_shot(SOURCE)
    return ready


def difference(network, image, other, layer):
    """How far apart the activations of two pictures are."""
    return float(relative_error(network(image, [layer])[layer], network(other, [layer])[layer]))


def style_error(network, image, style):
    ours, theirs = (gram(network(one, ["relu3_1"])["relu3_1"]) for one in (image, style))
    return float(relative_error(ours, theirs))


@pytest.fixture(scope="module")
def paintings():
    """One for each style loss."""
    return {
        loss: painter(STYLE, style={"loss": loss}, content={"weight": 0.1}).paint(SOURCE, WHOLE)
        for loss in STYLE_LOSSES
    }


def test_every_style_loss_brings_a_picture_nearer_to_the_style(paintings, network):
    before = style_error(network, SOURCE, STYLE)
    for loss, painted in paintings.items():
        assert painted.shape == SOURCE.shape
        assert painted.min() >= 0
        assert painted.max() <= 1
        assert style_error(network, painted, STYLE) < 0.95 * before, loss


def test_by_default_every_place_looks_like_a_place_of_the_style(network):
    everywhere = torch.ones_like(SOURCE[:, :1])
    parts = Parts(new=everywhere, dropped=everywhere, moving=0 * everywhere)
    without_patches = Effort(4, 2, is_bold=False)
    known = network(STYLE, ["relu3_1"])["relu3_1"]
    strange = {}
    for loss in ("nearest", "gram"):
        ready = painter(STYLE, style={"loss": loss}, content={"weight": 0.1})
        painted = ready.repaint(SOURCE, SOURCE, parts, WHOLE, without_patches)
        found = network(painted, ["relu3_1"])["relu3_1"]
        strange[loss] = float(relative_error(found, nearest(found, known)))
    assert strange["nearest"] < 0.95 * strange["gram"]


def test_what_moves_keeps_its_forms_among_bold_strokes():
    ready = painter(STYLE)
    everywhere = torch.ones_like(SOURCE[:, :1])
    toned = Tone(STYLE, SOURCE).toned(SOURCE)
    errors = []
    for moving in (everywhere, 0 * everywhere):
        parts = Parts(new=everywhere, dropped=everywhere, moving=moving)
        painted = ready.repaint(SOURCE, SOURCE, parts, WHOLE, ready.bold)
        errors.append((painted - toned).abs().mean())
    assert errors[0] < 0.9 * errors[1]


def test_quick_paint_has_only_the_colours_of_the_style():
    ready = painter(STYLE.mean(dim=1, keepdim=True).expand(-1, 3, -1, -1))
    everywhere = torch.ones_like(SOURCE[:, :1])
    parts = Parts(new=everywhere, dropped=everywhere, moving=0 * everywhere)
    painted = ready.repaint(SOURCE, SOURCE, parts, WHOLE, ready.quick)
    assert painted.std(dim=1).max() < 0.005


def test_a_high_content_weight_keeps_the_source(paintings, network):
    faithful = painter(STYLE, content={"weight": 10}).paint(SOURCE, WHOLE)
    kept = difference(network, faithful, SOURCE, "relu4_2")
    assert kept < difference(network, paintings["nearest"], SOURCE, "relu4_2")


def test_weights_and_masks_choose_between_styles(network):
    both = painter(STYLE, OTHER)
    first = both.paint(SOURCE, Blend((0.9, 0.1)))
    second = both.paint(SOURCE, Blend((0.1, 0.9)))
    assert style_error(network, first, STYLE) < style_error(network, second, STYLE)
    left = torch.zeros(1, 1, 32, 48)
    left[..., :24] = 1
    masked = both.paint(SOURCE, Blend((0.5, 0.5), torch.cat([left, 1 - left])))
    errors = [style_error(network, half, STYLE) for half in masked.split(24, dim=3)]
    assert errors[0] < errors[1]


def test_the_order_of_two_styles_does_not_matter():
    halves = Blend((0.5, 0.5))
    one = painter(STYLE, OTHER).paint(SOURCE, halves)
    other = painter(OTHER, STYLE).paint(SOURCE, halves)
    assert (one - other).abs().mean() < 0.02


def test_a_linocut_gets_the_contrast_of_ink_and_paper():
    photo = resize_picture(read_style(SAMPLES / "photo.jpg"), (96, 144))
    linocut = read_style(SAMPLES / "styles" / "linocut.jpg")
    painted = Stylizer(linocut, Settings.preset("draft")).image(photo)
    assert contrast_over_style(painted, linocut).min() > 0.7


def test_a_part_of_a_frame_is_painted_like_the_places_of_the_style_with_its_colours():
    """The whole frame takes all places alike, though the style has less light than it."""
    style = torch.full((1, 3, 32, 32), 0.2)
    style[..., :8, :] = 0.8
    frame = torch.linspace(1, 0, 32).view(32, 1).expand(1, 3, 32, 32)
    tone = Tone(style, frame)
    sky = torch.zeros(1, 1, 32, 32)
    sky[..., :4, :] = 1
    for region, light in ((sky, 1.0), (torch.ones_like(sky), 0.25)):
        weights = tone.style_weights(tone.toned(frame), region)
        assert weights[..., :8, :].sum() / weights.sum() == pytest.approx(light, abs=0.1)


def test_weak_details_get_more_contrast_and_strong_edges_no_rim():
    style = torch.linspace(0, 1, 160).expand(1, 3, 80, 160)
    frame = torch.linspace(0.6, 0.7, 80).view(80, 1).repeat(1, 3, 1, 160)
    frame[..., :60] -= 0.5
    frame[..., 120:123] -= 0.03
    tone = Tone(style, frame)
    plain = tone.for_comparing(frame)[0, 0, 40]
    toned = tone.toned(frame)[0, 0, 40]
    assert toned[100] - toned[121] > 1.5 * (plain[100] - plain[121])
    rim = toned[61:80].max() - toned[100]
    assert rim < 0.1 * (toned[100] - toned[30])


def test_a_frame_gets_near_the_few_colours_of_a_style():
    inks = torch.tensor([[0.1, 0.1, 0.3], [0.9, 0.3, 0.1], [0.9, 0.9, 0.8]])
    style = inks.T.repeat_interleave(16, dim=1)[None, :, None].expand(1, 3, 32, 48)
    tone = Tone(style, SOURCE)

    def distance(picture):
        return torch.cdist(picture[0].flatten(1).T, inks).amin(dim=1).mean()

    assert distance(tone.toned(SOURCE)) < 0.7 * distance(tone.for_comparing(SOURCE))


def test_a_narrow_strip_gets_valid_colours():
    strip = SOURCE[..., :1, :]
    square = STYLE[..., :32, :32]
    assert Tone(square, strip).toned(strip).isfinite().all()


def test_a_white_page_stays_light():
    page = torch.ones_like(SOURCE)
    page[..., 14:18, 6:42] = 0
    ready = painter(STYLE)
    ready.start_shot(page)
    assert ready.paint(page, WHOLE).mean() > STYLE.mean() + 0.15


def test_the_start_and_the_seed_change_the_painting():
    images = []
    for init, seed in (("content", 0), ("style", 0), ("noise", 0), ("noise", 1)):
        optimize = {"first_iterations": 1, "init": init}
        one = painter(STYLE, optimize=optimize, run={"seed": seed})
        images.append(one.paint(SOURCE, WHOLE))
    assert all((a - b).abs().mean() > 1e-3 for i, a in enumerate(images) for b in images[:i])


def test_a_picture_comes_back_from_noise_if_there_is_no_style(network):
    alone = painter(optimize={"init": "noise", "first_iterations": 30}, style={"weight": 0})
    assert difference(network, alone.paint(SOURCE, Blend(())), SOURCE, "relu3_1") < 0.5


@pytest.mark.parametrize("name", OPTIMIZERS)
def test_optimizers_find_the_minimum_of_a_quadratic(name):
    stretch = torch.tensor([1.0, 5.0, 20.0]).view(1, 3, 1, 1)
    target = torch.full((1, 3, 4, 4), 0.4)

    def objective(image):
        return float((stretch * (image - target).square()).sum()), 2 * stretch * (image - target)

    for blur in (0.5, 3.0):
        start = torch.zeros_like(target)
        found = OPTIMIZERS[name](objective, start, 60, lambda image: None, blur)
        assert (found - target).abs().max() < 0.02


def test_an_enlarged_painting_keeps_its_forms():
    source = picture(3, (144, 192), smooth=24)
    ready = painter(STYLE, run={"paint_size": 64})
    small, large = (ready.paint(one, WHOLE) for one in (resize(source, (48, 64)), source))
    assert large.shape[-2:] == (144, 192)
    forms = torch.stack([resize(one, (12, 16)).flatten() for one in (small, large)])
    assert torch.corrcoef(forms)[0, 1] > 0.95


def test_only_boxes_around_what_is_new_are_painted():
    mask = torch.zeros((1, 1, 100, 200))
    mask[..., 40:48, 32:56] = mask[..., 80:88, 144:160] = 0.1
    assert boxes(mask) == [(slice(24, 64), slice(16, 72)), (slice(64, 100), slice(128, 176))]
    corner = torch.zeros((1, 1, 200, 400))
    corner[..., :16, :] = corner[..., 384:] = 1
    areas = [
        (rows.stop - rows.start) * (columns.stop - columns.start) for rows, columns in boxes(corner)
    ]
    assert sum(areas) < 0.35 * 200 * 400


@pytest.mark.parametrize("size", [(40, 70), (512, 512), (513, 1300)])
def test_boxes_cover_a_large_picture_and_blend_without_a_seam(size):
    whole = torch.zeros(size)
    for rows, columns in boxes(torch.ones((1, 1, *size)), 100_000):
        assert (rows.stop - rows.start) * (columns.stop - columns.start) <= 100_000
        whole[rows, columns].lerp_(torch.ones(1), soft_edge((rows, columns), size))
    assert whole.min() == 1


def test_a_building_is_kept_more_closely_than_the_sky(network):
    photo = to_tensor(read_style(SAMPLES / "photo.jpg"))
    found = network(resize(photo, (160, 240)), ["relu5_4"])["relu5_4"]
    importance = resize(saliency(found, found.square().mean()), (160, 240))[0, 0]
    pagoda, sky = importance[20:120, 40:120], importance[:60, 150:]
    assert pagoda.mean() > 3 * sky.mean()


def test_an_unknown_device_is_explained():
    there = r"this machine has (cuda and |mps and )?cpu$"
    with pytest.raises(UsageError, match=rf"^run.device cud: cannot be used; {there}"):
        resolve_device("cud")


def test_a_subtitle_keeps_its_letters():
    photo = Image.open(SAMPLES / "photo.jpg").resize((160, 106))
    font = ImageFont.load_default(16)
    ImageDraw.Draw(photo).text(
        (20, 80), "Where are you?", "white", font, stroke_width=1, stroke_fill="black"
    )
    titled = np.array(photo)
    linocut = read_style(SAMPLES / "styles" / "linocut.jpg")
    painted = Stylizer([linocut], Settings()).image(titled)
    line = np.s_[82:98, 20:130]
    edges = [np.diff(one[line].mean(axis=2)).ravel() for one in (painted, titled)]
    assert np.corrcoef(edges)[0, 1] > 0.8
