"""Arithmetic on SMPTE timecodes, which label each frame of a day as `HH:MM:SS:FF`.

A drop-frame timecode, `HH:MM:SS;FF`, stays in step with the clock at 29.97 fps and its multiples.
It skips the first labels of each minute, except in every tenth minute.
"""

import re
from fractions import Fraction

_TIMECODE = re.compile(r"(\d{1,2})[:;](\d\d)[:;](\d\d)([:;.,])(\d{1,4})", re.ASCII)
"""Pattern of a timecode. Any separator but a colon before the frames means drop-frame."""
_DROP_FRAME_BASE_FPS = 30
"""Nominal frame rate at which a drop-frame timecode skips two labels per minute."""


def shift_timecode(timecode: str, seconds: Fraction, rate: Fraction) -> str | None:
    """Returns the timecode of the frame that is shown `seconds` later, wrapped at 24 hours.

    Returns None if `timecode` is not the label of a frame at `rate` frames per second.
    """
    match = _TIMECODE.fullmatch(timecode.strip())
    if not match:
        return None
    hour, minute, second, frame = map(int, match.group(1, 2, 3, 5))
    fps, is_drop_frame = round(rate), match[4] != ":"
    if hour >= 24 or minute >= 60 or second >= 60 or frame >= fps:
        return None
    if is_drop_frame and fps % _DROP_FRAME_BASE_FPS:
        return None
    skipped = 2 * fps // _DROP_FRAME_BASE_FPS if is_drop_frame else 0
    if minute % 10 and not second and frame < skipped:
        return None
    minutes = 60 * hour + minute
    count = (60 * minutes + second) * fps + frame - skipped * (minutes - minutes // 10)
    return _label_frame(count + round(seconds * rate), fps, skipped)


def _label_frame(count: int, fps: int, skipped: int) -> str:
    """Returns the timecode of the frame that comes `count` frames after midnight.

    Args:
        fps: the number of labels per second.
        skipped: the number of labels that a minute lacks, unless it is a tenth minute.
    """
    short_minute = 60 * fps - skipped
    tens, rest = divmod(count, 10 * short_minute + skipped)
    minute = max(rest - skipped, 0) // short_minute
    second, frame = divmod(rest - minute * short_minute, fps)
    hour, minute = divmod(10 * tens + minute, 60)
    return f"{hour % 24:02}:{minute:02}:{second:02}{';' if skipped else ':'}{frame:02}"
