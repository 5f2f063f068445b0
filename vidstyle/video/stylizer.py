"""Paints pictures and films: the way in from Python."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from fractions import Fraction
from functools import cached_property, partial
from itertools import chain, pairwise

import torch

from vidstyle.flow.estimators import Flows, make_flows
from vidstyle.imaging import from_tensor, to_tensor
from vidstyle.nst.painter import Painter
from vidstyle.nst.target import Blend
from vidstyle.settings import Settings
from vidstyle.types import Frame, Picture
from vidstyle.video.guidance import Guide
from vidstyle.video.keyframes import ShotPainter, State, Stylized
from vidstyle.video.views import Viewer

__all__ = ["State", "Step", "Stylized", "Stylizer"]


@dataclass(frozen=True, slots=True)
class Step:
    """One step of the optimiser."""

    frame: int
    """Index of the frame."""
    fraction: float
    """Progress on this frame, 0 to 1."""
    image: Callable[[], Picture] | None
    """Returns the painting so far, which may be small. None while only a part is repainted."""


class Stylizer:
    """Paints pictures and films.

    Args:
        styles: a picture, (H, W, 3) RGB, or several. Without any, a film is only
            changed by `by_hand` and `optimize.init`.
        settings: all that users can set.
        on_step: called after every step of the optimiser.
        start: the picture to start from, if `settings.optimize.init` names a file.
    """

    def __init__(
        self,
        styles: Picture | Sequence[Picture],
        settings: Settings,
        on_step: Callable[[Step], object] | None = None,
        start: Picture | None = None,
    ) -> None:
        self._styles = styles if isinstance(styles, Sequence) else [styles]
        self._settings = settings
        self._on_step = on_step
        self._start = start

    @cached_property
    def _painter(self) -> Painter:
        """Loaded on first use: without anything to paint, no network is needed."""
        start = None if self._start is None else to_tensor(self._start)
        return Painter([to_tensor(style) for style in self._styles], self._settings, start)

    def image(self, picture: Picture) -> Picture:
        """Paints one picture, (H, W, 3) uint8 or uint16."""
        return next(self.film([Frame(0, Fraction(0), picture)])).image

    def film(
        self,
        frames: Iterable[Frame],
        state: State | None = None,
        guide: Guide | None = None,
        flows: Flows | None = None,
        by_hand: Mapping[int, Picture] | None = None,
    ) -> Iterator[Stylized]:
        """Paints the frames of one shot. Reads some frames ahead.

        Args:
            frames: all of one size. With `state`, those after its frame.
            state: the `Stylized.state` of an earlier frame, to resume from.
            guide: which style goes where and when; by default all of them everywhere.
            flows: estimates the motion between two frames; by default as `settings.flow` says.
            by_hand: index of a frame → its painting by an artist, of the frame's size. The film
                follows it in both directions.
        """
        settings = self._settings
        can_paint = self._styles and settings.style.weight
        if not (can_paint or by_hand or settings.optimize.init != "content"):
            yield from (Stylized(frame, frame.picture) for frame in frames)
            return
        viewer = Viewer(
            self._painter,
            settings.run.paint_size,
            flows or make_flows(settings.flow.estimator, str(self._painter.device)),
            guide.at if guide else self._even_blend,
        )
        shot = ShotPainter(self._painter, viewer, settings.temporal.key_interval, self._tell)
        given = by_hand or {}
        film: Iterator[Stylized]
        if not settings.temporal.weight:  # every frame is a shot of its own
            film = chain.from_iterable(shot.paint(iter([frame]), given) for frame in frames)
        elif settings.temporal.loop:
            film = _loop(shot, iter(frames), given)
        else:
            film = shot.paint(iter(frames), given, state)

        spent = self._painter.mpx_steps
        began = time.monotonic()
        for stylized in film:
            cost = self._painter.mpx_steps - spent
            yield replace(stylized, mpx_steps=cost, seconds=time.monotonic() - began)
            began = time.monotonic()
            spent = self._painter.mpx_steps

    def _even_blend(self, _: Frame) -> Blend:
        """Returns the same share of each style everywhere."""
        count = max(len(self._styles), 1)
        return Blend((1 / count,) * len(self._styles))

    def _tell(self, index: int, fraction: float, image: torch.Tensor | None) -> None:
        if self._on_step is not None:
            shown = None if image is None else partial(from_tensor, image)
            self._on_step(Step(index, fraction, shown))


def _loop(
    shot: ShotPainter, frames: Iterator[Frame], by_hand: Mapping[int, Picture]
) -> Iterator[Stylized]:
    """Paints a film that ends as it begins: with its first frame again, which is not shown.

    It cannot be resumed, since the painting of the first frame would be missing.
    """
    for first in frames:
        (opening,) = shot.paint(iter([first]), by_hand)
        yield replace(opening, state=None)
        if opening.state is not None:  # else it is still black
            break
    else:
        return
    paintings = {**by_hand, first.index: opening.image}
    rest = shot.paint(chain(frames, [first]), paintings, opening.state)
    for stylized, _following in pairwise(rest):  # none follows the repeated first frame
        yield replace(stylized, state=None)
