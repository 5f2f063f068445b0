"""Tests of jobs for which DINOv2 is missing, damaged or not needed."""

import re
import shutil
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest
import torch

from benchmarks.styles import SAMPLES
from tests.conftest import configure_hub
from tests.pipeline.helpers import (
    Interrupted,
    Recorder,
    fast_flags,
    fast_keywords,
    make_style,
    make_symlink,
    make_wooden_take,
    read_files,
    read_stack,
)
from vidstyle import cli, stylize
from vidstyle.config.settings import Settings
from vidstyle.errors import WeightsError
from vidstyle.networks import weights
from vidstyle.subjects import people


@pytest.fixture
def restart(tmp_path, monkeypatch):
    """Returns a function that acts like a new process, offline, with or without cached models."""
    full_cache = weights.download_dinov2().parents[3]

    def switch(has_models):
        configure_hub(monkeypatch, str(full_cache if has_models else tmp_path), offline=True)
        people._prefer_dinov2.cache_clear()
        weights.load_dinov2.cache_clear()

    yield switch
    switch(has_models=True)


@pytest.fixture
def run(tmp_path):
    """Returns a function that stylizes a wooden wall into a directory, with `--model FILE`."""
    source = make_wooden_take(tmp_path / "in.mkv", 5)
    keywords = fast_keywords(model=weights.weights_file(), keyframe_interval=2)
    keywords |= {"coarse_to_fine": False, "network_width": "full", "frame_iterations": 0}
    return lambda name, **options: stylize(
        source, SAMPLES / "style.jpg", tmp_path / name, **keywords, **options
    )


def test_job_without_dinov2_warns_once_and_protects_the_hue_of_skin(run, restart, caplog):
    red, _, blue = read_stack(run("model")).mean(axis=(1, 2)).T
    assert (blue > red).all()
    restart(has_models=False)
    red, _, blue = read_stack(run("hue")).mean(axis=(1, 2)).T
    assert (red > blue).all()
    (warning,) = caplog.messages
    assert "by the hue of skin alone" in warning
    assert "cannot download DINOv2 (facebook/dinov2-small)" in warning


def test_quiet_command_warns_of_smeared_faces(restart, tmp_path, capsys):
    flags = fast_flags(model=weights.weights_file())
    restart(has_models=False)
    style = str(make_style(tmp_path / "style.png"))
    assert cli.main([style, style, "-o", str(tmp_path / "out.png"), "-q", "--loop", *flags]) == 0
    (line,) = capsys.readouterr().err.splitlines()
    assert line.startswith("warning: cannot download DINOv2")
    assert "faces are smeared" in line


@pytest.mark.parametrize("status", [None, 401, 403, 404, 429, 503])
def test_failing_connection_does_not_decide_the_look(status, restart, monkeypatch):
    def fail(*_):
        cause = OSError(f"HTTP status {status}") if status else TimeoutError()
        cause.response = status and SimpleNamespace(status_code=status)
        raise FileNotFoundError("not in the cache") from cause

    settings = Settings.load(model=weights.weights_file())
    restart(has_models=True)
    with monkeypatch.context() as patch:
        patch.setattr(weights, "download_file", fail)
        patch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", False)
        with pytest.raises(WeightsError, match="HF_HUB_OFFLINE=1") as raised:
            people.choose_detector(settings)
    assert ("run the same command again later" in str(raised.value)) == (status in (429, 503))
    assert people.choose_detector(Settings()) == "dinov2"


def test_advice_of_a_busy_hub_works(restart, tmp_path, monkeypatch):
    def fail(*_, **__):
        error = OSError("HTTP status 503")
        error.response = SimpleNamespace(status_code=503)
        raise error

    settings = Settings.load(model=weights.weights_file())
    restart(has_models=False)
    with monkeypatch.context() as patch:
        patch.setattr("huggingface_hub.get_hf_file_metadata", fail)
        patch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", False)
        with pytest.raises(WeightsError, match="with HF_HUB_OFFLINE=1, the job runs now"):
            people.choose_detector(settings)
        with pytest.raises(WeightsError, match="--fresh with HF_HUB_OFFLINE=1"):
            people.load_detector("dinov2", torch.device("cpu"))
        with pytest.raises(WeightsError, match="cannot download VGG-16") as raised:
            people.choose_detector(Settings())
        assert "OFFLINE" not in str(raised.value)
    assert people.choose_detector(settings) == "hue"


