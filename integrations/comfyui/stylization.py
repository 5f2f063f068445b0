"""The nodes' implementation, importable without ComfyUI.

Tensors are written to files and passed to `vidstyle.stylize`. IMAGE, (B, H, W, 3), and MASK,
(B, H, W), are ComfyUI's tensor types, both float32 in [0, 1].
"""

from __future__ import annotations

import hashlib
import re
from pathlib import Path
from typing import Any

import cv2
import numpy as np
import torch

import vidstyle
from vidstyle.errors import UsageError, VidstyleError
from vidstyle.media.images import read_image
from vidstyle.ops.convert import to_tensor
from vidstyle.pipeline.job import Job
from vidstyle.progress import ProgressCallback, Step

INPUT_LABELS = {
    "--preserve-color": "preserve colours",
    "--strength": "strength",
    "--mask": "mask",
    "--device": "device",
    "--size": "output size",
    "--style-scale": "style scale",
    "--style-weight": "style weight",
}
"""The label of the node input that controls each setting."""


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


def load_batch(directory: Path) -> torch.Tensor:
    """Reads a directory of 16-bit PNGs as an IMAGE."""
    images = [read_image(path) / np.float32(65535) for path in sorted(directory.iterdir())]
    return torch.from_numpy(np.stack(images))


class NodeProgress(vidstyle.ProgressBar):
    """Shows progress in the terminal, and forwards it to a callback."""

    def __init__(self, callback: ProgressCallback) -> None:
        super().__init__()
        self._callback = callback

    def stage(self, name: str, fraction: float = 0.0) -> None:
        """Calls back in every stage, so that ComfyUI can cancel at any time."""
        super().stage(name, fraction)
        self._callback(self.stylized_fraction, None)

    def step(self, step: Step) -> None:
        """Forwards the intermediate image, unless only a tile is being optimised."""
        super().step(step)
        if step.image:
            self._callback(self.stylized_fraction, to_tensor(step.image()))

    def frame(self, index: int, file: Path) -> None:
        """Forwards the completed frame."""
        super().frame(index, file)
        self._callback(self.stylized_fraction, to_tensor(read_image(file)))


def stylize(
    source: Path,
    output_name: str,
    root: Path,
    on_progress: ProgressCallback,
    *,
    style: torch.Tensor,
    second_style: torch.Tensor | None = None,
    mask: torch.Tensor | None = None,
    preset: str = "balanced",
    weight: float = 1,
    scale: float = 1,
    strength: float = 1,
    preserve_color: float = 0,
    size: int = 0,
    as_video: bool = True,
    device: str = "auto",
) -> Path:
    """Stylizes a video or a directory of images, and returns the path of the output.

    The output's directory is named after a hash of the inputs and settings, so repeating a
    cancelled call resumes it.

    Args:
        output_name: a file name such as `stylized.mp4`, or a name without suffix for a directory.
        root: the directory under which all files are written.
        on_progress: receives the completed fraction of the whole job, and the current image if
            there is a new one. An exception raised by it cancels the job.
        style: an IMAGE. Each image of the batch is one style.
        second_style: an IMAGE that is blended with `style`, or applied where `mask` is 0.
        mask: a MASK that is 1 where `style` applies. Either one per frame, or one for the first
            frame, which is then tracked.
        weight, scale: factors applied to the preset's `style.weight` and `style.scale`.
        size: longest side of the output in pixels. 0 keeps the input size.
        as_video: False stylizes each image independently.
        device: not part of the hash, so a job can be resumed on another device.

    Raises:
        VidstyleError: the job is invalid or failed. The message uses the node's input labels.
    """
    first_styles = _save_styles(style, root)
    second_styles = [] if second_style is None else _save_styles(second_style, root)
    styles = first_styles + second_styles
    mask_path = None
    mask_settings: dict[str, Any] = {}
    if mask is not None and not _is_placeholder_mask(mask):
        if len(second_styles) > 1:
            raise UsageError("second style: must be a single image when a mask is given")
        mask_path = save_batch(mask, root, "mask")
        mask_settings["paths"] = [str(mask_path)] * len(first_styles)
        mask_settings["track"] = as_video and len(mask) == 1
    base = vidstyle.Settings.preset(preset)
    overrides: dict[str, dict[str, Any]] = {
        "style": {"weight": weight * base.style.weight, "scale": scale * base.style.scale},
        "mask": mask_settings,
        "temporal": {"weight": float(as_video)},
        "color": {"strength": strength, "preserve": preserve_color},
        "run": {"size": size or None},
    }
    try:
        settings = vidstyle.Settings.preset(preset, overrides)
        job = Job.create(source, styles, output_name, settings)
        job.check_inputs()  # fail before `fingerprint` downloads the weights
        fingerprint = repr((job.fingerprint, settings))
        output = root / hashlib.sha256(fingerprint.encode()).hexdigest()[:16] / output_name
        progress = NodeProgress(on_progress)
        vidstyle.stylize(
            source, styles, output, settings, device=device, overwrite=True, progress=progress
        )
    except VidstyleError as error:
        message = str(error)
        if message.startswith("--mask:"):  # the user has never seen the temporary path
            message = message.replace(f"{mask_path}: ", "").replace(str(mask_path), "the mask")
        message = re.sub(r"--[a-z-]+", lambda flag: INPUT_LABELS.get(flag[0], flag[0]), message)
        raise type(error)(message) from None
    on_progress(1.0, None)
    return output


def _save_styles(batch: torch.Tensor, root: Path) -> list[Path]:
    return sorted(save_batch(batch, root, "style").iterdir())


def _is_placeholder_mask(mask: torch.Tensor) -> bool:
    """Returns whether this is the empty 64×64 mask that "Load Image" outputs for opaque images."""
    return mask.shape[1:] == (64, 64) and not mask.any()
