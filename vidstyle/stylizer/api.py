"""`Stylizer`, the API for images and frames in memory."""

import logging
import math
from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence, Set
from contextlib import closing
from dataclasses import replace
from fractions import Fraction
from functools import cache, partial
from itertools import chain
from numbers import Real
from pathlib import Path
from typing import Any, cast, overload

import numpy as np
import torch
from PIL import Image

from vidstyle.concurrency import TaskQueue
from vidstyle.config.loading import Presets
from vidstyle.config.sections import FLAG_TABLE
from vidstyle.config.settings import Settings
from vidstyle.device import default_torch_state
from vidstyle.engine import Engine, LookEngines, find_palette
from vidstyle.errors import UsageError, translate_memory_errors
from vidstyle.finisher import FrameFinisher
from vidstyle.media.decoding.source import (
    DEFAULT_FPS,
    check_init_image,
    choose_render_format,
    fill_transparent_pixels,
)
from vidstyle.media.decoding.timeline import exact_rate
from vidstyle.media.images.files import split_alpha, stack_alpha, to_style
from vidstyle.media.user_inputs.arrays import (
    ImageLike,
    MaskLike,
    Restorer,
    image_path,
    load_style,
    mask_reader,
    to_pixels,
)
from vidstyle.media.user_inputs.masks import check_mask, read_masks
from vidstyle.media.user_inputs.paintings import Paintings, check_painting_size
from vidstyle.ops.resize import resize, size_of
from vidstyle.paths import PathLike, is_path, to_path
from vidstyle.progress import StepCallback, ignore_progress
from vidstyle.shots.style_schedule import StyleSchedule
from vidstyle.stylizer.caller_frames import (
    CallerFrame,
    ImageQueue,
    convert_images,
    read_matte,
    record_frames,
)
from vidstyle.stylizer.streaming import stylize_shots
from vidstyle.tracking.named import track_selection
from vidstyle.tracking.segment import matte
from vidstyle.types import AnyArray, Frame, ImageArray, MaskReader, Size

logger = logging.getLogger(__name__)

type Masks = MaskLike | Sequence[MaskLike]
"""A single mask, or a sequence of masks that assigns styles to regions."""


