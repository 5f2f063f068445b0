"""Opens the files of a job, paints its frames, and encodes them."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from functools import cached_property
from itertools import groupby
from pathlib import Path

import torch

from vidstyle.errors import UsageError
from vidstyle.flow.estimators import make_flows
from vidstyle.imaging import blend_poisson, from_tensor, keep_luminance, match_colors, to_tensor
from vidstyle.job.job import Job
from vidstyle.job.keys import read_keys
from vidstyle.job.masks import followed_masks
from vidstyle.job.progress import Progress
from vidstyle.job.store import FrameStore, read_finished
from vidstyle.media.images import read_style, resize_picture
from vidstyle.media.reader import open_source
from vidstyle.media.writer import write_frames
from vidstyle.nst.painter import resolve_device
from vidstyle.settings import ColorSettings
from vidstyle.types import Frame, Picture, Shot
from vidstyle.video.drawings import Piece, Placed, place, show
from vidstyle.video.guidance import Guide
from vidstyle.video.stylizer import Step, Stylized, Stylizer

_PLAIN = 10
"""Contrast, in levels of 255, up to which a frame has no colours to take over."""


class OpenJob:
    """A job with its source, styles, masks and keys opened."""

    def __init__(
        self,
        job: Job,
        on_step: Callable[[Step], object] | None = None,
        longest: int | None = None,
    ) -> None:
        """Opens the files. For a preview, frames have no side over `longest` pixels.

        Raises:
            UsageError, MediaError: a file cannot be used.
        """
        settings = job.settings
        self.job = job
        self.source = open_source(job.source, settings.run)
        if longest is not None:
            self.source = self.source.fitted(longest)
        self.flows = make_flows(settings.flow.estimator, str(resolve_device(settings.run.device)))
        self._on_step = on_step
        self.by_hand: dict[int, Picture] = {}
        self.drawings: dict[int, list[Piece]] = {}
        if settings.style.keys:
            for index, key in read_keys(settings.style.keys, self.source).items():
                if key.drawing:
                    self.drawings[index] = key.drawing
                else:
                    self.by_hand[index] = key.picture
            if not (self.by_hand or self.drawings):
                raise UsageError(
                    "style.keys: no frame was painted over; paint one, and save it under its name"
                )
        self._styles: list[Picture] = [read_style(path) for path in job.styles]
        if not self._styles:
            self._styles = list(self.by_hand.values())
        if settings.style.recolor:
            self._recolor_styles()

    def _recolor_styles(self) -> None:
        """Gives the styles the colours of the first frame that has some."""
        for frame in self.source.frames():
            if frame.rgb.std() > _PLAIN:
                target = to_tensor(frame.rgb)
                styles = [match_colors(to_tensor(style), target) for style in self._styles]
                self._styles = [from_tensor(style) for style in styles]
                return

    @cached_property
    def guide(self) -> Guide:
        """Tells which style goes where. Masks have to be followed before."""
        folder = followed_masks(self.job)
        followed = folder if folder.is_dir() else None
        return Guide(self.job.settings, len(self._styles), self.source.info, followed)

    @cached_property
    def stylizer(self) -> Stylizer:
        """Loads the network. To encode a finished film, none is needed."""
        start = None
        if self.job.start is not None:
            start = read_style(self.job.start)
        return Stylizer(self._styles, self.job.settings, self._on_step, start)

    def paint_one(self, index: int = 0) -> Stylized:
        """Paints one frame by itself."""
        frame = next(self.source.only([index]))
        return next(self.stylizer.film([frame], None, self.guide, self.flows, self.by_hand))

    def finish_one(
        self, painted: Picture, frame: Frame, color: ColorSettings | None = None
    ) -> Picture:
        """Returns a frame that was painted by itself as the output shows it.

        `painted` may be smaller, as that of a `Step`. `color` replaces the job's settings.
        """
        shown = resize_picture(painted, frame.rgb.shape[:2])
        drawn = place(self.drawings, [frame], self.flows)
        finished = self._composite(shown, frame, color or self.job.settings.color)
        return show(finished, drawn.get(frame.index, []))

    def _composite(self, painted: Picture, frame: Frame, color: ColorSettings) -> Picture:
        """Combines a painted frame with its source by colour settings, strength and masks."""
        if color == ColorSettings() and self.guide.covers:
            return painted
        image = to_tensor(painted)
        source = to_tensor(frame.picture)
        if color.preserve:
            image = keep_luminance(image, source)
        share = torch.tensor(color.strength)
        masks = self.guide.at(frame).masks
        if masks is not None:
            covered = masks.sum(dim=0, keepdim=True).clamp(0, 1)
            if self.job.settings.mask.blend == "poisson":
                image = blend_poisson(image, source, covered)
            share = share * covered
        return from_tensor(torch.lerp(source, image, share), bits=8 * painted.itemsize)

    def paint(self, shot: Shot, store: FrameStore, report: Callable[[int, Path], object]) -> None:
        """Paints the frames of a shot that are not in the store, and reports each with its file."""
        kept = store.shot(shot.index)
        if kept.is_complete:
            return
        last, state = kept.state()
        frames = (frame for frame in shot.frames if frame.index > last)
        for painted in self.stylizer.film(frames, state, self.guide, self.flows, self.by_hand):
            index = painted.frame.index
            file = kept.file(index)
            was_there = file.exists()  # from a run that ended before the next state
            kept.save(index, painted.image, painted.state)
            if not was_there:
                report(index, file)
        kept.complete()

    def encode(self, store: FrameStore, progress: Progress) -> None:
        """Writes the output from the finished frames. Raises MediaError if that is impossible."""
        job = self.job
        finished = self._finished(store.files(), progress)
        write_frames(job.output, finished, self.source.info, job.settings.encode)

    def _finished(self, files: Mapping[int, Path], progress: Progress) -> Iterator[Frame]:
        """Yields every frame as the output shows it."""
        placed = self._place_drawings(files)
        for frame in self.source.frames():
            progress.stage("encoding", frame.index / self.source.info.frames)
            painted = read_finished(files[frame.index])
            shown = self._composite(painted, frame, self.job.settings.color)
            if frame.index in placed and frame.index not in self.by_hand:
                shown = show(shown, placed[frame.index])
            yield replace(frame, picture=shown)

    def _place_drawings(self, files: Mapping[int, Path]) -> dict[int, Placed]:
        """Follows what was drawn on frames through their shots."""
        placed: dict[int, Placed] = {}
        if self.drawings:
            shots = groupby(self.source.frames(), lambda frame: files[frame.index].parent)
            for _, frames in shots:
                placed |= place(self.drawings, frames, self.flows)
        return placed
