"""Follows fades and dimmed light, which darken the stylized video instead of changing its strokes.

A dark frame is brightened before stylization and darkened afterwards. A black frame stays as it is.
But the style gives a black background a colour, so a frame that turns black because its subject
leaves must not make the background flash. The result therefore darkens only if the input's
background has darkened too, or during a fade.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice
from typing import NamedTuple

import cv2
import numpy as np

from vidstyle.ops.resize import resize
from vidstyle.shots.bars import MAX_BLACK_LEVEL
from vidstyle.shots.cuts import MAX_DUPLICATES
from vidstyle.types import FloatArray, ImageUint8

MAX_LOOKAHEAD_FRAMES = 64
"""Most frames that are held in memory to find the end of a fade, or the next user keyframe."""
_OPACITY_LEVELS = 22, 30
"""Two values of `Levels.highlight`, in 8-bit levels. Up to the first value, a frame is black and
stays unstylized. From the second value on, a frame is fully stylized."""
_HIGHLIGHT_EXPONENT = 5
"""Power of a pixel's level by which the pixel is weighted in `Levels.highlight`. With a lower
power, a starry sky would count as black."""
_MIN_BRIGHTNESS = 0.05
"""Lowest `Exposure.gain` that is undone before stylization. Undoing a lower gain would amplify
rounding errors."""
_DIMMING_GAINS = 0.85, 0.95
"""Two values of `Exposure.gain`. Below the first value, a frame counts as dimmed, and above the
second value as fully bright. Ordinary motion changes the gain by a few per cent."""
_BACKGROUND_GAINS = 0.7, 0.9
"""Two ratios of the background's level to its level in full light. Below the first ratio, the
result may turn black. Above the second ratio, the result may darken only in a fade."""
_RECOVERY_SECONDS = 1.0
"""Time in which the style appears on a black background, if no fade sets the pace."""
_MIN_FADE_STEP = 0.005
"""Relative change of the contrast below which a frame counts as a repetition, not as a fade
step."""
_MAX_FADE_STEP = 0.6
"""Largest change of contrast in one step of a fade, as a fraction of the whole fade's change. The
limit rejects a title that pops up in a single step."""
_MAX_SHAPE_CHANGE = 0.25
"""Tolerance on the exponent k in `Levels.deviation` ∝ `Levels.contrast` ** k. The exponent is 1 in
a fade, and 2 for a subject that leaves the view."""


class Levels(NamedTuple):
    """Brightness statistics of a frame, in 8-bit levels, computed from the histogram alone."""

    highlight: float
    """Level of the frame's brightest parts, whatever their area (a Lehmer mean)."""
    background: float
    """Median level plus `MAX_BLACK_LEVEL`. The offset keeps noise on black from changing ratios."""
    contrast: float
    """Standard deviation of the levels. On a flat background, the standard deviation grows with the
    square root of a subject's area."""
    deviation: float
    """Mean absolute deviation of the levels. On a flat background, this deviation grows in
    proportion to a subject's area."""

    @classmethod
    def measure(cls, image: ImageUint8) -> Levels:
        """Measures the highlights, background and contrast of (H, W, 3), in 8-bit levels.

        The level of a pixel is the pixel's largest channel.
        """
        red, green, blue = cv2.split(image)
        values = cv2.max(cv2.max(red, green), blue)
        counts = cv2.calcHist([values], [0], None, [256], [0, 256]).ravel()
        levels = np.arange(256.0)
        highlight = np.average(levels, weights=counts * (levels + 1) ** _HIGHLIGHT_EXPONENT)
        background = np.interp(values.size / 2, counts.cumsum(), levels) + MAX_BLACK_LEVEL
        distances = np.abs(levels - np.average(levels, weights=counts))
        contrast = np.sqrt(np.average(distances**2, weights=counts))
        deviation = np.average(distances, weights=counts)
        return cls(*map(float, (highlight, background, contrast, deviation)))

    @property
    def opacity(self) -> float:
        """Opacity of the stylized frame over the input, in [0, 1], judged by this frame alone.

        The opacity is 0 for a black frame. `Exposure.opacity` also considers the earlier frames.
        """
        return float(np.interp(self.highlight, _OPACITY_LEVELS, (0, 1)))


