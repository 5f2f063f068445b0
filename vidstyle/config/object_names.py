"""The names by which `--select` finds objects: the 80 classes of the COCO data set."""

import difflib

CLASS_NAMES = (  # noqa: SIM905
    "person, bicycle, car, motorcycle, airplane, bus, train, truck, boat, traffic light, "
    "fire hydrant, stop sign, parking meter, bench, bird, cat, dog, horse, sheep, cow, elephant, "
    "bear, zebra, giraffe, backpack, umbrella, handbag, tie, suitcase, frisbee, skis, snowboard, "
    "sports ball, kite, baseball bat, baseball glove, skateboard, surfboard, tennis racket, "
    "bottle, wine glass, cup, fork, knife, spoon, bowl, banana, apple, sandwich, orange, broccoli, "
    "carrot, hot dog, pizza, donut, cake, chair, couch, potted plant, bed, dining table, toilet, "
    "tv, laptop, mouse, remote, keyboard, cell phone, microwave, oven, toaster, sink, "
    "refrigerator, book, clock, vase, scissors, teddy bear, hair drier, toothbrush"
).split(", ")
"""The classes of COCO (Lin et al. 2014, arXiv 1405.0312)."""
_IRREGULAR_PLURALS = {"people": "person", "knives": "knife", "mice": "mouse"}
"""The class name of each plural that is not formed with -s or -es."""
_WORDS_FOR_PERSON = (  # noqa: SIM905
    "people man men woman women child children kid boy girl guy lady baby human face pedestrian"
).split()
"""Words that name no class, and for which the error message suggests `person`."""


def parse_class_name(text: str) -> str:
    """Returns the entry of `CLASS_NAMES` that a text names, in the singular or the plural.

    Raises:
        ValueError: the text names no class. The message suggests the nearest names.
    """
    word = text.strip().lower()
    for name in word, word.removesuffix("s"), word.removesuffix("es"), _IRREGULAR_PLURALS.get(word):
        if name in CLASS_NAMES:
            return name
    matches = difflib.get_close_matches(word, [*CLASS_NAMES, *_WORDS_FOR_PERSON], cutoff=0)
    nearest = dict.fromkeys("person" if match in _WORDS_FOR_PERSON else match for match in matches)
    raise ValueError(
        f"unknown object {text!r}; the nearest names are {', '.join(nearest)}. "
        "Use a class of COCO, such as person or dog, or X,Y in pixels, such as 320,180"
    )
