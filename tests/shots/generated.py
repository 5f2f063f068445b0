"""Generates shots from a seed: combinations of a background, a subject, a light and a camera.

Everything that changes does so between the frames `CHANGE_START` and `CHANGE_END`. The shot then
goes on for two seconds, during which a subject may still move.
"""

from dataclasses import dataclass

import cv2
import numpy as np

from tests.scenes import procedural_image

SIZE = HEIGHT, WIDTH = 54, 96
CHANGE_START, CHANGE_END = 4, 16
LENGTH = CHANGE_END + 49
CORNER = np.s_[:, :8, : WIDTH // 4]
"""A part of all frames that no subject reaches."""

BACKGROUNDS = "black", "grey", "night", "lit"
SUBJECTS = "leaves", "enters", "walks", "title changes", "title pulses", "glint"
LIGHTS = "steady", "dims", "switched off", "switched on", "tinted"
CAMERAS = "static", "pan", "wipe", "wipe beside a panel"


@dataclass(frozen=True)
class GeneratedShot:
    """A synthetic shot at 24 frames per second."""

    seed: int
    background: str = "lit"
    subject: str = "none"
    light: str = "steady"
    camera: str = "static"

    @classmethod
    def draw(cls, seed: int, **choices: tuple[str, ...]) -> GeneratedShot:
        """Draws each of the given fields from its choices."""
        random = np.random.default_rng(seed)
        return cls(seed, **{name: str(random.choice(values)) for name, values in choices.items()})

    def render(self) -> np.ndarray:
        """Returns the frames, (LENGTH, H, W, 3) uint8."""
        random = np.random.default_rng(self.seed)
        first, second = (self._make_scene(random) for _ in range(2))
        second = second * random.uniform(0.3, 0.6) * random.uniform(0.7, 1, 3)
        texture = random.uniform(0.5, 1) * procedural_image(*SIZE, self.seed + 1)
        radius = int(random.integers(8, 20))
        frames = []
        for index in range(LENGTH):
            progress = float(np.interp(index, (CHANGE_START, CHANGE_END), (0, 1)))
            image = self._film(first, second, progress)
            self._draw_subject(image, index, progress, texture, radius)
            frames.append(image * self._light(progress))
        return np.stack(frames).clip(0, 255).round().astype(np.uint8)

    def _make_scene(self, random: np.random.Generator) -> np.ndarray:
        scene = procedural_image(*SIZE, int(random.integers(1000))).astype(float)
        gain, offset = {"black": (0, 0), "grey": (0, 16), "night": (0.25, 2), "lit": (1, 0)}[
            self.background
        ]
        return gain * scene + offset

    def _film(self, first: np.ndarray, second: np.ndarray, progress: float) -> np.ndarray:
        edge = round(progress * WIDTH)
        if self.camera == "pan":
            return np.hstack([first[:, edge:], second[:, :edge]])
        if self.camera == "static":
            return first.copy()
        if self.camera == "wipe beside a panel":
            edge = edge * 2 // 3
        return np.hstack([second[:, :edge], first[:, edge:]])

    def _light(self, progress: float) -> np.ndarray | float:
        return {
            "steady": 1,
            "dims": 1 - 0.6 * progress,
            "switched off": 0.35 if progress > 0.5 else 1,
            "switched on": 1 if progress > 0.5 else 0.35,
            "tinted": 1 - progress * np.array([0, 0.3, 0.6]),
        }[self.light]

    def _draw_subject(
        self, image: np.ndarray, index: int, progress: float, texture: np.ndarray, radius: int
    ) -> None:
        if self.subject.startswith("title"):
            color = [(255, 255, 255), (150, 150, 150), (200, 30, 30)][min(index // 6, 2)]
            if self.subject == "title pulses":
                color = (190 + 60 * np.cos(index / 2),) * 3
            letters = cv2.putText(np.zeros(SIZE, np.uint8), "Title", (16, 38), 0, 0.8, 1, 2)
            image[letters > 0] = color
            return
        outside, center = WIDTH + radius, WIDTH // 2
        x = {
            "none": outside,
            "leaves": center + (outside - center) * progress,
            "enters": outside + (center - outside) * progress,
        }.get(self.subject, center + 20 * np.sin(index / 8))
        rows, columns = np.mgrid[:HEIGHT, :WIDTH]
        is_inside = np.hypot(columns - x, rows - 34) < radius
        gain = 0.5 if self.subject == "glint" else 1
        image[is_inside] = gain * np.roll(texture, round(x), axis=1)[is_inside]
        if self.subject == "glint" and index % 4 < 2:
            image[34:36, round(x) : round(x) + 2] = 255
