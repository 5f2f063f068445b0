"""Object selection and tracking with SAM 2, and matting."""

from importlib.util import find_spec

from vidstyle.errors import UsageError


def check_installed() -> None:
    """Raises UsageError if the optional dependency is missing. Does not load torch."""
    if find_spec("transformers") is None:
        raise UsageError(
            "selecting and tracking objects requires Transformers: pip install 'transformers>=5'"
        )
