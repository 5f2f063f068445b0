"""`Stylizer`, the API for images and frames in memory.

A `Stylizer` owns the style images, the network and the flow estimator. Jobs on files
(`vidstyle.pipeline`) use a `Stylizer` too, so both give the same result.
"""

from __future__ import annotations

import logging
import math
import pickle
from collections import deque
from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from copy import copy
from dataclasses import replace
from fractions import Fraction
from functools import cached_property
from itertools import chain, tee
from numbers import Real
from pathlib import Path
from tempfile import SpooledTemporaryFile, gettempdir
from typing import IO, Any, Self, TypeVar, overload

import numpy as np
import numpy.typing as npt
import torch
from PIL import Image

from vidstyle.config.flags import resolve_settings
from vidstyle.config.settings import Settings, flag_table
from vidstyle.device import default_torch_state, resolve_device
from vidstyle.errors import UsageError, WorkspaceError, translate_memory_errors
from vidstyle.flow.estimators import FlowEstimator, create_flow_estimator
from vidstyle.media.arrays import (
    ImageLike,
    MaskLike,
    Restorer,
    image_path,
    load_style,
    mask_reader,
    to_pixels,
)
from vidstyle.media.images import (
    MAX_INIT_PIXELS,
    check_aspect_ratio,
    overlay_keyframe,
    read_style,
    stack_alpha,
)
from vidstyle.media.masks import check_mask, read_masks
from vidstyle.media.source import (
    DEFAULT_FPS,
    check_init_image,
    fill_transparent_pixels,
    scale_size,
)
from vidstyle.media.timeline import exact_rate
from vidstyle.nst.color_transfer import ShotColors
from vidstyle.nst.faces import locate_faces
from vidstyle.nst.image_stylizer import ImageStylizer
from vidstyle.nst.skin import FaceTone
from vidstyle.nst.style_bank import StyleBank
from vidstyle.nst.vgg import VGG
from vidstyle.nst.weights import load_vgg
from vidstyle.ops.color import match_colors
from vidstyle.ops.convert import to_array, to_tensor
from vidstyle.ops.resize import resize, size_of
from vidstyle.paths import PathLike, is_path
from vidstyle.progress import StepCallback
from vidstyle.shots.cuts import split_shots
from vidstyle.shots.light import measure_contrast
from vidstyle.shots.scan import ShotScan, read_opening, scan_shot
from vidstyle.temporal.composite import composite
from vidstyle.temporal.context import ShotContext
from vidstyle.temporal.driver import stylize_shot
from vidstyle.temporal.style_schedule import StyleSchedule
from vidstyle.tracking.named import track_selection
from vidstyle.tracking.segment import matte
from vidstyle.types import (
    FloatArray,
    Frame,
    ImageArray,
    Mask,
    MaskReader,
    Size,
    to_uint8,
)

logger = logging.getLogger(__name__)

Masks = MaskLike | Sequence[MaskLike]
"""A single mask, or a sequence of masks that assigns styles to regions."""
ImageT = TypeVar("ImageT", Image.Image, npt.NDArray[Any], torch.Tensor)

_FILE_SETTINGS = (
    "--style-schedule",
    "--style-fade",
    "--keyframes",
    "--mask-track",
    "--loop",
    "--codec",
    "--codec-profile",
    "--crf",
    "--pix-fmt",
    "--start",
    "--end",
    "--fps",
    "--workspace",
)
"""Flags that `Stylizer` rejects, because the settings need timestamps, a second pass over the
input, or an output file."""
_MAX_FLAT_STYLE_STD = 2
"""Standard deviation, in 8-bit levels, below which a style image counts as one flat colour."""
_MAX_BLANK_STD = 10
"""Largest standard deviation of a blank frame, in 8-bit levels. `--recolor-style` skips blank
frames, which are too flat to take colours from."""
_MAX_UNSPOOLED_BYTES = 2**26
"""Size, in bytes, up to which the frames of a shot wait for stylization in memory, not on disk."""


