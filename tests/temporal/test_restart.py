"""Tests of the choice of the pixels that restart in a keyframe."""

import numpy as np
import pytest

from tests.arrays import call_on_arrays
from tests.temporal.masks import INSIDE_LEFT, LEFT, RIGHT, draw, make_people
from vidstyle.temporal.restart import choose_restart, surround_mask


def choose(**masks):
    """Returns the choice for the given masks, of which `moving` gives the flow. Others are 0."""
    flow = np.dstack([masks.pop("moving", draw()), draw()])
    people = make_people(skin=masks.pop("skin", draw()))
    defaults = dict.fromkeys(["new", "untracked", "surround"], draw())
    return call_on_arrays(choose_restart, flow=flow, people=people, **defaults | masks)


PERSON = {
    "skin": draw(LEFT),
    "surround": call_on_arrays(surround_mask, make_people(faces=draw(LEFT), skin=draw(LEFT))),
}


def test_only_new_pixels_of_moving_scenery_restart():
    restart = choose(new=draw(LEFT), moving=1 - draw())
    assert restart.region[INSIDE_LEFT].min() == 1
    assert not (restart.region * (1 - draw(LEFT))).any()
    np.testing.assert_array_equal(restart.outdated, draw(LEFT))
    assert not restart.deferred.any()


@pytest.mark.parametrize("new", [0.6 * draw(LEFT), draw(np.s_[40:43, 40:43])], ids=range(2))
def test_mostly_valid_pixels_and_specks_keep_their_strokes(new):
    assert not choose(new=new).region.any()


def test_untracked_new_pixels_are_deferred_except_on_a_person():
    restart = choose(new=draw(LEFT, RIGHT), untracked=1 - draw(), **PERSON)
    assert restart.region[INSIDE_LEFT].min() == restart.deferred[RIGHT].min() == 1
    assert not restart.region[RIGHT].any()
    assert not restart.deferred[INSIDE_LEFT].any()


def test_resting_person_keeps_the_strokes():
    assert not choose(moving=draw(RIGHT), **PERSON).region.any()


def test_person_whose_outline_moves_restarts_as_a_whole_under_the_temporal_loss():
    restart = choose(moving=draw(LEFT) - draw(np.s_[25:55, 22:48]), **PERSON)
    assert restart.region[INSIDE_LEFT].min() == 1
    assert not restart.region[:, 62:].any()
    assert not restart.outdated.any()


def test_place_that_a_person_has_left_restarts_without_the_temporal_loss():
    restart = choose(surround=draw(LEFT), skin=draw(RIGHT))
    assert restart.region[INSIDE_LEFT].min() == restart.outdated[INSIDE_LEFT].min() == 1
    assert not restart.region[RIGHT].any()


def test_person_whose_face_is_missed_does_not_restart_as_background():
    assert not choose(**PERSON | {"skin": draw()}).region[INSIDE_LEFT].any()


def test_hair_that_is_missed_does_not_restart_as_background():
    surround = call_on_arrays(surround_mask, make_people(hair=draw(LEFT)))
    assert surround[40, 66] == 1
    assert not choose(surround=surround).region[LEFT].any()


def test_resting_wall_between_two_moving_people_stays():
    faces = draw(LEFT, np.s_[10:70, 75:125])
    region = choose(moving=faces, skin=faces).region
    assert region[INSIDE_LEFT].min() == 1
    assert not region[:, 62:73].any()


def test_short_interval_exchanges_valid_strokes_in_part_and_new_pixels_in_full():
    region = choose(new=draw(RIGHT), moving=draw(LEFT), interval_fraction=0.25, **PERSON).region
    assert (region[INSIDE_LEFT] == 0.25).all()
    assert region[18:62, 108:142].min() == 1
