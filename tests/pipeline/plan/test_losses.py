"""No ordinary command deletes finished work, replaces a user's file, or drops a look."""

import json
from fractions import Fraction
from functools import partial

import av
import numpy as np
import pytest
import torch

from tests.pipeline.helpers import Interrupted, Recorder, make_style, make_video, read_stack
from tests.pipeline.plan.film import SHOTS
from tests.scenes import Scene
from vidstyle import (
    BatchError,
    MediaError,
    UsageError,
    WeightsError,
    conform,
    stylize,
    stylize_batch,
)
from vidstyle.limits import MAX_STYLES
from vidstyle.networks.weights import _read_state, weights_file


@pytest.mark.parametrize(
    "keywords",
    [
        {"keep_workspace": False},
        {"end": "2f"},
        {"start": "3f", "keep_workspace": False},
        {"end": "4f", "content_weight": 2},
        {"end": "60s", "seed": 2},
    ],
)
def test_kept_workspace_outlasts_other_jobs(plain_film, keywords):
    film = plain_film
    film.run()
    for _ in range(2):
        film.run(**keywords)
    assert not film.run().frames


def test_kept_workspace_of_a_range_holds_only_two_versions(plain_film):
    film = plain_film
    for seed in range(3):
        film.run(end="2f", seed=seed)
    assert len([*film.workspace.glob("frames/*.png")]) == 2
    assert len([*film.workspace.rglob("*.png")]) == 4


def test_fresh_job_no_longer_keeps_the_workspace(plain_film):
    film = plain_film
    film.run()
    assert len(film.run(fresh=True, keep_workspace=False).frames) == 6
    assert not film.workspace.exists()


def test_trial_leaves_an_interrupted_job(plain_film, caplog):
    film = plain_film
    with pytest.raises(Interrupted):
        film.run(Recorder(stop_after=5), keep_workspace=False)
    film.run(end="2f", keep_workspace=False)
    assert "stays, since it holds another job" in caplog.text
    assert {*film.run(keep_workspace=False).frames} <= {5}
    assert not film.workspace.exists()


def test_refused_fresh_job_deletes_nothing(finished_film):
    film = finished_film
    with pytest.raises(UsageError, match="name the same shot"):
        film.run(fresh=True, shots=[{"at": "1f"}, {"at": "2f"}])
    with pytest.raises(WeightsError):
        film.run(fresh=True, model=film.style)
    with pytest.raises(UsageError, match="cuda:99"):
        film.run(fresh=True, workers=2, device="cuda:99")
    assert not film.run().frames


@pytest.mark.parametrize("workers", [None, 1])
def test_refused_fresh_batch_deletes_nothing(tmp_path, workers):
    (tmp_path / "in").mkdir()
    make_video(tmp_path / "in" / "a.mkv")
    keywords = {"style_weight": 0, "keep_workspace": True, "overwrite": True}
    run = partial(stylize_batch, tmp_path / "in", [], tmp_path / "out", **keywords)
    run()
    with pytest.raises(BatchError):
        run(fresh=True, workers=workers, shots=[{"at": "1f"}, {"at": "2f"}])
    assert len([*tmp_path.glob("out/*.vidstyle/frames/*.png")]) == 6


@pytest.mark.parametrize(
    ("output", "name"), [("a.mkv", ""), ("a.gif", ""), ("frames", "frame_000004.png")]
)
def test_file_that_appears_during_a_job_is_not_replaced(film, output, name):
    output = film.directory / output
    file = output / name

    class Exporter(Recorder):
        def frame(self, *_):
            file.parent.mkdir(exist_ok=True)
            file.write_text("mine")

    with pytest.raises(MediaError, match="has appeared meanwhile; move it away, or add"):
        stylize(film.video, film.style, output, style_weight=0, progress=Exporter())
    assert file.read_text() == "mine"
    file.unlink()
    stylize(film.video, film.style, output, style_weight=0, progress=(recorder := Recorder()))
    assert not recorder.frames
    assert len(read_stack(output)) == 6


def write_timed(path, count, clock, delays):
    """Writes shots of 8 frames at 30 fps, in which the frames of `delays` are late, in seconds."""
    scene = Scene(size=(32, 48))
    with av.open(str(path), "w") as container:
        stream = container.add_stream("libx264", 30, {"qp": "0"}, width=48, height=32)
        stream.time_base = stream.codec_context.time_base = Fraction(1, clock)
        for index in range(count):
            frame = av.VideoFrame.from_ndarray(scene.frame(index / 4), "rgb24")
            frame.time_base = Fraction(1, clock)
            frame.pts = round(clock * (index / 30 + delays.get(index, 0)))
            container.mux(stream.encode(frame))
        container.mux(stream.encode())


def run_timed(film, path):
    film.video, film.cuts = path, ["none", "8f", "16f"]
    return film.run(style_weight=0).frames


