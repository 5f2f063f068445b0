"""Measures the light on a scene, so that fades, dips and lamps pass through the stylization.

A frame is the product of a light and a scene. Only the scene is stylized, and only the scene makes
the colour transfer adapt. The stylized scene is multiplied by the light afterwards.

The light is measured from frame to frame on the same surfaces, so a dark object is no dimming. Full
light is the light of the shot's reference frame. The style has no brighter colours to offer, so
more light than that, for longer than a flash, becomes the new full light.

The style gives a black background a colour, which must not flash when a subject leaves or a title
changes. The result therefore follows the light at once only if the input's background does, or in
a fade to or from black. Otherwise the result follows slowly.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice
from typing import Any, NamedTuple

import cv2
import numpy as np

from vidstyle.flow.estimators import DIS_MIN_SIDE_PX
from vidstyle.ops.resize import fit_size, resize, size_of
from vidstyle.ops.warp import out_of_view_mask, sample
from vidstyle.shots.bars import MAX_BLACK_LEVEL
from vidstyle.shots.cuts import MAX_DUPLICATES
from vidstyle.types import FloatArray, ImageUint8

MAX_LOOKAHEAD_FRAMES = 64
"""Most frames that are held in memory to find the end of a fade, or the next user keyframe."""
FLASH_SECONDS = 0.25
"""Longest flash. More than full light that lasts longer becomes the new full light."""
_THUMBNAIL_SIDE_PX = 128
"""Longer side, in pixels, of the thumbnails on which a change of the light is measured."""
_MIN_LIT_FRACTION = 0.1
"""Fraction of a thumbnail's highest value up to which a pixel is too dark to show the light."""
_MAX_SURFACE_CHANGE = 0.04
"""Largest change of a pixel in [0, 1], apart from the change of the light, at which the pixel still
shows the same surface."""
_MIN_MATCHING_FRACTION = 0.4
"""Fraction of the lit pixels that must show the same surfaces for the light to be measured. Real
footage stays above 0.5 even in fast motion."""
_OPACITY_LEVELS = 22, 30
"""Two values of `Levels.highlight`, in 8-bit levels. Up to the first value, a frame is black and
stays unstylized. From the second value on, a frame is fully stylized."""
_HIGHLIGHT_EXPONENT = 5
"""Power of a pixel's level by which the pixel is weighted in `Levels.highlight`. With a lower
power, a starry sky would count as black."""
_MIN_BRIGHTNESS = 0.05
"""Lowest `Light.gain` that is undone before stylization. Undoing a lower gain would amplify
rounding errors."""
_DIMMING_GAINS = 0.92, 0.98
"""Two values of `Light.gain`. Below the first value, a frame counts as dimmed, and above the second
value as fully lit. Ordinary motion changes the gain by one or two per cent."""
_BACKGROUND_GAINS = 0.7, 0.9
"""Two ratios of the background's level to its level in full light. Below the first ratio, the
result may turn black at once. Above the second ratio, the background confirms no darkening."""
_RISE_PER_BACKGROUND_RISE = 3
"""Largest rise of the gain or the opacity in one frame, per relative rise of the background."""
_UNCONFIRMED_SECONDS = 1.0
"""Time from black to full light, or back, if neither the background nor a fade sets the pace."""
_MAX_FULL_LIGHT = 1.01
"""Largest `Light.intensity` that counts as full light, within the error of the measurement."""
_MAX_FADED_FRACTION = 0.8
"""Fraction of its earlier value below which the light must be for a fade to end in black."""
_MIN_FADE_STEP = 0.005
"""Relative change of the contrast below which a frame counts as a repetition, not as a fade
step."""
_MAX_FADE_STEP = 0.6
"""Largest change of contrast in one step of a fade, as a fraction of the whole fade's change. The
limit rejects a title that changes in a single step."""