class Stylizer:
    """Stylizes images and videos in memory, with the same result as the command.

    An image is a path, a Pillow image, an array (H, W, C), or a tensor (C, H, W) or (1, C, H, W).
    The pixels are RGB or RGBA, and uint8, uint16, or float in [0, 1]. A result has the type, dtype
    and device of the input, and no gradient. The result for a path is an 8-bit Pillow image.

    Args:
        style: the style image, or a list of style images to blend or to assign with masks.
            With an empty list, each shot of a video takes its style from the `keyframes`.
        preset: the name of a preset, or the path of a settings file, or a list of those,
            which apply in order.
        **keywords: overrides of single settings, named like the flags: `style_scale=2` for
            `--style-scale 2`. `shots` gives single shots another look, as in
            `[{"at": "48f", "style": image}]`; its seconds count at the `fps` of `video`.

    Raises:
        UsageError: a style, keyword or value is invalid, or a setting applies only to files and
            needs `vidstyle.stylize`.
        MediaError: a file cannot be read.
    """

    def __init__(
        self, style: ImageLike | Sequence[ImageLike], *, preset: Presets = None, **keywords: Any
    ) -> None:
        images: dict[Path, Any] = {}

        def name_styles(given: Any) -> list[Path]:
            """Returns the path of each style, or a name under which `images` has the style."""
            names = []
            for image in given if isinstance(given, list | tuple) else [given]:
                names.append(to_path(image) if is_path(image) else Path(f"style {len(images) + 1}"))
                images[names[-1]] = image
            return names

        styles = name_styles(style)
        if isinstance(keywords.get("shots"), list | tuple):
            keywords["shots"] = [
                {**entry, "style": name_styles(entry["style"])}
                if isinstance(entry, Mapping) and "style" in entry
                else entry
                for entry in keywords["shots"]
            ]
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
        self._looks = settings.list_looks(styles)
        for look_settings, paths in self._looks:
            if paths:  # raises if the counts differ
                look_settings.blend_weights(len(paths), settings.mask_count)
            check_init_image(look_settings)
        self._settings = settings
        self._unchecked_keywords: set[str] | None = set(keywords)

        @cache
        def load(path: Path) -> ImageArray:
            return load_style(images.get(path, path))

        with translate_memory_errors(), default_torch_state():
            self._engines = {
                look: Engine([*map(load, look.styles)], look.settings)
                for look in dict.fromkeys(self._looks)
            }

    @overload
    def __call__(
        self, image: PathLike, *, mask: Masks = ..., on_step: StepCallback | None = ...
    ) -> Image.Image: ...
    @overload
    def __call__[ImageT: (Image.Image, AnyArray, torch.Tensor)](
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
        (result,) = _isolate(
            self._stylize([image], mask, Paintings([], []), on_step, is_still=True)
        )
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
        lazily, and do not wait on disk. At 15 frames per second or more, the first result comes
        after at most four seconds of input. Paintings or a longer interval delay it. With
        paintings, a list, array or tensor is still read shot by shot. So is any source with
        the setting `shots`. In any other source, a shot of 128 frames or more gets no outlines if a
        painting follows, and a shot without a style can take one from another shot's painting.

        Args:
            frames: images of one size and bit depth, such as a tensor (T, C, H, W).
            fps: the frame rate, in frames per second. The rate sets the pace at which the colours
                adapt to new content, and tells a flash from a lamp.
            mask: a mask that is 1 where the style applies, bool or in [0, 1]: (H, W) for all
                frames, or (T, H, W) for each frame. A list has one mask per style, or one fewer,
                in which case the last style fills the rest. Overrides the settings' masks.
            keyframes: frame index → hand-painted image, which is propagated through its shot.
                Transparent parts show the frame. A style that equals a keyframe keeps its border.
                Unlike the command, this method also obeys an image that has not been edited.
                The images are copied by this call, so later changes have no effect.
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
        for look in self._looks:
            look.settings.check_long_term_flows(self._settings.count_flow_frames())
        painted = keyframes or {}
        # The length of a progress bar or of a data loader can be missing, or an estimate.
        containers = Sequence, np.ndarray, torch.Tensor
        count = len(frames) if isinstance(frames, containers) else math.inf
        indices = {index for index in painted if 0 <= index < count} or painted.keys()
        _warn_about_unused(painted.keys() - indices)
        with translate_memory_errors():
            images = ((index, to_pixels(painted[index])[0]) for index in sorted(indices))
            paintings = Paintings(images, map(image_path, filter(is_path, painted.values())))
        is_finite = count < math.inf
        self._locate_looks(fps, count)
        return _isolate(self._stylize(frames, mask, paintings, on_step, fps, is_finite))

    def _stylize(
        self,
        images: Iterable[ImageLike],
        mask: Masks,
        paintings: Paintings,
        on_step: StepCallback | None,
        fps: float | Fraction = DEFAULT_FPS,
        is_finite: bool = True,
        is_still: bool = False,
    ) -> Generator[Any]:
        """Yields each image stylized and composited, in the type and dtype of the input.

        Args:
            is_finite: whether `images` is known to end, so that paintings can be waited for.
        """
        settings = self._settings
        for look in self._looks:
            needs_style = look.settings.needs_style and look.settings.content_weight
            if needs_style and not (look.styles or paintings):
                raise UsageError(
                    "no style image given; pass at least one, or keyframes for a video"
                )
        converted = convert_images(images)
        first = next(converted, None)
        if first is None:
            return
        render = choose_render_format(size_of(first[0]), settings, is_still, bool(paintings))
        render.report_enlargement()
        for index in paintings:
            size = size_of(paintings.read_original(index))
            check_painting_size(f"keyframe {index}", size, render.output_size)
        masks = self._open_masks(mask, render.output_size)
        selects_by_name = settings.selected_names and not masks
        if selects_by_name:
            masks = [read_matte]

        queue = ImageQueue(chain([first], converted), paintings.transparent, render.output_size)
        reads_ahead = settings.follow_light or bool(settings.shots or (is_finite and paintings))
        read_background = partial(queue.read_background, reads_ahead=reads_ahead)
        paintings = paintings.fit(render, read_background)
        engines = dict(self._engines)
        finishers = []
        for look in self._looks:
            is_texture = not (engines[look].styles or look.settings.content_weight)
            if is_texture:  # the input serves as the style
                engines[look] = engines[look].with_styles([to_style(first[0])])
            engines[look] = engines[look].choose_styles(paintings, len(masks))
            style_count = engines[look].count_styles(bool(paintings))
            self._warn_about_ignored(style_count, len(masks), is_still)
            schedule = StyleSchedule(
                look.settings, style_count, masks, output_size=render.output_size
            )
            finishers.append(FrameFinisher(look.settings, render, schedule, bool(paintings)))

        frames = self._to_frames(queue, is_still, fps, finishers)
        seen: list[Frame] = []  # `tee` would hold dozens of frames, with their large originals
        palette = find_palette(record_frames(frames, seen), self._looks)
        for look, engine in engines.items():
            names = [path.name for path in look.styles]
            engines[look] = engine.prepare_styles(names, paintings, palette)
        frames = chain(iter(seen), frames)
        del seen, palette  # so that the frames are freed once they have been used
        if selects_by_name:
            frames = self._select_by_name(frames)
        look_engines = LookEngines([engines[look] for look in self._looks])

        def stylize_shot(look: int, *arguments: Any, **options: Any) -> Generator[Any]:
            finisher = finishers[look]
            results = look_engines.take(look).stylize_shot(
                *arguments,
                schedule=finisher.schedule,
                paintings=paintings,
                on_step=on_step or ignore_progress,
                **options,
            )
            with closing(results):
                for result in results:
                    frame = cast(CallerFrame, result.frame)
                    finished = finisher.finish(result.image, frame, frame.load_original())
                    yield frame.restore(stack_alpha(finished))

        indices = self._locate_looks(fps)
        results = stylize_shots(frames, settings, indices, stylize_shot, paintings, reads_ahead)
        count = 0
        with closing(results):
            for count, result in enumerate(results, 1):  # noqa: B007
                yield result
        _warn_about_unused({index for index in paintings if not 0 <= index < count})
        self._locate_looks(fps, count)

    def _locate_looks(self, fps: float | Fraction, count: float = math.inf) -> dict[int, int]:
        """Returns the frame index that each entry of `shots` names, by the entry's look.

        Raises:
            UsageError: an entry lies beyond a video of `count` frames.
        """
        indices = {}
        for look, entry in enumerate(self._settings.shots, 1):
            at = entry.at
            position = at.seconds * exact_rate(float(fps)) if at.frames is None else at.frames
            if position >= count:
                raise UsageError(
                    f"shots, entry {look}: at: {at} is after the last frame, which is {count - 1}f"
                )
            indices[look] = math.ceil(min(position, count - 1))
        return indices

    def _warn_about_ignored(self, style_count: int, mask_count: int, is_still: bool) -> None:
        """Warns about keywords that cannot act. Only the first call warns, not each image."""
        unmet = self._settings.find_unmet_mask_needs(style_count, mask_count)
        if is_still:
            unmet.add("video input")
        if self._unchecked_keywords is not None:
            self._settings.warn_about_ignored(self._unchecked_keywords, unmet)
        self._unchecked_keywords = None

    def _to_frames(
        self,
        images: Iterable[tuple[ImageArray, Restorer]],
        is_still: bool,
        fps: float | Fraction,
        finishers: Sequence[FrameFinisher],
    ) -> Iterator[Frame]:
        """Yields a `CallerFrame` for each result of `convert_images`."""
        render = finishers[0].render_format
        for index, (pixels, restore) in enumerate(images):
            filled = fill_transparent_pixels(pixels)
            original = resize(filled, render.output_size)
            small = resize(filled, render.size)[..., :3] if render.is_enlarged else original
            has_alpha = pixels.shape[2] == 4
            keeps_original = render.is_enlarged and any(
                finisher.needs_original(has_alpha) for finisher in finishers
            )
            yield CallerFrame(
                index,
                index / exact_rate(float(fps)),
                **split_alpha(small),
                is_still=is_still,
                section=sum(index >= (cut or 0) for cut in _cut_indices(self._settings)),
                detect_cuts="none" not in self._settings.cuts,
                restore=restore,
                read_original=original.view if keeps_original else None,
            )

    def _select_by_name(self, frames: Iterator[Frame]) -> Iterator[Frame]:
        """Tracks the object classes that `--select` names, and yields the frames with their mattes.

        Logs a warning at the end if no frame has such an object.
        """
        names, is_found = self._settings.selected_names, False
        for frame, mask in track_selection(frames, names, self._engines[self._looks[0]].device):
            is_found |= bool(mask.any())
            yield replace(cast(CallerFrame, frame), matte=matte(frame.rgb, mask))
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


def _warn_about_unused(indices: Set[int]) -> None:
    """Warns that the paintings with these frame indices, if any, have no frame."""
    if indices:
        logger.warning("keyframes %s are outside the video, and were not used", sorted(indices))


def _cut_indices(settings: Settings) -> list[int | None]:
    """Returns the frame index of each cut in `--cuts`, or None for a cut given in seconds."""
    return [cut.frames for cut in settings.cuts if cut != "none"]


def _isolate(results: Generator[Any]) -> Generator[Any]:
    """Yields the items of a generator, and shields the generator from the caller's torch settings.

    While an item is computed, torch has its default gradient mode, autocast, dtype and device, and
    a failed allocation raises `OutOfMemoryError`. The caller's settings are restored before the
    item is yielded, which a `with` block inside the generator would not do.
    """
    with TaskQueue(), closing(results):  # the queue keeps the pools between the maps
        while True:
            with translate_memory_errors(), default_torch_state():
                result = next(results, None)
            if result is None:
                return
            yield result
