"""Tests of jobs that encode chunks while they run: space, interruptions, settings and damage."""

import errno
import os
import shutil
import subprocess
import threading
import time
from dataclasses import replace
from itertools import count, pairwise
from pathlib import Path
from pkgutil import resolve_name
from types import SimpleNamespace

import numpy as np
import pytest

from tests.clips import make_clip, read_packets, read_times
from tests.pipeline.helpers import (
    Interrupted,
    Recorder,
    cheap_keywords,
    fast_keywords,
    fast_settings,
    make_style,
    make_take,
    plan_only,
    read_files,
    read_stack,
    shorten_chunks,
    write_png,
)
from vidstyle import stylize
from vidstyle.errors import WorkspaceError
from vidstyle.media.images.files import write_image
from vidstyle.media.images.sequences import frame_files
from vidstyle.pipeline.chunks import encoder
from vidstyle.pipeline.chunks.records import CHUNK_FRAMES
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.workspace.frame_store import FrameStore

CHUNK = 8
"""Frames per chunk under the fixture `short_chunks`."""
LENGTH = 5 * CHUNK
INTERVAL = 4
SETTINGS = cheap_keywords(keyframe_interval=INTERVAL, patches=False)
NO_STYLE = fast_keywords(style_weight=0)


@pytest.fixture
def short_chunks(monkeypatch):
    shorten_chunks(monkeypatch, CHUNK)


@pytest.fixture(scope="module")
def inputs(tmp_path_factory):
    """A single take of five chunks, and a style."""
    directory = tmp_path_factory.mktemp("inputs")
    return make_take(directory / "take.mkv", LENGTH), make_style(directory / "style.png")


@pytest.fixture
def expected(inputs, short_chunks):
    """The bytes of the video from an undisturbed job."""
    output = inputs[0].with_name("expected.mp4")
    if not output.exists():
        stylize(*inputs, output, **SETTINGS)
    return output.read_bytes()


def interrupt(inputs, output, frame_count, settings=SETTINGS, **options):
    """Runs a job until it has saved `frame_count` frames, and returns its workspace."""
    with pytest.MonkeyPatch.context() as patch:
        # Otherwise, one slow write would let the job run to its end before the interruption.
        patch.setattr("vidstyle.pipeline.saving._MAX_PENDING_FRAMES", 0)
        with pytest.raises(Interrupted):
            stylize(*inputs, output, progress=Recorder(frame_count), **settings | options)
    return FrameStore(output.with_name(f"{output.name}.vidstyle"))


@pytest.fixture
def interrupted(inputs, short_chunks, tmp_path):
    """Like `interrupt` for `out.mp4`, but copies the workspace if an earlier test has made it."""

    def copy(frame_count, keep_workspace=False):
        directory = inputs[0].with_name(f"{frame_count}-{keep_workspace}")
        if not directory.exists():
            interrupt(inputs, directory / "out.mp4", frame_count, keep_workspace=keep_workspace)
        shutil.copytree(directory, tmp_path, dirs_exist_ok=True)
        return FrameStore(tmp_path / "out.mp4.vidstyle")

    return copy


def find_start(progress):
    """Returns the keyframe from which a job has gone on. Only keyframes get optimiser steps."""
    return min(progress.steps, default=LENGTH) - INTERVAL


def snapshot(directory):
    files = (path for path in directory.rglob("*") if path.is_file() and path.name != "lock")
    return {file: file.read_bytes() for file in files}


