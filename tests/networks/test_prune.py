"""Tests for the pruned network."""

from unittest.mock import patch

import numpy as np
import pytest
import torch

from benchmarks.styles import SAMPLES
from benchmarks.video import read_clip
from tests.costs import count_multiplications, measure_cost
from tests.nst.helpers import NOBODY, transfer_colors
from tests.pipeline.helpers import fast_settings, stylize_still
from vidstyle import Stylizer
from vidstyle.color.transfer import ShotColors
from vidstyle.config.settings import Settings
from vidstyle.engine import Engine
from vidstyle.media.images.files import read_style
from vidstyle.nst.image_stylizer import ImageStylizer
from vidstyle.nst.inputs import WarmStart
from vidstyle.nst.losses import gram, gram_loss
from vidstyle.nst.schedule import plan_frame, plan_image, plan_keyframe
from vidstyle.nst.style_bank import StyleBank
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.resize import resize
from vidstyle.ops.style_blend import StyleBlend
from vidstyle.pipeline.preview.previews import preview_settings
from vidstyle.synthesis.strokes import measure_flatness

STYLE = to_tensor(resize(read_style(SAMPLES / "styles" / "starry-night.jpg"), (64, 80)))
PHOTO = to_tensor(resize(read_style(SAMPLES / "photo.jpg"), (48, 72)))
BLEND = StyleBlend((1.0,))


def make_engine(network, style, settings):
    colors = ShotColors([style], settings, PHOTO)
    return ImageStylizer(StyleBank([style], settings, network), settings, colors)


@pytest.mark.slow
def test_pruned_channels_follow_those_of_the_full_network(network):
    """The photo is not among the calibration images. Its median correlation is 0.69."""
    pruned = StyleBank([STYLE], Settings(), network).get_network("quarter")
    assert (
        count_multiplications(pruned, ["relu3_1"])
        < count_multiplications(network, ["relu3_1"]) / 12
    )
    narrow, wide = (one(PHOTO, ["relu3_1"])["relu3_1"][0].flatten(1) for one in (pruned, network))
    assert len(narrow) == len(wide) // 4
    correlations = torch.corrcoef(torch.cat([narrow, wide]))[: len(narrow), len(narrow) :]
    assert correlations.nan_to_num().amax(dim=1).median() > 0.65


@pytest.mark.slow
@pytest.mark.parametrize(
    "style",
    [torch.zeros(1, 3, 32, 32), STYLE[..., :2, :1], STYLE[:, :1].repeat(1, 3, 1, 1)],
    ids=["flat", "tiny", "gray"],
)
def test_draft_is_finite_for_any_style(network, style):
    result = make_engine(network, style, Settings.load("draft")).stylize(PHOTO, BLEND)
    assert result.isfinite().all()


def test_pruned_network_has_the_deep_layers_of_a_reconstruction(network):
    settings = Settings.load("draft", style_weight=0, init="noise", iterations=1)
    assert make_engine(network, STYLE, settings).stylize(PHOTO, BLEND).isfinite().all()


@pytest.mark.slow
def test_subtle_draft_leaves_no_specks_on_a_face():
    dog = resize(next(read_clip(SAMPLES / "clip.mp4")), (135, 201))
    style = resize(read_style(SAMPLES / "styles" / "starry-night.jpg"), (180, 240))
    change = Stylizer(style, preset="draft", style_weight=0.1)(dog) - dog.astype(int)
    assert np.diff(change[55:85, 65:100], axis=1).std() < 15  # 33 with specks


@pytest.mark.slow
def test_preview_predicts_colors_and_layout_at_a_fraction_of_the_cost(network):
    stylizers = [make_engine(network, STYLE, s) for s in (Settings(), preview_settings(Settings()))]
    images, costs = zip(
        *(measure_cost(one.stylize, PHOTO, BLEND) for one in stylizers), strict=True
    )
    final, preview = (resize(image, (6, 9)) for image in images)
    assert (final - preview).abs().mean() < 0.04
    assert costs[1] < costs[0] / 2


