"""After a new, lossy export, `conform` keeps the approved frames, and looks follow their shots."""

import re
import shlex
import shutil
from pathlib import Path

import cv2
import numpy as np
import pytest

from tests.clips import make_clip
from tests.pipeline.helpers import (
    Interrupted,
    JoinInterrupter,
    Recorder,
    cheap_keywords,
    fast_flags,
    make_style,
    read_shot,
    read_stack,
    shorten_chunks,
    write_png,
)
from vidstyle import UsageError, cli, conform, stylize
from vidstyle.pipeline.workspace.frame_store import FrameStore

LOOKS = "seed = 0\n\n[[shots]]  # the bird\nat = '7f'\nstyle = 'other.png'\nseed = 1\n"
"""The seed tells the two looks apart even with a style weight of 0."""
STYLED = {"style_weight": 1}


def export(name, pieces):
    """Writes an edit in H.264. The piece "b14" stands for the frames 1 to 3 of the clip b."""
    images = [x for clip, *ends in pieces.split() for x in read_shot(clip)[slice(*map(int, ends))]]
    return make_clip(Path(name), images)


def run(function, source, styles="style.png", **keywords):
    """Copies the frames instead of stylizing them, unless `keywords` has `STYLED`."""
    keywords = cheap_keywords(codec="ffv1", style_weight=0) | keywords
    if function is conform:
        return conform(source, styles, "out.mkv", **keywords)
    keywords.setdefault("progress", Recorder())
    stylize(source, styles, "out.mkv", keep_workspace=True, overwrite=True, **keywords)
    return keywords["progress"].frames


def run_next(source, result, styles="style.png"):
    return run(stylize, source, styles, preset=result.preset, **result.keywords)


def read_tree():
    return {path: path.read_bytes() for path in Path().rglob("*") if path.is_file()}


@pytest.fixture(scope="module")
def inputs(tmp_path_factory):
    directory = tmp_path_factory.mktemp("inputs")
    make_style(directory / "style.png")
    make_style(directory / "other.png", seed=9)
    (directory / "looks.toml").write_text(LOOKS)
    export(directory / "edit1.mp4", "a06 b06 c06")
    return directory


@pytest.fixture(autouse=True)
def files(inputs, tmp_path, monkeypatch):
    monkeypatch.chdir(shutil.copytree(inputs, tmp_path, dirs_exist_ok=True))


def test_swapped_and_trimmed_shots_are_kept_by_the_printed_command(capsys):
    flags = "style.png -o out.mkv --preset draft --codec ffv1 --config looks.toml --keep-workspace"
    flags += " " + " ".join(fast_flags())
    assert cli.main(["edit1.mp4", *flags.split()]) == 0
    approved = read_stack(Path("out.mkv"))
    export("edit2.mp4", "b26 a05")
    capsys.readouterr()
    assert cli.main(["edit2.mp4", *flags.split(), "--conform"]) == 0
    *table, _, command = capsys.readouterr().out.splitlines()
    assert [" ".join(line.split()) for line in table[1:]] == [
        "1 8f to 11f 0f to 3f kept",
        "2 0f to 4f 4f to 8f kept",
        "- 12f to 17f - gone",
    ]
    assert Path("looks.toml").read_text() == LOOKS
    assert Path("looks.edit2.toml").read_text() == LOOKS.replace("'7f'", '"2f"')
    before = read_tree()
    assert cli.main(["edit2.mp4", *flags.split(), "--conform"]) == 0
    assert read_tree() == before
    assert cli.main(shlex.split(command)[1:]) == 0
    np.testing.assert_array_equal(read_stack(Path("out.mkv")), approved[[8, 9, 10, 11, *range(5)]])


def test_longer_shot_keeps_its_look_and_a_new_shot_gets_none(caplog):
    run(stylize, "edit1.mp4", preset="looks.toml")
    result = run(conform, export("edit2.mp4", "d04 c06 b09"), preset="looks.toml")
    statuses = ["new", "kept", "kept, but 16f to 18f are new", "gone"]
    assert [shot.status for shot in result.shots] == statuses
    assert run_next("edit2.mp4", result) == [*range(4), *range(16, 19)]
    assert "--conform" not in caplog.text
    assert [shot.look for shot in FrameStore(Path("out.mkv.vidstyle")).layout.shots] == [0, 0, 1]


