"""Validates and writes all kinds of output: videos, images, animations and image sequences.

An output is written in two steps. `write_chunk` encodes a chunk, which is a run of consecutive
frames, into temporary files, and `join_chunks` turns the files of all chunks into the output. A
file therefore appears at its path only when the file is complete.
"""

import errno
import logging
import os
import shutil
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from fractions import Fraction
from pathlib import Path
from tempfile import TemporaryDirectory

import av
import numpy as np

from vidstyle.config.sections import EncodeSettings
from vidstyle.errors import MediaError, UsageError
from vidstyle.limits import MAX_IMAGE_SIDES_PX, MAX_SIDE_PX, MAX_VIDEO_SIDE_PX, describe_excess
from vidstyle.media.color_spaces import count_bits
from vidstyle.media.decoding.video_decoder import lost_in_decoding, open_video
from vidstyle.media.diagnostics import capture_ffmpeg_log
from vidstyle.media.encoding.animation import write_animation
from vidstyle.media.encoding.video_encoder import (
    CONTAINERS,
    choose_encoder,
    container_format,
    encode_video_chunk,
    has_container,
    join_video_chunks,
)
from vidstyle.media.images.exr import import_openexr, is_exr
from vidstyle.media.images.files import (
    ANIMATED_SUFFIXES,
    DEEP_SUFFIXES,
    WRITABLE_SUFFIXES,
    read_metadata,
    stack_alpha,
    write_image,
)
from vidstyle.media.images.sequences import (
    LiteralPath,
    check_not_stream,
    check_sequence_output,
    existing_frames,
    is_sequence,
    warn_about_stale_frames,
)
from vidstyle.media.tracks.copying import lost_tracks, warn_about_transcoding
from vidstyle.paths import (
    PathLike,
    atomic_write,
    delete_spent_file,
    expand_path,
    flush_to_disk,
    identify_file,
    name_temporary_file,
    retry_while_open,
    to_path,
)
from vidstyle.types import BitDepth, Frame, MediaInfo, MediaKind, Size

logger = logging.getLogger(__name__)


def output_path(name: PathLike, is_photo: bool = False) -> Path:
    """Converts the name of an output to a path.

    A trailing slash selects a directory, but `Path` drops the slash. If the name would then be
    taken for a file, as `out_0.01/` would, the directory is created.

    Args:
        is_photo: whether the output is a single image, whose name is then never a pattern.

    Raises:
        UsageError: the name is a pipe, a device or a URL, or the directory cannot be created.
    """
    path = to_path(name)
    check_not_stream(path)
    has_slash = expand_path(name).endswith(("/", os.sep))
    if is_sequence(path) and (is_photo or has_slash):
        path = LiteralPath(path)
    if path.suffix and has_slash:
        try:
            path.mkdir(parents=True, exist_ok=True)
        except OSError as error:
            raise UsageError(
                f"cannot create the directory {path}: {error.strerror}; choose another path"
            ) from None
    # The frames of a pattern without a suffix are PNG files, which the checks must know.
    return path.with_suffix(".png") if is_sequence(path) and not path.suffix else path


def output_kind(path: Path) -> MediaKind:
    """Returns the kind of output that a path selects: "video", "image" or "frames".

    A path without a suffix, an existing directory or a pattern such as `%04d` means "frames".

    Raises:
        UsageError: the suffix is not supported, or the path is a pipe, a device or a URL.
    """
    check_not_stream(path)
    suffix = path.suffix.lower()
    if not suffix or path.is_dir() or (suffix in WRITABLE_SUFFIXES and is_sequence(path)):
        return "frames"
    if suffix in WRITABLE_SUFFIXES:
        return "image"
    if suffix in CONTAINERS:
        return "video"
    raise UsageError(
        f"{path}: cannot write {suffix} files; choose {' '.join(CONTAINERS)} for a video,"
        f" {' '.join(WRITABLE_SUFFIXES)} for an image, or a trailing / for a directory of frames"
    )


def find_bit_depth(output: Path, settings: EncodeSettings) -> BitDepth:
    """Returns 8 if the format of an output has at most 8 bits per channel, and otherwise 16.

    Raises:
        UsageError: the suffix, the codec or the pixel format is unknown.
    """
    kind = output_kind(output)
    if kind == "frames" and not is_sequence(output):  # PNG, or the format of the input's frames
        return 16
    if kind != "video":
        return 16 if output.suffix.lower() in DEEP_SUFFIXES else 8
    try:
        *_, pix_fmt = choose_encoder(output, settings)
        return 16 if count_bits(av.VideoFormat(pix_fmt)) > 8 else 8
    except ValueError as error:
        raise UsageError(f"cannot encode {output}: {error}; change --codec or --pix-fmt") from None


