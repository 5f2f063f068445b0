"""Tests of the files of the user's paintings."""

import shutil
from pathlib import Path
from unittest.mock import patch

import av
import cv2
import numpy as np
import pytest
from PIL import Image

from benchmarks.styles import SAMPLES
from tests.clips import Colors, make_clip, read_frames
from tests.pipeline.helpers import (
    CHEAP_KEYWORDS,
    FRAMES,
    Interrupted,
    Recorder,
    cheap_keywords,
    fast_keywords,
    fast_settings,
    make_style,
    make_take,
    make_video,
    read_fingerprint,
    read_stack,
    write_png,
)
from tests.scenes import procedural_image
from vidstyle import Progress, stylize
from vidstyle.config.sections import SourceSettings
from vidstyle.config.settings import Settings
from vidstyle.errors import UsageError
from vidstyle.media.decoding.source import Source, open_source
from vidstyle.media.images import files as images
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.job_inputs import JobInputs
from vidstyle.pipeline.job.looks import share_shot
from vidstyle.pipeline.job.painting_files import export_frames, find_paintings
from vidstyle.pipeline.job.preparation import prepare_preview

OTHER_PAINTING = procedural_image(32, 48, seed=9)


@pytest.fixture(scope="module")
def exported(tmp_path_factory):
    """A video of two shots, and the directory of its exported keyframes."""
    directory = tmp_path_factory.mktemp("exported")
    video = make_video(directory / "video.mkv")
    export_frames(video, directory / "keyframes", Settings(), overwrite=False)
    names = ["frame_000000.png", f"frame_{FRAMES:06}.png"]
    assert sorted(path.name for path in (directory / "keyframes").iterdir()) == names
    return video, directory / "keyframes"


@pytest.fixture
def video(exported):
    return exported[0]


@pytest.fixture
def keyframes(exported, tmp_path):
    return shutil.copytree(exported[1], tmp_path / "keyframes")


def stylize_from_keyframes(video, keyframes, tmp_path):
    """Returns the frames stylized from the user keyframes alone, without a style image."""
    stylize(video, [], tmp_path / "out", **cheap_keywords(keyframes=[str(keyframes)]))
    return [np.array(Image.open(path)) for path in sorted((tmp_path / "out").iterdir())]


@pytest.mark.slow
@pytest.mark.parametrize("saved_as", ["png", "jpg", "layer", "upscaled 16-bit"])
def test_painting_is_reproduced_in_any_format(saved_as, video, keyframes, tmp_path):
    """The second keyframe is not edited, only re-saved as JPEG."""
    first, second = sorted(keyframes.iterdir())
    Image.open(second).save(second.with_suffix(".jpg"), quality=75)
    second.unlink()
    image = 255 - np.array(Image.open(first))
    if saved_as == "jpg":  # next to the unchanged PNG
        Image.fromarray(image).save(first.with_suffix(".jpg"), quality=95)
    elif saved_as == "layer":
        alpha = np.full(image.shape[:2], 255, np.uint8)
        alpha[:4] = 0
        Image.fromarray(np.dstack([image, alpha])).save(first)
        image[:4] = read_frames(video)[0][:4]
    elif saved_as == "png":
        Image.fromarray(image).save(first)
    else:
        upscaled = image.repeat(2, axis=0).repeat(2, axis=1)
        cv2.imwrite(str(first), upscaled[..., ::-1].astype(np.uint16) * 257)
    result = stylize_from_keyframes(video, keyframes, tmp_path)[0].astype(int)
    assert np.abs(result - image).mean() < (8 if saved_as == "jpg" else 1)


def test_small_drawing_makes_whole_frame_a_keyframe(tmp_path):
    take = make_take(tmp_path / "take.mkv", 2)
    image = read_frames(take)[0].copy()
    image[10:16, 20:26] = (250, 10, 250)
    keyframe = write_png(tmp_path / "frame_000000.png", image)
    style = make_style(tmp_path / "style.png")
    settings = fast_keywords(keyframes=[str(keyframe)])
    frames = read_stack(stylize(take, style, tmp_path / "out", **settings))
    np.testing.assert_array_equal(frames[0], image)
    assert np.abs(frames[1] - image)[11:15, 21:25].max() < 60


