"""Finds the videos, photos and directories of frames of a batch, and names their outputs."""

import logging
import re
from collections import Counter, deque
from collections.abc import Collection, Iterator
from contextlib import suppress
from functools import cache
from itertools import pairwise
from pathlib import Path
from statistics import median, median_low

import numpy as np

from vidstyle.config.sections import EncodeSettings
from vidstyle.errors import MediaError, TooLargeError, UsageError
from vidstyle.limits import MAX_NESTING
from vidstyle.media.decoding.video_decoder import is_audio_only, probe_video
from vidstyle.media.encoding.output import output_kind
from vidstyle.media.encoding.video_encoder import CONTAINERS, keeps_alpha, list_containers
from vidstyle.media.images.files import (
    ANIMATED_SUFFIXES,
    OPAQUE_SUFFIXES,
    WRITABLE_SUFFIXES,
    has_alpha_channel,
    is_animated,
    is_from_camera,
    read_image_size,
    read_style,
)
from vidstyle.media.images.headers import READABLE_SUFFIXES
from vidstyle.media.images.sequences import (
    VIDEO_SUFFIXES,
    LiteralPath,
    check_not_stream,
    list_images,
)
from vidstyle.ops.resize import resize
from vidstyle.paths import identify_file
from vidstyle.pipeline.batch.provenance import Provenance
from vidstyle.types import FloatArray

logger = logging.getLogger(__name__)

_SAMPLED_PAIRS = 5
"""Number of pairs of consecutive images that are compared, to tell frames from photos."""
_THUMBNAIL_SIZE_PX = 16, 16
"""Size at which two images are compared."""
_MAX_CALM_CHANGE_GREY_LEVELS = 6
"""Difference between the thumbnails of neighbours, in 8-bit grey levels, that only frames have."""
_MAX_NEIGHBOR_CHANGE_RATIO = 0.75
"""Largest difference between neighbouring frames, as a fraction of that between distant frames.
Separate photos differ from their neighbours as much as from any other."""
_MAX_STEP_JITTER = 0.25
"""Largest deviation of a step between two file numbers, as a fraction of the usual step."""
_BYPRODUCT = re.compile(
    r"""(^|/)(
        \$recycle\.bin | recycler/s-1-[-\d]+ | system\ volume\ information  # Windows
        | network\ trash\ folder | lost\+found  # macOS and Linux, whose other bins are hidden
        | [#@]recycle | [#@~](recently-)?snapshot | @eadir | @__thumb | @transcode  # NAS
        | [^/]+\.(lrv|lrf|thm) | (pro_)?lrv_\d{8}_[\d_]+\.(insv|mp4)  # GoPro, DJI, Insta360
        | thmbnl | sub/[^/]*\d{4}s\d\d\.(mp4|mxf)  # Sony
        | contents/icon/\w{6}\.bmp  # Panasonic
        | [^/]+\.vidstyle
    )$""",
    re.IGNORECASE | re.VERBOSE,
)
"""Matches the relative path of a recycle bin, snapshot, thumbnail, camera's proxy or workspace."""


def list_inputs(
    directory: Path,
    output_directory: Path,
    settings: EncodeSettings,
    format: str | None = None,
    provenance: Provenance | None = None,
) -> dict[Path, Path]:
    """Maps each output path to its input: a video, image or directory of frames below `directory`.

    Args:
        format: the format of all outputs but photos, such as "mov". By default, each input gets a
            format that suits it.
        provenance: the batch's records, if it has some, so that no file is hashed twice.

    Raises:
        UsageError: there are no inputs, two inputs share an output, the directories are nested too
            deeply, `output_directory` is not a separate directory, or `format` is unusable.
    """
    check_not_stream(directory)
    if not directory.is_dir():
        raise UsageError(f"{directory}: not a directory; a batch needs a directory of inputs")
    if (
        identify_file(output_directory) == identify_file(directory)
        or output_kind(output_directory) != "frames"
        or output_directory.is_file()
    ):
        raise UsageError(
            f"{output_directory}: the output of a batch must be a separate directory, "
            "such as stylized/"
        )
    containers = list_containers(settings)
    chosen = None if format is None else _parse_format(format, containers, settings)
    provenance = provenance or Provenance()
    paths = sorted(_walk(directory, output_directory, provenance))
    named = {path: _name_output(path, chosen, containers, settings) for path in paths}
    names = {path: name for path, name in named.items() if name}
    _warn_about_skipped("files that are neither videos nor supported images", named.keys() - names)
    proxies = _find_proxies(names)
    _warn_about_skipped("proxies of other inputs", proxies)
    # An output is named after its input. Hashing all files of a drive would take long.
    stems = Counter(path.name.partition(".")[0] for path in names)
    namesakes = (path for path in names.keys() - proxies if stems[path.name.partition(".")[0]] > 1)
    earlier = {*filter(provenance.is_output, namesakes)}
    if earlier | proxies == names.keys():  # the user has asked for a second pass
        earlier.clear()
    _warn_about_skipped("outputs of earlier batches", earlier)
    for path in proxies | earlier:
        del names[path]
    inputs: dict[Path, Path] = {}
    for source, name in (_replace_suffixes(names, chosen) if chosen else names).items():
        output = LiteralPath(output_directory, source.parent.relative_to(directory), name)
        if output in inputs:
            raise UsageError(
                f"{inputs[output]} and {source} would both be written to {output}; rename one"
            )
        inputs[output] = source
    if not inputs:
        raise UsageError(
            f"{directory}: contains no videos, images or directories of frames; "
            "choose another directory"
        )
    return inputs


