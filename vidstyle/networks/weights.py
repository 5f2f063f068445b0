"""Locates, downloads and reads the weights of VGG and DINOv2."""

import logging
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from copy import deepcopy
from functools import cache
from pathlib import Path
from typing import Any
from urllib.request import getproxies
from zlib import crc32

import huggingface_hub as hub
import torch
from safetensors import safe_open
from torch import Tensor

from vidstyle.config.values import MODELS, VGG_LAYERS
from vidstyle.device import default_torch_state
from vidstyle.errors import OutOfMemoryError, WeightsError, is_out_of_memory
from vidstyle.networks.dinov2 import DINOv2
from vidstyle.networks.vgg import VGG, Convolutions, block_of
from vidstyle.ops.replay import channel_values
from vidstyle.paths import PathLike, hash_file, identify_file, stamp_file, to_path

logger = logging.getLogger(__name__)

HUB_MODELS = {
    "vgg19": ("timm/vgg19.tv_in1k", "128d4708565b3a414bcbb9bbad440b2fe37b9f18"),
    "vgg16": ("timm/vgg16.tv_in1k", "b8d8aa2dd860af9233c8c67385a8097fd6c35d3f"),
}
"""Hugging Face repository and revision of torchvision's weights, for each model name."""
HUB_DINOV2 = "facebook/dinov2-small", "ed25f3a31f01632728cabb09d1542f84ab7b0056"
"""Hugging Face repository and revision of DINOv2-S."""
HUB_FILE = "model.safetensors"
"""Name of the weights file in each repository of a model."""

_CHECKSUMS = {HUB_MODELS["vgg16"][1]: 63181254397, HUB_DINOV2[1]: 475397869187}
"""Revision, which names a download's directory → the sum of the CRC-32 of the tensors that are
read. Hashing the whole file of VGG in every run would take a second."""
_NAMES = {"vgg19": "VGG-19", "vgg16": "VGG-16"}
"""The spelling of each model's name in messages."""
_CAFFE_BIASES = {"vgg19": (0.7302, 0.0649, 0.0343), "vgg16": (0.7343, 0.0934, 0.0678)}
"""First three biases of the first convolution in each model's original Caffe weights. The biases
identify these weights, which expect BGR in [0, 255]."""
_CAFFE_MEAN = 123.68, 116.779, 103.939
"""Mean colour that is subtracted from the input of the Caffe weights, as RGB in [0, 255]."""
_IMAGENET_MEAN = 0.485, 0.456, 0.406
"""Mean of ImageNet's R, G and B in [0, 1], for normalising a network's input."""
_IMAGENET_STD = 0.229, 0.224, 0.225
"""Standard deviation of ImageNet's R, G and B in [0, 1], for normalising a network's input."""
_BUSY_STATUSES = frozenset([408, 429, *range(500, 600)])
"""HTTP status codes of a passing fault of the hub."""
_ABSENT_STATUSES = frozenset([403, 404])
"""HTTP status codes by which a hub, such as a mirror, says that it does not offer a model."""


def load_vgg(model: PathLike = "vgg16", device: torch.device | str = "cpu") -> VGG:
    """Loads the VGG network that a value of `--model` names: a download, or a file.

    The network is cached until the file changes, so callers share it and must not modify it.
    """
    path = weights_file(model)
    if not path.is_file():
        raise WeightsError(f"--model: {path}: no such file; use {', '.join(MODELS)} or a file")
    return _load_file(path, torch.device(device), identify_file(path), stamp_file(path))


def weights_file(model: PathLike = "vgg16") -> Path:
    """Returns the file that a value of `--model` names, and downloads the file if necessary."""
    model = resolve_model(model)
    return _download(model) if model in HUB_MODELS else to_path(model, "--model")


def resolve_model(model: PathLike) -> Any:
    """Returns `model`, except that "prefer-vgg19" becomes the name of an available network."""
    return _prefer_vgg19() if model == "prefer-vgg19" else model


@cache
def load_dinov2(depth: int, dtype: torch.dtype, device: torch.device) -> DINOv2:
    """Loads the first `depth` blocks of DINOv2-S. Callers share the network.

    Raises:
        WeightsError: the weights are damaged, or cannot be downloaded.
    """
    path = download_dinov2()
    with _report_damage(path):
        network = DINOv2(_read_state(path, prefix=""), depth, dtype)
    return network.to(device)


def normalize_imagenet(image: Tensor) -> Tensor:
    """Standardises an image, (N, 3, H, W) in [0, 1], with the ImageNet statistics."""
    mean, std = (channel_values(values, image.device) for values in (_IMAGENET_MEAN, _IMAGENET_STD))
    return (image - mean) / std


# Downloading --------------------------------------------------------------------------------------


