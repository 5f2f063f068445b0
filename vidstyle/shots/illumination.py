"""Estimates the illumination gain of a whole shot: fades, dips, lamps, flashes and coloured light.

A frame is the product of an *illumination gain* and a normalised frame. There is one gain per frame
and colour channel, which is 1 in the shot's full light. `measure_frames` reduces each frame to a
few numbers, and `estimate_illumination_gain` turns the numbers of the whole shot into the gains.
`choose_display_gain` then derives the *display gain*, with which the stylized frame is shown.

The illumination gain is followed from frame to frame on the same surfaces, so a dark object is no
dimming. An *episode* is a run of frames away from full light. An episode is judged as a whole, and
counts only if it is deep, so ordinary footage has a gain of exactly 1.

Known limits:

- A mild or partial change fades away as the colours adapt. A deep change can be off by a third in
  fast footage, or if the scene itself darkens. A lamp that stays lit can dim as much.
- A shot that is dim for three quarters of its length stays dim there, but one that is dim
  throughout is shown bright. A trial of a range can therefore differ from the whole job.
- After a second of white light, or a quarter of the shot, coloured light keeps its own colour.
- Fireworks light their smoke as a pale wash. A gap in rolling credits can count as a fade.
"""

from collections.abc import Iterable, Iterator
from itertools import chain, pairwise
from typing import Any

import cv2
import numpy as np
import numpy.typing as npt
from numpy.lib.stride_tricks import sliding_window_view

from vidstyle.concurrency import parallel_map
from vidstyle.flow.estimators import DIS_MIN_SIDE_PX
from vidstyle.ops.filters import gaussian_blur, max_channel
from vidstyle.ops.resize import resize, shrink
from vidstyle.ops.warp import out_of_view_mask, sample
from vidstyle.shots.black import MAX_BLACK_LEVEL, measure_highlight
from vidstyle.shots.likeness import MAX_BLANK_STD
from vidstyle.types import AnyArray, FloatArray, Frame, ImageUint8

_CELLS = 3, 3
"""Rows and columns of the grid of cells in which the illumination gain is measured separately."""

type FrameStatistics = npt.NDArray[np.void]
"""Structured array, (T,), with one record of `_FIELDS` for each frame of a shot."""
_FIELDS = [
    ("step", float, 3),  # log gain of the same surfaces since the previous frame, per channel
    ("cell_steps", float, _CELLS),  # the same log gain per cell, over all channels
    ("mean", float, 3),  # see `_measure_mean`
    ("contrast", float),
    ("background", float),  # the median
    ("deviation", float),  # mean distance from the median: a contrast that lettering hardly raises
    ("highlight", float),  # see `measure_highlight`
    ("is_black", bool),
]
"""The fields of `FrameStatistics`. All numbers but the steps are in 8-bit grey levels."""

