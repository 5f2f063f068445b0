"""Tests of the masks of people between keyframes, with a detector that is told the answer."""

from unittest.mock import Mock

import numpy as np
import pytest

from tests.arrays import as_tensors, call_on_arrays
from tests.temporal.masks import INSIDE_LEFT, LEFT, RIGHT, draw, make_people
from vidstyle.flow.occlusion import SKIN_GREY_LEVELS
from vidstyle.ops.dispatch import view_tensor
from vidstyle.temporal.new_people import NewPeopleFinder


@pytest.fixture
def detect():
    return Mock(return_value=make_people())


def make_finder(detect, expected):
    """Returns a finder that gets tensors from a detector that answers in arrays."""
    return NewPeopleFinder(lambda *arguments: as_tensors(detect(*arguments)), as_tensors(expected))


def make_content(descriptor, image=None):
    """Returns the content of a frame. The image matters only where there is warped hair."""
    return Mock(descriptor=view_tensor(descriptor), image=as_tensors(image))


def follow(detect, hues, warped_skin):
    """Returns the skin in each frame of an interval, all of whose pixels are new."""
    finder, warped = make_finder(detect, make_people()), make_people(skin=warped_skin)
    contents = (make_content(np.dstack([SKIN_GREY_LEVELS * hue] * 4)) for hue in hues)
    return [
        call_on_arrays(finder.find, content, warped, 1 - draw())[0].skin for content in contents
    ]


def test_thin_arm_beside_a_person_needs_no_detection(detect):
    person = draw(LEFT, np.s_[30:34, 60:78])
    np.testing.assert_array_equal(follow(detect, [person], draw(LEFT)), [person])
    detect.assert_not_called()


@pytest.mark.parametrize(("hue", "skin"), [(0.15, 0), (0.65, 1)])
def test_blurred_hand_is_fully_skin_and_a_faint_hue_is_none(detect, hue, skin):
    hand = np.s_[30:34, 62:78]
    (result,) = follow(detect, [draw(LEFT) + hue * draw(hand)], draw(LEFT))
    assert (result[hand] == skin).all()


def test_brown_hair_that_outruns_the_flow_is_found_by_its_colour_without_a_detection(detect):
    strand, wall = np.s_[15:35, 60:68], np.s_[45:65, 60:68]
    image = np.where(draw(LEFT, strand)[..., None], (0.2, 0.15, 0.1), (0.6, 0.7, 0.8))
    hue = SKIN_GREY_LEVELS * draw(LEFT, strand)
    content = make_content(image=np.uint8(255 * image), descriptor=np.dstack([hue] * 4))
    warped = make_people(hair=draw(LEFT))
    finder = make_finder(detect, warped)
    (_, _, hair), _ = call_on_arrays(finder.find, content, warped, draw(strand, wall))
    assert hair[strand].min() > 0.9
    assert hair[wall][:, 1:].max() < 0.1
    detect.assert_not_called()


def test_wooden_wall_beside_a_person_is_not_skin(detect):
    detect.return_value = make_people(skin=draw(LEFT))
    np.testing.assert_array_equal(follow(detect, [1 - draw()], draw(LEFT)), [draw(LEFT)])


def test_passer_by_is_found_in_every_frame_without_the_wall_around(detect):
    detect.return_value = make_people(skin=1 - draw())
    hues = [draw(LEFT), draw(RIGHT), draw(LEFT)]
    np.testing.assert_array_equal(follow(detect, hues, draw()), hues)


@pytest.mark.parametrize("is_skin", [0, 1], ids=["object", "highlight"])
def test_detector_decides_about_another_colour_on_a_person(detect, is_skin):
    detect.return_value = make_people(skin=is_skin * draw(LEFT))
    (skin,) = follow(detect, [draw()], draw(LEFT))
    assert (skin[INSIDE_LEFT] == is_skin).all()


def test_object_that_covers_a_side_of_a_person_is_no_skin_up_to_its_edge(detect):
    glove, arm = np.s_[20:60, 35:], np.s_[:20]
    hue = draw(LEFT, arm) * (1 - draw(glove))
    detect.return_value = make_people(skin=hue)
    (skin,) = follow(detect, [hue], draw(LEFT))
    assert skin[glove].mean() < 0.02


@pytest.mark.parametrize(("last_width", "detections"), [(39, 1), (41, 2)])
def test_brown_animal_is_searched_again_only_when_its_area_doubles(detect, last_width, detections):
    hues = [draw(np.s_[10:70, :width]) for width in (20, 25, last_width)]
    assert not np.any(follow(detect, hues, draw()))
    assert detect.call_count == detections


def test_person_before_a_wooden_wall_is_searched_once(detect):
    detect.return_value = make_people(skin=draw(LEFT))
    follow(detect, [1 - draw()] * 3, draw(LEFT))
    assert detect.call_count == 1


def test_search_for_an_expected_head_goes_on_and_renews_all_its_hair(detect):
    head = make_people(hair=draw(LEFT))
    finder, new = make_finder(detect, head), draw(np.s_[:, 50:60])
    content = make_content(np.dstack([SKIN_GREY_LEVELS * draw(LEFT)] * 4))
    detect.side_effect = make_people(), head
    call_on_arrays(finder.find, content, make_people(), new)
    people, missed = call_on_arrays(finder.find, content, make_people(), new)
    np.testing.assert_array_equal(people.hair, head.hair)
    assert missed[LEFT].mean() > 0.95


def test_head_that_is_in_view_already_is_not_awaited(detect):
    """The hair is too small to follow by its colour, and a brown dog raises the doubt."""
    head, dog = make_people(hair=draw(np.s_[8:16, 4:12])), draw(np.s_[30:, 40:])
    image = np.full((*dog.shape, 3), 128, np.uint8)
    content = make_content(image=image, descriptor=np.dstack([SKIN_GREY_LEVELS * dog] * 4))
    finder = make_finder(detect, head)
    for _ in range(3):
        call_on_arrays(finder.find, content, head, dog)
    assert detect.call_count == 1


def test_coat_that_the_warp_drags_hair_over_is_no_hair(detect):
    head, coat = np.s_[:30, 20:60], np.s_[42:, 20:60]
    warped, detect.return_value = (
        make_people(hair=draw(np.s_[:, 20:60])),
        make_people(hair=draw(head)),
    )
    image = np.float32(np.dstack([0.7 - 0.65 * warped.hair] * 3))
    content = make_content(image=np.uint8(255 * image), descriptor=np.dstack([255 * draw()] * 4))
    finder = make_finder(detect, warped)
    (_, _, hair), _ = call_on_arrays(finder.find, content, warped, draw(np.s_[30:]))
    assert hair[head].min() > 0.9
    assert hair[coat].max() < 0.1
