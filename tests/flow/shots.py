"""Synthetic shots with plain walls and skies, each a list of (96, 160, 3) frames in [0, 255]."""

import cv2
import numpy as np

from tests.helpers import random_blocks

TEXTURE = cv2.GaussianBlur(random_blocks(0, (96, 320), 6).astype(np.float32), (0, 0), 1)
SKY = np.s_[4:30, 20:140]
"""A part of every frame of `film_landscape` that shows only sky."""


def shift(image, dx, dy=0):
    matrix = np.float32([[1, 0, dx], [0, 1, dy]])
    return cv2.warpAffine(image, matrix, (160, 96), borderMode=cv2.BORDER_REFLECT)


def film_landscape(path, horizon=52):
    """Returns a ground under a clear sky, shifted by each (dx, dy) of `path`."""
    scene = TEXTURE.copy()
    scene[:horizon] = 170, 190, 215
    return [shift(scene, dx, dy) for dx, dy in path]


def film_pan(speed, count=9, horizon=52):
    return film_landscape([(-speed * t, 0) for t in range(count)], horizon)


def film_head(count=9):
    """Returns a head that sways before a plain wall, and fills the frame from top to bottom."""
    outline = cv2.ellipse(np.zeros((96, 320)), (76, 48), (42, 60), 0, 0, 360, 1, -1)
    scene = np.where(outline[..., None], TEXTURE, np.float32(180))
    return [shift(scene, 6 * np.sin(t / 5)) for t in range(count)]


def add_noise(images, sigma=1):
    """Returns 8-bit frames with sensor noise of `sigma` grey levels."""
    noise = np.random.default_rng(0).normal(0, sigma, (len(images), 96, 160, 1))
    return list((images + noise).clip(0, 255).round().astype(np.uint8))


def write_text(image, *lines):
    """Returns a frame with white text on black boxes. Each line is (text, x, y)."""
    image = image.round().astype(np.uint8)
    for text, x, y in lines:
        image[y - 10 : y + 3, x - 1 : x + 8 * len(text)] = 0
        cv2.putText(image, text, (x, y), cv2.FONT_HERSHEY_SIMPLEX, 0.4, (255,) * 3, 2)
    return image


def add_caption(image):
    return write_text(image, ("THE BEST VIEW", 28, 74), ("OF OUR TRIP", 36, 87))