@pytest.mark.slow
def test_default_prunes_later_keyframes_more_than_first_frames(network):
    ones = torch.ones_like(PHOTO[:, :1])
    costs = []
    for width in ("full", "auto"):
        optimize = {"network_width": width, "iterations": 1, "keyframe_iterations": 1}
        settings = Settings.load(**optimize, working_size=72)
        engine = make_engine(network, STYLE, settings)
        first, first_cost = measure_cost(engine.stylize, PHOTO, BLEND)
        schedule = plan_keyframe(settings, (48, 72))
        start = WarmStart(first, ones, ones)
        _, cost = measure_cost(engine.stylize_warm_start, schedule, PHOTO, start, BLEND, NOBODY)
        costs.append((first_cost, cost))
    first_ratio, later_ratio = np.divide(costs[1], costs[0])
    assert 0.25 <= first_ratio < 0.3
    assert later_ratio < 0.2


@pytest.mark.parametrize("preset", ["gatys", "ruder", "reconstruction", "texture", "fine"])
def test_preset_uses_the_full_network_even_in_a_preview(preset):
    assert preview_settings(Settings.load(preset)).network_width == "full"


@pytest.mark.parametrize(
    ("plan", "keywords", "expected"),
    [
        (plan_image, {}, "full half half half"),
        (plan_image, {"motifs": True}, "full half half half"),
        (plan_image, {"network_width": "full"}, "full full full full"),
        (plan_image, {"network_width": "pruned"}, "quarter quarter quarter quarter"),
        (plan_keyframe, {}, "full half half quarter half"),
        (plan_keyframe, {"network_width": "full"}, "full full full full full"),
    ],
)
def test_schedule_names_the_width_of_each_pyramid_level(plan, keywords, expected):
    """A keyframe's last width is for people."""
    schedule = plan(Settings.load(**keywords), (360, 640))
    levels = filter(None, [*schedule.coarse, *schedule.fine, schedule.fine[-1].people_level])
    assert [level.width for level in levels] == expected.split()


@pytest.mark.parametrize("interval", [1, 24])
def test_frames_are_optimized_on_the_quarter_network(interval):
    assert plan_frame(Settings.load(keyframe_interval=interval), (360, 640)).width == "quarter"


@pytest.mark.slow
def test_half_network_has_the_style_gradient_of_the_full_network_also_in_flat_regions(network):
    """The strength in flat regions is 0.84 of the full network's, and 0.51 without weights."""
    style = to_tensor(resize(read_style(SAMPLES / "styles" / "auvers.jpg"), (200, 256)))
    photo = to_tensor(resize(read_style(SAMPLES / "photo.jpg"), (150, 224)))
    photo = transfer_colors(style, photo).requires_grad_()  # as the optimiser gets the photo
    layers = "relu1_1", "relu2_1", "relu3_1"

    def find_gradient(vgg):
        features, targets = vgg(photo, layers), vgg(style, layers)
        loss = sum(gram_loss(gram(features[name]), gram(targets[name])) for name in layers)
        (gradient,) = torch.autograd.grad(loss, photo)
        return gradient / gradient.norm()

    half = StyleBank([style], Settings(), network).get_network("half")
    pruned, full = find_gradient(half), find_gradient(network)
    is_flat = measure_flatness(photo.detach(), 4) > 0.95
    assert (pruned * full).sum() > 0.6
    assert (pruned * is_flat).norm() > 0.7 * (full * is_flat).norm()


def test_second_width_needs_no_further_pass_of_the_full_network(network):
    bank = StyleBank([STYLE.flip(3)], fast_settings(), network)
    bank.get_network("half")
    with patch.object(network.relu1_1, "forward", side_effect=AssertionError):
        assert bank.get_network("quarter").width == "quarter"


@pytest.mark.slow
def test_still_image_leaves_no_calibration_in_memory():
    engine = Engine([to_array(STYLE)], fast_settings(working_size=72))
    stylize_still(engine, to_array(PHOTO))
    assert engine._style_bank._networks.keys() == {"full", "half"}
    assert not engine._style_bank._traces
