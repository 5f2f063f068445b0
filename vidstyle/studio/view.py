"""The components of the page, from top to bottom, as a function of the studio's state."""

from __future__ import annotations

import base64
import html
import io
from collections.abc import Callable
from functools import cache, partial
from pathlib import Path
from typing import Any

import gradio as gr
import numpy as np
from PIL import Image, ImageFilter

from vidstyle.config.flags import format_command
from vidstyle.console import format_duration
from vidstyle.media.images import read_style
from vidstyle.pipeline.masks import format_frames
from vidstyle.pipeline.preview import relative_cost
from vidstyle.studio.parameters import Parameters
from vidstyle.studio.selection import Selection
from vidstyle.studio.state import Studio
from vidstyle.types import Frame

Declare = Callable[..., Any]
"""Receives the class, name and properties of a component. Use `with` to nest components.

The name is also the HTML id. Properties such as `on_click` and `on_input` are event handlers.
"""

_OUTPUT_SIDES_PX = (1920, 1280, 960, 640, 320)
_BACKGROUND_TINT_RGB = (50, 60, 110)
"""Colour blended over everything outside the selection."""
_BRUSH_SCRIPT = Path(__file__).with_name("brush.js").read_text("utf-8")

_Dropzone = partial(gr.File, show_label=False, elem_classes="dropzone")
_ImagesDropzone = partial(_Dropzone, file_types=["image"], file_count="multiple")
_Gallery = partial(gr.Gallery, show_label=False, buttons=[], allow_preview=False)


def render(studio: Studio, declare: Declare) -> None:
    """Declares every component of the page."""
    with declare(gr.Row, "studio"):
        with declare(gr.Column, "viewport", scale=5, min_width=320):
            _render_viewport(studio, declare)
        with declare(gr.Column, "sidebar", scale=2, min_width=320):
            _render_sidebar(studio, declare)


def _render_viewport(studio: Studio, declare: Declare) -> None:
    """Declares the preview, object selection, user keyframes and history."""
    parameters = studio.parameters
    selection = parameters.selection
    is_selecting = parameters.mask_mode is None
    has_selection = bool(selection.objects)
    user_keyframes = parameters.user_keyframes
    last_index = parameters.source.info.frames - 1
    comparison = studio.video_job.comparison
    declare(
        gr.ImageSlider,
        "preview",
        value=studio.video_job.images or studio.preview.images,
        visible=not (is_selecting or comparison),
        show_label=False,
        buttons=["fullscreen"],
        max_height=720,
        slider_position=20,
    )
    declare(
        gr.HTML,
        "brush",
        on_select=studio.add_stroke,
        value=_brush_html(selection, studio.preview.frame) if is_selecting else "",
        visible=is_selecting,
        js_on_load=_BRUSH_SCRIPT,
    )
    declare(gr.HTML, "hint", value=_selection_hint(selection), visible=is_selecting)
    declare(
        gr.Video,
        "comparison",
        value=comparison,
        visible=bool(comparison),
        show_label=False,
        buttons=[],
        autoplay=True,
        loop=True,
    )
    declare(
        gr.Slider,
        "frame",
        on_input=partial(studio.set, "frame"),
        value=parameters.frame,
        minimum=0,
        maximum=max(last_index, 1),
        step=1,
        visible=last_index > 0,
        label="Frame",
        buttons=[],
    )
    declare(
        gr.Radio,
        "mask-mode",
        on_input=partial(studio.set, "mask_mode"),
        choices=[
            ("Keep original", "exclude"),
            ("Stylize only it", "only"),
            *_style_choices(studio),
        ],
        value=parameters.mask_mode,
        visible=has_selection,
        label="Selected object: keep the original, stylize only it, or give it its own style",
    )
    with declare(gr.Row, "selection"):
        declare(
            gr.Button,
            "select",
            on_click=studio.begin_selection,
            value=_select_label(selection),
            visible=not is_selecting,
        )
        declare(
            gr.Button,
            "add-object",
            on_click=studio.add_object,
            value="Add another object",
            visible=is_selecting and has_selection and not selection.starts_object,
        )
        declare(
            gr.Button,
            "undo",
            on_click=studio.undo_selection,
            value=_undo_label(parameters),
            visible=is_selecting or has_selection,
        )
    with declare(gr.Row, "keyframe-tools", visible=last_index > 0 and not is_selecting):
        declare(
            gr.Button,
            "export-frame",  # `page` attaches the handler, which starts a download
            value="Export this frame to edit as a keyframe",
            visible=parameters.frame not in user_keyframes,
        )
        declare(
            gr.Button,
            "remove-keyframe",
            on_click=studio.remove_keyframe,
            value="Remove this keyframe",
            visible=parameters.frame in user_keyframes,
        )
        declare(_ImagesDropzone, "add-keyframes", on_upload=studio.add_keyframes, value=None)
    keyframes = [(path, str(index)) for index, path in user_keyframes.items()]
    declare(
        _Gallery,
        "keyframes",
        on_select=studio.seek_to_keyframe,
        value=keyframes,
        visible=bool(keyframes),
    )
    history = [preview.images[1] for preview in studio.history()]
    declare(
        _Gallery,
        "history",
        on_select=studio.restore_preview,
        value=history,
        visible=len(history) > 1,
    )
    declare(_Dropzone, "open", on_upload=studio.open, value=None, file_types=["video", "image"])


