"""Measures the accuracy of object selection by brush strokes, and of mask tracking.

    python -m benchmarks.tracking [NAME ...] [-o tracking.jpg]

Each clip composites a moving cut-out over a video, which gives ground-truth masks. It adds
rotation, deformation, a shadow, motion blur, noise and JPEG compression. The columns are the
intersection over union (IoU) after one and two strokes, after refining a rough mask, and after
tracking that mask for 10, 25 and 50 frames, and then the CPU seconds per frame.
"""

from __future__ import annotations

import argparse
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import count, islice
from math import cos, pi, radians, sin
from pathlib import Path

import cv2
import numpy as np
import numpy.typing as npt

from benchmarks.styles import SAMPLES
from vidstyle.config.settings import RunSettings
from vidstyle.media.images import write_image
from vidstyle.media.source import open_source
from vidstyle.ops.resize import resize
from vidstyle.tracking.brush import brush
from vidstyle.tracking.follow import Follower
from vidstyle.types import BoolMask, FloatArray, ImageUint8, Mask

HEIGHT = 216
WIDTH = 384
EVALUATION_FRAMES = (10, 25, 50)

Layer = npt.NDArray[np.float32]
"""(H, W, 4) RGBA in [0, 1]."""


@dataclass(frozen=True)
class OutlinedObject:
    """An object in a sample image or video, with a hand-drawn outline of (x, y) pixels."""

    file: str
    frame: int
    outline: tuple[tuple[int, int], ...]
    whitening: float = 0
    """Blend weight towards white, in [0, 1]."""

    def cut_outs(self) -> list[Layer]:
        """Segments the object with GrabCut. Returns a single layer."""
        source = open_source(SAMPLES / self.file, RunSettings())
        image = next(source.frames(self.frame)).rgb
        inside = np.zeros(image.shape[:2], np.uint8)
        cv2.fillPoly(inside, [np.array(self.outline)], 1)
        kernel = np.ones((13, 13), np.uint8)
        labels = np.where(inside, cv2.GC_PR_FGD, cv2.GC_PR_BGD).astype(np.uint8)
        labels[cv2.erode(inside, kernel) > 0] = cv2.GC_FGD
        labels[cv2.dilate(inside, kernel) == 0] = cv2.GC_BGD
        models = np.zeros((2, 1, 65))
        rect = (0, 0, 0, 0)
        cv2.setRNGSeed(0)
        cv2.grabCut(image, labels, rect, models[0], models[1], 5, cv2.GC_INIT_WITH_MASK)
        alpha = (labels % 2).astype(np.float32)  # GC_FGD and GC_PR_FGD are odd
        alpha = cv2.morphologyEx(alpha, cv2.MORPH_OPEN, np.ones((5, 5)))
        alpha = cv2.GaussianBlur(cv2.erode(alpha, np.ones((3, 3))), (0, 0), 0.7)
        colors = image / np.float32(255)
        colors += self.whitening * (1 - colors)
        left, top, width, height = cv2.boundingRect(inside)
        return [np.dstack([colors, alpha])[top : top + height, left : left + width]]


class RunningRabbit:
    """The running rabbit of `runner.mp4`, as an articulated object."""

    def cut_outs(self) -> list[Layer]:
        """Segments the rabbit by median background subtraction. Returns one layer per frame."""
        source = open_source(SAMPLES / "runner.mp4", RunSettings())
        images = [frame.rgb for frame in islice(source.frames(), 24)]
        background = np.median(images, axis=0)
        layers = []
        for image in images[5:20]:
            foreground = (np.abs(image - background).max(axis=2) > 20).astype(np.uint8)
            foreground = cv2.morphologyEx(foreground, cv2.MORPH_OPEN, np.ones((3, 3)))
            outlines = cv2.findContours(foreground, cv2.RETR_EXTERNAL, cv2.CHAIN_APPROX_NONE)[0]
            rabbit = max(outlines, key=cv2.contourArea)
            alpha = cv2.drawContours(np.zeros(foreground.shape), [rabbit], -1, 1, cv2.FILLED)
            alpha = cv2.GaussianBlur(cv2.erode(alpha, np.ones((3, 3))), (0, 0), 0.7)
            layer = np.dstack([image / 255, alpha]).astype(np.float32)
            padded = cv2.copyMakeBorder(layer, 60, 60, 60, 60, cv2.BORDER_CONSTANT)
            left, top, width, height = cv2.boundingRect(rabbit)
            x = left + width // 2
            y = top + height // 2
            layers.append(padded[y : y + 120, x : x + 120])
        return layers


