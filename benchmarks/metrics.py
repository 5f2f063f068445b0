"""Measures the temporal consistency, fidelity and evenness of a stylized video, at its own size.

    python -m benchmarks.metrics source.mp4 stylized.mp4 [--keyframes 0 24 48]

The two videos must cover the same frames. The stylized one may come from any program.

**Warping error** (Lai et al. 2018, arXiv 1808.00449): the mean squared difference between a frame
and an earlier frame warped by the source's optical flow, excluding occlusions and motion
boundaries. A gap of 1 frame measures flicker, and a gap of 10 frames measures slow drift. It is
relative to that of the source, which has noise and lighting changes of its own.

**Sharpness**: the variance of the Laplacian, relative to that of the source.

**Normalised warping error**: the warping error divided by the sharpness, because blur lowers the
warping error and sharp strokes amplify small flow errors. Lower is better; the source scores 1.

**Fidelity**: where the source's detail differs from that of 4 frames earlier, the fraction of the
pixels at which the result's detail correlates better with the current one. The source scores 1,
and a frozen video about 0.5 or less.

**Evenness**: the stroke energy on moving objects between keyframes, relative to that on keyframes.
Stroke energy is the mean local RMS of the detail that the source's detail does not explain. A
subject that turns into a photograph between keyframes scores near 0.
"""

from __future__ import annotations

import argparse
from collections import defaultdict, deque
from collections.abc import Container, Iterable
from pathlib import Path
from typing import NamedTuple

import cv2
import numpy as np

from vidstyle.config.settings import RunSettings
from vidstyle.media.source import open_pair
from vidstyle.ops.filters import gaussian_blur, high_pass
from vidstyle.ops.resize import fit_size, resize, size_of
from vidstyle.temporal.shots import split_shots
from vidstyle.types import Frame

GAPS = (1, 10)
"""Distances between the frames that the warping error compares."""
FIDELITY_GAP_FRAMES = 4
DETAIL_SIGMA_PX = 3
WINDOW_SIGMA_PX = 4
MIN_CHANGE_LEVELS = 8
"""Local RMS difference of the source's detail, in 8-bit levels, that counts as a change."""
MIN_OBJECT_SPEED_PX = 1
"""Per frame, relative to the camera."""
FLOW_GRID_POINTS = 128
"""Tracked points along the longer side."""

Pair = tuple[np.ndarray, np.ndarray]
"""A source frame and its stylization, (H, W, 3) uint8 RGB."""


class VideoMetrics(NamedTuple):
    """Metrics of a stylized video. Each is NaN if the video has nothing to measure it on."""

    errors: dict[int, float]
    """Warping error by gap."""
    sharpness: float
    fidelity: float
    evenness: float

    def normalized_error(self, gap: int) -> float:
        """Returns the warping error divided by the sharpness."""
        return self.errors[gap] / self.sharpness

    def __str__(self) -> str:
        normalized = ", ".join(f"{self.normalized_error(gap):.2f} at gap {gap}" for gap in GAPS)
        errors = ", ".join(f"{self.errors[gap]:.2f} at gap {gap}" for gap in GAPS)
        return (
            f"normalised error {normalized}; raw error {errors}; sharpness {self.sharpness:.2f}; "
            f"fidelity {self.fidelity:.2f}; evenness {self.evenness:.2f}"
        )


def measure(
    source: Iterable[Frame], stylized: Iterable[np.ndarray], keyframes: Container[int] = ()
) -> VideoMetrics:
    """Computes the metrics of stylized frames, (H, W, 3) uint8 RGB, within each shot.

    Only the evenness needs the indices of the `keyframes`.
    """
    sums: dict[object, np.ndarray] = defaultdict(lambda: np.zeros(2))  # denominator, numerator
    outputs = iter(stylized)
    for shot in split_shots(source):
        history: deque[Pair] = deque(maxlen=max(GAPS))
        for frame, output in zip(shot.frames, outputs, strict=False):
            original = resize(frame.rgb, size_of(output), "area")
            pair = original, output
            sums["sharpness"] += sharpness(original), sharpness(output)
            for gap in GAPS:
                if len(history) >= gap:
                    sums[gap] += warping_errors(pair, history[-gap])
            if len(history) >= FIDELITY_GAP_FRAMES:
                sums["fidelity"] += count_faithful_pixels(pair, history[-FIDELITY_GAP_FRAMES][0])
            if history and keyframes:
                is_moving = moving_object_mask(estimate_flow(original, history[-1][0]))
                kind = "keyframe" if frame.index in keyframes else "between"
                sums[kind] += is_moving.sum(), stroke_energy(pair)[is_moving].sum()
            history.append(pair)

    def ratio(name: object) -> float:
        denominator, numerator = sums[name]
        return numerator / denominator

    with np.errstate(invalid="ignore", divide="ignore"):
        errors = {gap: ratio(gap) for gap in GAPS}
        evenness = ratio("between") / ratio("keyframe")
        return VideoMetrics(errors, ratio("sharpness"), ratio("fidelity"), evenness)


