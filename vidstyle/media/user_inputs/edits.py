"""Detects whether the user has painted over an exported frame, or has only saved it again."""

from io import BytesIO
from pathlib import Path

import cv2
import numpy as np
from PIL import Image

from vidstyle.media.decoding.source import Source
from vidstyle.media.images.files import read_image
from vidstyle.media.images.headers import open_image
from vidstyle.media.user_inputs.paintings import check_painting_size, flatten_painting
from vidstyle.ops.filters import gaussian_blur
from vidstyle.ops.resize import size_of
from vidstyle.types import AnyArray, to_uint8

_BLUR_SIGMA_PX = 2
"""Sigma, in pixels, of the blur that removes noise from the difference of two images' colours."""
_DECODER_OFFSET_GREY_LEVELS = 2
"""Largest constant offset between the frames of two video decoders, in 8-bit grey levels."""
_ROUNDING_DIFFERENCES = 6, 6, 0.3
"""The `_measure_differences` that another decoder's rounding causes, in 8-bit grey levels."""
_MAX_DIFFERENCES = 255, 30, 6
"""The `_measure_differences` above which any file counts as edited, in 8-bit grey levels."""
_BT709_AS_BT601 = np.array([[0.914, 0.078, 0.008], [-0.105, 1.172, -0.067], [0.010, 0.032, 0.958]])
"""The change of RGB when a decoder reads BT.709 as BT.601, as FFmpeg does with untagged video."""
_LOSS_MARGIN = 1.5
"""Factor by which the loss of a real encoder may exceed the loss from `_simulate_saving`."""
_LOSSY_FORMATS = "JPEG", "MPO", "WEBP", "AVIF", "HEIF", "GIF"
"""Pillow's names of the image formats that may have changed a frame."""


def is_edited(file: Path, source: Source, number: int) -> bool:
    """Returns whether an image differs from a frame by more than decoding and saving explain.

    Args:
        number: the frame's number in the whole input, from 0.

    Raises:
        UsageError: the image lacks the frames' aspect ratio.
    """
    painting = read_image(file)
    check_painting_size(file.name, size_of(painting), source.info.size)
    size = min(size_of(painting), source.input_size)
    frame = next(source.convert(size, 8).read([number]))[..., :3]
    image = to_uint8(flatten_painting(painting, size, lambda: frame))
    saved = _simulate_saving(frame, file, is_resized=size_of(painting) != source.input_size)
    limits = _LOSS_MARGIN * _measure_differences(saved, frame) + _ROUNDING_DIFFERENCES
    limits = np.minimum(limits, _MAX_DIFFERENCES)
    decodings = frame, cv2.transform(frame, _BT709_AS_BT601)
    return all(any(_measure_differences(image, decoded) > limits) for decoded in decodings)


def _measure_differences(image: AnyArray, frame: AnyArray) -> AnyArray:
    """Returns the evidence of a thin line, a coloured spot and a grade, (3,) in 8-bit grey levels.

    The values are the largest difference of luma, and the largest and the mean difference of the
    blurred colours. Both images are (H, W, 3) uint8.
    """
    difference = image.astype(np.float32) - frame
    offset = cv2.mean(difference)[:3]
    difference -= np.clip(offset, -_DECODER_OFFSET_GREY_LEVELS, _DECODER_OFFSET_GREY_LEVELS)
    luma = np.abs(cv2.cvtColor(difference, cv2.COLOR_RGB2GRAY))
    colors = np.abs(gaussian_blur(difference, _BLUR_SIGMA_PX))
    return np.array([luma.max(), colors.max(), colors.mean()])


def _simulate_saving(frame: AnyArray, file: Path, is_resized: bool) -> AnyArray:
    """Returns a frame, (H, W, 3) uint8, with the errors of a decoder and of a file's format."""
    # Decoders disagree on where the chroma samples lie.
    planes = cv2.cvtColor(frame, cv2.COLOR_RGB2YCrCb)
    planes[..., 1:] = cv2.blur(planes[..., 1:], (2, 2))
    frame = cv2.cvtColor(planes, cv2.COLOR_YCrCb2RGB)
    if is_resized:  # the filter is unknown
        frame = cv2.GaussianBlur(frame, (0, 0), 1)
    if Image.registered_extensions().get(file.suffix.lower()) not in _LOSSY_FORMATS:
        return frame
    with open_image(file) as image:
        tables = getattr(image, "quantization", "web_low")
    buffer = BytesIO()
    Image.fromarray(frame).save(buffer, "JPEG", qtables=tables)
    return np.asarray(Image.open(buffer))