class Stylizer:
    """Stylizes images and videos in memory, with the same result as the command.

    An image is a path, a Pillow image, an array (H, W, C), or a tensor (C, H, W) or (1, C, H, W).
    The pixels are RGB or RGBA, and uint8, uint16, or float in [0, 1]. A result has the type, dtype
    and device of the input, and no gradient. The result for a path is an 8-bit Pillow image.

    Args:
        style: the style image, or a list of style images to blend or to assign with masks.
        settings: a complete configuration. Cannot be combined with `preset`.
        preset: the name of a preset, or the path of a settings file.
        **keywords: overrides of single settings, named like the flags: `style_scale=2` for
            `--style-scale 2`.

    Raises:
        UsageError: a style, keyword or value is invalid, or a setting applies only to files and
            needs `vidstyle.stylize`.
        MediaError: a file cannot be read.
    """

    def __init__(
        self,
        style: ImageLike | Sequence[ImageLike],
        settings: Settings | None = None,
        *,
        preset: PathLike | None = None,
        **keywords: Any,
    ) -> None:
        settings = resolve_settings(Stylizer, settings, preset, keywords)
        for info in flag_table():
            if info.flag in _FILE_SETTINGS and info.value_in(settings) != info.default:
                raise UsageError(f"{info.flag}: applies only to files; use vidstyle.stylize")
        if settings.mask.points:
            raise UsageError("--select: X,Y applies only to files; use a name, or vidstyle.stylize")
        if None in _cut_indices(settings):
            raise UsageError("--cuts: frames in memory have no times; use '48f'")
        for path in settings.mask.paths:
            image_path(path)
        styles: Any = style if isinstance(style, list | tuple) else [style]
        if not styles:
            raise UsageError("no style image given; pass at least one")
        settings.style_weights(len(styles), settings.mask.count)  # raises if the counts differ
        check_init_image(settings)
        self._build([load_style(image) for image in styles], settings)

    @overload
    def __call__(self, image: PathLike, **options: Any) -> Image.Image: ...
    @overload
    def __call__(self, image: ImageT, **options: Any) -> ImageT: ...
    def __call__(self, image: Any, **options: Any) -> Any:
        """Stylizes an image, or each image of a batch (N, C, H, W) independently.

        Args:
            **options: `mask`, (H, W) in [0, 1], which is 1 where the style applies, and `on_step`,
                a callback for every optimiser step. For details, see `video`.

        Raises:
            UsageError: the image has the wrong type, shape or range.
            MediaError: a file cannot be read.
            WeightsError: the model cannot be loaded.
            OutOfMemoryError: the GPU or the main memory is full.
        """
        if isinstance(image, torch.Tensor) and image.ndim == 4 and len(image) > 1:
            return torch.stack([self(sample, **options) for sample in image])
        (result,) = _isolate(self._stylize([image], is_still=True, **options))
        return result

    def video(
        self,
        frames: Iterable[ImageLike],
        *,
        fps: float | Fraction = DEFAULT_FPS,
        mask: Masks = (),
        keyframes: Mapping[int, ImageLike] | None = None,
        on_step: StepCallback | None = None,
    ) -> Generator[Any]:
        """Yields the stylized frames of a video, which may have cuts.

        A whole shot is read, on the calling thread, before the shot's first result is yielded. The
        frames wait uncompressed in a temporary file (see `tempfile.gettempdir`), so memory use does
        not grow with the shot. To stop early, close the generator.

        For an endless source, create the stylizer with `follow_light=False`. Frames are then read
        lazily, and nothing is written to disk. At 15 frames per second or more, the first result
        comes after at most four seconds of input. User keyframes or a longer interval delay it.

        Args:
            frames: images of one size and bit depth, such as a tensor (T, C, H, W).
            fps: the frame rate, in frames per second. The rate sets the pace at which the colours
                adapt to new content, and tells a flash from a lamp.
            mask: a mask that is 1 where the style applies, bool or in [0, 1]: (H, W) for all
                frames, or (T, H, W) for each frame. A list has one mask per style, or one fewer,
                in which case the last style fills the rest. Overrides the settings' masks.
            keyframes: frame index → hand-painted image, which is propagated through its shot.
                Transparent parts show the frame.
            on_step: a callback that receives a `vidstyle.progress.Step` after every optimiser
                step. An exception in the callback ends the stylization.

        Raises:
            UsageError: a frame has the wrong type, shape or range, or differs from the first frame
                in size or bit depth, or `fps` is not a positive number.
            MediaError: a file cannot be read.
            WorkspaceError: the temporary directory has no room for a shot.
            WeightsError: the model cannot be loaded.
            OutOfMemoryError: the GPU or the main memory is full.
        """
        if is_path(frames) or not isinstance(frames, Iterable):
            raise UsageError(
                f"expected an iterable of frames, got {type(frames).__name__}; "
                "for a video file, use vidstyle.stylize"
            )
        if not (isinstance(fps, Real) and 0 < fps < math.inf):
            raise UsageError(f"fps: expected a positive number of frames per second, got {fps!r}")
        return _isolate(self._stylize(frames, mask, keyframes, on_step, fps=fps))

    def _stylize(
        self,
        images: Iterable[ImageLike],
        mask: Masks = (),
        keyframes: Mapping[int, ImageLike] | None = None,
        on_step: StepCallback | None = None,
        is_still: bool = False,
        fps: float | Fraction = DEFAULT_FPS,
    ) -> Generator[Any]:
        """Yields each image stylized and composited, in the type and dtype of the input."""
        restorers: deque[Restorer] = deque()
        user_keyframes = {index: to_pixels(image)[0] for index, image in (keyframes or {}).items()}
        frames, ahead = tee(self._read_frames(images, is_still, fps, restorers, user_keyframes))
        first = next(ahead, None)
        if first is None:
            return
        stylizer = self.recolored(chain([first], ahead))
        del ahead  # or `tee` would keep every frame
        masks = self._open_masks(mask, size_of(first.image))
        mattes: dict[int, Mask] = {}
        if self._settings.mask.names and not masks:
            frames = self._select_by_name(frames, mattes)
            masks = [lambda frame: mattes[frame.index]]
        schedule = StyleSchedule(self._settings, len(self._styles), masks)
        context = stylizer.shot_context(schedule, user_keyframes, on_step)
        shots: Iterable[Iterator[Frame]] = (shot.frames for shot in split_shots(frames))
        if not self._settings.temporal.weight:  # independent frames need not wait for each other
            shots = (iter([frame]) for frame in frames)
        for shot in shots:
            with _scan_ahead(shot, self._settings, mattes) as (shot_frames, scan):
                for result in stylize_shot(shot_frames, scan, context):
                    frame = result.frame
                    coverage = schedule.composite_masks(frame)
                    mattes.pop(frame.index, None)
                    rgb = composite(result.image, frame, coverage, self._settings)
                    yield restorers.popleft()(stack_alpha(replace(frame, image=rgb)))
        if unused := [index for index in user_keyframes if not 0 <= index <= frame.index]:
            logger.warning("keyframes %s are outside the video, and were not used", unused)

    @classmethod
    def for_job(cls, styles: Sequence[ImageArray], settings: Settings) -> Self:
        """Creates the stylizer of a job on files, without the constructor's checks and conversions.

        Args:
            styles: any number of style images, (H, W, 3), which are used unchanged.
            settings: the settings of a validated `Job`, which may include file-only settings.

        :meta private:
        """
        stylizer = cls.__new__(cls)
        stylizer._build(styles, settings)
        return stylizer

    def recolored(self, frames: Iterable[Frame]) -> Self:
        """Returns a copy whose style images have the colours of the first non-blank frame.

        Returns this stylizer itself if `style.recolor` is off or all frames are blank.

        :meta private:
        """
        if not self._settings.style.recolor:
            return self
        for frame in frames:
            if frame.rgb.std() > _MAX_BLANK_STD:
                reference = to_tensor(frame.rgb)
                styles = [
                    to_array(match_colors(to_tensor(style), reference)) for style in self._styles
                ]
                recolored = copy(self)  # without the features of the old styles
                recolored._styles = styles
                return recolored
        return self

    def shot_context(
        self,
        schedule: StyleSchedule,
        user_keyframes: Mapping[int, ImageArray],
        on_step: StepCallback | None,
    ) -> ShotContext:
        """Bundles the settings, styles and estimators that `stylize_shot` needs.

        Loads the network, unless the settings leave the frames unchanged.

        Args:
            user_keyframes: frame index → hand-painted image, (H, W, 3) at the frame's size.

        :meta private:
        """
        context = ShotContext(
            self._settings,
            self._measure_faces,
            self._fit_colors,
            self._create_image_stylizer,
            self._estimate_flow,
            schedule.at,
            user_keyframes,
            on_step,
        )
        if context.has_effect:
            _ = self._style_bank, self._cpu_network  # on this thread, Ctrl-C stops a download
        return context

    def __getstate__(self) -> object:
        """Returns the state to pickle or copy, without the device, networks and style features.

        A copy loads the omitted attributes on first use.
        """
        cached = "_cpu_network", "_device", "_estimate_flow", "_style_bank"
        attributes = {name: value for name, value in vars(self).items() if name not in cached}
        state = super().__getstate__()  # a pair if a subclass has slots
        return (attributes, state[1]) if isinstance(state, tuple) else attributes

    @translate_memory_errors()
    @default_torch_state()
    def _build(self, styles: Sequence[ImageArray], settings: Settings) -> None:
        """Initialises the attributes, for both the constructor and `for_job`."""
        self._styles = styles
        self._settings = settings
        for number, style in enumerate(styles, 1):
            if measure_contrast(style) < _MAX_FLAT_STYLE_STD:
                logger.warning(
                    "style %d is one flat colour, so the result will be nearly blank; "
                    "choose an image with strokes or texture",
                    number,
                )
        _ = self._estimate_flow  # fail now if the flow estimator or the device is not available
        path = settings.optimize.init_image
        self._init_image = None if path is None else read_style(path, MAX_INIT_PIXELS)

    @cached_property
    def _device(self) -> torch.device:
        return resolve_device(self._settings.run.device)

    @cached_property
    def _estimate_flow(self) -> FlowEstimator:
        return create_flow_estimator(self._settings.flow.estimator, str(self._device))

    @cached_property
    def _style_bank(self) -> StyleBank:
        """The styles and the network. Loaded lazily: a job without a style needs no network."""
        styles = [to_tensor(style) for style in self._styles]
        run = self._settings.run
        logger.info("device: %s", self._device)
        return StyleBank(styles, self._settings, load_vgg(run.weights, self._device, run.model))

    @cached_property
    def _cpu_network(self) -> VGG:
        """The network for `_measure_faces`, which runs in a thread that must not use a GPU."""
        return load_vgg(self._settings.run.weights, "cpu", self._settings.run.model)

    def _measure_faces(self, frame: FloatArray) -> FaceTone:
        """Returns the skin tone of the faces in a frame, (h, w, 3) in [0, 1]."""
        if not self._settings.method.color_transfer:
            return FaceTone()
        return FaceTone.measure(frame, locate_faces(to_tensor(frame), self._cpu_network))

    def _fit_colors(self, reference_frame: FloatArray, face: FaceTone) -> ShotColors:
        """Fits a shot's colour transfer to a reference frame, (h, w, 3) in [0, 1]."""
        return ShotColors(self._style_bank.images, self._settings, to_tensor(reference_frame), face)

    def _create_image_stylizer(self, colors: ShotColors) -> ImageStylizer:
        init_image = None if self._init_image is None else to_tensor(self._init_image)
        return ImageStylizer(self._style_bank, self._settings, colors, init_image)

    def _read_frames(
        self,
        images: Iterable[ImageLike],
        is_still: bool,
        fps: float | Fraction,
        restorers: deque[Restorer],
        keyframes: dict[int, ImageArray],
    ) -> Iterator[Frame]:
        """Converts the caller's images to frames of the output size, and yields the frames.

        Args:
            restorers: a queue that receives one function per frame, which converts the stylized
                frame back to the type and dtype of the caller's image.
            keyframes: frame index → user keyframe. Each entry is replaced by the keyframe
                composited over its frame, before the frame is yielded.
        """
        first_format = None
        for index, image in enumerate(images):
            pixels, restore = to_pixels(image)
            size = size_of(pixels)
            frame_format = f"{size[1]}×{size[0]} with {8 * pixels.itemsize} bits"
            first_format = first_format or frame_format
            if frame_format != first_format:
                raise UsageError(
                    f"frame {index} is {frame_format}, but frame 0 is {first_format}; "
                    "convert all frames to one size and dtype"
                )
            restorers.append(restore)
            size = scale_size(size, self._settings.run.size)
            scaled = resize(fill_transparent_pixels(pixels), size)
            if index in keyframes:
                check_aspect_ratio(f"keyframe {index}", size_of(keyframes[index]), size)
                keyframes[index] = overlay_keyframe(keyframes[index], to_uint8(scaled[..., :3]))
            yield Frame(
                index,
                index / exact_rate(float(fps)),
                np.ascontiguousarray(scaled[..., :3]),
                alpha=scaled[..., 3] if scaled.shape[2] == 4 else None,
                is_still=is_still,
                section=sum(index >= (cut or 0) for cut in _cut_indices(self._settings)),
                detect_cuts="none" not in self._settings.run.cuts,
            )

    def _select_by_name(self, frames: Iterator[Frame], mattes: dict[int, Mask]) -> Iterator[Frame]:
        """Yields each frame, once the matte of the selected classes is in `mattes` by index."""
        names, is_found = self._settings.mask.names, False
        for frame, mask in track_selection(frames, names, self._device):
            mattes[frame.index] = matte(frame.rgb, mask)
            is_found |= bool(mask.any())
            yield frame
        if not is_found:
            logger.warning("--select: found no %s", " or ".join(names))

    def _open_masks(self, mask: Masks, size: Size) -> list[MaskReader]:
        """Returns a reader for each given mask, or else for each mask file of the settings."""
        masks: list[Any] = [*mask] if isinstance(mask, list | tuple) else [mask]
        if not masks:
            for path in map(Path, self._settings.mask.paths):
                check_mask(path, size, self._settings.mask.invert)
                masks += read_masks(path)
        return [mask_reader(style_mask) for style_mask in masks]