class Exposure(NamedTuple):
    """The darkening of a shot's latest frame by a fade or by dimmed light."""

    levels: Levels
    """The brightness statistics of the latest frame."""
    lit_background: float
    """`Levels.background` of the latest frame that was fully bright."""
    gain: float = 1.0
    """Brightness of the frame relative to the shot's reference frame, in [0, 1]."""
    opacity: float = 1.0
    """Opacity of the stylized frame over the input frame, in [0, 1]."""
    fade_frames: int = 0
    """Number of frames left in the current fade, including the latest frame, or 0 outside fades."""

    @property
    def brightness(self) -> float:
        """The dimming factor in (0, 1] that is undone before stylization and reapplied after."""
        gains = _MIN_BRIGHTNESS, *_DIMMING_GAINS
        return float(np.interp(self.gain, gains, (*gains[:2], 1)))

    def follow(
        self,
        levels: Levels,
        fade_frames: int,
        frame: FloatArray,
        reference: FloatArray,
        seconds: float,
    ) -> Exposure:
        """Returns the exposure of the next frame.

        Args:
            levels: the brightness statistics of the next frame.
            fade_frames: the length of the fade that begins with the next frame, or 0; see
                `count_fade_frames`.
            frame: the next frame, (h, w, 3) in [0, 1].
            reference: the shot's reference frame, (h, w, 3) in [0, 1].
            seconds: the time from the latest frame to the next frame.
        """
        fade_frames = max(fade_frames, self.fade_frames - 1)
        fade_step = 0.0
        if fade_frames:
            contrast = levels.contrast if levels.opacity else 0
            fade_step = _relative_change(self.levels.contrast, contrast)
            gain = min(measure_contrast(frame) / (measure_contrast(reference) + 1e-6), 1)
        else:
            gain = _measure_gain(frame, reference)
        is_lit = gain * levels.opacity >= max(_DIMMING_GAINS)
        lit_background = levels.background if is_lit else self.lit_background

        # The frame alone gives a gain and an opacity. The result follows these values as far as the
        # background or a fade confirms them. Without a confirmation, the result stays as bright as
        # before, or brightens slowly.
        floor = np.interp(levels.background / lit_background, _BACKGROUND_GAINS, (0, 1))
        background_rise = 1 - np.interp(
            self.levels.background / levels.background, _BACKGROUND_GAINS, (0, 1)
        )
        max_rise = max(background_rise, fade_step) + seconds / _RECOVERY_SECONDS

        def approach(value: float, target: float) -> float:
            """Moves a gain or an opacity towards `target`, as far as is allowed in one frame."""
            lowest = min(floor, value * (1 + min(fade_step, 0)))
            return float(np.clip(target, lowest, value + max_rise))

        if self.opacity:  # otherwise, a jump of the gain cannot be seen
            gain = approach(self.gain, gain)
        opacity = approach(self.opacity, levels.opacity)
        return Exposure(levels, lit_background, gain, opacity, fade_frames)


def _measure_gain(frame: FloatArray, reference: FloatArray) -> float:
    """Returns the factor, at most 1, by which a frame is darker than the reference frame.

    A dark object leaves some of the frame as bright as it was. The factor is therefore the larger
    of the gain of the highlights, and the 90th percentile of the gains of 8 × 8 blocks.
    """
    images = [np.asarray(255 * image.clip(0, 1), np.uint8) for image in (frame, reference)]
    highlight, reference_highlight = (Levels.measure(image).highlight for image in images)
    blocks, reference_blocks = (resize(image, (8, 8), "area").mean(axis=2) for image in images)
    block_gain = np.quantile(blocks / (reference_blocks + 1), 0.9)
    return float(min(max(highlight / (reference_highlight + 1e-6), block_gain), 1))


def count_fade_frames(upcoming: Iterable[Levels]) -> int:
    """Returns the number of frames in the fade that begins with the first `upcoming` frame, or 0.

    In a fade, the same shapes get steadily darker or brighter over several frames, and the fade
    ends or starts in black. `upcoming` holds the statistics of consecutive frames, and is read only
    for as long as the contrast keeps changing, up to `MAX_LOOKAHEAD_FRAMES`.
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
    return length if _is_fade(sorted(run, key=lambda levels: levels.contrast)) else 0


def _is_fade(run: list[Levels]) -> bool:
    """Returns whether distinct frames, sorted by rising contrast, are the steps of a fade."""
    contrasts = np.array([levels.contrast for levels in run])
    is_clear = contrasts > contrasts[-1] / 4  # rounding distorts the shapes of darker frames
    is_visible = any(levels.opacity for levels in run)
    if (
        not is_visible
        or is_clear.sum() < 2
        or np.diff(contrasts).max() > _MAX_FADE_STEP * np.ptp(contrasts)
    ):
        return False
    # The fade's black frame may lie one step outside the shot.
    reaches_black = 2 * run[0].highlight - run[1].highlight <= MAX_BLACK_LEVEL
    dim, bright = run[is_clear.argmax()], run[-1]
    exponent = np.log(bright.deviation / dim.deviation) / np.log(bright.contrast / dim.contrast)
    return bool(reaches_black and abs(exponent - 1) <= _MAX_SHAPE_CHANGE)


def measure_contrast(image: np.ndarray) -> float:
    """Returns the standard deviation of an image, (H, W) or (H, W, 3), averaged over channels."""
    return float(cv2.meanStdDev(image)[1].mean())


def _relative_change(before: float, after: float) -> float:
    """Returns the change between two values, relative to the larger value, in [-1, 1]."""
    return (after - before) / max(before, after, 1e-6)
