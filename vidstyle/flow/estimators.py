"""Optical flow by each value of `--flow`: an estimator, or a directory of .flo files."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from pathlib import Path

import cv2
import numpy as np
import numpy.typing as npt
import torch

from vidstyle.errors import MediaError, UsageError, WeightsError
from vidstyle.flow.warp import resize_flow
from vidstyle.imaging import to_tensor
from vidstyle.types import Flow, Frame, Rgb

Gray = npt.NDArray[np.uint8]

Estimator = Callable[[Rgb, Rgb], Flow]
"""(current, reference), two (H, W, 3) uint8 pictures of one size → the flow from `current` into
`reference`.

Results are deterministic, whatever the number of threads.
"""

Flows = Callable[[Frame, Frame], Flow]
"""(current, reference), two frames of a film → the flow from `current` into `reference`, at the
size of `current`."""

_DIS_SMALLEST_SIDE = 64
"""OpenCV's DIS crashes at some sizes just above 12 pixels."""
_NOISE = 0.5
"""Difference between vectors, in pixels, up to which it counts as noise."""
_GRAIN = 6
"""Distance in pixels over which that noise is averaged."""
_RAFT_SMALLEST_SIDE = 128
_RAFT_UNIT = 8
"""RAFT needs sides that are multiples of this."""
_FAR = 1e4
"""Pixels that lead outside every picture. Vectors in .flo files are longer if they are unknown."""


def make_flows(name: str, device: str = "cpu") -> Flows:
    """Returns a function for the flow between frames.

    Args:
        name: value of `--flow`.
        device: where networks run.

    Raises:
        UsageError: torchvision is missing.
        WeightsError: RAFT's weights cannot be downloaded.
    """
    if name == "raft":
        estimator: Estimator = Raft(device)
    elif name in ESTIMATORS:
        estimator = ESTIMATORS[name]
    else:
        return partial(read_flow, Path(name))
    return lambda current, reference: estimator(current.rgb, reference.rgb)


def read_flow(directory: Path, current: Frame, reference: Frame) -> Flow:
    """Reads a Middlebury .flo file from a directory, as artistic-videos names them.

    `backward_3_2.flo` is the flow from frame 3 into frame 2, and `forward_2_3.flo` back. Frame 1 is
    the first painted one.

    Raises:
        MediaError: the file is missing or damaged.
    """
    way = "backward" if reference.index < current.index else "forward"
    path = directory / f"{way}_{current.index + 1}_{reference.index + 1}.flo"
    try:  # without OpenCV, which opens only ASCII paths on Windows
        values = np.fromfile(path, np.float32)
        width, height = values[1:3].view(np.int32)  # after a magic number
        flow = values[3:].reshape(height, width, 2)
    except (OSError, ValueError):
        raise MediaError(
            f"{path}: is missing, damaged, or not a .flo file; write it again"
        ) from None
    known = np.nan_to_num(flow, nan=_FAR).clip(-_FAR, _FAR)
    return resize_flow(known, current.rgb.shape[:2])


class Raft:
    """RAFT (Teed & Deng 2020) from torchvision: slower, but better at large motion."""

    def __init__(self, device: str) -> None:
        try:
            from torchvision.models.optical_flow import Raft_Large_Weights, raft_large
        except (ImportError, RuntimeError) as error:
            raise UsageError(
                f"flow.estimator raft needs torchvision ({error}): "
                "pip install torchvision, or use farneback"
            ) from None
        try:
            network = raft_large(weights=Raft_Large_Weights.DEFAULT, progress=False)
        except OSError as error:
            raise WeightsError(
                f"flow.estimator raft: its weights cannot be downloaded ({error}); use farneback"
            ) from None
        self._network = network.to(device).eval()
        self._device = device

    @torch.no_grad()
    def __call__(self, current: Rgb, reference: Rgb) -> Flow:
        """See `Estimator`."""
        height, width = current.shape[:2]
        steps = self._network(self._input(current), self._input(reference))
        flow = steps[-1][0, :, :height, :width].permute(1, 2, 0)
        return np.ascontiguousarray(flow.float().cpu().numpy())

    def _input(self, picture: Rgb) -> torch.Tensor:
        sides = [-(-side // _RAFT_UNIT) * _RAFT_UNIT for side in picture.shape[:2]]
        height, width = np.maximum(sides, _RAFT_SMALLEST_SIDE).tolist()
        return 2 * to_tensor(_padded(picture, height, width), self._device) - 1


def farneback(current: Rgb, reference: Rgb) -> Flow:
    """Farnebäck's flow, refined by DIS at full size.

    The refinement reduces the vectors that are off by more than a pixel from 25 % to 1 %. Blurred
    pictures, large patches and a high smoothness keep the flow from following codec noise in flat
    areas, such as sky.
    """
    one = _prepared(current)
    other = _prepared(reference)
    coarse = cv2.calcOpticalFlowFarneback(
        one,
        other,
        None,
        pyr_scale=0.5,
        levels=5,
        winsize=25,
        iterations=3,
        poly_n=7,
        poly_sigma=1.5,
        flags=0,
    )
    search = cv2.DISOpticalFlow.create(cv2.DISOPTICAL_FLOW_PRESET_MEDIUM)
    search.setFinestScale(0)
    search.setVariationalRefinementIterations(10)
    search.setVariationalRefinementAlpha(40.0)
    search.setPatchSize(12)
    search.setPatchStride(4)
    height, width = current.shape[:2]
    flow = search.calc(one, other, coarse)
    return _denoised(np.asarray(flow[:height, :width], np.float32))


def none(current: Rgb, reference: Rgb) -> Flow:
    """Zero flow, for static cameras and as a baseline."""
    return np.zeros((*current.shape[:2], 2), np.float32)


ESTIMATORS: dict[str, Estimator] = {"farneback": farneback, "none": none}
"""Estimators without a network to load. `Raft` is the other one."""


def _prepared(picture: Rgb) -> Gray:
    """Returns a slightly blurred grey picture, large enough for DIS."""
    gray = cv2.cvtColor(picture, cv2.COLOR_RGB2GRAY)
    blurred = cv2.GaussianBlur(gray, (0, 0), 1)
    return _padded(np.asarray(blurred, np.uint8), _DIS_SMALLEST_SIDE, _DIS_SMALLEST_SIDE)


def _denoised(flow: Flow) -> Flow:
    """Smooths out noise, which would make strokes wobble. Motion boundaries stay sharp."""
    parts = [cv2.bilateralFilter(part, 0, _NOISE, _GRAIN) for part in cv2.split(flow)]
    return np.asarray(np.dstack(parts), np.float32)


def _padded(values: npt.NDArray[np.uint8], height: int, width: int) -> npt.NDArray[np.uint8]:
    """Repeats the last row and column until a picture is at least so large."""
    down = max(height - values.shape[0], 0)
    across = max(width - values.shape[1], 0)
    padded = cv2.copyMakeBorder(values, 0, down, 0, across, cv2.BORDER_REPLICATE)
    return np.asarray(padded, np.uint8)
