"""The API for images and frames in memory. Read `api` first."""

from vidstyle.stylizer.api import Stylizer

__all__ = ["Stylizer"]
