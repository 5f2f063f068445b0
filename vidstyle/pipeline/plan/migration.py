"""Converts the workspaces of earlier releases before a job is planned.

Format 2 has its cuts only in its scans, and some of its shots have other keys than today: their
letterbox was found differently, or 1.8.0 has hashed unrounded times, or only the start of a model.
Such a shot is renamed by the first job that shows it.

Format 1 describes a whole job, not its shots. The conversion rebuilds that job from `job.json`, and
renames its files by shot. The job that is running then reuses them like any others.
Checkpoints are not converted, so an unfinished shot goes on from its last frame.

An interrupted conversion can be repeated.
"""

import ast
import hashlib
import json
import logging
import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, suppress
from dataclasses import replace
from fractions import Fraction
from functools import cache, partial
from itertools import islice, product
from pathlib import Path
from typing import Any, Self

from pydantic import BaseModel

from vidstyle.config.fields import to_flag
from vidstyle.config.recorded import OMITTED_VALUES
from vidstyle.config.settings import Look, Settings
from vidstyle.config.values import FLOW_ESTIMATORS, Position, schedule_entries
from vidstyle.errors import MediaError, UsageError
from vidstyle.limits import MAX_SIDE_PX
from vidstyle.media.decoding.source import Source, choose_render_format
from vidstyle.media.encoding.output import output_kind
from vidstyle.media.images.files import read_image, read_image_size
from vidstyle.media.images.sequences import frame_files, frame_name, is_sequence, name_output_frames
from vidstyle.media.user_inputs.paintings import Paintings, check_painting_size
from vidstyle.paths import delete_file
from vidstyle.pipeline.chunks.records import ChunkRecord, describe_chunk, name_chunk, read_records
from vidstyle.pipeline.chunks.store import ChunkStore
from vidstyle.pipeline.job.preparation import PreparedJob
from vidstyle.pipeline.plan.approval import approve_edit, read_approved_edit
from vidstyle.pipeline.plan.fingerprint import Fingerprinter, describe_model, hash_weights
from vidstyle.pipeline.plan.planning import lay_out
from vidstyle.pipeline.plan.scans import (
    ScannedShot,
    describe_cuts,
    describe_input,
    detects_cuts,
    hash_frames,
    scan_looks,
)
from vidstyle.pipeline.workspace.directory import FORMAT, Workspace, read_manifest
from vidstyle.pipeline.workspace.disk import (
    list_names,
    move_file,
    read_arrays,
    read_file,
    translate_disk_errors,
    write_text,
)
from vidstyle.pipeline.workspace.frame_store import FrameStore
from vidstyle.pipeline.workspace.layout import FRAMES_NAME, Layout, StoredShot, make_key
from vidstyle.pipeline.workspace.own_files import list_own_paths
from vidstyle.pipeline.workspace.retention import delete_unretained
from vidstyle.pipeline.workspace.stored_cuts import add_cuts
from vidstyle.progress import Progress
from vidstyle.shots.cuts import split_shots

logger = logging.getLogger(__name__)

_FORMAT_1_MANIFEST = "job-1.json"
"""Name under which a `job.json` of format 1 waits until its frames are converted."""
_FORMAT_2_SCANS = "scans-2"
"""Name of the directory in which the scans of format 2 wait until their cuts are converted."""
_BACKLOG = "job-2.json"
"""Name of the file with a workspace's `_Backlog`."""
_CHUNK_NAME = "[0-9]{7}-[0-9]{7}"
"""Pattern of the name of a chunk in format 1: the indices of its first and its last frame."""
_FRAME_KEYWORDS = """seed size start end cuts fps preserve_skin optimizer iterations
    keyframe_iterations frame_iterations working_size render_size network_width bfloat16 tv_weight
    temporal_weight keyframe_interval long_term_frames loop select mask_invert mask_feather
    mask_track color_transfer saliency patches contours outlines coarse_to_fine refine keep_bars
    follow_light crop_style content_weight content_layers style_weight style_loss style_layers
    style_scale motifs style_blend style_fade recolor_style"""
"""The settings whose values a manifest of format 1 holds. Of files, it holds only digests."""
_CHUNK_KEYWORDS = """mask_blend preserve_color preserve_brightness strength
    codec codec_profile crf pix_fmt"""
