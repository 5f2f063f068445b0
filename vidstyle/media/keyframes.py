"""Prepares user keyframes from arrays, for jobs on files and for `Stylizer` alike."""

from __future__ import annotations

import numpy as np

from vidstyle.media.images import check_aspect_ratio
from vidstyle.ops.filters import gaussian_blur
from vidstyle.ops.resize import resize, size_of
from vidstyle.types import ImageArray, to_uint8

_EDIT_BLUR_SIGMA_PX = 2
"""Standard deviation, in pixels, of the blur that removes compression noise from the difference
between a user keyframe and its content frame. A wider blur would also hide thin edits."""
_MAX_JPEG_DIFFERENCE = 32
"""Largest blurred difference between a user keyframe and its content frame, in 8-bit grey levels,
that compression can explain."""
_MAX_MEAN_JPEG_DIFFERENCE = 8
"""Largest mean of the blurred difference between a user keyframe and its content frame, in 8-bit
grey levels, that compression can explain. A colour grade changes many pixels, but none by much."""


def prepare_keyframe(name: str, keyframe: ImageArray, frame: ImageArray) -> ImageArray | None:
    """Resizes a user keyframe to its frame, and composites the keyframe over the frame.

    Args:
        name: what an error message calls the keyframe.
        keyframe: the user's image, (h, w, 3 or 4) uint8 or uint16.
        frame: the input frame, (H, W, 3 or 4), at the output size, since shrinking can hide a
            small edit.

    Returns:
        (H, W, 3): uint8 if the keyframe has alpha, and otherwise in the keyframe's dtype. None if
        the keyframe has not been edited.

    Raises:
        UsageError: the aspect ratios differ.
    """
    check_aspect_ratio(name, size_of(keyframe), size_of(frame))
    content = to_uint8(frame[..., :3])
    image = resize(keyframe, size_of(content))
    if image.shape[2] == 4:
        alpha = image[..., 3:] / np.iinfo(image.dtype).max
        blended = alpha * to_uint8(image[..., :3]) + (1 - alpha) * content
        image = np.asarray(blended.round(), np.uint8)
    return image if is_edited(image, content) else None


def is_edited(keyframe: ImageArray, content: ImageArray) -> bool:
    """Returns whether a keyframe differs from its 8-bit frame by more than JPEG artefacts."""
    difference = to_uint8(keyframe).astype(np.float32) - content
    change = np.abs(gaussian_blur(difference, _EDIT_BLUR_SIGMA_PX))
    return bool(change.max() > _MAX_JPEG_DIFFERENCE or change.mean() > _MAX_MEAN_JPEG_DIFFERENCE)
