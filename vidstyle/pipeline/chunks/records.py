"""The records of encoded chunks, and the division of a job's frames into chunks.

A record is a JSON file with all that decides a chunk's content, and with the SHA-256 digest of each
of the chunk's files. The names in a record are untrusted: they are compared with the names that the
job expects, and never opened.
"""

import json
import re
import zlib
from bisect import bisect_right
from collections.abc import Container, Sequence
from itertools import pairwise, takewhile
from pathlib import Path
from typing import NamedTuple

from vidstyle.config.recorded import list_recorded
from vidstyle.media.decoding.source import Source
from vidstyle.media.encoding.output import output_kind
from vidstyle.media.encoding.video_encoder import allows_reordering
from vidstyle.media.images.sequences import name_output_frames
from vidstyle.paths import delete_file
from vidstyle.pipeline.job.preparation import PreparedJob
from vidstyle.pipeline.workspace.disk import list_names, read_file, translate_disk_errors
from vidstyle.pipeline.workspace.layout import Layout, StoredShot, make_key

CHUNK_FRAMES = 250
"""Most frames of a shot that are encoded at a time, as one chunk.

x264 inserts a keyframe this often anyway, and at every cut, so these chunks do not enlarge the
output. Longer chunks would need more temporary space: 250 frames of 1080p take 1.6 GB.
"""
_PIECES_NAME = "shots"
"""Name under which a record holds the key, the first position and the length of each piece of a
shot in the chunk."""


class ChunkRecord(NamedTuple):
    """The settings and file digests of an encoded chunk, as stored in the chunk's JSON file."""

    settings: dict[str, str]
    """All that decides the chunk's content, from `describe_chunk`."""
    digests: dict[str, str]
    """The SHA-256 digest of each of the chunk's files, by file name."""

    def list_pieces(self) -> list[tuple[str, range]]:
        """Returns the key of each shot in the chunk, and the positions of its frames there."""
        pieces = re.findall(r"(\w+):(\d{1,7})\+(\d{1,7})", str(self.settings.get(_PIECES_NAME)))
        return [(key, range(int(first), int(first) + int(count))) for key, first, count in pieces]

    def to_json(self) -> str:
        """Returns the record as JSON text, with a checksum that reveals damage to the text."""
        checksum = zlib.crc32(json.dumps(self).encode())
        return json.dumps({**self._asdict(), "checksum": checksum}, indent=2)


def read_record(file: Path) -> ChunkRecord | None:
    """Returns the record in a chunk's JSON file, or None if the file is damaged or missing."""
    try:
        text = read_file(file).decode()
        fields = json.loads(text)
        record = ChunkRecord(dict(fields["settings"]), dict(fields["digests"]))
    except ValueError, TypeError, KeyError, RecursionError:
        return None
    return record if record.to_json() == text else None


def read_records(directory: Path, pattern: str = ".*") -> dict[str, ChunkRecord]:
    """Returns the intact records in a directory whose stems match a pattern, by sorted stem."""
    stems = sorted(
        name[:-5] for name in list_names(directory) if re.fullmatch(rf"{pattern}\.json", name)
    )
    records = {stem: read_record(directory / f"{stem}.json") for stem in stems}
    return {stem: record for stem, record in records.items() if record}


def discard_chunks(directory: Path, keys: Container[str]) -> None:
    """Deletes the records of the chunks that hold frames of the shots with these keys."""
    for name, record in read_records(directory).items():
        if any(key in keys for key, _ in record.list_pieces()):
            with translate_disk_errors(directory):
                delete_file(directory / f"{name}.json")


def describe_encoding(job: PreparedJob, source: Source) -> dict[str, str]:
    """Returns what decides the content of all chunks besides their shots, by name.

    Args:
        source: the job's input, at the size and the bit depth of the output.
    """
    info, kind = source.info, output_kind(job.output)
    suffixes: Sequence[str] = [job.output.suffix.lower()]
    if kind == "frames":
        names = name_output_frames(job.output, source.names, info)
        suffixes = [Path(name).suffix for name in names]
    values = {
        "the output format": kind + (suffixes[0] if len({*suffixes}) == 1 else make_key(suffixes)),
        "the output size": f"{info.width}x{info.height}x{info.bytes_per_channel}",
        "alpha": str(source.has_transparency()),
    }
    if job.render_format.is_enlarged and job.paintings:  # see `FrameFinisher.is_painted`
        values["--keyframes"] = "True"
    if kind == "video":
        values["the frame rate"] = f"{info.rate} {allows_reordering(info)}"
        values |= list_recorded(job.settings, "encoding")
    elif kind == "image":  # an animation has its own times, and a photo its metadata
        metadata = job.stamps.find_digest(job.source) if info.kind == "image" else ""
        times = [time - info.start for time in source.times]
        values["the metadata"] = make_key([metadata, times, info.duration])
    return values


def find_shots(shots: Sequence[StoredShot], frames: range) -> list[tuple[StoredShot, range]]:
    """Returns each shot that has some of these frames, with the indices of those frames."""
    first = bisect_right(shots, frames.start, key=lambda shot: shot.first) - 1
    overlapping = takewhile(lambda shot: shot.first < frames.stop, shots[first:])
    return [
        (shot, range(max(shot.first, frames.start), min(shot.frames.stop, frames.stop)))
        for shot in overlapping
    ]


def describe_chunk(layout: Layout, chunk: range) -> dict[str, str]:
    """Returns all that decides the content of the chunk with these frames, but not its place."""
    pieces = find_shots(layout.shots, chunk)
    positions = (f"{shot.key}:{part.start - shot.first}+{len(part)}" for shot, part in pieces)
    finishing = json.dumps([shot.finishing for shot, _ in pieces], sort_keys=True)
    return {**layout.encoding, _PIECES_NAME: " ".join(positions), "finishing": finishing}


def name_chunk(layout: Layout, chunk: range) -> str:
    """Returns the name of a new chunk's files."""
    return f"{chunk[0]:07}-{chunk[-1]:07}-{make_key(describe_chunk(layout, chunk))[:8]}"


def divide_into_chunks(
    layout: Layout, directory: Path, is_single: bool
) -> list[tuple[int, int, str]]:
    """Returns `Layout.chunks`: the encoded chunks in `directory` that fit, and new ones between.

    A new chunk ends at a cut, and so stays valid wherever its shot moves.

    Args:
        is_single: whether all frames form one chunk, as in an image or an animation.
    """
    shots = {shot.key: shot for shot in layout.shots}
    total = layout.shots[-1].frames.stop
    reused: dict[range, str] = {}
    covered: set[int] = set()
    for name, record in read_records(directory, "[0-9]{7}-[0-9]{7}-[0-9a-f]{8}").items():
        pieces = record.list_pieces()
        if not (pieces and pieces[0][0] in shots):
            continue
        first = shots[pieces[0][0]].first + pieces[0][1].start
        chunk = range(first, min(first + sum(len(part) for _, part in pieces), total))
        fits = chunk and (len(chunk) == total or not is_single) and covered.isdisjoint(chunk)
        if fits and record.settings == describe_chunk(layout, chunk):
            reused[chunk] = name
            covered.update(chunk)
    starts = {0} if is_single else {i for shot in layout.shots for i in shot.frames[::CHUNK_FRAMES]}
    bounds = (starts - covered).union(*({chunk.start, chunk.stop} for chunk in reused), {total})
    chunks = [range(*pair) for pair in pairwise(sorted(bounds))]
    return [
        (chunk.start, chunk.stop, reused.get(chunk) or name_chunk(layout, chunk))
        for chunk in chunks
    ]
