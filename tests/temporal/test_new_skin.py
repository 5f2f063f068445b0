"""Tests of the mask of skin between keyframes, with a detector that is told the answer."""

from unittest.mock import Mock

import numpy as np
import pytest

from tests.temporal.masks import INSIDE_LEFT, LEFT, RIGHT, draw
from vidstyle.flow.occlusion import SKIN_CONTRAST
from vidstyle.subjects.people import People
from vidstyle.temporal.new_skin import NewSkinFinder


@pytest.fixture
def detect(monkeypatch):
    detect = Mock(return_value=People(draw(), draw()))
    monkeypatch.setattr("vidstyle.temporal.new_skin.find_people", detect)
    return detect


def follow(hues, warped_skin):
    """Returns the skin in each frame of an interval, all of whose pixels are new."""
    finder = NewSkinFinder("dinov2")
    contents = (Mock(descriptor=np.dstack([SKIN_CONTRAST * hue] * 4)) for hue in hues)
    return [finder.find(content, warped_skin, 1 - draw()) for content in contents]


def test_thin_arm_beside_a_person_needs_no_detection(detect):
    person = draw(LEFT, np.s_[30:34, 60:78])
    np.testing.assert_array_equal(follow([person], draw(LEFT)), [person])
    detect.assert_not_called()


def test_wooden_wall_beside_a_person_is_not_skin(detect):
    detect.return_value = People(draw(), draw(LEFT))
    np.testing.assert_array_equal(follow([1 - draw()], draw(LEFT)), [draw(LEFT)])


def test_passer_by_is_found_in_every_frame_without_the_wall_around(detect):
    detect.return_value = People(draw(), 1 - draw())
    hues = [draw(LEFT), draw(RIGHT), draw(LEFT)]
    np.testing.assert_array_equal(follow(hues, draw()), hues)


@pytest.mark.parametrize("is_skin", [0, 1], ids=["object", "highlight"])
def test_detector_decides_about_another_colour_on_a_person(detect, is_skin):
    detect.return_value = People(draw(), is_skin * draw(LEFT))
    (skin,) = follow([draw()], draw(LEFT))
    assert (skin[INSIDE_LEFT] == is_skin).all()


@pytest.mark.parametrize(("last_width", "detections"), [(39, 1), (41, 2)])
def test_brown_animal_is_searched_again_only_when_its_area_doubles(detect, last_width, detections):
    hues = [draw(np.s_[10:70, :width]) for width in (20, 25, last_width)]
    assert not np.any(follow(hues, draw()))
    assert detect.call_count == detections


def test_person_before_a_wooden_wall_is_searched_once(detect):
    detect.return_value = People(draw(), draw(LEFT))
    follow([1 - draw()] * 3, draw(LEFT))
    assert detect.call_count == 1