def test_third_edit_needs_the_positions_of_the_second(caplog):
    run(stylize, "edit1.mp4", preset="looks.toml")
    Path("looks.edit2.toml").write_text("# mine")
    result = run(conform, export("edit2.mp4", "b06 c06 a06"), preset="looks.toml")
    assert Path("looks.edit2.toml").read_text() == "# mine"
    assert not run_next("edit2.mp4", result)
    with pytest.raises(UsageError, match="had no entry or cut at 7f"):
        run(conform, export("edit3.mp4", "a06 c16"), preset="looks.toml")
    assert not run_next("edit3.mp4", run(conform, "edit3.mp4", preset=result.preset))
    assert "leaving out the entry at 3f, whose shot was not found" in caplog.text


def test_keywords_and_named_cuts_follow_their_shots():
    keywords = {"cuts": ["none", "6f", "12f"], "shots": [{"at": "13f", "strength": 0.5}]}
    run(stylize, "edit1.mp4", **keywords)
    result = run(conform, export("edit2.mp4", "c16 a06 b04"), **keywords)
    assert result.keywords["cuts"] == ["none", "5f", "11f"]
    assert result.keywords["shots"] == [{"at": "2f", "strength": 0.5}]
    assert keywords["shots"][0]["at"] == "13f"
    assert not run_next("edit2.mp4", result)


@pytest.mark.parametrize("keywords", [{"style_blend": [1, 2]}, {"mask": "mask.png"}])
def test_trimmed_shot_is_kept_with_a_blend_or_a_still_mask(keywords):
    styles, mask = ["style.png", "other.png"], np.uint8(np.indices((54, 96))[1] > 48) * 255
    write_png(Path("mask.png"), mask)
    keywords = keywords | STYLED
    run(stylize, export("edit1.mp4", "b06"), styles, **keywords)
    export("edit2.mp4", "b15")
    assert run(conform, "edit2.mp4", styles, **keywords).shots[0].status == "kept"
    write_png(Path("mask.png"), 255 - mask)
    changed = keywords | ({} if "mask" in keywords else {"style_blend": [2, 1]})
    assert run(conform, "edit2.mp4", styles, **changed).shots[0].status.startswith("changed: ")


def test_schedule_is_not_moved_silently(caplog):
    keywords = {"style_schedule": "0f: style.png, 6f: other.png", "style_fade": 0, **STYLED}
    run(stylize, "edit1.mp4", [], **keywords)
    result = run(conform, export("edit2.mp4", "b06 c06"), [], **keywords)
    assert [shot.status for shot in result.shots[:2]] == ["changed: style", "kept"]
    assert "--style-schedule: not moved with the shots" in caplog.text


def test_job_without_the_step_suggests_it_and_loses_nothing(caplog):
    run(stylize, "edit1.mp4")
    approved = [*map(FrameStore(Path("out.mkv.vidstyle")).frame_file, range(12, 17))]
    run(stylize, "edit1.mp4", end="2f")
    assert "--conform" not in caplog.text
    with pytest.raises(Interrupted):
        run(stylize, export("edit2.mp4", "c05 a16"), progress=Recorder(stop_after=1))
    assert "stylizing 2 shots again" in caplog.text
    expected = [*map(Path.read_bytes, approved)]
    result = run(conform, "edit2.mp4")
    assert [shot.status for shot in result.shots] == ["kept", "kept", "gone"]
    assert not run_next("edit2.mp4", result)
    store = FrameStore(Path("out.mkv.vidstyle"))
    assert [store.frame_file(index).read_bytes() for index in range(5)] == expected


def test_step_discards_the_chunks_of_a_job_that_began_without_it():
    """The trimmed shot lacks no frame, so only the step can tell that its chunk is outdated."""
    run(stylize, export("edit1.mp4", "a06"))
    approved = read_stack(Path("out.mkv"))
    with pytest.raises(Interrupted):
        run(stylize, export("edit2.mp4", "a15"), progress=JoinInterrupter())
    assert (read_stack(Path("edit2.mp4")) != approved[1:5]).any()  # the export is lossy
    assert not run_next("edit2.mp4", run(conform, "edit2.mp4"))
    np.testing.assert_array_equal(read_stack(Path("out.mkv")), approved[1:5])


