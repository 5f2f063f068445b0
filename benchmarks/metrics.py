"""Measures the temporal consistency, fidelity and evenness of a stylized video, at its own size.

    python -m benchmarks.metrics source.mp4 stylized.mp4 [--keyframes 0 24 48] [--change-map PNG]
    python -m benchmarks.metrics clean/alley_2 stylized/ \\
        --flow flow/alley_2 --occlusions occlusions/alley_2

The two videos must start with the same frame. The stylized one may come from any program.

**Warping error** (after Lai et al. 2018, arXiv 1808.00449): the RMS difference, in 8-bit grey
levels, between two frames, one of them warped bilinearly by the source's optical flow. Occlusions
are excluded. A gap of 1 frame measures flicker, and a gap of 10 frames slow drift. Interpolation
gives even steady strokes an error, which grows with their sharpness, so read the two together.

The flow is estimated, and then motion boundaries are excluded too. Or it is the ground truth, in
the layout of MPI Sintel: `frame_0001.flo` leads from the first frame into the second, and
`frame_0001.png` is white where the first is occluded in the second. Longer gaps chain these files.
The warping error covers only the pairs of frames that have a flow file, and is `nan` for a gap that
no chain of files spans. The other metrics cover all frames.

**Still change**: the mean absolute change per frame, in 8-bit grey levels, where the source stays
still throughout a shot. This figure needs no flow, so it shows strokes that wobble on a plain wall.
It is meant for a static camera: the strokes of a clear sky rightly move in a pan. `--change-map`
writes the mean change per frame of every pixel as an image, in which white is 32 grey levels.

**Sharpness**: the variance of the Laplacian, relative to that of the source.

**Detail left**: that variance in the last third of the frames, relative to the first frame's.

**Fidelity**: where the source's detail differs from that of 4 frames earlier, the fraction of the
pixels at which the result's detail correlates better with the current one. The source scores 1,
and a frozen video about 0.5 or less.

**Evenness**: the stroke energy on moving objects between keyframes, relative to that on keyframes.
Stroke energy is the mean local RMS of the detail that the source's detail does not explain. A
subject that turns into a photograph between keyframes scores near 0.
"""

import argparse
import re
import sys
from collections import defaultdict, deque
from collections.abc import Container, Iterable
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from typing import NamedTuple

import cv2
import numpy as np

from vidstyle.config.sections import SourceSettings
from vidstyle.errors import MediaError, UsageError, VidstyleError
from vidstyle.flow.estimators import read_flow_file
from vidstyle.media.decoding.source import open_source
from vidstyle.media.images.files import read_image, write_image
from vidstyle.ops.filters import gaussian_blur, grow_mask, high_pass
from vidstyle.ops.resize import fit_size, resize, size_of
from vidstyle.ops.warp import out_of_view_mask, resize_flow
from vidstyle.shots.cuts import split_shots
from vidstyle.types import Frame, Size

GAPS = (1, 10)
"""Distances between the frames that the warping error compares."""
FIDELITY_GAP_FRAMES = 4
DETAIL_SIGMA_PX = 3
WINDOW_SIGMA_PX = 4
MIN_CHANGE_GREY_LEVELS = 8
"""Local RMS difference of the source's detail, in 8-bit grey levels, that counts as a change."""
MIN_OBJECT_SPEED_PX = 1
"""Per frame, relative to the camera."""
MIN_COVERAGE = 0.99
"""Fraction of an interpolated pixel that must come from valid pixels."""
MAX_OVERSHOOT_PX = 1 - MIN_COVERAGE
"""How far outside the image a flow vector may end, and still give a pixel `MIN_COVERAGE`."""
MAX_ROUNDING_PX = 4
"""By which scaling and encoding can change the shape of a frame."""
FLOW_GRID_POINTS = 128
"""Tracked points along the longer side."""
MAX_STILL_RANGE_GREY_LEVELS = 11
"""Largest difference, in 8-bit grey levels, between any two values of a still pixel of the
source."""
STILL_MARGIN_PX = 10
"""Distance from the source's moving pixels, in pixels, within which no pixel counts as still."""
CHANGE_MAP_GAIN = 8
"""Factor by which `--change-map` amplifies the change per frame."""

