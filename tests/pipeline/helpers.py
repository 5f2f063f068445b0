"""Test inputs, fast settings, and a progress recorder that can interrupt a job."""

import json
from contextlib import suppress
from fractions import Fraction
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any

import cv2
import numpy as np
import numpy.typing as npt
import pytest

from tests.clips import make_clip, moving, read_frames
from tests.scenes import Scene, procedural_image
from vidstyle.config.sections import SourceSettings
from vidstyle.config.settings import Settings
from vidstyle.media.decoding.source import open_source
from vidstyle.pipeline.chunks.records import CHUNK_FRAMES, divide_into_chunks
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.preparation import prepare_job
from vidstyle.pipeline.job.tracked_masks import track_masks
from vidstyle.pipeline.plan.fingerprint import Fingerprinter
from vidstyle.pipeline.plan.planning import Plan, plan_job
from vidstyle.pipeline.plan.scans import scan_looks
from vidstyle.pipeline.workspace.directory import Workspace
from vidstyle.pipeline.workspace.frame_store import FrameStore
from vidstyle.pipeline.workspace.layout import Layout, StoredShot
from vidstyle.progress import Progress, Step
from vidstyle.types import Frame, ImageArray

if TYPE_CHECKING:
    from vidstyle.engine import Engine

FRAMES = 3
"""Length of each of the two shots of `make_video`."""
FAST_KEYWORDS = {
    "style_layers": ["relu1_1", "relu2_1"],
    "content_layers": ["relu2_2"],
    "iterations": 1,
    "keyframe_iterations": 1,
}
"""Shallow layers, and one optimiser step per frame."""
SKIPPED_STAGES = {"color_transfer": False, "saliency": False, "frame_iterations": 0}
"""Saves DINOv2, the full VGG, the transport of the palette, and the steps between keyframes."""
CHEAP_KEYWORDS = FAST_KEYWORDS | SKIPPED_STAGES | {"coarse_to_fine": False, "network_width": "full"}
"""A third of the cost of `FAST_KEYWORDS`: no DINOv2, no pruning, and steps only on keyframes.

The strokes still depend on the style, the seed and the earlier frames. A test that needs no strokes
at all is faster still with a style weight of 0.
"""


def write_png(path: Path, image: npt.NDArray[np.uint8]) -> Path:
    """Writes an (H, W, 3) RGB or (H, W) grayscale image."""
    assert cv2.imwrite(str(path), image[:, :, ::-1] if image.ndim == 3 else image)
    return path


def make_video(path: Path) -> Path:
    """Writes a lossless 48×32 video of two shots."""
    images = [Scene(size=(32, 48)).frame(t) for t in range(FRAMES)] + [
        moving(t, 48, 32) for t in range(FRAMES)
    ]
    return make_clip(path, images, codec="ffv1", pix_fmt="bgr0")


def make_take(path: Path, frames: int) -> Path:
    """Writes a lossless 48×32 video of one slow shot."""
    scene = Scene(size=(32, 48))
    images = [scene.frame(t / 4) for t in range(frames)]
    return make_clip(path, images, codec="ffv1", pix_fmt="bgr0")


def make_wooden_take(path: Path, frames: int) -> Path:
    """Writes a lossless 48×32 pan over a wall that has the hue of skin, but is not skin."""
    grain = np.random.default_rng(0).normal(0, 12, (1, 48 + frames, 1)).repeat(32, axis=0)
    wall = np.add(grain, (190, 145, 110)).astype(np.uint8)
    images = [wall[:, t : t + 48].copy() for t in range(frames)]
    return make_clip(path, images, codec="ffv1", pix_fmt="bgr0")


@cache
def read_shot(name: str) -> list[ImageArray]:
    """Returns nine frames of 96×54 of the sample clip "a", "b", "c" or "d"."""
    clips = {"a": "clip.mp4", "b": "cockatoo.mp4", "c": "city.mp4", "d": "rabbit.mp4"}
    images = read_frames(Path(__file__).parents[2] / "sample_media" / clips[name])[:9]
    return [cv2.resize(image, (96, 54), interpolation=cv2.INTER_AREA) for image in images]


def make_style(path: Path, seed: int = 3) -> Path:
    return write_png(path, procedural_image(40, 40, seed)[:, :, ::-1])


def fast_keywords(**keywords: Any) -> dict[str, Any]:
    """Returns `FAST_KEYWORDS` with further settings."""
    return FAST_KEYWORDS | keywords


def cheap_keywords(**keywords: Any) -> dict[str, Any]:
    """Returns `CHEAP_KEYWORDS` with further settings."""
    return CHEAP_KEYWORDS | keywords


def fast_settings(**keywords: Any) -> Settings:
    """Returns the `Settings` of `FAST_KEYWORDS` with further settings."""
    return Settings.load(**FAST_KEYWORDS | keywords)


