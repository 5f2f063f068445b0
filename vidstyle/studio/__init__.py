"""`vidstyle studio`: a browser UI for previewing settings and stylizing videos.

All state lives on the server, so a tab can be closed and reopened while a job runs.

- `view` declares the components: their properties in any state, and their event handlers.
- `page` builds them with Gradio and keeps the browser in sync.
- `state` implements the handlers. They update the `parameters` and start background `tasks`.
"""

from __future__ import annotations

import os
import shutil
import signal
import threading
import time
from collections.abc import Sequence
from pathlib import Path

from gradio.processing_utils import save_file_to_cache

from vidstyle.console import print_message
from vidstyle.studio.page import LAUNCH_OPTIONS, build_page
from vidstyle.studio.state import Studio

_RETENTION_SECONDS = 7 * 24 * 3600
"""How long uploads and their outputs stay in the cache."""


def main(source: Path | None, styles: Sequence[Path], device: str) -> None:
    """Serves the studio until the process is terminated.

    Args:
        source: a video or image to open at startup.
        styles: style images to offer before the bundled ones.
        device: the value of `run.device`.
    """
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # exit at once; completed frames are on disk
    cache = Path.home() / ".cache" / "vidstyle" / "studio"
    cache.mkdir(parents=True, exist_ok=True)
    delete_expired_uploads(cache)
    os.environ["GRADIO_TEMP_DIR"] = str(cache)
    studio = Studio([*styles, *bundled_styles()], device)
    if source is not None:
        studio.open(save_file_to_cache(source, str(cache)))
    _, url, _ = build_page(studio).launch(inbrowser=True, **LAUNCH_OPTIONS)
    print_message(
        f"The studio is running at {url} (press Ctrl-C to quit). "
        "Results are deleted after a week, so download those you want to keep."
    )
    threading.Event().wait()


def delete_expired_uploads(cache: Path) -> None:
    """Deletes the uploads that have not been used for a week, together with their outputs."""
    for upload in cache.iterdir():
        if upload.stat().st_mtime < time.time() - _RETENTION_SECONDS:  # each new job updates it
            shutil.rmtree(upload)


def bundled_styles() -> list[Path]:
    """Returns the style images shipped in the installed package or in a source checkout."""
    package = Path(__file__).parents[1]
    checkout = package.parent / "sample_media"
    styles = [*package.glob("styles/*.jpg"), *checkout.glob("styles/*.jpg")]
    return sorted(styles, reverse=True)