def sharpness(image: np.ndarray) -> float:
    """Returns the variance of the Laplacian of (H, W, 3) uint8 RGB."""
    return float(cv2.Laplacian(to_gray(image), cv2.CV_64F).var())


def count_faithful_pixels(current: Pair, earlier_source: np.ndarray) -> tuple[int, int]:
    """Returns how many pixels of the source have changed, and at how many the result follows."""
    source, result, earlier = map(extract_detail, (*current, earlier_source))
    has_changed = local_mean(np.square(source - earlier)) > MIN_CHANGE_LEVELS**2
    is_faithful = project(result, source) > project(result, earlier)
    return has_changed.sum(), (has_changed & is_faithful).sum()


def stroke_energy(pair: Pair) -> np.ndarray:
    """Returns the local RMS of the result's detail that the source does not explain, (H, W)."""
    source, result = map(extract_detail, pair)
    unexplained = local_mean(np.square(result)) - np.square(project(result, source))
    return np.sqrt(unexplained.clip(0))


def project(detail: np.ndarray, onto: np.ndarray) -> np.ndarray:
    """Returns the local correlation of two images, times the local RMS of the first."""
    return local_mean(detail * onto) / np.sqrt(local_mean(np.square(onto)) + 1e-3)


def extract_detail(image: np.ndarray) -> np.ndarray:
    return high_pass(to_gray(image).astype(np.float32), DETAIL_SIGMA_PX)


def local_mean(values: np.ndarray) -> np.ndarray:
    return gaussian_blur(values, WINDOW_SIGMA_PX)


def to_gray(image: np.ndarray) -> np.ndarray:
    return cv2.cvtColor(image, cv2.COLOR_RGB2GRAY)


def moving_object_mask(flow: np.ndarray) -> np.ndarray:
    """Returns the pixels, (H, W), whose flow does not fit an affine camera motion."""
    grid = pixel_grid(size_of(flow))
    starts, ends = (points[::8, ::8].reshape(-1, 2) for points in (grid, grid + flow))
    camera, _ = cv2.estimateAffine2D(starts, ends, ransacReprojThreshold=MIN_OBJECT_SPEED_PX)
    speed = np.linalg.norm(grid + flow - cv2.transform(grid, camera), axis=2)
    return speed > MIN_OBJECT_SPEED_PX


def warping_errors(current: Pair, previous: Pair) -> tuple[float, float]:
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

    It tracks a grid by pyramidal Lucas–Kanade, since the stylizer uses Farnebäck's method and DIS.
    """
    size = size_of(current)
    points = resize(pixel_grid(size), fit_size(size, FLOW_GRID_POINTS), "bilinear")
    grays = to_gray(current), to_gray(reference)
    tracked, _, _ = cv2.calcOpticalFlowPyrLK(
        *grays, points.reshape(-1, 2), None, winSize=(21, 21), maxLevel=4, minEigThreshold=1e-6
    )
    flow = cv2.medianBlur(tracked.reshape(points.shape) - points, 5)
    return resize(flow, size, "bilinear")


def pixel_grid(size: tuple[int, int]) -> np.ndarray:
    """Returns the position of each pixel, (H, W, 2), as (x, y)."""
    return np.dstack(np.meshgrid(np.arange(size[1]), np.arange(size[0]))).astype(np.float32)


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
    return cv2.remap(image, pixel_grid(size_of(flow)) + flow, None, cv2.INTER_LINEAR)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("source", type=Path, help="the input video")
    parser.add_argument("stylized", type=Path, help="the stylized video")
    parser.add_argument("--keyframes", type=int, nargs="+", default=(), help="counted from 0")
    arguments = parser.parse_args()
    source, stylized = open_pair(arguments.source, arguments.stylized, RunSettings())
    print(measure(source.frames(), (frame.rgb for frame in stylized.frames()), arguments.keyframes))


if __name__ == "__main__":
    main()