def check_output_size(path: Path, size: Size, source: Path) -> None:
    """Raises UsageError if the format of an output cannot hold frames of this (height, width).

    Args:
        source: the input, whose images give their formats to a directory of frames.
    """
    kind = output_kind(path)
    is_directory = kind == "frames" and not is_sequence(path)
    files = (existing_frames(source) or [source]) if is_directory else [path]
    for suffix in {file.suffix.lower() for file in files}:
        image_side = MAX_IMAGE_SIDES_PX.get(suffix, MAX_SIDE_PX)
        max_side = MAX_VIDEO_SIDE_PX if kind == "video" else image_side
        if excess := describe_excess(size, max_side=max_side):
            raise UsageError(
                f"{path} would have {excess} for {suffix}; lower --size, or choose another format"
            )


def check_output(path: Path, settings: EncodeSettings, overwrite: bool, info: MediaInfo) -> None:
    """Checks that the frames of the source that `info` describes can be written to `path`.

    Logs a warning that names the parts of the source, such as audio, that the output will lack.

    Raises:
        UsageError: the output exists and `overwrite` is false, the output's directory is not
            writable, the format is unsupported or cannot hold all frames, or the encoder rejects
            the settings.
    """
    kind = output_kind(path)
    check_parent_writable(path)
    if is_exr(path):
        import_openexr()
    if kind == "frames":
        check_sequence_output(path, overwrite)
        if info.has_variable_rate:
            logger.warning(
                "%s: images cannot keep the variable frame rate of %s; to stay in sync, set --fps",
                path,
                info.path,
            )
    else:
        check_file(path, overwrite)
    if kind == "video":
        _check_video(path, settings, info)
    elif kind == "image" and info.frames > 1 and path.suffix.lower() not in ANIMATED_SUFFIXES:
        raise UsageError(
            f"{path}: this format holds only one frame, but {info.path} has {info.frames};"
            " choose a video format, .gif or .webp"
        )
    if has_container(info):
        _warn_about_losses(path, info)


def _warn_about_losses(path: Path, info: MediaInfo) -> None:
    """Logs a warning that lists the parts of the source video that the output `path` will lack."""
    container = container_format(path) if output_kind(path) == "video" else None
    with open_video(info.path) as (source, video):
        lost = {*lost_tracks(source, video, container, info), *lost_in_decoding(source, video)}
        if container:
            warn_about_transcoding(source, container, info)
    if lost:
        kinds = ", ".join(sorted(lost))
        logger.warning("%s will lack these parts of %s: %s", path, info.path, kinds)


def check_parent_writable(path: Path) -> None:
    """Raises UsageError unless the nearest existing ancestor of `path` is a writable directory."""
    check_not_stream(path)
    directory = next(filter(Path.exists, path.parents), path.parent)  # a drive can be missing
    if not (directory.is_dir() and os.access(directory, os.W_OK)):
        raise UsageError(
            f"cannot write to {path}: {directory} is not a writable directory; choose another path"
        )


def check_file(path: Path, overwrite: bool) -> None:
    """Raises UsageError if a file or even a dangling link exists, and `overwrite` is false."""
    if os.path.lexists(path) and not overwrite:
        raise UsageError(
            f"{path} already exists; pass --overwrite to replace it, or choose another name"
        )


def check_no_overlap(outputs: Iterable[Path], inputs: Iterable[Path]) -> None:
    """Raises UsageError if an output is an input or another output, even under another name.

    The temporary file of an output must not be an input either.

    Args:
        outputs: every path that the job writes or deletes, such as the result of `written_paths`.
        inputs: the files, directories of frames and numbered sequences that the job reads.
    """
    read = {*map(identify_file, _add_frames(inputs))}
    written = set()
    for output in outputs:
        if identify_file(output) in read:
            raise UsageError(f"{output} is also an input of this job; choose another name")
        target = Path(os.path.realpath(output))
        if target in written:
            raise UsageError(f"{output} is also the output; choose another name")
        written.add(target)
        # An output that is a link is either replaced or written through.
        for temporary in _add_frames(map(name_temporary_file, [output, target])):
            if identify_file(temporary) in read:
                raise UsageError(
                    f"{temporary} is an input of this job, but also the temporary file of "
                    f"{output}; rename the input, or choose another output"
                )


def _add_frames(paths: Iterable[Path]) -> list[Path]:
    """Returns the paths, and the frames of each path that is a directory or a numbered sequence."""
    return [file for path in paths for file in (path, *existing_frames(path))]


