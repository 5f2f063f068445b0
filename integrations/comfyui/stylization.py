"""The nodes' implementation, importable without ComfyUI.

Images go to a `vidstyle.Stylizer`, and videos to `vidstyle.stylize`, which takes files.
IMAGE, (B, H, W, 3), and MASK, (B, H, W), are ComfyUI's tensor types, both float32 in [0, 1].
"""

import hashlib
import logging
import re
import sys
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from fractions import Fraction
from pathlib import Path
from typing import Any

import cv2
import numpy as np
import torch

import vidstyle
from vidstyle.config.recorded import list_recorded
from vidstyle.config.settings import Settings
from vidstyle.device import default_torch_state, resolve_device
from vidstyle.errors import UsageError, VidstyleError, drop_command_advice, translate_memory_errors
from vidstyle.media.user_inputs.arrays import mask_reader, to_pixels
from vidstyle.ops.convert import to_tensor
from vidstyle.ops.resize import size_of
from vidstyle.paths import stamp_file
from vidstyle.progress import Step
from vidstyle.tracking.named import track_selection
from vidstyle.tracking.segment import matte, refine_mask
from vidstyle.types import BoolMask, Frame, ImageArray, Mask

ProgressCallback = Callable[[float, torch.Tensor | None], None]
"""Receives the completed fraction of a node's work, and any new image, (1, 3, H, W)."""

INPUT_LABELS = {
    "--preserve-color": "preserve colours",
    "--preserve-brightness": "preserve brightness",
    "--preserve-skin": "preserve skin tones",
    "--preserve-faces": "preserve faces",
    "--motifs": "motifs",
    "--strength": "strength",
    "--mask": "mask",
    "--mask-track": "mask",
    "--select": "select",
    "--mask-invert": "invert mask",
    "--device": "device",
    "--size": "output size",
    "--render-size": "render size",
    "--style-scale": "style scale",
    "--style-weight": "style weight",
}
"""The label of the node input that controls each setting."""
_SAVED_BATCH = re.compile(r"(?:\w:)?[/\\].*?-[0-9a-f]{16}[/\\](mask|style)(?:[/\\]\d+\.png)?")
"""Matches the path of an input that `save_batch` has written, and captures the input's name."""


def save_batch(batch: torch.Tensor, root: Path, name: str) -> Path:
    """Writes an IMAGE or MASK as 16-bit PNGs, and returns their directory, `root/<hash>/name`."""
    data = batch.cpu().contiguous().numpy()
    shape = "x".join(map(str, data.shape))
    directory = root / f"{shape}-{hashlib.sha256(data).hexdigest()[:16]}" / name
    directory.mkdir(parents=True, exist_ok=True)
    for index, image in enumerate(data):
        pixels = (image.clip(0, 1) * 65535 + 0.5).astype(np.uint16)
        if pixels.ndim == 3:
            pixels = pixels[..., 2::-1]  # OpenCV expects BGR
        cv2.imencode(".png", pixels)[1].tofile(directory / f"{index:06}.png")
    return directory


class NodeProgress(vidstyle.ProgressBar):
    """Shows progress in the terminal, and forwards it to a callback."""

    def __init__(self, callback: ProgressCallback) -> None:
        super().__init__()
        self._callback = callback

    def _show(self, fraction: float, text: str) -> None:
        """Calls back after every event, so that ComfyUI can cancel at any time."""
        super()._show(fraction, text)
        self._callback(fraction, None)

    def step(self, step: Step) -> None:
        """Forwards the intermediate image, unless only a tile is being optimised."""
        super().step(step)
        if step.image:
            self._callback(self._fraction, to_tensor(step.image()))

    def frame(self, index: int, image: ImageArray | None) -> None:
        """Forwards the completed frame."""
        super().frame(index, image)
        if image is not None:
            self._callback(self._fraction, to_tensor(image))


