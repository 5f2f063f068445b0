"""`Stylizer`, the API for images and frames in memory."""

from __future__ import annotations

import logging
import math
import pickle
from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import replace
from fractions import Fraction
from functools import partial
from itertools import chain, tee
from numbers import Real
from pathlib import Path
from tempfile import SpooledTemporaryFile, gettempdir
from typing import IO, Any, TypeVar, overload

import numpy as np
import torch
from PIL import Image

from vidstyle.config.loading import Presets
from vidstyle.config.settings import FLAG_TABLE, Need, Settings
from vidstyle.device import default_torch_state
from vidstyle.engine import Engine, resize_step_images
from vidstyle.errors import UsageError, WorkspaceError, translate_memory_errors
from vidstyle.media.arrays import (
    ImageLike,
    MaskLike,
    Restorer,
    image_path,
    load_style,
    mask_reader,
    to_pixels,
)
from vidstyle.media.borders import crop_border
from vidstyle.media.images import (
    check_aspect_ratio,
    overlay_keyframe,
    stack_alpha,
)
from vidstyle.media.masks import check_mask, read_masks
from vidstyle.media.source import (
    DEFAULT_FPS,
    check_init_image,
    choose_render_size,
    fill_transparent_pixels,
    report_enlargement,
    scale_size,
)
from vidstyle.media.timeline import exact_rate
from vidstyle.ops.resize import resize, size_of
from vidstyle.paths import PathLike, is_path
from vidstyle.progress import StepCallback
from vidstyle.shots.cuts import split_shots
from vidstyle.shots.scan import ShotScan, cut_after_leader, read_opening, scan_shot
from vidstyle.temporal.composite import finish_frame, reveals_input
from vidstyle.temporal.style_schedule import StyleSchedule
from vidstyle.tracking.named import track_selection
from vidstyle.tracking.segment import matte
from vidstyle.types import (
    AnyArray,
    Frame,
    ImageArray,
    Mask,
    MaskReader,
    Size,
)

logger = logging.getLogger(__name__)

Masks = MaskLike | Sequence[MaskLike]
"""A single mask, or a sequence of masks that assigns styles to regions."""
ImageT = TypeVar("ImageT", Image.Image, AnyArray, torch.Tensor)

_MAX_UNSPOOLED_BYTES = 2**26
"""Size, in bytes, up to which the frames of a shot wait for stylization in memory, not on disk."""


