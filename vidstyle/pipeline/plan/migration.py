"""Converts the workspaces of earlier releases.

Format 2 has its cuts only in its scans, and the layout of 1.8.0 lacks a few fields.

Format 1 has one fingerprint for a whole job, and no keys. That job is rebuilt from its `job.json`,
and its files get the names of its shots. The job that is running then reuses them like any others.
Checkpoints are not converted, so an unfinished shot goes on from its last frame.
"""

import ast
import hashlib
import json
import logging
import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from fractions import Fraction
from itertools import product
from pathlib import Path
from typing import Any

from vidstyle.config.fields import to_flag
from vidstyle.config.recorded import OMITTED_VALUES
from vidstyle.config.settings import Look, Settings
from vidstyle.config.values import FLOW_ESTIMATORS, Position, schedule_entries
from vidstyle.errors import MediaError, UsageError
from vidstyle.limits import MAX_SIDE_PX
from vidstyle.media.decoding.source import choose_render_format
from vidstyle.media.encoding.output import output_kind
from vidstyle.media.images.files import read_image, read_image_size
from vidstyle.media.images.sequences import frame_files, frame_name, is_sequence, name_output_frames
from vidstyle.media.user_inputs.paintings import Paintings, check_painting_size
from vidstyle.paths import delete_file
from vidstyle.pipeline.chunks.records import ChunkRecord, describe_chunk, name_chunk, read_records
from vidstyle.pipeline.chunks.store import ChunkStore
from vidstyle.pipeline.job.preparation import PreparedJob
from vidstyle.pipeline.plan.fingerprint import hash_weights
from vidstyle.pipeline.plan.scans import describe_input, store_cuts
from vidstyle.pipeline.workspace.checkpoints import from_arrays
from vidstyle.pipeline.workspace.directory import (
    FORMAT_1_MANIFEST,
    FORMAT_2_SCANS,
    Workspace,
    read_manifest,
)
from vidstyle.pipeline.workspace.disk import (
    list_names,
    move_file,
    read_arrays,
    read_file,
    translate_disk_errors,
    write_text,
)
from vidstyle.pipeline.workspace.frame_store import FrameStore
from vidstyle.pipeline.workspace.layout import FRAMES_NAME, Layout, make_key
from vidstyle.shots.scan import ShotScan

logger = logging.getLogger(__name__)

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


def migrate(
    job: PreparedJob, workspace: Workspace, lay_out: Callable[[PreparedJob], Layout]
) -> None:
    """Converts the files of earlier formats in a locked workspace, if there are any.

    The old job's input, styles and masks must be among the files of `job`. Otherwise, the old files
    stay as they are for a later job. An interrupted conversion can be repeated.

    Args:
        lay_out: returns the layout of a job, without chunks.
    """
    manifest_file = workspace.directory / FORMAT_1_MANIFEST
    earlier = convert_format_2(job, workspace)
    if not manifest_file.exists():
        return
    records = read_records(workspace.chunk_directory, _CHUNK_NAME)
    saved = next((record.settings for record in records.values()), {}) | read_manifest(
        manifest_file
    )
    layout = None
    with suppress(*_MANIFEST_ERRORS):
        old_job = _rebuild_job(job, saved, workspace.directory)
        layout = lay_out(old_job) if old_job else None
    if layout is None or old_job is None:
        logger.warning(
            "%s: the frames of vidstyle 1.7.0 belong to another input, style, mask or painting, "
            "and stay until you run their command once, or pass --fresh",
            workspace.directory,
        )
        return
    layout.versions = earlier.versions | {shot.key: "format 1" for shot in layout.shots}
    layout.is_kept = earlier.is_kept
    workspace.write_layout(layout)
    store = FrameStore(workspace.directory, layout)
    with translate_disk_errors(workspace.directory):
        _convert_shots(store)
        for name, record in records.items():
            first, last = map(int, name.split("-"))
            _convert_chunk(old_job, store, range(first, last + 1), name, record)
        others = earlier.list_names() - layout.list_names()
        layout.converted = frozenset(workspace.list_work() - others)
        workspace.write_layout(layout)
        delete_file(manifest_file)


def convert_format_2(job: PreparedJob, workspace: Workspace) -> Layout:
    """Converts a locked workspace's layout, which it returns, and the cuts of a job's input."""
    layout, directory = _complete_layout(workspace), workspace.directory / FORMAT_2_SCANS
    names, cuts = set(list_names(directory)), job.settings.cuts
    if not names or "none" in cuts or (source := job.open_sources()[0]).info.frames == 1:
        return layout
    # The user may have added cuts at the end, or one anywhere, and may have chosen a range.
    earlier = [cuts[:n] + rest for n in range(len(cuts))[::-1] for rest in ((), cuts[n + 1 :])]
    ranges: list[dict[str, None]] = [{}, {"start": None, "end": None}]
    for version, kept, selection in product(_SCAN_VERSIONS, [cuts, *earlier], ranges):
        old_job = job.override(cuts=kept, **selection)
        description = describe_input(job, source, old_job.settings)
        for method in product([True, False], repeat=3):
            key = make_key([*description, method, *version])
            if f"{key}-{0:07}.npz" in names:
                _convert_scans(old_job, workspace, key)
    return layout


def _convert_scans(job: PreparedJob, workspace: Workspace, key: str) -> None:
    """Stores the cuts of a job's complete scans of format 2, and deletes the scans."""
    source, directory, starts = job.open_source(), workspace.directory / FORMAT_2_SCANS, [0]
    with suppress(*_MANIFEST_ERRORS, IndexError):
        while arrays := read_arrays(directory / f"{key}-{starts[-1]:07}.npz", "ignoring it"):
            scan = ShotScan(*from_arrays(list[Any], arrays)[0])
            starts.append(starts[-1] + max(len(scan.illumination_gain), 1))
    if starts.pop() == source.info.frames:
        store_cuts(job, source, workspace.directory, starts)
    with translate_disk_errors(directory):
        for file in directory.glob(f"{key}-*.npz"):
            delete_file(file)


def _complete_layout(workspace: Workspace) -> Layout:
    """Returns a workspace's layout, after adding what earlier releases have not recorded."""
    layout = workspace.read_layout()
    if "aliases" not in layout.model_fields_set:
        for values in (shot.fingerprint for shot in layout.shots):
            layout.aliases[values.get("--model", "")] = ""
            layout.aliases[values.get(FRAMES_NAME, "")] = values.get("letterbox", "")
        for file in workspace.directory.glob(f"{FORMAT_2_SCANS}/[!.]*.npz"):  # of earlier jobs too
            with suppress(*_MANIFEST_ERRORS):
                _, digest, letterbox = json.loads(str(read_arrays(file, "ignoring it")["record"]))
                layout.aliases[str(digest)] = str(letterbox)
    elif not (workspace.directory / FORMAT_1_MANIFEST).exists():
        return layout
    # Only `--keep-workspace` has left the frames of an encoded chunk.
    saved = set(list_names(workspace.directory / "frames"))
    for name, record in read_records(workspace.chunk_directory).items():
        pieces = [(f"{key}-", positions) for key, positions in record.list_pieces()]
        if re.fullmatch(_CHUNK_NAME, name):
            pieces = [("", range(int(name[:7]), int(name[8:]) + 1))]
        layout.is_kept |= all(f"{key}{n:07}.png" in saved for key, part in pieces for n in part)
    workspace.write_layout(layout)
    return layout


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