def _reword(message: str) -> str:
    """Returns a message that names the node's inputs instead of flags and temporary files."""
    message = _SAVED_BATCH.sub(r"the \1", message)
    message = re.sub(r"^0+\.png:", "the style:", message)  # warnings omit a style's directory
    message = message.replace(", or up to --end", "")  # the nodes have no range
    message = message.partition("; extract the frames with ffmpeg")[0]  # nor mask files
    message = re.sub(r", or (a pixel )?X,Y.*", ", or connect a mask", message)  # nor points
    message = re.sub(r"--[a-z-]+", lambda flag: INPUT_LABELS.get(flag[0], flag[0]), message)
    return drop_command_advice(message)


class _RewordingHandler(logging.Handler):
    """Rewords log records on their way to ComfyUI's handlers, which belong to the root logger."""

    def emit(self, record: logging.LogRecord) -> None:
        record.msg, record.args = _reword(record.getMessage()), ()


@contextmanager
def _use_input_labels() -> Iterator[None]:
    """Rewords the errors and the warnings of a `with` block."""
    logger, handler = logging.getLogger("vidstyle"), _RewordingHandler()
    logger.addHandler(handler)
    try:
        yield
    except VidstyleError as error:
        raise type(error)(_reword(str(error))) from None
    finally:
        logger.removeHandler(handler)


@_use_input_labels()
def stylize(
    source: Path,
    output_name: str,
    root: Path,
    on_progress: ProgressCallback,
    device: str = "auto",
    **inputs: Any,
) -> Path:
    """Stylizes a video file, and returns the path of the output.

    The workspace is named after the job's inputs, and is kept. Repeating a cancelled call
    thus resumes it, and another strength only composites and encodes the frames again.

    Args:
        output_name: a file name such as `stylized.mp4`, whose suffix selects the format.
        root: the directory under which all files are written.
        on_progress: receives the completed fraction of the whole job, and the current image if
            there is a new one. An exception raised by it cancels the job.
        device: not part of the hash, so a job can be resumed on another device.
        **inputs: see `_parse_inputs`.

    Raises:
        VidstyleError: the job is invalid or failed. The message uses the node's input labels.
    """
    images, masks, keywords = _parse_inputs(**inputs)
    styles = [save_batch(image[None], root, "style") / "000000.png" for image in images]
    if masks:
        paths = [save_batch(masks[0], root, "mask")] * len(masks)
        keywords |= {"mask": paths, "mask_track": len(masks[0]) == 1}
    preset = keywords.pop("preset")
    settings = Settings.load(preset, **keywords)
    output = root / _digest((source, styles, list_recorded(settings, "frames"))) / output_name
    vidstyle.stylize(
        source,
        styles,
        output,
        preset=preset,
        device=device,
        overwrite=True,
        keep_workspace=True,
        progress=NodeProgress(on_progress),
        **keywords,
    )
    on_progress(1.0, None)
    # Another node may still refer to the output with another strength, or of an earlier input.
    return output.replace(output.with_stem(_digest((settings, stamp_file(source)))))


def _digest(value: object) -> str:
    return hashlib.sha256(repr(value).encode()).hexdigest()[:16]


@_use_input_labels()
def stylize_images(
    images: torch.Tensor,
    on_progress: ProgressCallback,
    as_video: bool = True,
    device: str = "auto",
    fps: float = 24,
    **inputs: Any,
) -> torch.Tensor:
    """Like `stylize`, from IMAGE to IMAGE in memory. Without `as_video`, images are independent."""
    styles, masks, keywords = _parse_inputs(**inputs)
    if masks and len(masks[0]) not in (1, len(images)):
        raise UsageError(
            f"mask: got {len(masks[0])} masks for {len(images)} images; give one, or one per image"
        )
    styles = [_to_rgb(style) for style in styles]
    cuts = [] if as_video else [f"{index}f" for index in range(1, len(images))]  # for `select`
    keywords |= {"device": device, "temporal_weight": float(as_video), "cuts": cuts}
    if not as_video or len(images) == 1:  # photos have no limit, although they pass as a video
        keywords["render_size"] = sys.maxsize
    stylizer = vidstyle.Stylizer(styles, **keywords)
    if as_video and masks and len(masks[0]) == 1:
        tracked = []
        with translate_memory_errors(), default_torch_state():
            for mask in _track_mask(images, masks[0], resolve_device(device)):
                on_progress(0.0, None)
                tracked.append(torch.from_numpy(mask))
        masks = [torch.stack(tracked)] * len(masks)
    with closing(NodeProgress(on_progress)) as progress:
        progress.start(Path("images"), len(images), 0)
        frames = map(_to_rgb, images)
        results = []
        for result in stylizer.video(frames, fps=fps, mask=masks, on_step=progress.step):
            progress.frame(len(results), None)
            results.append(result)
    on_progress(1.0, results[-1][None])
    return torch.stack([result.permute(1, 2, 0) for result in results])


