"""The components of the page, from top to bottom, as a function of the studio's state."""

import html
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path
from typing import Any

import gradio as gr
from gradio.image_utils import encode_image_to_base64
from PIL import Image, ImageFilter

from vidstyle.console import format_duration
from vidstyle.media.images.files import read_style
from vidstyle.media.images.sequences import format_frames
from vidstyle.studio.equivalent_command import format_equivalent_command
from vidstyle.studio.estimate import find_job_sizes
from vidstyle.studio.looks_file import strip_directory
from vidstyle.studio.parameters import WEIGHT_LIMITS, Parameters
from vidstyle.studio.results import results_html
from vidstyle.studio.selection import Selection
from vidstyle.studio.session import Studio
from vidstyle.studio.strip import STRIP_SCRIPT, strip_html
from vidstyle.types import Frame

type Declare = Callable[..., Any]
"""A function that declares a component, given the component's class, name and properties.

The name is also the HTML id. Properties such as `on_click` and `on_input` are event handlers. To
nest components, declare them in a `with` block on the result.
"""

_OUTPUT_SIDES_PX = (1920, 1280, 960, 640, 320)
"""Choices for the longest side of the output, in pixels. Only sides below the input's are shown."""
_AMOUNT_SLIDERS = (
    ("strength", "Strength", "Fades the result to the original."),
    ("preserve-color", "Preserve colours", None),
    ("preserve-brightness", "Preserve brightness", "Keeps nights and title cards dark."),
    ("preserve-skin", "Preserve skin tones", "At 0, skin and hair take the style's colours."),
    ("preserve-faces", "Preserve faces", "At 0, faces and skin get the style's full strokes."),
)
"""The name, the label and the hint of each slider that runs from 0 to 1."""
_BACKGROUND_TINT_RGB = (50, 60, 110)
"""Colour, as 8-bit RGB, that is blended over everything outside the selection."""
_BRUSH_SCRIPT = Path(__file__).with_name("brush.js").read_text("utf-8")
"""JavaScript that captures the clicks and drags with which the user selects objects."""


@dataclass(frozen=True)
class _Widgets:
    """Declares the components through which the user edits. A running job disables all of them."""

    studio: Studio
    declare: Declare

    def control(self, component_type: Any, name: str, label: str, **properties: Any) -> None:
        """Declares a component that shows and sets the `Parameters` field of the same name.

        An optional property `convert` turns the user's input into the field's value.
        """
        field = name.replace("-", "_")
        convert = properties.pop("convert", lambda value: value)
        properties["value"] = getattr(self.studio.parameters.displayed, field)
        properties["on_input"] = lambda value: self.studio.update(**{field: convert(value)})
        self._declare(component_type, name, label=label, **properties)

    def slider(self, name: str, label: str, hint: str | None = None, **properties: Any) -> None:
        """Declares a `control` that is a slider without a reset button."""
        self.control(gr.Slider, name, label, info=hint, buttons=[], **properties)

    def button(self, name: str, label: str, on_click: object = None, **properties: Any) -> None:
        """Declares a button. Without `on_click`, `page` attaches the handler."""
        self._declare(gr.Button, name, value=label, on_click=on_click, **properties)

    def dropzone(self, name: str, on_upload: object, **properties: Any) -> None:
        """Declares an area that takes any file, since only reading a file tells its type."""
        properties |= {"value": None, "show_label": False, "elem_classes": "dropzone"}
        self._declare(gr.File, name, on_upload=on_upload, **properties)

    def _declare(self, *arguments: Any, enabled: bool = True, **properties: Any) -> None:
        self.declare(*arguments, interactive=enabled and not self.studio.is_running, **properties)


def render(studio: Studio, declare: Declare) -> None:
    """Declares every component of the page, with the properties for the studio's current state."""
    ui = _Widgets(studio, declare)
    with declare(gr.Row, "studio"):
        with declare(gr.Column, "viewport", scale=5, min_width=320):
            _render_viewport(studio, declare, ui)
        with declare(gr.Column, "sidebar", scale=2, min_width=320):
            _render_sidebar(studio, declare, ui)


