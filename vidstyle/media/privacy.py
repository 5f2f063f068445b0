"""Decides which of an input's metadata may reach an output: no position, and no serial number.

No pattern knows every spelling of a place, so the kind of a field or a track decides first. Tags
and EXIF are copied by lists that omit free text, such as comments, which apps fill with places.
"""

import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

from PIL import Image
from PIL.ExifTags import IFD, Base

_ALLOWED_TAGS = re.compile(
    r"""(com\.(apple\.(quicktime|proapps)|android)\.)?(
    (sort_)?(title|name|artists?|album|album_artist|composer|show)|displayname|subtitle|genre
    |grouping|rating|track|disc|part_number|episode_(id|sort)|season_number|network|media_type
    |service_name|compilation|authors?|creator|director|producer|performer|publisher|writer
    |(written|encoded|edited)_by|copyright|rights|licen[cs]e|terms_of_use
    |date|year|creation_?(time|date)|date_(recorded|released|written)|modification_date
    |make|model(name)?|manufacturer|company_name|product_name|camera(name|\.lens_model)|software
    |reel(_name)?|scene|shot|take|project_name|language|handler_name|filename|mimetype
    )(-\w+)?""",
    re.IGNORECASE | re.VERBOSE,
)
"""Pattern of the names of the tags that are copied from a video. A language can follow a name."""
_PRIVATE_TAGS = {
    "the location": "location|gps|xyz|latitude|longitude|coordinates",
    "comments": "comment|description|keywords|subject|summary|synopsis|information|lyrics",
    "serial numbers": "serial",
    "XMP": "xmp|xmlpacket",
}
"""Kind of private metadata, as a warning names it → the pattern of the names of its tags."""
_ALLOWED_EXIF = {
    None: """DocumentName XPTitle Rating DateTime Artist XPAuthor Copyright Make Model Software
        XResolution YResolution ResolutionUnit""",
    IFD.Exif: """ExifVersion DateTimeOriginal DateTimeDigitized OffsetTime OffsetTimeOriginal
        OffsetTimeDigitized SubsecTime SubsecTimeOriginal SubsecTimeDigitized LensMake LensModel
        LensSpecification FocalLength FocalLengthIn35mmFilm FNumber ApertureValue ExposureTime
        ShutterSpeedValue ExposureProgram ExposureBiasValue ISOSpeedRatings MeteringMode Flash
        WhiteBalance""",
}
"""EXIF directory, with None for the main one → the names of the tags that are copied."""
_POSITION = re.compile(
    r"""
    (?i:(?<![a-z])(gps|gnss|geo:|(gps)?(lat|lon|lng|(lat|lo?ng?t?)itud\w?))(?![a-z])[\W_nsew]{0,8})
        (\d{1,3}[.,]\d{2}|\d{7})  # GPS (1.23, [latitude: 54.32
    |\d[\d\s.,:°º\ufffd'′’"″dms]{2,20}[NS]\W{0,3}
        \d[\d\s.,:°º\ufffd'′’"″dms]{2,20}[EWO]\b  # 54.32 N, 1.23 E
    |\b[NS]\W{0,2}\d+\W{1,2}\d[\d\s.,;:'′’"″]{1,20}[EW]\W{0,2}\d+\W{1,2}\d  # N54°19.26 E1°14.07
    |(?<!\d)\d{1,3}\s*([°º˚\ufffd度]|deg)\s*\d{1,2}([.,]\d+)?\s*['′’分]  # 54°19'
    |\d[.,]\d\d(\d*\s*[°º˚\ufffd]\W*|\d{2,}\s*[°º˚\ufffd]\D{0,20})
        \d+[.,]\d{2,}\s*[°º˚\ufffd]  # 54.32°, 1.23°
    |[+-]\d\d(\d\d){0,2}(\.\d+[+-]\d{3}|[+-]\d{3,7}/(?!\d))  # ISO 6709: +54.32+001.23/
    |(?<![\d.:])\d{1,3}\.\d{4,}+[\s,;/−+-]{1,4}\d{1,3}\.\d{4}  # as maps copy it: 54.3210, -1.2345
    |^\W*\d{1,3}[.,]\d{3,}(?<![.,]\d00)\W+\d{1,3}[.,]\d{3,}\W*$  # nothing but two precise numbers
    """,
    re.VERBOSE,
)
"""Pattern of the unambiguous spellings of geographic coordinates. U+FFFD stands for the degree sign
of another encoding than UTF-8."""
_DECIMALS = re.compile(r"(?<!\d)(?<!\d\.)\d+[.,٫](\d{4,}+)(?!p)")
"""Pattern of a precise number, which captures its four or more decimals. A date such as
01.08.2026, or a name such as E02.1080p, does not match."""
_SERIAL_NUMBER = re.compile(
    r"""(serial[ _]?(number|no)|\bs/n|\bsn:)\W{0,3}[a-z]*\d\w{3}
    |\b(serial|sn)\W{0,3}(?!s\d+e\d+\b)[a-z]*(\d{5}|\d\w{5})""",
    re.IGNORECASE | re.VERBOSE,
)
"""Pattern of a labelled serial number in a text."""
_DATE = re.compile(r"\b((1[5-9]|20)\d\d([-–]\d{4}|-\d\d-\d\d)|\d\d?[./]\d\d?[./](19|20)\d\d)\b")
"""Pattern of a date, or of a range of years."""
_TIME = re.compile(r"\b\d\d?(:[0-5]\d){1,2}([.,]\d+)?\b")
"""Pattern of a time of day, or of a duration."""
_MAX_SPEECH_DIGIT_FRACTION = 1 / 3
"""Largest fraction of digits among the letters and digits of a typical cue of speech."""
_MAX_CAPTION_CUES = 2
"""Most cues of a track that may be nothing but dates or telephone numbers, and still be kept."""
_MIN_POSITION_DIGITS = 7
"""Fewest digits that locate a place within a kilometre. A score or a year has fewer."""


