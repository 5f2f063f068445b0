"""Tests for downloading and reading VGG weights."""

import errno
import hashlib
import os
import re
import socket
import time
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import numpy as np
import pytest
import torch
from safetensors.torch import load_file, save_file

from tests.conftest import configure_hub
from tests.pipeline.helpers import (
    SKIPPED_STAGES,
    Interrupted,
    Recorder,
    fast_keywords,
    make_style,
    make_symlink,
    make_video,
    read_fingerprint,
)
from vidstyle import Stylizer, cli, stylize
from vidstyle.config.settings import Settings
from vidstyle.errors import OutOfMemoryError, WeightsError
from vidstyle.networks import weights
from vidstyle.networks.weights import load_vgg, weights_file
from vidstyle.pipeline.job.description import Job

MEDIA = Path(__file__).parents[2] / "sample_media"
IMAGENET = (0.485, 0.456, 0.406), (0.229, 0.224, 0.225)
CAFFE = (123.68 / 255, 116.779 / 255, 103.939 / 255), (1 / 255,) * 3


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "mean", "std", "channels"),
    [("torchvision.safetensors", *IMAGENET, (0, 1, 2)), ("original.pth", *CAFFE, (2, 1, 0))],
)
def test_torchvision_and_caffe_weights_give_equal_features(
    name, mean, std, channels, vgg19_file, tmp_path
):
    """torchvision's weights expect normalised RGB; Caffe's, mean-subtracted BGR in [0, 255]."""
    state, network = load_file(vgg19_file), load_vgg(vgg19_file)
    first = network.convolutions["relu1_1"]
    weight, bias = first.weight, first.bias
    state["features.0.bias"] = bias + weight.sum(dim=(2, 3)) @ torch.tensor(mean)
    scaled = weight * torch.tensor(std)[:, None, None]
    state["features.0.weight"] = scaled[:, channels].contiguous()
    save = save_file if name.endswith(".safetensors") else torch.save
    save(state, tmp_path / name)
    image = torch.rand((1, 3, 32, 32), generator=torch.Generator().manual_seed(0))
    features = load_vgg(tmp_path / name)(image, ["relu2_1"])["relu2_1"]
    expected = network(image, ["relu2_1"])["relu2_1"]
    np.testing.assert_allclose(features, expected, rtol=1e-3, atol=1e-2)


@pytest.mark.slow
def test_replaced_weights_are_read_again(vgg19_file, tmp_path):
    path = tmp_path / "vgg.safetensors"
    make_symlink(path, vgg19_file)
    assert "relu3_4" in weights.load_vgg(path).convolutions
    path.unlink()
    make_symlink(path, weights.weights_file())
    assert "relu3_4" not in weights.load_vgg(path).convolutions


def test_invalid_weights_are_rejected(tmp_path):
    (tmp_path / "junk.pth").write_bytes(b"junk")
    torch.save({"features.0.weight": torch.zeros(1)}, tmp_path / "other.pth")
    for name in ("junk.pth", "other.pth"):
        with pytest.raises(WeightsError, match=rf"{name} is damaged, or not the weights of VGG"):
            load_vgg(tmp_path / name)


def test_model_is_a_name_or_a_file(network):
    assert load_vgg(weights_file()) is load_vgg("vgg16") is network


def test_fingerprint_does_not_depend_on_how_the_weights_are_selected(tmp_path):
    style = make_style(tmp_path / "style.png")

    def fingerprint(**run):
        return read_fingerprint(Job.create(style, style, "a.png", Settings.load(**run)))

    assert fingerprint() == fingerprint(model="vgg16") == fingerprint(model=weights_file())
    assert fingerprint() != fingerprint(model=style)


@pytest.fixture
def empty_cache(tmp_path, monkeypatch):
    """Goes online with an empty cache, and forgets the fallback."""
    configure_hub(monkeypatch, str(tmp_path), offline=False)
    weights._prefer_vgg19.cache_clear()
    yield
    weights._prefer_vgg19.cache_clear()


@pytest.fixture
def download_errors(empty_cache, monkeypatch):
    """Simulates the hub. Returns a dict: repository → the exception that its download raises."""
    errors = {}

    def download(repository, file, revision):
        assert re.fullmatch("[0-9a-f]{40}", revision)
        if repository in errors:
            raise errors[repository]
        return repository

    metadata = SimpleNamespace(etag=None)
    monkeypatch.setattr("huggingface_hub.get_hf_file_metadata", lambda url, timeout: metadata)
    monkeypatch.setattr("huggingface_hub.hf_hub_download", download)
    return errors


def http_error(status):
    error = OSError(f"HTTP status {status}")
    error.response = SimpleNamespace(status_code=status)
    return error


