"""Paints a shot from key frame to key frame.

The next key frame is painted first, then the frame midway to it, then both halves, and so on. So
every frame gets paint from both sides, moved along the optical flow; see `reuse`. Only what neither
side shows is painted.

Each place of a frame has one flow and one colour. Where two things show in one place, as in a
dissolve or a reflection, paint follows only one of them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import chain, islice
from typing import Any, NamedTuple

import numpy as np
import torch

from vidstyle.errors import UsageError
from vidstyle.flow.estimators import Flows
from vidstyle.flow.warp import joined
from vidstyle.imaging import fitted_size, resize_mask, to_tensor
from vidstyle.media.images import resize_picture
from vidstyle.nst.painter import Painter
from vidstyle.nst.target import Blend
from vidstyle.settings import Settings
from vidstyle.types import Flow, Frame, Picture
from vidstyle.video.reuse import Painted, Side, mixed, remembered, with_paint_at_rest
from vidstyle.video.temporal import (
    Map,
    bends,
    brightness_of,
    camera_rests,
    changed,
    holes,
    inside_bars,
    is_black,
    motion,
)

State = Mapping[str, Any]
"""A key frame, as arrays that can be saved."""
Tell = Callable[[int, float, torch.Tensor | None], None]
"""Called after every step with the index of the frame; see also `nst.progress.Tell`."""

_REACH = 64
"""Number of frames that are read ahead in a fade-in, or that one painted by hand can lead. They are
all held in memory."""
_CLEAR = 0.9
"""Share of the best contrast that a clear frame has. A frame in a fade has less."""
_MUCH = 0.1
"""Share of new paint above which the whole network paints it in any frame. Else large parts would
look flat."""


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


class View(NamedTuple):
    """A frame to paint, and what it shows."""

    frame: Frame
    blend: Blend
    given: Picture | None
    """Its painting, if there already is one."""
    look: Map
    """See `temporal`."""
    brightness: float
    """Share of its light that a frame has in a fade: 1 outside of fades, 0 if it is black."""
    has_changed: bool
    """Whether it shows something else than the frame before. A black frame does not."""
    back: Flow
    """Into the frame before."""
    forth: Flow
    """From there into this one."""


class Key(NamedTuple):
    """A painted key frame."""

    painted: Painted
    behind: Painted
    """What each place showed before it last changed: the road under a parked car."""


class ShotPainter:
    """Paints the frames of a shot.

    Args:
        painter: paints pictures.
        settings: all that users can set.
        flows: estimates the motion between two frames.
        blend_of: returns the styles of a frame.
        tell: see `Tell`.
    """

    def __init__(
        self,
        painter: Painter,
        settings: Settings,
        flows: Flows,
        blend_of: Callable[[Frame], Blend],
        tell: Tell,
    ) -> None:
        self._painter = painter
        self._settings = settings
        self._flows = flows
        self._blend_of = blend_of
        self._tell = tell

    def paint(
        self, frames: Iterator[Frame], by_hand: Mapping[int, Picture], state: State | None = None
    ) -> Iterator[Stylized]:
        """Paints frames. With the `state` of a key frame, those after it.

        `by_hand` maps the index of a frame to its painting.
        """
        reach = self._settings.temporal.key_interval
        if by_hand:
            reach = max(reach, _REACH)
        ahead = [*islice(frames, reach)]
        if state is None:
            # Black frames before the first picture stay as they are.
            while ahead and ahead[0].index not in by_hand and is_black(self._small(ahead[0])):
                yield Stylized(ahead[0], ahead[0].picture)
                ahead = [*ahead[1:], *islice(frames, 1)]
            if not ahead:
                return
            key = None
            before = None
            ahead, tone_frame = self._with_tone_frame(ahead, frames)
        else:
            key = Key(
                Painted(state["picture"], state["painted_from"]),
                Painted(state["behind"], state["behind_from"]),
            )
            before = state["look"]
            tone_frame = state["tone_frame"]
        self._painter.start_shot(self._tensor(tone_frame))

        views = self._views(chain(ahead, frames), by_hand, before, tone_frame)
        waiting = [*islice(views, reach)]
        while waiting:
            count = self._next_key(waiting, key)
            stretch = waiting[:count]
            last = key
            key = self._key(stretch, last)
            for view, painted in zip(stretch, self._paintings(stretch, last, key), strict=True):
                state = None
                if view is stretch[-1]:
                    state = _state_of(key, view.look, tone_frame)
                yield Stylized(view.frame, _shown(view, painted), state)
            waiting = [*waiting[count:], *islice(views, count)]

    def _with_tone_frame(
        self, ahead: list[Frame], frames: Iterator[Frame]
    ) -> tuple[list[Frame], Map]:
        """Returns a shot's first frames, and the first clear one of them, (h, w, 3).

        That one gives the shot its colours. If the last one that was read is the clearest, there
        may be a fade-in, and more `frames` are read.
        """
        pictures = [self._small(frame) for frame in ahead]
        if np.std(pictures[-1]) == max(map(np.std, pictures)):
            more = [*islice(frames, max(_REACH - len(ahead), 0))]
            ahead = [*ahead, *more]
            pictures += [self._small(frame) for frame in more]
        enough = _CLEAR * max(map(np.std, pictures))
        return ahead, next(picture for picture in pictures if np.std(picture) >= enough)

    def _small(self, frame: Frame) -> Map:
        """Returns a frame at the size for the whole network, (h, w, 3) in [0, 1]."""
        if frame.picture.dtype not in (np.uint8, np.uint16) or frame.picture.shape[2:] != (3,):
            raise UsageError("a picture is an array (height, width, 3) of uint8 or uint16")
        height, width = frame.picture.shape[:2]
        if min(height, width) < 4:  # the shallow layers halve it twice
            raise UsageError(f"a picture of {width}×{height} pixels is too small to paint")
        size = fitted_size(height, width, self._settings.run.paint_size)
        return resize_picture(frame.rgb, size) / np.float32(255)

    def _views(
        self,
        frames: Iterable[Frame],
        by_hand: Mapping[int, Picture],
        before: Map | None,
        tone_frame: Map,
    ) -> Iterator[View]:
        """Compares every frame with the one before, of which `before` is the look."""
        for frame in frames:
            given = by_hand.get(frame.index)
            small = self._small(frame)
            brightness = 1.0
            if given is None:
                brightness = brightness_of(small, tone_frame)
            blend = self._blend_at(frame, small.shape[:2])
            seen = self._look(small / (brightness or 1), blend)
            kept = seen if before is None else before
            moves = changed(seen, kept) & (brightness > 0)  # a black frame shows nothing new
            has_changed = before is None or given is not None or bool(moves.any())
            look = seen if has_changed else kept  # so that slow motion adds up
            back, forth = motion(self._flows, frame.index, look, kept, moves)
            yield View(frame, blend, given, look, brightness, has_changed, back, forth)
            before = look

    def _blend_at(self, frame: Frame, size: tuple[int, int]) -> Blend:
        """Returns the styles of a frame, with masks of a `size` (height, width)."""
        return self._blend_of(frame).mapped(
            lambda masks: resize_mask(masks.to(self._painter.device), size)
        )

    def _look(self, picture: Map, blend: Blend) -> Map:
        """Returns the look of a small frame, (h, w, 3); see `temporal`."""
        image = self._tensor(picture).clamp(0, 1)
        toned = self._painter.toned(image, blend)
        shares = blend.shares(image)[:, 0].permute(1, 2, 0).cpu().numpy()
        return np.dstack([_array(toned), shares])

    def _next_key(self, views: Sequence[View], last: Key | None) -> int:
        """Returns the number of frames up to the next key, which is the last one of them.

        It is a frame painted by hand, or at the start of a shot the first one in full light, or the
        farthest one.
        """
        for number, view in enumerate(views, 1):
            if view.given is not None:
                return number
        within = views[: self._settings.temporal.key_interval]
        if last is None:
            return 1 + int(np.argmax([view.brightness for view in within]))
        return len(within)

    def _key(self, views: Sequence[View], last: Key | None) -> Key:
        """Paints the last one of some frames. `last` is the key before them."""
        changed_views = [view for view in views if view.has_changed]
        if last is not None and not changed_views:
            return last
        view = changed_views[-1]
        if view.given is not None:
            painted = Painted(_array(to_tensor(view.given)), view.look)
        elif last is None:
            tell = partial(self._tell, view.frame.index)
            lit = self._toned(views[-1])  # shows the same, in full light
            painting = self._painter.paint(lit, view.blend, tell)
            painted = Painted(_array(painting), view.look)
        else:
            side = Side(last.painted, _flow_to_earlier(changed_views), 1)
            painted = self._filled(view, [side], last.behind, carefully=True)
        if last is None:
            return Key(painted, painted)
        return Key(painted, remembered(last.behind, last.painted, view.look))

    def _paintings(self, views: Sequence[View], last: Key | None, key: Key) -> Iterator[Painted]:
        """Yields the painting of each frame up to a `key`. `last` is the key before them.

        A frame that shows the same as the one before gets the same painting.
        """
        left = None if last is None else last.painted
        changed_views = [view for view in views if view.has_changed]
        paintings = self._between(changed_views, left, key.painted, key.behind)
        painted = left or key.painted  # the first frame of a shot has always changed
        for view in views:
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
        # With one side, or two far apart, much is missing.
        carefully = left is None or len(views) > self._settings.temporal.key_interval
        painted = self._filled(before[-1], sides, behind, carefully)
        yield from self._between(before, left, painted, behind)
        yield from self._between(after, painted, right, behind)

    def _filled(
        self, view: View, sides: Sequence[Side], behind: Painted, carefully: bool
    ) -> Painted:
        """Mixes the paint of other frames, and paints what none of them shows.

        Other frames take their paint from those that are painted `carefully`, such as keys. These
        are painted anew if their strokes have been bent.
        """
        paint, fit = mixed(view.look, sides)
        is_at_rest = camera_rests(view.back)
        if is_at_rest:
            resting = [*(side.painted for side in sides), behind]
            paint, fit = with_paint_at_rest(view.look, paint, fit, resting)
        new = holes(fit)
        is_bent = carefully and bends(sides[0].flow)
        if not (new.any() or is_bent):
            return paint
        steps = self._painter.few_steps
        if is_bent or (carefully and not is_at_rest):  # it stays in the picture for long
            steps = self._painter.steps
        elif new.mean() <= _MUCH:
            steps = steps._replace(forms=0)
        painting = self._painter.repaint(
            self._tensor(paint.picture).clamp(0, 1),
            self._toned(view),
            self._tensor(new),
            view.blend,
            steps,
            is_bent,
            partial(self._tell, view.frame.index),
        )
        painted_from = paint.painted_from + new[..., None] * (view.look - paint.painted_from)
        return Painted(_array(painting), painted_from)

    def _toned(self, view: View) -> torch.Tensor:
        """Returns a frame in full light and in the colours of the styles, (1, 3, H, W)."""
        image = to_tensor(view.frame.picture, self._painter.device) / view.brightness
        return self._painter.toned(image.clamp(0, 1), view.blend)

    def _tensor(self, values: Map) -> torch.Tensor:
        """Converts (h, w) or (h, w, C) to (1, C, h, w)."""
        channels = np.atleast_3d(values).transpose(2, 0, 1)
        return torch.from_numpy(np.ascontiguousarray(channels))[None].to(self._painter.device)


def _state_of(key: Key, look: Map, tone_frame: Map) -> State:
    """Returns all that the frames after a key, with this look, need."""
    return {
        "picture": key.painted.picture,
        "painted_from": key.painted.painted_from,
        "behind": key.behind.picture,
        "behind_from": key.behind.painted_from,
        "look": look,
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


def _array(image: torch.Tensor) -> Map:
    """Converts (1, 3, H, W) to (H, W, 3)."""
    return np.ascontiguousarray(image[0].permute(1, 2, 0).cpu().numpy())
