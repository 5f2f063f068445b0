"""Reading and writing of OpenEXR images, which store linear light with premultiplied alpha."""

import os
from pathlib import Path
from typing import Any

import cv2
import numpy as np

from vidstyle.errors import MediaError, UsageError
from vidstyle.media.color_spaces import find_srgb_matrix, linear_to_srgb, quantize, srgb_to_linear
from vidstyle.media.images.headers import check_file_size
from vidstyle.types import ImageArray, ImageUint16, Size, to_float, to_uint16


def is_exr(path: Path) -> bool:
    """Returns whether a path has the suffix of an OpenEXR image."""
    return path.suffix.lower() == ".exr"


def import_openexr() -> Any:
    """Imports and returns the optional module `OpenEXR`. Raises UsageError if it is missing."""
    try:
        import OpenEXR
    except ImportError:
        raise UsageError("EXR images require OpenEXR: pip install openexr") from None
    return OpenEXR


def read_exr_size(path: Path) -> Size:
    """Reads the display window's (height, width). Raises MediaError if any window is too large."""
    sizes = []
    for part in _open_exr(path, header_only=True).parts:
        for name in "displayWindow", "dataWindow":
            top_left, bottom_right = part.header[name]
            width, height = (bottom_right.astype(np.int64) - top_left + 1).tolist()
            check_file_size(path, (height, width))
            sizes.append((height, width))
    return sizes[0]


def has_square_pixels(path: Path) -> bool:
    """Returns whether an EXR image has a pixel aspect ratio of 1."""
    return _open_exr(path, header_only=True).header().get("pixelAspectRatio", 1) == 1


def read_exr(path: Path) -> ImageUint16:
    """Reads an EXR image as uint16 sRGB, (H, W, 3), or (H, W, 4) with straight alpha.

    Other primaries, such as ACES, are converted to sRGB. Linear values above 1 are clipped.
    """
    height, width = read_exr_size(path)
    file = _open_exr(path)
    data = np.dstack([channel.pixels for channel in _select_channels(path, file.channels())])
    # Crop or pad the data window to the display window.
    x, y = file.header()["dataWindow"][0] - file.header()["displayWindow"][0]
    translation = np.array([[1, 0, x], [0, 1, y]], np.float32)
    linear: Any = cv2.warpAffine(
        data.astype(np.float32), translation, (width, height), flags=cv2.INTER_NEAREST
    )
    if (matrix := find_srgb_matrix(file.header().get("chromaticities"))) is not None:
        linear[..., :3] = np.nan_to_num(linear[..., :3]) @ matrix.T
    if linear.shape[2] == 3:
        return linear_to_srgb(linear)
    alpha = np.nan_to_num(linear[..., 3:]).clip(0, 1)
    colors = np.divide(linear[..., :3], alpha, where=alpha > 0, out=linear[..., :3])
    return np.dstack([linear_to_srgb(colors), quantize(alpha)])


def _select_channels(path: Path, channels: dict[str, Any]) -> list[Any]:
    """Returns the R, G, B and, if present, A channels of the main layer.

    Prefers the unnamed layer, then Blender's `ViewLayer.Combined`, then the first RGB layer.
    """
    layers = [name.removesuffix("R") for name in channels if name.endswith("R")]
    layers = [layer for layer in layers if {layer + "G", layer + "B"} <= channels.keys()]
    if "Y" in channels:  # greyscale
        names = [*"YYYA"]
    elif layers:
        prefix = min(layers, key=lambda layer: (layer != "", "Combined" not in layer))
        names = [prefix + letter for letter in "RGBA"]
    else:
        raise MediaError(f"{path}: the EXR image has no R, G and B channels; export it as RGB")
    return [channels[name] for name in names if name in channels]


def write_exr(path: Path, image: ImageArray) -> None:
    """Writes (H, W, 3 or 4) sRGB to an EXR file, as linear half floats with premultiplied alpha."""
    pixels = to_uint16(image)
    linear = srgb_to_linear(pixels[..., :3])
    if pixels.shape[2] == 4:
        alpha = to_float(pixels[..., 3:])
        linear = np.dstack([linear * alpha, alpha])
    openexr = import_openexr()
    file = openexr.File({}, {"RGBA"[: linear.shape[2]]: linear.astype(np.float16)})
    file.write(os.fsencode(path))


def _open_exr(path: Path, header_only: bool = False) -> Any:
    """Returns an `OpenEXR.File` with separate channels. Raises MediaError for a corrupt file."""
    openexr = import_openexr()
    try:
        file = openexr.File(os.fsencode(path), separate_channels=True, header_only=header_only)
        if not file.parts:
            raise ValueError("its pixel data is corrupt")
        return file
    except (RuntimeError, ValueError, TypeError) as error:
        raise MediaError(f"cannot read {path} as an EXR image: {error}; export it again") from None