def _render_sidebar(studio: Studio, declare: Declare) -> None:
    """Declares the style controls, the status line and the job's buttons."""
    parameters = studio.parameters
    video_job = studio.video_job
    job = video_job.job
    info = parameters.source.info
    kind = "image" if info.kind == "image" else "video"
    input_side = max(info.width, info.height)
    smaller_sides = [side for side in _OUTPUT_SIDES_PX if side < input_side]
    with declare(gr.Column, "controls"):
        declare(
            gr.CheckboxGroup,
            "styles",
            on_input=partial(studio.set, "styles"),
            choices=_style_choices(studio),
            value=[*parameters.styles],
            label="Style",
            info="Select none to use your keyframes as the style."
            if parameters.user_keyframes
            else "",
        )
        declare(gr.HTML, "thumbnails", value=_thumbnail_css(studio.available_styles))
        declare(_ImagesDropzone, "add-styles", on_upload=studio.add_styles, value=None)
        declare(
            gr.Checkbox,
            "blend-styles",
            on_input=partial(studio.set, "blend_styles"),
            value=parameters.blend_styles,
            label="Blend several styles",
        )
        declare(
            gr.Slider,
            "weight",
            on_release=partial(studio.set, "weight"),
            value=parameters.weight,
            minimum=0.2,
            maximum=4,
            step=0.1,
            label="Style weight",
        )
        declare(
            gr.Slider,
            "scale",
            on_release=partial(studio.set, "scale"),
            value=parameters.scale,
            minimum=0.3,
            maximum=3,
            step=0.1,
            label="Style scale",
        )
        declare(
            gr.Slider,
            "strength",
            on_input=partial(studio.set, "strength"),
            value=parameters.strength,
            minimum=0,
            maximum=1,
            step=0.05,
            label="Strength",
        )
        declare(
            gr.Slider,
            "preserve-color",
            on_input=partial(studio.set, "preserve_color"),
            value=parameters.preserve_color,
            minimum=0,
            maximum=1,
            step=0.05,
            label="Preserve colours",
        )
        declare(
            gr.Dropdown,
            "size",
            on_input=partial(studio.set, "size"),
            choices=[(f"{input_side} (original)", 0), *smaller_sides],
            value=parameters.size,
            label="Output size in pixels",
        )
    declare(gr.HTML, "status", value=_status_html(studio, kind))
    declare(
        gr.Button,
        "start",
        on_click=studio.start,
        value="Resume" if video_job.error else f"Stylize {kind}",
        visible=not (video_job.output or studio.is_running),
        variant="primary",
    )
    declare(gr.Button, "stop", on_click=studio.stop, value="Stop", visible=studio.is_running)
    declare(
        gr.DownloadButton,
        "download",
        label=f"Download {kind}",
        value=video_job.output,
        visible=bool(video_job.output),
        variant="primary",
    )
    declare(gr.DownloadButton, "download-frame", visible="hidden")
    declare(
        gr.Textbox,
        "command",
        value=format_command(job.source, job.styles, job.output, job.settings),
        visible=bool(studio.previews),
        label="Equivalent command",
        buttons=["copy"],
    )


