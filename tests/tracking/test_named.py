"""Tests of `--select NAME`.

Most tests replace the models: each class of objects is a colour, and the tracker follows the
colours in its prompt for as long as they stay visible.
"""

import gc
from fractions import Fraction
from itertools import islice
from pathlib import Path
from unittest.mock import patch

import numpy as np
import pytest
import torch
from PIL import Image

from benchmarks.styles import SAMPLES
from tests.clips import read_frames
from tests.pipeline.helpers import (
    FAST_KEYWORDS,
    SKIPPED_STAGES,
    fast_settings,
    list_masks,
    make_style,
    read_masks,
    read_stack,
    track_only,
    write_png,
)
from tests.tracking.helpers import COLORS, draw, find, replace_models, write_video
from vidstyle import Stylizer, UsageError, WeightsError, cli, stylize, stylize_batch
from vidstyle.config.object_names import CLASS_NAMES
from vidstyle.config.settings import Settings
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.job_inputs import JobInputs
from vidstyle.pipeline.job.preparation import prepare_job
from vidstyle.pipeline.workspace.mask_directory import MaskDirectory
from vidstyle.progress import Progress
from vidstyle.tracking import detect, named, segment
from vidstyle.tracking.segment import fill_speckles, iou
from vidstyle.types import Frame

CPU = torch.device("cpu")
CLOSE_UP = np.s_[60:220, 110:350]


@pytest.fixture
def searches(monkeypatch):
    return replace_models(monkeypatch)


def to_frames(images, fps):
    return (Frame(index, Fraction(index, fps), image) for index, image in enumerate(images))


def edit_film(fps):
    """Bob enters, hides and returns. A shot without people follows, and then a shot with Bob."""
    times = np.arange(round(4.6 * fps)) / fps
    has_bob = ((times > 0.3) & (times < 1.4)) | (times > 4.2) | ((times > 1.7) & (times < 3.2))
    first = [draw("ann", "lorry", *["bob"] * int(is_visible)) for is_visible in has_bob]
    return first + [draw("lorry", scene=1)] * fps + [draw("bob", scene=2)] * 3


@pytest.mark.parametrize(
    ("text", "name"),
    [
        ("people", "person"),
        ("Dogs", "dog"),
        ("buses", "bus"),
        ("horses", "horse"),
        ("knives", "knife"),
        ("skis", "skis"),
        ("wine glasses", "wine glass"),
    ],
)
def test_plurals_name_their_class(text, name):
    assert Settings.load(select=[text]).selected_names == [name]


@pytest.mark.slow
@pytest.mark.parametrize("fps", [4, 12, 60])
def test_everyone_is_covered_in_every_frame_of_every_shot(fps, searches):
    images = edit_film(fps)
    results = [*named.track_selection(to_frames(images, fps), ["person"], CPU)]
    assert [frame.index for frame, _ in results] == [*range(len(images))]
    for frame, mask in results:
        np.testing.assert_array_equal(mask, find(frame.rgb, "ann", "bob"), f"frame {frame.index}")
    assert len(searches) <= 12  # once per second, and at both ends of each shot


def test_small_newcomer_is_tracked_back_further_than_a_large_lost_object(searches):
    images = [draw(*["bob"] * (index > 1), "ann") for index in range(9)]
    for image in images:
        image[36:, :60] = COLORS["ann"]
    images[6] = draw("bob")
    for frame, mask in named.track_selection(to_frames(images, 8), ["person"], CPU):
        assert mask[find(frame.rgb, "bob")].all()


@pytest.mark.parametrize("word", ["man", "woman", "child", "kids", "girls", "faces"])
def test_words_for_people_suggest_person(word):
    with pytest.raises(UsageError, match="the nearest names are person"):
        Settings.load(select=[word])


