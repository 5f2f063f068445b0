"""Uniform frame access to videos, animations, images and image sequences."""

import hashlib
import logging
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from copy import copy
from dataclasses import replace
from fractions import Fraction
from functools import partial
from itertools import count
from pathlib import Path
from typing import NamedTuple

import cv2
import numpy as np
from PIL import ImageSequence

from vidstyle.concurrency import parallel_map, read_ahead, thread_count
from vidstyle.config.sections import SourceSettings
from vidstyle.config.settings import Settings
from vidstyle.config.values import ShotEntry
from vidstyle.errors import MediaError, UsageError
from vidstyle.limits import describe_excess
from vidstyle.media.color_spaces import needs_conversion, to_srgb
from vidstyle.media.decoding.timeline import (
    build_timeline,
    cut_numbers,
    exact_rate,
    has_variable_rate,
    locate_shot_entries,
    measure_audio_overhang,
    resample_timeline,
)
from vidstyle.media.decoding.video_decoder import VideoDecoder, index_video, probe_video
from vidstyle.media.images.exr import has_square_pixels, is_exr
from vidstyle.media.images.files import (
    drop_opaque_alpha,
    has_alpha_channel,
    is_animated,
    read_image,
    read_image_size,
    read_style_size,
    split_alpha,
)
from vidstyle.media.images.headers import READABLE_SUFFIXES, open_image
from vidstyle.media.images.profiles import ImageColors
from vidstyle.media.images.sequences import (
    VIDEO_SUFFIXES,
    check_not_stream,
    frame_files,
    frame_name,
    is_sequence,
)
from vidstyle.ops.resize import fit_size, resize, scale_size, size_of
from vidstyle.paths import advise_directory
from vidstyle.types import (
    AnyArray,
    BitDepth,
    Frame,
    ImageArray,
    MediaInfo,
    MediaKind,
    Size,
    to_uint8,
)

logger = logging.getLogger(__name__)

DEFAULT_FPS = 24.0
"""Frames per second of an image sequence, unless `--fps` is given."""
_MIN_RENDER_SIDE_PX = 16
"""Length, in pixels, below which the render size does not shrink the shorter side of a frame."""
_WHOLE_INPUT = SourceSettings()
"""Default settings, which select every frame of an input at the original size and rate."""


def input_kind(path: Path) -> MediaKind:
    """Returns the kind of input that a path names: "video", "image" or "frames".

    A directory or a pattern such as `shot.%04d.png` is "frames". An animated GIF, WebP or PNG is a
    "video", as is any file without an image suffix.

    Raises:
        UsageError: `path` does not exist, or is a pipe or a URL.
    """
    check_not_stream(path)
    if path.is_dir() or is_sequence(path):
        return "frames"
    if not path.is_file():
        advice = advise_directory(path) if {"*", "?"} & set(path.name) else "check the name"
        raise UsageError(f"{path}: no such file or directory; {advice}")
    if path.suffix.lower() in READABLE_SUFFIXES and not is_animated(path):
        return "image"
    return "video"


def open_source(path: Path, settings: SourceSettings = _WHOLE_INPUT) -> Source:
    """Opens an input of any kind, with the range, frame rate and size given in `settings`."""
    kind = input_kind(path)
    if kind == "image":
        settings = settings.model_copy(update={"start": None, "end": None, "cuts": ()})
    return Source(path, kind, settings)


def read_input_size(path: Path) -> Size:
    """Reads the (height, width) of any input from its first header, without any rotation."""
    if input_kind(path) == "video" and path.suffix.lower() not in READABLE_SUFFIXES:
        return probe_video(path).size
    return read_image_size(next(iter(_list_frame_files(path).values())))


def find_output_size(input_size: Size, settings: SourceSettings) -> Size:
    """Returns the output's (height, width). Raises UsageError if `size` makes it too large."""
    size = scale_size(input_size, settings.size)
    if excess := describe_excess(size):
        raise UsageError(f"--size: {settings.size} gives {excess}; choose a lower size")
    return size


def _list_frame_files(path: Path) -> dict[int, Path]:
    """Returns an input's image files by frame number. Raises MediaError if there are none."""
    if files := frame_files(path):
        return files
    raise MediaError(f"{path} contains no images; to stylize the videos in it, use --batch")