class Levels(NamedTuple):
    """Brightness statistics of a frame, in 8-bit levels, computed from the histogram alone."""

    highlight: float
    """Level of the frame's brightest parts, whatever their area (a Lehmer mean)."""
    background: float
    """Median level plus `MAX_BLACK_LEVEL`. The offset keeps noise on black from changing ratios."""
    mean: float
    """Mean of the levels."""
    contrast: float
    """Standard deviation of the levels."""

    @classmethod
    def measure(cls, image: ImageUint8) -> Levels:
        """Measures the highlights, background, mean and contrast of (H, W, 3), in 8-bit levels.

        The level of a pixel is the pixel's largest channel.
        """
        red, green, blue = cv2.split(image)
        values = cv2.max(cv2.max(red, green), blue)
        counts = cv2.calcHist([values], [0], None, [256], [0, 256]).ravel()
        levels = np.arange(256.0)
        highlight = np.average(levels, weights=counts * (levels + 1) ** _HIGHLIGHT_EXPONENT)
        background = np.interp(values.size / 2, counts.cumsum(), levels) + MAX_BLACK_LEVEL
        mean = np.average(levels, weights=counts)
        contrast = np.sqrt(np.average((levels - mean) ** 2, weights=counts))
        return cls(*map(float, (highlight, background, mean, contrast)))

    @property
    def opacity(self) -> float:
        """Opacity of the stylized frame over the input, in [0, 1], judged by this frame alone.

        The opacity is 0 for a black frame. `Light.opacity` also considers the earlier frames.
        """
        return float(np.interp(self.highlight, _OPACITY_LEVELS, (0, 1)))


class Light(NamedTuple):
    """The light on a shot's latest frame, and the effect of that light on the stylized frame."""

    levels: Levels
    """The brightness statistics of the latest frame."""
    lit_background: float
    """`Levels.background` of the latest frame that was fully lit."""
    opacity: float
    """Opacity of the stylized frame over the input frame, in [0, 1]. It is 0 for a black frame."""
    intensity: float = 1.0
    """The measured light, as a multiple of the light on the shot's reference frame."""
    gain: float = 1.0
    """The part of `intensity` that the result follows. The gain leaves out flashes, and lags behind
    a change that a black background does not show."""
    fade_frames: int = 0
    """Number of frames left in the current fade, including the latest frame, or 0 outside fades."""
    unfaded_intensity: float = 1.0
    """The `intensity` on the latest frame that was neither black nor part of a fade."""

    @property
    def brightness(self) -> float:
        """The positive factor that is divided out of the frame before stylization."""
        gains = _MIN_BRIGHTNESS, *_DIMMING_GAINS
        return max(self.gain, float(np.interp(self.gain, gains, (*gains[:2], 1))))

    def measure_intensity(
        self, levels: Levels, frame: FloatArray, previous: FloatArray, reference: FloatArray
    ) -> float:
        """Returns the `intensity` of the light on the next frame.

        Args:
            levels: the brightness statistics of the next frame.
            frame, previous, reference: the next frame, the latest frame and the shot's reference
                frame, each (h, w, 3) in [0, 1].
        """
        if not levels.opacity:  # a black frame shows no surface to measure
            return self.intensity
        if not self.opacity:
            intensity = _measure_light_ratio(frame, reference)
        else:
            intensity = self.intensity * _measure_light_ratio(frame, previous)
        # The light lies between 1 and each of these ratios. Automatic exposure changes surfaces,
        # but no mean. A colour cast spares a channel. A fade to white lowers the contrast.
        mean_ratios = np.divide(cv2.mean(frame)[:3], np.add(cv2.mean(reference)[:3], 1e-6))
        contrast_ratio = measure_contrast(frame) / (measure_contrast(reference) + 1e-6)
        for ratio in *mean_ratios, contrast_ratio**2:  # the square leaves room for moving content
            intensity = np.clip(intensity, min(ratio, 1), max(ratio, 1))
        return float(intensity)

    def follow(
        self, levels: Levels, intensity: float, persistence: float, fade_frames: int, seconds: float
    ) -> Light:
        """Returns the light on the next frame.

        Args:
            levels: the brightness statistics of the next frame.
            intensity: the result of `measure_intensity` for the next frame.
            persistence: the fraction of the next frame's mean that outlasts a flash, in [0, 1].
            fade_frames: the length of the fade that begins with the next frame, or 0; see
                `count_fade_frames`.
            seconds: the time from the latest frame to the next frame.
        """
        fade_frames = max(fade_frames, self.fade_frames - 1)
        is_lit = intensity * levels.opacity >= min(_DIMMING_GAINS)
        lit_background = levels.background if is_lit else self.lit_background
        floor = np.interp(levels.background / lit_background, _BACKGROUND_GAINS, (0, 1))
        background_rise = max(_relative_change(self.levels.background, levels.background), 0)
        slow_step = seconds / _UNCONFIRMED_SECONDS
        max_rise = _RISE_PER_BACKGROUND_RISE * background_rise + slow_step

        dimming = min(intensity, 1)
        if self.opacity and not fade_frames:  # after a black frame, a jump cannot be seen
            dimming = np.clip(dimming, min(floor, self.gain - slow_step), self.gain + max_rise)
        opacity = levels.opacity
        is_steady = self.opacity == opacity == 1 and not fade_frames
        unfaded = intensity if is_steady else self.unfaded_intensity
        # A subject that leaves a black stage lowers the contrast like a fade, but not the light.
        is_faded = min(intensity, self.intensity) < _MAX_FADED_FRACTION * unfaded
        if not (fade_frames and is_faded):
            opacity = float(np.clip(opacity, min(floor, self.opacity), self.opacity + max_rise))

        excess = intensity / _MAX_FULL_LIGHT
        lasting_excess = np.clip(self.gain, persistence * excess, excess)
        gain = float(dimming * max(lasting_excess, 1))
        return Light(levels, lit_background, opacity, intensity, gain, fade_frames, unfaded)


