"""The public API, called with a `Settings` object that is passed on as keywords."""

import vidstyle
from vidstyle.config.settings import flag_table


def to_keywords(settings):
    """Returns the keywords of the settings that differ from the defaults."""
    values = ((info, info.value_in(settings)) for info in flag_table() if settings)
    return {info.keyword: value for info, value in values if value != info.default}


def stylize(source, style, output, settings=None, **keywords):
    return vidstyle.stylize(source, style, output, **to_keywords(settings) | keywords)


def stylize_batch(directory, style, output, settings=None, **keywords):
    return vidstyle.stylize_batch(directory, style, output, **to_keywords(settings) | keywords)


def create_stylizer(style, settings, **keywords):
    return vidstyle.Stylizer(style, **to_keywords(settings) | keywords)
