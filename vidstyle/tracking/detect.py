"""Finds objects by their class with DETR (Carion et al. 2020, arXiv 2005.12872).

`detect` is all that the rest of vidstyle knows of the detector.
"""

from functools import cache
from typing import TYPE_CHECKING

import torch

from vidstyle.config.object_names import CLASS_NAMES
from vidstyle.ops.resize import fit_size, scale_size, size_of
from vidstyle.tracking.model import open_pretrained, preprocess
from vidstyle.types import ImageUint8

if TYPE_CHECKING:
    from transformers import DetrForObjectDetection

REPOSITORY = "facebook/detr-resnet-50"
"""Hugging Face repository of the detector's weights."""
REVISION = "1d5f47bd3bdd2c4bbfa585418ffe6da5028b4c0b"
"""Commit of `REPOSITORY` to download, pinned so that the weights never change."""
_MIN_INPUT_SIDE_PX = 480
"""Longer side, in pixels, to which smaller images are enlarged. With less, the detector's boxes
miss parts of an object. With more, the detector can fail to recognise a blurred close-up."""
_MAX_INPUT_SIDE_PX = 640
"""Longer side, in pixels, to which larger images are reduced for the detector."""
_MIN_SCORE = 0.8
"""Probability from which a detection counts. A false detection would be tracked through the rest of
its shot, whereas a missed object gets another chance a second later."""
_KEY_RENAMES = {
    r"model\.conv1\.": "model.embedder.embedder.convolution.",
    r"model\.bn1\.": "model.embedder.embedder.normalization.",
    r"downsample\.0\.": "shortcut.convolution.",
    r"downsample\.1\.": "shortcut.normalization.",
    **{rf"layer{n + 1}\.": f"encoder.stages.{n}.layers." for n in range(4)},
    **{rf"conv{n + 1}\.": f"layer.{n}.convolution." for n in range(3)},
    **{rf"bn{n + 1}\.": f"layer.{n}.normalization." for n in range(3)},
}
"""Patterns that rename the published ResNet's weights from timm's layout to the layout of
Transformers' own ResNet, which needs neither timm nor torchvision."""


@torch.inference_mode()
def detect(image: ImageUint8, device: torch.device) -> list[tuple[str, list[float]]]:
    """Returns the class name and the box of each object in an RGB image, (H, W, 3) uint8.

    A box is [left, top, right, bottom], as fractions of the image's width and height.
    """
    model = _load_detector(device)
    size = size_of(image)
    enlarged = scale_size(size, max(*size, _MIN_INPUT_SIDE_PX))
    output = model(preprocess(image, fit_size(enlarged, _MAX_INPUT_SIDE_PX), device))
    scores, labels = output.logits[0].softmax(dim=1).max(dim=1)
    centers, sides = output.pred_boxes[0].chunk(2, dim=1)
    boxes = torch.cat([centers - sides / 2, centers + sides / 2], dim=1)
    is_certain = scores >= _MIN_SCORE
    names = map(model.config.id2label.get, labels[is_certain].tolist())  # None for "no object"
    detections = zip(names, boxes[is_certain].tolist(), strict=True)
    return [(name, box) for name, box in detections if name in CLASS_NAMES]


@cache
def _load_detector(device: torch.device) -> DetrForObjectDetection:
    with open_pretrained("DETR for finding objects", REPOSITORY, REVISION) as directory:
        from transformers import DetrConfig, DetrForObjectDetection, ResNetConfig

        published, _ = DetrConfig.get_config_dict(directory)
        backbone = ResNetConfig(out_features=["stage4"])
        config = DetrConfig(backbone_config=backbone, id2label=published["id2label"])
        model, report = DetrForObjectDetection.from_pretrained(
            directory, config=config, key_mapping=_KEY_RENAMES, output_loading_info=True
        )
        if report["missing_keys"]:  # Transformers would leave these weights random
            raise KeyError(min(report["missing_keys"]))
    return model.eval().to(device)