def _warn_about_skipped(kind: str, paths: Collection[Path]) -> None:
    """Logs a warning that names the first few paths, and names the others at the level INFO."""
    if names := sorted(map(str, paths)):
        more = f" and {len(names) - 3} more, which --verbose lists" if names[3:] else ""
        logger.warning("skipping the %s: %s%s", kind, ", ".join(names[:3]), more)
        for name in names[3:]:
            logger.info("skipping %s", name)


def _find_proxies(paths: Collection[Path]) -> set[Path]:
    """Returns each `Proxy/NAME` and `NAME_Proxy` whose original lies beside it or one level up."""
    stems = {path.parent / path.stem for path in paths}
    proxies = set()
    for path in paths:
        stem = re.sub("(?i)_proxy$", "", path.stem)
        is_apart = path.parent.name.lower() in ("proxy", "proxies")
        if is_apart or stem != path.stem:
            above = path.parent.parent if is_apart else path.parent
            if {above / stem, above / "VIDEO" / stem} & stems:  # Panasonic's P2 has VIDEO/
                proxies.add(path)
    return proxies


def _replace_suffixes(names: dict[Path, str], suffix: str) -> dict[Path, str]:
    """Shortens each input's output name, such as `a.mp4.mov`, to `a.mov` unless that is taken.

    An editor relinks clips by their stems.
    """
    short = {
        source: source.stem + suffix
        for source, name in names.items()
        if name == source.name + suffix and source.is_file()
    }
    uses = Counter((path.parent, name.casefold()) for path, name in (names | short).items())
    return names | {
        source: name for source, name in short.items() if uses[source.parent, name.casefold()] == 1
    }


def _parse_format(format: str, containers: list[str], settings: EncodeSettings) -> str:
    """Returns the suffix for a format, such as ".mov" for "MOV", if it can hold the codec."""
    suffix = "." + str(format).lower().removeprefix(".")
    usable = [*containers, *ANIMATED_SUFFIXES]
    if suffix in usable:
        return suffix
    if suffix in CONTAINERS:
        problem, usable = f"{suffix[1:]} cannot hold the codec {settings.codec}", containers
    else:
        problem = f"cannot write videos as {format!r}"
    raise UsageError(f"--format: {problem}; choose {', '.join(other[1:] for other in usable)}")


def _walk(root: Path, output_directory: Path, provenance: Provenance) -> Iterator[Path]:
    """Yields the directories of frames in a tree, and all other visible files but byproducts.

    Each directory is visited once: under its own name if it lies in the tree, or else by a link.
    """
    visited = {identify_file(output_directory)}
    waiting = deque([root])
    byproducts: set[Path] = set()
    while waiting:
        directory = waiting.pop()
        if (identity := identify_file(directory)) in visited:
            continue
        visited.add(identity)
        if len(directory.relative_to(root).parts) > MAX_NESTING:
            raise UsageError(
                f"{root}: has over {MAX_NESTING} levels of directories, which is the limit; "
                "choose one of its subdirectories"
            )
        entries = sorted(directory.glob("[!.]*"))
        byproducts.update(
            path for path in entries if _BYPRODUCT.search(path.relative_to(root).as_posix())
        )
        entries = [path for path in entries if path not in byproducts]
        files = {path for path in entries if path.is_file()}
        images = [] if directory == root else list_images(directory)
        # Stylized frames may resemble each other less than their input did.
        if _are_frames(images) or (len(images) > 1 and provenance.is_output(directory)):
            logger.info("%s: taking its images as the frames of one video", directory)
            yield directory
            files -= set(images)
        yield from files
        for path in filter(Path.is_dir, entries):
            (waiting.appendleft if path.is_symlink() else waiting.append)(path)
    _warn_about_skipped("recycle bins, thumbnails, proxies and workspaces", byproducts)


