"""`vidstyle studio`: a browser UI for previewing settings and stylizing videos.

All state lives on the server, so a tab can be closed and reopened while a job runs.

Read `session` first. This module starts the server.
"""

import os
import secrets
import signal
import socket
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.request import getproxies_environment

import gradio as gr
from gradio.processing_utils import save_file_to_cache

from vidstyle.console import print_message
from vidstyle.errors import UsageError
from vidstyle.paths import delete_directory, find_cache_directory
from vidstyle.studio.access import LOCAL_MIDDLEWARE
from vidstyle.studio.page import LAUNCH_OPTIONS, build_page
from vidstyle.studio.results import DIRECTORY_PREFIX, find_results
from vidstyle.studio.session import Studio

_RETENTION_SECONDS = 7 * 24 * 3600
"""Time since their last use after which uploads and their outputs are deleted, in seconds."""
_EXPIRY_INTERVAL_SECONDS = 600
"""Time between two searches of a running studio for expired files, in seconds."""
_MAX_PAGE_LOAD_SECONDS = 15
"""Longest time, in seconds, for which the first preview waits for a browser to load the page."""


def main(source: Path | None, styles: Sequence[Path], device: str, host: str | None = None) -> None:
    """Serves the studio until the process is terminated.

    Args:
        source: a video or image to open at startup.
        styles: style images to offer before the bundled styles.
        device: the device to stylize on, as for `--device`.
        host: the IPv4 address to listen on, with a generated password. None accepts only local
            connections, without a password.
    """
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # exit at once; completed frames are on disk
    cache = find_cache_directory() / "studio"
    delete_expired_uploads(cache)
    os.environ["GRADIO_TEMP_DIR"] = str(cache)
    studio = Studio([*styles, *bundled_styles()], device, find_results(cache))
    # A browser that is loading the page would slow the preview down, and so inflate the estimate.
    with studio.postpone_tasks(_MAX_PAGE_LOAD_SECONDS) as start_tasks:
        if source is not None:
            upload = save_file_to_cache(source, str(cache))
            studio.upload_names[Path(upload)] = source.name
            studio.open(upload)
        with build_page(studio) as page:
            page.load(start_tasks, api_visibility="private")
        launch(page, host)
        while True:
            time.sleep(_EXPIRY_INTERVAL_SECONDS)
            if not studio.is_running:
                delete_expired_uploads(cache)


def launch(page: gr.Blocks, host: str | None) -> None:
    """Starts the web server for a page, and prints the server's URL and any password.

    Args:
        host: the IPv4 address to listen on, with a generated password. None accepts only local
            connections, without a password.

    Raises:
        UsageError: the server cannot listen on the address.
    """
    options: dict[str, Any] = {**LAUNCH_OPTIONS, "inbrowser": not host}
    login = ""
    if host:
        try:
            socket.create_server((host, 0)).close()  # Gradio would retry on a hundred ports
        except OSError as error:
            raise UsageError(
                f"--host: cannot listen on {host}: {error}; use 0.0.0.0 or this machine's address"
            ) from None
        password = secrets.token_urlsafe(12)
        options |= {"server_name": host, "auth": ("vidstyle", password)}
        login = f"Log in as vidstyle with the password {password} (it changes at every start). "
    else:
        options["app_kwargs"] = {"middleware": LOCAL_MIDDLEWARE}
    if proxies := getproxies_environment():  # Gradio sends a request to its own server
        os.environ["no_proxy"] = f"localhost,{options['server_name']},{proxies.get('no', '')}"
    _, url, _ = page.launch(**options)
    print_message(
        f"The studio is running at {url} (press Ctrl-C to quit). {login}"
        "Results are deleted after a week, so download those you want to keep."
    )


def delete_expired_uploads(cache: Path) -> None:
    """Deletes the uploads that have not been used for a week, and the results that are as old."""
    limit = time.time() - _RETENTION_SECONDS
    for upload in cache.glob("*/"):
        with suppress(OSError):  # the next search tries again
            # Each preview and each job updates the modification time of its uploads' directories.
            if (used := upload.stat().st_mtime) < limit:
                delete_directory(upload)
            for result in upload.glob(f"{DIRECTORY_PREFIX}*"):
                if result.stat().st_mtime < limit:
                    delete_directory(result)
                    os.utime(upload, (used, used))


def bundled_styles() -> list[Path]:
    """Returns the style images shipped in the installed package or in a source checkout."""
    package = Path(__file__).parents[1]
    checkout = package.parent / "sample_media"
    styles = [*package.glob("styles/[!.]*.jpg"), *checkout.glob("styles/[!.]*.jpg")]
    return sorted(styles, reverse=True)  # The Starry Night first: it won a blind comparison