def list_looks():
    return [
        (shot.first, shot.look > 0) for shot in FrameStore(Path("out.mkv.vidstyle")).layout.shots
    ]


def test_named_cut_follows_a_longer_shot():
    keywords = {"cuts": ["none", "6f", "12f"], "shots": [{"at": "2f", "style": "none"}]}
    run(stylize, "edit1.mp4", **keywords)
    result = run(conform, export("edit2.mp4", "a08 b06 c06"), **keywords)
    assert not run_next("edit2.mp4", result)  # the step copies a shot that stays as filmed
    assert list_looks() == [(0, True), (8, False), (14, False)]


def test_repeated_and_split_shots_keep_their_own_looks():
    Path("looks.toml").write_text("[[shots]]\nat = '13f'\nstyle = 'none'")
    run(stylize, export("edit1.mp4", "a06 b06 a06 c06"), preset="looks.toml")
    result = run(conform, export("edit2.mp4", "a06 b06 a03 c04 a36"), preset="looks.toml")
    assert not run_next("edit2.mp4", result)
    assert [has_look for _, has_look in list_looks()] == [False, False, True, False, True]


def test_takes_that_meet_without_a_visible_cut_keep_their_looks():
    Path("looks.toml").write_text(LOOKS.replace("7f", "11f"))
    run(stylize, export("edit1.mp4", "a04 b06 a49"), preset="looks.toml")
    run(conform, export("edit2.mp4", "a09"), preset="looks.toml")
    assert not run(stylize, "edit2.mp4", preset="looks.edit2.toml")
    assert list_looks() == [(0, False), (4, True)]


def test_black_gap_costs_no_shot():
    run(stylize, export("edit1.mp4", "a06 c06"), **STYLED)
    black = [0 * read_shot("a")[0]] * 3
    make_clip(Path("edit2.mp4"), read_shot("a")[:6] + black + read_shot("c")[:6])
    assert not run_next("edit2.mp4", run(conform, "edit2.mp4", **STYLED))
    assert read_stack(Path("out.mkv"))[6:9].max() < 8


def test_step_needs_a_finished_job():
    with pytest.raises(UsageError, match="run the command for the old edit once"):
        run(conform, "edit1.mp4")
    assert not Path("out.mkv.vidstyle").exists()


def with_price(images, text):
    return [cv2.putText(image.copy(), text, (30, 45), 0, 0.6, (255, 255, 255)) for image in images]


def test_corrected_frames_are_stylized_again_and_the_others_stay():
    shot = read_shot("a")
    make_clip(Path("edit1.mp4"), shot[:3] + with_price(shot[3:6], "15") + shot[6:])
    run(stylize, "edit1.mp4", **STYLED)
    approved = read_stack(Path("out.mkv"))
    make_clip(Path("edit2.mp4"), shot[:3] + with_price(shot[3:6], "18") + shot[6:])
    assert run_next("edit2.mp4", run(conform, "edit2.mp4", **STYLED)) == [3, 4, 5]
    is_changed = (read_stack(Path("out.mkv")) != approved).any(axis=(1, 2, 3))
    assert is_changed.tolist() == 3 * [False] + 3 * [True] + 3 * [False]
    assert len(run(stylize, "edit2.mp4", shots=[{"at": "0f", "seed": 1}], **STYLED)) == 9


def test_small_changes_do_not_add_up_over_several_edits():
    def brighten(step):
        images = [np.uint8(x * 0.8 + step * (np.indices(x.shape).sum(0) % 2)) for x in shot]
        return make_clip(Path(f"edit{step}.mkv"), images, codec="ffv1", pix_fmt="bgr0")

    shot, counts = read_shot("a")[:3], []
    run(stylize, brighten(0))
    for step in range(1, 5):
        counts.append(len(run_next(brighten(step), run(conform, brighten(step)))))
    assert counts[0] == 0
    assert sum(counts) == 3


