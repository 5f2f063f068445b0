"""No position and no serial number reaches an output, while speech, titles and dates do."""

import av
import cv2
import numpy as np
import pytest
from PIL import Image
from PIL.ExifTags import IFD, Base
from PIL.PngImagePlugin import PngInfo

from tests.clips import Extras, make_clip, quadrants, read_packets
from tests.media.helpers import convert
from vidstyle.media.images.files import write_image
from vidstyle.media.privacy import filter_tags, has_position, is_telemetry

POSITIONS = [
    "F/2.8, SS 100, ISO 100, GPS (1.2345, 54.3210, 19), D 2.1m",
    "[iso : 100] [latitude : 54.321000] [longtitude : 1.234500]",
    "GPS(E:1.23,N:54.32)",
    "lat=54.32 lon=1.23",
    "+54.3210+001.2345+012.000/",
    "54°19'15.6\"N 1°14'04.2\"E",
    "54 deg 19' 15.60\" N",
    "N54.32 E1.23 50km/h",
    "54.32° N, 1.23° E",
    "54.3210°, 1.2345°",
    "54,3210° с. ш. 1,2345° в. д.",
    "54,32 N 1,23 O",
    "北纬54度19分",
    "Latitud: 54.3210 Longitud: -1.2345",
    "$GPRMC,100000,A,5419.260,N,00114.070,E",
    "N47°36.372 W122°19.926",
    "47 36.372 N 122 19.926 W",
    "N 47 36 22 W 122 19 55",
    "47d36m22sN 122d19m55sW",
    "47:36:22N 122:19:55W",
    "geo:47.61,-122.33",
    "lat=476062095 lon=-1223320708",
    "GPSLatitude=47.61",
    "Home 48.858370, 2.294481",
    "https://maps.example/?q=48.858370,2.294481",
    "48.858370, 2.294481, 35m",
]
READINGS = [
    "HOME(1.2345,54.3210) 2026.01.02 10:00:00",
    "54.321,-1.234",
    "37.774, −122.419",
    "Breite 54,321000 Länge 1,234500",
    "纬度54.321000 经度1.234500",
    "العرض ٥٤٫٣٢١٠ الطول ١٫٢٣٤٥",
    "Географическая широта 54,3210, географическая долгота 1,2345",
]
"""Positions that only the kind of their track tells from speech."""
SPEECH = [
    "We meet at 10.30, on platform 4",
    "The GPS says 12 miles",
    "Too late, 10.30 already",
    "It costs 1.000 or 2.000 euros",
    "It is 25° outside, in the '90s",
    "Pi is 3.14159",
    "00:00:01.250 - 00:00:02.500",
    "2026-01-02T10:00:00.000000+01:00",
    "4.25mm f/1.8",
    "Es kamen 10.000-20.000 Menschen",
    "1.500, 2.000 oder 3.000 Euro",
    "Lap times 31.245 / 30.998",
    "(c) Jo, +49-221/123456",
    "EUR/USD 1.0845 to 1.0912",
    "S01 E02 1080p",
    "pi is 3.14159 and e is 2.71828",
    "She scores 9.875, 9.925",
    "From 36.6°, 37.2° and up",
]


@pytest.mark.parametrize("text", POSITIONS + SPEECH)
def test_positions_are_told_from_speech(text):
    assert has_position(text) == (text in POSITIONS)


@pytest.mark.parametrize("source", ["in.mp4", "in.mkv"])
@pytest.mark.parametrize("target", ["a.mp4", "a.mkv", "a.webm"])
def test_log_of_a_drone_is_left_out(tmp_path, source, target, caplog):
    cues = [(0, 0.1, POSITIONS[0]), (0.2, 0.3, POSITIONS[2])]
    original = make_clip(tmp_path / source, extras=Extras(subtitles=cues))
    with av.open(str(convert(original, tmp_path / target))) as container:
        assert not container.streams.subtitles
    assert "subtitles with a position" in caplog.text


def test_other_cues_of_a_track_stay(tmp_path):
    cues = [(0, 0.1, POSITIONS[0]), (0.2, 0.3, SPEECH[0])]
    original = make_clip(tmp_path / "in.mkv", extras=Extras(subtitles=cues))
    packets = read_packets(convert(original, tmp_path / "a.mkv"), "subtitle")
    assert [data.decode() for _, data in packets] == [SPEECH[0]]


@pytest.mark.parametrize("target", ["a.mp4", "a.mkv"])
def test_tags_are_copied_by_a_list(tmp_path, target):
    public = {"title": "Holiday", "artist": "Me", "copyright": "Mine", "date": "2026"}
    public |= {"com.apple.quicktime.model": "Phone 9"}
    private = {"GPSCoordinates": "SECRET", "com.apple.quicktime.location.name": "SECRET"}
    private |= {
        "camera_serial": "SECRET",
        "comment": "at 54.3210, 1.2345",
        "description": "SN: 54321",
    }
    extras = Extras(metadata=public | private, chapters=[(0, 0.2, POSITIONS[5])])
    output = convert(make_clip(tmp_path / "in.mkv", extras=extras), tmp_path / target)
    data = output.read_bytes()
    assert not [word for word in (b"SECRET", b"54.321", b"54321") if word in data]
    with av.open(str(output)) as container:
        assert {*public.values()} <= {*container.metadata.values()}


