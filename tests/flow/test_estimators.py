"""What can be relied on for optical flow: it is near the exact one, or read from files."""

from __future__ import annotations

from collections.abc import Callable
from fractions import Fraction
from pathlib import Path
from types import SimpleNamespace

import cv2
import numpy as np
import pytest
import torch

from tests.scenes import Scene
from vidstyle.errors import MediaError
from vidstyle.flow.estimators import ESTIMATORS, make_flows
from vidstyle.flow.warp import ends_outside
from vidstyle.types import Frame

FILM = Scene(size=(96, 128), pan=(3, -2), zoom=1, turn=0, disc_radius=0)


def frame(t: int) -> Frame:
    return Frame(t, Fraction(t, 24), FILM.frame(t))


@pytest.mark.parametrize("name", ["farneback", "files"])
def test_flow_points_from_the_current_frame_to_the_other_one(name: str, tmp_path: Path) -> None:
    estimator = name
    if name == "files":
        cv2.writeOpticalFlow(str(tmp_path / "backward_2_1.flo"), FILM.flow(1, 0))
        cv2.writeOpticalFlow(str(tmp_path / "forward_1_2.flo"), FILM.flow(0, 1))
        estimator = str(tmp_path)
    for current, other in ((1, 0), (0, 1)):
        flow = make_flows(estimator)(frame(current), frame(other))
        assert flow.shape == (96, 128, 2)
        assert flow.dtype == np.float32
        wrong = (flow - FILM.flow(current, other))[16:-16, 16:-16]
        assert np.median(np.hypot(wrong[..., 0], wrong[..., 1])) < 0.2


def test_farneback_is_refined() -> None:
    """Without the refinement, a quarter of the vectors are off by more than a pixel."""
    film = Scene()
    wrong = ESTIMATORS["farneback"](film.frame(1), film.frame(0)) - film.flow(1, 0)
    assert (np.hypot(wrong[..., 0], wrong[..., 1]) > 1)[film.visible(1, 0)].mean() < 0.03


def test_noise_does_not_make_the_flow_ripple() -> None:
    noises = np.random.default_rng(0).normal(0, 4, (2, 96, 128, 3))
    one, other = (FILM.frame(0) + noises).clip(0, 255).astype(np.uint8)
    flow = ESTIMATORS["farneback"](one, other)
    ripples = flow - cv2.GaussianBlur(flow, (0, 0), 3)
    assert ripples.std() < 0.005  # 0.007 without the bilateral filter


def test_small_pictures_have_flow_too() -> None:
    for size in ((1, 1), (12, 40), (40, 12), (65, 33)):
        picture = np.random.default_rng(0).integers(0, 255, (*size, 3), dtype=np.uint8)
        flow = ESTIMATORS["farneback"](picture, picture)
        assert flow.shape == (*size, 2)
        assert np.abs(flow).max() < 0.5


def test_raft_input_is_padded_and_normalised(monkeypatch: pytest.MonkeyPatch) -> None:
    """Uses a fake network, since RAFT's weights would have to be downloaded."""

    class Network(torch.nn.Module):
        def forward(self, current: torch.Tensor, reference: torch.Tensor) -> list[torch.Tensor]:
            assert current.shape == reference.shape == (1, 3, 128, 136)
            assert current.min() >= -1
            assert current.max() <= 1
            return [
                torch.zeros(1, 2, 128, 136),
                torch.tensor([2.0, -1.0])[None, :, None, None].expand(1, 2, 128, 136),
            ]

    make: Callable[..., Network] = lambda **_: Network()  # noqa: E731
    module = SimpleNamespace(raft_large=make, Raft_Large_Weights=SimpleNamespace(DEFAULT=None))
    for name in ("torchvision", "torchvision.models", "torchvision.models.optical_flow"):
        monkeypatch.setitem(__import__("sys").modules, name, module)
    picture = Frame(0, Fraction(0), np.full((96, 130, 3), 255, np.uint8))
    flow = make_flows("raft")(picture, picture)
    assert flow.shape == (96, 130, 2)
    assert (flow == (2, -1)).all()


def test_flo_files_are_read_and_fitted_to_the_frame(tmp_path: Path) -> None:
    """Where the motion is unknown, it leads outside the picture."""
    path = tmp_path / "backward_2_1.flo"
    values = np.full((48, 32, 2), (1, -2), "<f4")
    values[:5] = np.nan
    values[5:10] = 1e10
    head = np.array(202021.25, "<f4").tobytes() + np.array([32, 48], "<i4").tobytes()
    path.write_bytes(head + values.tobytes())
    flow = make_flows(str(tmp_path))(frame(1), frame(0))
    np.testing.assert_allclose(flow[20:], np.broadcast_to((4, -4), (76, 128, 2)))
    assert ends_outside(flow, tolerance=1)[:20].all()


def test_damaged_files_are_explained(tmp_path: Path) -> None:
    (tmp_path / "backward_2_1.flo").write_bytes(b"PIEH")
    with pytest.raises(MediaError, match=r"backward_2_1\.flo: is missing, damaged"):
        make_flows(str(tmp_path))(frame(1), frame(0))
