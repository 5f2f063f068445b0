"""The tracked masks of one object, as image files from which interrupted tracking resumes."""

from collections.abc import Callable, Collection, Iterator
from itertools import chain, dropwhile, islice
from pathlib import Path

import numpy as np
import torch

from vidstyle.media.images.files import read_image, write_image
from vidstyle.media.images.sequences import frame_name
from vidstyle.ops.resize import resize, size_of
from vidstyle.pipeline.workspace.checkpoints import from_arrays, to_arrays
from vidstyle.pipeline.workspace.disk import read_arrays, translate_disk_errors, write_arrays
from vidstyle.tracking.named import Prompt, track_shot
from vidstyle.tracking.segment import matte
from vidstyle.types import BoolMask, Frame, Mask, ObjectSelector, to_float

MAX_MASK_SIDE_PX = 1920
"""Longest side, in pixels, of the frames in which objects are tracked, and of the saved masks."""


class MaskDirectory:
    """A directory with the alpha mattes of one tracked object, as one grey image per frame.

    Args:
        first: the frame index of the first mask. The files count from there, so a shot may move.
    """

    def __init__(self, path: Path, first: int = 0) -> None:
        self.path = path
        self._first = first
        self.absent: set[int] = set()
        """Indices of the frames in which the object's mask was found to be empty."""

    def file(self, index: int) -> Path:
        """Returns the path of a frame's mask file, whether or not the file exists yet."""
        return self.path / frame_name(index - self._first)

    def has(self, frames: range) -> bool:
        """Returns whether all frames with these indices have a mask."""
        return all(self.file(index).exists() for index in frames)

    def is_present(self, index: int) -> bool:
        """Returns whether the saved mask of a frame selects anything."""
        return bool(_read_mask(self.file(index)).any())

    def read(self, index: int) -> Mask | None:
        """Returns a frame's mask, (H, W) in [0, 1], or None if the mask has not been written."""
        return _read_mask(self.file(index)) if self.file(index).exists() else None

    def read_scaled(self, frame: Frame) -> Mask:
        """Returns a frame's mask at the frame's size. Raises MediaError if the file is missing."""
        return resize(_read_mask(self.file(frame.index)), size_of(frame.image))

    def write(self, frame: Frame, coarse_mask: BoolMask) -> None:
        """Upsamples a coarse mask to a matte and saves it, unless the frame's file exists."""
        if not coarse_mask.any():
            self.absent.add(frame.index)
        file = self.file(frame.index)
        if not file.exists():
            with translate_disk_errors(self.path):
                write_mask(file, matte(frame.rgb, coarse_mask))

    def track(
        self,
        frames: Iterator[Frame],
        read_from: Callable[[int], Iterator[Frame]],
        select: ObjectSelector,
        device: torch.device,
        names: Collection[str] = (),
    ) -> Iterator[int]:
        """Writes the missing masks of consecutive frames, and yields each tracked frame's index.

        An interrupted call resumes with the same masks: from the last search for `names`, or else
        from the first frame. For the other arguments and errors, see `track_shot`.

        Args:
            frames: one or more frames without a cut, forwards or backwards.
            read_from: a function that reads the same frames again, from a given index on.
        """
        first = next(frames)
        unsaved = dropwhile(lambda frame: self.file(frame.index).exists(), chain([first], frames))
        if (missing := next(unsaved, None)) is None:
            return
        prompt_file = self.path.with_suffix(".npz")
        prompt = from_arrays(Prompt, read_arrays(prompt_file, "tracking from the shot's start"))
        start, resume = first.index, None
        if prompt and first.index <= self._first + prompt.frame <= missing.index:
            start, resume = self._first + prompt.frame, prompt.mask
        saved = islice(read_from(start), abs(missing.index - start))

        def save_prompt(prompt: Prompt) -> None:
            write_arrays(prompt_file, to_arrays(prompt._replace(frame=prompt.frame - self._first)))

        frames = chain(saved, [missing], unsaved)
        tracked = track_shot(frames, names, device, select, resume, save_prompt, first.time)
        for frame, mask in tracked:
            self.write(frame, mask)
            yield frame.index


def _read_mask(path: Path) -> Mask:
    return to_float(read_image(path)[..., 0])


def write_mask(path: Path, mask: Mask) -> None:
    """Writes a mask, (H, W) in [0, 1], as an 8-bit grey image."""
    write_image(path, (255 * mask).round().astype(np.uint8))