Pair = tuple[np.ndarray, np.ndarray]
"""A source frame and its stylization, (H, W, 3) uint8 RGB."""


class VideoMetrics(NamedTuple):
    """Metrics of a stylized video. Each is NaN or infinite if there is nothing to measure it on."""

    rms_errors: dict[int, float]
    """Warping error by gap, in 8-bit grey levels."""
    source_rms_errors: dict[int, float]
    sharpness: float
    detail_left: float
    fidelity: float
    evenness: float
    still_change: float
    """Mean absolute change per frame where the source stays still, in 8-bit grey levels."""
    source_still_change: float
    """The source's own change per frame at its still pixels, in 8-bit grey levels."""
    still_fraction: float
    """Fraction of the pixels at which the source stays still."""
    change_map: np.ndarray
    """Mean absolute change per frame of each pixel, (H, W) in 8-bit grey levels."""

    def normalized_error(self, gap: int) -> float:
        """Returns the squared warping error over the source's, divided by the sharpness."""
        return (self.rms_errors[gap] / self.source_rms_errors[gap]) ** 2 / self.sharpness

    def __str__(self) -> str:
        errors = ", ".join(
            f"{self.rms_errors[gap]:.2f} at gap {gap} (source {self.source_rms_errors[gap]:.2f})"
            for gap in GAPS
        )
        return (
            f"warping error {errors}; sharpness {self.sharpness:.2f}; "
            f"detail left {self.detail_left:.2f}; "
            f"fidelity {self.fidelity:.2f}; evenness {self.evenness:.2f}; "
            f"still change {self.still_change:.2f} (source {self.source_still_change:.2f}) "
            f"on {self.still_fraction:.0%} of the pixels"
        )


class ShotChange:
    """Sums how much each pixel of a shot changes from frame to frame.

    Attributes:
        steps: the number of frames after the first.
        sums: the absolute changes of the source and the result, (2, H, W) in 8-bit grey levels.
    """

    def __init__(self, first: Pair) -> None:
        self.steps = 0
        self.sums = np.zeros((2, *size_of(first[0])))
        self._previous = first
        self._lowest = self._highest = first[0]

    def add(self, pair: Pair) -> None:
        """Adds the next frame of the shot."""
        self.steps += 1
        self.sums += [
            change.mean(axis=2) for change in map(cv2.absdiff, pair, self._previous, strict=True)
        ]
        self._previous = pair
        self._lowest = np.minimum(self._lowest, pair[0])
        self._highest = np.maximum(self._highest, pair[0])

    def still_mask(self) -> np.ndarray:
        """Returns the pixels, (H, W), at which the source has stayed still."""
        has_moved = (self._highest - self._lowest).max(axis=2) > MAX_STILL_RANGE_GREY_LEVELS
        return grow_mask(has_moved.astype(np.float32), STILL_MARGIN_PX) == 0


@dataclass
class GroundTruth:
    """The directories of one scene in the layout of MPI Sintel."""

    flows: Path
    occlusions: Path
    first_number: int = 1
    """In the names of the files that belong to the source's first frame."""

    def __post_init__(self) -> None:
        # `track` needs each file for `max(GAPS)` frames in a row.
        self.read = lru_cache(max(GAPS) + 1)(self._read)

    def flow_path(self, index: int) -> Path:
        """Returns the path of the flow from the frame with this zero-based index into the next."""
        return self.flows / f"frame_{self.first_number + index:04}.flo"

    def count_pairs(self, first: int, last: int) -> int:
        """Counts the pairs of consecutive frames, from index `first` to `last`, that have flow."""
        return sum(self.flow_path(index).is_file() for index in range(first, last))

    def _read(self, index: int, size: Size) -> tuple[np.ndarray, np.ndarray]:
        """Returns the flow from a frame into the next, (H, W, 2), and what stays visible, (H, W).

        Raises:
            MediaError: a file is missing, damaged, or not of the source's `size`.
        """
        flow_path = self.flow_path(index)
        mask_path = self.occlusions / f"{flow_path.stem}.png"
        if not mask_path.is_file():
            raise MediaError(f"{mask_path}: missing; --occlusions needs a mask for each flow file")
        flow, mask = read_flow_file(flow_path), read_image(mask_path)
        for path, values in (flow_path, flow), (mask_path, mask):
            if size_of(values) != size:
                raise MediaError(
                    f"{path}: not of the source's size, {size[1]}×{size[0]}; "
                    "give the frames that it belongs to as the source"
                )
        is_visible = mask[..., 0] == 0
        if not (is_visible & ~out_of_view_mask(flow, MAX_OVERSHOOT_PX)).any():
            raise MediaError(f"{flow_path} and {mask_path} leave no pixel to compare; check both")
        return flow, is_visible.astype(np.float32)

    def track(self, frame: Frame, gap: int, size: Size) -> tuple[np.ndarray, np.ndarray]:
        """Returns the flow from `gap` frames ago into a frame, and where it holds, at `size`."""
        source_size = size_of(frame.rgb)
        flow = np.zeros((*source_size, 2), np.float32)
        visibility = np.ones(source_size, np.float32)
        for index in range(frame.index - gap, frame.index):
            step, step_visibility = self.read(index, source_size)
            visibility *= warp(step_visibility, flow)
            flow += warp(step, flow)
        flow = resize_flow(flow, size, "area")
        return flow, (resize(visibility, size, "area") > MIN_COVERAGE) & ~out_of_view_mask(
            flow, MAX_OVERSHOOT_PX
        )


