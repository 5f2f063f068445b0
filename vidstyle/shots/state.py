"""Starts the analysis of a shot, and carries its measurements from frame to frame."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from itertools import chain, islice
from typing import NamedTuple

import numpy as np

from vidstyle.config.settings import Settings
from vidstyle.ops.resize import fit_size, resize, size_of
from vidstyle.shots.bars import STABLE_BAR_FRAMES, do_bars_move, find_active_area
from vidstyle.shots.color_reference import ColorReference
from vidstyle.shots.faces import FaceMeasurer, ShotFaces
from vidstyle.shots.light import (
    FLASH_SECONDS,
    Levels,
    Light,
    count_fade_frames,
    measure_contrast,
)
from vidstyle.shots.noise import NOISE_GAP_FRAMES, Noise, measure_noise
from vidstyle.types import FloatArray, Frame, ImageUint8, Region

_MIN_REFERENCE_CONTRAST = 0.5
"""Lowest contrast at which a shot's first frame is the reference frame, as a fraction of the
highest contrast at the shot's start. With a higher value, a passing object would often be in the
reference frame. With a lower value, a plain title card could become the reference frame."""
_MIN_FADED_IN_CONTRAST = 0.95
"""Lowest contrast of the first reference frame after a fade or a title card, as a fraction of the
highest contrast at the shot's start."""
_MIN_FLASH_CONTRAST = 1.3
"""Contrast from which a frame is a flash, and no reference frame, as a multiple of the highest
contrast that outlasts a flash at the shot's start."""
_START_SECONDS = 1, 3
"""Time at the start of a shot in which the first reference frame is chosen: usually, and if the
contrast is still rising. A longer fade-in reaches full brightness early."""
_MAX_HELD_FRAMES = 180
"""Most frames that are held in memory to look ahead by a given time, whatever the frame rate."""
_MIN_CONTRAST_RISE = 1.15
"""Factor by which the contrast must grow in the second half of a shot's first second to count as
still rising."""
_MAX_GAIN = 1.08
"""Value of `Light.gain` above which the reference frame is brightened to match. Skin brightens in
steps of this size, and each step costs a new fit of the colour transfer."""
_MAX_FRAME_SECONDS = 0.125
"""Longest time step between two frames. A frame that is shown for longer counts as this long, so
that no adaptation of colours or light becomes a jump."""


class Outlook(NamedTuple):
    """A frame, with the measurements that depend on the following frames; see `look_ahead`."""

    frame: Frame
    levels: Levels
    """The brightness statistics of the frame's active area."""
    persistence: float
    """Lowest mean of the frames of the next `FLASH_SECONDS`, as a fraction of this frame's mean. It
    is 0 if the shot ends sooner."""
    fade_frames: int
    """Length in frames of the input's fade to or from black that begins here, or 0."""
    images: list[ImageUint8]
    """The active areas of the frame and of the next frames, each (H, W, 3), for `measure_noise`."""


class ShotState(NamedTuple):
    """The measurements of a shot up to its latest frame. `analyze_shot` returns the first state."""

    active_area: Region
    """The part of the frames between the letterbox bars. Only the active area is stylized."""
    reference: ColorReference
    """The reference frame to which the colour transfer is fitted, with its background model."""
    light: Light
    """The light on the latest frame, relative to the light on the reference frame."""
    faces: ShotFaces
    """The skin tone of the shot's faces."""
    noise: Noise
    """The current estimate of the sensor noise."""
    image: FloatArray
    """The active area of the latest frame at the working resolution, (h, w, 3) in [0, 1]."""
    time: float
    """Presentation time of the latest frame, in seconds."""
    is_painted: bool = False
    """Whether the shot has had a user keyframe: a frame that the user painted by hand."""
    painted_brightness: float = 1.0
    """The dimming in (0, 1] of the latest user keyframe, which the painting already shows. The
    value rises with the light, so that later dips are shown again."""

    def follow(
        self, outlook: Outlook, settings: Settings, measure_faces: FaceMeasurer
    ) -> ShotState:
        """Returns the state with the light, colour reference and faces updated for the next frame.

        The noise is left unchanged; `Noise.follow` updates the noise.
        """
        frame, levels = outlook.frame, outlook.levels
        time = float(frame.time)
        seconds = float(np.clip(time - self.time, 0, _MAX_FRAME_SECONDS))
        image = resize(frame.rgb[self.active_area], size_of(self.image)) / np.float32(255)
        reference, faces = self.reference, self.faces
        intensity = self.light.measure_intensity(levels, image, self.image, reference.image)
        light = self.light.follow(
            levels, intensity, outlook.persistence, outlook.fade_frames, seconds
        )
        if light.gain > _MAX_GAIN:
            reference, faces = reference.brighten(light.gain), faces.brighten(light.gain)
            light = light._replace(intensity=intensity / light.gain, gain=1.0)
        if levels.opacity == 1 and settings.method.color_transfer:
            scene = image / light.intensity
            reference = reference.follow(scene, seconds)
            # An adaptation of the colours has begun or ended.
            is_new_scene = reference.is_adapting != self.reference.is_adapting
            faces = faces.follow(scene, seconds, is_new_scene, measure_faces)
        if reference.image is not self.reference.image:
            faces = faces._replace(fitted=faces.tone)
        return self._replace(reference=reference, light=light, faces=faces, image=image, time=time)


