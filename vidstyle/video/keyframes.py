"""Paints a shot from key frame to key frame.

The next key frame is painted first, then the frame midway to it, then both halves, and so on. So
every frame gets paint from both sides, moved along the optical flow; see `reuse`. Only what neither
side shows is painted.

Each place of a frame has one flow and one colour. Where two things show in one place, as in a
dissolve or a reflection, paint follows only one of them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import chain, islice
from typing import Any, NamedTuple

import numpy as np
import torch

from vidstyle.flow.warp import joined
from vidstyle.imaging import to_tensor
from vidstyle.nst.painter import Painter
from vidstyle.nst.target import Effort, Parts
from vidstyle.types import Flow, Frame, Picture
from vidstyle.video.black import inside_bars, is_black
from vidstyle.video.reuse import Painted, Side, mixed, remembered, with_paint_at_rest
from vidstyle.video.temporal import Map, camera_rests, entered, holes, strain_of, with_rim
from vidstyle.video.views import REACH, View, Viewer, as_array, as_tensor

State = Mapping[str, Any]
"""A key frame, as arrays that can be saved."""
Tell = Callable[[int, float, torch.Tensor | None], None]
"""Called after every step with the index of the frame; see also `nst.progress.Tell`."""

_MUCH = 0.1
"""Share of new paint above which the whole network paints it in any frame. Else large parts would
look flat."""
_STRIP = 0.005
"""Share of new background above which it is painted boldly between keys too. A mere corner is not
worth the time."""
_WORN = 0.15
"""Strain from which all strokes are painted again; see `strain_of`."""


@dataclass(frozen=True, slots=True)
class Stylized:
    """A painted frame."""

    frame: Frame
    image: Picture
    """Same size and bit depth as the frame."""
    state: State | None = None
    """What the following frames need to resume; only keys have it."""
    mpx_steps: float = 0.0
    """Cost since the frame before; see `nst.objective`. Keys are painted first."""
    seconds: float = 0.0


class Key(NamedTuple):
    """A painted key frame."""

    painted: Painted
    behind: Painted
    """What each place showed before it last changed: the road under a parked car."""
    strain: float = 0.0
    """Sum since all strokes were last painted. In a slow zoom, it takes many keys to wear them."""


class ShotPainter:
    """Paints the frames of a shot.

    Args:
        painter: paints pictures.
        viewer: looks at frames.
        key_interval: most frames from one key to the next.
        tell: see `Tell`.
    """

    def __init__(self, painter: Painter, viewer: Viewer, key_interval: int, tell: Tell) -> None:
        self._painter = painter
        self._viewer = viewer
        self._key_interval = key_interval
        self._tell = tell

    def paint(
        self, frames: Iterator[Frame], by_hand: Mapping[int, Picture], state: State | None = None
    ) -> Iterator[Stylized]:
        """Paints frames. With the `state` of a key frame, those after it.

        `by_hand` maps the index of a frame to its painting.
        """
        reach = self._key_interval
        if by_hand:
            reach = max(reach, REACH)
        ahead = [*islice(frames, reach)]
        if state is None:
            # Black frames before the first picture stay as they are.
            while ahead and ahead[0].index not in by_hand and self._is_black(ahead[0]):
                yield Stylized(ahead[0], ahead[0].picture)
                ahead = [*ahead[1:], *islice(frames, 1)]
            if not ahead:
                return
            key = None
            previous_view = None
            tone_frame = self._viewer.tone_frame(ahead, frames)
        else:
            key = Key(
                Painted(state["picture"], state["painted_from"]),
                Painted(state["behind"], state["behind_from"]),
                float(state["strain"]),
            )
            previous_view = state["small"], state["look"]
            tone_frame = state["tone_frame"]
        self._painter.start_shot(as_tensor(tone_frame, self._painter.device))

        views = self._viewer.views(chain(ahead, frames), by_hand, tone_frame, previous_view)
        waiting = [*islice(views, reach)]
        while waiting:
            count = self._frames_to_key(waiting, key)
            stretch = waiting[:count]
            previous = key
            key = self._key(stretch, previous)
            for view, painted in zip(stretch, self._paintings(stretch, previous, key), strict=True):
                state = None
                if view is stretch[-1]:
                    state = _state_of(key, view, tone_frame)
                yield Stylized(view.frame, _shown(view, painted), state)
            waiting = [*waiting[count:], *islice(views, count)]

    def _is_black(self, frame: Frame) -> bool:
        return is_black(self._viewer.small(frame))

    def _frames_to_key(self, views: Sequence[View], previous: Key | None) -> int:
        """Returns the number of frames up to and including the next key.

        It is a frame painted by hand, or at the start of a shot the first one in full light, or the
        farthest one.
        """
        for number, view in enumerate(views, 1):
            if view.given is not None:
                return number
        within = views[: self._key_interval]
        if previous is None:
            return 1 + int(np.argmax([view.brightness for view in within]))
        return len(within)

    def _key(self, stretch: Sequence[View], previous: Key | None) -> Key:
        """Paints the frame that ends a stretch. The `previous` key is the frame before it."""
        changed_views = [view for view in stretch if view.has_changed]
        if previous is not None and not changed_views:
            return previous
        view = changed_views[-1]  # those after it show the same
        strain = 0.0
        if view.given is not None:
            painted = Painted(as_array(to_tensor(view.given)), view.look)
        elif previous is None:
            tell = partial(self._tell, view.frame.index)
            brightest = self._in_full_light(stretch[-1])
            painting = self._painter.paint(brightest, view.blend, tell)
            painted = Painted(as_array(painting), view.look)
        else:
            side = Side(previous.painted, _flow_to_earlier(changed_views), 1)
            strain = previous.strain + strain_of(side.flow)
            is_worn = strain > _WORN
            painted = self._filled(view, [side], previous.behind, is_key=True, is_worn=is_worn)
            if is_worn:
                strain = 0.0
        if previous is None:
            return Key(painted, painted)
        return Key(painted, remembered(previous.behind, previous.painted, view.look), strain)

    def _paintings(
        self, stretch: Sequence[View], previous: Key | None, key: Key
    ) -> Iterator[Painted]:
        """Yields the painting of each frame after the `previous` key, up to the next `key`.

        A frame that shows the same as the one before gets the same painting.
        """
        left = None if previous is None else previous.painted
        changed_views = [view for view in stretch if view.has_changed]
        paintings = self._between(changed_views, left, key.painted, key.behind)
        painted = left or key.painted  # the first frame of a shot has always changed
        for view in stretch:
            if view.has_changed:
                painted = next(paintings)
            yield painted

    def _between(
        self, views: Sequence[View], left: Painted | None, right: Painted, behind: Painted
    ) -> Iterator[Painted]:
        """Paints the middle one of some frames, then both halves. Yields them in order.

        `left` is the painting before them, `right` that of the last one.
        """
        if len(views) == 1:
            yield right
            return
        middle = len(views) // 2
        before = views[:middle]
        after = views[middle:]
        # The nearer side counts more, so each gets the other's distance.
        sides = [Side(right, _flow_to_later(after), len(before))]
        if left is not None:
            sides.append(Side(left, _flow_to_earlier(before), len(after)))
        # With one side, or two far apart, as much is missing as in a key.
        is_key = left is None or len(views) > self._key_interval
        # Strain adds up only in keys, since nothing is built on the frames in between for long.
        is_worn = is_key and strain_of(sides[0].flow) > _WORN
        painted = self._filled(before[-1], sides, behind, is_key, is_worn)
        yield from self._between(before, left, painted, behind)
        yield from self._between(after, painted, right, behind)

    def _filled(
        self, view: View, sides: Sequence[Side], behind: Painted, is_key: bool, is_worn: bool
    ) -> Painted:
        """Mixes the paint of other frames, and paints what none of them shows.

        `is_key` is also true where as much is missing as in a key. If the old paint `is_worn`, all
        strokes are painted again.
        """
        paint, fit = mixed(view.look, sides)
        is_at_rest = camera_rests(view.back)
        if is_at_rest:
            resting = [*(side.painted for side in sides), behind]
            paint, fit = with_paint_at_rest(view.look, paint, fit, resting)
        if is_worn:
            parts = Parts(new=np.ones_like(fit), dropped=holes(fit), moving=np.zeros_like(fit))
            return self._repainted(view, paint, parts, self._painter.half_bold)

        background = entered([side.flow for side in sides])
        if is_key and not is_at_rest:  # all new paint stays long
            missing = holes(fit)
            parts = Parts(new=missing, dropped=missing, moving=missing * (1 - background))
            return self._repainted(view, paint, parts, self._painter.bold)
        return self._touched_up(view, paint, fit, background)

    def _touched_up(self, view: View, paint: Painted, fit: Map, background: Map) -> Painted:
        """Paints the holes of a frame whose new paint is soon replaced.

        Most of them are things that move, and get quick paint. But a shaking camera also shows
        strips of new `background`, which must look like the bold paint beside them.
        """
        nowhere = np.zeros_like(fit)
        if background.mean() > _STRIP:
            parts = Parts(new=background, dropped=background, moving=nowhere)
            paint = self._repainted(view, paint, parts, self._painter.half_bold)
            fit = np.where(background > 0, np.float32(1), fit)  # it is painted now
        rest = with_rim(holes(fit))  # only here, since bold paint would change good strokes
        effort = self._painter.quick if rest.mean() > _MUCH else self._painter.strokes_only
        return self._repainted(view, paint, Parts(new=rest, dropped=rest, moving=nowhere), effort)

    def _repainted(self, view: View, paint: Painted, parts: Parts[Map], effort: Effort) -> Painted:
        """Paints some parts of a frame again, if there are any; see `Painter.repaint`."""
        if not parts.new.any():
            return paint
        device = self._painter.device
        painting = self._painter.repaint(
            as_tensor(paint.picture, device).clamp(0, 1),
            self._in_full_light(view),
            Parts(*(as_tensor(part, device) for part in parts)),
            view.blend,
            effort,
            partial(self._tell, view.frame.index),
        )
        change = parts.new[..., None] * (view.look - paint.painted_from)
        return Painted(as_array(painting), paint.painted_from + change)

    def _in_full_light(self, view: View) -> torch.Tensor:
        """Returns a frame without its fade, (1, 3, H, W)."""
        image = to_tensor(view.frame.picture, self._painter.device)
        return (image / view.brightness).clamp(0, 1)


def _state_of(key: Key, view: View, tone_frame: Map) -> State:
    """Returns all that the frames after a key need. `view` is that of the key."""
    return {
        "picture": key.painted.picture,
        "painted_from": key.painted.painted_from,
        "behind": key.behind.picture,
        "behind_from": key.behind.painted_from,
        "strain": np.array(key.strain),
        "small": view.small,
        "look": view.look,
        "tone_frame": tone_frame,
    }


def _flow_to_earlier(views: Sequence[View]) -> Flow:
    """Returns the flow from the last one of some frames into the frame before them."""
    return joined([view.back for view in reversed(views)])


def _flow_to_later(views: Sequence[View]) -> Flow:
    """Returns the flow from the frame before some others into the last one of them."""
    return joined([view.forth for view in views])


def _shown(view: View, painted: Painted) -> Picture:
    """Returns a painting in the light of its frame. What is black on purpose stays as it is."""
    source = view.frame.picture
    if not view.brightness:
        return source
    lit = (view.brightness * painted.picture).clip(0, 1)
    picture = (np.iinfo(source.dtype).max * lit).round().astype(source.dtype)
    return np.where(inside_bars(view.frame.rgb)[..., None], picture, source)