@pytest.mark.parametrize("fps", [12, 60])
def test_person_who_slides_in_is_covered_from_the_first_sliver(fps, searches):
    images = [draw() for _ in range(fps + 1)]
    for index, image in enumerate(images):
        image[8:56, : 36 * index // fps] = COLORS["ann"]
    for frame, mask in named.track_selection(to_frames(images, fps), ["person"], CPU):
        np.testing.assert_array_equal(mask, find(frame.rgb, "ann"))


def test_raised_hand_is_added_to_its_owner(searches, monkeypatch):
    """The tracker takes the hand, a twentieth of the person, for another object."""
    monkeypatch.setattr(named, "segment_detection", lambda image, *_: find(image, "ann", "bob"))
    images = [draw(*["bob"] * (index > 2)) for index in range(9)]
    for image in images:
        image[36:, :45] = COLORS["ann"]
    for frame, mask in named.track_selection(to_frames(images, 4), ["person"], CPU):
        np.testing.assert_array_equal(mask, find(frame.rgb, "ann", "bob"))


def test_pixel_and_name_select_together(searches, tmp_path, monkeypatch):
    monkeypatch.setattr(
        "vidstyle.pipeline.job.tracked_masks.segment", lambda image, *_: find(image, "lorry")
    )
    images = edit_film(4)
    settings = fast_settings(select=["person", "66,26"])
    job = Job(write_video(tmp_path / "in.mkv", images), (), tmp_path / "out.mp4", settings)
    track_only(job)
    masks = read_masks(list_masks(job))
    np.testing.assert_array_equal(masks[:18], [find(image, *COLORS) for image in images[:18]])
    np.testing.assert_array_equal(masks[18:], [find(image, "bob") for image in images[18:]])


@pytest.mark.slow
@pytest.mark.parametrize("select", ["person", "10,26"])
def test_killed_job_resumes_with_the_same_masks(select, searches, tmp_path, monkeypatch):
    """The tracker drifts, so a mask depends on the frame from which the tracker has started."""

    def drift(first, mask, frames, _):
        for frame in frames:
            yield frame, np.roll(mask, (frame.index - first.index) ** 2, axis=0)

    def write_and_kill(self, frame, mask, write=MaskDirectory.write):
        write(self, frame, mask)
        if frame.index + 1 == saved_count:
            raise KeyboardInterrupt

    monkeypatch.setattr(named, "track", drift)
    monkeypatch.setattr(
        "vidstyle.pipeline.job.tracked_masks.segment", lambda image, *_: find(image, "ann")
    )
    video = write_video(tmp_path / "in.mkv", edit_film(4))
    settings = fast_settings(select=[select])
    whole = Job(video, (), tmp_path / "whole.mp4", settings)
    expected, search_count = [file.read_bytes() for file in track_only(whole)], len(searches)
    for saved_count in 1, 5, 7, 19:
        searches.clear()
        killed = Job(video, (), tmp_path / f"{saved_count}.mp4", settings)
        with patch.object(MaskDirectory, "write", write_and_kill), pytest.raises(KeyboardInterrupt):
            track_only(killed)
        assert [file.read_bytes() for file in track_only(killed)] == expected, saved_count
        assert len(searches) <= search_count + 2


def test_preview_searches_its_frame_once(searches, tmp_path):
    settings = fast_settings(select=["person"])
    image = write_png(tmp_path / "in.png", draw("ann"))
    inputs = JobInputs(prepare_job(Job(image, (image,), tmp_path / "out.png", settings)))
    for frame in 2 * [*inputs.source.frames()]:
        inputs.finish_preview(frame.rgb, frame, settings)
    assert len(searches) == 1


def test_mask_does_not_change_when_its_object_is_found_again(searches, monkeypatch):
    def segment_roughly(image, name, _):
        return np.roll(find(image, name), len(searches) > 1, axis=1)

    monkeypatch.setattr(named, "segment_detection", segment_roughly)
    for frame, mask in named.track_selection(to_frames([draw("ann")] * 12, 4), ["person"], CPU):
        np.testing.assert_array_equal(mask, find(frame.rgb, "ann"))


@pytest.mark.slow
def test_memory_does_not_grow_with_the_shot(searches):
    results = named.track_selection(to_frames([draw("ann")] * 400, 4), ["person"], CPU)
    counts = []
    for _ in islice(results, 40, None, 320):
        counts.append(sum(type(item) is Frame for item in gc.get_objects()))
    assert counts[1] <= counts[0]


def test_killed_job_keeps_its_masks(searches, tmp_path, caplog):
    class Interrupt(Progress):
        def stage(self, name, done=0, total=0):
            if done / total > 0.55:
                raise KeyboardInterrupt

    images = edit_film(4)
    settings = fast_settings(select=["people"])
    job = Job(write_video(tmp_path / "in.mkv", images), (), tmp_path / "out.mp4", settings)
    with pytest.raises(KeyboardInterrupt):
        track_only(job, Interrupt())
    saved = {file: file.stat().st_mtime_ns for file in job.workspace_directory.glob("masks/*/*")}
    track_only(job)
    assert len(saved) > 8
    assert all(file.stat().st_mtime_ns == time for file, time in saved.items())
    masks = read_masks(list_masks(job))
    np.testing.assert_array_equal(masks, [find(image, "ann", "bob") for image in images])
    assert not caplog.messages
    searches.clear()
    track_only(job)
    assert not searches


def test_input_without_the_object_fails_before_stylization(searches, tmp_path, monkeypatch):
    monkeypatch.setattr("vidstyle.pipeline.segments.stylize_shots", None)
    video, style = write_video(tmp_path / "in.mkv", edit_film(4)), make_style(tmp_path / "s.png")
    with pytest.raises(
        UsageError, match=r"in\.mkv has no car or bus in frames 0-24; found person, truck\."
    ):
        stylize(video, style, tmp_path / "out.mp4", select=["cars", "bus"], **FAST_KEYWORDS)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["in.mkv", "s.png"]


@pytest.mark.parametrize("fps", [4, 24])
def test_person_between_two_searches_is_reported_with_a_frame(fps, searches, tmp_path):
    images = [draw("lorry", *["ann"] * (index == fps // 2)) for index in range(fps + 1)]
    video, style = write_video(tmp_path / "in.mkv", images, fps), make_style(tmp_path / "s.png")
    keywords = {"select": "person", **FAST_KEYWORDS, **SKIPPED_STAGES}
    with pytest.raises(UsageError, match=f"person too briefly.*--start {fps // 2}f"):
        stylize(video, style, tmp_path / "out.mp4", **keywords)
    stylize(video, style, tmp_path / "out.mp4", start=f"{fps // 2}f", **keywords)


@pytest.mark.slow
def test_batch_selects_in_every_kind_of_input_and_stylizes_a_landscape_whole(
    searches, tmp_path, caplog
):
    (tmp_path / "in" / "frames").mkdir(parents=True)
    image = draw("ann", "lorry")
    for name, pixels in {"a": image, "b": draw("lorry"), "frames/0": image}.items():
        write_png(tmp_path / "in" / f"{name}.png", pixels)
    write_video(tmp_path / "in" / "c.mkv", [image] * 2)
    options = {"select": "person", "mask_invert": True, "codec": "ffv1"}
    style = make_style(tmp_path / "style.png")
    stylize_batch(tmp_path / "in", style, tmp_path / "out", **FAST_KEYWORDS | options)
    assert "b.png has no person in frame 0; found truck; stylizing everything" in caplog.text
    assert np.abs(read_stack(tmp_path / "out" / "b.png") - draw("lorry")).mean() > 3
    for name in "a.png", "c.mkv", "frames":
        change = np.abs(read_stack(tmp_path / "out" / name)[-1] - image).mean(axis=2)
        assert change[find(image, "ann")].mean() < 3 < change[~find(image, "ann")].mean()


@pytest.mark.slow
def test_stylizer_selects_like_the_command(searches, tmp_path, caplog):
    images, style = edit_film(4)[-10:], make_style(tmp_path / "style.png")
    video = write_video(tmp_path / "in.mkv", images)
    expected = read_stack(stylize(video, style, tmp_path / "out", select="person", **FAST_KEYWORDS))
    stylizer = Stylizer(style, select="person", **FAST_KEYWORDS)
    for image, *results in zip(images, stylizer.video(images, fps=4), expected, strict=True):
        for result in results:  # the strokes can differ, since a job saves its masks in 8 bits
            is_changed = np.abs(result.astype(int) - image).max(axis=2) > 3
            assert iou(is_changed, find(image, "ann", "bob")) > 0.8
    assert not caplog.messages
    np.testing.assert_array_equal(stylizer(draw("lorry")), draw("lorry"))
    assert caplog.messages == ["--select: found no person"]


def test_speckles_are_filled_and_gaps_between_limbs_are_kept():
    logits = np.full((20, 20), 3, np.float32)
    logits[4:6, 4:6] = logits[10:, 8:12] = -2
    assert (fill_speckles(logits)[:10] > 0).all()
    assert (fill_speckles(logits)[10:, 8:12] < 0).all()


def test_detector_knows_every_name(detector):
    assert len(CLASS_NAMES) == 80
    assert {*CLASS_NAMES} <= {*detect._load_detector(CPU).config.id2label.values()}


def test_real_person_is_found_after_a_shot_without_people(sam, detector):
    dog = read_frames(SAMPLES / "clip.mp4")[0][::2, 140:500:2]
    person = np.asarray(Image.open(SAMPLES / "face.jpg").resize((180, 180)))
    frames = to_frames([dog, dog, person, person], 24)
    masks = [mask for _, mask in named.track_selection(frames, ["person"], CPU)]
    assert not np.any(masks[:2])
    assert 0.2 < masks[2].mean() < 0.8
    assert iou(masks[2], masks[3]) > 0.9


def test_face_is_selected_in_a_close_up(sam, detector):
    face = np.asarray(Image.open(SAMPLES / "face.jpg").resize((512, 512)))[CLOSE_UP]
    ((_, mask),) = named.track_selection(to_frames([face.copy()], 24), ["person"], CPU)
    height, width = mask.shape
    assert mask[height // 3 : 2 * height // 3, 2 * width // 5 : 3 * width // 5].mean() > 0.95
    assert mask[: height // 2, : width // 10].mean() < 0.1


@pytest.mark.parametrize("boxed", ["person", "wall", "person and wall"])
def test_close_up_keeps_the_mask_of_its_box_unless_that_takes_the_wall(boxed, monkeypatch):
    """The points on the centre line take a cup in front of the person, and miss an arm."""
    person, cup, arm = np.zeros((3, 60, 100), bool)
    person[:, 30:70] = cup[45:, 45:55] = arm[30:, 70:85] = True
    person = (person | arm) & ~cup
    masks = {"person": person, "wall": ~person, "person and wall": ~cup}
    guided = np.zeros_like(person)

    def predict(image, points, device, mask=None):
        if points[0].label == segment.POSITIVE:
            return (person | cup) & ~arm
        return masks[boxed] if mask is None else guided

    monkeypatch.setattr(segment, "segment", predict)
    mask = segment.segment_detection(draw(), (0, 0, 1, 1), CPU)
    assert mask is (person if boxed == "person" else guided)


@pytest.mark.parametrize("width", [128, 192])
def test_small_frame_has_the_whole_dog_selected(width, sam, detector):
    dog = Image.fromarray(read_frames(SAMPLES / "clip.mp4")[0]).resize((width, width * 9 // 16))
    ((_, mask),) = named.track_selection(to_frames([np.asarray(dog)], 24), ["dog"], CPU)
    percent_grid = np.asarray(Image.fromarray(mask).resize((100, 100)))
    assert percent_grid[17:55, 35:55].mean() > 0.95  # from the top of the head to the nose
    assert not percent_grid[:, 70:].any()


def test_close_up_of_a_dog_has_no_holes(sam, detector):
    dog = read_frames(SAMPLES / "clip.mp4")[0][50:290, 147:413].copy()
    ((_, mask),) = named.track_selection(to_frames([dog], 24), ["dog"], CPU)
    height, width = mask.shape
    assert mask[height // 7 : 7 * height // 10, 3 * width // 10 : 3 * width // 5].mean() > 0.97
    assert mask[: height // 4, -width // 20 :].mean() < 0.1


def test_preview_shows_the_selection(sam, detector, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    image = np.asarray(Image.open(SAMPLES / "face.jpg").resize((256, 256)))
    write_png(Path("in.png"), image)
    options = "--preview --preset draft --iterations 1 --select person --mask-invert"
    assert cli.main(["in.png", str(SAMPLES / "style.jpg"), *options.split()]) == 0
    tile = read_stack(Path("in.preview.png"))[0, 24:280, 584:840]
    assert 0.2 < (tile == image).all(axis=2).mean() < 0.8


@pytest.mark.slow  # needs the extra `dev`
def test_failed_download_of_the_detector_is_reported_in_one_line():
    with pytest.raises(WeightsError, match=r"^cannot download DETR .* offline mode is enabled"):
        detect._load_detector.__wrapped__(CPU)


def test_tracked_masks_are_reused_in_a_new_edit(searches, tmp_path):
    images = edit_film(4)
    video = write_video(tmp_path / "in.mkv", images)
    job = Job(video, (), tmp_path / "out.mp4", fast_settings(select=["person"]))
    masks = read_masks(track_only(job))
    write_video(video, images[18:] + images[:18])
    searches.clear()
    np.testing.assert_array_equal(read_masks(track_only(job)), np.roll(masks, -18, axis=0))
    assert not searches
