"""Finds people and the hue of skin in arrays."""

from vidstyle.ops.convert import to_tensor
from vidstyle.ops.dispatch import view_array
from vidstyle.subjects import people, skin_hue


def find_people(frame, *arguments, **keywords):
    """Returns the masks, each (H, W), of the people in an image, (H, W, 3) in [0, 1]."""
    return people.find_people(to_tensor(frame), *arguments, **keywords).transform(view_array)


def match_skin_hue(frame):
    return view_array(skin_hue.match_skin_hue(to_tensor(frame)))