"""The settings whose values only the records of chunks hold in format 1."""
_TEXT_KEYWORDS = (
    "start end codec codec_profile pix_fmt optimizer network_width style_loss mask_blend"
)
"""The settings whose values format 1 holds without quotes."""
_SCAN_VERSIONS: tuple[list[object], ...] = (
    ["1.8.0"],
    ["1.9.0", ["scan", "frames_key", "letterbox_key", "unrounded_key", "cells"], []],
)
"""The last parts of the key of a scan in each release of format 2."""
_MANIFEST_ERRORS = (
    UsageError,
    KeyError,
    ValueError,
    TypeError,
    SyntaxError,
    ArithmeticError,
    RecursionError,
)
"""The errors that invalid values in a manifest cause. A stranger can have written the manifest."""


class _Backlog(BaseModel):
    """The files of earlier formats that no job has claimed yet."""

    keys: set[str] = set()
    """The keys of the shots and tracked masks of format 2."""
    letterboxes: dict[str, str] = {}
    """A digest of a shot's frames in format 2 → the digest of the letterbox that was found then."""
    models: dict[str, str] = {}
    """1.8.0's digest of a model's start → the digest of the whole file, or "" until it is read."""
    spared: set[str] = set()
    """The keys and chunk names that were converted from format 1. Other jobs leave their files."""

    @classmethod
    def read(cls, workspace: Workspace) -> Self:
        with suppress(ValueError):
            return cls.model_validate_json(read_file(workspace.directory / _BACKLOG))
        return cls()

    def write(self, workspace: Workspace) -> None:
        if self.keys or self.spared:
            return write_text(workspace.directory / _BACKLOG, self.model_dump_json())
        delete_unretained(workspace.list_parts(_BACKLOG, _FORMAT_2_SCANS), Layout())


def migrate(job: PreparedJob, workspace: Workspace, progress: Progress) -> None:
    """Converts any files of earlier formats in a locked workspace.

    Files whose input, styles or masks are not among those of `job` stay for a later job.
    """
    with translate_disk_errors(workspace.directory):
        _convert_manifest(workspace)
        if (backlog := _Backlog.read(workspace)).keys:
            _convert_cuts(job, workspace)
            _convert_keys(job, workspace, backlog, progress)
        if (workspace.directory / _FORMAT_1_MANIFEST).exists():
            _convert_format_1(job, workspace, backlog, progress)


def clean_up(workspace: Workspace, layout: Layout) -> bool:
    """Calls `Workspace.clean_up`, but spares the frames of format 1 that await their command."""
    if (workspace.directory / _FORMAT_1_MANIFEST).exists():
        return True
    if (backlog := _Backlog.read(workspace)).spared:
        backlog.spared &= workspace.list_work() - layout.list_names()
        with translate_disk_errors(workspace.directory):
            backlog.write(workspace)
    return workspace.clean_up(layout, backlog.spared)


def _convert_manifest(workspace: Workspace) -> None:
    """Gives a workspace a `job.json` of today's format, and saves what only the old one has."""
    directory, manifest = workspace.directory, read_manifest(workspace.manifest_file)
    if manifest.get("format") == FORMAT:
        return
    layout = workspace.read_layout()
    if "format" in manifest:
        for file in [*directory.glob("scans/*-*.npz")]:
            move_file(file, directory / _FORMAT_2_SCANS / file.name)
        _create_backlog(workspace, manifest.get("layout"), layout.shots).write(workspace)
    else:
        write_text(directory / _FORMAT_1_MANIFEST, json.dumps(manifest))
    if "is_kept" not in layout.model_fields_set:
        # Only `--keep-workspace` has left the frames of an encoded chunk.
        saved = set(list_names(directory / "frames"))
        for name, record in read_records(workspace.chunk_directory).items():
            pieces = [(f"{key}-", positions) for key, positions in record.list_pieces()]
            if re.fullmatch(_CHUNK_NAME, name):
                pieces = [("", range(int(name[:7]), int(name[8:]) + 1))]
            names = (f"{key}{position:07}.png" for key, part in pieces for position in part)
            layout.is_kept |= all(map(saved.__contains__, names))
    workspace.write_layout(layout)


