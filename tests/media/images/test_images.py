"""Tests of image input and output."""

import importlib.util
import struct
from fractions import Fraction
from pathlib import Path
from typing import Any

import av
import cv2
import numpy as np
import OpenEXR
import pytest
import tifffile
from PIL import Image, ImageCms, PngImagePlugin

from tests.clips import quadrants
from tests.media.helpers import convert, mean_abs_error, read
from vidstyle.errors import MediaError
from vidstyle.media.images.files import read_image, read_style, write_image


def noise_16_bit(*channels: int) -> Any:
    """Returns uint16 noise of shape (20, 30, *channels)."""
    return np.random.default_rng(0).integers(0, 65536, (20, 30, *channels), dtype=np.uint16)


def make_adobe_rgb_profile() -> bytes:
    """Returns an ICC profile with the primaries and gamma of Adobe RGB (1998)."""

    def fixed_point(value: float) -> bytes:
        return struct.pack(">i", round(value * 65536))

    def color(*xyz: float) -> bytes:
        return b"XYZ \0\0\0\0" + b"".join(fixed_point(value) for value in xyz)

    gamma = b"curv\0\0\0\0" + struct.pack(">IH", 1, round(2.2 * 256)) + b"\0\0"
    tags = {
        b"desc": b"desc\0\0\0\0" + struct.pack(">I", 5) + b"wide\0" + b"\0" * 79,
        b"wtpt": color(0.9642, 1, 0.8249),
        b"rXYZ": color(0.60974, 0.31111, 0.01947),
        b"gXYZ": color(0.20528, 0.62567, 0.06087),
        b"bXYZ": color(0.14919, 0.06322, 0.74457),
        b"rTRC": gamma,
        b"gTRC": gamma,
        b"bTRC": gamma,
    }
    table = struct.pack(">I", len(tags))
    data = b""
    for name, content in tags.items():
        offset = 132 + 12 * len(tags) + len(data)
        table += name + struct.pack(">II", offset, len(content))
        data += content + b"\0" * (-len(content) % 4)
    header = struct.pack(">I", 128 + len(table) + len(data)) + b"\0\0\0\0\x02\x10\0\0mntrRGB XYZ "
    header += struct.pack(">6H", 2024, 1, 1, 0, 0, 0) + b"acsp" + b"\0" * 28
    return (
        header
        + fixed_point(0.9642)
        + fixed_point(1)
        + fixed_point(0.8249)
        + b"\0" * 48
        + table
        + data
    )


ADOBE_RGB = make_adobe_rgb_profile()
ADOBE_RED = np.array([0.8586, 0.0, 0.0])
"""The sRGB red primary, expressed in Adobe RGB."""
SRGB_RED = np.array([255, 0, 0])


SUFFIXES = [".png", ".bmp", ".tif", ".webp", ".jpg"]


@pytest.mark.parametrize("suffix", SUFFIXES)
def test_colors_exif_and_dpi_are_preserved(tmp_path: Path, suffix: str) -> None:
    """The orientation is applied to the pixels, and the GPS location is removed."""
    exif = Image.Exif()
    exif[306], exif[271], exif[274] = "2024:05:01 10:00:00", "Camera", 6
    exif[34853] = {1: "N", 2: (52.0, 31.0, 0.0)}  # GPS
    Image.fromarray(quadrants()).save(tmp_path / "a.png", exif=exif, dpi=(300, 300))
    output = convert(tmp_path / "a.png", tmp_path / f"b{suffix}")
    result = read_image(output)
    assert result.dtype == np.uint8
    assert mean_abs_error(result, np.rot90(quadrants(), 3)) < {".webp": 4, ".jpg": 2}.get(
        suffix, 1e-9
    )
    with Image.open(output) as image:
        tags = image.getexif()
        assert tags.get(274, 1) == 1
        assert not tags.get_ifd(34853)
        if suffix != ".bmp":
            assert (tags.get(306), tags.get(271)) == ("2024:05:01 10:00:00", "Camera")
        if suffix != ".webp":
            assert [round(value) for value in image.info["dpi"]] == [300, 300]


