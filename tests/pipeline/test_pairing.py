"""Tests that masks, keyframes and flow files stay with their frames, whatever the timing."""

from fractions import Fraction

import numpy as np
import pytest

from tests.clips import make_clip
from tests.pipeline.helpers import fast_settings, write_png
from vidstyle.errors import UsageError
from vidstyle.pipeline.inputs import JobInputs
from vidstyle.pipeline.job import Job

COUNT = 60
LOSSLESS = {"codec": "ffv1", "pix_fmt": "bgr0"}
TIMINGS = {
    "dropped frames": {number: 4 * number for number in range(COUNT) if number % 5 != 3},
    "variable rate": {number: 4 * number + max(number - 30, 0) for number in range(COUNT)},
}
"""The timestamp, in 1/120 s, of each picture that a recording has."""
SELECTIONS = [{}, {"start": "1.3"}, {"end": "1.5"}, {"fps": 12}, {"start": "7f", "fps": 50}]


def draw_bar(number):
    image = np.zeros((32, 64, 3), np.uint8)
    image[:, number : number + 2] = 255
    return image


def record(directory, timing):
    images, pts = [*map(draw_bar, TIMINGS[timing])], [*TIMINGS[timing].values()]
    path = directory / "in.mp4"
    return make_clip(path, images, pts=pts, time_base=Fraction(1, 120), rate=30)


def create_job(source, **sections):
    style = write_png(source.with_name("style.png"), draw_bar(9))
    return Job.create(source, style, source.with_name("out.mp4"), fast_settings(**sections))


@pytest.mark.parametrize("run", SELECTIONS, ids=str)
@pytest.mark.parametrize("kind", ["video", "directory"])
@pytest.mark.parametrize("timing", TIMINGS)
def test_mask_stays_on_its_object(timing, kind, run, tmp_path, caplog):
    """A directory has one mask for each frame. A video may instead be right by the clock."""
    masks = tmp_path / "masks.mkv"
    if kind == "video":
        make_clip(masks, [*map(draw_bar, range(COUNT))], rate=30, **LOSSLESS)
    else:
        masks.mkdir()
        for index, number in enumerate(TIMINGS[timing]):
            write_png(masks / f"{index}.png", draw_bar(number))
    inputs = JobInputs(create_job(record(tmp_path, timing), mask={"paths": [str(masks)]}, run=run))
    for frame in inputs.source.frames():
        mask = inputs.schedule.at(frame).masks[0, 0].numpy()
        np.testing.assert_array_equal(mask > 0.5, frame.rgb[..., 1] > 127)
    assert not caplog.messages


@pytest.mark.parametrize(
    ("run", "masked", "spare"),
    [
        ({}, np.s_[:], 1),
        ({"start": "7f"}, np.s_[:], 1),
        ({"end": "30f"}, np.s_[:30], 0),
        ({"end": "30f"}, np.s_[:31], 1),
        ({"start": "7f", "end": "30f"}, np.s_[7:30], 0),
    ],
    ids=str,
)
@pytest.mark.parametrize("timing", TIMINGS)
def test_directory_of_masks_is_paired_by_number(timing, run, masked, spare, tmp_path, caplog):
    (masks := tmp_path / "masks").mkdir()
    for index, number in enumerate([*TIMINGS[timing], COUNT][masked]):
        write_png(masks / f"{index}.png", draw_bar(number))
    inputs = JobInputs(create_job(record(tmp_path, timing), mask={"paths": [str(masks)]}, run=run))
    for frame in inputs.source.frames():
        mask = inputs.schedule.at(frame).masks[0, 0].numpy()
        np.testing.assert_array_equal(mask > 0.5, frame.rgb[..., 1] > 127)
    assert ["pairing them by number" in message for message in caplog.messages] == [True] * spare


@pytest.mark.parametrize("run", SELECTIONS, ids=str)
@pytest.mark.parametrize("timing", TIMINGS)
def test_keyframe_applies_to_its_frame_or_the_next(timing, run, tmp_path):
    keyframe = write_png(tmp_path / "frame_000036.png", 255 - draw_bar(0))
    if "end" in run:
        run = {"end": "1.7"}
    job = create_job(record(tmp_path, timing), style={"keyframes": [str(keyframe)]}, run=run)
    if timing == "variable rate" and run == {"start": "1.3"}:  # frame 36 begins at 1.25 s
        with pytest.raises(UsageError, match="outside the range"):
            JobInputs(job)
        return
    inputs = JobInputs(job)
    (index,) = inputs._keyframes
    assert inputs.source.numbers[index - 1] < 36 <= inputs.source.numbers[index]


@pytest.mark.parametrize("run", SELECTIONS, ids=str)
def test_flow_files_of_the_whole_input_are_refused_for_other_frames(run, tmp_path):
    (tmp_path / "flow").mkdir()
    for number in range(1, COUNT):
        (tmp_path / "flow" / f"backward_{number + 1}_{number}.flo").touch()
    flow = {"estimator": str(tmp_path / "flow")}
    job = create_job(record(tmp_path, "variable rate"), flow=flow, run=run)
    if run.keys() <= {"end"}:
        job.check_inputs()
        return
    with pytest.raises(UsageError, match=r"--flow: .* has the flow of 60 frames, but \d+ are"):
        job.check_inputs()