MIN_MEASURED_HIGHLIGHT = 8
"""8-bit grey level of a frame's brightest parts down to which the illumination gain is followed. It
lies well below black, or the end of a fade would split into runs, each in its full light."""
_THUMBNAIL_SIDE_PX = 96
"""Longer side, in pixels, of the thumbnails on which the illumination gain is measured."""
_MIN_LIT_FRACTION = 0.3
"""Fraction of a thumbnail's mean up to which a pixel is too dark to show the illumination gain."""
_MAX_SURFACE_CHANGE_GREY_LEVELS = 10
"""Largest change of a pixel apart from the illumination gain, in 8-bit grey levels of the darker
frame, at which the pixel still shows the same surface."""
_MIN_MATCHING_FRACTION = 0.4
"""Fraction of the lit pixels, or of a cell, that must show the same surfaces for the illumination
gain to be measured there. Real footage stays above 0.5 even in fast motion."""
_LOG_OFFSET_FRACTION = 0.01
"""Offset that keeps logarithms steady in an unlit colour channel, as a fraction of the frame's
mean."""
_FULL_LIGHT_QUANTILE = 0.9
"""Quantile of the illumination gain over a shot that counts as full light, unless a higher gain
outlasts a flash."""
_MAX_FLASH_SECONDS = 1.0
"""Longest flash, in seconds. A flash may exceed the shot's full light."""
_MIN_TRACKED_GAIN = 1 / 3
"""Illumination gain below which the estimate follows the frame's mean. In the dark, lettering and
noise make the steps unreliable, and their errors would add up."""
_WHITE_CHANNEL_RATIOS = 0.25, 0.35
"""Ratios of a frame's weakest to its strongest colour channel up to which the frame is in coloured
light, and from which the frame may be in white light."""
_MAX_CONTENT_LOG_CHANGE = 0.15
"""Log change of a frame's mean, apart from the illumination gain, beyond which the frame shows new
content."""
_MIN_EPISODE_LOG_DISTANCE = 0.03
"""Log distance from full light at which an episode begins and ends."""
_EPISODE_LOG_DEPTHS = 0.3, 0.45
"""Log distances from full light that an episode must reach to begin to count, and to count fully.
`temporal.rendering` shows smaller changes."""
_EPISODE_COVERAGES = 0.25, 0.5
"""Fractions of an episode's change that the least changed cell must show for the episode to begin
to count, and to count fully. A shadow or a lens's dark corners leave some cell unchanged."""
_TREND_RADIUS_FRAMES = 5
"""Radius, in frames, of the blur that separates the trend of the illumination gain from noise."""
_MAX_BACKGROUND_NOISE_GREY_LEVELS = 3
"""Largest change of a frame's median, in 8-bit grey levels, at which the background is
unchanged."""
_MAX_FADED_GAIN = 0.4
"""Illumination gain of the last visible frame below which a shot fades to black, or from black."""
_MIN_VISIBLE_GAIN = 0.2
"""Illumination gain above which a fading frame that still has contrast is stylized, although the
frame's highlights are black."""
_MIN_FADE_FRAMES = 3
"""Fewest frames of a fade on a black background. A title can change its colour in fewer frames."""
_PREVAILING_QUANTILES = np.linspace(0.4, 0.7, 61)
"""Quantiles of the illumination gain over a shot whose mean is the prevailing gain. With a single
quantile, one more bright frame could change the brightness of the whole shot."""
_MAX_DISPLAY_GAIN = 2.0
"""Limit of the display gain, for an illumination gain far above the prevailing gain."""


def measure_frames(frames: Iterable[Frame]) -> FrameStatistics:
    """Measures the brightness and contrast of each frame of a shot, between the letterbox bars.

    Args:
        frames: one or more consecutive frames without a cut. One per thread of a pool, and two
            more, are in memory at a time.

    Returns:
        A structured array, (T,), from which `estimate_illumination_gain` finds fades, lamps and
        flashes. Each record has a frame's grey levels, such as the mean and the highlights, in
        [0, 255], and the logarithm of the factor by which the illumination gain has changed since
        the previous frame.
    """
    return np.fromiter(_measure_each_frame(frames), _FIELDS)


def estimate_illumination_gain(statistics: FrameStatistics, fps: float) -> FloatArray:
    """Returns the illumination gain of each frame of a shot, (T, 3), which is 1 in full light.

    The gain exceeds 1 in a flash. Black frames have a gain of 0, except on a black stage
    without its subject: the style gives the stage a colour, which must not flash.

    Args:
        statistics: the result of `measure_frames` for the whole shot.
        fps: the frame rate, in frames per second, which tells a flash from a lamp.
    """
    highlights, backgrounds = statistics["highlight"], statistics["background"]
    is_visible = ~statistics["is_black"]
    gains = np.zeros((len(statistics), 3), np.float32)
    for run in _find_runs(highlights > MIN_MEASURED_HIGHLIGHT):
        if is_visible[run].any():
            gains[run] = np.exp(_estimate_log_gain(statistics[run], fps))

    # The highlights of a dark scene reach black long before the scene has faded out.
    is_fading = (gains.max(axis=1) > _MIN_VISIBLE_GAIN) & (gains.max(axis=1) < 1)
    is_visible |= is_fading & (statistics["contrast"] > MAX_BLANK_STD)
    for run in _find_runs(~is_visible):
        neighbors = [index for index in (run.start - 1, run.stop) if 0 <= index < len(gains)]
        is_unfaded = gains[neighbors].max(axis=1) > _MAX_FADED_GAIN
        is_alike = (
            backgrounds[neighbors] - backgrounds[run].mean() <= _MAX_BACKGROUND_NOISE_GREY_LEVELS
        )
        gains[run] = bool(neighbors) and all(is_unfaded & is_alike)
    return gains