@pytest.mark.parametrize("quality", [50, 75, 95])
def test_jpeg_counts_as_edited_only_with_drawing(quality, video, keyframes):
    first, second = sorted(keyframes.iterdir())
    drawn = Image.open(first)
    drawn.paste((250, 10, 250), (20, 10, 26, 16))
    drawn.save(first.with_suffix(".jpg"), quality=quality)
    Image.open(second).save(second.with_suffix(".jpg"), quality=quality)
    assert list(find_paintings([str(keyframes)], open_source(video, Settings()))) == [0]


def test_renaming_keyframe_changes_fingerprint(video, keyframes, tmp_path):
    write_png(keyframes / "frame_000000.png", 255 - read_frames(video)[0])
    settings = fast_settings(keyframes=[str(keyframes)])
    before = read_fingerprint(Job.create(video, [], tmp_path / "out", settings))
    (keyframes / "frame_000000.png").rename(keyframes / "frame_000001.png")
    assert read_fingerprint(Job.create(video, [], tmp_path / "out", settings)) != before


def test_one_repainted_pixel_changes_fingerprint(video, tmp_path):
    painting = 255 - read_frames(video)[0]
    file = write_png(tmp_path / "frame_000000.png", painting)
    job = Job.create(video, [], tmp_path / "out", fast_settings(keyframes=[str(file)]))
    before = read_fingerprint(job)
    painting[5, 5] ^= 1
    write_png(file, painting)
    assert read_fingerprint(job) != before


def test_invalid_keyframes_are_rejected(video, keyframes, tmp_path):
    last = max(keyframes.iterdir())
    with pytest.raises(UsageError, match="no keyframe was edited; paint over one"):
        stylize_from_keyframes(video, keyframes, tmp_path)
    Image.open(last).crop((0, 0, 40, 32)).save(last)
    with pytest.raises(UsageError, match=r"aspect ratio \(40×32\) from the frames \(48×32\)"):
        stylize_from_keyframes(video, keyframes, tmp_path)
    last.rename(keyframes / "frame_000099.png")
    with pytest.raises(
        UsageError, match=r"99.png: video.mkv has no frame with this name; keep the"
    ):
        stylize_from_keyframes(video, keyframes, tmp_path)
    with pytest.raises(UsageError, match="none does not exist; create it with"):
        stylize_from_keyframes(video, keyframes / "none", tmp_path)


@pytest.mark.parametrize(
    ("run", "expected"),
    [({"end": "3f"}, [0]), ({"start": "2f"}, [1]), ({"fps": 12.5}, [0, 2]), ({"fps": 50}, [0, 6])],
)
def test_keyframes_are_numbered_in_the_whole_input(run, expected, video, keyframes):
    for file in keyframes.iterdir():
        write_png(file, 255 - np.array(Image.open(file)))
    assert list(find_paintings([keyframes], open_source(video, SourceSettings(**run)))) == expected


def test_export_at_another_rate_keeps_the_input_numbers(video, keyframes, tmp_path):
    export_frames(video, tmp_path / "fast", fast_settings(fps=50), overwrite=False)
    assert max((tmp_path / "fast").iterdir()).name == max(keyframes.iterdir()).name


@pytest.mark.parametrize(
    ("name", "message"), [("11", "outside the range"), ("12", "such as 0.png")]
)
def test_part_of_a_number_matches_no_frame(name, message, tmp_path):
    for number in range(12):
        make_style(tmp_path / f"{number}.png")
    source = open_source(tmp_path, SourceSettings(end="3f"))
    with pytest.raises(UsageError, match=message):
        find_paintings([make_style(tmp_path / f"{name}.jpg")], source)


