"""The approved frames of a longer shot stay, and its new frames continue their strokes."""

import shutil
from pathlib import Path

import numpy as np
import pytest

from tests.clips import make_clip
from tests.pipeline.helpers import (
    Interrupted,
    JoinInterrupter,
    Recorder,
    cheap_keywords,
    make_style,
    read_stack,
)
from tests.scenes import Scene
from vidstyle import conform, stylize
from vidstyle.pipeline.workspace.frame_store import FrameStore

HEAD, TAIL = 7, 3
IMAGES = [Scene(size=(32, 48)).frame(t / 2) for t in range(HEAD + 4 + TAIL)]
SETTINGS = cheap_keywords(
    codec="ffv1", keyframe_interval=2, cuts=["none"], color_transfer=True, preserve_skin=0
)


def run(directory, name, progress=None, **options):
    """Runs a job, and returns the output's frames and the indices of the stylized ones."""
    paths = directory / name, directory / "style.png", directory / "out.mkv"
    progress = progress or Recorder()
    stylize(*paths, keep_workspace=True, overwrite=True, progress=progress, **SETTINGS, **options)
    return read_stack(paths[2]), progress.frames


def conform_longer(directory):
    conform(directory / "long.mkv", directory / "style.png", directory / "out.mkv", **SETTINGS)


@pytest.fixture(scope="module")
def reference(tmp_path_factory):
    """A directory with the approved shot, the approved frames, and the longer shot's result."""
    directory = tmp_path_factory.mktemp("approved")
    make_style(directory / "style.png")
    for name, images in ("short.mkv", IMAGES[HEAD:-TAIL]), ("long.mkv", IMAGES):
        make_clip(directory / name, images, codec="ffv1", pix_fmt="bgr0")
    approved, _ = run(directory, "short.mkv")
    copy = Path(shutil.copytree(directory, directory.with_name("longer")))
    conform_longer(copy)
    return directory, approved, *run(copy, "long.mkv")


@pytest.fixture
def directory(reference, tmp_path):
    return Path(shutil.copytree(reference[0], tmp_path / "copy"))


def test_head_runs_backwards_and_approved_frames_stay(reference):
    _, approved, longer, stylized = reference
    assert stylized == [*range(HEAD)[::-1], *range(len(IMAGES))[-TAIL:]]
    np.testing.assert_array_equal(longer[HEAD:-TAIL], approved)


def test_new_frames_go_on_from_the_approved_strokes(directory):
    store = FrameStore(directory / "out.mkv.vidstyle")
    for index in range(4):  # strokes that no job would make
        store.save_frame(index, 255 - store.read_frame(index))
    approved = np.array([*map(store.read_frame, range(4))], int)
    conform_longer(directory)
    longer, _ = run(directory, "long.mkv")
    for new, old in (longer[HEAD - 1], approved[0]), (longer[-TAIL], approved[-1]):
        assert np.abs(new - old).mean() < np.abs(new - (255 - old)).mean() / 3


def test_interrupted_job_resumes_to_the_same_frames(reference, directory, monkeypatch):
    """The job stops after the head's first frame, in its second block, and in the tail."""
    monkeypatch.setattr("vidstyle.pipeline.segments._BACKWARD_BLOCK_FRAMES", 3)
    monkeypatch.setattr("vidstyle.pipeline.saving._MAX_PENDING_FRAMES", 0)  # stops at once
    conform_longer(directory)
    recorders = [*map(Recorder, (1, 4, 4))]
    for recorder in recorders:
        with pytest.raises(Interrupted):
            run(directory, "long.mkv", recorder)
        conform_longer(directory)
    longer, last = run(directory, "long.mkv")
    assert [index for recorder in recorders for index in recorder.frames] + last == reference[3]
    np.testing.assert_array_equal(longer, reference[2])


def test_job_that_began_without_the_step_leaves_no_strokes(reference, directory):
    with pytest.raises(Interrupted):
        run(directory, "long.mkv", JoinInterrupter())
    conform_longer(directory)
    np.testing.assert_array_equal(run(directory, "long.mkv")[0], reference[2])


def test_step_back_to_an_earlier_edit_keeps_all_its_frames(reference, tmp_path):
    directory = Path(shutil.copytree(reference[0].with_name("longer"), tmp_path / "copy"))
    conform(directory / "short.mkv", directory / "style.png", directory / "out.mkv", **SETTINGS)
    assert not run(directory, "short.mkv")[1]
    conform_longer(directory)
    assert not run(directory, "long.mkv")[1]


def test_damaged_approved_frame_is_a_gap(reference, directory):
    FrameStore(directory / "out.mkv.vidstyle").frame_file(1).write_bytes(b"damaged")
    conform_longer(directory)
    longer, stylized = run(directory, "long.mkv")
    assert sorted(stylized) == sorted([*reference[3], HEAD + 1])
    assert np.abs(longer[HEAD + 1] - reference[2][HEAD + 1]).mean() < 4


@pytest.mark.slow
def test_workers_fill_the_gaps_alike(reference, directory):
    conform_longer(directory)
    np.testing.assert_array_equal(run(directory, "long.mkv", workers=2)[0], reference[2])
