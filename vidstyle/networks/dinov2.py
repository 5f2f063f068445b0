"""DINOv2-S, a vision transformer whose features tell what each patch of an image shows.

See Oquab et al. 2023, "DINOv2: Learning Robust Visual Features without Supervision", arXiv
2304.07193. The network is built from torch's layers, since Transformers takes seconds to import.
"""

import math
from collections.abc import Mapping

import torch
from torch import Tensor, nn
from torch.nn import functional

PATCH_PX = 14
"""Side, in pixels, of the square patch for which DINOv2 gives one feature vector."""
CHANNELS = 384
"""Length of the feature vector of one patch in one block of DINOv2-S."""
_HEADS = 6
"""Number of attention heads in each block of DINOv2-S."""
_NORM_EPSILON = 1e-6
"""Offset on the variance in DINOv2's layer normalisation."""


class DINOv2(nn.Module):
    """The first blocks of DINOv2-S as a frozen feature extractor.

    Args:
        state: the weights, with the keys of `transformers.Dinov2Model`.
        depth: the number of transformer blocks to keep, from 1 to 12.
        dtype: the type in which the blocks compute. Their outputs are always float32.
    """

    _kernels: Tensor
    _bias: Tensor
    _class_token: Tensor
    _positions: Tensor

    def __init__(self, state: Mapping[str, Tensor], depth: int, dtype: torch.dtype) -> None:
        super().__init__()
        self._dtype = dtype
        self._blocks = nn.ModuleList(_build_block(state, index) for index in range(depth))
        self.to(dtype).eval().requires_grad_(False)
        self.register_buffer("_kernels", state["embeddings.patch_embeddings.projection.weight"])
        self.register_buffer("_bias", state["embeddings.patch_embeddings.projection.bias"])
        positions = state["embeddings.position_embeddings"]
        self.register_buffer("_class_token", state["embeddings.cls_token"] + positions[:, :1])
        side = math.isqrt(positions.shape[1] - 1)
        self.register_buffer("_positions", positions[:, 1:].mT.reshape(1, CHANNELS, side, side))

    def forward(self, image: Tensor) -> list[Tensor]:
        """Returns the output of each block, (1, 384, h, w), without the class token.

        Args:
            image: (1, 3, 14 h, 14 w), normalised with the ImageNet statistics.
        """
        patches = functional.conv2d(image, self._kernels, self._bias, stride=PATCH_PX)
        grid = patches.shape[2:]
        patches += functional.interpolate(self._positions, grid, mode="bicubic")
        tokens = torch.cat([self._class_token, patches.flatten(2).mT], dim=1).to(self._dtype)
        outputs = []
        for block in self._blocks:
            tokens = block(tokens)
            outputs.append(tokens[:, 1:].mT.unflatten(2, grid).float())
        return outputs


def _build_block(state: Mapping[str, Tensor], index: int) -> nn.TransformerEncoderLayer:
    """Returns one transformer block, with each layer scale folded into the layer before."""

    def read(name: str) -> Tensor:
        return state[f"encoder.layer.{index}.{name}"]

    weights = {}
    for kind in "weight", "bias":
        projections = [read(f"attention.attention.{x}.{kind}") for x in ("query", "key", "value")]
        weights[f"self_attn.in_proj_{kind}"] = torch.cat(projections)
        for target, source in ("norm1", "norm1"), ("norm2", "norm2"), ("linear1", "mlp.fc1"):
            weights[f"{target}.{kind}"] = read(f"{source}.{kind}")
    for target, source, scale in (
        ("self_attn.out_proj", "attention.output.dense", read("layer_scale1.lambda1")),
        ("linear2", "mlp.fc2", read("layer_scale2.lambda1")),
    ):
        weights[f"{target}.weight"] = scale[:, None] * read(f"{source}.weight")
        weights[f"{target}.bias"] = scale * read(f"{source}.bias")
    block = nn.TransformerEncoderLayer(
        CHANNELS,
        _HEADS,
        dim_feedforward=4 * CHANNELS,
        activation="gelu",
        layer_norm_eps=_NORM_EPSILON,
        batch_first=True,
        norm_first=True,
        device="meta",  # a random initialisation would advance the caller's generator
    )
    block.load_state_dict(weights, assign=True)
    return block
