"""Colour conversion at the file boundary: YUV and RGB, wide gamut, HDR, linear light."""

from collections.abc import Sequence
from contextlib import suppress
from functools import cache, partial
from typing import Any

import cv2
import numpy as np
from av.video.format import VideoFormat
from av.video.frame import VideoFrame
from av.video.reformatter import ColorPrimaries, ColorRange, ColorTrc, Interpolation

from vidstyle.ops.filters import max_channel
from vidstyle.types import (
    AnyArray,
    FloatArray,
    ImageArray,
    ImageUint16,
    to_float,
    to_uint8,
    to_uint16,
)

PQ = ColorTrc.SMPTE2084
"""FFmpeg's code for the perceptual quantizer (SMPTE ST 2084), an HDR transfer function."""
HLG = ColorTrc.ARIB_STD_B67
"""FFmpeg's code for hybrid log-gamma (ARIB STD-B67), an HDR transfer function."""
BT709 = 1
"""FFmpeg's code for the BT.709 matrix, primaries and transfer function."""
UNSUPPORTED_PRIMARIES = (ColorPrimaries.FILM, ColorPrimaries.SMPTE428)
"""Colour primaries that `to_srgb` does not convert, although they are far from BT.709."""
UNSUPPORTED_TRANSFERS = (ColorTrc.LOG, ColorTrc.LOG_SQRT, ColorTrc.SMPTE428)
"""Transfer functions that `to_srgb` does not convert, although they are far from BT.709."""
_COLORSPACE_UNSPECIFIED = 2
"""FFmpeg's code for a frame that does not name its YUV matrix."""
_MAX_SD_SIZE_PX = 576, 1279
"""Largest (height, width) of standard-definition video. Larger untagged frames count as BT.709."""

_SWSCALE_OPTIONS: dict[str, Any] = {
    # Bit-exact, so that results do not depend on the CPU.
    "interpolation": Interpolation.BICUBIC
    | Interpolation.FULL_CHR_H_INT
    | Interpolation.FULL_CHR_H_INP
    | Interpolation.ACCURATE_RND
    | Interpolation.BITEXACT,
    # PyAV caches the scaler, and a forked process would deadlock waiting for its threads.
    "threads": 1,
}
"""Options of FFmpeg's swscale library for every conversion between pixel formats."""


def to_rgb(frame: VideoFrame) -> ImageArray:
    """Converts a decoded frame to full-range RGB.

    As in video players, a frame without a colour space tag is assumed to be BT.709 if the frame has
    over 576 lines or at least 1280 columns, and BT.601 otherwise.

    Returns:
        (H, W, 3), or (H, W, 4) if the pixel format has alpha. uint16 if the frame has more than
        8 bits per channel, otherwise uint8.
    """
    max_height, max_width = _MAX_SD_SIZE_PX
    is_hd = frame.height > max_height or frame.width > max_width
    if frame.colorspace == _COLORSPACE_UNSPECIFIED and is_hd:
        frame.colorspace = BT709
    is_16_bit, with_alpha = count_bits(frame.format) > 8, has_alpha(frame.format)
    convert = partial(frame.reformat, dst_color_range=ColorRange.JPEG, **_SWSCALE_OPTIONS)
    if frame.format.name.startswith("yuv") and not with_alpha:
        # swscale converts to planar RGB over twice as fast as to packed RGB, with equal values.
        return _merge_planes(convert(format="gbrp16le" if is_16_bit else "gbrp"))
    pixels: Any = convert(format=_rgb_format(is_16_bit, with_alpha)).to_ndarray()
    return pixels


def _merge_planes(frame: VideoFrame) -> AnyArray:
    """Converts a frame of the pixel format `gbrp` or `gbrp16le` to an RGB array, (H, W, 3).

    PyAV's `to_ndarray` starts threads for these formats, on which a forked process deadlocks.
    """
    dtype = "<u2" if count_bits(frame.format) > 8 else "u1"
    planes: Any = frame.planes
    padded = (np.frombuffer(plane, dtype).reshape(frame.height, -1) for plane in planes)
    green, blue, red = (rows[:, : frame.width] for rows in padded)
    return cv2.merge([red, green, blue])


def from_rgb(image: ImageArray, pix_fmt: str) -> VideoFrame:
    """Converts an RGB image to a BT.709 video frame for an encoder.

    Args:
        image: full-range RGB or RGBA, (H, W, 3 or 4) uint8 or uint16.
        pix_fmt: FFmpeg's name of the frame's pixel format, such as `yuv420p`. YUV formats get
            limited range, and RGB formats full range.
    """
    rgb_format = _rgb_format(image.dtype == np.uint16, image.shape[2] == 4)
    pixels: Any = np.ascontiguousarray(image)
    is_rgb = VideoFormat(pix_fmt).is_rgb
    return VideoFrame.from_ndarray(pixels, format=rgb_format).reformat(
        format=pix_fmt,
        dst_colorspace=BT709,
        dst_color_range=ColorRange.JPEG if is_rgb else ColorRange.MPEG,
        **_SWSCALE_OPTIONS,
    )