def test_title_is_no_serial_number():
    titles = ["Serial 2024", "The Serial (1980), part 2", "Serial S01E02", "SN 1987A"]
    numbers = ["Serial 20245", "Serial no 2024", "S/N 2024", "SN: 2024", "54.3210, -1.2345"]
    numbers += ["Serial: C3K9X2041", "SN 1234AB"]
    assert [text for text in titles + numbers if filter_tags({"title": text})] == titles


def test_title_with_coordinates_in_any_language_stays_behind():
    titles = ["01.08.2026 to 15.08.2026", "Pi is 3.14159", "Lap times 31.245 / 30.998"]
    titles += ["Urlaub 12.2019 bis 01.2020", "Show.S01E01.2019.S01E02.1080p"]
    positions = ["Breite 52,2019 Länge 13,4050", "Breite 52,5200 Länge 13,4050", *READINGS[3:]]
    assert [text for text in titles + positions if filter_tags({"title": text})] == titles


def test_only_fonts_stay_attached(tmp_path):
    original = make_clip(tmp_path / "in.mkv", extras=Extras(font=b"SECRET"))
    assert b"SECRET" in convert(original, tmp_path / "a.mkv").read_bytes()
    data = original.read_bytes().replace(b"sign.ttf", b"walk.gpx").replace(b"font/ttf", b"text/xml")
    original.write_bytes(data)
    assert b"SECRET" not in convert(original, tmp_path / "b.mkv").read_bytes()


@pytest.mark.parametrize("source", ["in.jpg", "in.tif", "deep.png"])
@pytest.mark.parametrize("target", ["a.jpg", "a.png", "a.webp", "a.tif"])
def test_exif_is_copied_by_a_list(tmp_path, source, target):
    public = {Base.Artist: "Me", Base.Copyright: "Mine", Base.Model: "Phone 9"}
    exif = Image.Exif()
    exif.update(public | {Base.ImageDescription: POSITIONS[5], Base.CameraSerialNumber: "SECRET"})
    exif[Base.XMLPacket] = b"SECRET"
    exif[IFD.GPSInfo] = {18: "SECRET"}
    exif[IFD.Exif] = {
        Base.DateTimeOriginal: "2026:01:02 10:00:00",
        Base.MakerNote: b"SECRET",
        Base.BodySerialNumber: "SECRET",
        Base.LensSerialNumber: "SECRET",
        Base.CameraOwnerName: "SECRET",
    }
    pixels = quadrants() * np.uint16(257) if source == "deep.png" else quadrants()
    exif.load(exif.tobytes())  # TIFF's writer takes no plain dictionaries
    write_image(tmp_path / source, pixels, exif=exif)
    assert b"SECRET" in (tmp_path / source).read_bytes()
    output = convert(tmp_path / source, tmp_path / target)
    assert not [word for word in (b"SECRET", b"54.321") if word in output.read_bytes()]
    if (source, target) == ("deep.png", "a.tif"):  # a deep TIFF has no EXIF
        assert cv2.imread(output, cv2.IMREAD_UNCHANGED).dtype == np.uint16
        return
    with Image.open(output) as image:
        tags = image.getexif()
        assert {tag: tags[tag] for tag in public} == public
        assert tags.get_ifd(IFD.Exif)[Base.DateTimeOriginal] == "2026:01:02 10:00:00"


@pytest.mark.parametrize("target", ["a.jpg", "a.png", "a.webp", "a.tif"])
def test_names_keep_their_letters(tmp_path, target):
    exif = Image.Exif()
    exif[Base.Copyright] = name = "© Jörg 山田".encode()
    write_image(tmp_path / "in.jpg", quadrants(), exif=exif)
    assert name in convert(tmp_path / "in.jpg", tmp_path / target).read_bytes()


def convert_texts(tmp_path, texts, **run):
    """Returns the texts that reach the output from a track with a cue every tenth of a second."""
    cues = [(number / 10, (number + 1) / 10, text) for number, text in enumerate(texts)]
    original = make_clip(tmp_path / "in.mkv", extras=Extras(subtitles=cues))
    data = convert(original, tmp_path / "a.mkv", **run).read_bytes()
    return [text for text in texts if text.encode() in data]


@pytest.mark.parametrize("text", READINGS)
def test_telemetry_is_left_out_whole(tmp_path, text):
    assert not convert_texts(tmp_path, ["Take-off", text, text])


LECTURE = ["Good morning", "Two constants", "pi is 3.14159 and e is 2.71828"]


@pytest.mark.parametrize("texts", [LECTURE, ["Berlin, 1989"], ["1 - 0", "108 : 99"]], ids=str)
def test_speech_with_numbers_stays(tmp_path, texts):
    assert convert_texts(tmp_path, texts) == texts