@pytest.mark.parametrize("source", [".png", ".tif"])
@pytest.mark.parametrize("target", [".png", ".tif", ".exr"])
def test_16_bit_depth_and_alpha_are_preserved(tmp_path: Path, source: str, target: str) -> None:
    image = noise_16_bit(4)
    image[..., 3] |= 0x4000  # fully transparent pixels have no colour in EXR
    if source == ".png":
        cv2.imwrite(str(tmp_path / "a.png"), image[..., [2, 1, 0, 3]])
    else:
        extra = {"photometric": "rgb", "extrasamples": ["unassalpha"]}
        tifffile.imwrite(tmp_path / "a.tif", image, **extra)
    result = read_image(convert(tmp_path / f"a{source}", tmp_path / f"b{target}"))
    assert result.dtype == np.uint16
    tolerance = 80 if target == ".exr" else 0  # half floats
    assert np.abs(result.astype(int) - image).max() <= tolerance


def test_greyscale_palette_and_cmyk_images_are_read(tmp_path: Path) -> None:
    for mode, name in (("L", "a.png"), ("P", "b.gif"), ("CMYK", "c.jpg"), ("LA", "d.png")):
        Image.fromarray(quadrants()).convert(mode).save(tmp_path / name)
        (frame,) = read(tmp_path / name)
        assert frame.rgb.shape == (48, 64, 3)
        assert mean_abs_error(frame.rgb.mean(axis=2), quadrants().mean(axis=2)) < 40
    cv2.imwrite(str(tmp_path / "f.png"), noise_16_bit())
    assert np.array_equal(read_image(tmp_path / "f.png"), np.dstack([noise_16_bit()] * 3))


def test_planar_inverted_and_cmyk_tiffs_are_read(tmp_path: Path) -> None:
    planes = noise_16_bit(3).transpose(2, 0, 1)
    tifffile.imwrite(tmp_path / "a.tif", planes, photometric="rgb", planarconfig="separate")
    assert np.array_equal(read_image(tmp_path / "a.tif"), noise_16_bit(3))
    tifffile.imwrite(tmp_path / "b.tif", 65535 - noise_16_bit(), photometric="miniswhite")
    assert np.array_equal(read_image(tmp_path / "b.tif")[..., 0], noise_16_bit())
    cmyk = np.dstack([65535 - noise_16_bit(3), 0 * noise_16_bit()])
    tifffile.imwrite(tmp_path / "c.tif", cmyk, photometric="separated")
    assert mean_abs_error(read_image(tmp_path / "c.tif"), noise_16_bit(3) / 257) < 2


def test_alpha_is_resized_or_composited_over_white(tmp_path: Path) -> None:
    rgba = Image.fromarray(quadrants()).convert("RGBA")
    rgba.putalpha(Image.fromarray(np.repeat(np.uint8([0, 255]), 32)[None].repeat(48, axis=0)))
    rgba.save(tmp_path / "a.png")
    small = read_image(convert(tmp_path / "a.png", tmp_path / "b.webp", size=32))
    assert small.shape == (24, 32, 4)
    for name in ("b.jpg", "b.mp4"):
        flat = read(convert(tmp_path / "a.png", tmp_path / name))[0].rgb
        assert flat[:, :28].min() > 245
        assert mean_abs_error(flat[:, 36:], quadrants()[:, 36:]) < 5


def test_gif_alpha_is_thresholded(tmp_path: Path) -> None:
    pixels = np.dstack([quadrants(), np.full((48, 64), 250, np.uint8)])
    pixels[:, :32, 3] = np.arange(32) // 8  # typical residue of lossy video compression
    write_image(tmp_path / "a.gif", pixels)
    with Image.open(tmp_path / "a.gif") as image:
        alpha = np.asarray(image.convert("RGBA"))[..., 3]
    assert np.array_equal(alpha, np.where(pixels[..., 3] > 127, 255, 0))


def test_all_exif_orientations_are_applied(tmp_path: Path) -> None:
    """Covers 8 and 16 bits, which are decoded by different libraries."""
    transpositions = {
        2: [0],
        3: [3],
        4: [1],
        5: [5],
        6: [4],
        7: [6],
        8: [2],
    }  # Pillow's transpositions
    for orientation in range(1, 9):
        expected = Image.fromarray(quadrants())
        for transposition in transpositions.get(orientation, []):
            expected = expected.transpose(Image.Transpose(transposition))
        exif = Image.Exif()
        exif[274] = orientation
        Image.fromarray(quadrants()).save(tmp_path / "a.png", exif=exif)
        assert np.array_equal(read_image(tmp_path / "a.png"), np.asarray(expected))
        write_16_bit_png(
            tmp_path / "b.png", quadrants(), cv2.IMAGE_METADATA_EXIF, exif.tobytes()[6:]
        )
        assert np.array_equal(read_image(tmp_path / "b.png"), np.asarray(expected) * np.uint16(257))


