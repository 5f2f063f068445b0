"""Tests that masks, keyframes and flow files stay with their frames, whatever the timing."""

import shutil
import subprocess
from contextlib import nullcontext
from fractions import Fraction

import numpy as np
import pytest

from tests.clips import make_clip
from tests.pipeline.helpers import fast_settings, read_fingerprint, write_png
from vidstyle.errors import UsageError
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.job_inputs import JobInputs
from vidstyle.pipeline.job.preparation import prepare_job
from vidstyle.pipeline.job.validation import check_inputs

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


def create_job(source, **keywords):
    style = write_png(source.with_name("style.png"), draw_bar(9))
    return Job.create(source, style, source.with_name("out.mp4"), fast_settings(**keywords))


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["video", "directory"])
@pytest.mark.parametrize("timing", TIMINGS)
def test_mask_stays_on_its_object(timing, kind, tmp_path, caplog):
    """A directory has one mask for each frame. A video may instead be right by the clock."""
    masks = tmp_path / "masks.mkv"
    if kind == "video":
        make_clip(masks, [*map(draw_bar, range(COUNT))], rate=30, **LOSSLESS)
    else:
        masks.mkdir()
        for index, number in enumerate(TIMINGS[timing]):
            write_png(masks / f"{index}.png", draw_bar(number))
    video = record(tmp_path, timing)
    for run in SELECTIONS:
        inputs = JobInputs(prepare_job(create_job(video, mask=[str(masks)], **run)))
        schedule = inputs.open_schedule(0, inputs.masks)
        for frame in inputs.source.frames():
            mask = schedule.at(frame).masks[0, 0].numpy()
            np.testing.assert_array_equal(mask > 0.5, frame.rgb[..., 1] > 127)
    assert not caplog.messages


def write_bars(directory, numbers_by_name):
    directory.mkdir()
    for name, number in numbers_by_name.items():
        write_png(directory / f"{name}.png", draw_bar(number))
    return directory


def assert_paired(source, masks, **run):
    """Asserts that the masks are accepted, and that each mask is on the bar of its frame."""
    job = create_job(source, mask=[str(masks)], **run)
    check_inputs(job)
    inputs = JobInputs(prepare_job(job))
    schedule = inputs.open_schedule(0, inputs.masks)
    for frame in inputs.source.frames():
        mask = schedule.at(frame).masks[0, 0].numpy()
        np.testing.assert_array_equal(mask > 0.5, frame.rgb[..., 1] > 127)


def expect_refusal(problem):
    """Expects an error that names the problem and the remedy, or no error if `problem` is None."""
    if problem is None:
        return nullcontext()
    return pytest.raises(UsageError, match=rf"^--mask: .* ({problem}).*; give one mask for each")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("run", "masked", "problem"),
    [
        ({}, np.s_[:], "images"),
        ({"start": "7f"}, np.s_[:], "images"),
        ({"end": "30f"}, np.s_[:29], "has 29 images"),
        ({"end": "30f"}, np.s_[:30], None),
        ({"end": "30f"}, np.s_[:31], "has 31 images"),
        ({"start": "7f", "end": "30f"}, np.s_[7:30], "has 23 images"),
        ({"start": "7f", "end": "30f", "fps": 12}, np.s_[7:30], "has 23 images"),
        ({"start": "7f", "end": "30f", "fps": 50}, np.s_[7:30], "has 23 images"),
        ({"start": "7f", "end": "30f"}, np.s_[:30], None),
        ({"start": "7f", "end": "30f", "fps": 12}, np.s_[:30], None),
        ({"start": "7f", "end": "30f", "fps": 50}, np.s_[:30], None),
    ],
    ids=str,
)
@pytest.mark.parametrize("timing", TIMINGS)
def test_directory_of_masks_is_paired_by_number(timing, run, masked, problem, tmp_path, caplog):
    masks = write_bars(tmp_path / "masks", dict(enumerate([*TIMINGS[timing], COUNT][masked])))
    with expect_refusal(problem):
        assert_paired(record(tmp_path, timing), masks, **run)
    assert len(caplog.messages) == (problem is None)
    assert all("has masks for 30 of" in message for message in caplog.messages)