@pytest.mark.parametrize("export_size", [None, 32])
def test_hdr_keyframe_counts_as_edited_in_a_smaller_job_only_if_painted(export_size, tmp_path):
    lights = np.zeros((96, 128, 3), np.uint8)
    lights[::4] = lights[1::4] = lights[2::4] = 255
    video = make_clip(tmp_path / "pq.mp4", [lights] * 2, colors=Colors(matrix=9, transfer=16))
    export_frames(video, tmp_path / "keys", Settings(size=export_size), overwrite=False)
    file = tmp_path / "keys" / "frame_000000.png"
    source = open_source(video, SourceSettings(size=32))
    assert not find_paintings([str(file)], source)

    painting = cv2.imread(str(file))
    painting[:20, :20] = (0, 0, 255)
    cv2.imwrite(str(file), painting)
    assert [*find_paintings([str(file)], source)] == [0]


@pytest.fixture(scope="module")
def photo():
    return np.array(Image.open(SAMPLES / "photo.jpg").resize((192, 128)))


EDITS = {
    "thin line": lambda image: cv2.line(image.copy(), (10, 10), (180, 20), (0, 0, 0)),
    "mild grade": lambda image: np.uint8(255 * (image / 255) ** [0.93, 1, 1.1] + 0.5),
}