def write_16_bit_png(path: Path, image: Any, kind: int, metadata: bytes) -> None:
    """Writes an 8-bit image as a 16-bit PNG with metadata."""
    bgr = image[..., ::-1].astype(np.uint16) * 257
    stored = [np.frombuffer(metadata, np.uint8)]
    path.write_bytes(cv2.imencodeWithMetadata(".png", bgr, [kind], stored)[1].tobytes())


def test_invalid_exif_tags_are_dropped(tmp_path: Path) -> None:
    """ResolutionUnit (296) has the wrong type. Orientation (274) is still applied."""
    tags = struct.pack("<HHHIIHHI4sI", 2, 274, 3, 1, 6, 296, 2, 2, b"0", 0)
    exif = b"Exif\0\0II*\0\x08\0\0\0" + tags
    Image.fromarray(quadrants()).save(tmp_path / "a.jpg", exif=exif)
    assert read_image(convert(tmp_path / "a.jpg", tmp_path / "b.jpg")).shape == (64, 48, 3)


def test_heic_needs_pillow_heif(tmp_path: Path) -> None:
    if importlib.util.find_spec("pillow_heif") is None:
        (tmp_path / "IMG_1.JPG").write_bytes(b"\0\0\0\x1cftypheic")
        with pytest.raises(MediaError, match="pip install pillow-heif"):
            read(tmp_path / "IMG_1.JPG")
        return
    Image.fromarray(quadrants()).save(tmp_path / "IMG_1.HEIC", quality=90)
    assert mean_abs_error(read(tmp_path / "IMG_1.HEIC")[0].rgb, quadrants()) < 5


@pytest.mark.parametrize("suffix", [".jpg", ".png", ".tif", ".webp"])
def test_icc_profile_is_converted_to_srgb(tmp_path: Path, suffix: str) -> None:
    """Applies to both content and style images. The output has no profile."""
    path = tmp_path / f"a{suffix}"
    stored = np.full((48, 64, 3), (ADOBE_RED * 255).round(), np.uint8)
    Image.fromarray(stored).save(path, icc_profile=ADOBE_RGB, quality=95)
    assert mean_abs_error(read_style(path), SRGB_RED) < 3
    with Image.open(convert(path, tmp_path / "b.png")) as result:
        assert "icc_profile" not in result.info
        assert mean_abs_error(np.asarray(result), SRGB_RED) < 3


def test_icc_profile_in_16_bit_images_and_png_video(tmp_path: Path) -> None:
    """After Effects writes MOV files whose frames are PNGs with a profile."""
    stored = np.full((48, 64, 3), (ADOBE_RED * 255).round(), np.uint8)
    write_16_bit_png(tmp_path / "a.png", stored, cv2.IMAGE_METADATA_ICCP, ADOBE_RGB)
    tifffile.imwrite(tmp_path / "a.tif", stored * np.uint16(257), iccprofile=ADOBE_RGB)
    for name in ("a.png", "a.tif"):
        result = read_image(tmp_path / name)
        assert result.dtype == np.uint16
        assert mean_abs_error(result / 257, SRGB_RED) < 2
    with av.open(str(tmp_path / "a.mov"), "w") as container:
        stream = container.add_stream("png", rate=25)
        context = stream.codec_context
        context.width, context.height, context.pix_fmt = 64, 48, "rgb24"
        for index in range(3):
            packet = av.Packet((tmp_path / "a.png").read_bytes())
            packet.stream, packet.time_base = stream, Fraction(1, 25)
            packet.pts = packet.dts = index
            container.mux(packet)
    assert len(read(tmp_path / "a.mov")) == 3


