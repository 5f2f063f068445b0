"""Copying of tags, chapters and the timecode from a source video to the output."""

from __future__ import annotations

from collections.abc import Iterator
from fractions import Fraction
from typing import Any

from av.container import InputContainer, OutputContainer
from av.stream import Stream

from vidstyle.media.decode import index_video, start_time
from vidstyle.media.privacy import filter_tags, has_location
from vidstyle.types import MediaInfo

_STANDARD_MP4_TAGS = {
    "title",
    "artist",
    "album",
    "comment",
    "date",
    "genre",
    "creation_time",
    "copyright",
    "description",
}
"""Names of the tags for which both MP4 and MOV have a standard field."""


def lost_metadata(source: InputContainer, is_video: bool, info: MediaInfo) -> Iterator[str]:
    """Yields, for a warning, the names of the metadata that a video or an image output loses."""
    if not is_video and _chapters(source, info):
        yield "chapters"
    if _timecode(source) and not (is_video and _has_same_clock(info)):
        yield "the timecode"
    if is_video and any(has_location(part.metadata) for part in (source, *source.streams)):
        yield "the location (for privacy)"


def copy_metadata(
    source: InputContainer, video: Stream, output: OutputContainer, info: MediaInfo
) -> None:
    """Copies the chapters, and the tags of the container and of the video stream."""
    chapters = _chapters(source, info)
    is_mp4 = output.format.name in ("mp4", "mov")
    if chapters and is_mp4:
        chapters = _close_gaps(chapters, round(1000 * info.file_duration))
    output.set_chapters(chapters)
    output.metadata.update(filter_tags(source.metadata))
    if is_mp4 and not {name.lower() for name in output.metadata} <= _STANDARD_MP4_TAGS:
        # Stores any tag, such as the camera model, but in a form that fewer players show.
        options = output.container_options
        options["movflags"] = options.get("movflags", "") + "+use_metadata_tags"
    tags = output.streams.video[0].metadata
    tags.update(filter_tags(video.metadata))
    if (timecode := _timecode(source)) and _has_same_clock(info):
        tags["timecode"] = timecode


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


def _timecode(source: InputContainer) -> str | None:
    """Returns the SMPTE timecode of the source's first frame, or None if there is no timecode."""
    for tags in (source.metadata, *(stream.metadata for stream in source.streams)):
        if timecode := tags.get("timecode") or tags.get("TIMECODE"):
            return timecode
    return None


def _has_same_clock(info: MediaInfo) -> bool:
    """Returns whether the output has the first frame and the frame rate of the source."""
    index = index_video(info.path)
    return info.start == index.times[0] and info.rate == index.rate
