"""Looks at the frames of a shot before they are painted: their colours, light and motion."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import islice
from typing import NamedTuple

import numpy as np
import torch

from vidstyle.errors import UsageError
from vidstyle.flow.estimators import Flows
from vidstyle.imaging import fitted_size, resize_softly
from vidstyle.media.images import resize_picture
from vidstyle.nst.painter import Painter
from vidstyle.nst.target import Blend
from vidstyle.types import Flow, Frame, Picture
from vidstyle.video.black import brightness_of
from vidstyle.video.temporal import Map, changed, motion

REACH = 64
"""Number of frames that are read ahead in a fade-in, or that one painted by hand can lead. They are
all held in memory."""
_CLEAR = 0.9
"""Share of the best contrast that a clear frame has. A frame in a fade has less."""


class View(NamedTuple):
    """A frame to paint, and what it shows."""

    frame: Frame
    blend: Blend
    given: Picture | None
    """Its painting, if there already is one."""
    small: Map
    """Its small copy without its fade, (h, w, 3). The flow is estimated on it."""
    look: Map
    """That copy in the colours of the styles, by which it is compared; see `temporal`."""
    brightness: float
    """Share of its light that a frame has in a fade: 1 outside of fades, 0 if it is black."""
    has_changed: bool
    """Whether it shows something else than the frame before. A black frame does not."""
    back: Flow
    """Into the frame before."""
    forth: Flow
    """From there into this one."""


class Viewer:
    """Makes views of frames.

    Args:
        painter: gives them the colours of the styles.
        longest: longest side in pixels of the copies that are compared.
        flows: estimates the motion between two frames.
        blend_of: returns the styles of a frame.
    """

    def __init__(
        self, painter: Painter, longest: int, flows: Flows, blend_of: Callable[[Frame], Blend]
    ) -> None:
        self._painter = painter
        self._longest = longest
        self._flows = flows
        self._blend_of = blend_of

    def small(self, frame: Frame) -> Map:
        """Returns a frame at the size for the whole network, (h, w, 3) in [0, 1].

        Raises:
            UsageError: it cannot be painted.
        """
        if frame.picture.dtype not in (np.uint8, np.uint16) or frame.picture.shape[2:] != (3,):
            raise UsageError("a picture is an array (height, width, 3) of uint8 or uint16")
        height, width = frame.picture.shape[:2]
        if min(height, width) < 4:  # the shallow layers halve it twice
            raise UsageError(f"a picture of {width}×{height} pixels is too small to paint")
        size = fitted_size(height, width, self._longest)
        return resize_picture(frame.rgb, size) / np.float32(255)

    def tone_frame(self, ahead: list[Frame], rest: Iterator[Frame]) -> Map:
        """Returns the first clear frame of a shot, small. It gives the shot its colours.

        If the last frame `ahead` is the clearest, there may be a fade-in. Then some of the `rest`
        are added to the list.
        """
        contrasts = [self._contrast(frame) for frame in ahead]
        if contrasts[-1] == max(contrasts):
            more = [*islice(rest, max(REACH - len(ahead), 0))]
            ahead += more
            contrasts += [self._contrast(frame) for frame in more]
        is_clear = np.array(contrasts) >= _CLEAR * max(contrasts)
        return self.small(ahead[is_clear.argmax()])

    def views(
        self,
        frames: Iterable[Frame],
        by_hand: Mapping[int, Picture],
        tone_frame: Map,
        previous: tuple[Map, Map] | None,
    ) -> Iterator[View]:
        """Compares every frame with the one before.

        `previous` is `small` and `look` of the view before the first frame, if there is one.
        """
        for frame in frames:
            given = by_hand.get(frame.index)
            small = self.small(frame)
            brightness = 1.0
            if given is None:
                brightness = brightness_of(small, tone_frame)
            small = (small / (brightness or 1)).clip(0, 1)
            blend = self._blend(frame, small.shape[:2])
            look = self._look(small, blend)
            is_first = previous is None
            small_before, look_before = previous or (small, look)
            moves = changed(look, look_before) & (brightness > 0)  # a black frame shows nothing new
            has_changed = is_first or given is not None or bool(moves.any())
            if not has_changed:  # so that slow motion adds up
                small = small_before
                look = look_before
            back, forth = motion(self._flows, frame.index, small, small_before, moves)
            yield View(frame, blend, given, small, look, brightness, has_changed, back, forth)
            previous = small, look

    def _contrast(self, frame: Frame) -> float:
        """Returns how much the places of a frame differ. It is 0 for a card of one colour."""
        return float(self.small(frame).std(axis=(0, 1), dtype=np.float64).mean())

    def _blend(self, frame: Frame, size: tuple[int, int]) -> Blend:
        """Returns the styles of a frame, with masks of a `size` (height, width)."""
        device = self._painter.device
        return self._blend_of(frame).mapped(lambda masks: resize_softly(masks.to(device), size))

    def _look(self, picture: Map, blend: Blend) -> Map:
        """Returns the look of a small frame, (h, w, 3); see `temporal`."""
        image = as_tensor(picture, self._painter.device)
        colored = self._painter.for_comparing(image, blend)
        shares = blend.shares(image).transpose(0, 1)
        return np.dstack([as_array(colored), as_array(shares)])


def as_tensor(values: Map, device: torch.device) -> torch.Tensor:
    """Converts (h, w) or (h, w, C) to (1, C, h, w)."""
    channels = np.atleast_3d(values).transpose(2, 0, 1)
    return torch.from_numpy(np.ascontiguousarray(channels))[None].to(device)


def as_array(image: torch.Tensor) -> Map:
    """Converts (1, C, H, W) to (H, W, C)."""
    return np.ascontiguousarray(image[0].permute(1, 2, 0).cpu().numpy())
