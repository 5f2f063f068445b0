"""A job stylizes only the shots that its workspace lacks, and equals a fresh job."""

import shutil

import numpy as np
import pytest

from tests.pipeline.helpers import (
    FAST_KEYWORDS,
    Interrupted,
    JoinInterrupter,
    Recorder,
    make_style,
    read_stack,
    write_png,
)
from tests.pipeline.plan.film import SHOTS, Film
from tests.scenes import procedural_image
from vidstyle.pipeline.workspace.directory import Workspace


def test_new_look_costs_its_shot(finished_film):
    film = finished_film
    approved = read_stack(film.output)
    other = make_style(film.directory / "other.png", seed=9)
    recorder = film.revise(shots=[{"at": "4f", "style": other}])
    assert recorder.reports == ["Reusing 1 of 2 shots (3 of 6 frames); changed in the rest: style."]
    assert (recorder.started, recorder.frames) == ([(6, 3)], [3, 4, 5])
    is_changed = (read_stack(film.output) != approved).any(axis=(1, 2, 3))
    assert is_changed.tolist() == 3 * [False] + 3 * [True]


@pytest.mark.parametrize(
    ("edit", "stylized"), [("ba", []), ("cab", [0, 1, 2]), ("b", []), ("aba", [])]
)
def test_shots_are_found_in_a_new_edit(finished_film, edit, stylized):
    finished_film.edit(edit)
    assert finished_film.revise().frames == stylized


def test_trial_of_one_shot_counts_for_the_whole_film(film):
    film.run(start="3f")
    assert film.revise().frames == [0, 1, 2]


def test_changed_setting_is_named(plain_film):
    plain_film.run()
    (report,) = plain_film.run(style_scale=2).reports
    assert report == "Reusing 0 of 2 shots (0 of 6 frames); changed in the rest: --style-scale."


def test_change_to_and_from_the_footage_names_only_the_style(finished_film):
    for shots in [{"at": "4f", "style": "none"}], [{"at": "4f", "seed": 1}]:
        (report,) = finished_film.run(shots=shots).reports
        assert report == "Reusing 1 of 2 shots (3 of 6 frames); changed in the rest: style."


def test_mask_that_is_saved_again_costs_its_shot(film):
    masks = film.directory / "masks"
    masks.mkdir()
    mask = np.zeros((32, 48), np.uint8)
    mask[:, :24] = 255
    for index in range(6):
        write_png(masks / f"{index}.png", mask)
    film.run(mask=[masks])
    write_png(masks / "4.png", 255 - mask)
    assert film.revise(mask=[masks]).frames == [3, 4, 5]


def test_painting_that_is_saved_again_costs_its_shot(film):
    painting = write_png(film.directory / "frame_000001.png", procedural_image(32, 48, 1))
    film.run(keyframes=[painting])
    write_png(painting, procedural_image(32, 48, 2))
    assert film.revise(keyframes=[painting]).frames == [0, 1, 2]


@pytest.mark.parametrize("keywords", [{"loop": True}, {"recolor_style": True}], ids=str)
def test_first_shot_reaches_the_last_where_it_should(plain_film, keywords):
    film = plain_film
    film.run(**keywords)
    film.edit("cb")
    assert film.run(**keywords).frames == [*range(6)]


@pytest.mark.parametrize("typo", [{"style_weight": 3}, {"strength": 0.1, "keep_workspace": False}])
def test_mistyped_flag_and_interruption_lose_nothing(finished_film, typo):
    with pytest.raises(Interrupted):
        finished_film.run(JoinInterrupter(), **typo)
    assert not finished_film.revise(strength=0.5).frames


def test_kept_workspace_sets_the_replaced_shots_aside(finished_film):
    film = finished_film

    def list_files(workspace):
        return {file.relative_to(workspace) for file in workspace.rglob("*") if file.is_file()}

    film.edit("ac")
    film.revise()
    assert len([*film.workspace.glob("replaced/frames/*.png")]) == 3
    shutil.rmtree(film.workspace / "replaced")
    assert list_files(film.workspace) == list_files(film.directory / "fresh.mkv.vidstyle")


