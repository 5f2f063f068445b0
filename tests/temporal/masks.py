"""Rectangular masks that stand for people."""

import numpy as np

from vidstyle.types import People

SIZE = 80, 160
LEFT, RIGHT = np.s_[10:70, 10:60], np.s_[10:70, 100:150]
INSIDE_LEFT = np.s_[18:62, 18:52]


def draw(*regions):
    mask = np.zeros(SIZE, np.float32)
    for region in regions:
        mask[region] = 1
    return mask


def make_people(**masks):
    """Returns the masks of people, which are empty unless they are given by name."""
    return People(**dict.fromkeys(People._fields, draw()) | masks)