@pytest.mark.parametrize("fps", [12, 50])
def test_one_mask_per_stylized_frame_is_refused(fps, tmp_path):
    video, run = record(tmp_path, "variable rate"), {"start": "7f", "end": "30f", "fps": fps}
    source = create_job(video, **run).open_source()
    stems = (name.removesuffix(".png") for name in source.names)
    named = write_bars(tmp_path / "named", dict(zip(stems, source.numbers, strict=True)))
    with expect_refusal("starts at frame_000007.png"):
        assert_paired(video, named, **run)
    shown = {f"mask_{index}": number for index, number in enumerate(source.numbers, 1)}
    masks = write_bars(tmp_path / "masks", shown)
    with expect_refusal("images"):
        assert_paired(video, masks, **run)


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("ffmpeg"), reason="needs the ffmpeg command")
@pytest.mark.parametrize("timing", TIMINGS)
def test_frames_that_ffmpeg_extracts_are_paired_by_time(timing, tmp_path):
    video = record(tmp_path, timing)
    (masks := tmp_path / "masks").mkdir()
    subprocess.run(["ffmpeg", "-v", "error", "-i", video, masks / "%04d.png"], check=True)
    assert len([*masks.iterdir()]) > len(TIMINGS[timing]) + 1
    for run in SELECTIONS:
        assert_paired(video, masks, **run)


@pytest.mark.slow
def test_masks_that_fill_the_duration_are_paired_by_time(tmp_path, caplog):
    shown = {slot: slot - (slot % 5 == 3) for slot in range(COUNT)}
    masks = write_bars(tmp_path / "masks", shown)
    video = record(tmp_path, "dropped frames")
    for run in SELECTIONS:
        assert_paired(video, masks, **run)
    assert not caplog.messages


@pytest.mark.parametrize(
    ("kind", "name", "absent"),
    [
        ("frames", "{:04}", [0, 1, 9, 10, 19]),
        ("frames", "{:04}_mask", [*range(12, 20)]),
        ("frames", "{:04}", [*range(2, 20)]),
        ("video", "frame_{:06}", [1, 9, 10, 19]),
    ],
)
@pytest.mark.parametrize("run", [{}, {"end": "12f"}, {"start": "2f"}], ids=str)
def test_frame_without_a_mask_is_refused(kind, name, absent, run, tmp_path):
    if kind == "frames":
        source = write_bars(tmp_path / "in", {f"{number:04}": number for number in range(20)})
    else:
        source = make_clip(tmp_path / "in.mkv", [*map(draw_bar, range(20))], **LOSSLESS)
    present = {name.format(number): number for number in range(20) if number not in absent}
    is_covered = "end" in run and absent[0] == 12
    with expect_refusal(None if is_covered else "gaps|images"):
        assert_paired(source, write_bars(tmp_path / "masks", present), **run)


@pytest.mark.parametrize(
    ("numbers", "problem"), [(range(1, 21), None), (range(7, 27), None), (range(0, 40, 2), "gaps")]
)
def test_masks_may_be_numbered_unlike_the_frames(numbers, problem, tmp_path, caplog):
    source = write_bars(tmp_path / "in", {f"{number:04}": number for number in range(20)})
    masks = write_bars(tmp_path / "masks", {f"{n:04}": index for index, n in enumerate(numbers)})
    with expect_refusal(problem):
        assert_paired(source, masks)
    assert not caplog.messages


@pytest.mark.parametrize("missing", [[5], [5, 6, 12]])
@pytest.mark.parametrize("offset", [0, 1000])
def test_masks_with_the_gaps_of_their_frames_are_paired_in_order(missing, offset, tmp_path):
    numbers = [number for number in range(1, 21) if number not in missing]
    source = write_bars(tmp_path / "in", {f"{number:04}": number for number in numbers})
    masks = write_bars(tmp_path / "masks", {f"mask_{n + offset:04}": n for n in numbers})
    assert_paired(source, masks)


@pytest.mark.parametrize(("name", "offset"), [("frame_{:06}", 0), ("{:04}", 1), ("mask_{}", -4)])
def test_masks_of_a_later_range_are_refused(name, offset, tmp_path):
    source = make_clip(tmp_path / "in.mkv", [*map(draw_bar, range(20))], **LOSSLESS)
    masks = write_bars(tmp_path / "masks", {name.format(n + offset): n for n in range(5, 15)})
    with expect_refusal("starts at|has 10 images"):
        assert_paired(source, masks, start="5f", end="15f")