BUNNY = (
    (88, 60), (95, 44), (122, 54), (165, 73), (195, 72), (203, 40), (215, 34), (235, 40), (246, 55),
    (255, 30), (270, 28), (284, 43), (276, 52), (278, 95), (285, 110), (298, 160), (306, 200),
    (302, 235), (290, 265), (270, 293), (268, 309), (250, 311), (225, 296), (200, 293), (180, 280),
    (166, 260), (161, 200), (172, 170), (172, 135), (140, 100), (100, 78),
)  # fmt: skip
CAT = OutlinedObject(
    "cat.jpg",
    0,
    ((40, 0), (38, 60), (40, 120), (45, 170), (95, 220), (150, 262), (240, 285), (310, 262),
     (320, 200), (345, 165), (362, 130), (365, 80), (372, 65), (395, 0)),
)  # fmt: skip
WOMAN = OutlinedObject(
    "face.jpg",
    0,
    ((155, 60), (170, 40), (200, 25), (230, 15), (270, 20), (295, 45), (298, 90), (285, 120),
     (270, 135), (265, 165), (290, 200), (302, 230), (305, 245), (345, 270), (352, 300), (40, 300),
     (70, 255), (110, 235), (115, 190), (130, 165), (160, 150), (185, 150), (180, 125), (165, 110),
     (153, 85)),
)  # fmt: skip
GREY = OutlinedObject("clip.mp4", 49, BUNNY)
WHITE = OutlinedObject("clip.mp4", 49, BUNNY, whitening=0.65)


@dataclass(frozen=True)
class Pose:
    """Position, size, rotation and bend of an object. Lengths are fractions of `HEIGHT`."""

    x: float
    y: float
    height: float
    degrees: float = 0
    bend: float = 0


Motion = Callable[[float], Pose]
"""Maps the time in frames to a pose."""


def render_pose(cut_out: Layer, pose: Pose) -> Layer:
    """Renders a cut-out into a frame-sized layer with premultiplied alpha."""
    scale = pose.height * HEIGHT / len(cut_out)
    small = cv2.resize(cut_out, None, fx=scale, fy=scale, interpolation=cv2.INTER_AREA)
    small[..., :3] *= small[..., 3:]
    height, width = small.shape[:2]
    x, y = np.meshgrid(np.arange(WIDTH), np.arange(HEIGHT))
    x = x - pose.x * HEIGHT
    y = y - pose.y * HEIGHT
    angle = radians(pose.degrees)
    down = cos(angle) * y - sin(angle) * x
    across = cos(angle) * x + sin(angle) * y + pose.bend * height * np.sin(3 * down / height)
    source = np.dstack([across + width / 2, down + height / 2]).astype(np.float32)
    return np.asarray(cv2.remap(small, source, None, cv2.INTER_LINEAR), np.float32)


def render_with_motion_blur(cut_out: Layer, motion: Motion, frame: int) -> Layer:
    """Averages four renderings over a 180° shutter."""
    samples = [render_pose(cut_out, motion(frame + eighth / 8)) for eighth in range(4)]
    return np.mean(samples, axis=0, dtype=np.float32)


def composite(layer: Layer, background: FloatArray) -> FloatArray:
    """Composites a premultiplied layer over a background, (H, W, 3)."""
    return layer[..., :3] + (1 - layer[..., 3:]) * background


def loop_video(name: str, frames: int) -> Iterator[FloatArray]:
    """Loops the first frames of a sample video forward and backward."""
    source = open_source(SAMPLES / name, RunSettings())
    originals = (frame.rgb for frame in islice(source.frames(), frames))
    images = [resize(original, (HEIGHT, WIDTH), "bilinear") for original in originals]
    while True:
        for image in images:
            yield image / np.float32(255)
        images.reverse()