class Stylizer:
    """Stylizes images and videos in memory, with the same result as the command.

    An image is a path, a Pillow image, an array (H, W, C), or a tensor (C, H, W) or (1, C, H, W).
    The pixels are RGB or RGBA, and uint8, uint16, or float in [0, 1]. A result has the type, dtype
    and device of the input, and no gradient. The result for a path is an 8-bit Pillow image.

    Args:
        style: the style image, or a list of style images to blend or to assign with masks.
        preset: the name of a preset, or the path of a settings file, or a list of those,
            which apply in order.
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
        *,
        preset: Presets = None,
        **keywords: Any,
    ) -> None:
        settings = Settings.load(preset, **keywords)
        for info in FLAG_TABLE.values():
            if "files" in info.needs and getattr(settings, info.keyword) != info.default:
                raise UsageError(f"{info.flag}: applies only to files; use vidstyle.stylize")
        if settings.selected_points:
            raise UsageError("--select: X,Y applies only to files; use a name, or vidstyle.stylize")
        if None in _cut_indices(settings):
            raise UsageError("--cuts: frames in memory have no times; use '48f'")
        for path in settings.mask:
            image_path(path)
        styles: Any = style if isinstance(style, list | tuple) else [style]
        if not styles:
            raise UsageError("no style image given; pass at least one")
        settings.blend_weights(len(styles), settings.mask_count)  # raises if the counts differ
        check_init_image(settings)
        self._settings = settings
        self._unchecked_keywords: set[str] | None = set(keywords)
        with translate_memory_errors(), default_torch_state():
            images = [load_style(image) for image in styles]
            if settings.crop_style:
                images = [crop_border(image, f"style {n}") for n, image in enumerate(images, 1)]
            self._engine = Engine(images, settings)

    @overload
    def __call__(
        self, image: PathLike, *, mask: Masks = ..., on_step: StepCallback | None = ...
    ) -> Image.Image: ...
    @overload
    def __call__(
        self, image: ImageT, *, mask: Masks = ..., on_step: StepCallback | None = ...
    ) -> ImageT: ...
    def __call__(self, image: Any, *, mask: Masks = (), on_step: StepCallback | None = None) -> Any:
        """Stylizes an image, or each image of a batch (N, C, H, W) independently.

        Args:
            mask: a mask that is 1 where the style applies, (H, W), bool or in [0, 1]. A list has
                one mask per style, or one fewer.
            on_step: a callback that receives a `Step` after every optimiser step.

        Raises:
            UsageError: the image has the wrong type, shape or range.
            MediaError: a file cannot be read.
            WeightsError: the model cannot be loaded.
            OutOfMemoryError: the GPU or the main memory is full.
        """
        if isinstance(image, torch.Tensor) and image.ndim == 4 and len(image) > 1:
            return torch.stack([self(sample, mask=mask, on_step=on_step) for sample in image])
        (result,) = _isolate(self._stylize([image], mask, on_step=on_step, is_still=True))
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

        Frames that exceed the setting `render_size` are stylized at that size, and then enlarged.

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
            on_step: a callback that receives a `Step` after every optimiser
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
        mask: Masks,
        keyframes: Mapping[int, ImageLike] | None = None,
        on_step: StepCallback | None = None,
        is_still: bool = False,
        fps: float | Fraction = DEFAULT_FPS,
    ) -> Generator[Any]:
        """Yields each image stylized and composited, in the type and dtype of the input."""
        restorers: deque[Restorer] = deque()
        user_keyframes = {index: to_pixels(image)[0] for index, image in (keyframes or {}).items()}
        settings = self._settings
        pairs = self._read_frames(images, is_still, fps, restorers, user_keyframes)
        first = next(pairs, None)
        if first is None:
            return
        pairs = chain([first], pairs)
        render_size, output_size = (size_of(frame.image) for frame in first)
        report_enlargement(render_size, output_size)
        masks = self._open_masks(mask, output_size)
        originals: deque[Frame | None] = deque()
        is_shown = reveals_input(bool(masks or settings.selected_names), settings)
        frames, ahead = tee(_queue_originals(pairs, originals, is_shown))
        engine = self._engine.recolor_styles(ahead)
        del ahead  # or `tee` would keep every frame
        mattes: dict[int, Mask] = {}
        if settings.selected_names and not masks:
            frames = self._select_by_name(frames, mattes)
            masks = [lambda frame: resize(mattes[frame.index], size_of(frame.image), "bilinear")]
        unmet: set[Need] = set() if masks else {"mask"}
        if is_still:
            unmet.add("video input")
        if self._unchecked_keywords is not None:
            settings.warn_about_ignored(self._unchecked_keywords, unmet)
        self._unchecked_keywords = None  # a data set must not get a warning for each image
        scale = max(render_size) / max(output_size)
        schedule = StyleSchedule(settings, len(engine.styles), masks, scale=scale)
        output_schedule = StyleSchedule(settings, len(engine.styles), masks)
        on_step = resize_step_images(on_step, output_size)
        stylize_shot = partial(
            engine.stylize_shot, schedule=schedule, user_keyframes=user_keyframes, on_step=on_step
        )
        if not settings.follow_light:
            frames = cut_after_leader(frames)
        shots: Iterable[Iterator[Frame]] = (shot.frames for shot in split_shots(frames))
        if not settings.temporal_weight:  # independent frames need not wait for each other
            shots = (iter([frame]) for frame in frames)
        for shot in shots:
            with _scan_ahead(shot, settings, mattes, originals) as (replay, scan, read_original):
                for result in stylize_shot(replay, scan):
                    frame = result.frame
                    original = read_original() or frame
                    coverage = output_schedule.composite_masks(original)
                    mattes.pop(frame.index, None)
                    finished = finish_frame(
                        result.image, frame, original, coverage, settings, output_size
                    )
                    yield restorers.popleft()(stack_alpha(finished))
        if unused := [index for index in user_keyframes if not 0 <= index <= frame.index]:
            logger.warning("keyframes %s are outside the video, and were not used", unused)

    def _read_frames(
        self,
        images: Iterable[ImageLike],
        is_still: bool,
        fps: float | Fraction,
        restorers: deque[Restorer],
        keyframes: dict[int, ImageArray],
    ) -> Iterator[tuple[Frame, Frame]]:
        """Yields each of the caller's images as two frames: at the render and the output size.

        If the two sizes are equal, the two frames are the same object.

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
            size = scale_size(size, self._settings.size)
            filled = fill_transparent_pixels(pixels)
            scaled = resize(filled, size)
            frame = original = Frame(
                index,
                index / exact_rate(float(fps)),
                np.ascontiguousarray(scaled[..., :3]),
                alpha=scaled[..., 3] if scaled.shape[2] == 4 else None,
                is_still=is_still,
                section=sum(index >= (cut or 0) for cut in _cut_indices(self._settings)),
                detect_cuts="none" not in self._settings.cuts,
            )
            render_size = choose_render_size(size, self._settings, is_still, bool(keyframes))
            if render_size != size:
                rgb = np.ascontiguousarray(resize(filled, render_size)[..., :3])
                frame = replace(original, image=rgb, alpha=None)
            if index in keyframes:
                check_aspect_ratio(f"keyframe {index}", size_of(keyframes[index]), size)
                painting = overlay_keyframe(keyframes[index], original.rgb)
                keyframes[index] = resize(painting, render_size)
            yield frame, original

    def _select_by_name(self, frames: Iterator[Frame], mattes: dict[int, Mask]) -> Iterator[Frame]:
        """Tracks the object classes that `--select` names, and yields the frames unchanged.

        Logs a warning at the end if no frame has such an object.

        Args:
            mattes: a dictionary that this method fills. Before a frame is yielded, the frame's
                index gets the opacity of the selected objects, (H, W) in [0, 1].
        """
        names, is_found = self._settings.selected_names, False
        for frame, mask in track_selection(frames, names, self._engine.device):
            mattes[frame.index] = matte(frame.rgb, mask)
            is_found |= bool(mask.any())
            yield frame
        if not is_found:
            logger.warning("--select: found no %s", " or ".join(names))

    def _open_masks(self, mask: Masks, size: Size) -> list[MaskReader]:
        """Returns a reader for each given mask, or else for each mask file of the settings."""
        masks: list[Any] = [*mask] if isinstance(mask, list | tuple) else [mask]
        if not masks:
            for path in map(Path, self._settings.mask):
                check_mask(path, size, self._settings.mask_invert)
                masks += read_masks(path)
        return [mask_reader(style_mask, size) for style_mask in masks]