def draw_selection(selection: Selection, frame: Frame) -> Image.Image:
    """Returns the frame with the selection outlined and the background tinted.

    The frame is returned unchanged if it has no mask yet.
    """
    image = Image.fromarray(frame.rgb)
    alpha = selection.mask(frame.index)
    if alpha is None:
        return image
    mask = Image.fromarray((255 * alpha).astype(np.uint8)).resize(image.size)
    tint = Image.new("RGB", image.size, _BACKGROUND_TINT_RGB)
    result = Image.composite(image, Image.blend(image, tint, 0.7), mask)
    outline = mask.point(lambda value: 255 * (value > 127)).filter(ImageFilter.FIND_EDGES)
    result.paste("white", mask=outline)
    return result


def _style_choices(studio: Studio) -> list[tuple[str, str]]:
    paths = studio.available_styles
    return [(Path(path).stem.replace("-", " ").capitalize(), path) for path in paths]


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
        return "Click the object, or draw a stroke across it. The first click loads the model."
    if selection.starts_object:
        return "Click the next object, or draw a stroke across it."
    if absent := selection.absent:
        return f"Object absent from {format_frames(absent)}. If it is visible there, click it."
    return "Click or brush over a region to add or remove it, in any frame. Then choose an option."


def _brush_html(selection: Selection, frame: Frame) -> str:
    """Returns the frame and the SVG layer on which `brush.js` draws."""
    image = draw_selection(selection, frame)
    image_tag = f'<img src="{_to_data_url(image)}" draggable="false">'
    # The id changes with every stroke, so that the browser replaces the SVG.
    svg_tag = f'<svg id="{selection.directory.name}"><polyline /></svg>'
    aspect_ratio = image.width / image.height
    return f'<figure style="--aspect-ratio: {aspect_ratio:.3f}">{image_tag}{svg_tag}</figure>'


def _status_html(studio: Studio, kind: str) -> str:
    """Returns a progress bar, an error message or the estimated duration of the job."""
    video_job = studio.video_job
    if studio.is_running:
        return _progress_html(*video_job.status)
    if video_job.error or video_job.output:
        return html.escape(video_job.error)
    if studio.preview.fraction < 1:
        return _progress_html("rendering preview", studio.preview.fraction)
    sample = studio.preview.timing_sample
    if sample is None:
        return ""
    cost = relative_cost(sample, studio.parameters.source.info, video_job.job.settings)
    return f"Stylizing the {kind} will take about {format_duration(sample.seconds * cost)}."


def _progress_html(stage: str, fraction: float) -> str:
    return f'<progress value="{fraction:.3f}"></progress>{html.escape(stage)}'


@cache
def _thumbnail_css(styles: tuple[str, ...]) -> str:
    """Returns a style sheet that sets each style image as the background of its options."""
    rules = []
    for number, path in enumerate(styles, start=1):
        image = Image.fromarray(read_style(Path(path)))
        image.thumbnail((200, 200))
        # In #mask-mode, two text options precede the styles.
        selector = f"#styles label:nth-of-type({number}), "
        selector += f"#mask-mode label:nth-of-type({number + 2})"
        rules.append(f"{selector} {{ background-image: url({_to_data_url(image)}) }}")
    return f"<style>{' '.join(rules)}</style>"


def _to_data_url(image: Image.Image) -> str:
    jpeg = io.BytesIO()
    image.save(jpeg, "JPEG", quality=88)
    return f"data:image/jpeg;base64,{base64.b64encode(jpeg.getvalue()).decode()}"