class Source:
    """The selected frames of a video, an animation, an image or an image sequence.

    Create a source with `open_source`. The file is open only while frames are read. A frame's
    *index* counts the selected frames, and a frame's *number* counts the frames of the whole input,
    both from 0.
    """

    info: MediaInfo
    """Properties of the selected range, at the requested size and frame rate."""
    names: list[str]
    """File name of each selected frame. Video frames get numbered names."""
    numbers: list[int]
    """Zero-based number in the whole input of each selected frame. `fps` can skip or repeat
    numbers."""
    times: list[Fraction]
    """Presentation time of each selected frame in seconds."""
    input_names: list[str]
    """File name of each frame of the whole input, whatever the range and rate."""
    input_times: Sequence[Fraction]
    """Start of each frame of the whole input, followed by the end of the last frame, in seconds."""
    input_rate: Fraction
    """Nominal frames per second of the input, before `fps` drops or repeats frames."""
    input_size: Size
    """(height, width) of the input's first frame in pixels, before any resizing."""
    input_stop: int
    """Number of frames that the whole input has before the end of the selected range."""
    input_files: list[Path]
    """The file that holds each frame of the whole input."""
    decode: Callable[..., Iterator[ImageArray]]
    """Yields the frames with these ascending numbers, (H, W, 3 or 4), before any conversion.
    A video also takes the `threads` of `VideoDecoder.read`."""

    def __init__(self, path: Path, kind: MediaKind, settings: SourceSettings) -> None:
        self._reader = reader = _open_reader(path, kind, settings)
        self.decode = reader.read
        self._max_bit_depth: BitDepth = 16
        self.input_times, self.input_rate = reader.times, reader.rate
        timeline = build_timeline(reader.times, reader.rate, settings)
        if not timeline:
            length = f"{len(reader.times) - 1} frames, {float(reader.times[-1]):.2f} s"
            raise UsageError(
                f"{path}: no frame between --start and --end (the input has {length}); "
                "choose another range"
            )
        self.input_stop = timeline[-1].number + 1
        if settings.fps:
            timeline = resample_timeline(timeline, exact_rate(settings.fps))
        self.times = [entry.start for entry in timeline]
        self._cuts = cut_numbers(reader.times, settings)
        self._detect_cuts = "none" not in settings.cuts
        self.numbers = [entry.number for entry in timeline]
        number = self.numbers[0]
        self.names = [frame_name(number + index) for index in range(len(timeline))]
        self.input_names = [*map(frame_name, range(len(reader.times) - 1))]
        self.input_files = [path] * len(self.input_names)
        file_offset = 0
        if isinstance(reader, ImageSequenceReader):
            self.input_names = [path.name for path in reader.paths]
            self.names = [self.input_names[number] for number in self.numbers]
            self.input_files = reader.paths
            file_offset = reader.first_number
        first = next(reader.read([0]))
        self.input_size = size_of(first)
        height, width = find_output_size(self.input_size, settings)
        selected_times = reader.times[number : self.input_stop + 1]
        lead = tail = Fraction(0)
        if isinstance(reader, VideoDecoder) and reader.audio_span:
            lead, tail = measure_audio_overhang(reader.audio_span, reader.times, settings)
        if tail:  # another frame rate moves the end of the last frame
            tail = max(tail + reader.times[-1] - timeline[-1].end, Fraction(0))
        self.info = MediaInfo(
            path,
            kind,
            width,
            height,
            rate=exact_rate(settings.fps) if settings.fps else reader.rate,
            frames=len(timeline),
            duration=timeline[-1].end - timeline[0].start,
            start=timeline[0].start,
            has_alpha=first.shape[2] == 4,
            number=number,
            file_offset=file_offset,
            bytes_per_channel=first.itemsize,
            has_variable_rate=not settings.fps and has_variable_rate(selected_times, reader.rate),
            audio_lead=lead,
            audio_tail=tail,
        )

    def frames(self, first: int = 0) -> Iterator[Frame]:
        """Yields the selected frames from index `first` onwards, at the size given in `info`."""
        yield from map(self.to_frame, count(first), self.read(self.numbers[first:]))

    def frame_pairs(self, other: Source, first: int = 0) -> Iterator[tuple[Frame, Frame]]:
        """Yields each frame from index `first` onwards at two sizes and bit depths, decoded once.

        Args:
            other: a result of `convert` for the same input, whose frame comes second in each pair.
        """
        images = map(fill_transparent_pixels, self.decode(self.numbers[first:]))
        for index, image in enumerate(images, first):
            frame = self.to_frame(index, self._fit(image))
            if other.info == self.info:
                yield frame, frame
            else:
                yield frame, other.to_frame(index, other._fit(image))

    def frames_ahead(self, first: int = 0) -> Generator[Frame]:
        """Yields the same frames as `frames`, but decodes and converts a few ahead on threads."""
        images, threads = self._decode_ahead(first), _count_converters()
        convert = partial(parallel_map, count=threads) if threads else map
        return read_ahead(convert(self._convert_decoded, images))

    def digested_frames(self) -> Generator[tuple[Frame, bytes]]:
        """Yields each selected frame, with the `digest` of its decoded pixels."""
        items = self._decode_ahead(0)
        return parallel_map(lambda item: (self._convert_decoded(item), self.digest(item[1])), items)

    def _decode_ahead(self, first: int) -> Iterator[tuple[int, ImageArray]]:
        """Yields the index and the result of `decode` for each frame from index `first` onwards."""
        threads = [_count_converters()] if isinstance(self._reader, VideoDecoder) else []
        return enumerate(self.decode(self.numbers[first:], *threads), first)

    def _convert_decoded(self, item: tuple[int, ImageArray]) -> Frame:
        return self.to_frame(item[0], self._fit(fill_transparent_pixels(item[1])))

    def digest(self, image: ImageArray) -> bytes:
        """Hashes a frame from `decode`, with the input's size and the frame's colour conversion.

        Unlike the converted pixels, the digest is the same with every version of the libraries.
        """
        tags = self._reader.color_tags if isinstance(self._reader, VideoDecoder) else None
        conversion = (*map(int, tags),) if tags and needs_conversion(*tags) else ()
        digest = hashlib.sha256(str((image.shape, self.input_size, conversion)).encode())
        digest.update(np.ascontiguousarray(image).data)
        return digest.digest()

    def locate_looks(self, entries: Sequence[ShotEntry]) -> dict[int, int]:
        """Maps the look of each entry of `shots` in the selected range to the entry's frame index.

        Looks are numbered from 1. Raises UsageError if an entry lies beyond the input.
        """
        try:
            numbers = locate_shot_entries(self.input_times, entries)
        except UsageError as error:  # the entries of a batch apply to several inputs
            raise UsageError(f"{self.info.path}: {error}") from None
        return {
            look: self._find_stand_in(number)
            for look, number in enumerate(numbers, 1)
            if self.numbers[0] <= number < self.input_stop
        }

    def _find_stand_in(self, number: int) -> int:
        """Returns the index for a frame number, or a neighbour's index if `fps` drops the frame.

        A cut can lie on either side of a dropped frame, so the more similar neighbour counts.
        """
        after = min(bisect_left(self.numbers, number), len(self.numbers) - 1)
        if self.numbers[after] <= number:
            return after
        numbers = [self.numbers[after - 1], number, self.numbers[after]]
        images = [*self.read(numbers)]
        sections = [bisect_right(self._cuts, other) for other in numbers]
        earlier, later = (
            (sections[side] != sections[1], cv2.norm(images[side][..., :3], images[1][..., :3]))
            for side in (0, 2)
        )
        return after - 1 if earlier < later else after

    def to_frame(self, index: int, image: AnyArray) -> Frame:
        """Wraps an image, (H, W, 3 or 4), with the time and the name of a selected frame."""
        return Frame(
            index,
            self.times[index],
            **split_alpha(image),
            is_still=self.info.kind == "image",
            name=self.names[index],
            section=bisect_right(self._cuts, self.numbers[index]),
            detect_cuts=self._detect_cuts,
        )

    def read(self, numbers: list[int]) -> Iterator[AnyArray]:
        """Yields frames by number as (H, W, 3 or 4) sRGB, at the size given in `info`.

        Args:
            numbers: ascending, zero-based positions in the whole input, not in the selected range.
        """
        return map(self._fit, map(fill_transparent_pixels, self.decode(numbers)))

    def has_transparency(self) -> bool:
        """Returns whether any selected frame has alpha. `info.has_alpha` covers only one frame."""
        reader, numbers = self._reader, self.numbers
        if isinstance(reader, VideoDecoder):  # the pixel format applies to all frames
            return self.info.has_alpha
        if isinstance(reader, ImageSequenceReader):  # most headers rule out alpha without decoding
            numbers = [number for number in numbers if has_alpha_channel(reader.paths[number])]
        return any(image.shape[2] == 4 for image in reader.read(numbers))

    def _fit(self, image: ImageArray) -> AnyArray:
        """Converts a decoded image to sRGB, at the size and the bit depth of this source.

        The image is letterboxed if the aspect ratio has changed since the first frame.
        """
        height, width = self.info.size
        relative_width = Fraction(*self.input_size) / Fraction(*size_of(image))
        top = max(int(height * (1 - 1 / relative_width) / 2), 0)
        left = max(int(width * (1 - relative_width) / 2), 0)
        scaled = resize(image, (height - 2 * top, width - 2 * left))
        if isinstance(self._reader, VideoDecoder):  # tone mapping is slow, so it follows resizing
            scaled = to_srgb(scaled, *self._reader.color_tags)
        if self._max_bit_depth == 8:
            scaled = to_uint8(scaled)
        black = (0, 0, 0, np.iinfo(scaled.dtype).max)
        return cv2.copyMakeBorder(scaled, top, top, left, left, cv2.BORDER_CONSTANT, value=black)

    def frame_at(self, index: int) -> Frame:
        """Seeks to the selected frame with this index, and returns the frame."""
        return next(self.frames(index))

    def downscale(self, max_side: int) -> Source:
        """Returns a copy of the source, scaled down so that no side exceeds `max_side` pixels."""
        size = self.info.size
        return self.convert(scale_size(size, min(max_side, max(size))), self._max_bit_depth)

    def convert(self, size: Size, max_bit_depth: BitDepth) -> Source:
        """Returns a copy of the source whose frames have this size, and at most this bit depth."""
        height, width = size
        byte_count = min(self.info.bytes_per_channel, max_bit_depth // 8)
        converted = copy(self)
        converted._max_bit_depth = min(self._max_bit_depth, max_bit_depth)
        converted.info = replace(
            self.info, width=width, height=height, bytes_per_channel=byte_count
        )
        return converted


def _count_converters() -> int:
    """Returns the number of threads for each stage that converts frames: 0 with two cores."""
    return (thread_count() - 1) // 2


def _open_reader(
    path: Path, kind: MediaKind, settings: SourceSettings
) -> VideoDecoder | AnimationReader | ImageSequenceReader:
    if kind != "video":
        return ImageSequenceReader(path, settings)
    return AnimationReader(path) if path.suffix.lower() in READABLE_SUFFIXES else index_video(path)


class ImageSequenceReader:
    """Reads a single image, a directory of images in natural order, or a numbered sequence.

    Attributes:
        paths: the image files, in the order of the frames.
        first_number: the number in the first file name of a numbered sequence, and otherwise 0.
        rate: frames per second: `fps`, or 24 by default.
        times: the start time of every frame, followed by the end of the last frame, in seconds.

    Raises:
        MediaError: there are no images, or their sizes differ.
    """

    def __init__(self, path: Path, settings: SourceSettings) -> None:
        files = _list_frame_files(path)
        if any(file.suffix.lower() in VIDEO_SUFFIXES for file in path.glob("[!.]*")):
            logger.warning("%s also contains videos; to stylize them, use --batch", path)
        self.paths = list(files.values())
        self.first_number = min(files)
        self.rate = exact_rate(settings.fps or DEFAULT_FPS)
        self.times = [number / self.rate for number in range(len(self.paths) + 1)]
        sizes = {read_image_size(file): file.name for file in self.paths}
        if len(sizes) > 1:
            first, second, *_ = sizes.values()
            raise MediaError(
                f"{path}: {first} and {second} have different sizes; "
                "resize all frames to one size, or stylize them separately with --batch"
            )
        if is_exr(self.paths[0]) and not has_square_pixels(self.paths[0]):
            logger.warning(
                "%s: ignoring its pixel aspect ratio; export it with square pixels", path
            )

    def read(self, numbers: Iterable[int]) -> Iterator[ImageArray]:
        """Yields the images with these zero-based numbers as upright (H, W, 3 or 4) sRGB."""
        return (read_image(self.paths[number]) for number in numbers)


class AnimationReader:
    """Reads an animated GIF, WebP, PNG or AVIF with Pillow.

    Attributes:
        times: the start time of every frame, followed by the end of the last frame, in seconds.
        rate: the mean frame rate, in frames per second.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self.times = [Fraction(0)]
        with open_image(path) as image:
            for frame in ImageSequence.Iterator(image):
                frame.load()  # a WebP frame reports its duration only after loading
                milliseconds = round(frame.info.get("duration", 0))
                if milliseconds <= 10:  # browsers show such short frames for 100 ms
                    milliseconds = 100
                self.times.append(self.times[-1] + Fraction(milliseconds, 1000))
        self.rate = (len(self.times) - 1) / self.times[-1]

    def read(self, numbers: Iterable[int]) -> Iterator[ImageArray]:
        """Yields the frames with these zero-based numbers as (H, W, 3 or 4) uint8 sRGB."""
        with open_image(self._path) as image:
            colors = ImageColors.read(image)
            for number in numbers:
                image.seek(number)
                yield drop_opaque_alpha(colors.convert_image(image))


class RenderFormat(NamedTuple):
    """The size and bit depth in which frames are stylized, and the size of the output."""

    size: Size
    """The render size, (height, width) in pixels."""
    output_size: Size
    """(height, width) of the output in pixels, which is at least `size`."""
    bit_depth: BitDepth = 16
    """The most bits per channel. An input of 8 bits is always stylized in 8 bits."""

    @property
    def is_enlarged(self) -> bool:
        """Whether the stylized frames are smaller than the output."""
        return self.size != self.output_size

    def report_enlargement(self) -> None:
        """Logs a warning if the stylized frames are smaller than the output."""
        if self.is_enlarged:
            logger.warning(
                "stylizing at %d×%d and enlarging to %d×%d; "
                "--render-size %d is sharper, but takes more time and memory",
                *reversed(self.size),
                *reversed(self.output_size),
                max(self.output_size),
            )


def choose_render_format(
    input_size: Size,
    settings: Settings,
    is_still: bool,
    has_paintings: bool,
    bit_depth: BitDepth = 16,
) -> RenderFormat:
    """Resolves the settings `size` and `render_size` for an input of this (height, width).

    Args:
        is_still: whether the input is a photo, which is always stylized at the output's size.
        bit_depth: the most bits per channel that the stylized frames need.
    """
    size = output_size = find_output_size(input_size, settings)
    limit = settings.find_render_limit(has_paintings)
    if limit and not is_still:
        size = fit_size(size, limit, min(_MIN_RENDER_SIDE_PX, *size))
    return RenderFormat(size, output_size, bit_depth)


def fill_transparent_pixels(image: ImageArray) -> ImageArray:
    """Fills the fully transparent pixels of an RGBA image with the mean colour of visible pixels.

    The hidden colours of transparent pixels would otherwise bias the colour transfer. An image
    without alpha, or without any visible pixel, is returned unchanged.
    """
    is_visible = image[..., 3:].any(axis=2)
    if not is_visible.any():
        return image
    filled = image.copy()
    filled[~is_visible, :3] = image[is_visible, :3].mean(axis=0)
    return filled


def check_init_image(settings: Settings) -> None:
    """Raises UsageError or MediaError if `settings.init` is a path, but no readable still image."""
    path = settings.init_image
    if path is None:
        return
    check_not_stream(path)
    if not (path.is_file() and input_kind(path) == "image"):
        problem = "not an image" if path.exists() else "no such file or directory"
        raise UsageError(
            f"--init: {path}: {problem}; choose content, noise, style or the path of an image"
        )
    read_style_size(path)  # raises if the file is not an image, despite its suffix