@pytest.mark.parametrize(
    ("name", "clock", "late"),
    [
        ("in.mkv", 1000, {20: 0.003}),
        ("in.mp4", 1000, {23: 0.21}),
        ("in.mp4", 90000, {20: 0.003}),
        ("in.mp4", 90000, {23: 0.21}),
    ],
)
def test_late_frame_costs_only_its_shot(film, name, clock, late):
    for delays in {}, late:
        write_timed(film.directory / name, 24, clock, delays)
        stylized = run_timed(film, film.directory / name)
    assert stylized == [*range(16, 24)]


def write_as_1_8(film):
    """Gives a workspace the format of 1.8.0, and removes the fields that its layout lacked."""
    manifest = json.loads((film.workspace / "job.json").read_text()) | {"format": 2}
    for name in "is_kept", "is_trial", "retained":
        del manifest["layout"][name]
    (film.workspace / "job.json").write_text(json.dumps(manifest))


def test_irregular_video_keeps_the_shots_of_1_8(film, monkeypatch):
    write_timed(film.video, 24, 1000, {20: 0.003})
    with monkeypatch.context() as patch:
        patch.setattr("vidstyle.pipeline.plan.scans.snap_to_frame_rate", lambda times, _: times)
        patch.setattr("vidstyle.pipeline.plan.scans.__version__", "earlier")
        run_timed(film, film.video)
    write_as_1_8(film)
    film.run(style_weight=0, end="2f")
    assert not run_timed(film, film.video)


@pytest.mark.parametrize("is_old", [False, True])
def test_all_weights_of_a_model_count(film, is_old, monkeypatch):
    state, model = _read_state(weights_file(), "features."), film.directory / "model.pth"
    state = {
        name: state[name].clone() for name in sorted(state, key=lambda x: int(x.split(".")[1]))
    }
    torch.save(state, model)
    with monkeypatch.context() as patch:
        if is_old:
            patch.setattr(
                "vidstyle.pipeline.plan.fingerprint.HUB_MODELS", {"": ("", model.parent.name)}
            )
        film.run(model=model, end="1f")
    if is_old:
        write_as_1_8(film)
    assert not film.run(model=model, end="1f").frames
    state["features.17.weight"].neg_()
    torch.save(state, model)
    assert film.run(model=model, end="1f").frames == [0]


def find_filmed(film, first=0):
    """Returns the numbers of the output's frames that equal those of the input."""
    frames = zip(read_stack(film.output), [*SHOTS["a"], *SHOTS["b"]][first:], strict=False)
    return [number for number, pair in enumerate(frames, first) if np.array_equal(*pair)]


def test_shots_of_several_files_add_up_and_the_later_wins(film):
    files = [film.directory / name for name in ("a.toml", "b.toml")]
    files[0].write_text("shots = [{at = '0f', style = 'none'}, {at = '3f', style = 'none'}]")
    files[1].write_text("shots = [{at = '5f', seed = 1}]")
    film.run(preset=files)
    assert find_filmed(film) == [0, 1, 2]
    film.run(preset=files[::-1])
    assert find_filmed(film) == [*range(6)]


@pytest.mark.parametrize(
    ("at", "start", "end", "filmed"),
    [(2, 0, 2, [0, 1]), (0, 2, 5, [2]), (5, 1, 4, [3]), (2, 3, 6, []), (3, 0, 3, [])],
)
def test_range_keeps_the_look_of_a_shot_that_it_shows_in_part(film, at, start, end, filmed):
    film.run(shots=[{"at": f"{at}f", "style": "none"}], start=f"{start}f", end=f"{end}f")
    assert find_filmed(film, start) == filmed


def test_schedule_may_repeat_a_style_beyond_the_limit(film):
    styles = film.style, make_style(film.directory / "other.png", seed=9)
    count = MAX_STYLES + 6
    schedule = ", ".join(f"{n / 5000:.4f}: {styles[n % 2]}" for n in range(count))
    film.style = []
    film.run(style_schedule=schedule, style_fade=0.2, end="2f")
    assert len(read_stack(film.output)) == 2


def test_loop_keeps_its_last_shot_although_a_cut_is_now_found_at_the_seam(plain_film, monkeypatch):
    film, name = plain_film, "vidstyle.pipeline.plan.fingerprint.closes_loop"
    monkeypatch.setattr(name, lambda source, settings, shot: shot.start > 0)
    film.run(loop=True)
    write_as_1_8(film)
    monkeypatch.setattr(name, lambda *_: False)
    assert not film.run(loop=True).frames


def test_conform_discards_frames_of_the_new_edit_that_nobody_has_checked(plain_film):
    """Such frames, without proofs, stem from `--conform` of 1.9.0."""
    film = plain_film
    film.run()
    approved = {*film.workspace.glob("proofs/*")}
    film.edit("c")
    with pytest.raises(Interrupted):
        film.run(Recorder(stop_after=3))
    for proof in {*film.workspace.glob("proofs/*")} - approved:
        proof.unlink()
    conform(film.video, film.style, film.output, cuts=film.cuts, **film.settings)
    assert film.run().frames == [0, 1, 2]
