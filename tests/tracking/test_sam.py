"""Tests of segmentation and tracking with SAM 2."""

import sys
from pathlib import Path

import cv2
import numpy as np
import pytest
import torch

from tests.clips import make_clip
from tests.pipeline.helpers import fast_settings, make_style
from tests.scenes import Scene
from vidstyle.config.sections import SourceSettings
from vidstyle.device import resolve_device
from vidstyle.errors import UsageError, WeightsError
from vidstyle.media.decoding.source import open_source
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.preparation import prepare_job
from vidstyle.pipeline.job.tracked_masks import object_selectors
from vidstyle.pipeline.job.validation import check_job
from vidstyle.tracking.model import load_model
from vidstyle.tracking.segment import Point, iou, refine_mask, segment
from vidstyle.tracking.track import Tracker, track

MEDIA = Path(__file__).parents[2] / "sample_media"
SCENE = Scene(size=(144, 256), disc_start=(0.5, 0.5), disc_step=(6, 0), disc_radius=0.25)
DEVICE = resolve_device("auto")
DOG_OUTLINE = np.int32(
    [
        [158, 182, 215, 300, 370, 396, 378, 325, 275, 200, 145],
        [140, 60, 55, 28, 65, 130, 215, 288, 265, 275, 210],
    ]
).T
DOG = cv2.fillPoly(np.zeros((360, 640), np.uint8), [DOG_OUTLINE], 1) > 0
"""The dog in the first frame of the sample clip."""


@pytest.fixture
def clip():
    return open_source(MEDIA / "clip.mp4", SourceSettings(end="2f"))


def test_one_point_selects_whole_object(clip, sam):
    paw = Point(230 / 640, 230 / 360)
    assert iou(segment(next(clip.frames()).rgb, [paw], DEVICE), DOG) > 0.8


def test_points_on_different_objects_select_both(clip, sam):
    job = Job.create(
        clip.info.path, "style.png", "out.mp4", fast_settings(select=["270,110", "450,80"])
    )
    (select,) = object_selectors(prepare_job(job), clip)
    mask = select(next(clip.frames()))
    assert mask[DOG].mean() > 0.9
    assert mask[40:120, 440:480].mean() > 0.9  # the door frame


def test_white_background_is_treated_as_the_complement_of_its_object(clip, sam):
    first, second = clip.frames()
    background = refine_mask(first.rgb, np.float32(~DOG), DEVICE)
    assert iou(~background, DOG) > 0.9
    ((_, tracked_background),) = track(first, background, [second], DEVICE)
    ((_, tracked_dog),) = track(first, ~background, [second], DEVICE)
    np.testing.assert_array_equal(tracked_background, ~tracked_dog)


def test_rough_mask_is_refined_and_keeps_its_other_regions(sam):
    rough = cv2.dilate(SCENE.on_disc(0).astype(np.float32), np.ones((7, 7)))
    assert iou(rough > 0, SCENE.on_disc(0)) < 0.85
    rough[10:13, 10:13] = 1
    refined = refine_mask(SCENE.frame(0), rough, DEVICE)
    assert iou(refined, SCENE.on_disc(0)) > 0.95
    assert refined[10:13, 10:13].all()


def test_tracker_uses_bfloat16_where_it_is_native_and_finds_the_same_mask(clip, sam, monkeypatch):
    first, second = clip.frames()
    masks, dtypes = [], []
    layer = load_model(DEVICE).mask_decoder.conv_s0
    with layer.register_forward_hook(lambda _, __, output: dtypes.append(output.dtype)):
        for is_native in False, True:
            monkeypatch.setattr(
                "vidstyle.tracking.model.has_native_bfloat16", lambda _, value=is_native: value
            )
            masks += [mask for _, mask in track(first, DOG, [second], DEVICE)]
    assert (dtypes[0], dtypes[-1]) == (torch.float32, torch.bfloat16)
    assert iou(*masks) > 0.98


def test_memory_is_bounded(sam, monkeypatch):
    model = load_model(DEVICE)
    monkeypatch.setattr(model, "num_maskmem", 2)
    monkeypatch.setattr(model.config, "max_object_pointers_in_encoder", 2)
    tracker = Tracker(SCENE.on_disc(0), DEVICE)
    for t in range(5):
        tracker.step(SCENE.frame(t))
    session = tracker._session
    assert not session.processed_frames
    assert [*session.output_dict_per_obj[0]["non_cond_frame_outputs"]] == [3, 4]
    assert [*session.frames_tracked_per_obj[0]] == [3, 4]


def test_missing_package_is_reported_before_the_job_starts(tmp_path, monkeypatch):
    monkeypatch.setitem(sys.modules, "transformers", None)
    inputs = make_clip(tmp_path / "clip.mp4", 1), make_style(tmp_path / "style.png")
    job = Job.create(*inputs, tmp_path / "out.mp4", fast_settings(select=[(1, 1)]))
    with pytest.raises(UsageError, match="requires Transformers: pip install"):
        check_job(job)


@pytest.mark.slow  # needs the extra `dev`
def test_failed_download_is_reported_in_one_line():
    with pytest.raises(
        WeightsError, match=r"^cannot download SAM 2 .* offline mode is enabled.*frame$"
    ):
        load_model(DEVICE, side=64)  # a size that is not cached