def _check_video(path: Path, settings: EncodeSettings, info: MediaInfo) -> None:
    """Test-encodes a black frame with the source's tracks. Raises UsageError if FFmpeg fails.

    The test reveals unusable encoder settings before any frame is stylized.
    """
    one_frame = replace(info, frames=1, duration=1 / info.rate)
    black = Frame(0, info.start, np.zeros((*info.size, 3), np.uint8))
    scratch = TemporaryDirectory(ignore_cleanup_errors=True)  # after an error, PyAV holds the file
    try:
        with capture_ffmpeg_log(av.logging.ERROR) as log, scratch as directory:
            chunk = Path(directory, "chunk")
            encode_video_chunk(chunk, path, [black], one_frame, settings)
            join_video_chunks(Path(os.devnull), path, [chunk], [info.start], info)
    except (av.FFmpegError, ValueError) as error:
        reason = " ".join(word for *_, message in log[:2] for word in message.split())
        raise UsageError(
            f"cannot encode {path}: {reason.rstrip('.') or error}; "
            "change --codec, --codec-profile, --pix-fmt, --crf, --size or the extension"
        ) from None


# Writing --------------------------------------------------------------------------------------


def write_chunk(
    files: Sequence[Path],
    output: Path,
    read_frames: Callable[[], Iterable[Frame]],
    times: Sequence[Fraction],
    info: MediaInfo,
    settings: EncodeSettings,
) -> None:
    """Encodes consecutive frames in the format of `output`, which must have passed `check_output`.

    An image or an animation cannot be joined from parts, so all frames must be in one chunk.

    Args:
        files: the files to write: one per frame for an image sequence, and otherwise just one.
        read_frames: a function that returns the chunk's frames, at the size given in `info`. Only
            a GIF calls the function twice.
        times: the presentation time of each frame of the whole source, in seconds.
        info: the properties of the whole source.
    """
    kind = output_kind(output)
    if kind == "video":
        with atomic_write(files[0], av.FFmpegError) as temporary:
            encode_video_chunk(temporary, output, read_frames(), info, settings)
    elif kind == "image" and info.frames > 1:
        write_animation(files[0], read_frames, times, info)
    else:
        metadata = read_metadata(info.path) if kind == info.kind == "image" else {}
        for file, frame in zip(files, read_frames(), strict=True):
            write_image(file, stack_alpha(frame), **metadata)


def join_chunks(
    output: Path,
    files: Sequence[Path],
    times: Sequence[Fraction],
    info: MediaInfo,
    check_source: Callable[[], None] = lambda: None,
    names: Sequence[str] = (),
    overwrite: bool = True,
) -> None:
    """Turns the files of all chunks into the output, and flushes the output to disk.

    The packets of a video are copied. Images are moved, so they never need their space twice.
    Images that an interrupted call has already moved are skipped.

    Args:
        files: the files that `write_chunk` has written, in the order of the chunks.
        times: the presentation time of each frame in the source, in seconds.
        info: the properties of the source, whose audio, subtitles and metadata a video output gets.
        check_source: a function that raises an error if the source has changed. The function runs
            after the audio is copied, and before a video gets its final name.
        names: the names of the frames in an image sequence. By default, the names of `files`.
        overwrite: whether to replace existing files.
    """
    targets = [final_path(output, name) for name in names or [file.name for file in files]]

    def check_vacant(paths: Iterable[Path]) -> None:
        if not overwrite and (taken := next(filter(os.path.lexists, paths), None)):
            advice = "move it away, or add --overwrite"
            raise FileExistsError(errno.EEXIST, f"{taken.name} has appeared meanwhile; {advice}")

    try:
        if output_kind(output) == "video":
            with atomic_write(targets[0], av.FFmpegError) as temporary:
                join_video_chunks(temporary, output, files, times, info)
                flush_to_disk(temporary)
                check_source()
                check_vacant(targets[:1])
        else:
            moves = {to: file for file, to in zip(files, targets, strict=True) if file.exists()}
            check_vacant(moves)
            for target, file in moves.items():
                _move_file(file, target)
        flush_to_disk(targets[0].parent)
    except (OSError, MediaError) as error:
        cause = error.__cause__ or error
        raise MediaError(
            f"cannot write to {output}: {getattr(cause, 'strerror', None) or cause}; "
            "the frames are kept, so then run the same command again, without --fresh"
        ) from cause
    if output_kind(output) == "frames":
        warn_about_stale_frames(output, targets)


def final_path(output: Path, name: str) -> Path:
    """Returns the path at which `join_chunks` puts the contents of the chunk file called `name`.

    For an image sequence, the path is `name` in the sequence's directory. For a video or an image,
    the path is `output` with symbolic links resolved.
    """
    if output_kind(output) != "frames":
        return Path(os.path.realpath(output))  # write through symbolic links
    return (output.parent if is_sequence(output) else output) / name


def _move_file(file: Path, target: Path) -> None:
    """Moves a file, also to another disk. After a crash, at least one complete copy exists."""
    target.parent.mkdir(parents=True, exist_ok=True)
    try:
        retry_while_open(file.replace, target)
    except OSError as error:
        if error.errno != errno.EXDEV:
            raise
        with atomic_write(target) as temporary:
            shutil.copyfile(file, temporary)
            flush_to_disk(temporary)
        delete_spent_file(file)