def _render_viewport(studio: Studio, declare: Declare, ui: _Widgets) -> None:
    """Declares the preview, object selection, paintings and the result."""
    parameters = studio.parameters
    selection = parameters.selection
    is_selecting = parameters.mask_mode is None
    paintings = parameters.paintings
    last_index = parameters.source.info.frames - 1
    result = studio.result
    video = result if result and result.suffix == ".mp4" else None
    is_video_current = video and studio.video_job.output
    ui.dropzone("open", studio.open)
    declare(
        gr.ImageSlider,
        "preview",
        value=studio.video_job.images or studio.preview.images,
        visible=not (is_selecting or is_video_current),
        show_label=False,
        buttons=["fullscreen"],
        slider_position=20,
    )
    declare(
        gr.HTML,
        "brush",
        on_select=studio.add_stroke,
        value=_brush_html(selection, parameters.content) if is_selecting else "",
        visible=is_selecting,
        js_on_load=_BRUSH_SCRIPT,
    )
    declare(gr.HTML, "hint", value=_selection_hint(selection), visible=is_selecting)
    _render_shots(studio, declare, ui, parameters.has_cuts and not is_selecting)
    frame_slider = partial(ui.slider, convert=round, maximum=max(last_index, 1), step=1)
    with declare(gr.Row, "frames", visible=last_index > 0):
        # With these limits, the page holds back a half-typed number that is outside the range.
        first = min(parameters.frames[0], parameters.frame)
        last = max(parameters.frames[-1], parameters.frame, first + 1)
        frame_slider("frame", "Frame", scale=2, minimum=first, maximum=last)
        frame_slider("first-frame", "Stylize from")
        frame_slider("last-frame", "to")
    modes = [("Keep original", "exclude"), ("Stylize only it", "only"), *_style_choices(studio)]
    label = "Selected object: keep the original, stylize only it, or give it its own style"
    ui.control(gr.Radio, "mask-mode", label, choices=modes, visible=parameters.has_selection)
    with declare(gr.Row, "selection"):
        can_select = not (is_selecting or parameters.select_people)
        can_add = is_selecting and bool(selection.objects) and not selection.starts_object
        uses_brush = is_selecting or bool(selection.objects)
        ui.button("select", _select_label(selection), studio.begin_selection, visible=can_select)
        ui.control(gr.Checkbox, "select-people", "Select all people", visible=not uses_brush)
        ui.button("add-object", "Add another object", studio.add_object, visible=can_add)
        ui.button("undo", _undo_label(parameters), studio.undo_selection, visible=uses_brush)
    with declare(gr.Row, "keyframe-tools", visible=last_index > 0 and not is_selecting):
        painted = parameters.frame in paintings
        ui.button("export-frame", "Export this frame to edit as a keyframe", visible=not painted)
        ui.button(
            "remove-keyframe", "Remove this keyframe", studio.remove_painting, visible=painted
        )
        ui.dropzone("add-keyframes", studio.add_paintings, file_count="multiple")
    thumbnails = [(path, str(index)) for index, path in paintings.items()]
    declare(
        gr.Gallery,
        "keyframes",
        on_select=studio.seek_to_painting,
        value=thumbnails,
        visible=bool(thumbnails),
        show_label=False,
        buttons=[],
        allow_preview=False,
    )
    declare(
        gr.Video,
        "result",
        value=video,
        visible=bool(video),
        label=f"Result: {_describe_result(studio)}"
        + ", with earlier settings" * _is_outdated(studio),
        autoplay=True,
    )
    earlier = results_html([file for file in studio.results if file != result])
    declare(gr.HTML, "results", value=earlier, visible=bool(earlier))


def _render_shots(studio: Studio, declare: Declare, ui: _Widgets, is_visible: bool) -> None:
    """Declares the strip of shots and its tools. With a chosen shot, the strip always shows."""
    parameters = studio.parameters
    look = parameters.looks.get(parameters.shot, {}) if parameters.shot else {}
    has_strip = is_visible or (parameters.has_cuts and parameters.edits_shot)
    declare(
        gr.HTML,
        "shots",
        on_select=studio.choose_shot,
        value=strip_html(studio) if has_strip else "",
        visible=has_strip,
        js_on_load=STRIP_SCRIPT,
    )
    with declare(gr.Row, "shot-tools", visible=is_visible and parameters.edits_shot):
        unstylize = partial(studio.update, styles=[])
        has_look = bool(look) or parameters.shot in studio.awaited_styles
        ui.button("as-filmed", "Leave as filmed", unstylize, enabled=look.get("styles") != [])
        ui.button("reset-look", "Return to the film's look", studio.reset_look, enabled=has_look)
    with declare(gr.Row, "looks-tools", visible=is_visible):
        declare(gr.Button, "save-looks", value="Save the looks")  # `page` attaches the handler
        ui.dropzone("load-looks", studio.load_looks)