# Format 2 ---------------------------------------------------------------------------------------


def _create_backlog(workspace: Workspace, stored: Any, shots: list[StoredShot]) -> _Backlog:
    """Returns the backlog of a workspace of format 2, given its layout as JSON and its shots."""
    backlog = _Backlog(keys=_list_keys(workspace))
    for file in workspace.directory.glob(f"{_FORMAT_2_SCANS}/[!.]*.npz"):  # of earlier jobs too
        with suppress(*_MANIFEST_ERRORS):
            _, digest, letterbox, *_ = json.loads(str(read_arrays(file, "ignoring it")["record"]))
            backlog.letterboxes[str(digest)] = str(letterbox)
    for values in (shot.fingerprint for shot in shots):
        backlog.letterboxes[values.get(FRAMES_NAME, "")] = values.get("letterbox", "")
        backlog.models[values.get("--model", "")] = ""
    with suppress(*_MANIFEST_ERRORS):  # 1.9.0 has recorded what it took over from 1.7.0 and 1.8.0
        listed = _Backlog(models=stored["aliases"], spared=stored["converted"])
        backlog.letterboxes |= listed.models
        backlog.models, backlog.spared = listed.models, listed.spared
    return backlog


def _list_keys(workspace: Workspace) -> set[str]:
    """Returns the keys of all shots and tracked masks that have files, or are part of a chunk."""
    records = read_records(workspace.chunk_directory).values()
    names = {key for record in records for key, _ in record.list_pieces()}
    names |= workspace.list_work() | workspace.list_replaced()
    return {name for name in names if "-" not in name}


def _convert_cuts(job: PreparedJob, workspace: Workspace) -> None:
    """Stores the cuts of the scans of a job's input, and deletes those scans.

    A scan names its input and settings only in a digest, so the likely earlier commands are tried.
    """
    names, cuts = set(list_names(workspace.directory / _FORMAT_2_SCANS)), job.settings.cuts
    if not names:
        return
    source, _ = job.open_sources()
    # The user may have added cuts at the end, or one anywhere, and may have chosen a range.
    earlier = [cuts[:n] + rest for n in range(len(cuts))[::-1] for rest in ((), cuts[n + 1 :])]
    ranges: list[dict[str, None]] = [{}, {"start": None, "end": None}]
    for kept, selection in [*product([cuts, *earlier], ranges)][::-1]:  # the last match counts
        old_job = job.override(cuts=kept, **selection)
        description = describe_input(job, source, old_job.settings)
        for version, method in product(_SCAN_VERSIONS[::-1], product([True, False], repeat=3)):
            key = make_key([*description, method, *version])
            if f"{key}-{0:07}.npz" in names:
                _convert_scans(old_job, workspace, f"{_FORMAT_2_SCANS}/{key}-")


def _convert_scans(job: PreparedJob, workspace: Workspace, prefix: str) -> None:
    """Stores the cuts of a job's old scans, whose paths start with `prefix`, and deletes those."""
    (source, _), root, starts = job.open_sources(), workspace.directory, [0]
    with suppress(*_MANIFEST_ERRORS):
        while arrays := read_arrays(root / f"{prefix}{starts[-1]:07}.npz", "ignoring it"):
            starts.append(starts[-1] + max(len(arrays["0"]), 1))  # `ShotScan.illumination_gain`
    if detects_cuts(job, source) and 0 < (stop := starts.pop()) <= source.info.frames:
        if stop < source.info.frames:  # 1.7.0 has scanned each shot only when it got there
            starts += [shot.first for shot in split_shots(source.frames(stop))]
        add_cuts(root, describe_cuts(job, source, starts), has_priority=True)
    for file in root.glob(f"{prefix}{7 * '[0-9]'}.npz"):
        delete_file(file)