def _measure_light_ratio(frame: FloatArray, other: FloatArray) -> float:
    """Returns the factor by which the same surfaces are brighter in `frame` than in `other`.

    Both frames are (h, w, 3) in [0, 1]. Without enough common lit surfaces, the factor is 1.
    """
    size = fit_size(size_of(frame), _THUMBNAIL_SIDE_PX, DIS_MIN_SIDE_PX)
    after, before = (resize(rgb, size, "area").max(axis=2) + 1e-6 for rgb in (frame, other))
    # The flow assumes constant brightness, so both thumbnails get the same mean.
    first, second = (cv2.convertScaleAbs(grey, alpha=100 / grey.mean()) for grey in (after, before))
    estimator = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_ULTRAFAST)
    estimator.setFinestScale(0)
    flow: Any = estimator.calc(first, second, np.zeros((*size, 2), np.float32))
    before = sample(before, flow)
    is_lit = (after > _MIN_LIT_FRACTION * after.max()) & (before > _MIN_LIT_FRACTION * before.max())
    is_usable = is_lit & ~out_of_view_mask(flow)
    if not is_usable.any():
        return 1.0
    after, before = after[is_usable], before[is_usable]
    # The median alone would miss slow fades, in which a codec updates only a few blocks per frame.
    median = np.quantile(after / before, 0.5, method="nearest")
    is_inlier = np.abs(after - median * before) < _MAX_SURFACE_CHANGE
    if is_inlier.mean() < _MIN_MATCHING_FRACTION:
        return 1.0
    return float(after[is_inlier].sum() / before[is_inlier].sum())


def count_fade_frames(upcoming: Iterable[Levels]) -> int:
    """Returns the number of frames in the fade that begins with the first `upcoming` frame, or 0.

    In a fade, the contrast falls steadily to black, or rises steadily from black. `upcoming` holds
    the statistics of consecutive frames, and is read only for as long as the contrast keeps
    changing, up to `MAX_LOOKAHEAD_FRAMES`.
    """
    run: list[Levels] = []
    length = 0
    for index, levels in enumerate(islice(upcoming, MAX_LOOKAHEAD_FRAMES)):
        step = _relative_change(run[-1].contrast, levels.contrast) if run else 1
        if abs(step) < _MIN_FADE_STEP:
            if index - length >= MAX_DUPLICATES:
                break
        elif len(run) > 1 and step * (run[1].contrast - run[0].contrast) < 0:
            break
        else:
            run.append(levels)
            length = index + 1
    run.sort(key=lambda levels: levels.contrast)
    steps = np.diff([levels.contrast for levels in run])
    if len(steps) < 2 or steps.max() > _MAX_FADE_STEP * steps.sum():
        return 0
    # The fade's black frame may lie one step outside the shot.
    reaches_black = 2 * run[0].highlight - run[1].highlight <= MAX_BLACK_LEVEL
    return length if reaches_black else 0


def measure_contrast(image: np.ndarray) -> float:
    """Returns the standard deviation of an image, (H, W) or (H, W, 3), averaged over channels."""
    return float(cv2.meanStdDev(image)[1].mean())


def _relative_change(before: float, after: float) -> float:
    """Returns the change between two values, relative to the larger value, in [-1, 1]."""
    return (after - before) / max(before, after, 1e-6)
