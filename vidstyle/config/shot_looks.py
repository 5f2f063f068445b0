"""Finds the entry of the setting `shots` that belongs to a shot."""

from collections.abc import Mapping

from vidstyle.config.settings import Settings
from vidstyle.errors import UsageError


def choose_look(shot: range, indices: Mapping[int, int], settings: Settings) -> int:
    """Returns the position of a shot's look in `Settings.list_looks`: 0 unless an entry names it.

    Args:
        shot: the shot's frame indices.
        indices: the position of an entry's look → the index of the frame that its `at` names.

    Raises:
        UsageError: two entries of one settings file name the shot.
    """
    looks = [look for look, index in indices.items() if index in shot]
    rank = max((settings.shots[look - 1].rank for look in looks), default=0)
    looks = sorted(look for look in looks if settings.shots[look - 1].rank == rank)
    if len(looks) > 1:
        first, second = (settings.shots[look - 1].at for look in looks[:2])
        raise UsageError(
            f"shots: the entries {looks[0]} (at {first}) and {looks[1]} (at {second}) name the "
            "same shot; merge them, or split the shot with --cuts"
        )
    return looks[0] if looks else 0
