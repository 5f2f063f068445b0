"""Tests for the flow estimators and the .flo reader."""

import sys
from fractions import Fraction
from pathlib import Path
from types import SimpleNamespace

import cv2
import numpy as np
import pytest
import torch

from tests.scenes import Scene
from vidstyle.errors import MediaError
from vidstyle.flow.estimators import create_flow_estimator, farneback
from vidstyle.ops.warp import out_of_view_mask
from vidstyle.types import Frame

SCENE = Scene(size=(96, 128), pan=(3, -2), zoom=1, turn=0, disc_radius=0)


def frame(t: int) -> Frame:
    return Frame(t, Fraction(t, 24), SCENE.frame(t))


@pytest.mark.parametrize("name", ["farneback", "files"])
def test_flow_points_from_current_frame_into_reference(name: str, tmp_path: Path) -> None:
    estimator = name
    if name == "files":
        cv2.writeOpticalFlow(str(tmp_path / "backward_2_1.flo"), SCENE.flow(1, 0))
        cv2.writeOpticalFlow(str(tmp_path / "forward_1_2.flo"), SCENE.flow(0, 1))
        estimator = str(tmp_path)
    for current, reference in ((1, 0), (0, 1)):
        flow = create_flow_estimator(estimator).estimate(frame(current), frame(reference))
        assert flow.shape == (96, 128, 2)
        assert flow.dtype == np.float32
        error = (flow - SCENE.flow(current, reference))[16:-16, 16:-16]
        assert np.median(np.hypot(error[..., 0], error[..., 1])) < 0.2


def test_farneback_is_refined() -> None:
    """Without the refinement, a quarter of the vectors are off by more than a pixel."""
    scene = Scene()
    error = farneback(scene.frame(1), scene.frame(0)) - scene.flow(1, 0)
    assert (np.hypot(error[..., 0], error[..., 1]) > 1)[scene.visible(1, 0)].mean() < 0.03


def test_farneback_handles_tiny_images() -> None:
    for size in ((1, 1), (12, 40), (40, 12), (65, 33)):
        image = np.random.default_rng(0).integers(0, 255, (*size, 3), dtype=np.uint8)
        flow = farneback(image, image)
        assert flow.shape == (*size, 2)
        assert np.abs(flow).max() < 0.5


def test_raft_input_is_padded_and_normalized(monkeypatch: pytest.MonkeyPatch) -> None:
    """Uses a fake network, since RAFT's weights would have to be downloaded."""

    class FakeRaft(torch.nn.Module):
        def forward(self, current: torch.Tensor, reference: torch.Tensor) -> list[torch.Tensor]:
            assert current.shape == reference.shape == (1, 3, 128, 136)
            assert current.min() >= -1
            assert current.max() <= 1
            return [
                torch.zeros(1, 2, 128, 136),
                torch.tensor([2.0, -1.0])[None, :, None, None].expand(1, 2, 128, 136),
            ]

    module = SimpleNamespace(
        raft_large=lambda **_: FakeRaft(), Raft_Large_Weights=SimpleNamespace(DEFAULT=None)
    )
    for name in ("torchvision", "torchvision.models", "torchvision.models.optical_flow"):
        monkeypatch.setitem(sys.modules, name, module)
    white = Frame(0, Fraction(0), np.full((96, 130, 3), 255, np.uint8))
    flow = create_flow_estimator("raft").estimate(white, white)
    assert flow.shape == (96, 130, 2)
    assert (flow == (2, -1)).all()


def test_flo_file_is_resized_to_frame(tmp_path: Path) -> None:
    """Unknown vectors (NaN or 1e10) point out of view."""
    path = tmp_path / "backward_2_1.flo"
    values = np.full((48, 32, 2), (1, -2), "<f4")
    values[:5] = np.nan
    values[5:10] = 1e10
    header = np.array(202021.25, "<f4").tobytes() + np.array([32, 48], "<i4").tobytes()
    path.write_bytes(header + values.tobytes())
    flow = create_flow_estimator(str(tmp_path)).estimate(frame(1), frame(0))
    np.testing.assert_allclose(flow[20:], np.broadcast_to((4, -4), (76, 128, 2)))
    assert out_of_view_mask(flow, tolerance=1)[:20].all()


def test_damaged_flo_file_raises(tmp_path: Path) -> None:
    (tmp_path / "backward_2_1.flo").write_bytes(b"PIEH")
    with pytest.raises(MediaError, match=r"cannot read .*backward_2_1\.flo: missing, damaged"):
        create_flow_estimator(str(tmp_path)).estimate(frame(1), frame(0))