@pytest.mark.parametrize("run", [{}, {"start": "1f"}, {"end": "19f"}, {"fps": 12}], ids=str)
def test_complete_set_that_ffmpeg_numbered_from_1_is_paired_in_order(run, tmp_path, caplog):
    source = make_clip(tmp_path / "in.mkv", [*map(draw_bar, range(20))], **LOSSLESS)
    masks = write_bars(tmp_path / "masks", {f"frame_{n + 1:06}": n for n in range(20)})
    assert_paired(source, masks, **run)
    assert not caplog.messages


@pytest.mark.parametrize(
    ("kind", "name", "numbers", "run", "problem"),
    [
        ("frames", "{:04}", range(8), {"start": "5f", "end": "13f"}, "8 images"),
        ("frames", "{:04}", range(9), {"start": "5f", "end": "13f"}, "9 images"),
        ("video", "frame_{:06}", range(6, 16), {"start": "5f", "end": "15f"}, "starts at"),
        ("video", "frame_{:06}", range(3, 13), {"end": "10f"}, "starts at"),
        ("video", "mask_{}", [*range(6), *range(7, 11)], {"end": "10f", "fps": 12}, "gaps"),
        ("video", "{:04}", range(3, 13), {"end": "10f"}, "starts at"),
        ("frames", "mask_{}", range(5, 15), {"start": "8f", "end": "18f"}, "starts at"),
        ("video", "mask_{}", range(20), {"end": "10f", "fps": 50}, None),
        ("video", "frame_{:06}", range(1, 16), {"end": "10f"}, "starts at"),
        ("video", "frame_{:06}", [4, 5, 9], {}, "gaps"),
        ("frames", "{:04}", range(1, 16), {"end": "10f"}, "starts at"),
        ("video", "{}", [*range(9), *range(11, 20)], {"start": "2f"}, "gaps"),
        ("frames", "mask_{}", [*range(9), *range(11, 20)], {}, "gaps"),
        ("frames", "mask_{}", range(0, 20, 2), {"end": "10f"}, "gaps"),
        ("frames", "mask_{}", range(10), {"start": "10f"}, "10 images"),
        ("video", "{}", range(2, 12), {"end": "10f"}, "starts at 2.png"),
        ("frames", "{:04}", range(1, 5), {"start": "1f", "end": "4f"}, "starts at 0001.png"),
        ("frames", "{:04}_mask", range(1, 9), {"end": "8f"}, "starts at 0001_mask.png"),
        ("video", "frame_{:06}", range(1, 9), {"start": "1f", "end": "8f"}, "starts at"),
        ("video", "frame_{:06}", range(8), {"start": "1f", "end": "8f"}, None),
    ],
)
def test_masks_are_paired_rightly_or_refused(kind, name, numbers, run, problem, tmp_path):
    if kind == "frames":
        source = write_bars(tmp_path / "in", {f"{number:04}": number for number in range(20)})
    else:
        source = make_clip(tmp_path / "in.mkv", [*map(draw_bar, range(20))], **LOSSLESS)
    masks = write_bars(tmp_path / "masks", {name.format(number): number for number in numbers})
    with expect_refusal(problem):
        assert_paired(source, masks, **run)


@pytest.mark.parametrize(
    ("kind", "name"), [("video", "{:04}"), ("video", "mask_{}"), ("frames", "mask_{}")]
)
def test_masks_up_to_the_end_may_count_from_1_under_other_names(kind, name, tmp_path):
    if kind == "frames":
        source = write_bars(tmp_path / "in", {f"{number:04}": number for number in range(20)})
    else:
        source = make_clip(tmp_path / "in.mkv", [*map(draw_bar, range(20))], **LOSSLESS)
    masks = write_bars(tmp_path / "masks", {name.format(n + 1): n for n in range(8)})
    assert_paired(source, masks, start="1f", end="8f")