def measure(
    source: Iterable[Frame],
    stylized: Iterable[np.ndarray],
    keyframes: Container[int] = (),
    truth: GroundTruth | None = None,
) -> VideoMetrics:
    """Computes the metrics of stylized frames, (H, W, 3) uint8 RGB, within each shot.

    Only the evenness needs the indices of the `keyframes`. With a `truth`, the video is one shot.
    """
    sums: dict[object, np.ndarray] = defaultdict(lambda: np.zeros(2))  # denominator, numerator
    details = []
    total_change = steps = 0
    outputs = iter(stylized)
    for shot in [source] if truth else (shot.frames for shot in split_shots(source)):
        history: deque[Pair] = deque(maxlen=max(GAPS))
        for frame, output in zip(shot, outputs, strict=False):
            original = resize(frame.rgb, size_of(output), "area")
            pair = original, output
            if not history:
                change = ShotChange(pair)
            else:
                change.add(pair)
            details.append(sharpness(output))
            sums["sharpness"] += sharpness(original), details[-1]
            for gap in (gap for gap in GAPS if gap <= len(history)):
                if truth and truth.count_pairs(frame.index - gap, frame.index) < gap:
                    continue
                if truth:  # the ground-truth flow leads forwards
                    target, other = history[-gap], pair
                    flow, is_valid = truth.track(frame, gap, size_of(output))
                else:
                    target, other = pair, history[-gap]
                    flow = estimate_flow(target[0], other[0])
                    is_valid = valid_flow_mask(flow, estimate_flow(other[0], target[0]))
                if is_valid.any():
                    sums["source", gap] += 1, squared_error(target[0], other[0], flow, is_valid)
                    sums["result", gap] += 1, squared_error(target[1], other[1], flow, is_valid)
            if len(history) >= FIDELITY_GAP_FRAMES:
                sums["fidelity"] += count_faithful_pixels(pair, history[-FIDELITY_GAP_FRAMES][0])
            if history and keyframes:
                is_moving = moving_object_mask(estimate_flow(original, history[-1][0]))
                kind = "keyframe" if frame.index in keyframes else "between"
                sums[kind] += is_moving.sum(), stroke_energy(pair)[is_moving].sum()
            history.append(pair)
        if not history:  # the stylized video has ended
            break
        is_still = change.still_mask()
        still_count = change.steps * is_still.sum()
        sums["still pixels"] += change.steps * is_still.size, still_count
        sums["still source"] += still_count, change.sums[0, is_still].sum()
        sums["still result"] += still_count, change.sums[1, is_still].sum()
        total_change += change.sums[1]
        steps += change.steps

    def ratio(name: object) -> float:
        denominator, numerator = sums[name]
        return numerator / denominator

    with np.errstate(invalid="ignore", divide="ignore"):
        return VideoMetrics(
            rms_errors={gap: np.sqrt(ratio(("result", gap))) for gap in GAPS},
            source_rms_errors={gap: np.sqrt(ratio(("source", gap))) for gap in GAPS},
            sharpness=ratio("sharpness"),
            detail_left=np.mean(details[-len(details) // 3 :]) / details[0],
            fidelity=ratio("fidelity"),
            evenness=ratio("between") / ratio("keyframe"),
            still_change=ratio("still result"),
            source_still_change=ratio("still source"),
            still_fraction=ratio("still pixels"),
            change_map=total_change / max(steps, 1),
        )


def sharpness(image: np.ndarray) -> float:
    """Returns the variance of the Laplacian of (H, W, 3) uint8 RGB."""
    return float(cv2.Laplacian(to_gray(image), cv2.CV_64F).var())


def count_faithful_pixels(current: Pair, earlier_source: np.ndarray) -> tuple[int, int]:
    """Returns how many pixels of the source have changed, and at how many the result follows."""
    source, result, earlier = map(extract_detail, (*current, earlier_source))
    has_changed = local_mean(np.square(source - earlier)) > MIN_CHANGE_GREY_LEVELS**2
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


def squared_error(
    image: np.ndarray, other: np.ndarray, flow: np.ndarray, is_valid: np.ndarray
) -> float:
    """Returns the mean squared difference of an image and another, which is warped to it."""
    difference = image - warp(other.astype(np.float32), flow)
    return float(np.square(difference[is_valid]).mean())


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
    return is_consistent & is_smooth & ~out_of_view_mask(flow, MAX_OVERSHOOT_PX)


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
    parser.add_argument("--flow", type=Path, help="a directory of ground-truth .flo files")
    parser.add_argument("--occlusions", type=Path, help="a directory of their occlusion masks")
    parser.add_argument("--change-map", type=Path, help="a PNG file for the change per frame")
    try:
        print(report(parser.parse_args()))
    except VidstyleError as error:
        sys.exit(f"error: {error}")


def report(arguments: argparse.Namespace) -> str:
    """Measures the files that the command line names."""
    if bool(arguments.flow) != bool(arguments.occlusions):
        raise UsageError("--flow and --occlusions need each other; give both directories")
    if arguments.change_map and arguments.change_map.suffix.lower() != ".png":
        raise UsageError(f"--change-map: {arguments.change_map} must end in .png")
    source, stylized = open_source(arguments.source), open_source(arguments.stylized)
    if stylized.info.kind != "video" or stylized.info.frames != source.info.frames:
        stylized = open_source(arguments.stylized, SourceSettings(fps=float(source.info.rate)))
    count, total = stylized.info.frames, source.info.frames
    if count > total:
        raise UsageError(
            f"{arguments.stylized}: has {count} frames, but the source {total}; give its own source"
        )
    height, width = stylized.info.size
    expected_height = width * source.info.height / source.info.width
    if abs(height - expected_height) > MAX_ROUNDING_PX:
        raise UsageError(f"{arguments.stylized}: not of the source's shape; crop both alike")
    first, first_stylized = (parse_sintel_number(video.names[0]) for video in (source, stylized))
    if None not in (first, first_stylized) and first != first_stylized:
        raise UsageError(
            f"{arguments.stylized}: starts at frame {first_stylized}, but the source at {first}; "
            "give the same frames"
        )
    truth = None
    scope = f"{count} of {total} frames"
    if arguments.flow:
        truth = GroundTruth(arguments.flow, arguments.occlusions, 1 if first is None else first)
        pairs = truth.count_pairs(0, count - 1)
        if not pairs:
            raise UsageError(
                f"--flow: {arguments.flow} has no file for a pair of the stylized frames, "
                f"such as {truth.flow_path(0).name}; give the flow directory of this scene"
            )
        scope += f", true flow for {pairs} of {count - 1} pairs"
    images = (frame.rgb for frame in stylized.frames())
    metrics = measure(source.frames(), images, arguments.keyframes, truth)
    if arguments.change_map:
        amplified = cv2.convertScaleAbs(metrics.change_map, alpha=CHANGE_MAP_GAIN)
        write_image(arguments.change_map, amplified)
    return f"{scope}: {metrics}"


def parse_sintel_number(name: str) -> int | None:
    """Returns the number in a name such as `frame_0001.png`. A part of a scene starts later."""
    match = re.match(r"frame_(\d{4})\.", name)
    return int(match[1]) if match else None


if __name__ == "__main__":
    main()
