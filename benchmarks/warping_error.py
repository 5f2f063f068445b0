"""Measures the temporal consistency of a stylized video.

    python -m benchmarks.warping_error source.mp4 stylized.mp4

The two videos must cover the same frames. The stylized one may come from any program. All metrics
are ratios to the same metric of the source, which has noise and lighting changes of its own.

**Warping error** (Lai et al. 2018, arXiv 1808.00449): the mean squared difference between a frame
and an earlier frame warped by the source's optical flow, excluding occlusions and motion
boundaries. A gap of 1 frame measures flicker, and a gap of 10 frames measures slow drift.

**Sharpness**: the variance of the Laplacian.

**Normalised warping error**: the warping error divided by the sharpness, because blur lowers the
warping error and sharp strokes amplify small flow errors. Lower is better; the source scores 1.
"""

from __future__ import annotations

import argparse
from collections import deque
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

import cv2
import numpy as np

from vidstyle.config.settings import RunSettings
from vidstyle.media.source import open_pair
from vidstyle.ops.resize import resize, size_of
from vidstyle.temporal.shots import split_shots
from vidstyle.types import Frame

GAPS = (1, 10)
"""Distances between the compared frames."""


class TemporalMetrics(NamedTuple):
    """Metrics of a stylized video, relative to those of its source."""

    errors: dict[int, float]
    """Warping error by gap. NaN if no shot is long enough."""
    sharpness: float

    def normalized_error(self, gap: int) -> float:
        """Returns the warping error divided by the sharpness."""
        return self.errors[gap] / self.sharpness

    def __str__(self) -> str:
        normalized = ", ".join(f"{self.normalized_error(gap):.2f} at gap {gap}" for gap in GAPS)
        errors = ", ".join(f"{self.errors[gap]:.2f} at gap {gap}" for gap in GAPS)
        return f"normalised error {normalized}; raw error {errors}; sharpness {self.sharpness:.2f}"


def measure(source: Iterable[Frame], stylized: Iterable[np.ndarray]) -> TemporalMetrics:
    """Computes the metrics of stylized frames, (H, W, 3) uint8 RGB, within each shot."""
    errors = {gap: np.zeros(2) for gap in GAPS}  # sums of source and stylized
    sharpnesses = np.zeros(2)
    outputs = iter(stylized)
    for shot in split_shots(source):
        history: deque[tuple[np.ndarray, np.ndarray]] = deque(maxlen=max(GAPS))
        for frame, output in zip(shot.frames, outputs, strict=False):
            original = resize(frame.rgb, size_of(output), "area")
            sharpnesses += sharpness(original), sharpness(output)
            for gap in GAPS:
                if len(history) >= gap:
                    errors[gap] += warping_errors((original, output), history[-gap])
            history.append((original, output))
    with np.errstate(invalid="ignore"):
        ratios = {gap: float(output / original) for gap, (original, output) in errors.items()}
    return TemporalMetrics(ratios, float(sharpnesses[1] / sharpnesses[0]))


def sharpness(image: np.ndarray) -> float:
    """Returns the variance of the Laplacian of (H, W, 3) uint8 RGB."""
    gray = cv2.cvtColor(image, cv2.COLOR_RGB2GRAY)
    return float(cv2.Laplacian(gray, cv2.CV_64F).var())


def warping_errors(
    current: tuple[np.ndarray, np.ndarray], previous: tuple[np.ndarray, np.ndarray]
) -> tuple[float, float]:
    """Returns the source and stylized warping errors between two (source, stylized) pairs."""
    flow = estimate_flow(current[0], previous[0])
    reverse_flow = estimate_flow(previous[0], current[0])
    is_valid = valid_flow_mask(flow, reverse_flow)
    if not is_valid.any():
        return 0.0, 0.0
    differences = [
        (image / 255 - warp(earlier / 255, flow))[is_valid]
        for image, earlier in zip(current, previous, strict=True)
    ]
    original, output = (float(np.square(difference).mean()) for difference in differences)
    return original, output


def estimate_flow(current: np.ndarray, reference: np.ndarray) -> np.ndarray:
    """Returns the flow from `current` into `reference`, (H, W, 2) in pixels.

    Uses DIS, so that the metric is independent of the flow used for stylization.
    """
    estimator = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_MEDIUM)
    grays = [cv2.cvtColor(image, cv2.COLOR_RGB2GRAY) for image in (current, reference)]
    return estimator.calc(*grays, None)


def valid_flow_mask(flow: np.ndarray, reverse_flow: np.ndarray) -> np.ndarray:
    """Returns the pixels, (H, W), that are not occluded, on a motion boundary or out of view.

    Uses the forward-backward consistency and flow gradient tests of Ruder et al. 2016
    (arXiv 1604.08610).
    """
    warped_reverse = warp(reverse_flow, flow)
    squared_norm = np.square(flow).sum(axis=2)
    error = np.square(flow + warped_reverse).sum(axis=2)
    is_consistent = error < 0.01 * (squared_norm + np.square(warped_reverse).sum(axis=2)) + 0.5
    gradient = sum(
        np.square(derivative).sum(axis=2) for derivative in np.gradient(flow, axis=(0, 1))
    )
    is_smooth = gradient <= 0.01 * squared_norm + 0.002
    is_inside = warp(np.ones(flow.shape[:2]), flow) > 0.99
    return is_consistent & is_smooth & is_inside


def warp(image: np.ndarray, flow: np.ndarray) -> np.ndarray:
    """Warps an image backward by a flow, with zero padding."""
    height, width = flow.shape[:2]
    y, x = np.mgrid[:height, :width].astype(np.float32)
    return cv2.remap(image, x + flow[..., 0], y + flow[..., 1], cv2.INTER_LINEAR)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("source", type=Path, help="the input video")
    parser.add_argument("stylized", type=Path, help="the stylized video")
    arguments = parser.parse_args()
    source, stylized = open_pair(arguments.source, arguments.stylized, RunSettings())
    print(measure(source.frames(), (frame.rgb for frame in stylized.frames())))


if __name__ == "__main__":
    main()
