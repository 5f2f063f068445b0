"""The settings, estimators and callbacks with which a shot is stylized."""

from collections import deque
from collections.abc import Callable, Generator, Iterable, Mapping
from dataclasses import dataclass

import torch
from torch import Tensor

from vidstyle.concurrency import parallel_map
from vidstyle.config.settings import Settings
from vidstyle.flow.estimators import FlowEstimator
from vidstyle.nst.image_stylizer import ImageStylizer
from vidstyle.progress import StepCallback
from vidstyle.shots.shot_state import Painting
from vidstyle.shots.style_schedule import StyleSchedule
from vidstyle.synthesis.analogy import Analogy
from vidstyle.types import FloatArray, ImageArray, People

type PeopleSearch = Callable[[Tensor, bool], People[Tensor]]
"""`find_people` with a job's detector, given a `FrameContent.image` and `is_coarse`."""


@dataclass(frozen=True)
class ShotContext:
    """All that `driver.stylize_shot` needs besides the frames. `Engine` builds the context."""

    settings: Settings
    device: torch.device
    find_people: PeopleSearch
    create_stylizer: Callable[[FloatArray], ImageStylizer]
    """Fits an image optimiser's colour transfer to a reference frame, (h, w, 3) in [0, 1]."""
    get_analogy: Callable[[Painting], Analogy]
    """Returns the cached search index of a painting."""
    flow_estimator: FlowEstimator
    """Estimates the optical flow from a frame into another frame."""
    schedule: StyleSchedule
    """The style weights and masks of each frame, and the size of the output."""
    paintings: Mapping[int, ImageArray]
    """The user's paintings by `Frame.index`, each (H, W, 3) at the frame's size."""
    on_step: StepCallback
    """Callback that receives the progress of the optimisation."""
    runs_ahead: bool
    """Whether a thread prepares the next interval, and on a CPU stylizes its keyframe too."""

    def map_ahead[Item, Result](
        self, function: Callable[[Item], Result], items: Iterable[Item], count: int
    ) -> Generator[Result]:
        """Like `parallel_map`, for a function that uses the device.

        A GPU is used only by the calling thread, which queues the work of `count` further items.
        """
        if self.device.type == "cpu":
            yield from parallel_map(function, items, count, is_lane=True)
            return
        queued: deque[Result] = deque()
        for item in items:
            queued.append(function(item))
            if len(queued) > count:
                yield queued.popleft()
        while queued:
            yield queued.popleft()