def has_alpha(pixel_format: VideoFormat) -> bool:
    """Returns whether a pixel format has an alpha channel."""
    return any(component.is_alpha for component in pixel_format.components)


def count_bits(pixel_format: VideoFormat) -> int:
    """Returns the number of bits in the deepest channel of a pixel format."""
    return max(component.bits for component in pixel_format.components)


def _rgb_format(is_16_bit: bool, with_alpha: bool) -> str:
    """Returns FFmpeg's name of the packed RGB or RGBA pixel format with 8 or 16 bits."""
    if is_16_bit:
        return "rgba64le" if with_alpha else "rgb48le"
    return "rgba" if with_alpha else "rgb24"


# Wide gamut and HDR ---------------------------------------------------------------------------

_REFERENCE_WHITE_NITS = 203.0
"""Luminance of SDR white in cd/m² (ITU-R BT.2408), to which the HDR peak is tone-mapped."""
_PEAK_NITS = 1000.0
"""Luminance in cd/m² above which HDR highlights are clipped: the most common mastering peak."""
_KNEE_NITS = 90.0
"""Luminance in cd/m² above which tone mapping compresses HDR highlights.

A lower knee darkens more of the image, and a higher knee leaves less contrast for the highlights.
"""
_DISPLAY_GAMMA = 2.4
"""Exponent of the transfer function of an SDR display (ITU-R BT.1886)."""
_STRIP_ROWS = 32
"""Number of rows whose colours are converted at a time, so that the floats stay in the CPU's cache.
A whole frame of 4K would take 100 MB for each intermediate result."""
_TO_BT709: dict[int, list[list[float]]] = {
    ColorPrimaries.BT2020: [
        [1.6605, -0.5876, -0.0728],
        [-0.1246, 1.1329, -0.0083],
        [-0.0182, -0.1006, 1.1187],
    ],
    ColorPrimaries.SMPTE431: [  # DCI-P3, with its white adapted to D65
        [1.1575, -0.1550, -0.0025],
        [-0.0415, 1.0456, -0.0041],
        [-0.0180, -0.0786, 1.0966],
    ],
    ColorPrimaries.SMPTE432: [  # Display P3
        [1.2249, -0.2249, 0.0],
        [-0.0421, 1.0421, 0.0],
        [-0.0196, -0.0786, 1.0982],
    ],
}
"""3×3 matrices that convert linear RGB to BT.709, by FFmpeg's code of the source primaries.

SD video needs no matrix, because most players show SD primaries as BT.709.
"""


def needs_conversion(primaries: int, transfer: int) -> bool:
    """Returns whether `to_srgb` changes frames with these codes of FFmpeg."""
    return transfer in (PQ, HLG, ColorTrc.LINEAR) or primaries in _TO_BT709


def to_srgb(image: ImageArray, primaries: int, transfer: int) -> ImageArray:
    """Converts a frame to sRGB, if FFmpeg's codes of its colours mean wide gamut, HDR or linear.

    HDR is tone-mapped without changing hues, and out-of-gamut colours are clipped. The shape, the
    dtype and alpha are kept. (swscale could do this too, but it builds a slow 3D lookup table for
    every frame.)

    Args:
        image: full-range RGB code values from `to_rgb`, (H, W, 3 or 4) uint8 or uint16.
    """
    is_hdr = transfer in (PQ, HLG)
    if is_hdr and primaries == ColorPrimaries.UNSPECIFIED:
        primaries = ColorPrimaries.BT2020
    if not needs_conversion(primaries, transfer):
        return image
    matrix = np.array(_TO_BT709.get(primaries, np.eye(3)), np.float32)
    result = image.copy()
    for top in range(0, len(image), _STRIP_ROWS):
        strip = result[top : top + _STRIP_ROWS, :, :3]
        linear: Any = cv2.transform(_linear_light_lut(transfer).take(to_uint16(strip)), matrix)
        if is_hdr:
            linear = _compress_highlights(linear)
        if transfer == ColorTrc.IEC61966_2_1:
            encoded = linear_to_srgb(linear)
        else:
            encoded = _encode_display_gamma(linear)
        strip[:] = encoded if image.dtype == np.uint16 else to_uint8(encoded)
    return result


def _encode_display_gamma(linear: FloatArray) -> ImageUint16:
    """Encodes linear light, clipped to [0, 1], in 16 bits for an SDR display (ITU-R BT.1886)."""
    _, positive = cv2.threshold(linear, 0, 0, cv2.THRESH_TOZERO)
    encoded = cv2.pow(positive, 1 / _DISPLAY_GAMMA)
    # Of OpenCV's functions, `addWeighted` scales, rounds and saturates in a single fast pass.
    return np.asarray(cv2.addWeighted(encoded, 65535, encoded, 0, 0, dtype=cv2.CV_16U), np.uint16)


