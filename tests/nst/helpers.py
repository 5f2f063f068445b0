"""Small tensors, and an image stylizer that takes few steps."""

import torch

from vidstyle.color.transfer import ColorTransfer, ShotColors
from vidstyle.config.settings import Settings
from vidstyle.networks.weights import load_vgg
from vidstyle.nst.image_stylizer import ImageStylizer
from vidstyle.nst.losses import relative_error
from vidstyle.nst.style_bank import StyleBank
from vidstyle.ops.style_blend import StyleBlend
from vidstyle.types import People


def smooth_noise(seed, size=(32, 48), cell_size=8):
    """Returns bicubically upsampled noise, (1, 3, H, W) in [0, 1]."""
    generator = torch.Generator().manual_seed(seed)
    noise = torch.rand((1, 3, size[0] // cell_size, size[1] // cell_size), generator=generator)
    return torch.nn.functional.interpolate(noise, size, mode="bicubic").clamp(0, 1)


CONTENT = smooth_noise(0)

STYLE = smooth_noise(1, (48, 64), cell_size=4)

SINGLE_STYLE = StyleBlend((1.0,))

NOBODY = People(*torch.zeros(3, 1, 1, 1, 1))


def make_stylizer(*styles, reference_frame=CONTENT, **keywords):
    settings = Settings.load(**{"iterations": 4} | keywords)
    bank = StyleBank(styles, settings, load_vgg())
    return ImageStylizer(bank, settings, ShotColors(styles, settings, reference_frame))


def content_error(network, image, other, layer):
    """Returns the relative error between the activations of two images."""
    return float(relative_error(network(image, [layer])[layer], network(other, [layer])[layer]))


def transfer_colors(style, frame, skin=None):
    """Returns a frame after the colour transfer that is fitted to it, given a mask of skin."""
    people = None if skin is None else People(0 * skin, skin, 0 * skin)
    return ColorTransfer(style, frame, preserve_skin=1).apply(frame, people)


def stripes(size):
    """Returns black and white vertical stripes, 4 pixels wide."""
    columns = torch.arange(size) // 4 % 2
    return columns.float().repeat(1, 3, size, 1)
