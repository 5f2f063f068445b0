"""A short film with a kept workspace, which tests edit and stylize again."""

import numpy as np

from tests.clips import make_clip, moving
from tests.pipeline.helpers import CHEAP_KEYWORDS, Recorder, make_style, read_stack
from tests.scenes import Scene
from vidstyle import stylize

SHOTS = {
    "a": [Scene(size=(32, 48)).frame(t) for t in range(3)],
    "b": [moving(t, 48, 32) for t in range(3)],
    "c": [255 - moving(t, 48, 32)[::-1] for t in range(3)],
}


class Film:
    """A lossless film of shots with three frames each, and a kept workspace."""

    def __init__(self, directory, settings=CHEAP_KEYWORDS):
        self.directory, self.settings = directory, settings
        self.video, self.style = directory / "in.mkv", make_style(directory / "style.png")
        self.output = directory / "out.mkv"
        self.workspace = directory / "out.mkv.vidstyle"
        self.edit("ab")

    def edit(self, names):
        images = [image for name in names for image in SHOTS[name]]
        make_clip(self.video, images, codec="ffv1", pix_fmt="bgr0")
        self.cuts = ["none", *(f"{index}f" for index in range(3, len(images), 3))]

    def run(self, progress=None, output=None, **keywords):
        defaults = {"cuts": self.cuts, "codec": "ffv1", "keep_workspace": True, "overwrite": True}
        progress, keywords = progress or Recorder(), self.settings | defaults | keywords
        stylize(self.video, self.style, output or self.output, progress=progress, **keywords)
        return progress

    def revise(self, **keywords):
        """Runs a job, checks it against a fresh one, and returns its recorder."""
        recorder, fresh = self.run(**keywords), self.directory / "fresh.mkv"
        self.run(output=fresh, **keywords | {"fresh": True})
        np.testing.assert_array_equal(read_stack(self.output), read_stack(fresh))
        return recorder
