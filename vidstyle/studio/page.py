"""Builds the Gradio page, dispatches its events and keeps it in sync with the studio."""

import html
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import gradio as gr

from vidstyle.errors import VidstyleError, translate_memory_errors
from vidstyle.studio.messages import format_error
from vidstyle.studio.session import Studio
from vidstyle.studio.view import render

LAUNCH_OPTIONS = {
    "server_name": "127.0.0.1",
    "share": False,
    "ssr_mode": False,
    "mcp_server": False,
    "max_file_size": "2gb",
    "quiet": True,
    "prevent_thread_lock": True,
    "footer_links": [],
    "run_history": False,
    "css_paths": Path(__file__).with_suffix(".css"),
    "head_paths": Path(__file__).with_name("head.html"),
    "theme": gr.themes.Default(
        primary_hue="stone",
        secondary_hue="stone",
        neutral_hue="stone",
        font=["system-ui", "sans-serif"],
        font_mono=["ui-monospace", "monospace"],
    ).set(body_text_color_subdued="*neutral_500"),  # hints need a contrast of 4.5 : 1
}
"""Arguments of `Blocks.launch`. They keep the server local, whatever Gradio's environment variables
say."""

_EVENTS = ("click", "input", "select", "upload")
"""Gradio events that a component can handle with an `on_<event>` property."""
_EVENT_OPTIONS = {
    "show_progress": "hidden",
    "concurrency_id": "studio",
    "concurrency_limit": 1,
    "api_visibility": "private",
}
"""Options of every event listener. They make the events of all browser tabs run one at a time,
since `Studio` is not thread-safe."""
_POLL_INTERVAL_SECONDS = 0.8
"""Time between a browser tab's requests for updates while a task is running, in seconds. More
frequent updates take CPU time from the task, and inflate the time estimate that a preview gives."""
_IDLE_POLL_INTERVAL_SECONDS = 15
"""Time between a browser tab's requests for updates while no task is running, in seconds. The
interval is long, since only another tab can then change the state."""
_QUEUE_INTERVAL_SECONDS = 0.05
"""Time for which Gradio's idle event queue sleeps, in seconds. The value is Gradio's default on
Windows; the default of 1 ms elsewhere keeps a tenth of a core busy."""

type Snapshot = dict[str, dict[str, Any]]
"""The state of the page: the properties of each component, keyed by the component's name."""


def build_page(studio: Studio) -> gr.Blocks:
    """Builds the page. Each tab polls `studio` and receives only the properties that changed."""
    components: dict[str, Any] = {}
    current: Snapshot = {}
    handlers: dict[str, tuple[str, Callable[..., None]]] = {}  # component → (event, handler)

    def declare(component_type: Any, name: str, **properties: Any) -> Any:
        """Records a component's properties, and creates the component on the first call."""
        for event in _EVENTS:
            if handler := properties.pop(f"on_{event}", None):
                handlers[name] = event, handler
        current[name] = properties
        if name in components:
            return nullcontext()
        components[name] = component_type(**properties, elem_id=name)
        return components[name]

    def sync(previous: Snapshot) -> dict[Any, Any]:
        """Returns the component updates for a tab that currently displays the state `previous`."""
        studio.forget_deleted_files()
        is_idle = studio.survey_future.done()
        interval = _IDLE_POLL_INTERVAL_SECONDS if is_idle else _POLL_INTERVAL_SECONDS
        render(studio, declare)  # after choosing the interval, so as not to miss a task's end
        updates: dict[Any, Any] = {tab_snapshot: dict(current), timer: interval}
        for name, properties in current.items():
            changed = {
                key: value for key, value in properties.items() if value != previous[name][key]
            }
            if changed:
                updates[components[name]] = gr.update(**changed)
        return updates

    def receive(upload: Any) -> Any:
        """Records the names of one uploaded file or a list of them, and returns the paths."""
        if isinstance(upload, list):
            return [*map(receive, upload)]
        studio.upload_names[Path(upload["path"])] = Path(upload["orig_name"] or upload["path"]).name
        return upload["path"]

    def dispatch(previous: Snapshot, data: gr.EventData, *values: Any) -> dict[Any, Any]:
        """Calls the handler of the event's component, and returns the resulting updates."""
        name = data.target.elem_id
        event, handler = handlers[name]
        if values:  # the tab already displays the user's input
            previous = previous | {name: previous[name] | {"value": values[0]}}
        if event == "select":
            values = (data.index,)
        elif event == "upload":
            values = (receive(values[0]),)
        try:
            with translate_memory_errors():
                handler(*values)
        except VidstyleError as error:
            gr.Warning(html.escape(format_error(error)))
        return sync(previous)

    with gr.Blocks(title="vidstyle studio", analytics_enabled=False) as page:
        render(studio, declare)
        tab_snapshot = gr.State(dict(current))
        timer = gr.Timer(_POLL_INTERVAL_SECONDS)
        outputs = [tab_snapshot, timer, *components.values()]
        # A component that is hidden while it awaits an event would animate its status forever.
        options = {**_EVENT_OPTIONS, "show_progress_on": timer}
        for name, (event, _) in handlers.items():
            component = components[name]
            inputs = [tab_snapshot] if event in ("click", "select") else [tab_snapshot, component]
            # A postponed value of a look could arrive after another shot has been chosen.
            mode = "always_last" if name.endswith("frame") and event == "input" else "multiple"
            add_listener = getattr(component, event)
            # The frame's limits can change while an event is queued. Gradio would then reject the
            # value, whereas the studio clamps the value. Of an upload, Gradio would drop the name.
            is_raw = name == "frame" or event == "upload"
            listener = add_listener(
                dispatch, inputs, outputs, trigger_mode=mode, preprocess=not is_raw, **options
            )
            if name == "brush":
                listener.then(None, js="() => window.endStroke()")
        gr.on([page.load, timer.tick], sync, tab_snapshot, outputs, **options)
        # These files are written on demand, then downloaded through a hidden button.
        for name, write in ("export-frame", studio.export_frame), ("save-looks", studio.save_looks):
            export = components[name].click(write, None, components["download-file"], **options)
            export.then(None, js="() => document.querySelector('#download-file').click()")
    page._queue.sleep_when_free = _QUEUE_INTERVAL_SECONDS
    return page