def has_position(text: str) -> bool:
    """Returns whether a text has geographic coordinates in an unambiguous spelling."""
    return _POSITION.search(text) is not None


def is_telemetry(cues: list[str]) -> bool:
    """Returns whether the typical text of a subtitle track is a reading, as in a drone's log."""
    votes = [_is_reading(text, len(cues) > _MAX_CAPTION_CUES) for text in cues if text.strip()]
    return 2 * sum(votes) > len(votes) or 2 * sum(votes) == len(votes) > _MAX_CAPTION_CUES


def _is_reading(text: str, is_log: bool) -> bool:
    """Returns whether a cue looks like an instrument's reading. `is_log` marks a long track."""
    if has_position(text):
        return True
    for pattern in _DATE, _TIME:
        if len(pattern.findall(text)) == 1:  # a pair may be a latitude and a longitude
            text = pattern.sub("", text)
    digits = sum(map(str.isdecimal, text))
    is_numeric = digits > _MAX_SPEECH_DIGIT_FRACTION * sum(map(str.isalnum, text))
    has_fraction = re.search(r"(?<![\d.])\d{1,3}[.,]\d{3}", text) is not None  # unlike a date
    is_numeric &= digits >= _MIN_POSITION_DIGITS and (is_log or has_fraction)
    return is_numeric or _has_precise_pair(text)  # long labels dilute the digits


def name_private_tags(tags: Mapping[str, object]) -> Iterator[str]:
    """Yields, for a warning, the kinds of private metadata among the tags of a video or a photo."""
    for name, value in tags.items():
        if str(value).strip(" \0"):  # cameras fill unused fields with blanks
            kinds = [
                kind for kind, names in _PRIVATE_TAGS.items() if re.search(names, name.lower())
            ]
            if not kinds and _is_private(value):
                kinds = ["tags with a position or a serial number"]
            yield from (f"{kind} (for privacy)" for kind in kinds)


def filter_tags(tags: Mapping[str, str]) -> dict[str, str]:
    """Returns those tags of a container, a stream or a chapter that may be copied."""
    return {
        name: value
        for name, value in tags.items()
        if _ALLOWED_TAGS.fullmatch(name) and not _is_private(value)
    }


def filter_exif(exif: Image.Exif) -> Image.Exif:
    """Returns those EXIF tags that may be copied. Damaged tags are left out."""
    allowed = Image.Exif()
    for directory, names in _ALLOWED_EXIF.items():
        values: Mapping[int, Any] = exif.get_ifd(directory) if directory else exif
        for tag in {Base[name].value for name in names.split()} & values.keys():
            with suppress(Exception):  # Pillow reads some values that it cannot write
                if not _is_private(values[tag]):
                    _add_exif_tag(Image.Exif(), directory, tag, values[tag]).tobytes()
                    _add_exif_tag(allowed, directory, tag, values[tag])
    return allowed


def _add_exif_tag(exif: Image.Exif, directory: int | None, tag: int, value: Any) -> Image.Exif:
    # Pillow reads any bytes as Latin-1, but writes only ASCII. It knows the main tags' types.
    if isinstance(value, str) and directory is None:
        value = value.encode("latin-1")
    if directory is None:
        exif[tag] = value
    else:  # TIFF's writer needs the directory both as a tag and from `get_ifd`
        exif[directory] = exif.get_ifd(directory)
        exif[directory][tag] = value
    return exif


def _is_private(value: object) -> bool:
    """Returns whether the value of an allowed tag, such as a title, must not be copied."""
    texts = []
    if isinstance(value, bytes):  # the tags of Windows are UTF-16
        texts = [value.decode("utf-16-le", "replace"), value.decode(errors="replace")]
    elif isinstance(value, str):  # Pillow reads UTF-8 as Latin-1
        texts = [value, value.encode("latin-1", "replace").decode(errors="replace")]
    finders = has_position, _has_precise_pair, _SERIAL_NUMBER.search
    return any(find(text) for find in finders for text in texts)


def _has_precise_pair(text: str) -> bool:
    """Returns whether a text has two precise numbers, unless all are months such as 12.2019."""
    decimals = _DECIMALS.findall(text)
    return len(decimals) > 1 and not all(re.fullmatch(r"(19|20)\d\d", x) for x in decimals)
