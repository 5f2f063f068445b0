"""The API for images and frames in memory.

- `api`: `Stylizer`. Read this module first.
- `caller_frames`: converts and checks the caller's images.
- `streaming`: splits frames that can be read only once into shots.
"""

from vidstyle.stylizer.api import Stylizer

__all__ = ["Stylizer"]
