"""The state that all pages share, and all that one can do with it."""

from __future__ import annotations

import re
from collections.abc import Sequence
from concurrent.futures import CancelledError, ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from typing import Any

from vidstyle.errors import UsageError
from vidstyle.job.keys import check_keys, read_keys
from vidstyle.job.masks import Thing
from vidstyle.media.images import picture_size, write_picture
from vidstyle.media.reader import open_source
from vidstyle.media.sequences import frame_name
from vidstyle.settings import RunSettings
from vidstyle.ui.studio.look import Look
from vidstyle.ui.studio.work import FilmJob, Try

_TRIED = 0.2
"""How much of a painting must be done to keep it."""


class Studio:
    """What was chosen, and what was painted of it. One thing is painted at a time, in a thread.

    The page calls one method at a time.
    """

    def __init__(self, styles: Sequence[Path]) -> None:
        """`styles` are the pictures to choose from. The first one is chosen."""
        self.pictures = tuple(str(style) for style in styles)
        """Pictures to choose as styles."""
        film = open_source(styles[0], RunSettings())
        self.shown = Try(Look(film, Thing(film), {}, self.pictures[:1]))
        """What is shown. Until something is opened, it is a style's picture, and hidden."""
        self.tries: list[Try] = []
        """What was painted before, and what is shown. Empty until something is opened."""
        self.whole = FilmJob(self.look)
        """The whole film in the look that is shown. It is painted when somebody asks for it."""
        self._work: Try | FilmJob = self.shown
        """What should be painted now."""
        self._painter = ThreadPoolExecutor(1)

    @property
    def look(self) -> Look:
        """What is chosen."""
        return self.shown.look

    @property
    def is_painting(self) -> bool:
        """Whether a film is being painted. Nothing else can be changed then."""
        return self._work is self.whole and not (self.whole.output or self.whole.trouble)

    def open(self, path: str) -> None:
        """Opens another film or picture. Raises VidstyleError if it cannot be read."""
        film = open_source(Path(path), RunSettings())
        self.tries = []
        self._show(
            replace(
                self.look,
                film=film,
                thing=Thing(film),
                by_hand={},
                size=0,
                frame=film.info.frames // 2,
                use="keep",
            )
        )

    def change(self, **fields: Any) -> None:
        """Changes fields of the look; see there."""
        look = replace(self.look, **fields)
        styles = tuple(look.styles)
        if not look.mixes:
            styles = styles[-1:]  # the last one was clicked last
        if not styles and not look.by_hand:
            styles = self.look.styles or self.pictures[:1]
        look = replace(look, styles=styles)
        if not self.tries:
            self.shown.look = look
        elif not self.is_painting:
            self._show(look)

    def set(self, field: str, value: Any) -> None:
        """Changes one field of the look."""
        self.change(**{field: value})

    def _show(self, look: Look) -> None:
        """Shows a look: its colours at once, its strokes when they are painted."""
        new = Try(look)
        new.last = self.shown.last
        if new.frame is self.shown.frame:  # until there is something new
            new.pair = self.shown.pair
        same = [one for one in self.tries if one.preview_job == new.preview_job]
        if not same:
            same = [new]
            self.tries = [*self.tried(), new]
        self.shown = same[0]
        self.shown.show(look)
        self.whole = FilmJob(look)
        self._start(self.shown)

    def tried(self) -> list[Try]:
        """Returns what was painted before, or is being painted."""
        return [one for one in self.tries if one.done > _TRIED]

    def add(self, pictures: Sequence[str]) -> None:
        """Adds styles, and chooses them. Raises VidstyleError if one is no picture."""
        for picture in pictures:
            picture_size(Path(picture))
        self.pictures += tuple(pictures)
        self.change(styles=pictures)

    def go_to(self, number: int) -> None:
        """Shows a frame that was painted by hand."""
        self.change(frame=list(self.look.by_hand)[number])

    def go_back(self, number: int) -> None:
        """Chooses the look of an earlier try. Frames painted by hand stay."""
        look = self.tried()[number].look
        self._show(replace(look, by_hand=self.look.by_hand, use=look.use or "keep"))

    def point(self) -> None:
        """Lets one point at a thing, in the frame where it was lost, if any."""
        lost = [*self.look.thing.lost, self.look.frame]
        self.change(frame=lost[0], use=None)

    def brush(self, points: Sequence[Sequence[float]]) -> None:
        """Points at a thing, adds a part to it, or takes one away; see `Thing.brushed`."""
        self.change(thing=self.look.thing.brushed(self.look.frame, points))

    def forget(self) -> None:
        """Undoes the last stroke while one points, else paints the thing like everything else."""
        look = self.look
        if look.use is None and look.thing.before is not None:
            self.change(thing=look.thing.before)
        else:
            self.change(thing=Thing(look.film), use="keep")

    def save_frame(self) -> Path:
        """Writes the frame that is shown as a PNG of full size, to be painted over."""
        look = self.look
        frame = next(look.film.only([look.frame]))
        path = look.film.info.path.with_name(frame_name(frame.index))
        write_picture(path, frame.picture)
        return path

    def add_by_hand(self, paintings: Sequence[str]) -> None:
        """Adds frames painted by hand, and shows the last one.

        Raises:
            VidstyleError: one cannot be read or belongs to no frame, or none was painted over.
        """
        check_keys(paintings, self.look.film)
        painted = {index: key.file for index, key in read_keys(paintings, self.look.film).items()}
        if not painted:
            raise UsageError(f"{paintings[0]}: is the frame as it was saved; paint over it first")
        by_hand = {**self.look.by_hand, **painted}
        self.change(by_hand=dict(sorted(by_hand.items())), frame=max(painted))

    def remove_by_hand(self) -> None:
        """Removes the painting by hand of the frame that is shown."""
        by_hand = dict(self.look.by_hand)
        del by_hand[self.look.frame]
        self.change(by_hand=by_hand)

    def paint(self) -> None:
        """Starts to paint the whole film, or resumes it."""
        self._show(replace(self.look, use=self.look.use or "keep"))
        self._start(self.whole)

    def stop(self) -> None:
        """Stops painting the film. Finished frames are kept."""
        self._show(self.look)
        self.whole.trouble = "Stopped. Finished frames are kept."

    def _start(self, work: Try | FilmJob) -> None:
        """Paints something, instead of what was being painted."""
        self._work = work
        self._painter.submit(self._run, work)

    def _run(self, work: Try | FilmJob) -> None:
        def check() -> None:
            if work is not self._work:
                raise CancelledError

        try:
            check()
            work.run(check)
        except Exception as error:
            if work is self._work:  # else it was stopped
                self.whole.trouble = in_words(error)


def in_words(error: Exception) -> str:
    """Returns the message of an error, without the folders that Gradio keeps uploads in."""
    return re.sub(r"\S*[/\\][0-9a-f]{64}[/\\]", "", str(error) or repr(error))
