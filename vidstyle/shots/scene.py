"""Takes the bars and the light off a frame before stylization, and puts both back afterwards."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import cv2
import numpy as np
import numpy.typing as npt

from vidstyle.shots.scan import ShotScan
from vidstyle.types import FloatArray, Frame, ImageArray, Region, to_uint8

_MIN_CHANNEL_LIGHT = 0.15
"""Light on a colour channel, as a fraction of the light on the brightest channel, below which the
channel is filled up with grey. Dividing by so little light would amplify only noise."""
_PAINTED_PEAK_QUANTILE = 0.98
"""Quantile of a user keyframe's levels up to which the keyframe is shown as painted in dim light.
With a higher value, a lamp or a subtitle in the keyframe would keep the whole shot dark."""


@dataclass(frozen=True, kw_only=True)
class SceneFrame(Frame):
    """The scene in an input frame: `image` is the frame's active area, divided by the light."""

    original: Frame
    """The decoded input frame, with its bars and its light."""
    active_area: Region
    """The part of `original` between the letterbox bars."""
    gain: FloatArray
    """The factor on each colour channel of the stylized scene, (3,). The gain is the frame's light,
    or more if a user keyframe is brighter than that light allows."""

    @property
    def is_black(self) -> bool:
        """Whether the frame shows no scene, and is copied instead of stylized."""
        return not self.gain.any()

    def restore(self, stylized: npt.NDArray[Any]) -> ImageArray:
        """Returns the output frame: a stylized scene with the input's light, bars and bit depth.

        Args:
            stylized: the stylized scene, (H, W, 3) in [0, 255], at the size of `image`.
        """
        image = self.original.image.copy()
        if not self.is_black:
            factors: Any = self.gain.astype(float) * (np.iinfo(image.dtype).max / 255)
            depth = cv2.CV_8U if image.dtype == np.uint8 else cv2.CV_16U
            image[self.active_area] = cv2.multiply(stylized, tuple(factors), dtype=depth)
        return image

    def extract_keyframe(self, finished: ImageArray) -> ImageArray:
        """Undoes `restore` on a finished image of this frame, (H, W, 3), like a user keyframe."""
        return _divide_light(finished[self.active_area], self.gain)


def extract_scenes(
    frames: Iterable[Frame], scan: ShotScan, user_keyframes: Mapping[int, ImageArray]
) -> Iterator[SceneFrame]:
    """Yields frames of a scanned shot without their bars and their light.

    Args:
        user_keyframes: `Frame.index` → hand-painted image, (H, W, 3), of any shot. A black frame
            with a user keyframe counts as fully lit.
    """
    area = scan.active_area
    lights = scan.light.copy()
    gains = lights.copy()
    for index in filter(scan.frames.__contains__, user_keyframes):
        position = index - scan.first
        if not lights[position].any():
            lights[position] = gains[position] = 1
        # A scene cannot be brighter than white, so a bright painting weakens the shot's dimming.
        painting = to_uint8(user_keyframes[index][area]) / np.float32(255)
        peak = np.quantile(painting, _PAINTED_PEAK_QUANTILE, axis=(0, 1))
        gains = np.maximum(gains, peak * np.minimum(lights / lights[position], 1))
    for frame in frames:
        position = frame.index - scan.first
        image = _divide_light(frame.image[area], lights[position])
        yield SceneFrame(
            frame.index, frame.time, image, original=frame, active_area=area, gain=gains[position]
        )


def _divide_light(image: ImageArray, light: FloatArray) -> ImageArray:
    """Divides an image, (H, W, 3), by a light, (3,), and clips the result to the image's dtype."""
    if not light.any() or all(light == 1):
        return image
    divisors = np.maximum(light, _MIN_CHANNEL_LIGHT * light.max())
    grey_weights = (1 - light / divisors) / light.sum()
    scene: Any = cv2.transform(image, np.diag(1 / divisors) + grey_weights[:, None])
    return scene
