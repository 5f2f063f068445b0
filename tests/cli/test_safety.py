"""Hostile and huge images, streams in place of files, signals, and the studio's address."""

import errno
import os
import signal
import socket
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import numpy as np
import pytest
from PIL import EpsImagePlugin, Image

import vidstyle
from tests.clips import moving
from vidstyle import cli
from vidstyle.errors import MediaError, UsageError
from vidstyle.media.images.files import read_image, read_style, to_style, write_image
from vidstyle.tracking.named import select_nothing


@pytest.fixture(autouse=True)
def photo(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_image(Path("a.png"), moving(0))


def test_postscript_never_reaches_ghostscript(monkeypatch, capsys):
    ghostscript = Mock()
    monkeypatch.setattr(EpsImagePlugin, "Ghostscript", ghostscript)
    Image.new("RGB", (32, 32)).save("style.jpg", "EPS")
    assert cli.main(["a.png", "style.jpg", "-o", "o.png"]) == 1
    assert "cannot read style.jpg as an image" in capsys.readouterr().err
    with Image.open("style.jpg") as lazy:
        for style in ("style.jpg", lazy):
            with pytest.raises(MediaError):
                vidstyle.Stylizer(style)
    ghostscript.assert_not_called()


@pytest.mark.parametrize(
    "case", ["RGB.jpg", "CMYK.jpg", "P.png", "RGBA.png", "I;16.png", "RGB.tif", "L.webp"]
)
def test_scan_is_reduced_while_it_is_read(case, monkeypatch):
    path = Path(case)
    y, x = np.mgrid[:480, :600]
    image = Image.fromarray(np.dstack([x // 3, y // 2, x // 4, 255 - y // 4]).astype(np.uint8))
    if path.stem == "I;16":
        image = Image.fromarray((100 * x).astype(np.uint16))
    exif = Image.Exif()
    exif[0x0112] = 6  # rotated
    image.convert(path.stem).save(path, exif=exif)
    expected = to_style(read_image(path), 8000)
    monkeypatch.setattr(Image, "MAX_IMAGE_PIXELS", 50_000)
    style = read_style(path, 8000)
    assert style.shape == expected.shape == (100, 80, 3)
    assert np.abs(style - expected.astype(int)).mean() < 2
    assert Image.MAX_IMAGE_PIXELS == 50_000  # the host program keeps its limit


@pytest.mark.parametrize("stream", ["-", "URL", "/dev/stdout", "fifo.png"])
@pytest.mark.parametrize(
    "command",
    [
        "{} a.png -o o.png",
        "a.png {} -o o.png",
        "a.png a.png -o {}",
        "a.png a.png -o {} --preview",
        "a.png a.png -o o.png --mask {}",
        "a.png a.png -o o.png --init {}",
        "a.png --export-keyframes {}",
        "{} a.png -o out --batch",
        "studio {}",
    ],
)
def test_streams_are_refused_before_any_work(command, stream, request, capsys):
    if stream == "fifo.png":
        if sys.platform == "win32":
            pytest.skip("needs mkfifo")
        os.mkfifo(stream)
    if stream == "URL":
        request.addfinalizer((server := socket.socket()).close)
        server.bind(("127.0.0.1", 0))  # refuses connections, since it does not listen
        stream = f"https://127.0.0.1:{server.getsockname()[1]}/a.mp4"
    before = sorted(os.listdir())
    assert cli.main(command.format(stream).split()) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert f"{stream}: pipes, devices and URLs are not supported" in line
    assert sorted(os.listdir()) == before


@pytest.mark.skipif(sys.platform == "win32", reason="needs POSIX signals")
def test_second_interrupt_does_not_break_the_cleanup():
    script = """if True:
        import signal, sys
        from vidstyle import __main__, cli

        def work(*_):
            try:
                signal.raise_signal(signal.SIGINT)
            finally:
                try:
                    signal.raise_signal(signal.SIGINT)
                finally:
                    raise ValueError("generator already executing")

        signal.signal(signal.SIGINT, signal.default_int_handler)
        cli.command.dispatch = work
        sys.exit(__main__.main())
    """
    environment = os.environ | {"PYTHONPATH": str(Path(vidstyle.__file__).parents[1])}
    command = [sys.executable, "-c", script, "a.png"]
    result = subprocess.run(command, capture_output=True, text=True, env=environment, check=False)
    assert result.returncode == 128 + signal.SIGINT
    (line,) = result.stderr.splitlines()
    assert line.startswith("Interrupted")


@pytest.mark.slow
def test_full_disk_during_tracking_names_the_workspace_flag(monkeypatch, capsys):
    pytest.importorskip("transformers")
    full = Mock(side_effect=OSError(errno.ENOSPC, "No space left on device"))
    monkeypatch.setattr("vidstyle.pipeline.workspace.mask_directory.matte", full)
    monkeypatch.setattr(
        "vidstyle.pipeline.job.tracked_masks.object_selectors", lambda *_: [select_nothing]
    )
    assert cli.main(["a.png", "a.png", "-o", "o.png", "--mask", "a.png", "--mask-track"]) == 1
    assert "another disk with --workspace" in capsys.readouterr().err


@pytest.mark.slow
def test_studio_is_local_or_has_a_password(capsys):
    studio = pytest.importorskip("vidstyle.studio")
    page = Mock(**{"launch.return_value": (None, "URL", None)})
    studio.launch(page, None)
    assert page.launch.call_args.kwargs["server_name"] == "127.0.0.1"
    studio.launch(page, "0.0.0.0")
    options = page.launch.call_args.kwargs
    assert options["server_name"] == "0.0.0.0"
    assert options["max_file_size"]
    assert f"password {options['auth'][1]} " in capsys.readouterr().err
    with pytest.raises(UsageError, match="--host: cannot listen"):
        studio.launch(page, "192.0.2.1")