def choose_display_gain(gains: FloatArray) -> FloatArray:
    """Returns the gain with which each frame is shown, given a shot's illumination gains, (T, 3).

    The prevailing illumination gain gets a display gain of 1, so that a brief lamp does not darken
    the rest of the shot. Each frame counts in proportion to its illumination gain, so dim light
    prevails only if it fills nearly the whole shot. Lower gains are shown in proportion, and higher
    gains are compressed to below `_MAX_DISPLAY_GAIN`.
    """
    peaks = gains.max(axis=1, keepdims=True).astype(float)
    if not peaks.any():
        return gains.copy()
    # The weights keep a long dark part from prevailing.
    quantiles = np.quantile(peaks, _PREVAILING_QUANTILES, weights=peaks, method="inverted_cdf")
    prevailing = quantiles.mean()
    excess = np.maximum(peaks / prevailing, 1)
    compressed = _MAX_DISPLAY_GAIN - (_MAX_DISPLAY_GAIN - 1) / excess
    return (gains / prevailing * compressed / excess).astype(np.float32)


def measure_contrast(image: np.ndarray) -> float:
    """Returns the standard deviation of an image, (H, W) or (H, W, 3), averaged over channels."""
    return float(cv2.meanStdDev(image)[1].mean())


def _measure_each_frame(frames: Iterable[Frame]) -> Iterator[tuple[Any, ...]]:
    """Yields the record of `FrameStatistics` for each frame."""
    mean = None
    images = parallel_map(_measure_image, pairwise(chain([None], frames)))
    pairs = pairwise(chain([None], images))
    for steps, own_mean, earlier_mean, levels in parallel_map(_compare_thumbnails, pairs):
        # Only frames with the same letterbox are compared, so that the mean does not jump.
        mean = (own_mean if mean is None else mean) * own_mean / earlier_mean
        yield *steps, mean, *levels


def _measure_image(frames: tuple[Any, ...]) -> tuple[FloatArray, FloatArray | None, float]:
    """Measures the second of two consecutive frames. The first is None at the start of a shot.

    Returns:
        The thumbnail, the first frame's thumbnail if the letterbox has changed, and the highlight.
    """
    previous, frame = frames
    image, earlier = frame.rgb[frame.active_area], None
    if previous and frame.active_area != previous.active_area:  # a fade-in reveals the letterbox
        earlier = _make_thumbnail(previous.rgb[frame.active_area])
    return _make_thumbnail(image), earlier, measure_highlight(image)


def _compare_thumbnails(pair: tuple[Any, ...]) -> tuple[Any, ...]:
    """Returns the steps, both means and the grey levels for two results of `_measure_image`."""
    previous, (thumbnail, earlier, highlight) = pair
    if earlier is None:
        earlier = previous[0] if previous else thumbnail
    steps = _measure_step(thumbnail, earlier) if previous else (0, 0)
    contrast, background = measure_contrast(thumbnail), np.median(thumbnail)
    deviation = np.abs(thumbnail - np.median(thumbnail, axis=(0, 1))).mean()
    levels = contrast, background, deviation, highlight, highlight <= MAX_BLACK_LEVEL
    return steps, _measure_mean(thumbnail), _measure_mean(earlier), levels


def _make_thumbnail(image: ImageUint8) -> FloatArray:
    """Returns a small, blurred and positive copy of an image, (h, w, 3) in 8-bit grey levels."""
    # In 8 bits, the thumbnail of a starry sky would be black.
    small = shrink(image.astype(np.float32), _THUMBNAIL_SIDE_PX, "area", DIS_MIN_SIDE_PX)
    thumbnail = gaussian_blur(small, 1)
    thumbnail += _LOG_OFFSET_FRACTION * thumbnail.mean() + 1e-6
    return thumbnail


def _measure_mean(thumbnail: FloatArray) -> FloatArray:
    """Returns each channel's power mean of order 1/3, (3,), in which lettering hardly counts."""
    return np.power(cv2.mean(np.cbrt(thumbnail))[:3], 3)