@pytest.mark.parametrize("layer", ["", "ViewLayer.Combined.", "beauty."])
def test_main_layer_of_multilayer_exr_is_selected(tmp_path: Path, layer: str) -> None:
    """Blender and other renderers write one layer per render pass."""
    white, black = np.ones((4, 6), np.float32), np.zeros((4, 6), np.float32)
    channels = {f"{layer}{letter}": white.copy() for letter in "RGB"}
    channels |= {f"{layer}A": white.astype(np.float16)}
    channels |= {f"{layer}Depth.Z": black.copy()}
    if layer != "beauty.":
        channels |= {f"AnotherPass.{letter}": black.copy() for letter in "RGB"}
    OpenEXR.File({}, channels).write(str(tmp_path / "a.exr"))
    image = read_image(tmp_path / "a.exr")
    assert image.shape == (4, 6, 3)
    assert image.min() == 65535


def test_grey_exr_keeps_its_alpha_and_a_partial_layer_is_refused(tmp_path: Path) -> None:
    half = np.full((4, 6), 0.5, np.float32)
    OpenEXR.File({}, {"Y": half, "A": half.copy()}).write(str(tmp_path / "grey.exr"))
    assert read_image(tmp_path / "grey.exr")[0, 0].tolist() == [65535, 65535, 65535, 32768]
    OpenEXR.File({}, {"R": half}).write(str(tmp_path / "red.exr"))
    with pytest.raises(MediaError, match="export it as RGB"):
        read_image(tmp_path / "red.exr")


def test_exr_is_converted_from_linear_to_srgb(tmp_path: Path) -> None:
    linear = np.zeros((2, 4, 3), np.float32)
    linear[0] = np.float32([0, 0.18, 1, 7.5])[:, None]
    OpenEXR.File({}, {"RGB": linear}).write(str(tmp_path / "a.exr"))
    values = read_image(tmp_path / "a.exr")[0, :, 0] / 65535
    np.testing.assert_allclose(values, [0, 0.4613561, 1, 1], atol=1e-4)  # IEC 61966-2-1


def test_exr_is_cropped_or_padded_to_its_display_window(tmp_path: Path) -> None:
    """Compositing software writes data windows that differ from the display window."""
    data = np.ones((4, 6, 3), np.float32)
    for left, top in ((3, 2), (-2, -1), (12, 9)):
        header = {
            "dataWindow": (np.int32([left, top]), np.int32([left + 5, top + 3])),
            "displayWindow": (np.int32([0, 0]), np.int32([15, 11])),
        }
        OpenEXR.File(header, {"RGB": data}).write(str(tmp_path / "a.exr"))
        expected = np.zeros((12, 16))
        expected[max(top, 0) : top + 4, max(left, 0) : left + 6] = 1
        assert np.array_equal(read_image(tmp_path / "a.exr")[..., 0] / 65535, expected)


def test_transparent_borders_of_a_style_are_cropped(tmp_path: Path) -> None:
    """A transparent pixel inside the crop becomes white, regardless of its stored colour."""
    rgba = np.zeros((40, 60, 4), np.uint8)
    rgba[10:30, 20:50] = (200, 40, 40, 255)
    rgba[10, 20, 3] = 0
    Image.fromarray(rgba).save(tmp_path / "a.png")
    style = read_style(tmp_path / "a.png")
    assert style.shape == (20, 30, 3)
    assert style[0, 0].tolist() == [255, 255, 255]
    assert (style.reshape(-1, 3)[1:] == (200, 40, 40)).all()


