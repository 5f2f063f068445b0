"""Puts up the page, keeps it up to date, and calls the studio when somebody uses it."""

from __future__ import annotations

import html
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import gradio as gr

from vidstyle.errors import VidstyleError
from vidstyle.ui.studio.state import Studio, in_words
from vidstyle.ui.studio.view import arrange

SERVED = {
    "share": False,
    "quiet": True,
    "prevent_thread_lock": True,
    "footer_links": [],
    "run_history": False,
    "css_paths": Path(__file__).with_suffix(".css"),
    "theme": gr.themes.Default(
        primary_hue="stone",
        secondary_hue="stone",
        neutral_hue="stone",
        font=["system-ui", "sans-serif"],
        font_mono=["ui-monospace", "monospace"],
    ),
}
"""Options for Gradio: no public link, and nothing is loaded from the internet."""

_EVENTS = ("click", "input", "release", "select", "upload")
"""Gradio's names for what one can do with an element."""
_OPTIONS = {
    "show_progress": "hidden",
    "concurrency_id": "studio",
    "concurrency_limit": 1,
    "api_visibility": "private",
}
"""Options for events: one after the other, whichever page they come from."""

Shown = dict[str, dict[str, Any]]
"""Element → its properties."""


def build(studio: Studio) -> gr.Blocks:
    """Builds the page that shows `studio`."""
    elements: dict[str, Any] = {}
    shown: Shown = {}
    calls: dict[str, tuple[str, Callable[..., None]]] = {}  # element → its event, and what to call

    def put(kind: Any, name: str, **properties: Any) -> Any:
        """Puts an element on the page. After that, only notes what it shows."""
        for event in _EVENTS:
            if f"on_{event}" in properties:
                calls[name] = event, properties.pop(f"on_{event}")
        shown[name] = properties
        if name in elements:
            return nullcontext()
        elements[name] = kind(**properties, elem_id=name)
        return elements[name]

    def update(before: Shown) -> dict[Any, Any]:
        """Returns what the browser does not show yet. `before` is what it shows."""
        arrange(studio, put)
        updates: dict[Any, Any] = {seen: dict(shown)}
        for name, now in shown.items():
            new = {key: value for key, value in now.items() if value != before[name][key]}
            if new:
                updates[elements[name]] = gr.update(**new)
        return updates

    def act(before: Shown, happened: gr.EventData, *given: Any) -> dict[Any, Any]:
        """Calls the studio for an element, and returns what the browser does not show yet."""
        name = happened.target.elem_id
        event, call = calls[name]
        if given:  # the browser shows this value already
            before = before | {name: before[name] | {"value": given[0]}}
        if event == "select":
            given = (happened.index,)
        try:
            call(*given)
        except VidstyleError as error:
            gr.Warning(html.escape(in_words(error)))
        return update(before)

    with gr.Blocks(title="vidstyle studio", analytics_enabled=False) as page:
        arrange(studio, put)
        seen = gr.State(dict(shown))  # what the browser shows
        everything = [seen, *elements.values()]
        for name, (event, _) in calls.items():
            element = elements[name]
            inputs = [seen] if event in ("click", "select") else [seen, element]
            mode = "always_last" if event == "input" else "multiple"
            getattr(element, event)(act, inputs, everything, trigger_mode=mode, **_OPTIONS)
        gr.on([page.load, gr.Timer(0.4).tick], update, seen, everything, **_OPTIONS)
        save = elements["save_frame"].click(studio.save_frame, None, elements["saved"], **_OPTIONS)
        save.then(None, js="() => document.querySelector('#saved').click()")
    return page
