"""Lets the colour transfer follow new content within a shot, such as the end of a pan or a wipe.

A background model separates lasting changes from passing objects: a pixel enters the model only
after the pixel has differed from the model for a while. Once the colours of the model have left the
colours of the reference frame, the reference frame turns into the current frame.
"""

from typing import NamedTuple

import numpy as np

from vidstyle.color.linear import apply_color_map, fit_color_map
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.resize import resize, shrink, size_of
from vidstyle.shots.illumination import measure_contrast
from vidstyle.types import FloatArray

_COLOR_TOLERANCE = 0.3
"""Colour difference, as a fraction of the frame's contrast, that counts as a change. With a lower
value, ordinary motion would make the colours drift. With a higher value, a changed scene could stay
dull."""
_MIN_CONTRAST = 0.04
"""Lower limit of the contrast (the standard deviation of colours in [0, 1]) that scales
`_COLOR_TOLERANCE`. Without the limit, the noise of a flat frame would count as a change."""
_ADAPTATION_SECONDS = 2.0
"""Time from a change of the scene until the reference frame has adapted, including the delay."""
_DELAY_SECONDS = 1.25, 0.25
"""Longest and shortest time for which a pixel must differ before entering the background model.

The longest delay applies while at most half of the frame has changed, which may be a passing
object. The shortest delay applies once the whole frame has changed, and only has to outlast a
flash.
"""
_BACKGROUND_SIDE_PX = 64
"""Longer side of the background model, in pixels."""


class ColorReference(NamedTuple):
    """The reference frame of a shot, to which the colour transfer is fitted."""

    image: FloatArray
    """The reference frame, (h, w, 3) at the working resolution, roughly in [0, 1]."""
    background: FloatArray
    """Background model: a thumbnail of the scene without passing objects, (n, m, 3) in [0, 1]."""
    changed_seconds: FloatArray
    """Time for which each pixel of the video has differed from `background`, (n, m)."""
    remaining_seconds: float = 0.0
    """Time until `image` has become the current frame, or 0 if no adaptation is running."""

    @classmethod
    def start(cls, frame: FloatArray) -> ColorReference:
        """Returns a reference whose image and background model are a frame, (h, w, 3) in [0, 1]."""
        thumbnail = shrink(frame, _BACKGROUND_SIDE_PX, "area")
        return cls(frame, thumbnail, np.zeros(size_of(thumbnail), np.float32))

    @property
    def is_adapting(self) -> bool:
        """Whether the scene has changed, and the reference frame still follows the new colours."""
        return self.remaining_seconds > 0

    def follow(self, frame: FloatArray, seconds: float) -> ColorReference:
        """Returns the colour reference, updated with the next frame.

        Unless an adaptation is running, the result's `image` is the same object as `self.image`.

        Args:
            frame: the next frame at the working resolution, (h, w, 3) in [0, 1].
            seconds: the time since the previous frame.
        """
        if self.is_adapting:
            return self._adapt(frame, seconds)
        size = size_of(self.background)
        thumbnail, reference = resize(frame, size, "area"), resize(self.image, size, "area")
        contrast = min(measure_contrast(reference), measure_contrast(thumbnail))
        tolerance = _COLOR_TOLERANCE * max(contrast, _MIN_CONTRAST)

        is_changed = np.abs(thumbnail - self.background).mean(axis=2) > tolerance
        changed_seconds = (self.changed_seconds + np.float32(seconds)) * is_changed
        delay = float(np.interp(is_changed.mean(), (0.5, 1), _DELAY_SECONDS))
        background = np.where(changed_seconds[..., None] > delay, thumbnail, self.background)

        distance = np.sqrt(np.square(_match_colors(background, reference) - background).mean())
        remaining_seconds = _ADAPTATION_SECONDS - delay if distance > tolerance else 0.0
        return ColorReference(self.image, background, changed_seconds, remaining_seconds)

    def _adapt(self, frame: FloatArray, seconds: float) -> ColorReference:
        """Moves the reference frame one step towards a frame.

        The colours move along the optimal transport map (McCann 1997, displacement interpolation).
        A plain cross-fade would lose contrast half way.
        """
        if seconds >= self.remaining_seconds:
            return self.start(frame)
        # An adaptation after a short delay has time to spare, and slows down towards its end.
        step = seconds / min(self.remaining_seconds, _ADAPTATION_SECONDS - max(_DELAY_SECONDS))
        matched = _match_colors(frame, self.image)
        colors = matched + step * (frame - matched)
        image = _match_colors(self.image + step * (frame - self.image), colors)
        return self._replace(image=image, remaining_seconds=self.remaining_seconds - seconds)


def _match_colors(image: FloatArray, target: FloatArray) -> FloatArray:
    """Gives an image, (h, w, 3), the colour mean and covariance of `target`, without clamping."""
    tensor = to_tensor(image)
    return to_array(apply_color_map(tensor, fit_color_map(tensor, to_tensor(target))), np.float32)
