"""Writes the workspaces that `test_migration.py` opens, in the format of one release.

Run this in the repository, with a checkout of the format's commit from docs/stability.md:

    PYTHONPATH=CHECKOUT python -P tests/pipeline/plan/workspaces/write.py
"""

import shutil
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

import vidstyle

DIRECTORY = Path(__file__).parent
CLIP, STYLE = Path("sample_media/clip.mp4"), Path("sample_media/style.jpg")
SETTINGS = {"preset": "draft", "size": 48, "start": "2f", "end": "14f", "cuts": ["6f"]}
CASES = {
    "kept": {"keep_workspace": True},
    "interrupted": {},
    "encoded": {"strength": 0.8},
    "painted": {
        "keep_workspace": True,
        "mask": str(DIRECTORY / "mask.png"),
        "keyframes": str(DIRECTORY / "frame_000008.png"),
    },
}
"""Name of a workspace → its further arguments."""
FORMATS = {"1.7.0": 1, "1.8.0": 2, "1.9.0": "2-with-edit", "1.10.0": 3}
"""Each release → its format."""


class Interrupter(vidstyle.Progress):
    def __init__(self, case):
        self.case = case

    def frame(self, index, image):
        if self.case == "interrupted" and index == 7:
            raise KeyboardInterrupt

    def stage(self, name, done=0, total=0):
        if self.case == "encoded" and name == "joining the chunks":
            raise KeyboardInterrupt


if __name__ == "__main__":
    number = FORMATS[vidstyle.__version__]
    for case, arguments in CASES.items():
        with TemporaryDirectory() as directory:
            output, progress = Path(directory, "out.mp4"), Interrupter(case)
            with suppress(KeyboardInterrupt):
                vidstyle.stylize(CLIP, STYLE, output, progress=progress, **SETTINGS, **arguments)
            Path(directory, "out.mp4.vidstyle/owner").write_text("1 on localhost")
            archive = DIRECTORY / f"{case}-{number}"
            shutil.make_archive(str(archive), "zip", directory, "out.mp4.vidstyle")
