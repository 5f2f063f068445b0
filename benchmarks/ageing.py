"""Compares the late frames of a long take with the same frames stylized as still images.

    python -m benchmarks.ageing CLIP STYLE [--against REVISION] [--frames 145] [-o ageing.png]

The late frames are the last two keyframes, and the frame midway before each keyframe. CLIP should
have no cut and no fade-in, which would move the keyframes. Linux only.

Each figure is relative to the still image, so 1 is right:

**Likeness**: the correlation of the face's fine detail with the input's. Accumulated artefacts
lower the likeness.

**Lines**: the RMS of the face's fine detail. Accumulated artefacts give more than 1.

**Strokes**: the median magnitude of the fine detail, on the face and on the rest of the frame. A
photograph or a smear gives less than 1.

The sheet shows the first frame and the late frames at full size, with the still images on top.
"""

import argparse
from collections.abc import Sequence
from itertools import islice
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import numpy as np

from benchmarks.cost import measure_python, prepare_checkouts
from benchmarks.metrics import measure
from benchmarks.styles import add_caption, stack_rows
from benchmarks.video import read_clip
from vidstyle import Stylizer
from vidstyle.config.settings import Settings
from vidstyle.media.decoding.source import open_source
from vidstyle.media.images.files import write_image
from vidstyle.ops.convert import to_tensor
from vidstyle.ops.dispatch import view_array
from vidstyle.ops.filters import band_pass
from vidstyle.subjects.people import find_people

DETAIL_SIGMAS_PX = 0.5, 2
"""Standard deviations of the band-pass filter that extracts strokes and artefacts, in pixels."""


class Look(NamedTuple):
    """Figures of a region of a stylized frame, as the module's docstring defines them."""

    likeness: float
    lines: float
    strokes: float


def compare_look(
    source: np.ndarray, result: np.ndarray, still: np.ndarray, region: np.ndarray
) -> Look:
    """Returns the figures of a video's frame over the figures of a still image.

    Args:
        source, result, still: the input frame and its two stylizations, (H, W, 3) in [0, 255].
        region: the pixels to measure, (H, W) bool. Without any, the figures are NaN.
    """
    if not region.any():
        return Look(np.nan, np.nan, np.nan)
    original, *details = (
        band_pass(image.mean(axis=2), *DETAIL_SIGMAS_PX)[region]
        for image in (source, result, still)
    )
    looks = (
        Look(np.corrcoef(original, detail)[0, 1], detail.std(), np.median(np.abs(detail)))
        for detail in details
    )
    return Look(*np.divide(*looks))


def describe_frame(source: np.ndarray, result: np.ndarray, still: np.ndarray) -> str:
    """Returns the figures of a frame's faces and of the rest of the frame, as a line of text."""
    is_face = view_array(find_people(to_tensor(source)).faces) > 0.5
    face, rest = (compare_look(source, result, still, region) for region in (is_face, ~is_face))
    return (
        f"face: likeness {face.likeness:.2f}, lines {face.lines:.2f}, strokes {face.strokes:.2f}; "
        f"rest: strokes {rest.strokes:.2f}"
    )


def read_frames(path: Path, indices: Sequence[int]) -> list[np.ndarray]:
    """Returns the frames of a video that have these ascending indices."""
    images = islice(read_clip(path), indices[-1] + 1)
    return [image for index, image in enumerate(images) if index in indices]


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("clip", type=Path)
    parser.add_argument("style", type=Path)
    parser.add_argument("--against", metavar="REVISION", help="such as the last release")
    parser.add_argument("--frames", type=int, default=145, help="most frames to stylize")
    parser.add_argument("--preset", default="balanced")
    parser.add_argument("--keyframe-interval", type=int, help="1 optimises all pixels")
    parser.add_argument("-o", dest="output", type=Path, default=Path("ageing.png"))
    arguments = parser.parse_args()

    setting = arguments.keyframe_interval or Settings.load(arguments.preset).keyframe_interval
    interval = Settings.load(arguments.preset, keyframe_interval=setting).video_mode.interval_frames
    count = sum(1 for _ in islice(read_clip(arguments.clip), arguments.frames))
    if count <= 2 * interval:
        parser.error(f"CLIP and --frames must give more than {2 * interval} frames, not {count}")
    last = (count - 1) // interval * interval
    indices = sorted({0, *(last - halves * interval // 2 for halves in range(4))})
    sources = read_frames(arguments.clip, indices)
    # Unlike an image, a video of independent frames has the render size of the long take.
    stylizer = Stylizer(arguments.style, preset=arguments.preset, temporal_weight=0)
    stills = [*stylizer.video(sources)]
    rows = [add_caption(np.hstack(stills), f"still images of the frames {indices}")]

    with TemporaryDirectory() as directory:
        checkouts = prepare_checkouts(arguments.against, Path(directory))
        video = Path(directory, "take.mkv")
        job = [str(arguments.clip), str(arguments.style), "-o", str(video)]
        job += ["--keyframe-interval", str(setting)]
        flags = f"--preset {arguments.preset} --end {last + 1}f --codec ffv1 --overwrite --quiet"
        for name, checkout in checkouts.items():
            measure_python(["-m", "vidstyle", *job, *flags.split()], checkout)
            print(f"{name}: {measure(open_source(arguments.clip).frames(), read_clip(video))}")
            results = read_frames(video, indices)
            for index, *images in zip(indices, sources, results, stills, strict=True):
                kind = "between" if index % interval else "keyframe"
                print(f"{index:5} {kind:8} {describe_frame(*images)}", flush=True)
            rows.append(add_caption(np.hstack(results), name))
    write_image(arguments.output, stack_rows(rows))


if __name__ == "__main__":
    main()