@pytest.mark.parametrize("suffix", ["png", "jpg"])
@pytest.mark.parametrize("divisor", [2, 8], ids=["dim", "dark"])
@pytest.mark.parametrize("edit", EDITS)
def test_faint_edit_counts_and_untouched_files_get_one_line(
    edit, divisor, suffix, photo, tmp_path, caplog
):
    video = make_clip(tmp_path / "in.mp4", [photo // divisor] * 3)
    first, second, third = read_frames(video)
    files = [tmp_path / f"frame_00000{number}.{suffix}" for number in range(3)]
    for file, image in zip(files, [first, EDITS[edit](second), third], strict=True):
        Image.fromarray(image).save(file, quality=92)
    assert [*find_paintings(files, open_source(video))] == [1]
    expected = f"--keyframes: skipping 2 files that are not edited, first {files[0].name}"
    assert caplog.messages == [expected]


@pytest.mark.parametrize("suffix", ["png", "jpg", "webp", "tif"])
@pytest.mark.parametrize("scale", [0.5, 1, 2])
@pytest.mark.parametrize("matrix", ["ITU709", "ITU601"])
def test_frame_from_another_decoder_is_not_edited(matrix, scale, suffix, photo, tmp_path):
    video = make_clip(tmp_path / "in.mp4", [photo] * 2, colors=Colors(matrix=1))
    with av.open(video) as container:
        image = next(container.decode(video=0)).to_image(src_colorspace=matrix)
    file = tmp_path / f"frame_000000.{suffix}"
    image.resize((int(192 * scale), int(128 * scale))).save(file)
    assert not find_paintings([file], open_source(video))


def test_two_edits_of_one_frame_are_named(video, keyframes, caplog):
    image = 255 - read_frames(video)[0]
    first, second = (write_png(keyframes / f"frame_000000_v{n}.png", image) for n in (1, 2))
    assert find_paintings([keyframes, second], open_source(video))[0] == second
    assert caplog.text.count("same frame") == 1
    assert f"{first} and {second} are edits of the same frame; using the second" in caplog.text


@pytest.mark.parametrize("name", ["1-2", "1_2_", "1-1", "1_v2", "1-7", "1 (2)"])
def test_name_of_two_frames_is_refused(name, photo, tmp_path):
    for number in range(3):
        write_png(tmp_path / f"{number}.png", photo)
    source = open_source(tmp_path)
    file = write_png(tmp_path / f"{name}.png", 255 - photo)
    if name in ("1-2", "1_2_"):
        with pytest.raises(UsageError, match="could be frame 1 or frame 2; rename it"):
            find_paintings([file], source)
    else:
        assert [*find_paintings([file], source)] == [1]


def test_counter_of_comfyui_is_no_frame(photo, tmp_path):
    for number in 1, 5, 12:
        write_png(tmp_path / f"{number:05}.png", photo)
    source = open_source(tmp_path)
    assert [*find_paintings([write_png(tmp_path / "00005_00001_.png", ~photo)], source)] == [1]
    with pytest.raises(UsageError, match="could be frame 00001 or frame 00012"):
        find_paintings([write_png(tmp_path / "00001-00012.png", ~photo)], source)


def test_stretched_image_gets_the_size_to_resize_it_to(video, photo, tmp_path):
    file = write_png(tmp_path / "frame_000000.png", photo[:, :128])
    with pytest.raises(UsageError, match="resize it to 48×32"):
        find_paintings([file], open_source(video))


@pytest.mark.slow
@pytest.mark.parametrize("fps", [10, 24, 60])
def test_no_black_frame_of_a_fade_is_exported(fps, photo, tmp_path):
    gains = np.interp(np.arange(4 * fps) / fps, [0.3, 1, 1.5, 2], [0, 1, 1, 0])
    (tmp_path / "in").mkdir()
    for number, gain in enumerate(gains):
        write_png(tmp_path / "in" / f"{number}.png", np.uint8(gain * photo[::2, ::2]))
    export_frames(tmp_path / "in", tmp_path / "out", Settings(fps=fps), overwrite=False)
    (image,) = read_stack(tmp_path / "out")
    assert image.mean() > 0.5 * photo.mean()


@pytest.mark.parametrize(("divisor", "count"), [(9, 2), (12, 1)])
def test_dark_shot_is_exported_unless_it_stays_black(divisor, count, photo, tmp_path):
    video = make_clip(tmp_path / "in.mp4", [photo[::-1]] * 6 + [photo // divisor] * 6)
    export_frames(video, tmp_path / "out", Settings(cuts=("6f",)), overwrite=False)
    assert len(read_stack(tmp_path / "out")) == count


@pytest.mark.slow
def test_painting_is_decoded_once_to_check_it_and_once_to_use_it(video, tmp_path):
    file = write_png(tmp_path / "frame_000000.png", 255 - read_frames(video)[0])
    styles = [make_style(tmp_path / f"style{seed}.png", seed) for seed in range(2)]
    with patch.object(images, "_apply_orientation", wraps=images._apply_orientation) as decode:
        stylize(video, styles, tmp_path / "out", **cheap_keywords(keyframes=file))
    assert [Path(call.args[1].filename) for call in decode.call_args_list].count(file) == 2


@pytest.mark.slow
@pytest.mark.parametrize("action", ["save", "delete"])
def test_job_keeps_the_paintings_with_which_it_began(action, video, tmp_path):
    frames = read_frames(video)
    files = [write_png(tmp_path / f"frame_{t:06}.png", 255 - frames[t]) for t in (0, FRAMES)]
    keywords = cheap_keywords(keyframes=files)
    expected = read_stack(stylize(video, [], tmp_path / "undisturbed", **keywords))
    progress = Progress()
    progress.start = lambda *_: (
        write_png(files[1], frames[0] // 2) if action == "save" else files[1].unlink()
    )
    result = read_stack(stylize(video, [], tmp_path / "out", progress=progress, **keywords))
    np.testing.assert_array_equal(result, expected)


@pytest.mark.slow
@pytest.mark.parametrize("flag", ["style_blend", "mask"])
def test_weights_or_masks_without_a_style_apply_to_the_paintings(flag, video, keyframes, tmp_path):
    """As in 1.4.0, the paintings are then the styles, in the order of their frames."""
    files = sorted(keyframes.iterdir())
    for seed, file in enumerate(files):
        write_png(file, procedural_image(32, 48, seed))
    left = np.tile(np.uint8([255, 0]).repeat(24), (32, 1))
    masks = [write_png(tmp_path / f"{n}.png", mask) for n, mask in enumerate([left, ~left])]
    values = {"style_blend": [1, 3], "mask": masks}
    keywords = cheap_keywords(keyframes=keyframes, temporal_weight=0, **{flag: values[flag]})
    without_style, with_styles = (
        read_stack(stylize(video, styles, tmp_path / name, **keywords))
        for name, styles in [("a", []), ("b", files)]
    )
    assert np.array_equal(without_style, with_styles)


@pytest.mark.slow
@pytest.mark.parametrize("indices", [(0,), (0, 2), (0, 1, 2)])
def test_single_mask_protects_the_rest_with_any_number_of_paintings(indices, video, tmp_path):
    frames = read_frames(video)
    files = [write_png(tmp_path / f"frame_{t:06}.png", 255 - frames[t]) for t in indices]
    mask = write_png(tmp_path / "mask.png", np.tile(np.uint8([255, 0]).repeat(24), (32, 1)))
    keywords = cheap_keywords(keyframes=files, mask=mask, end="3f")
    result = read_stack(stylize(video, [], tmp_path / "out", **keywords))
    np.testing.assert_array_equal(result[:, :, 24:], np.stack(frames)[:3, :, 24:])


@pytest.fixture
def interrupted(video, tmp_path):
    """A function that runs a job, which was interrupted, and the file of the job's painting."""
    (tmp_path / "paintings").mkdir()
    file = write_png(tmp_path / "paintings" / "frame_000000.png", 255 - read_frames(video)[0])

    def run(name="out", **options):
        keywords = cheap_keywords(keyframes=file.parent, end="3f", keyframe_interval=2) | options
        return read_stack(stylize(video, [], tmp_path / name, **keywords))

    with pytest.raises(Interrupted):
        run(progress=Recorder(stop_after=1))
    return run, file


@pytest.mark.slow
@pytest.mark.parametrize("action", ["none", "save", "add"])
def test_interrupted_job_takes_the_latest_paintings(action, interrupted, caplog):
    run, file = interrupted
    if action != "none":
        write_png(file if action == "save" else file.with_stem("frame_000002"), OTHER_PAINTING)
    caplog.clear()
    np.testing.assert_array_equal(run(), run("whole"))
    assert not caplog.messages


@pytest.mark.slow
@pytest.mark.parametrize("painted", [0, FRAMES - 1, FRAMES])
def test_preview_has_outlines_only_in_a_shot_without_paintings(painted, video, tmp_path):
    file = write_png(tmp_path / f"frame_{painted:06}.png", OTHER_PAINTING)

    def render(outlines):
        settings = fast_settings(keyframes=[str(file)], outlines=outlines)
        job = Job.create(video, SAMPLES / "style.jpg", tmp_path / "out", settings)
        return JobInputs(prepare_preview(job, 48)).stylize_frame(1).image

    assert np.array_equal(render(True), render(False)) == (painted < FRAMES)


@pytest.fixture(scope="module")
def long_take(tmp_path_factory):
    """A directory of 800 equal frames."""
    directory = tmp_path_factory.mktemp("long_take")
    first = write_png(directory / "frame_000000.png", procedural_image(32, 48, seed=1))
    for index in range(1, 800):
        shutil.copy(first, directory / f"frame_{index:06}.png")
    return directory


@pytest.mark.slow
@pytest.mark.parametrize("cut", [10, 11, 255, 256, 257, 512, 600, 601])
def test_preview_finds_a_cut_anywhere_before_a_far_painting(cut, long_take, tmp_path):
    settings = Settings.load(style_weight=0, cuts=[f"{cut}f"])
    inputs = JobInputs(prepare_preview(Job.create(long_take, [], tmp_path / "out", settings), 48))
    for index, painted in (600, 10), (10, 600):
        assert share_shot(inputs.job, inputs.source, index, painted) == (cut in (10, 601))


@pytest.mark.slow
def test_preview_of_the_next_frame_does_not_read_the_whole_shot_again(long_take, tmp_path):
    file = write_png(tmp_path / "frame_000000.png", OTHER_PAINTING)
    settings = Settings.load(**CHEAP_KEYWORDS, keyframes=[str(file)])
    job = Job.create(long_take, SAMPLES / "style.jpg", tmp_path / "out", settings)
    JobInputs(prepare_preview(job, 48)).stylize_frame(790)
    with patch.object(Source, "to_frame", autospec=True, side_effect=Source.to_frame) as spy:
        JobInputs(prepare_preview(job, 48)).stylize_frame(791)
    assert 0 < spy.call_count < 400
