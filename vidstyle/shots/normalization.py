"""Normalises frames: removes the letterbox and the illumination gain, and restores both later."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from fractions import Fraction
from typing import Any

import cv2
import numpy as np

from vidstyle.shots.illumination import choose_display_gain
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

_MIN_CHANNEL_GAIN = 0.15
"""Illumination gain of a colour channel, as a fraction of the highest channel's gain, below which
the channel is filled up with grey. Dividing by so small a gain would amplify only noise."""
_PAINTED_PEAK_QUANTILE = 0.98
"""Quantile of a painting's channel values that must stay below white when the light returns. With
a higher value, a lamp or a small drawing in a dim painting would keep the whole shot dark."""


@dataclass(frozen=True, kw_only=True)
class NormalizedFrame(Frame):
    """A frame whose `image` is `original`'s `active_area`, divided by the illumination gain.

    `time` counts from the start of the shot, so that nothing depends on the shot's place in a film.
    """

    position: int
    """Number of frames of the shot before this frame."""
    original: Frame
    """The decoded input frame, with its letterbox and its illumination gain."""
    display_gain: FloatArray
    """The factor with which each colour channel of the stylized image is shown, (3,). It comes from
    `choose_display_gain`, and is raised if a painting is brighter than that gain allows."""
    opacity: float
    """Opacity of the stylized image over `original`, in [0, 1]."""
    noise_gain: float
    """The factor by which dividing out the illumination gain has amplified the sensor noise."""

    @property
    def filmed(self) -> ImageUint8:
        """The active area as filmed, (H, W, 3), before normalisation amplifies its noise."""
        return self.original.rgb[self.active_area]

    @property
    def unclipped(self) -> ImageUint8:
        """The active area, (H, W, 3), brightened towards full light until its peak is white.

        Lamps and subtitles do not dim with the scene, so `image` clips them to flat shapes.
        """
        if self.noise_gain <= 1:
            return self.filmed
        factor = min(self.noise_gain, 255 / max(int(self.filmed.max()), 1))
        return np.asarray(cv2.convertScaleAbs(self.filmed, alpha=factor), np.uint8)

    @property
    def is_black(self) -> bool:
        """Whether the frame shows nothing, and is copied instead of stylized."""
        return not self.opacity

    def restore(self, stylized: AnyArray) -> ImageArray:
        """Returns the output frame, with the display gain, and the input's letterbox and bit depth.

        No surface reflects more light than falls on it, so a pixel that is brighter than
        `display_gain` shines by itself, like a lamp or a subtitle. Such a pixel has its own value
        as its gain. A gain above 1 brightens the shadows most, and keeps white, so that no
        highlight clips.

        Args:
            stylized: the stylization of this frame, (H, W, 3) in [0, 255], at the size of `image`.
        """
        image = self.original.image
        is_alike = (stylized.shape, stylized.dtype) == (image.shape, image.dtype)
        if is_alike and self.opacity == 1 and all(self.display_gain == 1):
            return stylized
        image = image.copy()
        active = image[self.active_area]
        stylized = _brighten(stylized, np.maximum(self.display_gain, 1), white=255)
        factors: Any = np.minimum(self.display_gain, 1, dtype=float) * (
            np.iinfo(image.dtype).max / 255
        )
        depth = cv2.CV_8U if image.dtype == np.uint8 else cv2.CV_16U
        reflected = cv2.multiply(stylized, tuple(factors), dtype=depth)
        emitted = cv2.multiply(stylized, active, scale=1 / 255, dtype=depth)
        lit = cv2.max(reflected, emitted)
        active[:] = cv2.addWeighted(lit, self.opacity, active, 1 - self.opacity, 0)
        return image

    def normalize_finished(self, finished: ImageArray) -> FloatArray:
        """Removes the letterbox and display gain from a finished image of this frame, (H, W, 3).

        The result is in [0, 255], except for highlights that are too bright for the display gain.
        """
        image = to_float(finished[self.active_area])
        filmed = to_float(self.original.image[self.active_area])
        dimming = np.minimum(self.display_gain, 1)
        normalized = _divide_by_gain(image, dimming) * (dimming / np.maximum(filmed, dimming))
        return 255 * _brighten(normalized, 1 / np.maximum(self.display_gain, 1), white=1)


def normalize_frames(
    frames: Iterable[Frame], scan: ShotScan, paintings: Mapping[int, ImageArray]
) -> Iterator[NormalizedFrame]:
    """Yields frames of a scanned shot without their letterbox and their illumination gain.

    Frames after the end of the scan, as in a stream, have the gains of the last scanned frame.

    Args:
        paintings: `Frame.index` → hand-painted image, (H, W, 3), of any shot. A black frame
            with a painting counts as fully lit.
    """
    area = scan.active_area
    illumination, display_gains, opacities = (
        scan.illumination_gain.copy(),
        choose_display_gain(scan.illumination_gain),
        scan.opacity.copy(),
    )
    is_painted_dim = False
    for index in filter(scan.frames.__contains__, paintings):
        position = index - scan.first
        if not illumination[position].any():
            illumination[position] = display_gains[position] = 1
        # A painting is opaque, and so are its neighbours, or the painting would flash.
        opacities[position] = opacities[position] or 1
        opacities = np.minimum(opacities / opacities[position], 1)
        is_painted_dim |= display_gains[position].min() < 1
        # A bright painting weakens the shot's dimming, or full light would overexpose the painting.
        painting = to_float(to_uint8(paintings[index][area]))
        peak = np.quantile(painting, _PAINTED_PEAK_QUANTILE, axis=(0, 1))
        display_gains = np.maximum(
            display_gains, peak * np.minimum(illumination / illumination[position], 1)
        )
    for frame in frames:
        position = min(frame.index - scan.first, len(illumination) - 1)
        # A frame of 16 bits is stylized in floats, which keep a painting's highlights above white.
        image = to_uint16(frame.image) if is_painted_dim else frame.image
        yield NormalizedFrame(
            frame.index,
            frame.time - Fraction(*scan.start_time),
            _divide_by_gain(image[area], illumination[position]),
            position=frame.index - scan.first,
            original=frame,
            active_area=area,
            display_gain=display_gains[position],
            opacity=float(opacities[position]),
            noise_gain=1 / float(illumination[position].mean() or 1),
        )


def _divide_by_gain(image: AnyArray, gain: FloatArray) -> AnyArray:
    """Divides an image, (H, W, 3), by an illumination gain, (3,). Integer values saturate."""
    if not gain.any() or all(gain == 1):
        return image
    divisors = np.maximum(gain, _MIN_CHANNEL_GAIN * gain.max())
    grey_weights = (1 - gain / divisors) / gain.sum()
    return cv2.transform(image, np.diag(1 / divisors) + grey_weights[:, None])


def _brighten(image: AnyArray, gain: AnyArray, white: float) -> AnyArray:
    """Multiplies the shadows of an image, (H, W, 3), by a gain, (3,), and keeps `white` fixed.

    The curve is g·x / (1 + (g − 1)·x) for x in [0, 1], so the gain 1 / g undoes the gain g.
    """
    if all(gain == 1):
        return image
    fraction_of_white = np.clip(image / np.float32(white), 0, 1)
    return gain * image / (1 + (gain - 1) * fraction_of_white)
