"""Tests of YUV conversion and HDR tone mapping."""

import colorsys

import av
import numpy as np
import pytest
from av.video.reformatter import ColorPrimaries, ColorTrc

from tests.clips import moving
from vidstyle.media.color_spaces import HLG, PQ, from_rgb, to_rgb, to_srgb
from vidstyle.types import to_uint8


def pq(nits: float) -> float:
    """Converts luminance to a code value in [0, 1] (SMPTE ST 2084)."""
    power = (nits / 10000) ** 0.1593017578125
    return float(((0.8359375 + 18.8515625 * power) / (1 + 18.6875 * power)) ** 78.84375)


def tone_map(image: np.ndarray, transfer: int) -> np.ndarray:
    return to_uint8(to_srgb(image, ColorPrimaries.BT2020, transfer))


def grey(value: float) -> np.ndarray:
    return np.full((2, 3, 3), round(65535 * value), np.uint16)


@pytest.mark.parametrize("pix_fmt", ["yuv444p", "yuv422p10le", "bgr0", "gbrp10le"])
def test_rgb_round_trip(pix_fmt: str) -> None:
    ramp = np.linspace(0, 65535, 64 * 64).round().astype(np.uint16)
    ramp = ramp.reshape(64, 64, 1).repeat(3, axis=2)
    for image in (ramp, to_uint8(ramp)):
        decoded = to_rgb(from_rgb(image, pix_fmt))
        error = decoded / np.iinfo(decoded.dtype).max - image / np.iinfo(image.dtype).max
        assert np.abs(error).max() < 3.1 / 255  # swscale dithers
        assert abs(error.mean()) < 0.51 / 255
    if "422" not in pix_fmt:
        decoded = to_uint8(to_rgb(from_rgb(moving(0), pix_fmt)))
        assert np.abs(decoded.astype(int) - moving(0)).mean() < 0.5


def test_linear_video_is_gamma_encoded_and_keeps_alpha() -> None:
    image = np.dstack([grey(0.18), grey(0.3)[..., 0]])
    converted = to_srgb(image, ColorPrimaries.BT709, ColorTrc.LINEAR)
    np.testing.assert_allclose(converted[..., :3], grey(0.18 ** (1 / 2.4)), atol=2)
    np.testing.assert_array_equal(converted[..., 3], image[..., 3])


def test_tone_mapping_preserves_sdr_luminance() -> None:
    for nits in (0.0, 1.0, 10.0, 50.0, 85.0):
        expected = 255 * (nits / 203) ** (1 / 2.4)
        np.testing.assert_allclose(tone_map(grey(pq(nits)), PQ), expected, atol=1)


@pytest.mark.parametrize("transfer", [PQ, HLG])
def test_tone_mapping_is_monotonic_and_neutral(transfer: int) -> None:
    ramp = np.repeat(np.arange(0, 65536, 64, dtype=np.uint16)[None, :, None], 3, axis=2)
    mapped = tone_map(ramp, transfer).astype(int)
    assert (np.diff(mapped[0, :, 0]) >= 0).all()
    assert np.ptp(mapped, axis=2).max() <= 1
    assert (mapped[0, 0, 0], mapped[0, -1, 0]) == (0, 255)


def test_reference_white_is_equal_in_hlg_and_pq() -> None:
    """ITU-R BT.2408: 203 cd/m² is 58 % in PQ, and 75 % in HLG on a 1000 cd/m² display."""
    from_hlg = int(tone_map(grey(0.75), HLG)[0, 0, 0])
    from_pq = int(tone_map(grey(pq(203)), PQ)[0, 0, 0])
    assert abs(from_hlg - from_pq) <= 1
    assert 190 < from_hlg < 240


def test_tone_mapping_preserves_red_hue() -> None:
    """The input is the sRGB red primary, expressed in BT.2020."""
    linear = np.array([0.6274, 0.0691, 0.0164])
    code = np.array([[[round(65535 * pq(60 * value)) for value in linear]]], np.uint16)
    mapped = tone_map(code, PQ)[0, 0].astype(int)
    assert mapped[0] == pytest.approx(255 * (60 / 203) ** (1 / 2.4), abs=2)
    assert mapped[1:].max() <= 12  # gamma amplifies the matrix's rounding error


BT709_TO_BT2020 = np.array(
    [[0.6274, 0.3293, 0.0433], [0.0691, 0.9195, 0.0114], [0.0164, 0.0880, 0.8956]]
)
"""ITU-R BT.2087."""


def hlg(nits: float) -> float:
    """Converts luminance on a display of 1000 cd/m² to a code value in [0, 1] (ARIB STD-B67)."""
    scene = (nits / 1000) ** (1 / 1.2)
    if scene <= 1 / 12:
        return float(np.sqrt(3 * scene))
    return float(0.17883277 * np.log(12 * scene - 0.28466892) + 0.55991073)


@pytest.mark.parametrize("color", [(0.5, 0.7, 1), (1, 0.6, 0.2)], ids=["sky", "orange"])
@pytest.mark.parametrize(
    ("transfer", "nits"), [(PQ, 80), (PQ, 300), (PQ, 990), (PQ, 4000), (HLG, 80), (HLG, 700)]
)
def test_highlights_keep_their_hue_and_saturation(color, transfer: int, nits: float) -> None:
    encode = pq if transfer == PQ else hlg
    light = nits * BT709_TO_BT2020 @ np.power(color, 2.4)
    codes = np.full((70, 2, 3), [round(65535 * encode(value)) for value in light], np.uint16)
    (mapped,) = np.unique(tone_map(codes, transfer).reshape(-1, 3), axis=0)
    hue, saturation, _ = colorsys.rgb_to_hsv(*mapped / 255)
    expected_hue, expected_saturation, _ = colorsys.rgb_to_hsv(*color)
    assert hue == pytest.approx(expected_hue, abs=1 / 360)
    assert saturation == pytest.approx(expected_saturation, abs=0.01)


def test_colours_outside_srgb_are_clipped() -> None:
    green = np.array([[[0, round(65535 * pq(2000)), 0]]], np.uint16)
    assert tone_map(green, PQ).tolist() == [[[0, 255, 0]]]


@pytest.mark.parametrize("pix_fmt", ["yuv420p", "yuvj422p", "yuv444p", "yuv420p10le"])
def test_yuv_gets_the_values_of_ffmpegs_packed_rgb(pix_fmt: str) -> None:
    noise = np.random.default_rng(0).integers(0, 256, (17, 33, 3), np.uint8)
    frame = av.VideoFrame.from_ndarray(noise).reformat(format=pix_fmt)
    packed = "rgb48le" if "10" in pix_fmt else "rgb24"
    flags = 4 | 0x6000 | 0xC0000  # bicubic, full chroma, accurate rounding, bit-exact
    expected = frame.reformat(format=packed, dst_color_range=2, interpolation=flags, threads=1)
    np.testing.assert_array_equal(to_rgb(frame), expected.to_ndarray())
