"""`vidstyle studio`: try settings and paint films, in the browser.

The server keeps the state, and pages only show it: a tab can be closed and opened again.

- `view` lists the elements of the page: what they show, and which method they call.
- `page` puts them up with Gradio, and keeps them up to date.
- `state` has these methods. They change the `look`, and start `work` in a thread of its own.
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

from vidstyle.ui.console import say
from vidstyle.ui.studio.page import SERVED, build
from vidstyle.ui.studio.state import Studio

_KEPT = 7 * 24 * 3600
"""Seconds for which uploads and paintings are kept."""


def main(film: Path | None, styles: Sequence[Path]) -> None:
    """Runs the studio until the process is ended.

    Opens a film or picture, if one is given, and adds `styles` to those that one can choose.
    """
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # ends all at once; finished frames are kept
    folder = Path.home() / ".cache" / "vidstyle" / "studio"
    folder.mkdir(parents=True, exist_ok=True)
    delete_old(folder)
    os.environ["GRADIO_TEMP_DIR"] = str(folder)
    studio = Studio([*styles, *included_styles()])
    if film is not None:
        studio.open(save_file_to_cache(film, str(folder)))
    _, address, _ = build(studio).launch(inbrowser=True, **SERVED)
    say(
        f"The studio is open at {address} until you press Ctrl-C. "
        "It keeps films for a week: save those that you like."
    )
    threading.Event().wait()


def delete_old(folder: Path) -> None:
    """Deletes the uploads in a folder that nobody has used for a week, with their paintings."""
    for upload in folder.iterdir():
        if upload.stat().st_mtime < time.time() - _KEPT:  # that of the last painting
            shutil.rmtree(upload)


def included_styles() -> list[Path]:
    """Returns the pictures that come with vidstyle, in the installed package or in a checkout."""
    package = Path(__file__).parents[2]
    checkout = package.parent / "sample_media"
    styles = [*package.glob("styles/*.jpg"), *checkout.glob("styles/*.jpg")]
    return sorted(styles, reverse=True)
