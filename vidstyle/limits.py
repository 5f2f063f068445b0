"""The limits on inputs and settings. `docs/files.md` has the same numbers in one table."""

MAX_PIXELS = 256_000_000
"""Largest area of a frame, a photo, a mask or a painting. Phones take photos of 200 megapixels."""
MAX_SCAN_PIXELS = 1_000_000_000
"""Largest area of a style image, such as a scanned painting, which is reduced while it is read."""
MAX_SIDE_PX = 200_000
"""Longest side of any image or frame."""
MAX_SIZE_PX = 32_768
"""Largest value of the setting `size`."""
MAX_VIDEO_SIDE_PX = 16_384
"""Longest side of a video output, which is the limit of the encoders of H.264 and AV1."""
MAX_IMAGE_SIDES_PX = {".webp": 16_383, ".jpg": 65_500, ".jpeg": 65_500, ".gif": 65_535}
"""Suffix → the longest side that an image format can hold, if that is below `MAX_SIDE_PX`."""
MAX_STYLES = 124
"""Most styles of a job. Each adds a channel to an array of four, and OpenCV allows 128 channels."""
MAX_STEPS = 100_000
"""Largest value of a setting that counts optimiser steps. The papers use a few thousand."""
MAX_NESTING = 100
"""Most levels of directories in a batch, and of lists or tables in a settings file."""
MAX_SETTINGS_BYTES = 1_000_000
"""Largest size of a settings file."""


def describe_excess(
    size: tuple[int, int], max_pixels: int = MAX_PIXELS, max_side: int = MAX_SIDE_PX
) -> str | None:
    """Returns a phrase with a (height, width) and the limit that it exceeds, or None if it fits."""
    height, width = size
    if height * width > max_pixels:
        limit = f"{max_pixels // 10**6} megapixels"
    elif max(size) > max_side:
        limit = f"{max_side} pixels per side"
    else:
        return None
    return f"{width}×{height} pixels, but the limit is {limit}"