def _cut_indices(settings: Settings) -> list[int | None]:
    """Returns the frame index of each cut in `--cuts`, or None for a cut given in seconds."""
    return [cut.frames for cut in settings.cuts if cut != "none"]


def _queue_originals(
    pairs: Iterable[tuple[Frame, Frame]], originals: deque[Frame | None], is_shown: bool
) -> Iterator[Frame]:
    """Yields the frames at the render size, and queues the frames at the output size.

    Args:
        pairs: each frame at the render size and at the output size.
        originals: a queue that receives one entry per frame: the frame at the output size, or None
            if compositing needs only the frame at the render size.
        is_shown: whether masks or `strength` can let the input's pixels show in the output.
    """
    for frame, original in pairs:
        is_needed = original is not frame and (is_shown or original.alpha is not None)
        originals.append(original if is_needed else None)
        yield frame


@contextmanager
def _scan_ahead(
    frames: Iterator[Frame],
    settings: Settings,
    mattes: dict[int, Mask],
    originals: deque[Frame | None],
) -> Iterator[tuple[Iterator[Frame], ShotScan, Callable[[], Frame | None]]]:
    """Scans a shot whose frames can be read only once.

    The light needs the whole shot, which then waits in temporary files, with the shot's entries of
    `mattes` and `originals`. The large originals have a file of their own, since stylization reads
    the other frames far ahead.

    Yields:
        The shot's frames, the scan, and a function that returns the next entry of `originals`.
    """

    def save(frame: Frame) -> Frame:
        _write_spool(spool, (frame, mattes.pop(frame.index, None)))
        _write_spool(original_spool, originals.popleft())
        return frame

    if settings.follow_light:
        with (
            SpooledTemporaryFile(_MAX_UNSPOOLED_BYTES) as spool,
            SpooledTemporaryFile(_MAX_UNSPOOLED_BYTES) as original_spool,
        ):
            scan = scan_shot(map(save, frames), settings)
            original_spool.seek(0)
            read_original = partial(pickle.load, original_spool)
            yield _read_spool(spool, scan.frames, mattes), scan, read_original
    else:
        opening = read_opening(frames)
        scan = scan_shot(opening, settings)
        frames = chain(iter(opening), frames)
        del opening  # so that the list is freed once it has been used
        yield frames, scan, originals.popleft


def _write_spool(file: IO[bytes], value: object) -> None:
    """Appends a pickled value to a temporary file. Raises WorkspaceError if the disk is full."""
    try:
        pickle.dump(value, file)
        file.flush()
    except OSError as error:
        raise WorkspaceError(
            f"cannot keep the frames of a shot in {gettempdir()}: {error.strerror}; "
            "set TMPDIR to a directory with more room, or pass follow_light=False"
        ) from None


def _read_spool(file: IO[bytes], indices: range, mattes: dict[int, Mask]) -> Iterator[Frame]:
    """Yields the frames that `_scan_ahead` has saved, and puts their mattes back."""
    file.seek(0)
    for index in indices:
        frame, mattes[index] = pickle.load(file)
        yield frame


def _isolate(results: Generator[Any]) -> Generator[Any]:
    """Yields the items of a generator, and shields the generator from the caller's torch settings.

    While an item is computed, torch has its default gradient mode, autocast, dtype and device, and
    a failed allocation raises `OutOfMemoryError`. The caller's settings are restored before the
    item is yielded, which a `with` block inside the generator would not do.
    """
    with closing(results):
        while True:
            with translate_memory_errors(), default_torch_state():
                result = next(results, None)
            if result is None:
                return
            yield result