def link_model(cache, data):
    """Puts DINOv2 into a cache whose blob links to a file outside the model's directory."""
    file = cache.joinpath(*weights.download_dinov2().parts[-4:])
    shared, blob = cache / "blobs" / "1234", file.parents[2] / "blobs" / "1234"
    for path in file, shared, blob:
        path.parent.mkdir(parents=True)
    shared.write_bytes(data)
    make_symlink(blob, Path("..", "..", "blobs", "1234"))
    make_symlink(file, Path("..", "..", "blobs", "1234"))
    return file.parents[2], shared


def test_advice_to_delete_names_a_linked_file(restart, tmp_path):
    directory, shared = link_model(tmp_path, b"damaged")
    restart(has_models=False)
    with pytest.raises(WeightsError, match=re.escape(f"delete {directory} and {shared.resolve()}")):
        people.load_detector("dinov2", torch.device("cpu"))


@pytest.mark.skipif(not shutil.which("cp"), reason="needs the cp command")
def test_advice_to_copy_works_with_a_linked_file(restart, tmp_path):
    directory, _ = link_model(tmp_path / "other", weights.download_dinov2().read_bytes())
    page = (SAMPLES.parent / "docs" / "install.md").read_text("utf-8")
    (command,) = re.findall(r"`(cp -\w+)`", page)
    subprocess.run([*command.split(), directory, tmp_path], check=True)
    shutil.rmtree(tmp_path / "other")
    restart(has_models=False)
    people.load_detector("dinov2", torch.device("cpu"))


def test_job_that_stylizes_nothing_does_not_ask_for_dinov2(run, restart, caplog):
    restart(has_models=False)
    run("copy", style_weight=0)
    assert "DINOv2" not in caplog.text


@pytest.mark.slow
def test_job_that_began_without_dinov2_starts_again_with_it(run, restart):
    restart(has_models=False)
    by_hue = read_files(run("hue"))
    with pytest.raises(Interrupted):
        run("resumed", progress=Recorder(stop_after=2))
    restart(has_models=True)
    progress = Recorder()
    assert read_files(run("resumed", progress=progress)) == read_files(run("whole")) != by_hue
    assert "detector of people" in progress.reports[0]


@pytest.mark.slow
def test_job_that_began_with_dinov2_keeps_its_frames_for_the_model(run, restart):
    with pytest.raises(Interrupted):
        run("resumed", progress=Recorder(stop_after=2))
    restart(has_models=False)
    with pytest.raises(WeightsError, match="this job began with DINOv2"):
        run("resumed")
    restart(has_models=True)
    progress = Recorder()
    assert read_files(run("resumed", progress=progress)) == read_files(run("whole"))
    assert progress.started[0][1] > 0


@pytest.mark.slow
def test_finished_frames_are_encoded_without_dinov2(run, restart):
    expected = read_stack(run("kept.mp4", keep_workspace=True, strength=0.5))
    run("kept.mp4", keep_workspace=True, overwrite=True)
    restart(has_models=False)
    again = {"keep_workspace": True, "overwrite": True, "strength": 0.5}
    assert (read_stack(run("kept.mp4", **again)) == expected).all()
    assert (read_stack(run("kept.mp4", **again, fresh=True)) != expected).any()


@pytest.mark.parametrize("damage", ["truncated", "zeros"])
def test_damaged_dinov2_gets_one_line(damage, restart, tmp_path, capsys):
    intact, flags = weights.download_dinov2(), fast_flags(model=weights.weights_file())
    data = bytearray(intact.read_bytes())
    data[10**7 : None if damage == "truncated" else 10**7 + 4096] = bytes(4096)
    file = tmp_path.joinpath(*intact.parts[-4:])
    file.parent.mkdir(parents=True)
    file.write_bytes(data)
    restart(has_models=False)
    style = str(make_style(tmp_path / "style.png"))
    assert cli.main([style, style, "-o", str(tmp_path / "out.png"), "-q", *flags]) == 1
    (line,) = capsys.readouterr().err.splitlines()
    assert f"damaged; delete {file.parents[2]} to download it again" in line


@pytest.mark.slow
@pytest.mark.parametrize(
    ("keywords", "needs_dinov2"),
    [
        ({"preset": "gatys"}, False),
        ({"preset": "ruder"}, False),
        ({"saliency": False, "preserve_skin": 0}, False),
        ({"saliency": False}, True),
        ({"preset": "film"}, True),
    ],
    ids=str,
)
def test_only_settings_that_protect_people_ask_for_dinov2(
    run, restart, caplog, keywords, needs_dinov2
):
    restart(has_models=False)
    run("out", end="2f", **keywords)
    assert ("DINOv2" in caplog.text) == needs_dinov2