def _render_sidebar(studio: Studio, declare: Declare, ui: _Widgets) -> None:
    """Declares the style controls, the status line and the job's buttons."""
    parameters = studio.parameters
    video_job = studio.video_job
    info = parameters.source.info
    input_side = max(info.size)
    smaller_sides = [side for side in _OUTPUT_SIDES_PX if side < input_side]
    with declare(gr.Column, "controls"):
        ui.control(
            gr.CheckboxGroup,
            "styles",
            "Style",
            # Only "Leave as filmed" takes a shot's last style away.
            convert=lambda styles: styles or _list_shot_styles(studio.parameters),
            choices=_style_choices(studio),
            info="Select none to use your keyframes as the style." if parameters.paintings else "",
        )
        declare(gr.HTML, "thumbnails", value=_thumbnail_css(*studio.available_styles))
        ui.dropzone("add-styles", studio.add_styles, file_count="multiple")
        ui.control(gr.Checkbox, "blend-styles", "Blend several styles")
        low, high = WEIGHT_LIMITS
        hint = "From the input to an abstract painting."
        ui.slider("style-weight", "Style weight", hint, minimum=low, maximum=high, step=0.1)
        ui.slider("style-scale", "Style scale", minimum=0.25, maximum=4, step=0.05)
        hint = "Completes tiles, facets or dots. Slower, and clearest at a style weight of 5."
        ui.control(gr.Checkbox, "motifs", "Motifs", info=hint)
        for name, label, effect in _AMOUNT_SLIDERS:
            ui.slider(name, label, effect, maximum=1, step=0.05)
        with declare(gr.Row, "output"):
            sizes = [(f"{input_side} (original)", 0), *smaller_sides]
            presets = ["draft", "balanced", "fine", "film"]
            ui.control(gr.Dropdown, "preset", "Preset", choices=presets)
            ui.control(gr.Dropdown, "size", "Output size in pixels", choices=sizes)
    with declare(gr.Column, "actions"):
        declare(gr.HTML, "status", value=_status_html(studio))
        declare(
            gr.Button,
            "start",
            on_click=studio.start,
            value="Resume" if video_job.can_resume else f"Stylize {info.kind}",
            visible=not (video_job.output or studio.is_running),
            interactive=not studio.awaited_styles,
            variant="primary",
        )
        declare(gr.Button, "stop", on_click=studio.stop, value="Stop", visible=studio.is_running)
        declare(
            gr.DownloadButton,
            "download",
            label=f"Download result: {_describe_result(studio)}",
            value=studio.result,
            visible=bool(studio.result),
            variant="primary",
        )
        declare(
            gr.HTML,
            "retention",
            value="The settings have changed since this result. " * _is_outdated(studio)
            + "Results are kept for a week, so download yours.",
            visible=bool(studio.result),
        )
    declare(gr.DownloadButton, "download-file", visible="hidden")
    declare(
        gr.Textbox,
        "command",
        value=format_equivalent_command(parameters, studio.upload_names),
        visible=bool(studio.previews),
        label="Equivalent command",
        buttons=["copy"],
    )


def draw_selection(selection: Selection, frame: Frame) -> Image.Image:
    """Returns the frame with the selection outlined and the background tinted.

    The frame is returned unchanged if tracking has not produced its mask yet.
    """
    image = Image.fromarray(frame.rgb)
    alpha = selection.mask(frame.index)
    if alpha is None:
        return image
    mask = Image.fromarray(alpha > 0.5).resize(image.size).convert("L")
    tint = Image.new("RGB", image.size, _BACKGROUND_TINT_RGB)
    result = Image.composite(image, Image.blend(image, tint, 0.7), mask)
    outline = mask.filter(ImageFilter.FIND_EDGES)
    result.paste("white", mask=outline)
    return result


def _list_shot_styles(parameters: Parameters) -> list[str]:
    return parameters.displayed.styles if parameters.edits_shot else []


def _style_choices(studio: Studio) -> list[tuple[str, str]]:
    """Returns (label, path) for each style image on offer."""
    return [(_format_style(Path(path).stem), path) for path in studio.available_styles]


