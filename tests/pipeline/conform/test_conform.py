"""After a new, lossy export, `conform` keeps the approved frames, and looks follow their shots."""

import shlex
from functools import cache
from pathlib import Path

import cv2
import numpy as np
import pytest

from tests.clips import make_clip, read_frames
from tests.pipeline.helpers import (
    Interrupted,
    Recorder,
    fast_keywords,
    make_style,
    read_stack,
    write_png,
)
from vidstyle import UsageError, cli, conform, stylize
from vidstyle.pipeline.plan.recognition import recognize_frames
from vidstyle.pipeline.workspace.frame_store import FrameStore

MEDIA = Path(__file__).parents[3] / "sample_media"
CLIPS = {"a": "clip.mp4", "b": "cockatoo.mp4", "c": "city.mp4", "d": "rabbit.mp4"}
LOOKS = "seed = 0\n\n[[shots]]  # the bird\nat = '7f'\nstyle = 'other.png'\n"


@cache
def read_shot(name):
    images = read_frames(MEDIA / CLIPS[name])[:9]
    return [cv2.resize(image, (96, 54), interpolation=cv2.INTER_AREA) for image in images]


def export(name, pieces):
    """Writes an edit in H.264. The piece "b14" stands for the frames 1 to 3 of the clip b."""
    images = [x for clip, *ends in pieces.split() for x in read_shot(clip)[slice(*map(int, ends))]]
    return make_clip(Path(name), images)


def run(function, source, styles="style.png", **keywords):
    keywords = fast_keywords(codec="ffv1", frame_iterations=0) | keywords
    if function is conform:
        return conform(source, styles, "out.mkv", **keywords)
    keywords.setdefault("progress", Recorder())
    stylize(source, styles, "out.mkv", keep_workspace=True, overwrite=True, **keywords)
    return keywords["progress"].frames


def run_next(source, result, styles="style.png"):
    return run(stylize, source, styles, preset=result.preset, **result.keywords)


def read_tree():
    return {path: path.read_bytes() for path in Path().rglob("*") if path.is_file()}


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    make_style(Path("style.png"))
    make_style(Path("other.png"), seed=9)
    Path("looks.toml").write_text(LOOKS)
    export("edit1.mp4", "a06 b06 c06")


def test_swapped_and_trimmed_shots_are_kept_by_the_printed_command(capsys):
    flags = "style.png -o out.mkv --preset draft --codec ffv1 --config looks.toml --keep-workspace"
    assert cli.main(["edit1.mp4", *flags.split()]) == 0
    approved = read_stack(Path("out.mkv"))
    export("edit2.mp4", "b26 a05")
    capsys.readouterr()
    assert cli.main(["edit2.mp4", *flags.split(), "--conform"]) == 0
    *table, _, command = capsys.readouterr().out.splitlines()
    assert [" ".join(line.split()) for line in table[1:]] == [
        "1 6f to 11f 0f to 3f kept",
        "2 0f to 5f 4f to 8f kept",
        "- 12f to 17f - gone",
    ]
    assert Path("looks.toml").read_text() == LOOKS
    assert Path("looks.edit2.toml").read_text() == LOOKS.replace("'7f'", '"2f"')
    before = read_tree()
    assert cli.main(["edit2.mp4", *flags.split(), "--conform"]) == 0
    assert read_tree() == before
    assert cli.main(shlex.split(command)[1:]) == 0
    np.testing.assert_array_equal(read_stack(Path("out.mkv")), approved[[8, 9, 10, 11, *range(5)]])


def test_longer_shot_keeps_its_look_and_a_new_shot_gets_none():
    run(stylize, "edit1.mp4", preset="looks.toml")
    result = run(conform, export("edit2.mp4", "d04 c06 b09"), preset="looks.toml")
    assert [shot.status for shot in result.shots] == ["new", "kept", "3 frames are new", "gone"]
    assert run_next("edit2.mp4", result) == [*range(4), *range(10, 19)]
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
    run(stylize, "edit1.mp4", styles, **keywords)
    export("edit2.mp4", "b15")
    assert run(conform, "edit2.mp4", styles, **keywords).shots[0].status == "kept"
    write_png(Path("mask.png"), 255 - mask)
    changed = keywords | ({} if "mask" in keywords else {"style_blend": [2, 1]})
    assert run(conform, "edit2.mp4", styles, **changed).shots[0].status.startswith("changed: ")


def test_schedule_is_not_moved_silently(caplog):
    keywords = {"style_schedule": "0f: style.png, 6f: other.png", "style_fade": 0}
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


def list_looks():
    return [
        (shot.first, shot.look > 0) for shot in FrameStore(Path("out.mkv.vidstyle")).layout.shots
    ]


def test_named_cut_follows_a_longer_shot():
    keywords = {"cuts": ["none", "6f", "12f"], "shots": [{"at": "2f", "style": "none"}]}
    run(stylize, "edit1.mp4", **keywords)
    result = run(conform, export("edit2.mp4", "a08 b06 c06"), **keywords)
    assert run_next("edit2.mp4", result) == [*range(8)]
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
    run(stylize, "edit1.mp4")
    black = [0 * read_shot("a")[0]] * 3
    make_clip(Path("edit2.mp4"), read_shot("a")[:6] + black + read_shot("c")[:6])
    assert not run_next("edit2.mp4", run(conform, "edit2.mp4"))
    assert read_stack(Path("out.mkv"))[6:9].max() < 8


def test_step_needs_a_finished_job():
    with pytest.raises(UsageError, match="run the command for the old edit once"):
        run(conform, "edit1.mp4")
    assert not Path("out.mkv.vidstyle").exists()


def test_takes_that_differ_in_one_spot_are_not_confused():
    random = np.random.default_rng(0)
    scene = random.integers(40, 200, 576)
    takes = [
        scene + 30 * (np.arange(576) // 4 == np.arange(x, x + 8)[:, None]) for x in (0, 20, 40)
    ]
    stored = np.uint8(np.concatenate(takes[:2]))
    second, third = (np.uint8(take + random.integers(-2, 3, take.shape)) for take in takes[1:])
    assert recognize_frames(second[2:], stored).tolist() == [*range(10, 16)]
    assert recognize_frames(third, stored).max() == -1
