"""Takes the bars and the light off a frame before stylization, and puts both back afterwards."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import cv2
import numpy as np

from vidstyle.shots.light import expose_light
from vidstyle.shots.scan import ShotScan
from vidstyle.types import (
    AnyArray,
    FloatArray,
    Frame,
    ImageArray,
    ImageUint8,
    to_float,
    to_uint8,
    to_uint16,
)

_MIN_CHANNEL_LIGHT = 0.15
"""Light on a colour channel, as a fraction of the light on the brightest channel, below which the
channel is filled up with grey. Dividing by so little light would amplify only noise."""
_PAINTED_PEAK_QUANTILE = 0.98
"""Quantile of a user keyframe's levels that must stay below white when the light returns. With a
higher value, a lamp or a small drawing in a dim keyframe would keep the whole shot dark."""


@dataclass(frozen=True, kw_only=True)
class SceneFrame(Frame):
    """The scene in an input frame: `image` is `original`'s `active_area`, divided by the light."""

    original: Frame
    """The decoded input frame, with its bars and its light."""
    gain: FloatArray
    """The factor on each colour channel of the stylized scene, (3,). The gain comes from
    `expose_light`, and is higher if a user keyframe is brighter than that light allows."""
    opacity: float
    """Opacity of the stylized scene over `original`, in [0, 1]."""
    noise_gain: float
    """The factor by which dividing out the light has amplified the sensor noise."""

    @property
    def filmed(self) -> ImageUint8:
        """The active area with its light, (H, W, 3), whose noise does not depend on the light."""
        return self.original.rgb[self.active_area]

    @property
    def is_black(self) -> bool:
        """Whether the frame shows no scene, and is copied instead of stylized."""
        return not self.opacity

    def restore(self, stylized: AnyArray) -> ImageArray:
        """Returns the output frame: a stylized scene with the input's light, bars and bit depth.

        No surface reflects more light than falls on it, so a pixel that is brighter than `gain`
        shines by itself, like a lamp or a subtitle. Such a pixel has its own level as its gain.
        A gain above 1 brightens the shadows most, and keeps white, so that no highlight clips.

        Args:
            stylized: the stylized scene, (H, W, 3) in [0, 255], at the size of `image`.
        """
        image = self.original.image.copy()
        active = image[self.active_area]
        stylized = _brighten(stylized, np.maximum(self.gain, 1), white=255)
        factors: Any = np.minimum(self.gain, 1, dtype=float) * (np.iinfo(image.dtype).max / 255)
        depth = cv2.CV_8U if image.dtype == np.uint8 else cv2.CV_16U
        reflected = cv2.multiply(stylized, tuple(factors), dtype=depth)
        emitted = cv2.multiply(stylized, active, scale=1 / 255, dtype=depth)
        lit = cv2.max(reflected, emitted)
        active[:] = cv2.addWeighted(lit, self.opacity, active, 1 - self.opacity, 0)
        return image

    def extract_keyframe(self, finished: ImageArray) -> FloatArray:
        """Takes the bars and the gain off a finished image of this frame, (H, W, 3).

        The result is in [0, 1], except for highlights that are too bright for the frame's light.
        """
        painting = to_float(finished[self.active_area])
        levels = to_float(self.original.image[self.active_area])
        dimming = np.minimum(self.gain, 1)
        scene = _divide_light(painting, dimming) * (dimming / np.maximum(levels, dimming))
        return _brighten(scene, 1 / np.maximum(self.gain, 1), white=1)


def extract_scenes(
    frames: Iterable[Frame], scan: ShotScan, user_keyframes: Mapping[int, ImageArray]
) -> Iterator[SceneFrame]:
    """Yields frames of a scanned shot without their bars and their light.

    Frames after the end of the scan, as in a stream, have the light of the last scanned frame.

    Args:
        user_keyframes: `Frame.index` → hand-painted image, (H, W, 3), of any shot. A black frame
            with a user keyframe counts as fully lit.
    """
    area = scan.active_area
    lights, gains, opacities = scan.light.copy(), expose_light(scan.light), scan.opacity.copy()
    is_painted_dim = False
    for index in filter(scan.frames.__contains__, user_keyframes):
        position = index - scan.first
        if not lights[position].any():
            lights[position] = gains[position] = 1
        # A painting is opaque, and so are its neighbours, or the painting would flash.
        opacities[position] = opacities[position] or 1
        opacities = np.minimum(opacities / opacities[position], 1)
        is_painted_dim |= gains[position].min() < 1
        # A bright painting weakens the shot's dimming, or full light would overexpose the painting.
        painting = to_float(to_uint8(user_keyframes[index][area]))
        peak = np.quantile(painting, _PAINTED_PEAK_QUANTILE, axis=(0, 1))
        gains = np.maximum(gains, peak * np.minimum(lights / lights[position], 1))
    for frame in frames:
        position = min(frame.index - scan.first, len(lights) - 1)
        # A scene of 16 bits is stylized in floats, which keep a painting's highlights above white.
        image = to_uint16(frame.image) if is_painted_dim else frame.image
        yield SceneFrame(
            frame.index,
            frame.time,
            _divide_light(image[area], lights[position]),
            original=frame,
            active_area=area,
            gain=gains[position],
            opacity=float(opacities[position]),
            noise_gain=1 / float(lights[position].mean() or 1),
        )


def _divide_light(image: AnyArray, light: FloatArray) -> AnyArray:
    """Divides an image, (H, W, 3), by a light, (3,). Integers are clipped to their range."""
    if not light.any() or all(light == 1):
        return image
    divisors = np.maximum(light, _MIN_CHANNEL_LIGHT * light.max())
    grey_weights = (1 - light / divisors) / light.sum()
    return cv2.transform(image, np.diag(1 / divisors) + grey_weights[:, None])


def _brighten(image: AnyArray, gain: AnyArray, white: float) -> AnyArray:
    """Multiplies the shadows of an image, (H, W, 3), by a gain, (3,), and keeps the level `white`.

    The curve is g·x / (1 + (g − 1)·x) for x in [0, 1], so the gain 1 / g undoes the gain g.
    """
    if all(gain == 1):
        return image
    levels = np.clip(image / np.float32(white), 0, 1)
    return gain * image / (1 + (gain - 1) * levels)
