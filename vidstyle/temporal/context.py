"""What the shots of a video share."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from vidstyle.config.settings import Settings
from vidstyle.flow.estimators import FlowEstimator
from vidstyle.nst.color_transfer import ShotColors
from vidstyle.nst.image_stylizer import ImageStylizer
from vidstyle.nst.inputs import StyleBlend
from vidstyle.progress import StepCallback
from vidstyle.types import FloatArray, Frame, ImageArray


@dataclass(frozen=True)
class ShotContext:
    """The settings, styles and estimators of a video."""

    settings: Settings
    fit_colors: Callable[[FloatArray], ShotColors]
    """Fits the colour transfer to a reference frame, (h, w, 3) in [0, 1]."""
    create_stylizer: Callable[[ShotColors], ImageStylizer]
    estimate_flow: FlowEstimator
    blend_at: Callable[[Frame], StyleBlend]
    user_keyframes: Mapping[int, ImageArray]
    on_step: StepCallback | None

    @property
    def has_effect(self) -> bool:
        """Whether anything changes the frames. If not, they need no network."""
        has_init = self.settings.optimize.init != "content"
        return bool(self.settings.style.weight or self.user_keyframes or has_init)