def _convert_keys(
    job: PreparedJob, workspace: Workspace, backlog: _Backlog, progress: Progress
) -> None:
    """Gives the job's shots of format 2 today's keys, and removes them from the backlog."""
    describe_new_model = cache(describe_model)  # a model's file can have half a gigabyte

    def describe_old_model(model: str) -> str:
        start, whole = hash_weights(model)[:16], describe_new_model(model)
        if backlog.models.get(start) == "":
            backlog.models[start] = whole
        return start if backlog.models.get(start) == whole else whole

    source, _ = job.open_sources()
    scanned = scan_looks(job, source, workspace.directory, progress)
    old_scans = [*_rebuild_scans(scanned, source, backlog, progress)]
    old = Layout(shots=Fingerprinter(job, source, describe_old_model).describe_shots(old_scans))
    new = Layout(shots=Fingerprinter(job, source, describe_new_model).describe_shots(scanned))
    job.stamps.check_all()
    # Earlier releases have found fewer cuts between the two ends of a loop.
    looped = make_key(old.shots[-1].fingerprint | {"--loop": old.shots[0].key})
    if job.settings.loop and looped in backlog.keys:
        old.shots[-1].key = looped
    renamed: dict[str, str] = {}
    unclaimed = backlog.keys - new.list_keys()
    for before, after in zip(old.shots, new.shots, strict=True):
        keys = zip([before.key, *before.mask_keys], [after.key, *after.mask_keys], strict=True)
        renamed |= {
            key: other for key, other in keys if key in unclaimed and other not in backlog.keys
        }
        if before.key in renamed:
            names = before.fingerprint.keys() & after.fingerprint.keys()
            renamed |= {before.fingerprint[name]: after.fingerprint[name] for name in names}
    if renamed:
        _replace_digests(workspace, renamed)
    backlog.spared = {renamed.get(name, name) for name in backlog.spared}
    backlog.keys = unclaimed & _list_keys(workspace)
    backlog.write(workspace)


def _rebuild_scans(
    scanned: list[tuple[ScannedShot, int]], source: Source, backlog: _Backlog, progress: Progress
) -> Iterator[tuple[ScannedShot, int]]:
    """Yields the result of `scan_looks` with the digests of frames and letterboxes of format 2.

    A workspace that 1.8.0 has begun needs the input decoded again, to hash its unrounded times.
    """
    with closing(source.digested_frames()) as frames:
        for shot, look in scanned:
            key, indices = shot.frames_key, shot.scan.frames
            if backlog.models:
                progress.stage(f"converting frame {source.numbers[indices.start]}")
                digests = [digest for _, digest in islice(frames, len(indices))]
                times = [source.times[index] - source.times[indices.start] for index in indices]
                unrounded = hash_frames(source, digests, times)
                key = unrounded if unrounded in backlog.letterboxes else key
            letterbox = backlog.letterboxes.get(key, shot.letterbox_key)
            yield shot._replace(frames_key=key, letterbox_key=letterbox), look


def _replace_digests(workspace: Workspace, renamed: dict[str, str]) -> None:
    """Replaces digests in the names of a workspace's files, and in the records that name those."""
    root = workspace.directory
    translate = partial(re.sub, r"\b[0-9a-f]{16}\b", lambda match: renamed.get(match[0], match[0]))
    for file in list_own_paths(root):
        if (target := root / translate(str(file.relative_to(root)))) != file:
            move_file(file, target)
    for name, record in read_records(workspace.chunk_directory).items():
        settings = json.loads(translate(json.dumps(record.settings)))
        text = record._replace(settings=settings).to_json()
        write_text(workspace.chunk_directory / f"{name}.json", text)
    write_text(workspace.manifest_file, translate(read_file(workspace.manifest_file).decode()))
    if edit := read_approved_edit(workspace):
        approve_edit(workspace, edit._replace(shots_json=translate(edit.shots_json)))


# Format 1 ---------------------------------------------------------------------------------------