def _format_style(name: str) -> str:
    return name.replace("-", " ").capitalize()


def _describe_result(studio: Studio) -> str:
    """Returns the result's style, and the name of the result's input if another input is open."""
    style = _format_style(studio.result_parameters.style_name)
    source = studio.result_parameters.source.info.path
    return style if source == studio.parameters.source.info.path else f"{style} ({source.name})"


def _is_outdated(studio: Studio) -> bool:
    """Returns whether the open input would now give another result than the one on the page."""
    old, new = studio.result_parameters.job, studio.parameters.job
    return bool(studio.result) and old.source == new.source and old != new


def _select_label(selection: Selection) -> str:
    if absent := selection.absent:
        return f"Object absent from {format_frames(absent)}: edit selection"
    if selection.objects:
        return "Edit selection"
    return "Select an object to keep or stylize separately"


def _undo_label(parameters: Parameters) -> str:
    if not parameters.selection.objects:
        return "Cancel"
    return "Undo last stroke" if parameters.mask_mode is None else "Clear selection"


def _selection_hint(selection: Selection) -> str:
    if not selection.objects:
        return "Click the object, or draw a stroke across it."
    if selection.starts_object:
        return "Click the next object, or draw a stroke across it."
    if absent := selection.absent:
        return f"Object absent from {format_frames(absent)}. If it is visible there, click it."
    return "Click or brush over a region to add or remove it, in any frame. Then choose an option."


def _brush_html(selection: Selection, frame: Frame) -> str:
    """Returns HTML for a frame with its selection, and the SVG layer for `brush.js`."""
    image = draw_selection(selection, frame)
    return f"""
        <figure style="--aspect-ratio: {image.width / image.height}">
            <img src="{encode_image_to_base64(image)}" draggable="false">
            <svg><polyline /></svg>
        </figure>
    """


def _status_html(studio: Studio) -> str:
    """Returns a progress bar, the estimated duration of the job, any error, and all warnings."""
    parameters, video_job, task = studio.parameters, studio.video_job, studio.task
    has_ended = video_job.error or video_job.output
    status = ""
    if not (has_ended or studio.future.done()):
        status = f'<progress value="{task.fraction}"></progress>{html.escape(task.text)}<br>'
    seconds = None if has_ended or studio.is_running else studio.estimate_seconds()
    if seconds is not None:
        status += _describe_work(studio, seconds)
        status += _describe_enlargement(parameters)
        if parameters.select_people and parameters.frames not in parameters.tracked_ranges:
            status += (
                "Tracking the people comes on top, once per clip and range, and can take longer."
            )
    missing = ", ".join(map(strip_directory, studio.missing_styles))
    request = missing and f"The loaded looks need {missing}. The next styles that you add go there."
    warnings = (studio.warnings | task.warnings).values()
    for message in filter(None, [video_job.error, request, *warnings]):
        status += f'<p role="alert">{html.escape(message)}</p>'
    return status


def _describe_work(studio: Studio, seconds: float) -> str:
    """Returns a sentence with the estimated duration, and in a film the number of open shots."""
    shots = ""
    if studio.parameters.has_cuts:
        if not (count := len(studio.survey.count_open_frames())):
            return "No shot has to be stylized, so the film is only encoded. "
        shots = f" {count} of {len(studio.parameters.shots)} shots"
    return f"Stylizing{shots} will take about {format_duration(seconds)}. "


def _describe_enlargement(parameters: Parameters) -> str:
    """Returns a sentence with the job's render size if the frames will be enlarged, or else ""."""
    render_format = find_job_sizes(parameters.source.info, parameters.job.settings)
    if not render_format.is_enlarged:
        return ""
    render_side = max(render_format.size)
    return f"With this preset, the strokes are made at {render_side} pixels, and then enlarged. "


@cache
def _thumbnail_css(*styles: str) -> str:
    """Returns a style sheet that sets each style image as the background of its options."""
    rules = ""
    for number, path in enumerate(reversed(styles), start=1):
        image = Image.fromarray(read_style(Path(path)))
        image.thumbnail((200, 200))
        # Counted from the end, since two text options precede the styles in #mask-mode.
        rules += f"""
            :is(#styles, #mask-mode) label:nth-last-of-type({number}) {{
                background-image: url({encode_image_to_base64(image)});
            }}
        """
    return f"<style>{rules}</style>"