def analyze_shot(
    frames: Iterator[Frame],
    max_side: int,
    find_bars: bool,
    measure_faces: FaceMeasurer,
    leader: Frame | None = None,
) -> tuple[ShotState, Iterator[Frame]]:
    """Finds the letterbox bars, noise, faces and first reference frame at the start of a shot.

    The reference frame, to which the colour transfer is fitted, is the first frame with enough
    contrast. One second of frames is read, or three if the contrast is still rising, as in a
    fade-in.

    Args:
        frames: the frames of the shot. There must be at least one.
        max_side: the longer side of the working resolution, in pixels.
        find_bars: whether to look for bars. If not, the active area is the whole frame.
        leader: the black frame before `frames`, if the shot begins with black frames.

    Returns:
        The state before the first of `frames`, and an iterator over all of `frames`, including the
        frames that the analysis has read.
    """
    candidates = [next(frames)]
    for seconds in _START_SECONDS:
        for frame in islice(frames, _MAX_HELD_FRAMES - len(candidates)):
            candidates.append(frame)
            if frame.time - candidates[0].time >= seconds:
                break
        contrasts = [measure_contrast(frame.rgb) for frame in candidates]
        if contrasts[-1] <= _MIN_CONTRAST_RISE * contrasts[len(contrasts) // 2]:
            break
    reference_index = _choose_reference(candidates, np.array(contrasts), leader is not None)
    height, width = size_of(candidates[0].rgb)
    area = slice(0, height), slice(0, width)
    if find_bars:
        inside = find_active_area(frame.rgb for frame in candidates)
        if inside != area:
            candidates += islice(frames, max(STABLE_BAR_FRAMES - len(candidates), 0))
            area = area if do_bars_move(candidates) else inside
    candidates += islice(frames, NOISE_GAP_FRAMES)
    images = [frame.rgb[area] for frame in candidates]
    reference = images[reference_index]
    small = resize(reference, fit_size(size_of(reference), max_side)) / np.float32(255)
    levels = Levels.measure(leader.rgb[area] if leader else reference)
    face = measure_faces(small)
    state = ShotState(
        area,
        ColorReference.start(small),
        Light(levels, levels.background, levels.opacity),
        ShotFaces(face, face, face),
        measure_noise(images, size_of(small)),
        small,
        float((leader or candidates[0]).time),
    )
    return state, chain(iter(candidates), frames)  # `iter` frees the list once it has been used


def _choose_reference(frames: list[Frame], contrasts: np.ndarray, follows_black: bool) -> int:
    """Returns the index of the first reference frame among the frames at the start of a shot."""
    elapsed = np.array([frame.time - frames[0].time for frame in frames])
    # No frame is a flash if the shot ends, or has turned black, within a second.
    goes_on = elapsed[-1] >= 1 and Levels.measure(frames[-1].rgb).opacity
    flash_frames = sum(elapsed <= FLASH_SECONDS) if goes_on else 0
    ratios = contrasts / (np.sort(contrasts)[::-1][flash_frames] + 1e-6)
    is_fading = follows_black or ratios[0] < _MIN_REFERENCE_CONTRAST
    is_clear = ratios >= _MIN_FADED_IN_CONTRAST * is_fading
    return int(np.argmax(is_clear & (ratios < _MIN_FLASH_CONTRAST)))


def look_ahead(
    frames: Iterable[Frame], area: Region, last: Frame | None = None
) -> Iterator[Outlook]:
    """Yields each frame as an `Outlook`, with its brightness, its fade and the next few images.

    Only the active `area` is measured. Frames are read a few ahead, or up to the end of a fade.
    The frames after `last`, if given, are only looked at, and not yielded.
    """
    unread = ((frame, Levels.measure(frame.rgb[area])) for frame in frames)
    window: deque[tuple[Frame, Levels]] = deque()

    def peek() -> Iterator[tuple[Frame, Levels]]:
        """Yields the upcoming frames without consuming them: they stay in `window`."""
        yield from window
        for item in unread:
            window.append(item)
            yield item

    while images := [frame.rgb[area] for frame, _ in islice(peek(), NOISE_GAP_FRAMES + 1)]:
        fade_frames = count_fade_frames(levels for _, levels in peek())
        persistence = _measure_persistence(islice(peek(), _MAX_HELD_FRAMES))
        frame, levels = window.popleft()
        yield Outlook(frame, levels, persistence, fade_frames, images)
        if frame is last:
            return


def _measure_persistence(upcoming: Iterator[tuple[Frame, Levels]]) -> float:
    """Returns the `Outlook.persistence` of the first of the `upcoming` frames."""
    first, first_levels = next(upcoming)
    lowest = first_levels.mean
    for frame, levels in upcoming:
        if frame.time - first.time > FLASH_SECONDS:
            return lowest / (first_levels.mean + 1e-6)
        lowest = min(lowest, levels.mean)
    return 0.0
