"""The studio's results, which lie beside their uploads in the cache, and so outlast a restart."""

import html
import tempfile
from collections.abc import Sequence
from datetime import datetime
from itertools import count
from pathlib import Path
from urllib.parse import quote

DIRECTORY_PREFIX = "result-"
"""Start of the name of a result's directory. An upload cannot create a directory."""


def find_results(cache: Path) -> list[Path]:
    """Returns the results in the studio's cache, oldest first."""
    return sorted(cache.glob(f"*/{DIRECTORY_PREFIX}*/*"), key=lambda file: file.stat().st_mtime)


def keep_result(output: Path, name: Path, upload: Path, earlier: Sequence[Path]) -> Path:
    """Moves a job's output beside its upload, with a number if an earlier result has the name."""
    taken = {file.name for file in earlier}
    names = (name.with_stem(f"{name.stem}.{number}") if number > 1 else name for number in count(1))
    # Each result needs its own URL, or the browser would keep showing the previous result.
    directory = tempfile.mkdtemp(prefix=DIRECTORY_PREFIX, dir=upload.parent)
    return output.replace(directory / next(name for name in names if name.name not in taken))


def to_url(file: Path) -> str:
    """Returns the relative URL of a file in the cache, which needs no escaping in HTML."""
    return f"gradio_api/file={quote(str(file))}"


def results_html(results: Sequence[Path]) -> str:
    """Returns a list of download links, newest first, or "" if no result exists any longer."""
    items = ""
    for file in filter(Path.exists, reversed(results)):
        name, time = html.escape(file.name), datetime.fromtimestamp(file.stat().st_mtime)
        link = f'<a href="{to_url(file)}" download="{name}">{name}</a>'
        items += f"<li>{link} <time>{time:%d %b, %H:%M}</time></li>"
    return items and f"<h2>Earlier results, kept for a week</h2><ul>{items}</ul>"