def is_offline() -> bool:
    """Returns whether the user has chosen, by `HF_HUB_OFFLINE=1`, to do with the cached models."""
    return hub.constants.HF_HUB_OFFLINE


@cache  # warns once, and keeps the choice even if the connection changes during a job
def _prefer_vgg19() -> str:
    """Returns "vgg19", or "vgg16" with a warning if VGG-19 is neither cached nor on offer.

    Raises:
        WeightsError: the download has failed in another way, which must not choose the network.
    """
    try:
        _download("vgg19")
    except WeightsError as error:
        if not (is_offline() or _lacks_only_vgg19(error)):
            advice = "with HF_HUB_OFFLINE=1, a downloaded VGG-16 stands in"
            raise WeightsError(f"{error}; {advice}") from error
        _download("vgg16")
        logger.warning(
            "cannot download VGG-19: %s; using VGG-16 (set --model to vgg16 to hide this warning)",
            describe_failure(error.__cause__),
        )
        return "vgg16"
    return "vgg19"


def _lacks_only_vgg19(error: WeightsError) -> bool:
    """Returns whether the hub has declined VGG-19, but offers VGG-16, unlike a blocking gateway."""
    if _find_status(error) not in _ABSENT_STATUSES:
        return False
    repository, revision = HUB_MODELS["vgg16"]
    try:
        _request_etag(repository, HUB_FILE, revision)
    except Exception:  # errors can come from several libraries
        return False
    return True


def _download(model: str) -> Path:
    """Returns the file of a model in the Hugging Face cache, and downloads it if necessary."""
    alternative = "give a file with --model"
    for other, (repository, revision) in HUB_MODELS.items():
        with suppress(OSError):  # `download_model` reports an unreadable cache
            if _find_cached(repository, HUB_FILE, revision):
                alternative = f"use --model {other}, which is already downloaded"
    return download_model(_NAMES[model], *HUB_MODELS[model], alternative)


def download_dinov2() -> Path:
    """Returns the file of DINOv2-S in the Hugging Face cache. Raises WeightsError on failure."""
    alternative = 'copy the model from another machine (see "Models" in docs/install.md)'
    return download_model("DINOv2", *HUB_DINOV2, alternative)


def download_model(
    name: str, repository: str, revision: str, alternative: str, file: str = HUB_FILE
) -> Path:
    """Calls `download_file`, and turns a failure into a WeightsError that offers `alternative`."""
    try:
        return download_file(repository, file, revision)
    except Exception as error:  # errors can come from several libraries
        problem = f"cannot download {name} ({repository}): {describe_failure(error)}"
        if _find_status(error) in _BUSY_STATUSES:
            advice = f"run the same command again later, or {alternative}"
            raise WeightsError(f"{problem}; {advice}") from error
        proxy = ", check the proxy (https_proxy)" if getproxies().keys() - {"no"} else ""
        raise WeightsError(f"{problem}; fix that{proxy}, or {alternative}") from error


def _find_status(error: BaseException | None) -> int | None:
    """Returns the HTTP status code of an error or of one of its causes, or None without any."""
    if error is None:
        return None
    status = getattr(getattr(error, "response", None), "status_code", None)
    return status or _find_status(error.__cause__)


def advise_deletion(path: Path) -> str:
    """Says what to delete so that the model with this file in the hub's cache is downloaded anew.

    The cache may link to a file outside the model's directory, and would reuse that file.
    """
    directory, file = path.parents[2], path.resolve()
    names = directory if file.is_relative_to(directory.resolve()) else f"{directory} and {file}"
    return f"delete {names} to download it again"


def download_file(repository: str, name: str, revision: str) -> Path:
    """Returns the path of a repository's file in the Hugging Face cache.

    A file that is not cached is downloaded, with a progress bar, and verified. Errors of
    `huggingface_hub` and of its HTTP client are passed on.
    """
    if cached := _find_cached(repository, name, revision):
        return cached
    # Without a connection, this request fails at once, whereas the download would be retried.
    etag = _request_etag(repository, name, revision)
    try:
        path = Path(hub.hf_hub_download(repository, name, revision=revision))
    except KeyboardInterrupt as interrupt:
        interrupt.add_note("The next run downloads the model again.")
        raise
    if re.fullmatch("[0-9a-f]{64}", etag) and hash_file(path) != etag:  # a large file's SHA-256
        path.resolve().unlink()  # the cache may hold a link to the file
        path.unlink(missing_ok=True)
        raise OSError("the file arrived damaged, and was deleted")
    return path


def _request_etag(repository: str, name: str, revision: str) -> str:
    """Asks the hub for the checksum of a repository's file."""
    url = hub.hf_hub_url(repository, name, revision=revision)
    return hub.get_hf_file_metadata(url, timeout=hub.constants.HF_HUB_ETAG_TIMEOUT).etag or ""


