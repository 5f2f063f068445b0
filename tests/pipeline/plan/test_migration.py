"""Workspaces that earlier versions wrote open with their finished frames.

The workspaces show `sample_media/clip.mp4`, and share its licence.
"""

import json
import shutil
from collections import Counter
from pathlib import Path

import numpy as np
import pytest

from tests.pipeline.helpers import Interrupted, Recorder, make_style, read_stack, write_png
from tests.pipeline.plan.workspaces import write_other_cuts
from tests.pipeline.plan.workspaces.write import CASES, CLIP, DIRECTORY, FORMATS, SETTINGS, STYLE
from vidstyle import UsageError, conform, stylize
from vidstyle.media.images.files import read_image
from vidstyle.pipeline.workspace.directory import Workspace

ROOT = Path(__file__).parents[3]
FRAME_COUNT = 12
LATER_FORMATS = [*FORMATS.values()][1:]

pytestmark = pytest.mark.usefixtures("real_hub")  # a workspace has a digest of the weights' file
every_format = pytest.mark.parametrize("number", FORMATS.values())


class StartInterrupter(Recorder):
    """Interrupts a job once it is planned."""

    def start(self, source, total, done):
        raise Interrupted


def unpack(case, directory, number=1):
    shutil.unpack_archive(DIRECTORY / f"{case}-{number}.zip", directory)
    return directory / "out.mp4.vidstyle"


def read_frames(workspace):
    """Counts the saved frames by their pixels."""
    return Counter(read_image(file).tobytes() for file in workspace.glob("frames/*.png"))


def run(case, directory, style=ROOT / STYLE, progress=None, **changes):
    """Runs the job of a workspace, and returns its recorder."""
    progress, arguments = progress or Recorder(), SETTINGS | CASES[case] | changes
    output = directory / "out.mp4"
    stylize(ROOT / CLIP, style, output, progress=progress, overwrite=True, **arguments)
    return progress


@every_format
@pytest.mark.parametrize(("case", "has_flag"), [("kept", False), ("painted", True)])
def test_kept_workspace_needs_no_stylization_and_stays(case, has_flag, number, tmp_path):
    workspace = unpack(case, tmp_path, number)
    frames = read_frames(workspace)
    recorder = run(case, tmp_path, strength=0.9, keep_workspace=has_flag)
    assert recorder.reports == ["Reusing 2 of 2 shots (12 of 12 frames)."]
    assert not recorder.steps
    assert read_frames(workspace) == frames
    assert frames.total() == len(read_stack(tmp_path / "out.mp4")) == FRAME_COUNT


@every_format
def test_encoded_chunk_whose_frames_are_deleted_is_reused_and_its_workspace_goes(number, tmp_path):
    workspace = unpack("encoded", tmp_path, number)
    chunks = workspace.glob("chunks/*.mp4")
    expected = np.concatenate([*map(read_stack, sorted(chunks))])
    assert not run("encoded", tmp_path).frames
    np.testing.assert_array_equal(read_stack(tmp_path / "out.mp4"), expected)
    assert not workspace.exists()


@pytest.mark.parametrize("number", LATER_FORMATS)  # the next test has format 1
def test_interrupted_job_keeps_its_frames(number, tmp_path):
    workspace = unpack("interrupted", tmp_path, number)
    frames = read_frames(workspace)
    assert frames
    run("interrupted", tmp_path, keep_workspace=True)
    assert frames <= read_frames(workspace)


def test_interrupted_shot_goes_on_from_its_last_frame(tmp_path):
    workspace = unpack("interrupted", tmp_path)
    for file in workspace.glob("frames/*.png"):  # as if that version had had another look
        write_png(file, 255 - read_image(file))
    frames, last = read_frames(workspace), read_image(workspace / "frames/0000008.png")
    recorder = run("interrupted", tmp_path, keep_workspace=True)
    assert recorder.started == [(FRAME_COUNT, 9)]
    assert frames < read_frames(workspace)
    following = read_image(next(workspace.glob("frames/*-0000005.png"))).astype(int)
    assert np.abs(following - last).mean() < np.abs(following - (255 - last)).mean() / 3


def test_settings_that_format_1_has_not_stored_do_not_count_as_changed(tmp_path):
    workspace = unpack("interrupted", tmp_path)
    for file in sorted(workspace.glob("frames/*.png"))[4:]:
        file.unlink()
    with pytest.raises(Interrupted):
        run("interrupted", tmp_path, progress=(recorder := StartInterrupter()), crf=30)
    (report,) = recorder.reports
    assert report == "Reusing 1 of 2 shots (4 of 12 frames); resuming the rest."


def test_first_job_may_already_be_a_revision(tmp_path):
    unpack("kept", tmp_path)
    assert run("kept", tmp_path, shots=[{"at": "8f", "style_weight": 0}]).frames == [*range(4, 12)]