def test_wrong_command_is_taken_back_without_stylizing(finished_film):
    film = finished_film
    approved = read_stack(film.output)
    with pytest.raises(Interrupted):
        film.run(Recorder(stop_after=1), seed=2)
    film.edit("c")
    film.run(seed=1)
    film.run(seed=1, strength=0.5)  # replaces no shot
    film.edit("ab")
    assert not film.run().frames
    np.testing.assert_array_equal(read_stack(film.output), approved)


def test_only_one_replaced_version_stays(plain_film):
    film = plain_film
    for seed in range(2):
        film.run(seed=seed)
    with pytest.raises(Interrupted):
        film.run(JoinInterrupter(), seed=2)
    film.run(seed=2)
    assert len([*film.workspace.rglob("*.png")]) == 12
    assert not film.run(seed=1).frames


def test_interrupted_job_outlasts_a_new_encoding_while_there_is_room(plain_film):
    film = plain_film
    film.run()
    with pytest.raises(Interrupted):
        film.run(Recorder(stop_after=3), seed=1)
    film.run(strength=0.5)
    assert {*film.run(seed=1).frames} <= {3, 4, 5}


def test_chunks_with_the_colours_of_1_10_are_encoded_again(plain_film, monkeypatch):
    def list_chunks():
        plain_film.run(preserve_color=1)
        return {*plain_film.workspace.glob("chunks/*")}

    with monkeypatch.context() as patch:
        name = "vidstyle.pipeline.plan.fingerprint._describe_finishing"
        patch.setattr(name, lambda _: {"--preserve-color": "1.0"})
        old = list_chunks()
    assert old.isdisjoint(list_chunks())


def test_kept_workspace_outlasts_its_manifest(plain_film):
    plain_film.run()
    (plain_film.workspace / "job.json").unlink()
    assert not plain_film.run(keep_workspace=False).frames
    assert len([*plain_film.workspace.glob("frames/*.png")]) == 6


def test_kept_workspace_keeps_its_cuts_under_another_detector(plain_film, monkeypatch):
    def count_shots(**keywords):
        plain_film.run(cuts=[], **keywords)
        return len(Workspace(plain_film.workspace).read_layout().shots)

    assert count_shots() == 2
    monkeypatch.setattr("vidstyle.pipeline.plan.scans.__version__", "later")
    monkeypatch.setattr("vidstyle.shots.cuts._explain_cut", lambda *_: "")
    assert count_shots() == count_shots(start="1f") == 2
    assert count_shots(fresh=True) == 1


@pytest.mark.parametrize("codec", ["h264", "hevc"])
def test_chunks_of_short_shots_join_after_a_new_edit(plain_film, codec):
    film = plain_film
    film.run(codec=codec)
    film.edit("bca")
    assert film.revise(codec=codec).frames == [3, 4, 5]
    assert len(read_stack(film.output)) == 9


def test_noisy_shot_does_not_depend_on_its_place(tmp_path, monkeypatch):
    """Uses the whole default method, of which nothing may pass from one shot to the next."""
    film = Film(tmp_path, FAST_KEYWORDS)
    noise = np.random.default_rng(0).normal(0, 6, (9, 32, 48, 3))
    monkeypatch.setitem(SHOTS, "n", [*(SHOTS["b"][0] + noise).clip(0, 255).astype(np.uint8)])
    film.edit("n")
    film.run(cuts=["none"])
    film.edit("an")
    assert film.revise(cuts=["none", "3f"]).frames == [0, 1, 2]


def test_output_size_counts_for_a_shot_that_borrows_a_painting(film):
    painting = write_png(film.directory / "frame_000004.png", procedural_image(32, 48, 1))
    film.style = []
    film.run(keyframes=[painting], render_size=24, size=36)
    assert film.run(keyframes=[painting], render_size=24).frames == [*range(6)]