def test_looks_that_meet_within_a_dissolve_are_reported():
    keywords = {"cuts": ["none", "6f"], "shots": [{"at": "7f", "seed": 1}]}
    run(stylize, export("edit1.mp4", "a06 c39"), **keywords)
    first, second = np.array(read_shot("a")), np.array(read_shot("c"))
    weights = np.linspace(0, 1, 8)[1:-1, None, None, None]
    blend = np.uint8(first[5] * (1 - weights) + second[3] * weights)
    make_clip(Path("edit2.mp4"), [*first[:6], *blend, *second[3:]])
    statuses = [shot.status for shot in run(conform, "edit2.mp4", **keywords).shots]
    assert ["dissolve" in status for status in statuses] == [False, True]


@pytest.mark.parametrize("keywords", [{"loop": True}, {"keyframe_interval": 1, "refine": False}])
def test_shot_that_cannot_have_gaps_is_stylized_whole(keywords):
    run(stylize, export("edit1.mp4", "a06"), **keywords)
    result = run(conform, export("edit2.mp4", "a08"), **keywords)
    assert run_next("edit2.mp4", result) == [*range(8)]


@pytest.mark.parametrize("is_lossless", [True, False])
def test_frames_that_a_resumed_job_lacks_are_not_called_new(is_lossless, caplog, monkeypatch):
    def write(name, order):
        images = [image for clip in order for image in read_shot(clip)[:6]]
        options = {"codec": "ffv1", "pix_fmt": "bgr0"} if is_lossless else {}
        return make_clip(Path(name), images, **options)

    shorten_chunks(monkeypatch, 3)
    keywords = cheap_keywords(codec="ffv1", style_weight=0)
    with pytest.raises(Interrupted):
        stylize(write("1.mkv", "ab"), "style.png", "out.mkv", progress=Recorder(7), **keywords)
    run(stylize, "1.mkv")
    saved = FrameStore(Path("out.mkv.vidstyle")).saved_frames()
    assert 0 not in saved
    assert f"has encoded and deleted {12 - len(saved)} frames" in caplog.text
    assert "add --fresh" in caplog.text
    files = {*Path("out.mkv.vidstyle").glob("frames/*")}
    result = run(conform, write("2.mkv", "ba"))
    assert all(map(Path.exists, files))
    # The unchanged shot keeps its chunks.
    assert re.fullmatch("kept" if is_lossless else ".* were deleted", result.shots[1].status)
    assert "new" not in result.shots[1].status
    assert len(run_next("2.mkv", result)) == (0 if is_lossless else 12 - len(saved))


def test_look_follows_a_fast_shot_of_which_the_frame_rate_now_selects_other_frames():
    slow = read_shot("a")[:8]
    fast = [np.roll(image, 5 * n, 1) for n, image in enumerate(read_shot("b")[:8])]
    keywords = {"fps": 12, "shots": [{"at": "12f", "strength": 0.5}]}
    run(stylize, make_clip(Path("edit1.mp4"), slow + fast, rate=24), **keywords)
    result = run(conform, make_clip(Path("edit2.mp4"), slow[1:] + fast, rate=24), **keywords)
    assert result.keywords["shots"] == [{"at": "12f", "strength": 0.5}]


@pytest.mark.parametrize("is_taken_back", [False, True])
def test_first_frames_outlast_a_job_that_forgot_the_step(is_taken_back):
    run(stylize, export("edit1.mp4", "a06"))
    approved = read_stack(Path("out.mkv"))
    run(stylize, export("edit2.mp4", "a15"))
    name, frames = "edit1.mp4", approved
    if is_taken_back:
        run(stylize, name)
        name, frames = "edit2.mp4", approved[1:5]
    result = run(conform, name)
    assert result.shots[0].status.startswith("kept")
    assert not run_next(name, result)
    np.testing.assert_array_equal(read_stack(Path("out.mkv")), frames)


def test_conformed_shots_outlast_a_new_encoding_of_the_old_edit():
    run(stylize, "edit1.mp4")
    result = run(conform, export("edit2.mp4", "c06 b06 a06"))
    run(stylize, "edit1.mp4", strength=0.5)
    assert not run_next("edit2.mp4", result)


def test_replaced_shots_stay_although_the_step_has_brought_them_back():
    run(stylize, "edit1.mp4")
    run(stylize, export("edit2.mp4", "b06"))
    assert all(shot.status.startswith("kept") for shot in run(conform, "edit1.mp4").shots)
    run(stylize, "edit2.mp4", strength=0.5)
    assert not run(stylize, "edit1.mp4")
