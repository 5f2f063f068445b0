"""Stylization of images and frames in memory, without a workspace or an output file."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import closing
from dataclasses import replace
from fractions import Fraction
from itertools import chain, tee
from pathlib import Path
from typing import Any, TypeVar, overload

import numpy as np
import numpy.typing as npt
import torch
from PIL import Image, ImageOps

from vidstyle.config.flags import resolve_settings
from vidstyle.config.settings import Settings, flag_table
from vidstyle.device import default_torch_state, resolve_device
from vidstyle.errors import UsageError, translate_memory_errors
from vidstyle.media.images import (
    check_format,
    read_image,
    read_style,
    stack_alpha,
    to_srgb_array,
    to_style,
)
from vidstyle.media.source import DEFAULT_FPS, fill_transparent_pixels, input_kind, scale_size
from vidstyle.ops.resize import resize, size_of
from vidstyle.pipeline.composite import composite
from vidstyle.pipeline.job import PathLike, check_init_image, check_mask
from vidstyle.pipeline.runner import read_init_image, recolor_styles
from vidstyle.stylizer import VideoStylizer
from vidstyle.temporal.shots import split_shots
from vidstyle.temporal.style_schedule import StyleSchedule
from vidstyle.types import Frame, ImageArray, MediaInfo, to_uint8

ImageLike = PathLike | Image.Image | npt.NDArray[Any] | torch.Tensor
ImageT = TypeVar("ImageT", Image.Image, npt.NDArray[Any], torch.Tensor)
_Restorer = Callable[[ImageArray], Any]
"""Converts a result to the type, dtype and device of its input."""

_FILE_SETTINGS = (
    "--style-schedule",
    "--style-fade",
    "--keyframes",
    "--select",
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
    "--debug",
)
"""The settings that need timestamps, a second pass over the input, or an output file."""
_RANGE_TOLERANCE = 1e-3
"""How far rounding errors may take a float image outside [0, 1]."""


class Stylizer:
    """Stylizes images and videos in memory, with the same result as the command.

    An image is a path, a Pillow image, an array (H, W, C), or a tensor (C, H, W) or (1, C, H, W).
    It is RGB or RGBA, and uint8, uint16, or float in [0, 1]. A result has the type, dtype and
    device of its input, and no gradient. For a path, it is a Pillow image, which has 8 bits.

    Args:
        style: an image, or a list of images.
        settings: a whole configuration, instead of `preset`.
        preset: the name of a preset, or the path of a settings file.
        **keywords: settings, named like the flags: `style_scale=2` for `--style-scale 2`.

    Raises:
        UsageError: a style, keyword or value is invalid, or a setting needs `stylize`.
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
        self._settings = settings = resolve_settings(Stylizer, settings, preset, keywords)
        for info in flag_table():
            if info.flag in _FILE_SETTINGS and info.value_in(settings) != info.default:
                raise UsageError(f"{info.flag}: applies only to files; use vidstyle.stylize")
        self._cuts = [cut.frames for cut in settings.run.cuts if cut != "none"]
        if None in self._cuts:
            raise UsageError("--cuts: frames in memory have no times; use '48f'")
        for path in settings.mask.paths:
            _check_is_image(Path(path))
        styles: Any = style if isinstance(style, list | tuple) else [style]
        if not styles:
            raise UsageError("no style image given; pass at least one")
        settings.style_weights(len(styles))  # raises if the weights or masks do not match
        self._styles: list[ImageArray] = [_load_style(one) for one in styles]
        check_init_image(settings)
        self._init_image = read_init_image(settings)
        resolve_device(settings.run.device)  # raises if it is not available
        self._stylizer = VideoStylizer(self._styles, settings, init_image=self._init_image)

    @overload
    def __call__(self, image: PathLike) -> Image.Image: ...
    @overload
    def __call__(self, image: ImageT) -> ImageT: ...
    def __call__(self, image: Any) -> Any:
        """Stylizes an image, or each image of a batch (N, C, H, W) independently.

        Raises:
            UsageError: the image has the wrong type, shape or range.
            MediaError: a file cannot be read.
            WeightsError: the model cannot be loaded.
            OutOfMemoryError: the GPU or the main memory is full.
        """
        if isinstance(image, torch.Tensor) and image.ndim == 4 and len(image) > 1:
            return torch.stack([self(one) for one in image])
        (result,) = self._in_context(self._stylize([image], is_still=True))
        return result

    @overload
    def video(self, frames: Iterable[PathLike]) -> Generator[Image.Image]: ...
    @overload
    def video(self, frames: Iterable[ImageT]) -> Generator[ImageT]: ...
    def video(self, frames: Iterable[Any]) -> Generator[Any]:
        """Lazily yields the stylized frames of a video, which may have cuts.

        Another thread reads `frames` ahead, and results arrive one keyframe interval at a time.
        To stop early, close the generator. For the errors, see `__call__`.

        Args:
            frames: images of one size and bit depth, such as a tensor (T, C, H, W).
        """
        if isinstance(frames, str) or not isinstance(frames, Iterable):
            raise UsageError(
                f"expected an iterable of frames, got {type(frames).__name__}; "
                "for a video file, use vidstyle.stylize"
            )
        return self._in_context(self._stylize(frames, is_still=False))

    def _in_context(self, results: Generator[Any]) -> Generator[Any]:
        """Computes each result in our own context. Between results, the caller's applies again."""
        with closing(results):
            while True:
                with translate_memory_errors(), default_torch_state():
                    result = next(results, None)
                if result is None:
                    return
                yield result

    def _stylize(self, images: Iterable[ImageLike], is_still: bool) -> Generator[Any]:
        settings = self._settings
        restorers: deque[_Restorer] = deque()
        frames = self._read_frames(images, is_still, restorers)
        first = next(frames, None)
        if first is None:
            return
        frames = chain([first], frames)
        schedule = self._create_schedule(first)
        stylizer = self._stylizer
        if settings.style.recolor:
            frames, ahead = tee(frames)
            styles = recolor_styles(self._styles, ahead)
            del ahead  # or `tee` would keep every frame
            stylizer = VideoStylizer(styles, settings, init_image=self._init_image)
        for shot in split_shots(frames):
            for result in stylizer.video(shot.frames, None, schedule):
                frame = result.frame
                masks = schedule.composite_masks(frame)
                rgb = composite(result.image, frame, masks, settings.color, settings.mask.blend)
                yield restorers.popleft()(stack_alpha(replace(frame, image=rgb)))

    def _read_frames(
        self, images: Iterable[ImageLike], is_still: bool, restorers: deque[_Restorer]
    ) -> Iterator[Frame]:
        """Yields frames of the output size, and appends the restorer of each to `restorers`."""
        first_format = None
        for index, image in enumerate(images):
            pixels, restore = _to_pixels(image)
            size = size_of(pixels)
            frame_format = f"{size[1]}×{size[0]} with {8 * pixels.itemsize} bits"
            first_format = first_format or frame_format
            if frame_format != first_format:
                raise UsageError(
                    f"frame {index} is {frame_format}, but frame 0 is {first_format}; "
                    "convert all frames to one size and dtype"
                )
            restorers.append(restore)
            size = scale_size(size, self._settings.run.size or max(size))
            scaled = resize(fill_transparent_pixels(pixels), size)
            yield Frame(
                index,
                index / Fraction(DEFAULT_FPS),
                np.ascontiguousarray(scaled[..., :3]),
                alpha=scaled[..., 3] if scaled.shape[2] == 4 else None,
                is_still=is_still,
                section=sum(index >= (cut or 0) for cut in self._cuts),
                detect_cuts="none" not in self._settings.run.cuts,
            )

    def _create_schedule(self, first: Frame) -> StyleSchedule:
        """Weights and masks are constant, so those of the first frame serve for all."""
        height, width = size_of(first.image)
        for path in self._settings.mask.paths:
            check_mask(Path(path), (height, width), self._settings.mask.invert)
        rate = Fraction(DEFAULT_FPS)
        info = MediaInfo(Path(), "image", width, height, rate, frames=1, duration=1 / rate)
        return StyleSchedule(self._settings, len(self._styles), info)


