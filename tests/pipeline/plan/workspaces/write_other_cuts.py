"""Writes a workspace of 1.8.0 whose input has a cut and a letterbox which that release overlooked.

Run it like `write.py`, with a checkout of the release 1.8.0.
"""

import shutil
from pathlib import Path
from tempfile import TemporaryDirectory

import av
import numpy as np
from PIL import Image

import vidstyle

SETTINGS = {"preset": "draft", "keep_workspace": True, "overwrite": True}


def write_frames(directory):
    """Writes two shots of four frames under a banner, and a third with a subtitle in its bar."""
    directory.mkdir()
    for number, name in enumerate(["clip", "cockatoo", "city"]):
        with av.open(f"sample_media/{name}.mp4") as container:
            for index, frame in zip(range(4), container.decode(video=0), strict=False):
                image = np.array(frame.to_image().resize((96, 54)))
                if number < 2:
                    image //= 4
                    image[42:], image[45:51, 8:88:8] = 255, 0
                else:
                    image[:10] = image[44:] = 0
                    image[45:50, 4:92:3] = 255
                Image.fromarray(image).save(directory / f"{4 * number + index:02}.png")


if __name__ == "__main__":
    with TemporaryDirectory() as name:
        root = Path(name)
        write_frames(root / "in")
        vidstyle.stylize(root / "in", "sample_media/style.jpg", root / "out.mp4", **SETTINGS)
        (root / "out.mp4").unlink()
        (root / "out.mp4.vidstyle/owner").write_text("1 on localhost")
        shutil.make_archive(str(Path(__file__).with_name("other-cuts-2")), "zip", root)