def test_short_range_is_not_judged_by_its_only_cue(tmp_path):
    assert convert_texts(tmp_path, LECTURE, start="0.2") == LECTURE[2:]


ASS = """[Script Info]
; SECRET
Title: SECRET
ScriptType: v4.00+
PlayResX: 640

[Aegisub Project Garbage]
Video File: SECRET

[V4+ Styles]
Format: Name, Fontname
Style: Default,Futura

[Fonts]
fontname: sign_0.ttf
;FONT!DATA

[Events]
Format: Layer, Start, End, Style, Name, MarginL, MarginR, MarginV, Effect, Text
Comment: 0,0:00:00.00,0:00:00.10,Default,,0,0,0,,SECRET
Dialogue: 0,0:00:00.00,0:00:00.10,Default,,0,0,0,,{\\pos(1.2345,6.7891)}Hello{SECRET}
Dialogue: 0,0:00:00.10,0:00:00.20,Default,SECRET GPS 54.32,0,0,0,,Goodbye
"""
WEBVTT = "WEBVTT\n\nSECRET\n00:00.000 --> 00:00.200 align:left\nHello\n"


@pytest.mark.parametrize("target", ["a.mkv", "a.mp4", "a.webm"])
@pytest.mark.parametrize(
    ("script", "styling"),
    [(ASS, [b"PlayResX: 640", b"Futura", b";FONT!DATA", b"\\pos("]), (WEBVTT, [b"align:left"])],
    ids=["ass", "webvtt"],
)
def test_comments_in_subtitles_stay_behind(tmp_path, script, styling, target, caplog):
    (tmp_path / "script").write_text(script)
    with (
        av.open(str(make_clip(tmp_path / "v.mkv"))) as video,
        av.open(str(tmp_path / "script")) as text,
        av.open(str(tmp_path / "in.mkv"), "w") as mkv,
    ):
        tracks = [mkv.add_stream_from_template(c.streams[0], opaque=True) for c in (video, text)]
        if script == WEBVTT:  # where mkvmerge stores the notes before the first cue
            tracks[1].codec_context.extradata = b"WEBVTT\n\nNOTE SECRET"
        for source, track in zip((video, text), tracks, strict=True):
            for packet in source.demux():
                if packet.size:
                    packet.stream = track
                    mkv.mux(packet)
    data = convert(tmp_path / "in.mkv", tmp_path / target).read_bytes()
    assert b"SECRET" not in data
    assert b"Hello" in data
    assert target != "a.mkv" or all(part in data for part in styling)
    assert "comments (for privacy)" in caplog.text


@pytest.mark.parametrize("suffix", [".mp4", ".mov", ".mkv", ".webm"])
def test_free_text_of_a_video_stays_behind(tmp_path, suffix, caplog):
    tags = dict.fromkeys(["comment", "description", "keywords", "synopsis"], "SECRET Street")
    extras = Extras(metadata=tags, chapters=[(0, 0.2, SPEECH[5])])
    output = convert(make_clip(tmp_path / "in.mkv", extras=extras), tmp_path / f"a{suffix}")
    assert b"SECRET" not in output.read_bytes()
    assert SPEECH[5].encode() in output.read_bytes()
    assert [line.split(": ")[-1] for line in caplog.messages] == ["comments (for privacy)"]


@pytest.mark.parametrize("suffix", [".jpg", ".png", ".webp", ".tif"])
def test_free_text_of_a_photo_stays_behind(tmp_path, suffix, caplog):
    exif, text = Image.Exif(), PngInfo()
    exif[Base.ImageDescription] = "SECRET Street"
    exif[Base.DocumentName] = "SECRET 54°19′15″".encode()
    text.add_text("Comment", "SECRET")
    source = tmp_path / f"in{suffix}"
    write_image(source, quadrants(), exif=exif, pnginfo=text, xmp=b"SECRET", comment=b"SECRET")
    assert b"SECRET" not in convert(source, tmp_path / f"a{suffix}").read_bytes()
    (warning,) = caplog.messages
    assert "comments (for privacy)" in warning


@pytest.mark.parametrize(
    ("cues", "expected"),
    [
        (["Anna Smith 1950-2020"], False),
        (["24.12.2019", "Call 0800 123 4567"], False),
        (["1914-1918", "1939-1945", "Then came peace", "1950-1953"], False),
        (["Lap 1 1:23.456"] * 3, False),
        (["12.07.1998 14:03"] * 3, False),
        (["12.07.1998 14:03 54 19 15 1 14 04"] * 3, True),
        (["48:51:30.1 2:17:40.2"] * 3, True),
        (["54.321 1.234 12 m"], True),
        (["Breite 48.85837 Länge 2.29448", "REC"] * 2, True),
        (["Geographische Breite 5419.2600, geographische Länge 00114.0700"], True),
        (["Rechtswert des Fahrzeugs 389123.4567, Hochwert des Fahrzeugs 5819456.7890"], True),
        (["Our holidays lasted from 12.2019 until 01.2020"], False),
    ],
)
def test_short_tracks_are_told_from_telemetry(cues, expected):
    assert is_telemetry(cues) == expected
