"""Analyses the frames of a shot ahead of their stylization, on threads of the CPU."""

from collections import deque
from collections.abc import Callable, Generator, Iterator
from concurrent.futures import Future
from functools import cache, partial
from itertools import islice
from typing import NamedTuple

import numpy as np

from vidstyle.concurrency import TaskQueue, take_ahead
from vidstyle.flow.occlusion import has_content_changed
from vidstyle.nst.image_stylizer import ImageStylizer
from vidstyle.ops.dispatch import view_array, view_tensor
from vidstyle.ops.replay import retry_without_graphs
from vidstyle.ops.resize import resize, size_of
from vidstyle.ops.style_blend import StyleBlend
from vidstyle.ops.tiling import crop
from vidstyle.progress import timed
from vidstyle.shots.descriptor import describe_image
from vidstyle.shots.noise import NOISE_GAP_FRAMES, NOISE_INTERVAL_FRAMES, Noise, measure_noise
from vidstyle.shots.normalization import NormalizedFrame
from vidstyle.shots.shot_state import Painting, ShotState
from vidstyle.subjects.captions import SEARCH_INTERVAL_FRAMES, CaptionHistory, find_captions
from vidstyle.temporal.analysis import FrameAnalysis, FrameContent, estimate_flows
from vidstyle.temporal.context import ShotContext
from vidstyle.temporal.detail import MIN_TOLERANCE_GREY_LEVELS, detail_change_mask, extract_detail
from vidstyle.types import ImageUint8

_CAPTION_REACH_FRAMES = 2 * SEARCH_INTERVAL_FRAMES
"""Number of frames after a frame whose searches for captions count for that frame."""

type _StylizerGetter = Callable[[], ImageStylizer]


class _Measured(NamedTuple):
    """The measurements of a frame that do not depend on earlier frames."""

    frame: NormalizedFrame
    blend: StyleBlend
    small: ImageUint8
    noise: Noise | None


