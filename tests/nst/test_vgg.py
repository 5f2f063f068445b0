"""Tests for VGG-19 and the loading of its weights."""

import re
from importlib.metadata import distribution

import numpy as np
import pytest
import torch
from safetensors.torch import save_file

from vidstyle.errors import WeightsError
from vidstyle.nst.vgg import load_vgg19, weights_file

IMAGENET = (0.485, 0.456, 0.406), (0.229, 0.224, 0.225)
CAFFE = (123.68 / 255, 116.779 / 255, 103.939 / 255), (1 / 255,) * 3


@pytest.mark.parametrize(
    ("name", "mean", "std", "channels"),
    [("torchvision.safetensors", *IMAGENET, (0, 1, 2)), ("original.pth", *CAFFE, (2, 1, 0))],
)
def test_torchvision_and_caffe_weights_give_equal_features(
    name, mean, std, channels, network, tmp_path
):
    """torchvision's weights expect normalised RGB; Caffe's, mean-subtracted BGR in [0, 255]."""
    state = {}
    indices = (0, 2, 5, 7, 10, 12, 14, 16, 19, 21, 23, 25, 28, 30, 32, 34)
    for index, (weight, bias) in zip(indices, network.convolutions.values(), strict=True):
        state[f"features.{index}.weight"] = weight.contiguous()
        state[f"features.{index}.bias"] = bias
    weight = state["features.0.weight"]
    shift = weight.sum(dim=(2, 3)) @ torch.tensor(mean)
    state["features.0.bias"] = state["features.0.bias"] + shift
    scaled = weight * torch.tensor(std)[:, None, None]
    state["features.0.weight"] = scaled[:, channels].contiguous()
    save = save_file if name.endswith(".safetensors") else torch.save
    save(state, tmp_path / name)
    image = torch.rand((1, 3, 32, 32), generator=torch.Generator().manual_seed(0))
    features = load_vgg19(tmp_path / name)(image, ["relu2_1"])["relu2_1"]
    expected = network(image, ["relu2_1"])["relu2_1"]
    np.testing.assert_allclose(features, expected, rtol=1e-3, atol=1e-2)


def test_padding_creates_no_edge_response(network):
    """With zero padding, narrow tiles would get coloured lines along their borders."""
    flat = torch.full((1, 3, 32, 32), 0.2)
    features = network(flat, ["relu3_1"])["relu3_1"]
    np.testing.assert_allclose(features[..., 0, 0], features[..., 4, 4], rtol=1e-3, atol=1e-2)


def test_download_is_pinned_and_falls_back_to_test_weights(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(
        "huggingface_hub.hf_hub_download", lambda model, name, revision: tmp_path / revision / name
    )
    assert re.fullmatch("[0-9a-f]{40}", weights_file.__wrapped__().parent.name)

    def refuse_download(model, name, revision):
        raise RuntimeError("403 Forbidden")

    monkeypatch.setattr("huggingface_hub.hf_hub_download", refuse_download)
    assert weights_file.__wrapped__().is_file()
    assert "using the copy for tests" in caplog.text
    monkeypatch.setattr(
        "vidstyle.nst.vgg.distribution", lambda name: distribution("no such package")
    )
    with pytest.raises(WeightsError, match="VGG-19 cannot be downloaded"):
        weights_file.__wrapped__()


def test_invalid_weights_are_rejected(tmp_path):
    (tmp_path / "junk.pth").write_bytes(b"junk")
    torch.save({"features.0.weight": torch.zeros(1)}, tmp_path / "other.pth")
    for name in ("junk.pth", "other.pth"):
        with pytest.raises(WeightsError, match=rf"{name} is damaged, or not VGG-19's weights"):
            load_vgg19(tmp_path / name)


def test_cost_grows_with_depth(network):
    assert network.cost(["relu5_1"]) == 1
    assert network.cost(["relu3_1", "relu1_1"]) == pytest.approx(0.31, abs=0.01)