def _convert_format_1(
    job: PreparedJob, workspace: Workspace, backlog: _Backlog, progress: Progress
) -> None:
    """Gives all files of format 1 the names of their shots, or warns that `job` is another."""
    earlier, directory = workspace.read_layout(), workspace.directory
    records = read_records(workspace.chunk_directory, _CHUNK_NAME)
    saved = next((record.settings for record in records.values()), {})
    saved = saved | read_manifest(directory / _FORMAT_1_MANIFEST)
    layout = old_job = None
    with suppress(*_MANIFEST_ERRORS):
        old_job = _rebuild_job(job, saved, directory)
    if old_job:
        with suppress(UsageError):  # the old settings do not fit this input
            _convert_scans(old_job, workspace, "scans/")
            _, layout, _ = lay_out(old_job, workspace, progress)
    if layout is None or old_job is None:
        logger.warning(
            "%s: the frames of vidstyle 1.7.0 belong to another input, style, mask or painting, "
            "and stay until you run their command once, or pass --fresh",
            directory,
        )
        return
    layout.versions = earlier.versions | {shot.key: "format 1" for shot in layout.shots}
    layout.is_kept = earlier.is_kept
    workspace.write_layout(layout)
    store = FrameStore(directory, layout)
    _convert_shots(store)
    for name, record in records.items():
        first, last = map(int, name.split("-"))
        _convert_chunk(old_job, store, range(first, last + 1), name, record)
    backlog.spared = workspace.list_work() - (earlier.list_names() - layout.list_names())
    backlog.write(workspace)
    delete_file(directory / _FORMAT_1_MANIFEST)
    delete_unretained(workspace.list_parts("paintings"), Layout())


def _rebuild_job(job: PreparedJob, saved: dict[str, Any], directory: Path) -> PreparedJob | None:
    """Returns the job that a manifest describes, or None if `job` lacks one of its files."""

    def hash_files(paths: Iterable[str | Path]) -> str:
        digest = hashlib.sha256()
        for path in paths:
            digest.update(b"/")
            for file in frame_files(Path(path)).values():
                digest.update(job.stamps.find_digest(file).encode())
        return digest.hexdigest()

    def find_file_setting(keyword: str, describe: Callable[[Settings], str]) -> Any:
        """Returns the value of a setting, from any of the job's looks, with the old digest."""
        candidates = (look.settings for look in [Look(Settings(), ()), *job.list_looks()])
        stored = saved[to_flag(keyword)]
        return {describe(other): getattr(other, keyword) for other in candidates}[stored]

    def describe_flow(settings: Settings) -> str:
        files = settings.flow_files
        return hash_files(files) + str([file.stem for file in files]) if files else settings.flow

    def describe_schedule(settings: Settings) -> str:
        return str([time for time, _ in schedule_entries(settings.style_schedule)] or None)

    all_styles = [look.styles for look in job.list_looks()]
    all_styles += [(), *((style,) for styles in all_styles for style in styles)]
    styles = next((styles for styles in all_styles if hash_files(styles) == saved["style"]), None)
    models = [look.settings.model for look in job.list_looks()]
    model = next((model for model in models if hash_weights(model) == saved["--model"]), None)
    if styles is None or model is None or hash_files([job.source]) != saved["input"]:
        return None
    own = "device", "workspace", *_CHUNK_KEYWORDS.split()
    values = OMITTED_VALUES | {keyword: getattr(job.settings, keyword) for keyword in own}
    for keyword in (*_FRAME_KEYWORDS.split(), *_CHUNK_KEYWORDS.split()):
        if to_flag(keyword) in saved:
            values[keyword] = _parse_value(keyword, saved[to_flag(keyword)])
    values["render_size"] = values["render_size"] or MAX_SIDE_PX
    is_plain_init, is_estimated = len(saved["--init"]) < 64, saved["--flow"] in FLOW_ESTIMATORS
    values.update(
        model=model,
        mask=find_file_setting("mask", lambda other: hash_files(other.mask)),
        style_schedule=find_file_setting("style_schedule", describe_schedule),
        flow=saved["--flow"] if is_estimated else find_file_setting("flow", describe_flow),
        init=saved["--init"]
        if is_plain_init
        else find_file_setting("init", lambda other: hash_files(filter(None, [other.init_image]))),
    )
    settings = Settings.load(**values)
    old_job = replace(job, styles=styles, settings=settings)
    source = old_job.open_source()
    candidates = _list_paintings(job, directory, source.info.size)
    paintings = next(
        (other for other in candidates if _hash_paintings(other) == saved["--keyframes"]), None
    )
    if paintings is None or max(paintings, default=0) >= source.info.frames:
        return None
    if paintings:
        old_job = old_job.override(keyframes=job.settings.keyframes)
    is_still, bit_depth = source.info.kind == "image", 8 if saved["bit depth"] == "8" else 16
    render = choose_render_format(source.input_size, settings, is_still, bool(paintings), bit_depth)  # type: ignore[arg-type]
    detector: Any = "hue" if saved["detector of people"] == "hue" else "dinov2"
    return replace(old_job, render_format=render, paintings=paintings, people_detector=detector)