def test_interrupted_job_with_another_style_leaves_the_old_frames(tmp_path, caplog):
    unpack("kept", tmp_path)
    with pytest.raises(Interrupted):
        run("kept", tmp_path, make_style(tmp_path / "other.png"), Recorder(stop_after=1))
    assert "run their command once" in caplog.text
    assert not run("kept", tmp_path).frames


def test_later_format_is_refused_and_kept(tmp_path):
    workspace = unpack("kept", tmp_path)
    frames = read_frames(workspace)
    (workspace / "job.json").write_text(json.dumps({"format": 99, "version of vidstyle": "9.0"}))
    with pytest.raises(UsageError, match=r"format of vidstyle 9\.0; upgrade"):
        run("kept", tmp_path)
    assert read_frames(workspace) == frames


@pytest.mark.parametrize(("case", "has_other_style"), [("kept", True), ("encoded", False)])
def test_conversion_waits_for_the_old_command(case, has_other_style, tmp_path):
    unpack(case, tmp_path)
    style = make_style(tmp_path / "other.png") if has_other_style else ROOT / STYLE
    for _ in range(2):
        run(case, tmp_path, style, style_weight=0)
    assert not run(case, tmp_path).frames


def test_workspace_of_1_9_gets_its_proofs_from_its_last_command(tmp_path):
    workspace = unpack("kept", tmp_path, FORMATS["1.9.0"])
    arguments = ROOT / CLIP, ROOT / STYLE, tmp_path / "out.mp4"
    trimmed = SETTINGS | {"start": "3f"}
    with pytest.raises(UsageError, match="no proofs yet; run the last command"):
        conform(*arguments, **trimmed)
    assert not run("kept", tmp_path).frames
    assert len([*workspace.glob("proofs/*.jpg")]) == FRAME_COUNT
    assert [shot.status for shot in conform(*arguments, **trimmed).shots] == ["kept", "kept"]


@pytest.mark.parametrize("number", LATER_FORMATS)
@pytest.mark.parametrize("case", ["kept", "interrupted"])
def test_workspace_keeps_its_cuts_under_another_detector(case, number, tmp_path, monkeypatch):
    workspace = unpack(case, tmp_path, number)
    monkeypatch.setattr("vidstyle.shots.cuts._explain_cut", lambda *_: "all is a cut")
    with pytest.raises(Interrupted):
        run(case, tmp_path, progress=StartInterrupter(), style_weight=0)
    assert [shot.count for shot in Workspace(workspace).read_layout().shots] == [4, 8]


def test_workspace_of_1_8_keeps_its_cuts_while_its_input_is_unchanged(tmp_path):
    workspace = unpack("other-cuts", tmp_path, 2)
    frames = read_frames(workspace)

    def count(**keywords):
        """Returns the number of shots of a job, and the frames that it has stylized."""
        keywords = write_other_cuts.SETTINGS | keywords | {"progress": Recorder()}
        stylize(tmp_path / "in", ROOT / STYLE, tmp_path / "out.mp4", **keywords)
        return len(Workspace(workspace).read_layout().shots), keywords["progress"].frames

    assert count() == count(strength=0.9) == (2, [])
    assert count(end="8f") == (1, [])
    assert read_frames(workspace) == frames
    assert count(cuts=["10f"], shots=[{"at": "9f", "keep_bars": False}]) == (3, [8, 9, 10, 11])
    assert count(fresh=True, style_weight=0)[0] == 3


@pytest.mark.parametrize("case", ["kept", "encoded"])
def test_shot_whose_letterbox_is_now_found_differently_is_renamed_once(case, tmp_path, monkeypatch):
    workspace = unpack(case, tmp_path, FORMATS["1.9.0"])
    keys = Workspace(workspace).read_layout().list_keys()
    monkeypatch.setattr("vidstyle.pipeline.plan.scans.WHOLE_IMAGE", None)  # any area is a letterbox
    assert not run(case, tmp_path, keep_workspace=True).frames
    assert keys.isdisjoint(Workspace(workspace).read_layout().list_keys())
    assert not [*workspace.glob("*-2*")]  # nothing is left to convert
    monkeypatch.setattr("vidstyle.pipeline.plan.scans.__version__", "later")
    assert not run(case, tmp_path).frames


@pytest.mark.parametrize("number", [FORMATS["1.7.0"], FORMATS["1.9.0"]])
def test_old_cuts_outrank_those_of_a_wrong_first_job(number, tmp_path, monkeypatch):
    unpack("kept", tmp_path, number)
    monkeypatch.setattr("vidstyle.shots.cuts._explain_cut", lambda *_: "all is a cut")
    run("kept", tmp_path, size=32, style_weight=0)
    assert run("kept", tmp_path).reports == ["Reusing 2 of 2 shots (12 of 12 frames)."]


def test_revision_of_a_kept_range_is_no_trial_after_an_upgrade(tmp_path):
    workspace = unpack("kept", tmp_path, FORMATS["1.9.0"])
    run("kept", tmp_path, style_weight=0)
    assert read_frames(workspace).total() == FRAME_COUNT