def _compress_highlights(linear: FloatArray) -> FloatArray:
    """Tone-maps linear RGB, (H, W, 3) with SDR white at 1, so that no channel exceeds 1.

    Between the knee and the peak, a pixel's largest channel follows the `mobius` curve of FFmpeg's
    filter `tonemap`. All three channels get the same gain, which keeps the hue and the saturation.
    """
    knee, peak = _KNEE_NITS / _REFERENCE_WHITE_NITS, _PEAK_NITS / _REFERENCE_WHITE_NITS
    asymptote = 1 / (1 / (1 - knee) - 1 / (peak - knee))
    largest = max_channel(linear).clip(knee, np.inf)
    excess = largest.clip(knee, peak) - knee
    compressed = knee + excess * asymptote / (excess + asymptote)
    gain = compressed / largest
    return np.asarray(linear * cv2.merge([gain] * 3), np.float32)  # faster than broadcasting


@cache
def _linear_light_lut(transfer: int) -> FloatArray:
    """Returns a lookup table from 16-bit code values to linear light, with SDR white at 1."""
    if transfer in (PQ, HLG):
        return _hdr_luminance_lut(transfer) / np.float32(_REFERENCE_WHITE_NITS)
    codes = np.arange(65536, dtype=np.uint16)
    if transfer == ColorTrc.IEC61966_2_1:
        return srgb_to_linear(codes)
    gamma = 1 if transfer == ColorTrc.LINEAR else _DISPLAY_GAMMA
    return ((codes / 65535) ** gamma).astype(np.float32)


def _hdr_luminance_lut(transfer: int) -> FloatArray:
    """Returns a lookup table from 16-bit PQ or HLG code values to luminance in cd/m²."""
    code = np.arange(65536) / 65535
    if transfer == PQ:  # EOTF of SMPTE ST 2084
        root = code ** (32 / 2523)
        ratio = np.maximum(root - 3424 / 4096, 0) / (2413 / 128 - 2392 / 128 * root)
        nits = 10000 * ratio ** (16384 / 2610)
    else:  # inverse OETF of ARIB STD-B67, then a system gamma of 1.2 per channel, as in FFmpeg
        scene = (np.exp((code - 0.55991073) / 0.17883277) + 0.28466892) / 12
        scene = np.where(code <= 0.5, code**2 / 3, scene)
        nits = _PEAK_NITS * scene**1.2
    return nits.astype(np.float32)


# Linear light, for EXR ------------------------------------------------------------------------

_SRGB_CHROMATICITIES = 0.64, 0.33, 0.3, 0.6, 0.15, 0.06, 0.3127, 0.329
"""The x and y of red, green, blue and white in sRGB."""
_BRADFORD = np.array(
    [[0.8951, 0.2664, -0.1614], [-0.7502, 1.7135, 0.0367], [0.0389, -0.0685, 1.0296]]
)
"""The matrix from XYZ to the cone responses, which are scaled to adapt one white to another."""


def find_srgb_matrix(chromaticities: Sequence[float] | None) -> AnyArray | None:
    """Returns the 3×3 matrix from linear RGB to linear sRGB, or None if the two are the same.

    Args:
        chromaticities: the x and y of red, green, blue and white. Degenerate values count as sRGB.
    """

    def find_cone_matrix(values: Sequence[float]) -> AnyArray:
        x, y = np.reshape(values, (4, 2)).T
        cones = _BRADFORD @ np.stack([x, y, 1 - x - y])
        primaries, white = cones[:, :3], cones[:, 3]
        return primaries * np.linalg.solve(primaries, white) / white[:, None]

    if chromaticities is None or np.allclose(chromaticities, _SRGB_CHROMATICITIES, atol=0.001):
        return None
    with suppress(np.linalg.LinAlgError), np.errstate(all="ignore"):
        matrix = np.linalg.solve(*map(find_cone_matrix, (_SRGB_CHROMATICITIES, chromaticities)))
        return matrix if np.isfinite(matrix).all() else None
    return None


def linear_to_srgb(linear: FloatArray) -> ImageUint16:
    """Encodes linear light, clipped to [0, 1], as 16-bit sRGB (IEC 61966-2-1)."""
    clipped = np.nan_to_num(linear).clip(0, 1)
    power_segment = 1.055 * clipped ** np.float32(1 / 2.4) - 0.055
    encoded = np.where(clipped <= 0.0031308, 12.92 * clipped, power_segment)
    return quantize(encoded)


def quantize(values: AnyArray) -> ImageUint16:
    """Scales floats in [0, 1] to uint16 in [0, 65535], with rounding but without clipping."""
    return (values * 65535).round().astype(np.uint16)


def srgb_to_linear(image: ImageUint16) -> FloatArray:
    """Decodes 16-bit sRGB to linear light in [0, 1] (IEC 61966-2-1)."""
    encoded = to_float(image)
    power_segment = ((encoded + 0.055) / 1.055) ** np.float32(2.4)
    return np.where(encoded <= 0.04045, encoded / 12.92, power_segment)
