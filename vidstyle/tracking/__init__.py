"""Object selection and tracking with SAM 2, and alpha matting. Read `segment` first."""

from importlib.util import find_spec

from vidstyle.errors import UsageError


def check_installed() -> None:
    """Raises UsageError if Transformers, which runs SAM 2, is missing. Does not load torch."""
    if find_spec("transformers") is None:
        raise UsageError(
            "selecting and tracking objects requires Transformers: pip install 'transformers>=5.27'"
        )