def system_error(code):
    return OSError(code, os.strerror(code))


def test_default_is_vgg16_and_papers_use_vgg19(download_errors, caplog):
    assert weights_file(model=Settings().model) == Path("timm/vgg16.tv_in1k")
    for preset in ("gatys", "ruder", "texture", "reconstruction"):
        assert weights_file(model=Settings.load(preset).model) == Path("timm/vgg19.tv_in1k")
    assert not caplog.records


def test_only_the_papers_fall_back_and_warn_once(download_errors, caplog):
    download_errors["timm/vgg19.tv_in1k"] = http_error(403)
    for preset in ("gatys", "ruder"):
        assert weights_file(model=Settings.load(preset).model) == Path("timm/vgg16.tv_in1k")
    with pytest.raises(WeightsError, match="cannot download VGG-19"):
        weights_file(model="vgg19")
    (warning,) = caplog.messages
    assert "HTTP status 403; using VGG-16" in warning


@pytest.mark.parametrize("is_cached", [False, True])
def test_busy_hub_names_a_network_that_is_cached(is_cached, download_errors, tmp_path):
    busy = http_error(503)
    download_errors["timm/vgg19.tv_in1k"] = download_errors["timm/vgg16.tv_in1k"] = busy
    revision = weights.HUB_MODELS["vgg16"][1]
    file = tmp_path / "models--timm--vgg16.tv_in1k" / "snapshots" / revision / "model.safetensors"
    if is_cached:
        file.parent.mkdir(parents=True)
        file.touch()
        assert weights_file(model="vgg16") == file
    with pytest.raises(WeightsError, match="again later") as raised:
        weights_file(model="prefer-vgg19")
    assert ("--model vgg16" in str(raised.value)) == is_cached


@pytest.mark.parametrize("error", [TimeoutError(), ConnectionResetError(), http_error(401)])
def test_failing_connection_does_not_choose_the_network(error, download_errors):
    download_errors["timm/vgg19.tv_in1k"] = error
    with pytest.raises(WeightsError, match=r"cannot download VGG-19 .*HF_HUB_OFFLINE=1"):
        weights_file(model="prefer-vgg19")


def test_gateway_that_blocks_everything_does_not_choose_the_network(download_errors, monkeypatch):
    monkeypatch.setattr("huggingface_hub.get_hf_file_metadata", Mock(side_effect=http_error(403)))
    with pytest.raises(WeightsError, match=r"cannot download VGG-19 .*HF_HUB_OFFLINE=1"):
        weights_file(model="prefer-vgg19")


def test_default_does_not_fall_back(download_errors):
    download_errors["timm/vgg16.tv_in1k"] = http_error(403)
    with pytest.raises(WeightsError, match="cannot download VGG-16"):
        weights_file()


@pytest.mark.slow
def test_job_on_the_fallback_is_not_resumed_with_vgg19(vgg19_file, tmp_path, monkeypatch):
    files = {"vgg16": weights_file(), "vgg19": vgg19_file}
    monkeypatch.setattr(weights, "_download", files.get)
    paths = make_video(tmp_path / "in.mkv"), make_style(tmp_path / "style.png"), tmp_path / "out"
    settings = fast_keywords(model="prefer-vgg19", **SKIPPED_STAGES)

    def run_until_next_frame(available, **options):
        monkeypatch.setattr(weights, "_prefer_vgg19", lambda: available)
        progress = Recorder(stop_after=1)
        with pytest.raises(Interrupted):
            stylize(*paths, progress=progress, **settings | options)
        ((_, saved_frames),) = progress.started
        return saved_frames > 0

    assert not run_until_next_frame("vgg16")
    assert not run_until_next_frame("vgg19")
    assert run_until_next_frame("vgg19", model="vgg16")


@pytest.mark.parametrize(
    ("error", "cause"),
    [
        (system_error(errno.EROFS), os.strerror(errno.EROFS)),
        (system_error(errno.EACCES), os.strerror(errno.EACCES)),
        (system_error(errno.ENOSPC), os.strerror(errno.ENOSPC)),
        (
            RuntimeError(f"I/O error: {os.strerror(errno.ENOSPC)} (os error 28)"),
            os.strerror(errno.ENOSPC),
        ),
        (type("ProxyError", (Exception,), {})("407"), "ProxyError: 407"),
        (http_error(503), "HTTP status 503"),
        (ValueError("first line\nsecond line"), "ValueError: first line second line"),
    ],
)
def test_failed_download_names_its_cause_in_one_line(error, cause, download_errors, caplog):
    download_errors["timm/vgg19.tv_in1k"] = download_errors["timm/vgg16.tv_in1k"] = error
    with pytest.raises(WeightsError, match=f"cannot download VGG-19 .*{cause}") as raised:
        weights_file(model="prefer-vgg19")
    assert "\n" not in str(raised.value)
    assert not caplog.records


