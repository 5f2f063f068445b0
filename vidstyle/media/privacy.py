"""Decides which of an input's metadata may reach an output: no position, and no serial number.

Tags and EXIF are copied by lists of what is allowed, since every maker has its own private names.
"""

import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from PIL import Image
from PIL.ExifTags import IFD, Base

_ALLOWED_TAGS = re.compile(
    r"""(com\.(apple\.(quicktime|proapps)|android)\.)?(
    (sort_)?(title|name|artists?|album|album_artist|composer|show)|displayname|subtitle|summary
    |comments?|description|synopsis|information|keywords|genre|grouping|lyrics|rating|compilation
    |track|disc|part_number|episode_(id|sort)|season_number|network|media_type|service_name
    |authors?|creator|director|producer|performer|publisher|writer|(written|encoded|edited)_by
    |copyright|rights|licen[cs]e|terms_of_use
    |date|year|creation_?(time|date)|date_(recorded|released|written)|modification_date
    |make|model(name)?|manufacturer|company_name|product_name|camera(name|\.lens_model)|software
    |reel(_name)?|scene|shot|take|project_name|language|handler_name|filename|mimetype
    )(-\w+)?""",
    re.IGNORECASE | re.VERBOSE,
)
"""Pattern of the names of the tags that are copied from a video. A language can follow a name."""
_LOCATION_TAG = re.compile("location|gps|xyz|latitude|longitude|coordinates", re.IGNORECASE)
"""Pattern of the names of tags that say where a video was recorded, for a warning."""
_ALLOWED_EXIF = {
    None: """ImageDescription DocumentName XPTitle XPSubject XPComment XPKeywords Rating DateTime
        Artist XPAuthor Copyright Make Model Software XResolution YResolution ResolutionUnit""",
    IFD.Exif: """ExifVersion DateTimeOriginal DateTimeDigitized OffsetTime OffsetTimeOriginal
        OffsetTimeDigitized SubsecTime SubsecTimeOriginal SubsecTimeDigitized LensMake LensModel
        LensSpecification FocalLength FocalLengthIn35mmFilm FNumber ApertureValue ExposureTime
        ShutterSpeedValue ExposureProgram ExposureBiasValue ISOSpeedRatings MeteringMode Flash
        WhiteBalance""",
}
"""EXIF directory, with None for the main one → the names of the tags that are copied."""
_POSITION = re.compile(
    r"""
    (?i:(?<![a-z])(gps|gnss|geo:|(gps)?(lat(itude)?|lo?ng?t?itude|lon|lng))(?![a-z])[\W_nsew]{0,8})
        (\d{1,3}[.,]\d{2}|\d{7})  # GPS (1.23, [latitude: 54.32
    |\d[\d\s.,:°º'′’"″dms]{2,20}[NS]\W{0,3}\d[\d\s.,:°º'′’"″dms]{2,20}[EW]\b  # 54.32 N, 1.23 E
    |\b[NS]\W{0,2}\d+\W{1,2}\d[\d\s.,;:'′’"″]{1,20}[EW]\W{0,2}\d+\W{1,2}\d  # N54°19.26 E1°14.07
    |(?<!\d)\d{1,3}\s*([°º]|deg)\s*\d{1,2}([.,]\d+)?\s*['′’]  # 54°19'
    |[+-]\d\d(\d\d){0,2}(\.\d+[+-]\d{3}|[+-]\d{3,7}/(?!\d))  # ISO 6709: +54.32+001.23/
    |(?<![\d.])(?<!\d:)\d{1,3}(  # a pair of numbers that are too precise for a price or a time:
        \.\d{3}(?<!00)[,;]\s*[−+-]?\d{1,3}\.\d{3}(?<!00)  # 54.321,1.234
        |\.\d{4,}+[\s,;/−+-]{1,4}\d{1,3}\.\d{4}  # 54.3210 1.2345
        |[.,]\d{5,}+.{1,40}?(?<!\d)(?<!\d:)\d{1,3}[.,]\d{5}  # with labels in any language
    )""",
    re.VERBOSE | re.DOTALL,
)
"""Pattern of geographic coordinates in a text."""
_SERIAL_NUMBER = re.compile(
    r"""(?!serial[\s(]+(19|20)\d\d(?![\w/-]))  # a title with its year
    (serial[ _]?(number|no)?|\bs/?n\b)\W{0,3}[a-z]*\d\w{3}""",
    re.IGNORECASE | re.VERBOSE,
)
"""Pattern of a labelled serial number in a text."""


def has_position(text: str) -> bool:
    """Returns whether a text has geographic coordinates, as the subtitles of a drone do."""
    return _POSITION.search(text) is not None


def has_location(tags: Mapping[str, str]) -> bool:
    """Returns whether any of a video's tags says where the video was recorded."""
    return any(_LOCATION_TAG.search(name) or has_position(value) for name, value in tags.items())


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
    """Returns whether the value of an allowed tag, such as a comment, must stay behind."""
    if isinstance(value, bytes):  # the tags of Windows are UTF-16
        value = value.decode("utf-16-le", "replace")
    return isinstance(value, str) and bool(has_position(value) or _SERIAL_NUMBER.search(value))
