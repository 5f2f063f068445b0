"""The HTML of the strip of shots, and the line that says which look the controls set."""

import html
from pathlib import Path

from vidstyle.studio.results import to_url
from vidstyle.studio.session import Studio

STRIP_SCRIPT = Path(__file__).with_suffix(".js").read_text("utf-8")
"""JavaScript that reports the chosen shot, and moves the focus with the arrow keys."""


def strip_html(studio: Studio) -> str:
    """Returns a button for the whole film, and a button with a linked thumbnail for each shot."""
    parameters = studio.parameters
    store = studio.video_job.store if studio.is_running else None
    store = store or studio.survey.store
    finished = (
        {parameters.frames.start + index for index in store.finished_frames()} if store else set()
    )

    def button(is_chosen: bool, name: str, content: str) -> str:
        state = f'aria-pressed="{is_chosen}" aria-disabled="{studio.is_running}"'.lower()
        return f'<button {state} tabindex="{is_chosen - 1}" aria-label="{name}">{content}</button>'

    buttons = button(not parameters.edits_shot, "Whole film", "Whole film")
    for number, shot in enumerate(parameters.shots, 1):
        look = parameters.looks.get(shot)
        mark = "" if not look else "as filmed" if look.get("styles") == [] else "own look"
        mark = "needs a style" if shot in studio.awaited_styles else mark
        is_finished = finished.issuperset(shot.frames)
        name = ", ".join(filter(None, [f"Shot {number}", mark, "finished" * is_finished]))
        content = (
            f'<img src="{to_url(studio.survey.find_thumbnail(shot))}" alt="" loading="lazy">'
            f"<span>{number}{' ✓' * is_finished}</span><mark>{mark}</mark>"
        )
        buttons += button(parameters.edits_shot and shot == parameters.shot, name, content)
    return f"""
        <div role="toolbar" aria-label="Shots">{buttons}</div>
        <p aria-live="polite">{html.escape(_describe_scope(studio))}</p>
    """


def _describe_scope(studio: Studio) -> str:
    parameters = studio.parameters
    shot = parameters.shot
    assert shot
    name = f"shot {parameters.shots.index(shot) + 1} of {len(parameters.shots)}"
    if parameters.edits_shot:
        span = f"frames {shot.frames[0]} to {shot.frames[-1]}"
        return f"The style and the sliders set only {name}, {span}."
    if parameters.looks.get(shot):
        return f"The controls set the film's look. The preview shows {name}, which has its own."
    return "Choose a shot to give it its own look. ✓ marks the finished shots."