@pytest.mark.usefixtures("empty_cache")
@pytest.mark.parametrize("received", [b"weights", b"wei\0\0ts"])
def test_download_is_verified(received, tmp_path, monkeypatch):
    file = tmp_path / "model.safetensors"
    file.write_bytes(received)
    metadata = SimpleNamespace(etag=hashlib.sha256(b"weights").hexdigest())
    monkeypatch.setattr("huggingface_hub.get_hf_file_metadata", lambda url, timeout: metadata)
    monkeypatch.setattr("huggingface_hub.hf_hub_download", lambda *_, **__: file)
    if received == b"weights":
        assert weights_file() == file
        return
    with pytest.raises(WeightsError, match="arrived damaged, and was deleted"):
        weights_file()
    assert not file.exists()


@pytest.mark.parametrize("damage", ["truncated", "zeros"])
def test_damaged_cache_says_what_to_delete(damage, tmp_path, monkeypatch):
    intact = weights_file()
    data = bytearray(intact.read_bytes())
    data[10**7 : None if damage == "truncated" else 10**7 + 4096] = bytes(4096)
    file = tmp_path.joinpath(*intact.parts[-4:])
    file.parent.mkdir(parents=True)
    file.write_bytes(data)
    configure_hub(monkeypatch, str(tmp_path), offline=True)
    with pytest.raises(WeightsError, match=re.escape(f"delete {file.parents[2]} to")) as raised:
        load_vgg()
    assert "--model" not in str(raised.value)


@pytest.mark.parametrize(
    "error", [MemoryError(), RuntimeError("unable to mmap 5 bytes: Cannot allocate memory (12)")]
)
def test_lack_of_memory_is_not_called_damage(error, tmp_path, monkeypatch):
    (path := tmp_path / "vgg.safetensors").touch()
    monkeypatch.setattr(weights, "safe_open", Mock(side_effect=error))
    with pytest.raises(OutOfMemoryError, match=r"while loading .*ulimit -v"):
        load_vgg(path)


def test_file_of_another_user_is_not_called_damaged(tmp_path, monkeypatch):
    (path := tmp_path / "vgg.safetensors").touch()
    with monkeypatch.context() as patch:  # permissions would not stop root
        patch.setattr(weights, "safe_open", Mock(side_effect=FileNotFoundError()))
        patch.setattr(Path, "open", Mock(side_effect=system_error(errno.EACCES)))
        with pytest.raises(WeightsError, match=f"cannot read .*: {os.strerror(errno.EACCES)}"):
            load_vgg(path)


def test_failed_download_mentions_the_proxy_without_its_password(download_errors, monkeypatch):
    download_errors["timm/vgg16.tv_in1k"] = system_error(errno.ECONNREFUSED)
    monkeypatch.setenv("https_proxy", "http://me:secret@127.0.0.1:9")
    with pytest.raises(WeightsError, match="check the proxy") as raised:
        weights_file()
    assert "secret" not in str(raised.value)


def test_interrupted_download_is_not_said_to_resume(download_errors, tmp_path, capsys):
    download_errors["timm/vgg16.tv_in1k"] = KeyboardInterrupt()
    style = str(make_style(tmp_path / "style.png"))
    assert cli.main([style, style, "-o", str(tmp_path / "out.png"), "-q"]) == 130
    assert capsys.readouterr().err == "Interrupted. The next run downloads the model again.\n"


def test_offline_mode_is_named():
    with pytest.raises(WeightsError, match=r"VGG-19 .* offline mode is enabled"):
        weights_file(model="vgg19")


@pytest.mark.usefixtures("empty_cache")
def test_download_without_a_connection_is_not_retried(monkeypatch):
    def fail_lookup(*_, **__):
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr(socket, "getaddrinfo", fail_lookup)
    start = time.monotonic()
    with pytest.raises(WeightsError, match=r"Name or service not known|Proxy"):
        weights_file()
    assert time.monotonic() - start < 15  # the retries take 23 seconds per model


@pytest.mark.slow
@pytest.mark.usefixtures("real_hub")
def test_vgg16_is_downloaded_and_stylizes():
    """Downloads 0.6 GB into the user's cache, once."""
    assert len(load_vgg().convolutions) == 13
    photo, style = MEDIA / "photo.jpg", MEDIA / "styles" / "starry-night.jpg"
    keywords = {"preset": "draft", "size": 48}
    stylized = np.asarray(Stylizer(style, **keywords)(photo))
    content = np.asarray(Stylizer(style, **keywords, style_weight=0)(photo))
    assert np.abs(stylized.astype(int) - content).mean() > 10
