"""Object selection and tracking with SAM 2 (Segment Anything Model 2), and alpha matting.

Read `segment` first.

- `segment`: segments an object in one image, from points or a rough mask, and computes its matte.
- `track`: propagates an object's mask through the frames of a shot.
- `detect`: finds the boxes and classes of the objects in one image.
- `named`: finds and tracks all objects of some classes through a video.
- `model`: downloads and loads the models, and prepares their input.
"""

from importlib.util import find_spec

from vidstyle.errors import UsageError


def check_installed() -> None:
    """Raises UsageError if Transformers, which runs SAM 2, is missing. Does not load torch."""
    if find_spec("transformers") is None:
        raise UsageError(
            "selecting and tracking objects requires Transformers: pip install 'transformers>=5.27'"
        )