def _measure_step(thumbnail: FloatArray, previous: FloatArray) -> tuple[Any, Any]:
    """Returns the log gain of the same surfaces from one thumbnail, (h, w, 3), to the next.

    Returns:
        The log gain per channel, (3,), and per cell, `_CELLS`. Both are 0 if the thumbnails have
        too few surfaces in common. A cell with too few gets the log gain of the whole thumbnail.
    """
    # The flow assumes constant brightness, so all channels of both thumbnails get the same mean.
    greys = (
        cv2.convertScaleAbs(cv2.transform(rgb, 100 / 3 / np.array([cv2.mean(rgb)[:3]])))
        for rgb in (thumbnail, previous)
    )
    estimator = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_ULTRAFAST)
    estimator.setFinestScale(0)
    half_flow = estimator.calc(*greys, None) / 2  # type: ignore[call-overload]
    # Warping only one thumbnail would blur that thumbnail alone, which looks like a gain.
    after, before = sample(thumbnail, -half_flow), sample(previous, half_flow)
    is_lit = ~(out_of_view_mask(half_flow) | out_of_view_mask(-half_flow))
    for values in map(max_channel, (after, before)):
        is_lit &= values > _MIN_LIT_FRACTION * values.mean()
    if not is_lit.any():
        return 0, 0

    # The median alone would miss slow fades, in which a codec updates only a few blocks per frame.
    gain = np.median((after / before)[is_lit], axis=0)
    change = max_channel(np.abs(after - gain * before) / np.maximum(gain, 1))
    is_same = (is_lit & (change < _MAX_SURFACE_CHANGE_GREY_LEVELS)).astype(np.float32)
    if is_same.sum() < _MIN_MATCHING_FRACTION * is_lit.sum():
        return 0, 0
    after, before = (resize(rgb * is_same[..., None], _CELLS, "area") for rgb in (after, before))
    step = np.log(after.sum(axis=(0, 1)) / before.sum(axis=(0, 1)))
    is_measured = resize(is_same, _CELLS, "area") > _MIN_MATCHING_FRACTION
    cell_steps = np.full(_CELLS, step.mean())
    cell_steps[is_measured] = np.log(after[is_measured] / before[is_measured]).mean(axis=1)
    return step, cell_steps


def _estimate_log_gain(statistics: FrameStatistics, fps: float) -> FloatArray:
    """Returns the log illumination gain, (T, 3), of consecutive frames, not all of them black."""
    flash_frames = 2 * round(_MAX_FLASH_SECONDS * fps / 2) + 1
    log_gain = _integrate_steps(*_tie_channels(statistics, flash_frames))
    visible = log_gain[~statistics["is_black"]]
    lasting = cv2.erode(visible, np.ones((flash_frames, 1))).max(axis=0)
    full = np.maximum(lasting, np.quantile(visible, _FULL_LIGHT_QUANTILE, axis=0))
    # A fade can begin or end with the shot, so that its full light is seen only briefly.
    ends = np.maximum(full, visible[[0, -1]].max(axis=0))
    is_flash = (ends - full).max() > min(_EPISODE_LOG_DEPTHS)
    log_gain -= full if is_flash else ends

    weights = np.zeros((len(log_gain), 1), np.float32)
    for episode in _find_runs(np.abs(log_gain).max(axis=1) > _MIN_EPISODE_LOG_DISTANCE):
        span = slice(max(episode.start - 1, 0), episode.stop + 1)
        weights[episode] = _rate_episode(statistics[span], log_gain[span])
    return weights * log_gain