def _find_cached(repository: str, name: str, revision: str) -> Path | None:
    """Returns the path of a repository's file if the Hugging Face cache has that file."""
    cached = hub.try_to_load_from_cache(repository, name, revision=revision)
    return Path(cached) if isinstance(cached, str) else None


def describe_failure(error: BaseException | None) -> str:
    """Returns the type and message of an exception as one line, for use in another message."""
    return " ".join(f"{type(error).__name__}: {error}".split()).rstrip(".")


# Reading ------------------------------------------------------------------------------------------


@default_torch_state()
def pretrained_vgg(model: PathLike = "vgg16") -> VGG:
    """Returns a new VGG feature extractor on the CPU. Downloads its weights if necessary.

    Args:
        model: "vgg16", "vgg19", or a .safetensors or .pth file with torchvision's keys.

    Raises:
        WeightsError: the weights are missing or damaged, or cannot be downloaded.

    Example:
        >>> blocks.pretrained_vgg().to("cpu").device
        device(type='cpu')
    """
    return deepcopy(load_vgg(model))  # `to` works in place, and must not change the cached network


@cache
def _load_file(path: Path, device: torch.device, *_version: object) -> VGG:
    """Returns the network of a state dict file with torchvision's keys.

    `_version` is only a part of the cache key, so that a changed file is read again.
    """
    with _report_damage(path):
        state = _read_state(path)
        model = "vgg19" if "features.34.weight" in state else "vgg16"
        layers = [name for name in VGG_LAYERS if model == "vgg19" or not name.endswith("_4")]
        convolutions: Convolutions = {}
        for index, layer in enumerate(layers):
            # A ReLU follows each convolution, and a pooling layer each block.
            key = f"features.{2 * index + block_of(layer) - 1}"
            convolutions[layer] = state[f"{key}.weight"].float(), state[f"{key}.bias"].float()
        convolutions["relu1_1"] = _fold_normalization(*convolutions["relu1_1"], model)
    logger.info("model: %s from %s", _NAMES[model], path)
    return VGG(convolutions, device)


@contextmanager
def _report_damage(path: Path) -> Iterator[None]:
    """Turns an error of the block, which loads a download or a `--model`, into a WeightsError."""
    try:
        yield
    except Exception as error:  # damaged files raise errors of many kinds
        check_resources(path, error)
        if path.match("models--*/snapshots/*/*"):  # the layout of the Hugging Face cache
            raise WeightsError(
                f"the downloaded model is damaged; {advise_deletion(path)}"
            ) from error
        raise WeightsError(
            f"--model: {path} is damaged, or not the weights of VGG-19 or VGG-16 "
            "(.safetensors, .pth); give another file"
        ) from error


def check_resources(path: Path, error: Exception) -> None:
    """Raises the true cause if loading a model's file has failed for a reason other than damage.

    Raises:
        OutOfMemoryError: `error` is a failed allocation.
        WeightsError: the file cannot be opened.
    """
    if is_out_of_memory(error):
        raise OutOfMemoryError(
            f"out of memory while loading {path}; "
            "close other programs, or raise the memory limit (ulimit -v)"
        ) from error
    try:
        path.open("rb").close()  # safetensors reports any file that it cannot open as missing
    except OSError as cause:
        raise WeightsError(f"cannot read {path}: {cause.strerror}; check its permissions") from None


def _read_state(path: Path, prefix: str = "features.") -> dict[str, Tensor]:
    """Reads a state dict. Raises ValueError if a download has the wrong checksum.

    Args:
        prefix: the start of the keys to read from a safetensors file. The default skips VGG's
            classifier: 0.5 GB.
    """
    if path.suffix != ".safetensors":
        return torch.load(path, map_location="cpu", weights_only=True)
    with safe_open(path, "pt") as file:
        keys = file.keys()
        state = {key: file.get_tensor(key) for key in keys if key.startswith(prefix)}
    checksum = _CHECKSUMS.get(path.parent.name)
    if checksum and checksum != sum(crc32(values.numpy().data) for values in state.values()):
        raise ValueError("wrong checksum")
    return state


def _fold_normalization(weight: Tensor, bias: Tensor, model: str) -> tuple[Tensor, Tensor]:
    """Folds the input normalisation into the first convolution, which then takes RGB in [0, 1].

    The result is exact at the image border too, since the convolution uses replicate padding.
    """
    if torch.allclose(bias[:3], torch.tensor(_CAFFE_BIASES[model]), atol=1e-3):
        scaled = 255 * weight.flip(1)
        mean = torch.tensor(_CAFFE_MEAN) / 255
    else:
        scaled = weight / torch.tensor(_IMAGENET_STD)[:, None, None]
        mean = torch.tensor(_IMAGENET_MEAN)
    return scaled, bias - scaled.sum(dim=(2, 3)) @ mean
