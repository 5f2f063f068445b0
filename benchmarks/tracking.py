"""Compares `--select` with SAM 2 run on every frame at its full resolution of 1024 pixels.

    python -m benchmarks.tracking CLIP X,Y [X,Y ...] [--frames 97] [--reference DIR] [-o sheet.jpg]

Prints the seconds per frame, and the intersection over union (IoU) in every eighth frame and over
all frames. The sheet outlines the masks of every eighth frame in green, and the reference in red.

The reference is slow, so its masks are kept: `--make-reference` writes them to `--reference`, and
can be interrupted. Only frames with a reference are compared.
"""

import argparse
import tempfile
import time
from pathlib import Path

import cv2
import numpy as np
import torch

from vidstyle.config.settings import Settings
from vidstyle.device import resolve_device
from vidstyle.media.decoding.source import Source, open_source
from vidstyle.media.images.files import read_image, write_image
from vidstyle.media.images.sequences import frame_name
from vidstyle.ops.resize import fit_size, resize, size_of
from vidstyle.pipeline.job.description import Job
from vidstyle.pipeline.job.preparation import prepare_job
from vidstyle.pipeline.job.tracked_masks import track_masks
from vidstyle.pipeline.plan.planning import plan_job
from vidstyle.pipeline.workspace.directory import Workspace
from vidstyle.pipeline.workspace.mask_directory import write_mask
from vidstyle.progress import Progress
from vidstyle.tracking.model import load_model, preprocess
from vidstyle.tracking.segment import iou

REFERENCE_SIDE_PX = 1024
SHEET_INTERVAL = 8
SHEET_COLUMNS = 4


def make_reference(source: Source, settings: Settings, directory: Path) -> None:
    """Runs the model as published, without vidstyle's prompts, tracker or matting."""
    from transformers import Sam2VideoInferenceSession

    device = resolve_device(settings.device)
    model = load_model(device, REFERENCE_SIDE_PX)
    info = source.info
    points = torch.tensor([[p.x / info.width, p.y / info.height] for p in settings.selected_points])
    prompt = {
        "point_coords": REFERENCE_SIDE_PX * points[None, None],
        "point_labels": torch.ones(1, 1, len(points), dtype=torch.int32),
    }
    session = Sam2VideoInferenceSession(inference_device=device, dtype=torch.float32)
    session.add_point_inputs(session.obj_id_to_idx(0), 0, prompt)
    session.obj_with_new_inputs = [0]
    directory.mkdir(parents=True, exist_ok=True)
    for frame in source.frames():
        image = preprocess(frame.rgb, (model.image_size,) * 2, model.device)
        logits = model(session, frame=image).pred_masks[0, 0].cpu().numpy()
        mask = resize(logits, size_of(frame.rgb), "bilinear") > 0
        write_mask(directory / frame_name(frame.index), mask.astype(np.float32))


def compare(source: Source, tracked: list[Path], reference: Path, sheet: Path) -> None:
    ious = {}
    cells = []
    for frame in source.frames():
        files = [tracked[frame.index], reference / frame_name(frame.index)]
        masks = [read_image(file)[..., 0] > 127 for file in files if file.exists()]
        if len(masks) == 2:
            ious[frame.index] = iou(*masks)
        if frame.index % SHEET_INTERVAL == 0:
            image = frame.rgb.copy()
            for mask, color in zip(masks, [(0, 255, 0), (255, 0, 0)], strict=False):
                contours, _ = cv2.findContours(mask.view(np.uint8), cv2.RETR_LIST, 1)
                cv2.drawContours(image, contours, -1, color, 2)
            cells.append(resize(image, fit_size(size_of(image), 480)))
    cells += [np.zeros_like(cells[0])] * (-len(cells) % SHEET_COLUMNS)
    rows = [np.hstack(cells[i : i + SHEET_COLUMNS]) for i in range(0, len(cells), SHEET_COLUMNS)]
    write_image(sheet, np.vstack(rows))
    if ious:
        print(*(f"{i}: {value:.2f}" for i, value in ious.items() if i % SHEET_INTERVAL == 0))
        values = [*ious.values()]
        print(f"all {len(values)} frames: mean {np.mean(values):.2f}, minimum {min(values):.2f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("clip", type=Path)
    parser.add_argument("points", metavar="X,Y", nargs="+")
    parser.add_argument("--frames", type=int, default=97)
    parser.add_argument("--reference", type=Path, default="reference")
    parser.add_argument("--make-reference", action="store_true")
    parser.add_argument("-o", "--output", type=Path, default="tracking.jpg")
    arguments = parser.parse_args()
    settings = Settings.load(select=arguments.points, end=f"{arguments.frames}f")
    source = open_source(arguments.clip, settings)
    if arguments.make_reference:
        make_reference(source, settings, arguments.reference)
    load_model(resolve_device(settings.device))
    with tempfile.TemporaryDirectory() as directory, Workspace(Path(directory)) as workspace:
        job = prepare_job(Job(arguments.clip, (), Path(directory) / "out.mp4", settings))
        store = plan_job(job, workspace, False, Progress()).chunks.frames
        wall, cpu = time.perf_counter(), time.process_time()
        track_masks(job, store, Progress())
        wall, cpu = time.perf_counter() - wall, time.process_time() - cpu
        frames = source.info.frames
        print(f"{wall / frames:.2f} s per frame ({cpu / frames:.2f} CPU seconds), {frames} frames")
        masks = [Path(directory, "masks", shot.mask_keys[0]) for shot in store.layout.shots]
        tracked = [file for shot in masks for file in sorted(shot.glob("*.png"))]
        compare(source, tracked, arguments.reference, arguments.output)


if __name__ == "__main__":
    main()
