"""Loads SAM 2.1 (Ravi et al. 2024, arXiv 2408.00714), with helpers that the detector shares."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

import torch

from vidstyle.device import has_native_bfloat16
from vidstyle.errors import WeightsError
from vidstyle.networks.weights import (
    advise_deletion,
    check_resources,
    describe_failure,
    download_model,
    normalize_imagenet,
)
from vidstyle.ops.convert import to_tensor
from vidstyle.ops.resize import resize
from vidstyle.tracking import check_installed
from vidstyle.types import ImageUint8, Size

if TYPE_CHECKING:
    from transformers import Sam2VideoModel

REPOSITORY = "facebook/sam2.1-hiera-tiny"
"""Hugging Face repository of the SAM 2.1 weights."""
REVISION = "de431c4043854a71d8101e17995dfe596bf101a5"
"""Commit of `REPOSITORY` to download, pinned so that the weights never change."""
INPUT_SIDE_PX = 512
"""Side, in pixels, of the square to which images are resized for SAM 2. The model was trained at
1024, which is much slower."""


def load_model(device: torch.device, side: int | None = None) -> Sam2VideoModel:
    """Loads SAM 2 for square inputs of `side` pixels, by default `INPUT_SIDE_PX`.

    The weights are downloaded on first use, and the model is cached per device and side.
    """
    return _load_model(device, side or INPUT_SIDE_PX)


def mixed_precision(device: torch.device) -> torch.autocast:
    """Returns a context in which SAM 2 runs in bfloat16, on a CPU that is faster that way."""
    return torch.autocast("cpu", torch.bfloat16, enabled=has_native_bfloat16(device))


def preprocess(image: ImageUint8, size: Size, device: torch.device) -> torch.Tensor:
    """Converts an image, (H, W, 3) uint8, to the input of SAM 2 or the detector, (1, 3, *size).

    The image is stretched to `size`, and normalised with the ImageNet statistics.
    """
    return normalize_imagenet(to_tensor(resize(image, size))).to(device)


@cache
def _load_model(device: torch.device, side: int) -> Sam2VideoModel:
    with open_pretrained("SAM 2 for tracking objects", REPOSITORY, REVISION) as directory:
        from transformers import Sam2VideoConfig, Sam2VideoModel

        config = Sam2VideoConfig.from_pretrained(directory)
        config.image_size = config.prompt_encoder_config.image_size = side
        config.vision_config.backbone_config.image_size = [side, side]
        config.vision_config.backbone_feature_sizes = [[side // n] * 2 for n in (4, 8, 16)]
        config.memory_attention_rope_feat_sizes = [side // 16] * 2
        # In bfloat16, torch's fused attention for CPUs takes three times as long as plain products.
        attention = "eager" if has_native_bfloat16(device) else None
        model = Sam2VideoModel.from_pretrained(
            directory, config=config, attn_implementation=attention
        )
    return model.eval().requires_grad_(False).to(device)


@contextmanager
def open_pretrained(name: str, repository: str, revision: str) -> Iterator[Path]:
    """Downloads the model that errors call `name`, and yields the directory to load it from.

    Raises:
        UsageError: Transformers is not installed.
        WeightsError: the download fails, or the block raises an exception.
    """
    check_installed()
    source = name, repository, revision, "give a mask for every frame"
    download_model(*source, "config.json")
    weights = download_model(*source)
    try:
        with _silence_transformers():
            yield weights.parent
    except Exception as error:  # errors can come from several libraries
        check_resources(weights, error)
        raise WeightsError(
            f"cannot load {name} ({describe_failure(error)}); run pip install -U transformers, "
            f"or {advise_deletion(weights)}"
        ) from error


@contextmanager
def _silence_transformers() -> Iterator[None]:
    """Hides a progress bar, and a warning about a deprecated key in the published config."""
    from transformers.utils import logging

    verbosity = logging.get_verbosity()
    logging.set_verbosity_error()
    was_enabled = logging.is_progress_bar_enabled()
    if was_enabled:
        logging.disable_progress_bar()
    try:
        yield
    finally:
        logging.set_verbosity(verbosity)
        if was_enabled:
            logging.enable_progress_bar()
