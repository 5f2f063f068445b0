"""Tests `integrations/comfyui`, without ComfyUI."""

import av
import painting
import pytest
import torch

from tests.clips import make_clip, moving
from vidstyle.errors import UsageError


@pytest.fixture
def options(tmp_path):
    quick = tmp_path / "quick.toml"
    quick.write_text("optimize = { first_iterations = 2, iterations = 1 }\nrun.paint_size = 32")
    return {"preset": str(quick), "style": torch.from_numpy(moving(0)[None] / 255).float()}


def test_a_film_is_painted_with_its_sound(tmp_path, options):
    film = make_clip(tmp_path / "film.mp4", 2, audio="aac")
    told = []
    with torch.inference_mode():  # as nodes run
        painted = painting.paint(
            film, "painted.mp4", tmp_path, lambda *step: told.append(step), **options
        )
    with av.open(painted) as opened:
        assert [stream.type for stream in opened.streams] == ["video", "audio"]
        assert sum(1 for _ in opened.decode(video=0)) == 2
    parts = [part for part, _ in told]
    assert parts == sorted(parts)
    assert parts[-1] == 1
    shown = [picture for _, picture in told if picture]
    assert shown[-1].size == (64, 48)


def test_stopped_job_resumes(tmp_path, options):
    film, seen = make_clip(tmp_path / "film.mp4", 3), []

    def stop(part, picture):
        if part > 0.9:  # the first frame is done; it costs most
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        painting.paint(film, "painted.mp4", tmp_path, stop, **options)
    painting.paint(film, "painted.mp4", tmp_path, lambda part, _: seen.append(part), **options)
    assert not [part for part in seen if 0 < part < 0.8]


@pytest.mark.parametrize("as_film", [True, False])
def test_pictures_are_painted_where_the_mask_is_white(tmp_path, options, as_film):
    pictures = torch.stack([torch.from_numpy(moving(index) / 255).float() for index in range(2)])
    mask = torch.zeros(1, 48, 64)
    mask[..., :32] = 1
    options["style"] = torch.cat([options["style"]] * 2)  # all styles of a batch get the mask
    source = painting.save(pictures, tmp_path, "pictures")
    assert torch.allclose(painting.load(source), pictures, atol=1e-4)
    paintings = painting.load(
        painting.paint(
            source, "painted", tmp_path, lambda *_: None, mask=mask, as_film=as_film, **options
        )
    )
    changed = (paintings - pictures).abs().mean(dim=(0, 1, 3))
    assert changed[:30].min() > 0.001
    assert changed[40:].max() < 0.001


def test_the_black_mask_of_a_picture_without_one_is_no_mask(tmp_path, options):
    """ComfyUI's "Load Image" always gives one, of 64×64 pixels."""
    pictures = torch.from_numpy(moving(0)[None] / 255).float()
    source = painting.save(pictures, tmp_path, "pictures")
    no_mask = torch.zeros(1, 64, 64)
    output = painting.paint(
        source, "painted", tmp_path, lambda *_: None, mask=no_mask, as_film=False, **options
    )
    assert (painting.load(output) - pictures).abs().mean() > 0.001


def test_messages_name_the_inputs_of_the_node(tmp_path, options):
    film = make_clip(tmp_path / "film.mp4", 1)
    square = torch.ones(1, 50, 50)
    with pytest.raises(UsageError, match=r"^mask: has another shape, 50×50 pixels"):
        painting.paint(film, "painted.mp4", tmp_path, lambda *_: None, mask=square, **options)
    with pytest.raises(UsageError, match=r"^size in pixels: has to be 16 or more, not 6"):
        painting.paint(film, "painted.mp4", tmp_path, lambda *_: None, size=6, **options)
    batch = torch.cat([options["style"]] * 2)
    with pytest.raises(UsageError, match=r"^second style: with a mask, it has to be one picture"):
        painting.paint(
            film, "a.mp4", tmp_path, lambda *_: None, mask=square, second_style=batch, **options
        )