def test_ffmpeg_may_extract_fewer_images_than_the_video_has_frames(tmp_path):
    pts = sorted([*range(0, 1600, 40), 413, 811, 1217])  # three extra frames repeat a picture
    images = [draw_bar(time // 40) for time in pts]
    timing = {"pts": pts, "time_base": Fraction(1, 1000), "rate": 25}
    video = make_clip(tmp_path / "in.mkv", images, **timing, **LOSSLESS)
    masks = write_bars(tmp_path / "masks", {f"frame_{n + 1:06}": n for n in range(40)})
    assert_paired(video, masks)


@pytest.mark.parametrize("start", [0, 8])
def test_masks_of_the_first_frames_may_have_the_file_numbers_of_their_frames(start, tmp_path):
    source = write_bars(tmp_path / "in", {f"shot.{1001 + n}": n for n in range(20)})
    masks = write_bars(tmp_path / "masks", {f"matte.{1001 + n}": n for n in range(start, 16)})
    with expect_refusal("starts at matte.1009.png" if start else None):
        assert_paired(source, masks, start=f"{start}f", end="16f")


def test_two_masks_per_frame_are_refused(tmp_path):
    source = write_bars(tmp_path / "in", {number: number for number in range(4)})
    masks = write_bars(tmp_path / "masks", {f"{n}_{part}": n for n in range(4) for part in "ab"})
    with expect_refusal("has 8 images"):
        assert_paired(source, masks)


@pytest.mark.parametrize("name", ["mask", "0", "2"])
def test_single_mask_in_a_directory_applies_to_every_frame(name, tmp_path):
    source = write_bars(tmp_path / "in", dict.fromkeys(range(3), 5))
    assert_paired(source, write_bars(tmp_path / "masks", {name: 5}))


@pytest.mark.parametrize("count", [2, 24, 47, 50, 59, 62])
def test_masks_that_fit_no_rule_are_refused(count, tmp_path):
    masks = write_bars(tmp_path / "masks", {number: number for number in range(count)})
    with pytest.raises(UsageError, match=rf"has {count} images; give .* whole input \(48\)"):
        assert_paired(record(tmp_path, "dropped frames"), masks)


def test_renaming_a_mask_for_another_frame_changes_the_fingerprint(tmp_path):
    source = write_bars(tmp_path / "in", {number: number for number in range(4)})
    masks = write_bars(tmp_path / "masks", {number: number for number in range(4)})
    before = read_fingerprint(create_job(source, mask=[str(masks)]))
    (masks / "0.png").rename(masks / "4.png")
    assert read_fingerprint(create_job(source, mask=[str(masks)])) != before


@pytest.mark.parametrize("run", SELECTIONS, ids=str)
@pytest.mark.parametrize("timing", TIMINGS)
def test_keyframe_applies_to_its_frame_or_the_next(timing, run, tmp_path):
    keyframe = write_png(tmp_path / "frame_000036.png", 255 - draw_bar(0))
    if "end" in run:
        run = {"end": "1.7"}
    job = create_job(record(tmp_path, timing), keyframes=[str(keyframe)], **run)
    if timing == "variable rate" and run == {"start": "1.3"}:  # frame 36 begins at 1.25 s
        with pytest.raises(UsageError, match="outside the range"):
            JobInputs(prepare_job(job))
        return
    inputs = JobInputs(prepare_job(job))
    (index,) = inputs._paintings
    assert inputs.source.numbers[index - 1] < 36 <= inputs.source.numbers[index]


@pytest.mark.parametrize("run", SELECTIONS, ids=str)
def test_flow_files_of_the_whole_input_are_refused_for_other_frames(run, tmp_path):
    (tmp_path / "flow").mkdir()
    for number in range(1, COUNT):
        (tmp_path / "flow" / f"backward_{number + 1}_{number}.flo").touch()
    flow = str(tmp_path / "flow")
    job = create_job(record(tmp_path, "variable rate"), flow=flow, **run)
    if run.keys() <= {"end"}:
        check_inputs(job)
        return
    with pytest.raises(UsageError, match=r"--flow: .* has the flow of 60 frames, but \d+ are"):
        check_inputs(job)


def test_masks_that_share_only_the_first_file_number_with_their_frames_are_refused(tmp_path):
    source = write_bars(tmp_path / "in", {f"shot.{1001 + 2 * n}": n for n in range(20)})
    masks = write_bars(tmp_path / "masks", {f"matte.{1001 + n}": n for n in range(10)})
    with expect_refusal("is not numbered like the first frames"):
        assert_paired(source, masks, end="10f")


@pytest.mark.parametrize(("numbers", "problem"), [([0, 1, 2], None), ([0, 2, 3], "gaps")])
def test_frame_number_need_not_end_the_name(numbers, problem, tmp_path):
    frames = write_bars(tmp_path / "frames", {number: number for number in range(3)})
    masks = write_bars(tmp_path / "masks", {f"{number}_obj1": number for number in numbers})
    with expect_refusal(problem):
        assert_paired(frames, masks)


def record_late(directory, rate, delay_ms, jitter_ms=0):
    """Writes 20 frames that start after the file's audio."""
    pts = [6 * (delay_ms + jitter_ms * (n % 3 == 2)) + 6000 * n // rate for n in range(20)]
    timing = {"pts": pts, "time_base": Fraction(1, 6000), "rate": rate, "audio": "pcm_s16le"}
    return make_clip(directory / "in.mkv", [*map(draw_bar, range(20))], **timing, **LOSSLESS)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rate", "delay_ms", "repeats"),
    [(30, 100, 3), (30, 100, 0), (25, 19, 0), (25, 20, 1), (60, 80, 5)],
)
def test_masks_may_fill_the_time_before_a_late_video(rate, delay_ms, repeats, tmp_path, caplog):
    masks = write_bars(tmp_path / "masks", dict(enumerate([0] * repeats + [*range(20)], 1)))
    video = record_late(tmp_path, rate, delay_ms)
    for run in {}, {"start": "7f", "fps": 12}:
        assert_paired(video, masks, **run)
    assert not caplog.messages


@pytest.mark.parametrize("count", [22, 24])
def test_other_counts_for_a_late_video_are_refused_with_the_recipe(count, tmp_path):
    masks = write_bars(tmp_path / "masks", dict(enumerate(range(count))))
    with pytest.raises(UsageError, match="-fps_mode passthrough"):
        assert_paired(record_late(tmp_path, 30, 100), masks)


@pytest.mark.parametrize(("delay_ms", "warns"), [(12, False), (200, True)])
def test_complete_set_for_an_irregular_clock_is_called_ambiguous(delay_ms, warns, tmp_path, caplog):
    """The frames fall behind the rate and catch up again, so FFmpeg would reach the same count."""
    pts = [40 * n + delay_ms * max(10 - abs(n - 45), 0) // 10 for n in range(COUNT)]
    timing = {"pts": pts, "time_base": Fraction(1, 1000), "rate": 25}
    video = make_clip(tmp_path / "in.mkv", [*map(draw_bar, range(COUNT))], **timing, **LOSSLESS)
    assert_paired(video, write_bars(tmp_path / "masks", dict(enumerate(range(COUNT)))))
    assert len(caplog.messages) == warns
    assert all("up to 5 frames off" in line and "passthrough" in line for line in caplog.messages)


@pytest.mark.parametrize("name", ["{0:04}", "2026-01-01_10-{1:02}-{2:02}"])
def test_incomplete_set_names_the_masks_of_the_first_and_last_frame(name, tmp_path, caplog):
    video = make_clip(tmp_path / "in.mkv", [*map(draw_bar, range(COUNT))], **LOSSLESS)
    names = [name.format(number + 1, *divmod(30 + number, 60)) for number in range(50)]
    masks = write_bars(tmp_path / "masks", {name: number for number, name in enumerate(names)})
    assert_paired(video, masks, start=1, end=2, fps=50)
    (message,) = caplog.messages
    assert message.endswith(f"25, gets {names[25]}.png, and the last, 49, gets {names[49]}.png")


def test_pairing_by_time_is_called_inexact_for_uneven_frames(tmp_path, caplog):
    masks = write_bars(tmp_path / "masks", dict(enumerate([0, 0, *range(20)])))
    assert_paired(record_late(tmp_path, 25, 80, jitter_ms=4), masks)
    (message,) = caplog.messages
    assert "by time" in message
    assert "-fps_mode passthrough" in message
