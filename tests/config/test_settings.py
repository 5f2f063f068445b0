"""Tests of settings, presets and their validation."""

import tomllib

import pytest

from vidstyle.config.loading import preset_file, presets
from vidstyle.config.recorded import list_recorded
from vidstyle.config.sections import FLAG_TABLE
from vidstyle.config.settings import Settings
from vidstyle.config.values import Position, schedule_entries
from vidstyle.errors import UsageError


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ({"style_wieght": 1}, "unknown setting style_wieght; did you mean style_weight?"),
        ({"scale": 2}, "unknown setting scale; did you mean style_scale?"),
        ({"style_scale": 0}, "--style-scale: must be at least 0.25, not 0"),
        ({"style_scale": 4.1}, "--style-scale: must be at most 4, not 4.1"),
        ({"style_layers": ["pool4"]}, "--style-layers: must be 'relu1_1', "),
        ({"style_schedule": "a.jpg, 3s: b.jpg"}, "'a.jpg' is not of the form TIME: IMAGE"),
        ({"style_schedule": "1s: a.jpg"}, "the first style of a schedule must start at 0s"),
        ({"preserve_color": 1.5}, "--preserve-color: must be at most 1, not 1.5"),
        ({"preserve_color": -1}, "--preserve-color: must be at least 0, not -1"),
        ({"start": "later"}, "'later' is not a time"),
    ],
)
def test_invalid_settings_give_a_one_line_error(values, expected):
    with pytest.raises(UsageError) as caught:
        Settings.load(**values)
    message = str(caught.value)
    assert expected in message
    assert "\n" not in message


def test_style_weights_are_normalised():
    assert Settings().blend_weights(2) == (0.5, 0.5)
    assert Settings.load(style_blend=[1, 3]).blend_weights(2) == (0.25, 0.75)


def test_position_parses_seconds_timecodes_and_frames():
    assert Position.parse("12.5") == Position(seconds=12.5)
    assert Position.parse("01:02.5") == Position(seconds=62.5)
    assert Position.parse("1:00:00") == Position(seconds=3600)
    assert Position.parse("48f") == Position(frames=48)


def test_schedule_paths_may_contain_commas():
    assert schedule_entries("0f: red, green.jpg, 1:30.5: b.jpg") == [
        (Position(frames=0), "red, green.jpg"),
        (Position(seconds=90.5), "b.jpg"),
    ]


def test_frame_values_omit_settings_that_do_not_affect_the_frames():
    defaults = list_recorded(Settings(), "frames")
    unrelated = {"strength": 0.5, "crf": 20, "device": "cpu"}
    assert list_recorded(Settings.load(**unrelated), "frames") == defaults
    changed = list_recorded(Settings.load(style_weight=2), "frames")
    assert changed == {**defaults, "--style-weight": "2.0"}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_settings_file_encoding_is_detected(encoding, tmp_path):
    text = "# für später\r\nstyle_scale = 2\r\n"
    (tmp_path / "custom.toml").write_bytes(text.encode(encoding))
    assert Settings.load(str(tmp_path / "custom.toml")).style_scale == 2


def test_error_in_a_settings_file_names_the_file(tmp_path):
    (tmp_path / "custom.toml").write_text("style_scale = -1")
    with pytest.raises(UsageError, match=r"custom\.toml: style_scale: must be at least 0.25"):
        Settings.load(str(tmp_path / "custom.toml"))


def test_every_preset_is_valid_and_has_a_description():
    assert all(
        tomllib.loads(preset_file(name).read_text("utf-8"))["description"] for name in presets()
    )
    same_as_defaults = [name for name in presets() if Settings.load(name) == Settings()]
    assert same_as_defaults == ["balanced"]


def test_every_flag_is_unique_and_has_help():
    table = FLAG_TABLE.values()
    assert len({info.flag for info in table}) == len(table)
    assert all(info.help for info in table)


def test_override_refuses_a_misspelt_name():
    with pytest.raises(UsageError, match="did you mean strength"):
        Settings().override(strenght=0.5)
