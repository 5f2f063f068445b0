"""The elements of the page, from top to bottom: what they show in any state, and what they do."""

from __future__ import annotations

import base64
import html
import io
from collections.abc import Callable
from functools import cache, partial
from pathlib import Path
from typing import Any

import gradio as gr
from PIL import Image, ImageFilter

from vidstyle.job.masks import Thing
from vidstyle.media.images import read_style
from vidstyle.types import Frame
from vidstyle.ui.cli import command_of
from vidstyle.ui.console import duration
from vidstyle.ui.preview import relative_cost
from vidstyle.ui.studio.look import Look
from vidstyle.ui.studio.state import Studio

Put = Callable[..., Any]
"""Gets the class, the name and the properties of each element. `with` puts others into it.

`on_click`, `on_input` and so on say what to call when somebody uses it.
"""

_SIZES = (1920, 1280, 960, 640, 320)
_VEIL = (50, 60, 110)
"""Colour over the surroundings of the thing."""
_STROKES = Path(__file__).with_name("brush.js").read_text("utf-8")


def arrange(studio: Studio, put: Put) -> None:
    """Puts all elements on the page."""
    with put(gr.Row, "studio"):
        with put(gr.Column, "stage", scale=5, min_width=320):
            _arrange_stage(studio, put)
        with put(gr.Column, "side", scale=2, min_width=320):
            _arrange_side(studio, put)


def _arrange_stage(studio: Studio, put: Put) -> None:
    """Puts up the film, and what one can do with its frames."""
    look = studio.look
    thing = look.thing
    is_pointing = look.use is None
    is_pointed = bool(thing.pointed)
    by_hand = look.by_hand
    last = look.film.info.frames - 1
    beside = studio.whole.beside
    put(
        gr.ImageSlider,
        "wipe",
        value=studio.whole.pair or studio.shown.pair,
        visible=not (is_pointing or beside),
        show_label=False,
        buttons=["fullscreen"],
        max_height=720,
        slider_position=20,
    )
    put(
        gr.HTML,
        "brush",
        on_select=studio.brush,
        value=_to_brush(thing, studio.shown.frame) if is_pointing else "",
        visible=is_pointing,
        js_on_load=_STROKES,
    )
    put(gr.HTML, "hint", value=_hint(thing), visible=is_pointing)
    put(
        gr.Video,
        "film",
        value=beside,
        visible=bool(beside),
        show_label=False,
        buttons=[],
        autoplay=True,
        loop=True,
    )
    put(
        gr.Slider,
        "frame",
        on_input=partial(studio.set, "frame"),
        value=look.frame,
        minimum=0,
        maximum=max(last, 1),
        step=1,
        visible=last > 0,
        label="Frame",
        buttons=[],
    )
    put(
        gr.Radio,
        "use",
        on_input=partial(studio.set, "use"),
        choices=[("Keep it as filmed", "keep"), ("Paint only it", "only"), *_styles(studio)],
        value=look.use,
        visible=is_pointed,
        label="Keep it as filmed, paint only it, or give it a style of its own?",
    )
    with put(gr.Row, "thing"):
        put(
            gr.Button,
            "point",
            on_click=studio.point,
            value=_to_point(thing),
            visible=not is_pointing,
        )
        put(
            gr.Button,
            "forget",
            on_click=studio.forget,
            value=_to_forget(look),
            visible=is_pointing or is_pointed,
        )
    with put(gr.Row, "by-hand", visible=last > 0 and not is_pointing):
        put(
            gr.Button,
            "save_frame",  # it starts a download, which `page` sets up
            value="Save this frame, to paint over it",
            visible=look.frame not in by_hand,
        )
        put(
            gr.Button,
            "unfollow",
            on_click=studio.remove_by_hand,
            value="Remove my painting",
            visible=look.frame in by_hand,
        )
        put(
            gr.File,
            "follow",
            on_upload=studio.add_by_hand,
            value=None,
            file_types=["image"],
            file_count="multiple",
            show_label=False,
            elem_classes="drop",
        )
    frames = [(path, str(index)) for index, path in by_hand.items()]
    put(
        gr.Gallery,
        "go_to",
        on_select=studio.go_to,
        value=frames,
        visible=bool(frames),
        show_label=False,
        buttons=[],
        allow_preview=False,
    )
    tries = [one.pair[1] for one in studio.tried()]
    put(
        gr.Gallery,
        "go_back",
        on_select=studio.go_back,
        value=tries,
        visible=len(tries) > 1,
        show_label=False,
        buttons=[],
        allow_preview=False,
    )
    put(
        gr.File,
        "open",
        on_upload=studio.open,
        value=None,
        file_types=["video", "image"],
        show_label=False,
        elem_classes="drop",
    )


