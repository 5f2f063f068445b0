"""No order of commands loses an approved frame, shows an old input, or fills the disk."""

import shutil
from contextlib import suppress
from functools import cache
from pathlib import Path
from tempfile import mkdtemp

import numpy as np
import pytest
from hypothesis import HealthCheck, settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    initialize,
    invariant,
    rule,
    run_state_machine_as_test,
)

from tests.clips import make_clip
from tests.pipeline.helpers import Interrupted, Recorder, read_shot, read_stack, shorten_chunks
from vidstyle import UsageError, conform, stylize

SHOT_FRAMES = 3
ORDERS = st.sampled_from(["ba", "ab", "abc", "cb", "a", "aba"])


@cache
def render_edit(order, noise):
    """Returns an edit's frames. Each value of `noise` stands for another lossy export."""
    frames = np.concatenate([read_shot(name)[:SHOT_FRAMES] for name in order])
    if not noise:
        return frames
    return frames ^ (np.random.default_rng(noise).random(frames.shape) < 0.05)


class Project(RuleBasedStateMachine):
    """A user's commands for one output. The jobs copy the frames, and a seed stands for a look."""

    def __init__(self, root):
        super().__init__()
        self.directory = Path(mkdtemp(dir=root))
        self.output = self.directory / "out.mkv"
        self.workspace = self.directory / "out.mkv.vidstyle"
        self.edit, self.seed, self.export_count = ("ab", 0), 0, 0
        self.approved = {}
        """The frames of the latest successful kept job, by name."""
        self.approved_command = self.undo_command = None
        self.is_whole = False
        self.longest = 0

    def teardown(self):
        shutil.rmtree(self.directory)

    def call(self, function, **keywords):
        source = self.directory / "{}{}.mkv".format(*self.edit)
        if not source.exists():
            make_clip(source, [*render_edit(*self.edit)], codec="ffv1", pix_fmt="bgr0")
        keywords |= {"style_weight": 0, "codec": "ffv1", "seed": self.seed}
        self.undo_command = None
        return function(source, [], self.output, **keywords)

    def run(self, stop_after=None, **keywords):
        """Runs a job, and checks its output. Returns the stylized frames, or None if stopped."""
        recorder = Recorder(stop_after)
        with suppress(Interrupted):
            self.call(stylize, progress=recorder, overwrite=True, **keywords)
            frames = render_edit(*self.edit)[: 2 if "end" in keywords else None]
            assert np.abs(read_stack(self.output) - frames).max() <= 1  # conformed frames differ
            return recorder.frames
        return None

    def approve(self):
        """Records a successful job that is no trial, and checks the space that it has left."""
        count = len(render_edit(*self.edit))
        self.longest = max(self.longest, count)
        self.approved = {file.name: file.read_bytes() for file in self.workspace.glob("frames/*")}
        assert len(self.approved) <= count
        assert len([*self.workspace.rglob("*.png")]) <= count + self.longest
        self.undo_command = self.approved_command if self.is_whole else None
        self.approved_command, self.is_whole = (self.edit, self.seed), len(self.approved) == count

    def export(self, order, is_lossy):
        self.export_count += 1
        self.edit = order, self.export_count * is_lossy

    @initialize(stop_after=st.sampled_from([5, None]))
    def first_job(self, stop_after):
        if stop_after:
            self.run(stop_after)
        self.run(keep_workspace=True)
        self.approve()

    @rule(seed=st.none() | st.integers(0, 3), stop_after=st.sampled_from([None, None, 1, 5]))
    def job(self, seed, stop_after):
        self.seed = self.seed if seed is None else seed
        if self.run(stop_after) is not None:
            self.approve()

    @rule(seed=st.integers(0, 3))
    def trial(self, seed):
        self.seed = seed
        self.run(end="2f")

    @rule(order=ORDERS, is_lossy=st.booleans(), stop_after=st.sampled_from([None, 2]))
    def job_for_new_edit(self, order, is_lossy, stop_after):
        self.export(order, is_lossy)
        self.job(None, stop_after)

    @rule(order=ORDERS, is_lossy=st.booleans(), runs_job=st.booleans())
    def conform_new_edit(self, order, is_lossy, runs_job):
        self.export(order, is_lossy)
        self.seed = self.approved_command[1]
        with suppress(UsageError):  # such as for the same input, or without proofs
            self.call(conform)
        self.check_approved_frames()
        if runs_job:
            self.job(None, None)

    @rule(pattern=st.sampled_from(["frames/*", "*/*", "job.json"]), number=st.integers(0, 40))
    def delete_file(self, pattern, number):
        if files := sorted(filter(Path.is_file, self.workspace.glob(pattern))):
            file = files[number % len(files)]
            file.unlink()
            self.approved.pop(file.name, None)
            self.undo_command, self.is_whole = None, False

    @rule()
    def take_back(self):
        if self.undo_command:  # no precondition, since threads decide what an interrupt leaves
            self.edit, self.seed = self.undo_command
            assert self.run() == []
            self.approve()

    @invariant()
    def check_approved_frames(self):
        for name, content in self.approved.items():
            assert (self.workspace / "frames" / name).read_bytes() == content


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:It looks like `register_random`")  # misled by `gc.freeze`
def test_random_commands(tmp_path, monkeypatch):
    shorten_chunks(monkeypatch, 2)
    options = settings(
        max_examples=20,
        stateful_step_count=10,
        derandomize=True,
        database=None,
        deadline=None,
        suppress_health_check=list(HealthCheck),
    )
    run_state_machine_as_test(lambda: Project(tmp_path), settings=options)
