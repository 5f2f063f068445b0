"""Runs `stylize_shot` as a job does, for tests that inspect checkpoints and costs."""

from collections import defaultdict
from dataclasses import replace
from unittest.mock import patch

import numpy as np

from vidstyle.nst.objective import Objective
from vidstyle.nst.schedule import plan_new_pixels
from vidstyle.nst.vgg import block_of
from vidstyle.shots.cuts import split_shots
from vidstyle.shots.scan import scan_frame, scan_shot
from vidstyle.stylizer import Stylizer
from vidstyle.temporal.driver import EndKeyframe, stylize_shot
from vidstyle.temporal.frame_optimizer import FrameOptimizer
from vidstyle.temporal.style_schedule import StyleSchedule


def find_bars(frames):
    """Returns the frames with their `active_area`, as one shot."""
    return [frame for shot in split_shots(frames) for frame in shot.frames]


class Engine:
    """A `Stylizer` without shot detection, resizing and compositing."""

    def __init__(self, styles, settings, on_step=None, init_image=None):
        stylizer = Stylizer.for_job(styles, settings)
        if init_image is not None:
            stylizer._init_image = init_image
        self._context = stylizer.shot_context(StyleSchedule(settings, len(styles)), {}, on_step)

    def video(self, frames, checkpoint=None, schedule=None, end=None, shot_frames=None, **fields):
        """Yields the `StylizedFrame`s of one shot. `fields` replace those of the `ShotContext`.

        `shot_frames` are all frames of the shot, if `frames` are only a part. `end` is the end
        keyframe's input frame and the function that reads its stylized image.
        """
        frames, shot_frames = find_bars(frames), shot_frames and find_bars(shot_frames)
        fields["blend_at"] = schedule and schedule.at
        context = replace(self._context, **{key: value for key, value in fields.items() if value})
        scan = scan_shot(shot_frames or frames, context.settings)
        if end is not None:
            end_scan = scan if end[0].index in scan.frames else scan_frame(end[0], context.settings)
            end = EndKeyframe(*end, end_scan)
        return stylize_shot(frames, scan, context, checkpoint, end, shot_frames)


def find_renewed_pixels(results):
    """Consumes stylized frames, and returns them with the masks of new strokes by frame index."""
    optimize = FrameOptimizer.optimize
    renewed = defaultdict(float)

    def optimize_and_record(self, frame, warped, masks, plan):
        mask = masks.update if plan is plan_new_pixels else masks.reinitialize
        renewed[frame.source.index] = np.maximum(renewed[frame.source.index], mask)
        return optimize(self, frame, warped, masks, plan)

    with patch.object(FrameOptimizer, "optimize", optimize_and_record):
        return [*results], dict(renewed)


def count_multiplications(network, layers):
    """Returns those of one pass up to the deepest layer, per pixel."""
    return sum(
        convolution.weight.numel() / 4 ** (block_of(name) - 1)
        for name, convolution in network.convolutions.items()
        if name <= max(layers)
    )


def measure_cost(function, *arguments):
    """Returns the result of a call, and the multiplications of its optimiser steps."""
    evaluate = Objective.__call__
    costs = []

    def evaluate_and_count(self, image):
        costs.append(image[0, 0].numel() * count_multiplications(self._network, self._layers))
        return evaluate(self, image)

    with patch.object(Objective, "__call__", evaluate_and_count):
        return function(*arguments), sum(costs)


def measure_costs(results):
    """Returns the items of an iterator, and the cost of each."""
    pairs = []
    while (pair := measure_cost(next, results, None))[0] is not None:
        pairs.append(pair)
    return zip(*pairs, strict=True)
