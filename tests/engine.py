"""Runs `stylize_shot` as a job does, for tests that inspect checkpoints and costs."""

from dataclasses import replace

from vidstyle.ops.convert import to_tensor
from vidstyle.stylizer import Stylizer
from vidstyle.temporal.loop import stylize_shot
from vidstyle.temporal.style_schedule import StyleSchedule


class Engine:
    """A `Stylizer` without shot detection, resizing and compositing."""

    def __init__(self, styles, settings, on_step=None, init_image=None):
        stylizer = Stylizer.for_job(styles, settings)
        if init_image is not None:
            stylizer._init_image = to_tensor(init_image)
        self._context = stylizer.shot_context(StyleSchedule(settings, len(styles)), {}, on_step)

    def video(self, frames, checkpoint=None, schedule=None, end=None, shot_frames=None, **fields):
        """Yields the `StylizedFrame`s of one shot. `fields` replace those of the `ShotContext`."""
        fields["blend_at"] = schedule and schedule.at
        context = replace(self._context, **{key: value for key, value in fields.items() if value})
        return stylize_shot(iter(frames), context, checkpoint, end, shot_frames)
