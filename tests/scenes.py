"""A synthetic video with ground-truth optical flow and occlusion between any two frames.

The camera moves over a background image, and a textured disc moves in front of it.
"""

from dataclasses import dataclass
from functools import cached_property, lru_cache

import cv2
import numpy as np
import numpy.typing as npt

from vidstyle.types import Flow

Array = npt.NDArray[np.float64]


def procedural_image(height: int, width: int, seed: int = 0) -> npt.NDArray[np.uint8]:
    """Returns (H, W, 3) uint8 RGB with a natural 1/f spectrum, hard edges and a flat sky."""
    return _draw_image(height, width, seed).copy()


@lru_cache
def _draw_image(height: int, width: int, seed: int) -> npt.NDArray[np.uint8]:
    rng = np.random.default_rng(seed)
    radius = np.hypot(*np.meshgrid(np.fft.fftfreq(width), np.fft.fftfreq(height)))
    radius[0, 0] = np.inf
    texture = np.fft.ifft2(
        np.fft.fft2(rng.standard_normal((3, height, width))) / radius**1.3
    ).real.transpose(1, 2, 0)
    texture = texture[:, :, :1] + 0.3 * texture  # mostly grey, as photographs are
    texture /= max(texture.std(), 1e-9)
    background = np.full((height, width, 3), (115.0, 110.0, 95.0))
    for _ in range(14):
        corners = rng.uniform((0, 0.45), (1, 1), (5, 2)) * (width, height)
        mask = cv2.fillConvexPoly(
            np.zeros((height, width), np.uint8), cv2.convexHull(corners.astype(np.int32)), 1
        ).astype(bool)
        background[mask] = rng.uniform(60, 190) + rng.uniform(-20, 20, 3)
    image = background + 30 * texture
    sky = np.clip(6 * (0.45 - np.linspace(0, 1, height)), 0, 1)[:, None, None]
    blue = np.array([130, 165, 205]) + 40 * np.linspace(0, 1, height)[:, None, None]
    image = image * (1 - sky) + (blue + 4 * texture) * sky
    return np.asarray(np.clip(image, 0, 255).round(), dtype=np.uint8)


@dataclass(frozen=True)
class Scene:
    """Renders frames of `size` (height, width).

    Pixel (x, y) of frame t samples the background at camera(t) @ (x, y, 1). The disc translates
    together with its texture.
    """

    size: tuple[int, int] = (216, 384)
    background: npt.NDArray[np.uint8] | None = None
    """A procedural image by default."""
    pan: tuple[float, float] = (1.7, -0.6)
    """Pixels per frame."""
    zoom: float = 1.002
    """Scale factor per frame."""
    turn: float = 0.001
    """Rotation in radians per frame."""
    disc_radius: float = 0.16
    """Fraction of the frame height. 0 removes the disc."""
    disc_start: tuple[float, float] = (0.3, 0.45)
    """Centre at t = 0, as fractions of width and height."""
    disc_step: tuple[float, float] = (3.1, 1.3)
    """Pixels per frame."""

    def frame(self, t: float) -> npt.NDArray[np.uint8]:
        """Renders the frame at time `t`, (H, W, 3) uint8 RGB."""
        height, width = self.size
        camera = self._camera(t)
        sampling = cv2.INTER_CUBIC | cv2.WARP_INVERSE_MAP
        background = cv2.warpAffine(
            self._background,
            camera[:2],
            (width, height),
            flags=sampling,
            borderMode=cv2.BORDER_REFLECT_101,
        )
        x, y = self._grid()
        centre = self._centre(t)
        side = len(self._disc)
        to_texture = np.array([[1, 0, side / 2 - centre[0]], [0, 1, side / 2 - centre[1]]])
        disc = cv2.warpAffine(
            self._disc,
            to_texture,
            (width, height),
            flags=sampling,
            borderMode=cv2.BORDER_REFLECT_101,
        )
        alpha = (
            np.clip(self._radius() - np.hypot(x - centre[0], y - centre[1]) + 0.5, 0, 1)[:, :, None]
            if self.disc_radius
            else 0.0
        )
        return np.clip(background * (1 - alpha) + disc * alpha, 0, 255).round().astype(np.uint8)

    def flow(self, t: float, reference: float) -> Flow:
        """Returns the ground-truth flow from frame `t` into frame `reference`, (H, W, 2)."""
        x, y = self._grid()
        rx, ry = self._background_points(t, reference)
        step = self._centre(reference) - self._centre(t)
        on_disc = self.on_disc(t)
        flow = np.where(on_disc[..., None], step, np.stack([rx - x, ry - y], axis=-1))
        return np.asarray(flow, dtype=np.float32)

    def on_disc(self, t: float) -> npt.NDArray[np.bool_]:
        """Returns the mask of the disc in frame `t`, (H, W)."""
        x, y = self._grid()
        cx, cy = self._centre(t)
        return np.asarray(np.hypot(x - cx, y - cy) < self._radius())

    def visible(self, t: float, reference: float) -> npt.NDArray[np.bool_]:
        """Returns the pixels of frame `t` that are in view and unoccluded in `reference`."""
        height, width = self.size
        x, y = self._grid() + np.moveaxis(self.flow(t, reference), 2, 0)
        inside = (x >= 0) & (y >= 0) & (x <= width - 1) & (y <= height - 1)
        rx, ry = self._background_points(t, reference)
        cx, cy = self._centre(reference)
        return np.asarray(
            inside & (self.on_disc(t) | (np.hypot(rx - cx, ry - cy) >= self._radius()))
        )

    @cached_property
    def _background(self) -> npt.NDArray[np.uint8]:
        return (
            procedural_image(2 * self.size[0], 2 * self.size[1])
            if self.background is None
            else self.background
        )

    @cached_property
    def _disc(self) -> npt.NDArray[np.uint8]:
        side = int(4 * self._radius()) + 8
        return procedural_image(side, side, seed=7)[:, :, ::-1]

    def _grid(self) -> Array:
        height, width = self.size
        return np.stack(
            np.meshgrid(np.arange(width, dtype=np.float64), np.arange(height, dtype=np.float64))
        )

    def _radius(self) -> float:
        return self.disc_radius * self.size[0]

    def _centre(self, t: float) -> Array:
        height, width = self.size
        return np.array(
            [
                self.disc_start[0] * width + self.disc_step[0] * t,
                self.disc_start[1] * height + self.disc_step[1] * t,
            ]
        )

    def _camera(self, t: float) -> Array:
        """Returns the 3 × 3 transform from frame to background. Their centres coincide at t = 0."""
        height, width = self.size
        background_height, background_width = self._background.shape[:2]
        scale, angle = self.zoom**-t, self.turn * t
        rotation = scale * np.array(
            [[np.cos(angle), -np.sin(angle)], [np.sin(angle), np.cos(angle)]]
        )
        frame_centre = np.array([(width - 1) / 2, (height - 1) / 2])
        target = np.array(
            [
                (background_width - 1) / 2 + self.pan[0] * t,
                (background_height - 1) / 2 + self.pan[1] * t,
            ]
        )
        camera = np.eye(3)
        camera[:2, :2] = rotation
        camera[:2, 2] = target - rotation @ frame_centre
        return camera

    def _background_points(self, t: float, reference: float) -> Array:
        """Returns the position in `reference` of each background pixel of frame `t`, (2, H, W)."""
        height, width = self.size
        x, y = self._grid()
        points = np.stack([x.ravel(), y.ravel(), np.ones(x.size)])
        moved = np.linalg.inv(self._camera(reference)) @ self._camera(t) @ points
        return moved[:2].reshape(2, height, width)