def test_truncated_images_raise_media_error(tmp_path: Path) -> None:
    noise = np.random.default_rng(0).integers(0, 256, (64, 64, 3), dtype=np.uint8)
    for suffix in (".png", ".jpg", ".webp", ".tif", ".exr"):
        path = tmp_path / f"a{suffix}"
        write_image(path, noise)
        path.write_bytes(path.read_bytes()[: path.stat().st_size // 2])
        with pytest.raises(
            MediaError, match=r"cannot read .*a\.[a-z]+ as an (EXR )?image: "
        ) as caught:
            read(path)
        assert "\n" not in str(caught.value)


def test_profile_counts_by_its_content(tmp_path: Path) -> None:
    stored = np.full((48, 64, 3), (ADOBE_RED * 255).round(), np.uint8)
    Image.fromarray(stored).save(
        tmp_path / "a.png", icc_profile=ADOBE_RGB.replace(b"wide", b"sRGB")
    )
    assert mean_abs_error(read_image(tmp_path / "a.png"), SRGB_RED) < 2
    srgb = ImageCms.ImageCmsProfile(ImageCms.createProfile("sRGB")).tobytes()
    noise = noise_16_bit(3)
    tifffile.imwrite(tmp_path / "a.tif", noise, iccprofile=srgb)
    assert np.array_equal(read_image(tmp_path / "a.tif"), noise)


RAMP = np.tile(np.linspace(0, 1, 64), (48, 1))
DEEP_RAMP = np.dstack([np.uint16(65535 * RAMP)] * 3)
RAMP_12_BIT = (4095 * RAMP).astype(">u2")
LOSSLESS_JPEG2000 = cv2.IMWRITE_JPEG2000_COMPRESSION_X1000, 1000
DEEP_WRITERS = {
    "grey.jp2": lambda path: Image.fromarray(DEEP_RAMP[..., 0]).save(path),
    "colour.jp2": lambda path: cv2.imwrite(path, DEEP_RAMP, LOSSLESS_JPEG2000),
    "12.pgm": lambda path: path.write_bytes(b"P5 64 48 4095\n" + RAMP_12_BIT.tobytes()),
    "tiled.tif": lambda path: tifffile.imwrite(path, DEEP_RAMP, tile=(16, 16)),
    "big.tif": lambda path: tifffile.imwrite(path, DEEP_RAMP, bigtiff=True),
    "premultiplied.tif": lambda path: tifffile.imwrite(
        path, np.dstack([DEEP_RAMP, np.full_like(DEEP_RAMP[..., 0], 65535)]) // 2, extrasamples=[1]
    ),
}


@pytest.mark.parametrize("name", DEEP_WRITERS)
def test_deep_images_keep_their_levels(name: str, tmp_path: Path) -> None:
    DEEP_WRITERS[name](tmp_path / name)
    image = read_image(tmp_path / name)
    np.testing.assert_allclose(image[..., 0] / np.iinfo(image.dtype).max, RAMP, atol=0.02)
    if image.shape[2] == 3:
        assert read_style(tmp_path / name, 400).mean() == pytest.approx(127.5, abs=1.5)


@pytest.mark.parametrize("dtype", ["float32", "float16", "int16", "uint32"])
def test_pixels_without_a_known_white_are_refused(dtype: str, tmp_path: Path) -> None:
    tifffile.imwrite(tmp_path / "a.tif", RAMP.astype(dtype))
    for reader in read_image, read_style:
        with pytest.raises(MediaError, match=r"floating-point.*save it with 8 or 16 bits"):
            reader(tmp_path / "a.tif")


@pytest.mark.parametrize("kind", ["chunk", "profile"])
def test_hdr_photo_is_tone_mapped(kind: str, tmp_path: Path) -> None:
    """The code 77 of 255 is 10 cd/m² in PQ, which is 73 in SDR. The code 192 is the peak."""
    chunks = PngImagePlugin.PngInfo()
    chunks.add(b"cICP", bytes([9, 16, 0, 1]))
    profile = ADOBE_RGB + b"cicp" + bytes([0, 0, 0, 0, 9, 16, 0, 1])
    options = {"pnginfo": chunks} if kind == "chunk" else {"icc_profile": profile}
    Image.fromarray(np.uint8([[77, 192]])).convert("RGB").save(tmp_path / "a.png", **options)
    np.testing.assert_allclose(read_image(tmp_path / "a.png")[0, :, 1], [73, 255], atol=1)


def test_tiff_of_several_pages_is_refused_but_a_thumbnail_is_no_page(tmp_path: Path) -> None:
    page = Image.fromarray(quadrants())
    page.save(tmp_path / "pages.tif", save_all=True, append_images=[page])
    with pytest.raises(MediaError, match=r"pages\.tif has several pages"):
        read_image(tmp_path / "pages.tif")
    with tifffile.TiffWriter(tmp_path / "pyramid.tif") as writer:
        writer.write(quadrants())
        writer.write(quadrants()[::2, ::2], subfiletype=1)
    assert np.array_equal(read_image(tmp_path / "pyramid.tif"), quadrants())