def fast_flags(**keywords: Any) -> list[str]:
    """Returns `FAST_KEYWORDS` with further settings as command-line arguments."""
    words = []
    for keyword, value in fast_keywords(**keywords).items():
        values = value if isinstance(value, list) else [value]
        words += [f"--{keyword.replace('_', '-')}", *map(str, values)]
    return words


def fast_toml(**keywords: Any) -> str:
    """Returns `FAST_KEYWORDS` with further settings as the text of a settings file."""
    settings = fast_keywords(**keywords)
    return "".join(f"{keyword} = {json.dumps(value)}\n" for keyword, value in settings.items())


def read_fingerprint(job: Job) -> dict[str, str]:
    """Returns the fingerprint of a job's first shot, without stylizing anything."""
    prepared = prepare_job(job)
    source, _ = prepared.open_sources()
    shots = Fingerprinter(prepared, source).describe_shots(
        scan_looks(prepared, source, None, Progress())
    )
    return shots[0].fingerprint


def plan_only(job: Job, keep_frames: bool = False) -> Plan:
    """Creates or reopens a job's workspace, and plans the job."""
    with Workspace(job.workspace_directory) as workspace:
        return plan_job(prepare_job(job), workspace, keep_frames, Progress())


def track_only(job: Job, progress: Progress | None = None) -> list[Path]:
    """Tracks the selection of a job into its workspace, and returns the files of the first mask."""
    with Workspace(job.workspace_directory) as workspace:
        store = plan_job(prepare_job(job), workspace, False, Progress()).chunks.frames
        track_masks(prepare_job(job), store, progress or Progress())
    return list_masks(job)


def list_masks(job: Job) -> list[Path]:
    """Returns the files of a job's first tracked mask, as far as they exist."""
    shots = FrameStore(job.workspace_directory).layout.shots
    directories = (job.workspace_directory / "masks" / shot.mask_keys[0] for shot in shots)
    return [file for directory in directories for file in sorted(directory.glob("*.png"))]


def read_masks(files: list[Path]) -> Any:
    """Returns masks as (N, H, W) bool."""
    return np.concatenate([*map(read_stack, files)])[..., 0] > 127


def make_store(directory: Path, count: int = 4 * CHUNK_FRAMES) -> FrameStore:
    """Returns the store of a job with one shot."""
    shot = StoredShot(
        first=0, count=count, look=0, fingerprint={}, key=16 * "a", mask_keys=[], finishing={}
    )
    layout = Layout(shots=[shot])
    layout.chunks = divide_into_chunks(layout, directory / "chunks", is_single=False)
    return FrameStore(directory, layout)


def shorten_chunks(patch: pytest.MonkeyPatch, frames: int) -> None:
    """Gives chunks a length of `frames`, and the encoder a backlog of two frames."""
    for module in "chunks.records", "chunks.store", "segments":
        patch.setattr(f"vidstyle.pipeline.{module}.CHUNK_FRAMES", frames)
    patch.setattr("vidstyle.pipeline.chunks.encoder.MAX_BACKLOG_FRAMES", 2)


def stylize_still(engine: Engine, image: ImageArray, **options: Any) -> ImageArray:
    """Stylizes one image, without resizing or compositing it."""
    return next(engine.stylize_shot([Frame(0, Fraction(0), image, is_still=True)], **options)).image


def read_files(directory: Path) -> list[bytes]:
    """Returns the contents of the files in a directory, sorted by name."""
    return [path.read_bytes() for path in sorted(directory.iterdir())]


def read_stack(path: Path) -> Any:
    """Returns the frames of a video or directory as (N, H, W, 3) int."""
    source = open_source(path, SourceSettings())
    return np.stack([frame.rgb for frame in source.frames()]).astype(int)


class Interrupted(Exception):
    """Simulates Ctrl-C."""


class Recorder(Progress):
    """Records progress events, and interrupts the job after `stop_after` frames."""

    def __init__(self, stop_after: int | None = None) -> None:
        self.started: list[tuple[int, int]] = []
        self.frames: list[int] = []
        self.steps: list[int] = []
        """The frame index of every optimiser step."""
        self.reports: list[str] = []
        self.is_closed = False
        self._stop_after = stop_after

    def start(self, source: Path, total: int, done: int) -> None:
        self.started.append((total, done))

    def report_reuse(self, text: str) -> None:
        self.reports.append(text)

    def step(self, step: Step) -> None:
        self.steps.append(step.frame)

    def frame(self, index: int, image: ImageArray | None) -> None:
        self.frames.append(index)
        if len(self.frames) == self._stop_after:
            raise Interrupted

    def close(self) -> None:
        self.is_closed = True


class JoinInterrupter(Recorder):
    """Interrupts a job once all its chunks are encoded."""

    def stage(self, name: str, done: int = 0, total: int = 0) -> None:
        if name == "joining the chunks":
            raise Interrupted


def make_symlink(link: Path, target: Path | str) -> None:
    """Creates a symbolic link, or skips the test: Windows needs a privilege, and Wine has none."""
    with suppress(OSError):
        link.symlink_to(target)
    if not link.is_symlink():
        pytest.skip("cannot create symbolic links")