def pan(name: str, left: int, top: int, step: int) -> Iterator[FloatArray]:
    """Pans across a photo by `step` pixels per frame."""
    source = open_source(SAMPLES / name, RunSettings())
    photo = next(source.frames()).rgb / np.float32(255)
    for x in count(left, step):
        view = np.array([[1, 0, -x], [0, 1, -top]], np.float32)
        yield cv2.warpAffine(photo, view, (WIDTH, HEIGHT), borderMode=cv2.BORDER_REFLECT)


@dataclass(frozen=True)
class Clip:
    """An object that moves over a background video, optionally behind an occluder."""

    target: OutlinedObject | RunningRabbit
    motion: Motion
    background: Callable[[], Iterator[FloatArray]]
    occluder: OutlinedObject | None = None
    occluder_motion: Motion = lambda _: Pose(0, 0, 1)

    def frames(self) -> Iterator[tuple[ImageUint8, BoolMask]]:
        """Yields each frame and its ground-truth mask."""
        random = np.random.default_rng(0)
        layers = self.target.cut_outs()
        layers += layers[-2:0:-1]  # loop forward and backward
        occluder = None if self.occluder is None else self.occluder.cut_outs()[0]
        for index, background in enumerate(self.background()):
            layer = render_with_motion_blur(layers[index % len(layers)], self.motion, index)
            alpha = layer[..., 3]
            shadow = np.roll(cv2.GaussianBlur(alpha, (0, 0), 6), (8, 12), (0, 1))
            image = composite(layer, background * (1 - 0.4 * shadow[..., None]))
            if occluder is not None:
                layer = render_with_motion_blur(occluder, self.occluder_motion, index)
                image = composite(layer, image)
                alpha = alpha * (1 - layer[..., 3])
            noisy = image + random.normal(0, 0.02, image.shape)
            rgb = (255 * noisy.clip(0, 1)).astype(np.uint8)
            encoded = cv2.imencode(".jpg", rgb, [cv2.IMWRITE_JPEG_QUALITY, 50])[1]
            yield np.asarray(cv2.imdecode(encoded, cv2.IMREAD_COLOR), np.uint8), alpha > 0.5


def wave(time: float, frames: float) -> float:
    """Returns a sine with a period of `frames`."""
    return sin(2 * pi * time / frames)


CLIPS = {
    "turns": Clip(
        CAT,
        lambda t: Pose(0.5 + 0.015 * t, 0.55, 0.6 + 0.15 * wave(t, 90), 40 * wave(t, 75), 0.05),
        lambda: loop_video("flight.mp4", 74),
    ),
    "bends": Clip(
        GREY,
        lambda t: Pose(1.3 - 0.014 * t, 0.5, 0.7, 10 * wave(t, 38), 0.08 * wave(t, 31)),
        lambda: loop_video("runner.mp4", 24),
    ),
    "white on white": Clip(
        WHITE,
        lambda t: Pose(0.4 + 0.015 * t, 0.5, 0.6, 12 * wave(t, 50), 0.05 * wave(t, 38)),
        lambda: pan("photo.jpg", 250, 0, 0),
    ),
    "similar distractor": Clip(
        GREY,
        lambda t: Pose(0.7 + 0.01 * t, 0.5, 0.8, 10 * wave(t, 56), 0.05 * wave(t, 38)),
        lambda: loop_video("clip.mp4", 50),
    ),
    "half hidden": Clip(
        CAT,
        lambda t: Pose(0.6 + 0.008 * t, 0.5, 0.55, 10 * wave(t, 63)),
        lambda: loop_video("clip.mp4", 50),
        WOMAN,
        lambda t: Pose(0.06 * t - 0.4, 0.65, 0.75),
    ),
    "leaves and returns": Clip(
        WOMAN,
        lambda t: Pose(0.9 + 1.5 * wave(t, 100), 0.55, 0.6, 8 * wave(t, 44)),
        lambda: pan("photo.jpg", 0, 150, 3),
    ),
    "runs and tumbles": Clip(
        RunningRabbit(),
        lambda t: Pose(0.9 + 0.6 * wave(t, 60), 0.5 + 0.2 * wave(t, 17), 0.62, 25 * wave(t, 23)),
        lambda: loop_video("flight.mp4", 74),
    ),
    "small and fast": Clip(
        CAT,
        lambda t: Pose(0.9 + 0.7 * wave(t, 42), 0.5 + 0.25 * wave(t, 23), 0.25, 50 * wave(t, 31)),
        lambda: loop_video("tower.mp4", 24),
    ),
}


