"""Writes images that show how each frame was made, for `run.debug`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path

import cv2
import numpy as np

from vidstyle.media.images import write_image
from vidstyle.pipeline.job import Job
from vidstyle.temporal.driver import StylizedFrame
from vidstyle.types import FloatArray, Flow

_FULL_SATURATION_PX = 8
"""Length in pixels from which a flow vector is drawn in a fully saturated colour."""


def write_debug_images(job: Job, results: Iterable[StylizedFrame]) -> Iterator[StylizedFrame]:
    """Passes stylized frames through, and writes their debug images if `run.debug` is set.

    Each frame gets one PNG in each subdirectory of `Job.debug_directory`: `flow`, `confidence` (the
    warp confidence), `renewed` (the region that was stylized anew) and `keyframe` (white for a
    keyframe, else black). Black and repeated frames are copies, and get no images.

    Raises:
        MediaError: an image cannot be written.
    """
    for result in results:
        if job.debug_directory and result.debug_maps:
            flow, confidence, renewed = result.debug_maps
            images = {
                "flow": _flow_to_rgb(flow),
                "confidence": confidence,
                "renewed": renewed,
                "keyframe": np.full(renewed.shape, result.checkpoint is not None),
            }
            for kind, image in images.items():
                path = job.debug_directory / kind / f"{Path(result.frame.name).stem}.png"
                write_image(path, (255 * image).round().astype(np.uint8))
        yield result


def _flow_to_rgb(flow: Flow) -> FloatArray:
    """Converts flow, (H, W, 2), to RGB in [0, 1], with direction as hue and length as saturation.

    The colour coding follows the Middlebury benchmark (Baker et al. 2011).
    """
    length, degrees = cv2.cartToPolar(flow[..., 0], flow[..., 1], angleInDegrees=True)
    hsv = np.dstack([degrees, (length / _FULL_SATURATION_PX).clip(0, 1), np.ones_like(length)])
    return np.asarray(cv2.cvtColor(hsv, cv2.COLOR_HSV2RGB), np.float32)