def flip_bit(file):
    data = bytearray(file.read_bytes())
    data[len(data) // 2] ^= 1
    file.write_bytes(data)


@pytest.mark.slow
@pytest.mark.parametrize("length", [1, 2, *range(CHUNK, CHUNK + 4), CHUNK_FRAMES + 1])
def test_lengths_around_a_chunk_keep_frames_times_and_audio(length, tmp_path, monkeypatch):
    if length < CHUNK_FRAMES:
        shorten_chunks(monkeypatch, CHUNK)
    clip = make_clip(tmp_path / "in.mp4", length, audio="aac")
    output = stylize(clip, [], tmp_path / "out.mp4", **NO_STYLE)
    assert read_times(output) == read_times(clip)
    assert read_packets(output, "audio") == read_packets(clip, "audio")
    assert np.abs(read_stack(output) - read_stack(clip)).mean(axis=(1, 2, 3)).max() < 3
    if shutil.which("ffmpeg"):
        command = ["ffmpeg", "-v", "error", "-i", output, "-an", "-f", "framecrc", "-"]
        result = subprocess.run(command, capture_output=True, text=True, check=True)
        assert result.stderr == ""
        assert sum(line.startswith("0,") for line in result.stdout.splitlines()) == length


@pytest.mark.slow
@pytest.mark.usefixtures("short_chunks")
@pytest.mark.parametrize(("name", "settings"), [("out.mp4", SETTINGS), ("out", NO_STYLE)])
def test_slow_encoder_bounds_the_saved_frames_and_checkpoints(
    name, settings, inputs, tmp_path, monkeypatch
):
    frame_counts, checkpoint_counts = [], []

    def write_slowly(*arguments, write=encoder.write_chunk):
        time.sleep(0.5)
        workspace = FrameStore(tmp_path / f"{name}.vidstyle")
        frame_counts.append(len(workspace.saved_frames()))
        checkpoint_counts.append(len(workspace.find_checkpoints(range(LENGTH))))
        return write(*arguments)

    monkeypatch.setattr(encoder, "write_chunk", write_slowly)
    monkeypatch.setattr("vidstyle.pipeline.saving._MAX_PENDING_FRAMES", 1)
    stylize(*inputs, tmp_path / name, **settings)
    assert len(frame_counts) == LENGTH // CHUNK
    # The frame before the chunk, the backlog of 2, the frame that waits, and 1 pending frame.
    assert max(frame_counts) <= CHUNK + 5
    assert max(checkpoint_counts) <= 3


@pytest.mark.slow
@pytest.mark.usefixtures("short_chunks")
def test_finished_chunks_can_be_played(inputs, tmp_path):
    workspace = interrupt(inputs, tmp_path / "out.mp4", 2 * CHUNK + 4, NO_STYLE)
    chunks = sorted(workspace.workspace.chunk_directory.glob("*.mp4"))
    assert [chunk.name[:15] for chunk in chunks] == ["0000000-0000007", "0000008-0000015"]
    played = np.concatenate([read_stack(chunk) for chunk in chunks])
    output = stylize(*inputs, tmp_path / "out.mp4", **NO_STYLE)
    np.testing.assert_array_equal(played, read_stack(output)[: 2 * CHUNK])


@pytest.mark.slow
@pytest.mark.parametrize("name", ["out.mp4", "out.mkv", "out", "out.gif"])
def test_job_resumes_identically_from_the_disk_as_it_is_before_any_renaming_or_deletion(
    name, tmp_path, monkeypatch
):
    """A copy of the directory before each operation is what a kill at that moment would leave."""
    shorten_chunks(monkeypatch, 3)
    clip = make_clip(tmp_path / "in.mp4", 5, audio="aac")
    directory = tmp_path / "job"
    directory.mkdir()
    numbers = count()

    def copy_first(operation):
        def run(path, *arguments, **options):
            if path.exists():
                shutil.copytree(directory, tmp_path / "kills" / str(next(numbers)))
            return operation(path, *arguments, **options)

        return run

    with monkeypatch.context() as patch:
        patch.setattr(encoder.ChunkEncoder, "advance", lambda *_: None)  # no thread may interfere
        patch.setattr("vidstyle.pipeline.saving._MAX_PENDING_FRAMES", 0)
        patch.setattr(Path, "replace", copy_first(Path.replace))
        patch.setattr(Path, "unlink", copy_first(Path.unlink))
        stylize(clip, [], directory / name, **NO_STYLE)
    finished = {file.relative_to(directory): data for file, data in snapshot(directory).items()}
    kills = list((tmp_path / "kills").iterdir())
    assert len(kills) > 16
    for kill in kills:
        is_ending = not (kill / f"{name}.vidstyle/job.json").exists()
        is_complete = (kill / name).is_file() or ((kill / name).is_dir() and is_ending)
        stylize(clip, [], kill / name, overwrite=is_complete, **NO_STYLE)
        assert {file.relative_to(kill): data for file, data in snapshot(kill).items()} == finished


@pytest.mark.slow
def test_stylized_job_resumes_identically_from_a_kill_beside_the_encoder(
    inputs, short_chunks, tmp_path, monkeypatch
):
    """Copies the disk around checkpoints and chunks, while the encoder's thread runs too."""
    directory = tmp_path / "job"
    directory.mkdir()
    lock, kills, threads = threading.Lock(), [], set()
    temporary_files = shutil.ignore_patterns(".*")  # they are being written

    def copy_first(operation):
        def run(path, *arguments, **options):
            with lock:
                if path.suffix in (".npz", ".json", ".mp4") and path.exists():
                    threads.add(threading.current_thread() if path.suffix == ".mp4" else None)
                    kills.append(tmp_path / f"kill{len(kills)}")
                    shutil.copytree(directory, kills[-1], ignore=temporary_files)
                return operation(path, *arguments, **options)

        return run

    options = {"end": f"{CHUNK + 6}f", "overwrite": True}
    with monkeypatch.context() as patch:
        patch.setattr(Path, "replace", copy_first(Path.replace))
        patch.setattr(Path, "unlink", copy_first(Path.unlink))
        finished = stylize(*inputs, directory / "out.mp4", **SETTINGS | options).read_bytes()
    assert threads - {None, threading.main_thread()}
    assert any([*kill.glob("*/checkpoints/*")] and [*kill.glob("*/chunks/*")] for kill in kills)
    for kill in kills:
        assert stylize(*inputs, kill / "out.mp4", **SETTINGS | options).read_bytes() == finished


@pytest.mark.slow
@pytest.mark.parametrize("suffix", [".png", ".npz", ".mp4", ".json", ""])
def test_read_error_stops_the_job_and_deletes_nothing(
    suffix, inputs, expected, interrupted, tmp_path, monkeypatch
):
    """The empty suffix stands for the listing of a directory."""
    output = tmp_path / "out.mp4"
    workspace = interrupted(4 * CHUNK - 1, keep_workspace=True)
    before = snapshot(workspace.directory)

    def fail_in_workspace(function):
        def run(path=".", *arguments, **options):
            is_inside = str(path).startswith(f"{workspace.directory}{os.sep}")
            is_read = "w" not in str(arguments[:1]) and Path(str(path)).name[:1] not in "j."
            if is_inside and is_read and Path(path).suffix == suffix:
                raise OSError(errno.EIO, "Input/output error", path)
            return function(path, *arguments, **options)

        return run

    with monkeypatch.context() as patch:
        for name in "builtins.open", "io.open", "os.listdir":
            patch.setattr(name, fail_in_workspace(resolve_name(name)))
        with pytest.raises(WorkspaceError, match=r"cannot read .*: Input/output error; saved"):
            stylize(*inputs, output, keep_workspace=True, **SETTINGS)
    kept = {
        file: data for file, data in before.items() if suffix != ".png" or file.suffix != ".npz"
    }
    assert kept.items() <= snapshot(workspace.directory).items()  # later checkpoints replace some
    assert stylize(*inputs, output, **SETTINGS).read_bytes() == expected


@pytest.mark.usefixtures("short_chunks")
@pytest.mark.parametrize("output", ["out", "out.%02d.png"])
def test_renumbered_frames_resume_under_their_new_names(output, tmp_path):
    source = tmp_path / "in" / "%02d.png"
    source.parent.mkdir()
    for number in range(2 * CHUNK + 4):
        write_png(source.with_name(f"{number:02}.png"), np.full((16, 16, 3), 9 * number, np.uint8))
    interrupt((source, []), tmp_path / output, 2 * CHUNK, NO_STYLE)
    for file in sorted(source.parent.iterdir(), reverse=True):
        file.rename(file.with_stem(f"{int(file.stem) + 1:02}"))
    progress = Recorder()
    result = stylize(source, [], tmp_path / output, progress=progress, **NO_STYLE)
    assert min(progress.frames) >= 2 * CHUNK
    assert frame_files(result)[1 if "%" in output else 0].name.endswith("01.png")
    np.testing.assert_array_equal(read_stack(result), read_stack(source))


@pytest.mark.slow
def test_job_resumes_from_its_last_keyframe(inputs, expected, tmp_path, monkeypatch):
    """One job is interrupted at the end, the start and the middle of a chunk, and at its end."""
    monkeypatch.setattr("vidstyle.pipeline.saving._MAX_PENDING_FRAMES", 0)  # stops at once
    for done, stop in pairwise([0, CHUNK, CHUNK + 1, 3 * CHUNK + 6, LENGTH]):
        progress = Recorder(stop - done)
        with pytest.raises(Interrupted):
            stylize(*inputs, tmp_path / "out.mp4", progress=progress, **SETTINGS)
        assert progress.frames == [*range(done, stop)]
        assert find_start(progress) >= done - 1 - INTERVAL
    progress = Recorder()
    output = stylize(*inputs, tmp_path / "out.mp4", progress=progress, **SETTINGS)
    assert output.read_bytes() == expected
    assert not progress.steps


@pytest.mark.slow
@pytest.mark.usefixtures("short_chunks")
def test_compositing_and_loops_do_not_depend_on_the_chunks(inputs, tmp_path, monkeypatch):
    inputs = make_take(tmp_path / "take.mkv", 3 * CHUNK), inputs[1]
    for index in range(3 * CHUNK):
        mask = np.zeros((32, 48), np.uint8)
        mask[:, index:] = 255
        (tmp_path / "masks").mkdir(exist_ok=True)
        write_png(tmp_path / "masks" / f"{index}.png", mask)
    options = {"mask": [tmp_path / "masks"], "strength": 0.7, "loop": True}
    progress = Recorder()
    chunked = stylize(*inputs, tmp_path / "chunked", progress=progress, **SETTINGS | options)
    assert progress.steps[progress.steps.count(0) :].count(0) == 0  # the first frame was kept
    monkeypatch.undo()
    assert read_files(chunked) == read_files(stylize(*inputs, tmp_path / "a", **SETTINGS | options))


@pytest.mark.slow
@pytest.mark.parametrize("change", [{"strength": 0.5}, {"codec": "libx265"}, {"seed": 1}])
def test_interrupted_job_with_other_settings_deletes_nothing(
    change, inputs, expected, interrupted, tmp_path
):
    workspace = interrupted(2 * CHUNK + 6)
    before = snapshot(workspace.directory)
    del before[workspace.directory / "job.json"]
    interrupt(inputs, tmp_path / "out.mp4", 3 * CHUNK + 6, **change)
    assert before.items() <= snapshot(workspace.directory).items()
    progress = Recorder()
    output = stylize(*inputs, tmp_path / "out.mp4", progress=progress, **SETTINGS)
    assert output.read_bytes() == expected
    assert find_start(progress) >= 2 * CHUNK + INTERVAL


@pytest.mark.slow
def test_other_output_settings_stylize_the_deleted_frames_again(inputs, expected, tmp_path):
    interrupt(inputs, tmp_path / "out.mp4", 2 * CHUNK + 6, strength=0.5)
    progress = Recorder()
    output = stylize(*inputs, tmp_path / "out.mp4", progress=progress, **SETTINGS)
    assert output.read_bytes() == expected
    assert progress.reports[0].endswith("changed in the rest: --strength.")


@pytest.mark.slow
def test_kept_frames_are_encoded_again_with_other_settings(inputs, expected, tmp_path):
    interrupt(inputs, tmp_path / "out.mp4", 2 * CHUNK + 5, keep_workspace=True, strength=0.5)
    progress = Recorder()
    output = stylize(*inputs, tmp_path / "out.mp4", progress=progress, **SETTINGS)
    assert output.read_bytes() == expected
    assert find_start(progress) >= 2 * CHUNK


@pytest.mark.slow
@pytest.mark.parametrize(
    ("frame_count", "keep_workspace"), [(3 * CHUNK - 1, True), (3 * CHUNK, False)]
)
def test_damaged_frame_costs_at_most_a_chunk(
    frame_count, keep_workspace, inputs, expected, tmp_path, caplog
):
    output = tmp_path / "out.mp4"
    workspace = interrupt(inputs, output, frame_count, keep_workspace=keep_workspace)
    saved = workspace.finished_frames()
    flip_bit(workspace.frame_file(2 * CHUNK + 1))
    progress = Recorder()
    assert stylize(*inputs, output, progress=progress, **SETTINGS).read_bytes() == expected
    assert caplog.messages == [
        f"{workspace.frame_file(2 * CHUNK + 1)} is damaged; the frame has to be recomputed"
    ]
    assert saved.intersection(progress.frames) == {2 * CHUNK + 1}
    assert find_start(progress) >= 2 * CHUNK - INTERVAL


@pytest.mark.slow
@pytest.mark.parametrize("damage", ["flipped bit", "deleted", "empty record", "edited record"])
def test_damaged_chunk_is_named_and_recomputed(
    damage, inputs, expected, interrupted, tmp_path, caplog
):
    workspace = interrupted(4 * CHUNK + 5)
    record = workspace.record_file(range(CHUNK, 2 * CHUNK))
    file = record if "record" in damage else record.with_suffix(".mp4")
    if damage == "flipped bit":
        flip_bit(file)
    elif damage == "deleted":
        file.unlink()
    elif damage == "edited record":
        file.write_text(file.read_text().replace("finishing", "finishinh"))
    else:
        file.write_bytes(b"")
    progress = Recorder()
    output = stylize(*inputs, tmp_path / "out.mp4", progress=progress, **SETTINGS)
    assert output.read_bytes() == expected
    (message,) = caplog.messages
    assert message.startswith(f"{file} is damaged; frames 8-15 have to be recomputed")
    assert not set(progress.steps) & set(range(2 * CHUNK + 1, 4 * CHUNK))


@pytest.mark.slow
def test_interrupted_repair_resumes(inputs, expected, interrupted, tmp_path):
    class InterruptRepair(Recorder):
        def step(self, step):
            if step.frame > 2 * CHUNK:
                raise Interrupted

    workspace = interrupted(4 * CHUNK + 5)
    flip_bit(workspace.record_file(range(3 * CHUNK, 4 * CHUNK)).with_suffix(".mp4"))
    with pytest.raises(Interrupted):
        stylize(*inputs, tmp_path / "out.mp4", progress=InterruptRepair(), **SETTINGS)
    progress = Recorder()
    output = stylize(*inputs, tmp_path / "out.mp4", progress=progress, **SETTINGS)
    assert output.read_bytes() == expected
    assert find_start(progress) >= CHUNK


@pytest.mark.slow
def test_missing_frame_of_a_kept_workspace_is_recomputed(inputs, expected, tmp_path):
    output = stylize(*inputs, tmp_path / "out.mp4", keep_workspace=True, strength=0.5, **SETTINGS)
    FrameStore(tmp_path / "out.mp4.vidstyle").frame_file(3 * CHUNK + 1).unlink()
    progress = Recorder()
    stylize(*inputs, output, overwrite=True, progress=progress, **SETTINGS)
    assert output.read_bytes() == expected
    assert progress.frames == [3 * CHUNK + 1]


@pytest.mark.slow
def test_chunk_that_is_damaged_during_the_run_is_not_joined(inputs, expected, tmp_path):
    class Damage(Recorder):
        def frame(self, index, image):
            if index == LENGTH - 1:
                flip_bit(*tmp_path.glob("out.mp4.vidstyle/chunks/0000000-0000007-*.mp4"))

    with pytest.raises(WorkspaceError, match="damaged files were deleted"):
        stylize(*inputs, tmp_path / "out.mp4", progress=Damage(), **SETTINGS)
    assert not (tmp_path / "out.mp4").exists()
    assert stylize(*inputs, tmp_path / "out.mp4", **SETTINGS).read_bytes() == expected


def test_frame_that_is_damaged_during_the_run_is_recomputed_by_the_next(tmp_path, caplog):
    class Damage(Recorder):
        def frame(self, index, image):
            if index == 1:
                flip_bit(FrameStore(tmp_path / "out.mp4.vidstyle").frame_file(1))

    arguments = make_clip(tmp_path / "in.mp4", 3), [], tmp_path / "out.mp4"
    with pytest.raises(WorkspaceError, match="damaged files were deleted; run the same command"):
        stylize(*arguments, **NO_STYLE, progress=Damage())
    assert "0000001.png is damaged" in caplog.text
    progress = Recorder()
    stylize(*arguments, **NO_STYLE, progress=progress)
    assert progress.frames == [1]


@pytest.mark.usefixtures("short_chunks")
def test_frames_are_kept_if_their_chunk_cannot_be_flushed(tmp_path, monkeypatch):
    def fail(path):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr("vidstyle.pipeline.chunks.store.flush_to_disk", fail)
    with pytest.raises(WorkspaceError, match="No space left on device; saved frames are kept"):
        stylize(make_clip(tmp_path / "in.mp4", LENGTH), [], tmp_path / "out.mp4", **NO_STYLE)
    workspace = FrameStore(tmp_path / "out.mp4.vidstyle")
    assert workspace.saved_frames() >= set(range(CHUNK))
    assert not workspace.encoded_chunks()


def test_frames_are_moved_to_another_disk_one_by_one(tmp_path, monkeypatch):
    leftovers = []

    def replace_within_disk(path, target, rename=Path.replace):
        if "disk" in path.parts and "disk" not in Path(target).parts:
            leftovers.append(len([*path.parent.glob("*.png")]))
            raise OSError(errno.EXDEV, "Invalid cross-device link")
        return rename(path, target)

    monkeypatch.setattr(Path, "replace", replace_within_disk)
    clip = make_clip(tmp_path / "in.mp4", 3)
    output = stylize(clip, [], tmp_path / "out", workspace=tmp_path / "disk", **NO_STYLE)
    np.testing.assert_array_equal(read_stack(output), read_stack(clip))
    assert leftovers == [3, 2, 1]


@pytest.mark.parametrize(
    ("name", "keep_frames", "dtype", "required"),
    [
        ("a.mp4", False, np.uint8, "101MB"),
        ("a.mp4", False, np.uint16, "101MB"),  # stylized in 8 bits
        ("a.mov", True, np.uint16, "7.20GB"),
        ("a.mov", False, np.uint8, "1.20GB"),
        ("a.mp4", True, np.uint8, "3.10GB"),
        ("frames", False, np.uint8, "3.00GB"),
    ],
)
def test_insufficient_disk_space_is_reported_in_readable_sizes(
    name, keep_frames, dtype, required, tmp_path, monkeypatch, caplog
):
    write_image(tmp_path / "in.png", np.full((20, 50, 3), 100, dtype))
    job = Job.create(tmp_path / "in.png", [], tmp_path / name, fast_settings(**NO_STYLE))
    chunks = plan_only(job, keep_frames).chunks
    chunks._info = replace(chunks._info, frames=10**6)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=20_000))
    chunks.check_disk_space()
    assert f"needs about {required} of temporary disk space, but only 20.0kB" in caplog.text