def _parse_inputs(
    style: torch.Tensor,
    second_style: torch.Tensor | None = None,
    mask: torch.Tensor | None = None,
    preset: str = "balanced",
    weight: float = 1,
    scale: float = 1,
    strength: float = 1,
    preserve_color: float = 0,
    preserve_brightness: float = 0,
    preserve_skin: float = 1,
    size: int = 0,
    select: str = "",
    invert: bool = False,
    render_size: int = 0,
    motifs: bool = False,
    preserve_faces: float = 1,
) -> tuple[list[torch.Tensor], list[torch.Tensor], dict[str, Any]]:
    """Returns the styles, (H, W, 3), the MASK of each style that has one, and the keywords.

    Args:
        style: an IMAGE. Each image of the batch is one style.
        second_style: an IMAGE that is blended with `style`, or applied where `mask` is 0.
        mask: a MASK that is 1 where `style` applies. Either one per frame, or one for the first
            frame, which is then tracked.
        weight, scale: factors applied to the preset's `style_weight` and `style_scale`.
        size: longest side of the output in pixels. 0 keeps the input size.
        select: class names, separated by commas, whose objects form the mask.
        invert: whether to stylize what lies outside the mask.
        render_size: longest side in pixels at which a video is stylized. 0 uses the preset's.
    """
    second_styles = [] if second_style is None else [*second_style]
    if select.strip() and len(style) > 1:
        raise UsageError("select: needs a single style image, not a batch")
    masks = []
    if mask is not None and not _is_placeholder_mask(mask):
        if len(second_styles) > 1:
            raise UsageError("second style: must be a single image when a mask is given")
        if not mask.any():
            raise UsageError("mask: the mask is entirely black; mark the region to stylize")
        if select.strip():
            raise UsageError("select: cannot be combined with a mask; use one of them")
        masks = [mask.clamp(0, 1)] * len(style)
    base = Settings.load(preset)
    keywords = {
        "preset": preset,
        "style_weight": weight * base.style_weight,
        "style_scale": scale * base.style_scale,
        "motifs": motifs,
        "strength": strength,
        "preserve_color": preserve_color,
        "preserve_brightness": preserve_brightness,
        "preserve_skin": preserve_skin,
        "preserve_faces": preserve_faces,
        "select": [*filter(str.strip, select.split(","))],
        "mask_invert": invert,
        "size": size or None,
        "render_size": render_size or base.render_size,
    }
    return [*style, *second_styles], masks, keywords


def _to_rgb(image: torch.Tensor) -> torch.Tensor:
    """Converts one image of an IMAGE to (3, H, W). Other nodes can overshoot [0, 1]."""
    return image.permute(2, 0, 1)[:3].clamp(0, 1)


def _track_mask(images: torch.Tensor, mask: torch.Tensor, device: torch.device) -> Iterator[Mask]:
    """Yields the mattes of the object that a mask selects in the first frame of each shot."""
    pixels = (to_pixels(_to_rgb(image))[0] for image in images)
    frames = (Frame(index, Fraction(index), image) for index, image in enumerate(pixels))

    def select(frame: Frame) -> BoolMask:
        read_mask = mask_reader(mask, size_of(frame.image))
        return refine_mask(frame.rgb, read_mask(frame), device)

    for frame, tracked in track_selection(frames, (), device, select):
        yield matte(frame.rgb, tracked)


def _is_placeholder_mask(mask: torch.Tensor) -> bool:
    """Returns whether this is the empty 64×64 mask that "Load Image" outputs for opaque images."""
    return mask.shape[1:] == (64, 64) and not mask.any()
