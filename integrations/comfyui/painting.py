"""What the nodes do, without ComfyUI: films and pictures go through `vidstyle.stylize` as files."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import cv2
import numpy as np
import torch
from PIL import Image

import vidstyle
from vidstyle.errors import UsageError, renamed
from vidstyle.job.job import Job

Tell = Callable[[float, Image.Image | None], object]
"""Gets how much is done, from 0 to 1, and the picture in work, if there is a new one.

What it raises ends the painting.
"""


def save(pictures: torch.Tensor, folder: Path, name: str) -> Path:
    """Writes an IMAGE (B, H, W, 3) or MASK (B, H, W), float in [0, 1], as PNGs of 16 bits.

    Returns their directory. It is called `name`, and lies in one named by what the pictures show.
    """
    data = pictures.cpu().contiguous().numpy()
    size = "x".join(map(str, data.shape))
    place = folder / f"{size}-{hashlib.sha256(data).hexdigest()[:16]}" / name
    place.mkdir(parents=True, exist_ok=True)
    for number, picture in enumerate(data):
        deep = (picture.clip(0, 1) * 65535 + 0.5).astype(np.uint16)
        if deep.ndim == 3:
            deep = deep[..., 2::-1]  # OpenCV writes BGR
        cv2.imencode(".png", deep)[1].tofile(place / f"{number:06}.png")
    return place


def load(place: Path) -> torch.Tensor:
    """Returns what `save` has written, as an IMAGE."""
    pictures = []
    for path in sorted(place.iterdir()):
        deep = cv2.imdecode(np.fromfile(path, np.uint8), cv2.IMREAD_UNCHANGED)
        pictures.append(torch.from_numpy(deep[..., ::-1] / np.float32(65535)))
    return torch.stack(pictures)


class Progress(vidstyle.ProgressBar):
    """Shows the progress on the terminal, and passes it on to `tell`."""

    def __init__(self, tell: Tell) -> None:
        super().__init__()
        self._tell = tell

    def stage(self, what: str, fraction: float = 0.0) -> None:
        """See `ProgressBar`. Here, ComfyUI can stop whatever is done."""
        super().stage(what, fraction)
        self._tell(self.painted, None)

    def step(self, step: Any) -> None:
        """Shows the painting so far. While only a part of it is in work, there is none."""
        super().step(step)
        if step.image:
            self._tell(self.painted, Image.fromarray(step.image()))

    def frame(self, index: int, file: Path) -> None:
        """Shows the finished frame."""
        super().frame(index, file)
        with Image.open(file) as picture:
            self._tell(self.painted, picture.convert("RGB"))


def paint(
    source: Path,
    name: str,
    folder: Path,
    tell: Tell,
    *,
    style: torch.Tensor,
    second_style: torch.Tensor | None = None,
    mask: torch.Tensor | None = None,
    preset: str = "balanced",
    weight: float = 1,
    scale: float = 1,
    strength: float = 1,
    colors: bool = False,
    size: int = 0,
    as_film: bool = True,
) -> Path:
    """Paints a film, or a directory of pictures, and returns the output.

    It lies in a directory named by all that it is made from. So a painting that was stopped goes
    on if the same is run again.

    Args:
        source: the film or directory.
        name: of the output: `painted.mp4`, or `painted` for a directory.
        folder: for all that is written.
        tell: gets the progress.
        style: an IMAGE; of several pictures each is a style.
        second_style: another one, mixed in, or painted where the mask is black.
        mask: a MASK, white where the first style goes: one each, or one for the first frame, which
            is followed.
        preset: what `weight` and `scale` are factors of.
        size: longest side in pixels; 0 leaves it as it is.
        as_film: False paints every picture by itself.

    Raises:
        VidstyleError: something cannot be painted; the message names the node's inputs.
    """
    first = files_of(style, folder)
    second = [] if second_style is None else files_of(second_style, folder)
    styles = first + second
    where: dict[str, Any] = {}
    if mask is not None and not is_no_mask(mask):
        if len(second) > 1:
            raise UsageError("second style: with a mask, it has to be one picture, not a batch")
        where["paths"] = [str(save(mask, folder, "mask"))] * len(first)
        where["follow"] = as_film and len(mask) == 1
    look = vidstyle.Settings.preset(preset)
    turned: dict[str, dict[str, Any]] = {
        "style": {"weight": weight * look.style.weight, "scale": scale * look.style.scale},
        "mask": where,
        "temporal": {"weight": float(as_film)},
        "color": {"strength": strength, "preserve": colors},
        "run": {"size": size or None},
    }
    try:
        settings = vidstyle.Settings.preset(preset, turned)
        job = Job.of(source, styles, name, settings)
        job.check_inputs()  # before `made_from` downloads the network
        made_from = repr((job.made_from, settings))
        output = folder / hashlib.sha256(made_from.encode()).hexdigest()[:16] / name
        # ComfyUI runs nodes without gradients, which painting needs
        with torch.inference_mode(False), torch.enable_grad():
            vidstyle.stylize(
                source, styles, output, settings, overwrite=True, progress=Progress(tell)
            )
    except vidstyle.VidstyleError as error:
        words = renamed(error, {"mask.paths": "mask", "run.size": "size in pixels"})
        for path in where.get("paths", []):
            words = re.sub(rf"\S+ {re.escape(path)}", "mask", words)
        raise type(error)(words) from None
    tell(1.0, None)
    return output


def files_of(pictures: torch.Tensor, folder: Path) -> list[Path]:
    """Writes an IMAGE, and returns the file of each picture."""
    return sorted(save(pictures, folder, "style").iterdir())


def is_no_mask(mask: torch.Tensor) -> bool:
    """Whether a mask is what "Load Image" gives for a picture without one."""
    return mask.shape[1:] == (64, 64) and not mask.any()