class FrameAnalyzer:
    """Analyses consecutive frames of a shot in stages. Only two short stages must run in order.

    Args:
        shot: the measurements of the shot before the first frame to analyse.
        previous: the content of the frame before that frame. None at the start of a shot.
    """

    def __init__(
        self, shot: ShotState, previous: FrameContent | None, context: ShotContext
    ) -> None:
        self._shot, self._previous, self._context = shot, previous, context
        self._paintings = shot.paintings
        self._size = size_of(shot.reference.image)
        self._still = np.zeros((*self._size, 2), np.float32)
        self._get_stylizer = cache(partial(context.create_stylizer, shot.reference.image))

    def analyze(self, frames: Iterator[NormalizedFrame]) -> Generator[FrameAnalysis]:
        """Yields the analysis of each frame, while threads work one keyframe interval ahead."""
        context, keeps_captions = self._context, self._get_stylizer().settings.keeps_subjects
        count = max(context.settings.video_mode.interval_frames, _CAPTION_REACH_FRAMES)
        searches: deque[tuple[int, Future[CaptionHistory]]] = deque()

        def read_windows(
            history: Future[CaptionHistory], due: int
        ) -> Iterator[tuple[list[NormalizedFrame], StyleBlend]]:
            for window in _look_ahead(frames):
                frame = window[0]
                if keeps_captions and frame.position >= due:
                    history = tasks.submit(_search_captions, frame, history)
                    searches.append((frame.position, history))
                    due = frame.position + SEARCH_INTERVAL_FRAMES
                yield window, context.schedule.at(frame.original)

        with TaskQueue() as tasks:
            history = tasks.submit(CaptionHistory, *self._shot.captions)
            windows = read_windows(history, self._shot.captions.next_position)
            followed = tasks.map(self._follow, tasks.map(self._measure, windows), in_order=True)
            compared = tasks.map(self._compare, tasks.map(self._describe, followed), in_order=True)
            analyses: Iterator[FrameAnalysis]
            if context.flow_estimator.uses_gpu:
                analyses = map(retry_without_graphs(self._add_flow), take_ahead(compared, count))
            else:
                analyses = take_ahead(tasks.map(self._add_flow, compared), count)
            for frame in analyses:
                while searches and searches[0][0] <= frame.source.position + _CAPTION_REACH_FRAMES:
                    _, history = searches.popleft()
                trace = partial(_trace_captions, frame.source, history.result)
                # A repeated frame hardly ever needs its mask.
                read_mask = (
                    tasks.submit(trace, after=history).result if frame.has_changed else trace
                )
                yield frame._replace(read_captions=history.result, read_caption_mask=read_mask)
            tasks.join()  # the last frames are still to be stylized

    def analyze_alone(self, frame: NormalizedFrame) -> FrameAnalysis:
        """Returns the analysis of the next frame, without flow, captions and noise."""
        measured = self._measure(([frame], self._context.schedule.at(frame.original)))
        return self._compare(self._describe(self._follow(measured)))[0]

    def _measure(self, item: tuple[list[NormalizedFrame], StyleBlend]) -> _Measured:
        """Shrinks a frame and its style masks, given a list from `_look_ahead`."""
        window, blend = item
        frame, noise = window[0], None
        if frame.position % NOISE_INTERVAL_FRAMES == 0:
            noise = measure_noise([later.filmed for later in window], self._size)
        blend = blend.transform(partial(crop, tile=frame.active_area))
        blend = blend.transform(lambda masks: resize(masks, self._size, "bilinear"))
        return _Measured(frame, blend, resize(frame.rgb, self._size), noise)

    def _follow(self, measured: _Measured) -> tuple[_Measured, ShotState, _StylizerGetter]:
        """Carries the colour reference and the noise of the shot on to the next frame."""
        earlier = self._shot
        noise = earlier.noise if measured.noise is None else earlier.noise.follow(measured.noise)
        shot = earlier.follow(measured.frame, self._context.settings, measured.small)
        self._shot = shot._replace(noise=noise)
        if shot.reference.image is not earlier.reference.image:  # the next stage fits the colours
            self._get_stylizer = cache(partial(self._context.create_stylizer, shot.reference.image))
        return measured, self._shot, self._get_stylizer

    def _describe(self, item: tuple[_Measured, ShotState, _StylizerGetter]) -> FrameAnalysis:
        """Returns a frame's analysis, as if the frame had changed without any motion."""
        (frame, blend, small, _), shot, get_stylizer = item
        with timed("colour transfer"):
            stylizer, image = get_stylizer(), view_tensor(small)
            gain = stylizer.cpu_colors.contrast_gain
            content = FrameContent(
                image,
                describe_image(image, blend, stylizer.cpu_colors),
                extract_detail(view_tensor(frame.rgb), gain, self._size),
                shot.noise.amplify(frame.noise_gain).amplify(gain).round(MIN_TOLERANCE_GREY_LEVELS),
            )
        painted = None
        if frame.index in self._context.paintings:
            painted = frame.normalize_finished(self._context.paintings[frame.index])
        return FrameAnalysis(frame, shot, stylizer, blend, painted, content, True, self._still)

    def _compare(self, frame: FrameAnalysis) -> tuple[FrameAnalysis, FrameContent | None]:
        """Marks a repeated frame, and adds the paintings so far. Also returns the last content."""
        previous, content = self._previous, frame.content
        if frame.given_keyframe is not None:
            painting = Painting.create(frame.given_keyframe, frame.source.image, content.guide)
            self._paintings = *self._paintings[-1:], painting
        elif previous and (frame.source.is_black or not _differ(content, previous)):
            # Later frames are compared with the last changed frame, so slow motion adds up.
            frame = frame._replace(content=previous, has_changed=False)
        self._previous = frame.content
        return frame._replace(shot=frame.shot._replace(paintings=self._paintings)), previous

    def _add_flow(self, item: tuple[FrameAnalysis, FrameContent | None]) -> FrameAnalysis:
        """Adds the optical flow. A shot's first frame and repeated frames keep their zero flow."""
        frame, previous = item
        if previous is None or not frame.has_changed:
            return frame
        estimator, index = self._context.flow_estimator, frame.source.index - 1
        flows = estimate_flows(estimator, frame, index, view_array(previous.image))
        backward = next(flows)
        # The published occlusion mask needs an estimate, since an inverted flow hides occlusions.
        forward = next(flows) if self._context.settings.video_mode.is_published else None
        return frame._replace(backward_flow=backward, estimated_forward_flow=forward)


def _search_captions(frame: NormalizedFrame, history: CaptionHistory) -> CaptionHistory:
    return history.follow(frame.position, frame.unclipped)


def _trace_captions(
    frame: NormalizedFrame, read_history: Callable[[], CaptionHistory]
) -> ImageUint8 | None:
    """Returns the result of `find_captions` for a frame, or None if the frame has no captions."""
    lines = read_history().lines
    mask = find_captions(frame.unclipped, lines) if lines else None
    return mask if mask is not None and mask.any() else None


def _look_ahead(frames: Iterator[NormalizedFrame]) -> Iterator[list[NormalizedFrame]]:
    """Yields a list for each frame: the frame, and up to `NOISE_GAP_FRAMES` following frames."""
    window = [*islice(frames, NOISE_GAP_FRAMES + 1)]
    while window:
        yield window
        window = [*window[1:], *islice(frames, 1)]


def _differ(content: FrameContent, other: FrameContent) -> bool:
    """Returns whether the descriptors or the detail of two frames differ by more than noise."""
    if has_content_changed(content.descriptor, other.descriptor):
        return True
    size = size_of(content.image)
    return bool(detail_change_mask(content.detail, other.detail, size, content.noise.fine).any())