def _check_is_image(path: Path) -> None:
    if input_kind(path) != "image":
        raise UsageError(f"{path}: not a single image; for videos, use vidstyle.stylize")


def _load_style(style: ImageLike) -> ImageArray:
    if isinstance(style, str | Path):
        _check_is_image(Path(style))
        return read_style(Path(style))
    return to_style(_to_pixels(style)[0])


def _to_pixels(image: ImageLike) -> tuple[ImageArray, _Restorer]:
    """Returns an image as (H, W, 3 or 4) uint8 or uint16, and the inverse conversion."""
    if isinstance(image, str | Path):
        _check_is_image(Path(image))
        return read_image(Path(image)), lambda result: Image.fromarray(to_uint8(result))
    if isinstance(image, Image.Image):
        check_format(image)
        if image.mode.startswith(("I", "F")):  # Pillow would clip these to 8 bits
            raise UsageError(f"cannot read Pillow's mode {image.mode}; pass a path or an array")
        return to_srgb_array(ImageOps.exif_transpose(image)), Image.fromarray
    if isinstance(image, torch.Tensor):
        return _tensor_to_pixels(image)
    if not isinstance(image, np.ndarray):
        raise UsageError(
            f"expected a path, a Pillow image, an array or a tensor, got {type(image).__name__}"
        )
    if image.shape[2:] not in ((3,), (4,)) or not image.size:
        raise UsageError(f"expected an array (H, W, 3 or 4), got {image.shape}")
    dtype = image.dtype
    if dtype in (np.uint8, np.uint16):
        return image.copy(), np.array  # the caller may reuse either buffer
    if dtype.kind != "f":
        raise UsageError(f"expected an image of uint8, uint16 or float, got {dtype}")
    if not -_RANGE_TOLERANCE <= image.min() <= image.max() <= 1 + _RANGE_TOLERANCE:
        raise UsageError(
            f"expected a float image in [0, 1], got [{image.min():.4g}, {image.max():.4g}]; "
            "scale or clip it"
        )
    pixels = (image.astype(np.float32).clip(0, 1) * 65535).round().astype(np.uint16)
    return pixels, lambda result: (result / 65535).astype(dtype)


def _tensor_to_pixels(image: torch.Tensor) -> tuple[ImageArray, _Restorer]:
    shape, device, dtype = tuple(image.shape), image.device, image.dtype
    if shape[:-2] not in ((3,), (4,), (1, 3), (1, 4)):
        raise UsageError(f"expected a tensor (C, H, W) or (1, C, H, W) with C=3 or 4, got {shape}")
    if image.is_floating_point():
        image = image.float()  # NumPy has no bfloat16
    pixels, restore_array = _to_pixels(image.reshape(shape[-3:]).permute(1, 2, 0).numpy(force=True))

    def restore(result: ImageArray) -> torch.Tensor:
        tensor = torch.from_numpy(restore_array(result)).permute(2, 0, 1).contiguous()
        return tensor.reshape(*shape[:-2], *size_of(result)).to(device, dtype)

    return pixels, restore