def _rate_episode(statistics: FrameStatistics, log_gain: FloatArray) -> float:
    """Returns how much an episode counts as a change of the illumination gain, in [0, 1].

    Args:
        statistics, log_gain: the episode's frames, with one more frame on each side if there is
            such a frame. `log_gain` is (T, 3), relative to full light.
    """
    grey = log_gain.mean(axis=1)
    # A fade to white raises the mean, but lowers the contrast.
    moves_contrast = np.dot(grey - grey.mean(), statistics["deviation"]) > 0
    # A black background shows no light, so only a gradual change to or from black counts there.
    moves_background = np.ptp(statistics["background"]) > _MAX_BACKGROUND_NOISE_GREY_LEVELS
    is_faded = np.exp(log_gain[[0, -1]].max(axis=1).min()) < _MAX_FADED_GAIN
    is_fade = is_faded and len(np.unique(grey.round(1))) >= _MIN_FADE_FRAMES
    if not (moves_contrast and (moves_background or is_fade)):
        return 0.0
    steps = statistics["step"][1:].mean(axis=1)
    # Errors of a single step are alike in all cells, so the cells are compared with the trend.
    trend = np.convolve(steps, np.hanning(2 * _TREND_RADIUS_FRAMES + 1))
    trend = trend[_TREND_RADIUS_FRAMES:-_TREND_RADIUS_FRAMES]
    cell_fractions = np.tensordot(trend, statistics["cell_steps"][1:], 1) / np.dot(trend, steps)
    coverage = np.interp(cell_fractions.min(), _EPISODE_COVERAGES, (0, 1))
    return float(coverage * np.interp(np.abs(log_gain).max(), _EPISODE_LOG_DEPTHS, (0, 1)))


def _integrate_steps(steps: FloatArray, means: FloatArray) -> FloatArray:
    """Returns the log illumination gain, (T, 3), by adding up steps outwards from a bright frame.

    The gain never moves further than the frame's mean does. The limit stops the drift of the sum,
    and leaves out automatic exposure, which changes the surfaces but not the mean.

    Args:
        steps, means: the result of `_tie_channels`.
    """
    surfaces = steps.cumsum(axis=0)
    start = np.argsort(surfaces.sum(axis=1))[round(_FULL_LIGHT_QUANTILE * (len(surfaces) - 1))]
    log_gain = np.zeros_like(surfaces)
    for indices in range(start, len(surfaces)), range(start, -1, -1):
        normalized_mean = means[start]
        for last, index in pairwise(indices):
            limit = means[index] - normalized_mean
            unlimited = log_gain[last] + surfaces[index] - surfaces[last]
            if log_gain[last].max() < np.log(_MIN_TRACKED_GAIN):
                # The mean alone leads no further than full light, since more content raises it too.
                log_gain[index] = np.minimum(limit, np.maximum(unlimited, 0))
                continue
            log_gain[index] = unlimited.clip(np.minimum(limit, 0), np.maximum(limit, 0))
            unexplained = limit - log_gain[index]
            tolerated = unexplained.clip(-_MAX_CONTENT_LOG_CHANGE, _MAX_CONTENT_LOG_CHANGE)
            normalized_mean = normalized_mean + unexplained - tolerated
    return log_gain


def _tie_channels(statistics: FrameStatistics, flash_frames: int) -> tuple[FloatArray, FloatArray]:
    """Gives all colour channels one illumination gain, unless the shot has lasting white light.

    In a club, each channel has its full light at another time. The white that these would add up to
    never occurs, and dividing by separate gains would give colours that the scene does not have.

    Args:
        flash_frames: the length of the longest flash. White light counts as lasting if it lasts
            that long, or for a quarter of the shot.

    Returns:
        The steps and the logarithms of the means, each (T, 3).
    """
    steps, means = statistics["step"], statistics["mean"]
    ratios = (means.min(axis=1) / means.max(axis=1))[~statistics["is_black"]]
    windows = sliding_window_view(ratios, min(flash_frames, len(ratios) // 4 + 1))
    weight = np.interp(windows.min(axis=1).max(), _WHITE_CHANNEL_RATIOS, (1, 0))
    grey_steps = np.average(steps, axis=1, weights=means, keepdims=True)
    grey_means = means.mean(axis=1, keepdims=True)
    log_means = np.log(means) + weight * np.log(grey_means / means)
    return steps + weight * (grey_steps - steps), log_means


def _find_runs(flags: AnyArray) -> list[slice]:
    """Returns a slice for each run of true values in `flags`, (T,)."""
    edges = np.flatnonzero(np.diff(flags, prepend=False, append=False))
    return [slice(start, stop) for start, stop in edges.reshape(-1, 2)]