def _arrange_side(studio: Studio, put: Put) -> None:
    """Puts up what the film is painted like, and how the painting goes."""
    look = studio.look
    whole = studio.whole
    info = look.film.info
    kind = "picture" if info.kind == "image" else "film"
    longest = max(info.width, info.height)
    smaller = [side for side in _SIZES if side < longest]
    with put(gr.Column, "knobs"):
        put(
            gr.CheckboxGroup,
            "styles",
            on_input=partial(studio.set, "styles"),
            choices=_styles(studio),
            value=[*look.styles],
            label="Painted like",
            info="Choose none, and all is painted like your frames." if look.by_hand else "",
        )
        put(gr.HTML, "thumbnails", value=_thumbnails(studio.pictures))
        put(
            gr.File,
            "add",
            on_upload=studio.add,
            value=None,
            file_types=["image"],
            file_count="multiple",
            show_label=False,
            elem_classes="drop",
        )
        put(
            gr.Checkbox,
            "mixes",
            on_input=partial(studio.set, "mixes"),
            value=look.mixes,
            label="Mix several",
        )
        put(
            gr.Slider,
            "weight",
            on_release=partial(studio.set, "weight"),
            value=look.weight,
            minimum=0.2,
            maximum=4,
            step=0.1,
            label="How much of the style",
        )
        put(
            gr.Slider,
            "scale",
            on_release=partial(studio.set, "scale"),
            value=look.scale,
            minimum=0.3,
            maximum=3,
            step=0.1,
            label="Size of the strokes",
        )
        put(
            gr.Slider,
            "strength",
            on_input=partial(studio.set, "strength"),
            value=look.strength,
            minimum=0,
            maximum=1,
            step=0.05,
            label="Amount of paint",
        )
        put(
            gr.Checkbox,
            "colors",
            on_input=partial(studio.set, "colors"),
            value=look.colors,
            label="Keep the colours of the film",
        )
        put(
            gr.Dropdown,
            "size",
            on_input=partial(studio.set, "size"),
            choices=[(f"{longest}, as it is", 0), *smaller],
            value=look.size,
            label="Size in pixels",
        )
    put(gr.HTML, "status", value=_status(studio, kind))
    put(
        gr.Button,
        "paint",
        on_click=studio.paint,
        value="Go on" if whole.trouble else f"Paint the {kind}",
        visible=not (whole.output or studio.is_painting),
        variant="primary",
    )
    put(gr.Button, "stop", on_click=studio.stop, value="Stop", visible=studio.is_painting)
    put(
        gr.DownloadButton,
        "save",
        label=f"Save the {kind}",
        value=whole.output,
        visible=bool(whole.output),
        variant="primary",
    )
    put(gr.DownloadButton, "saved", visible="hidden")
    put(
        gr.Textbox,
        "command",
        value=command_of(whole.job),
        visible=bool(studio.tries),
        label="The same, as a command",
        buttons=["copy"],
    )


def _styles(studio: Studio) -> list[tuple[str, str]]:
    return [(Path(path).stem.replace("-", " ").capitalize(), path) for path in studio.pictures]


def _to_point(thing: Thing) -> str:
    """Returns the label of the button that lets one point at a thing."""
    if thing.lost:
        return f"It is lost in frame {thing.lost[0]}: brush over it there"
    if thing.pointed:
        return "Brush over it again"
    return "Keep something as filmed, or paint only that"


def _to_forget(look: Look) -> str:
    if not look.thing.pointed:
        return "Cancel"
    return "Undo the last stroke" if look.use is None else "Forget it"


def _to_brush(thing: Thing, frame: Frame) -> str:
    """Returns the frame in which one points at things, with a place for strokes."""
    picture = lit(thing, frame)
    image = f'<img src="{_as_url(picture)}" draggable="false">'
    stroke = f'<svg id="{thing.folder.name}"><polyline /></svg>'  # a new one each time
    shape = picture.width / picture.height
    return f'<figure style="--shape: {shape:.3f}">{image}{stroke}</figure>'


def _hint(thing: Thing) -> str:
    """Returns what to do next with the brush."""
    if not thing.pointed:
        return "Scribble over all its parts in one stroke, and stay inside."
    if thing.lost:
        return f"It is lost in frame {thing.lost[0]}. If it is there, go there and brush over it."
    return "Brush over what is missing, or over what does not belong to it. Then choose below."


def lit(thing: Thing, frame: Frame) -> Image.Image:
    """Returns a frame with an outline around the thing, and a veil over all else."""
    picture = Image.fromarray(frame.rgb)
    file = thing.file(frame.index)
    if not thing.pointed or not file.exists():
        return picture
    mask = Image.open(file).convert("L").resize(picture.size)
    veil = Image.new("RGB", picture.size, _VEIL)
    shown = Image.composite(picture, Image.blend(picture, veil, 0.7), mask)
    outline = mask.point(lambda white: 255 * (white > 127)).filter(ImageFilter.FIND_EDGES)
    shown.paste("white", mask=outline)
    return shown


def _status(studio: Studio, kind: str) -> str:
    """Returns how the painting goes, what went wrong, or how long it would take."""
    whole = studio.whole
    if studio.is_painting:
        return _progress(*whole.now)
    if whole.trouble or whole.output:
        return html.escape(whole.trouble)
    if studio.shown.done < 1:
        return _progress("painting a preview", studio.shown.done)
    one = studio.shown.last
    if one is None:
        return ""
    seconds = one.seconds * relative_cost(one, studio.look.film.info, whole.job.settings)
    return f"Painting the {kind} takes about {duration(seconds)}."


def _progress(what: str, fraction: float) -> str:
    return f'<progress value="{fraction:.3f}"></progress>{html.escape(what)}'


@cache
def _thumbnails(styles: tuple[str, ...]) -> str:
    """Returns CSS that adds pictures to the lists of styles."""
    rules = []
    for number, path in enumerate(styles, start=1):
        image = Image.fromarray(read_style(Path(path)))
        image.thumbnail((200, 200))
        places = f"#styles label:nth-of-type({number}), #use label:nth-of-type({number + 2})"
        rules.append(f"{places} {{ background-image: url({_as_url(image)}) }}")
    return f"<style>{' '.join(rules)}</style>"


def _as_url(image: Image.Image) -> str:
    """Returns a picture as a URL that needs no server."""
    jpeg = io.BytesIO()
    image.save(jpeg, "JPEG", quality=88)
    return f"data:image/jpeg;base64,{base64.b64encode(jpeg.getvalue()).decode()}"