def _are_frames(images: list[Path]) -> bool:
    """Returns whether images are the frames of one video, rather than separate photos.

    Frames are evenly numbered, have one size, name no camera, and resemble their neighbours.
    """
    if len(images) < 2 or not _are_numbered(images):
        return False
    with suppress(MediaError, UsageError):  # the job reports the error when it runs
        if len(set(map(read_image_size, images))) > 1:
            return False
        starts = range(0, len(images) - 1, max(len(images) // _SAMPLED_PAIRS, 1))
        if any(is_from_camera(images[start]) or is_animated(images[start]) for start in starts):
            return False
        read = cache(lambda index: _read_thumbnail(images[index % len(images)]))
        near, far = (
            median(float(np.abs(read(start) - read(start + distance)).mean()) for start in starts)
            for distance in (1, len(images) // 2)
        )
        return bool(near <= max(_MAX_CALM_CHANGE_GREY_LEVELS, _MAX_NEIGHBOR_CHANGE_RATIO * far))
    return True


def _are_numbered(files: list[Path]) -> bool:
    """Returns whether most names differ from the next name only in a number that rises evenly."""
    steps = [
        int(re.sub("[^0-9]", "", later)) - int(re.sub("[^0-9]", "", earlier))
        for earlier, later in pairwise(file.stem.casefold() for file in files)
        if re.sub("[0-9]+", "0", earlier) == re.sub("[0-9]+", "0", later) and earlier != later
    ]
    usual = median_low(steps or [0])
    even_count = sum(abs(step - usual) <= _MAX_STEP_JITTER * usual for step in steps)
    return 2 * even_count > len(files) - 1


def _read_thumbnail(file: Path) -> FloatArray:
    """Returns an image at `_THUMBNAIL_SIZE_PX`, (h, w, 3) in [0, 255]."""
    return resize(read_style(file, 128**2), _THUMBNAIL_SIZE_PX, "area").astype(np.float32)


def _name_output(
    source: Path, chosen: str | None, containers: list[str], settings: EncodeSettings
) -> str | None:
    """Returns the name of an input's output, or None for a file that is no video and no image.

    The name is the input's own, if that format is suitable. Otherwise a suffix is appended, so that
    `a.mp4` and `a.mov` get different outputs.

    Args:
        chosen: the suffix that the user has chosen for all outputs but photos.
        containers: the suffixes of the containers that can hold the codec.
    """
    if source.is_dir():
        return source.name + chosen if chosen else source.name.replace(".", "_")
    suffix = source.suffix.lower()
    if suffix in READABLE_SUFFIXES:
        return _name_image_output(source, chosen, containers)
    if is_audio_only(source):
        return None
    has_alpha = False
    try:
        has_alpha = probe_video(source).has_alpha
    except MediaError as error:  # the job reports the error when it runs
        if suffix not in VIDEO_SUFFIXES and not isinstance(error, TooLargeError):
            return None
    return _add_suffix(source, chosen or _choose_container(suffix, has_alpha, containers, settings))


def _choose_container(
    suffix: str, has_alpha: bool, containers: list[str], settings: EncodeSettings
) -> str:
    """Returns the one of the suffixes in `containers` that best suits a video with this suffix."""
    for other in (suffix, ".mov", ".webm", ".mkv") if has_alpha else ():
        if other in containers and keeps_alpha(Path(f"output{other}"), settings):
            return other
    # By default, .mov selects ProRes, ten times the size of a phone's video.
    preferred = (".mp4", suffix) if suffix == ".mov" else (suffix, ".mp4")
    return next(other for other in (*preferred, ".mov", *containers) if other in containers)


def _name_image_output(file: Path, chosen: str | None, containers: list[str]) -> str:
    """Returns the name of the output of a photo or an animation. See `_name_output`."""
    suffix = file.suffix.lower()
    is_video = has_alpha = False
    with suppress(MediaError, UsageError):  # the job reports the error when it runs
        is_video, has_alpha = is_animated(file), has_alpha_channel(file)
    if is_video and chosen:
        return _add_suffix(file, chosen)
    if is_video and suffix == ".png":
        return f"{file.stem}.apng"
    if suffix in WRITABLE_SUFFIXES and not (has_alpha and suffix in OPAQUE_SUFFIXES):
        return file.name
    if is_video:
        return file.name + (".webp" if has_alpha else containers[0])
    return f"{file.name}.png"


def _add_suffix(file: Path, suffix: str) -> str:
    """Returns a file's name, with a lower-case suffix appended unless the file has it already."""
    return file.name if file.suffix.lower() == suffix else file.name + suffix