def _parse_value(keyword: str, text: str) -> object:
    """Turns the `str` of a setting's value back into a value that `Settings.load` accepts."""

    def format_position(match: re.Match[str]) -> str:
        frames = None if match[3] == "None" else int(match[3])
        return repr(str(Position(Fraction(int(match[1]), int(match[2])), frames)))

    if keyword in _TEXT_KEYWORDS.split():
        return None if text == "None" else text
    text = re.sub(
        r"Position\(seconds=Fraction\((\d+), (\d+)\), frames=(\w+)\)", format_position, text
    )
    text = re.sub(r"Pixel\(x=(\d+), y=(\d+)\)", r"'\1,\2'", text)
    return ast.literal_eval(text)


def _list_paintings(
    job: PreparedJob, directory: Path, size: tuple[int, int]
) -> Iterator[Paintings]:
    """Yields what the old job's paintings can have been: none, this job's, or the saved copies."""
    yield Paintings([], [])
    yield job.paintings
    names = (
        name for name in list_names(directory / "paintings") if re.fullmatch(r"\d{7}\.png", name)
    )
    files = {int(name[:7]): directory / "paintings" / name for name in sorted(names)}
    with suppress(MediaError):
        for file in files.values():
            check_painting_size(file.name, read_image_size(file), size)
        yield Paintings(((index, read_image(file)) for index, file in files.items()), [])


def _hash_paintings(paintings: Paintings) -> str:
    """Returns the value of `--keyframes` in a manifest of format 1."""
    digest = hashlib.sha256()
    for index in paintings:
        image = paintings.read_original(index)
        digest.update(repr((index, image.shape)).encode() + image.tobytes())
    return digest.hexdigest() if paintings else "()"


def _convert_shots(store: FrameStore) -> None:
    """Gives the frames, the tracked masks and the splits the names of their shots."""
    directory = store.directory
    for shot in store.layout.shots:
        for position, index in enumerate(shot.frames):
            move_file(directory / "frames" / f"{index:07}.png", store.frame_file(index))
            for number, key in enumerate(shot.mask_keys):
                masks = directory / "masks"
                move_file(
                    masks / str(number) / frame_name(index), masks / key / frame_name(position)
                )
        with suppress(ValueError, TypeError, OverflowError, RecursionError):  # most are not split
            starts = json.loads(read_file(directory / "splits" / f"{shot.first:07}.json"))
            store.save_split(shot.first, [*map(int, starts)])


def _convert_chunk(
    job: PreparedJob, store: FrameStore, chunk: range, name: str, record: ChunkRecord
) -> None:
    """Gives a chunk a new name and record, unless its frames can be encoded again."""
    layout = store.layout
    output_format = job.output.name if is_sequence(job.output) else job.output.suffix.lower()
    fits = record.settings.get("the output format") == output_format
    fits = fits and not job.settings.preserve_color  # which gives other pixels today
    if not (fits and chunk.start < chunk.stop <= layout.shots[-1].frames.stop):
        return
    if all(store.frame_file(index).exists() for index in chunk):
        return
    old_names = [name + job.output.suffix.lower()]
    if output_kind(job.output) == "frames":
        source = job.open_source()
        old_names = name_output_frames(job.output, source.names, source.info)[
            chunk.start : chunk.stop
        ]
    if record.digests.keys() != set(old_names):
        return
    chunks = [(chunk.start, chunk.stop, name_chunk(layout, chunk))]
    converted = FrameStore(store.directory, layout.model_copy(update={"chunks": chunks}))
    files = dict(zip(old_names, ChunkStore(job, converted).list_files(chunk), strict=True))
    for old_name, file in files.items():
        move_file(file.with_name(old_name), file)
    digests = {file.name: record.digests[old_name] for old_name, file in files.items()}
    write_text(
        converted.record_file(chunk), ChunkRecord(describe_chunk(layout, chunk), digests).to_json()
    )
    delete_file(store.workspace.chunk_directory / f"{name}.json")
