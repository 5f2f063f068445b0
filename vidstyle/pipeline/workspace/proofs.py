"""A proof is a small JPEG of the input frame from which a stylized frame was made.

`--conform` reuses a stylized frame only for an input frame that equals its proof. A reused frame
keeps its first proof. Renewing the proof at each export would let small changes add up.
"""

from contextlib import suppress
from io import BytesIO
from pathlib import Path

import numpy as np
from PIL import Image
from PIL.JpegImagePlugin import JpegImageFile

from vidstyle.ops.resize import shrink
from vidstyle.paths import atomic_write
from vidstyle.pipeline.workspace.disk import read_file, translate_disk_errors
from vidstyle.types import ImageUint8

_MAX_SIDE_PX = 960
"""Longest side of a proof, in pixels."""
_JPEG_QUALITY = 90
"""JPEG quality of a proof. An ordinary video export has larger errors."""


def make_proof(image: ImageUint8) -> ImageUint8:
    """Returns the pixels that `read_proof` would return for an input frame, (H, W, 3)."""
    return np.asarray(JpegImageFile(BytesIO(_encode(image))))


def write_proof(file: Path, image: ImageUint8) -> None:
    """Writes the proof of an input frame, (H, W, 3)."""
    with translate_disk_errors(file), atomic_write(file) as temporary:
        temporary.write_bytes(_encode(image))


def _encode(image: ImageUint8) -> bytes:
    small = shrink(image, _MAX_SIDE_PX, "area", min_side=1)
    Image.fromarray(small).save(file := BytesIO(), "JPEG", quality=_JPEG_QUALITY)
    return file.getvalue()


def read_proof(file: Path) -> ImageUint8 | None:
    """Returns a proof, (h, w, 3), or None if its file is missing or damaged."""
    data = read_file(file)
    with suppress(OSError, SyntaxError):
        image = JpegImageFile(BytesIO(data))
        if max(image.size) <= _MAX_SIDE_PX:
            return np.asarray(image.convert("RGB"))
    return None