def simulate_stroke(truth: BoolMask) -> BoolMask:
    """Simulates a brush stroke through the interior of a mask."""
    distance = cv2.distanceTransform(truth.astype(np.uint8), cv2.DIST_L2, 5)
    inner = np.argwhere(distance > 0.45 * distance.max())
    first = inner[0]
    last = inner[np.square(inner - first).sum(axis=1).argmax()]
    middle = np.argwhere(distance == distance.max())[0]
    line = np.array([first, middle, last], np.int32)[:, ::-1]
    stroke = cv2.polylines(np.zeros(truth.shape, np.uint8), [line], False, 1, 7)
    return (stroke > 0) & truth


def simulate_correction(mask: Mask, truth: BoolMask) -> BoolMask:
    """Simulates a corrective stroke over the largest misclassified component."""
    errors = []
    for wrong in (truth & (mask <= 0.5), ~truth & (mask > 0.5)):
        parts = cv2.connectedComponents(wrong.astype(np.uint8))[1]
        errors += [parts == part for part in range(1, parts.max() + 1)]
    return simulate_stroke(max(errors, key=np.sum))


def rough_mask(truth: BoolMask) -> Mask:
    """Simulates a hand-drawn mask by dilation and polygon approximation."""
    dilated = cv2.dilate(truth.astype(np.uint8), np.ones((9, 9), np.uint8))
    outlines = cv2.findContours(dilated, cv2.RETR_EXTERNAL, cv2.CHAIN_APPROX_NONE)[0]
    corners = cv2.approxPolyDP(max(outlines, key=len), 5, True)
    return cv2.fillPoly(np.zeros(truth.shape, np.float32), [corners], 1)


def iou(mask: Mask, truth: BoolMask) -> float:
    """Returns the intersection over union, or 1 if both masks are empty."""
    prediction = mask > 0.5
    union = (prediction | truth).sum()
    return float((prediction & truth).sum() / union) if union else 1.0


def draw_outline(image: ImageUint8, mask: Mask) -> ImageUint8:
    """Draws the outline of a mask in red on a copy of the image."""
    outline = cv2.morphologyEx((mask > 0.5).astype(np.uint8), cv2.MORPH_GRADIENT, np.ones((3, 3)))
    marked = image.copy()
    marked[outline > 0] = (255, 0, 0)
    return marked


def main() -> None:
    """Prints the scores of each clip and writes a contact sheet."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help=", ".join(CLIPS))
    parser.add_argument("-o", "--output", type=Path, default="tracking.jpg")
    options = parser.parse_args()
    headers = "".join(f"{index:>8}" for index in EVALUATION_FRAMES)
    print(f"{'':20}  stroke  second   rough{headers}  s/frame")
    rows = []
    for name in options.names or CLIPS:
        frames = CLIPS[name].frames()
        image, truth = next(frames)
        empty = np.zeros(truth.shape, np.float32)
        selected = brush(image, empty, simulate_stroke(truth))
        corrected = brush(image, selected, simulate_correction(selected, truth))
        tracker = Follower(image, rough_mask(truth))
        initial_masks = [selected, corrected, tracker.mask]
        scores = [iou(mask, truth) for mask in initial_masks]
        strip = [draw_outline(image, mask) for mask in initial_masks]
        seconds = 0.0
        for index, (image, truth) in enumerate(islice(frames, max(EVALUATION_FRAMES)), start=1):
            start = time.process_time()
            mask = tracker.follow(image)
            seconds += time.process_time() - start
            if index in EVALUATION_FRAMES:
                scores.append(iou(mask, truth))
                strip.append(draw_outline(image, mask))
        columns = "".join(f"{score:8.2f}" for score in scores)
        print(f"{name:20}{columns}{seconds / max(EVALUATION_FRAMES):9.3f}", flush=True)
        rows.append(np.hstack(strip))
    write_image(options.output, np.vstack(rows))


if __name__ == "__main__":
    main()
