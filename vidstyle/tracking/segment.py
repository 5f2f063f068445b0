"""Finds the thing under a stroke with a network made for that: Segment Anything 2.1 (arXiv
2408.00714).

It is better than `brush` alone, but large. So it is only used if somebody has downloaded it.
"""

from __future__ import annotations

from contextlib import suppress
from functools import cache, lru_cache
from typing import TYPE_CHECKING

import cv2
import numpy as np
import torch
from huggingface_hub import try_to_load_from_cache

from vidstyle.device import resolve_device
from vidstyle.tracking.matting import downscale_for_tracking
from vidstyle.types import BoolMask, ImageUint8, Mask

if TYPE_CHECKING:
    from transformers import Sam2Model

MODEL = "facebook/sam2.1-hiera-tiny"
"""On Hugging Face."""
_SIDE = 768
"""Side in pixels of the square that the network sees. It was trained with 1024, which takes twice
as long."""
_MEAN = torch.tensor([0.485, 0.456, 0.406])
_DEVIATION = torch.tensor([0.229, 0.224, 0.225])


def segmented(picture: ImageUint8, mask: Mask, stroke: BoolMask) -> BoolMask | None:
    """Returns a thing after a stroke of a brush, small, or None without the network.

    For the arguments, see `brush`.
    """
    network = load_network()
    if network is None:
        return None
    adds = bool(mask[stroke].mean() < 0.5)
    brushed = np.argwhere(stroke)
    places = [brushed[round(share * (len(brushed) - 1))] for share in (0.1, 0.5, 0.9)]
    belongs = [adds, adds, adds]
    known = None
    if mask.any():
        known = torch.from_numpy(20 * mask - 10)[None, None].to(network.device)
        rest = ((mask > 0.5) & ~stroke).astype(np.uint8)
        depth = cv2.distanceTransform(rest, cv2.DIST_L2, 5)
        places.append(np.argwhere(depth == depth.max())[0])
        belongs.append(True)

    points = torch.from_numpy(np.array(places)[:, ::-1] / mask.shape[::-1] * _SIDE).float()
    square = cv2.resize(picture, (_SIDE, _SIDE), interpolation=cv2.INTER_AREA)
    for _ in range(2):  # the second time, it corrects itself
        found = network(
            image_embeddings=_features(square.tobytes()),
            input_points=points[None, None].to(network.device),
            input_labels=torch.tensor(belongs)[None, None].int().to(network.device),
            input_masks=known,
            multimask_output=False,
        )
        known = found.pred_masks[0]
    height, width = downscale_for_tracking(picture).shape[:2]
    likely = cv2.resize(found.pred_masks[0, 0, 0].cpu().numpy(), (width, height))
    return np.asarray(likely > 0)


@lru_cache(maxsize=1)  # the next stroke is often in the same frame
def _features(square: bytes) -> list[torch.Tensor]:
    """Returns what the network sees in a picture with equal sides."""
    network = load_network()
    assert network is not None
    pixels = torch.frombuffer(bytearray(square), dtype=torch.uint8).view(_SIDE, _SIDE, 3)
    image = (pixels / 255 - _MEAN) / _DEVIATION
    return network.get_image_embeddings(image.permute(2, 0, 1)[None].to(network.device))


@cache
def load_network() -> Sam2Model | None:
    """Loads the network, or returns None if it was not downloaded. Cached."""
    if not isinstance(try_to_load_from_cache(MODEL, "model.safetensors"), str):
        return None
    with suppress(ImportError, OSError):
        from transformers import Sam2Config, Sam2Model  # takes ten seconds

        config = Sam2Config()
        config.prompt_encoder_config.image_size = _SIDE
        config.vision_config.backbone_config.image_size = [_SIDE, _SIDE]
        config.vision_config.backbone_feature_sizes = [[_SIDE // n] * 2 for n in (4, 8, 16)]
        network = Sam2Model.from_pretrained(MODEL, config=config, local_files_only=True)
        return network.requires_grad_(False).to(resolve_device("auto"))
    return None
