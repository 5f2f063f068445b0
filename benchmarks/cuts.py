"""Compares the detection of cuts with PySceneDetect's, on edits whose cuts are known.

    python -m benchmarks.cuts CLIP CLIP ...

Each CLIP is one shot. Pieces of them are joined, and then dimmed, framed or overlaid. A cut counts
as found within one frame. PySceneDetect gets a column if it is installed: pip install scenedetect.
"""

import argparse
import time
from collections.abc import Callable, Iterator
from fractions import Fraction
from importlib.util import find_spec
from itertools import accumulate, islice
from pathlib import Path

import cv2
import numpy as np
from PIL import Image, ImageOps

from vidstyle.media.decoding.source import open_source
from vidstyle.shots.cuts import split_shots
from vidstyle.types import Frame, ImageUint8

WIDTH, HEIGHT = 256, 144
SHOT_FRAMES, CLIP_FRAMES = 12, 80

type Video = list[ImageUint8]


def fit(image: ImageUint8, width: int = WIDTH, height: int = HEIGHT) -> ImageUint8:
    return np.array(ImageOps.fit(Image.fromarray(image), (width, height)))


def add_bars(image: ImageUint8) -> ImageUint8:
    return np.pad(fit(image, 80), ((0, 0), (88, 88), (0, 0)))


def add_banner(image: ImageUint8) -> ImageUint8:
    image = np.vstack([image[:112], np.full((32, WIDTH, 3), 235, np.uint8)])
    return cv2.putText(image, "THE NEWS OF THE DAY", (8, 134), 0, 0.6, (0, 0, 60), 2)


def add_subtitle_at_night(image: ImageUint8) -> ImageUint8:
    return cv2.putText(image // 4, "is anybody at home?", (40, 128), 0, 0.55, (255, 255, 255))


def list_cases(clips: list[Video]) -> Iterator[tuple[str, Video, list[int]]]:
    """Yields the kind, the frames and the true cuts of each case."""
    shots = [clip[-SHOT_FRAMES:] for clip in clips]
    video, cuts = [image for shot in shots for image in shot], [*accumulate(map(len, shots))][:-1]
    yield "plain", video, cuts
    yield "dark", [image // 8 for image in video], cuts
    yield "between bars", [*map(add_bars, video)], cuts
    yield "under a banner", [*map(add_banner, video)], cuts
    yield "subtitle at night", [*map(add_subtitle_at_night, video)], cuts
    blended = [video[n - 1] // 2 + x // 2 if n in cuts else x for n, x in enumerate(video)]
    yield "one blended frame", blended, cuts
    yield "photos", [shot[0] for shot in shots], [*range(1, len(shots))]
    for clip in clips:
        yield "no cut", clip, []
        yield "a flash", [cv2.add(x, 3 * (120 * (n == 5),)) for n, x in enumerate(clip[:12])], []


def find_cuts(video: Video) -> list[int]:
    frames = (Frame(index, Fraction(index, 25), image) for index, image in enumerate(video))
    return [shot.first for shot in split_shots(frames)][1:]


def find_cuts_by_scenedetect(video: Video) -> list[int]:
    from scenedetect import AdaptiveDetector, FrameTimecode

    detector, cuts = AdaptiveDetector(min_scene_len=2), []
    for index, image in enumerate(video):
        cuts += detector.process_frame(FrameTimecode(index, 25.0), image[..., ::-1].copy())
    return [cut.frame_num for cut in cuts]


def score(clips: list[Video], find: Callable[[Video], list[int]]) -> dict[str, str]:
    """Returns the cuts found and the false cuts of each kind, and the time for a frame."""
    counts: dict[str, np.ndarray] = {}
    cases = [*list_cases(clips)]
    start = time.process_time()
    for kind, video, cuts in cases:
        found = find(video)
        hits = min(sum(any(abs(cut - x) <= 1 for x in found) for cut in cuts), len(found))
        counts[kind] = counts.get(kind, 0) + np.array([hits, len(cuts), len(found) - hits])
    milliseconds = 1000 * (time.process_time() - start) / sum(len(case[1]) for case in cases)
    counts["all"] = sum(counts.values())
    rows = {kind: "{} of {}; {} false".format(*values) for kind, values in counts.items()}
    return rows | {"CPU time for a frame": f"{milliseconds:.1f} ms"}


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("clips", metavar="CLIP", type=Path, nargs="+")
    videos = (open_source(path).frames() for path in parser.parse_args().clips)
    clips = [[fit(frame.rgb) for frame in islice(video, CLIP_FRAMES)] for video in videos]
    columns = {"vidstyle": score(clips, find_cuts)}
    if find_spec("scenedetect"):
        columns["PySceneDetect, adaptive"] = score(clips, find_cuts_by_scenedetect)
    print(f"| | {' | '.join(columns)} |\n|---|{'---|' * len(columns)}")
    for kind in columns["vidstyle"]:
        print(f"| {kind} | {' | '.join(column[kind] for column in columns.values())} |")


if __name__ == "__main__":
    main()
