"""Copying of tags, chapters, the timecode and the reel's name from a source video to the output."""

import re
from collections.abc import Iterator, Sequence
from fractions import Fraction
from pathlib import Path
from typing import Any

from av.container import InputContainer, OutputContainer
from av.stream import Stream

from vidstyle.media.decoding.video_decoder import index_video, start_time
from vidstyle.media.privacy import filter_tags, name_private_tags
from vidstyle.media.tracks.timecode import shift_timecode
from vidstyle.types import MediaInfo

_STANDARD_MP4_TAGS = {"title", "artist", "album", "date", "genre", "creation_time", "copyright"}
"""Names of the tags for which both MP4 and MOV have a standard field."""
_MP4_FORMATS = "mp4", "mov"
"""FFmpeg's names of the container formats that store a timecode in a track of its own."""
_MAX_TIMECODE_TRACK_FPS = 255
"""Highest frame rate that the timecode track of MP4 and MOV can store, in frames per second."""
_MEDIA_HEADER = re.compile(rb"\0\0\0(?:\x20mdhd\0{4}.{16}|\x2cmdhd\x01\0{3}.{28})(..)", re.DOTALL)
"""Pattern of a track's `mdhd` box in a MOV, of either version, up to the code of its language."""
_UNSPECIFIED_LANGUAGE = b"\x7f\xff"


def complete_mov_languages(file: Path, languages: Sequence[str | None]) -> None:
    """Writes the ISO 639 codes into a finished MOV's tracks that FFmpeg has left without language.

    FFmpeg writes only the languages that the classic Mac OS has numbered, in one spelling each.
    """
    with file.open("r+b") as movie:
        movie.seek(start := int.from_bytes(movie.read(4)))  # the index follows the first box
        index = movie.read(int.from_bytes(movie.read(4)))
        for language, header in zip(languages, _MEDIA_HEADER.finditer(index), strict=False):
            code = re.fullmatch("(?!und)[a-z]{3}", language or "")
            if code and header[1] == _UNSPECIFIED_LANGUAGE:
                first, second, third = (ord(letter) % 32 for letter in code[0])
                movie.seek(start + 4 + header.start(1))
                movie.write((first << 10 | second << 5 | third).to_bytes(2))


def lost_metadata(source: InputContainer, container: str | None, info: MediaInfo) -> Iterator[str]:
    """Yields, for a warning, the names of the metadata that a video or an image output loses.

    Args:
        container: FFmpeg's name of the output format, or None for images.
    """
    if not container and _chapters(source, info):
        yield "chapters"
    if _find_tags(source, "timecode") and not (container and _timecode(source, container, info)):
        yield "the timecode"
    if container:
        for part in source, *source.streams:
            yield from name_private_tags(part.metadata)
        for chapter in source.chapters():
            yield from name_private_tags(chapter["metadata"])
        headers = (getattr(s.codec_context, "extradata", None) for s in source.streams.subtitles)
        if any(re.search(rb"\n(;|Comment:|NOTE)", header or b"") for header in headers):
            yield "comments (for privacy)"


def copy_metadata(
    source: InputContainer, video: Stream, output: OutputContainer, info: MediaInfo
) -> None:
    """Copies the chapters, and the tags of the container and of the video stream."""
    chapters = _chapters(source, info)
    is_mp4 = output.format.name in _MP4_FORMATS
    if chapters and is_mp4:
        chapters = _close_gaps(chapters, round(1000 * info.file_duration))
    output.set_chapters(chapters)
    output.metadata.update(filter_tags(source.metadata))
    tags = output.streams.video[0].metadata
    tags.update(filter_tags(video.metadata))
    if timecode := _timecode(source, output.format.name, info):
        tags["timecode"] = timecode
    for name in _find_tags(source, "reel_name")[:1]:
        # FFmpeg moves the stream's tag into the timecode track of a MOV, where editors look for it.
        # Without such a track, MOV and MP4 can store the name only as a tag of the container.
        is_in_stream = not is_mp4 or (timecode and output.format.name == "mov")
        (tags if is_in_stream else output.metadata).update(filter_tags({"reel_name": name}))
    if is_mp4 and not {name.lower() for name in output.metadata} <= _STANDARD_MP4_TAGS:
        # Stores any tag, such as the camera model, but in a form that fewer players show.
        options = output.container_options
        options["movflags"] = options.get("movflags", "") + "+use_metadata_tags"


def _chapters(source: InputContainer, info: MediaInfo) -> list[Any]:
    """Returns the chapters, clipped to the selected range and shifted to begin at 0."""
    offset = info.file_start + start_time(source)
    chapters: list[Any] = []
    for chapter in source.chapters():
        time_base = chapter["time_base"] or Fraction(0)
        start = round(1000 * max(chapter["start"] * time_base - offset, Fraction(0)))
        end = round(1000 * min(chapter["end"] * time_base - offset, info.file_duration))
        if start < end or (start == end > 0 and chapter["start"] == chapter["end"]):  # a marker
            timing = {"start": start, "end": end, "time_base": Fraction(1, 1000)}
            tags = filter_tags(chapter["metadata"])
            chapters.append({**timing, "id": len(chapters) + 1, "metadata": tags})
    return chapters


def _close_gaps(chapters: list[Any], duration_ms: int) -> list[Any]:
    """Makes chapters contiguous from time 0, since MP4 stores only the duration of each chapter."""
    if chapters[0]["start"]:
        chapters = [{**chapters[0], "id": 0, "start": 0, "metadata": {"title": ""}}, *chapters]
    ends = [chapter["start"] for chapter in chapters[1:]] + [duration_ms]
    return [{**chapter, "end": end} for chapter, end in zip(chapters, ends, strict=True)]


def _find_tags(source: InputContainer, name: str) -> list[str]:
    """Returns the values of the tag with a lower-case name, in the container and in all streams."""
    return [
        value
        for part in (source, *source.streams)
        for key, value in part.metadata.items()
        if key.lower() == name and value
    ]


def _timecode(source: InputContainer, container: str, info: MediaInfo) -> str | None:
    """Returns the SMPTE timecode of the first selected frame, for an output in a container format.

    Returns None if the source has no valid timecode, or if the output's frame rate is another or
    is too high for the format.
    """
    index = index_video(info.path)
    is_too_fast = container in _MP4_FORMATS and round(info.rate) > _MAX_TIMECODE_TRACK_FPS
    if info.rate != index.rate or is_too_fast:
        return None
    seconds = info.start - index.times[0]
    shifted = (shift_timecode(text, seconds, info.rate) for text in _find_tags(source, "timecode"))
    return next(filter(None, shifted), None)
