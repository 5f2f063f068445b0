"""Building blocks for PyTorch code of your own: the network, the losses and the warp.

Unlike the top-level names of `vidstyle`, these names may change in a minor release.
"""

from vidstyle.flow.occlusion import long_term_weights, non_occlusion_mask
from vidstyle.networks.vgg import VGG
from vidstyle.networks.weights import pretrained_vgg
from vidstyle.nst.losses import content_loss, gram, gram_loss, temporal_loss, total_variation
from vidstyle.ops.warp import warp

__all__ = [
    "VGG",
    "content_loss",
    "gram",
    "gram_loss",
    "long_term_weights",
    "non_occlusion_mask",
    "pretrained_vgg",
    "temporal_loss",
    "total_variation",
    "warp",
]
