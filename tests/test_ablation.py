"""Each loss must improve what it is meant to, compared with a run that lacks only that loss."""

from functools import cache
from itertools import islice

import numpy as np
import pytest

from benchmarks.metrics import measure
from benchmarks.styles import SAMPLES
from tests.helpers import NO_SUBJECTS, SHALLOW, stack_images, to_frames
from tests.nst.helpers import content_error
from vidstyle import Stylizer
from vidstyle.blocks import gram, gram_loss
from vidstyle.config.settings import Settings
from vidstyle.engine import Engine
from vidstyle.media.decoding.source import open_source
from vidstyle.media.images.files import read_style
from vidstyle.nst.objective import Objective
from vidstyle.nst.terms import TERMS
from vidstyle.ops.convert import to_tensor
from vidstyle.ops.resize import resize

SIZE = 48, 64
PHOTO = resize(read_style(SAMPLES / "photo.jpg"), (48, 96))
STYLE = resize(read_style(SAMPLES / "styles" / "starry-night.jpg"), SIZE)
FACE = resize(read_style(SAMPLES / "face.jpg"), SIZE)
TINTED = PHOTO[:, :64].copy()
TINTED[12:36, 16:48] = 0.6 * TINTED[12:36, 16:48] + 0.4 * FACE[12:36, 16:48]
CLIPS = {
    "tint": [PHOTO[:, :64], TINTED, PHOTO[:, :64]],
    "still": [resize(read_style(SAMPLES / "photo.jpg"), (64, 96))],
    "large": [resize(read_style(SAMPLES / "photo.jpg"), (106, 160))],
    "pan": [PHOTO[:, left : left + 64] for left in (0, 8)],
    "flicker": [PHOTO[:, :64], FACE, PHOTO[:, :64]],  # no keyframe shows the face
}
PRESETS = {
    "ruder": {"iterations": 10, "keyframe_iterations": 10, "model": "vgg16"},
    "balanced": NO_SUBJECTS,
}


@cache
def get_stylizer(preset, **keywords):
    return Stylizer(STYLE, preset=preset, cuts="none", **PRESETS[preset] | keywords)


@cache
def stylize(preset, clip, without, **keywords):
    """Returns up to two frames as tensors. The last of them lacks the loss `without`."""
    construct = Objective.__init__

    def construct_without(self, network, layers, terms, *options):
        kept = {key: terms[key] for key in terms if key != without}
        construct(self, network, layers, kept, *options)

    results = get_stylizer(preset, **keywords).video(CLIPS[clip])
    first = [] if len(CLIPS[clip]) == 1 else [next(results)]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Objective, "__init__", construct_without)
        return [to_tensor(image) for image in [*first, *results][:2]]


def style_error(network, image):
    layers = "relu1_1", "relu2_1"
    features, targets = network(image, layers), network(to_tensor(STYLE), layers)
    return sum(float(gram_loss(gram(features[name]), gram(targets[name]))) for name in layers)


@pytest.mark.slow
def test_content_loss_keeps_the_content(network):
    """A start from the content would keep most of the content even without the loss."""
    content = to_tensor(CLIPS["large"][0])
    results = (
        stylize("balanced", "large", without, init="noise", patches=False, saliency=True)
        for without in (None, "content")
    )
    whole, ablated = (content_error(network, frames[-1], content, "relu4_2") for frames in results)
    assert whole < 0.95 * ablated


@pytest.mark.slow
def test_strong_content_loss_keeps_the_content_in_the_published_method(network):
    """At the preset's own weight, the effect in ten steps is as small as rounding errors."""
    content = to_tensor(FACE)
    results = (stylize("ruder", "flicker", loss, content_weight=30) for loss in (None, "content"))
    whole, ablated = (content_error(network, frames[-1], content, "relu4_2") for frames in results)
    assert whole < 0.6 * ablated


@pytest.mark.slow
@pytest.mark.parametrize("clip", ["still", "flicker"])
@pytest.mark.parametrize("preset", ["balanced", "ruder"])
def test_style_loss_approaches_the_style(network, preset, clip):
    whole, ablated = (stylize(preset, clip, without)[-1] for without in (None, "style"))
    assert style_error(network, whole) < 0.9 * style_error(network, ablated)


@pytest.mark.slow
def test_temporal_loss_keeps_the_strokes_beside_new_pixels():
    """The default does not optimise these strokes; `test_long_takes.py` tests its temporal loss."""
    videos = (stylize("ruder", "pan", without) for without in (None, "temporal"))
    whole, ablated = ((last[..., 46:52] - first[..., 54:60]).abs().mean() for first, last in videos)
    assert whole < 0.85 * ablated


@pytest.mark.slow
def test_temporal_loss_lowers_the_warping_error_of_real_footage(monkeypatch):
    """Every step changes all pixels, so only this loss holds the strokes."""
    frames = [*islice(open_source(SAMPLES / "cockatoo.mp4").downscale(64).frames(), 6)]
    stylizer = Stylizer(STYLE, keyframe_interval=1, keyframe_iterations=6, **NO_SUBJECTS, **SHALLOW)
    errors = []
    for build_term in TERMS["temporal"], lambda tile: None:
        monkeypatch.setitem(TERMS, "temporal", build_term)
        stylized = stylizer.video(frame.rgb for frame in frames)
        errors.append(measure(frames, stylized).rms_errors[1])
    whole, ablated = errors
    assert whole < 0.85 * ablated


@pytest.mark.slow
def test_temporal_loss_acts_on_the_new_pixels_between_keyframes():
    """A patch changes for one frame. The loss pulls the patch towards the earlier strokes."""
    videos = (stylize("balanced", "tint", loss, frame_iterations=8) for loss in (None, "temporal"))
    whole, ablated = ((second - first).square().mean() for first, second in videos)
    assert whole < 0.95 * ablated


@pytest.mark.slow
def test_steps_between_keyframes_approach_the_style(network):
    _, whole = stylize("balanced", "flicker", None)
    _, ablated = stylize("balanced", "flicker", None, frame_iterations=0)
    assert style_error(network, whole) < 0.9 * style_error(network, ablated)


@pytest.mark.slow
def test_occlusion_mask_frees_pixels_from_the_temporal_loss():
    """In the upper half, the forward flow contradicts the backward flow."""

    def estimate_flow(current, reference):
        flow = np.full((*SIZE, 2), (8 * (current.index - reference.index), 0), np.float32)
        flow[:24] *= current.index
        return flow

    steps = {"iterations": 3, "keyframe_iterations": 10}
    overrides = {**steps, "temporal_weight": 300, "model": "vgg16", **SHALLOW}
    engine = Engine([STYLE], Settings.load("ruder", **overrides))
    engine.flow_estimator = engine.flow_estimator._replace(estimate=estimate_flow)
    first, last = stack_images(engine.stylize_shot(to_frames(CLIPS["pan"])))
    change = np.abs(last[:, :48] - first[:, 8:56])
    assert change[:20].mean() > 3 * change[28:].mean()