def _cut_indices(settings: Settings) -> list[int | None]:
    """Returns the frame index of each cut in `--cuts`, or None for a cut given in seconds."""
    return [cut.frames for cut in settings.run.cuts if cut != "none"]


@contextmanager
def _scan_ahead(
    frames: Iterator[Frame], settings: Settings, mattes: dict[int, Mask]
) -> Iterator[tuple[Iterator[Frame], ShotScan]]:
    """Scans a shot whose frames can be read only once, and provides the frames and the scan.

    The light needs the whole shot, which then waits in a temporary file.
    """
    if settings.method.follow_light:
        with SpooledTemporaryFile(_MAX_UNSPOOLED_BYTES) as spool:
            scan = scan_shot(_write_spool(spool, frames, mattes), settings)
            yield _read_spool(spool, scan.frames, mattes), scan
    else:
        opening = read_opening(frames)
        scan = scan_shot(opening, settings)
        frames = chain(iter(opening), frames)
        del opening  # so that the list is freed once it has been used
        yield frames, scan


def _write_spool(
    file: IO[bytes], frames: Iterable[Frame], mattes: dict[int, Mask]
) -> Iterator[Frame]:
    """Yields each frame after writing it to a file, to which the frame's matte is moved too.

    Raises:
        WorkspaceError: the file cannot be written.
    """
    for frame in frames:
        try:
            pickle.dump((frame, mattes.pop(frame.index, None)), file)
            file.flush()
        except OSError as error:
            raise WorkspaceError(
                f"cannot keep the frames of a shot in {gettempdir()}: {error.strerror}; "
                "set TMPDIR to a directory with more room, or pass follow_light=False"
            ) from None
        yield frame


def _read_spool(file: IO[bytes], indices: range, mattes: dict[int, Mask]) -> Iterator[Frame]:
    """Yields the frames that `_write_spool` has written, and puts their mattes back."""
    file.seek(0)
    for index in indices:
        frame, mattes[index] = pickle.load(file)
        yield frame


def _isolate(results: Generator[Any]) -> Generator[Any]:
    """Yields `results`, each computed under `default_torch_state` and `translate_memory_errors`.

    Between two results, the caller's torch state applies again.
    """
    with closing(results):
        while True:
            with translate_memory_errors(), default_torch_state():
                result = next(results, None)
            if result is None:
                return
            yield result
