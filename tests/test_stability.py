"""Lists the stable interface of docs/stability.md.

Any change to these lists but an addition needs an upgrade step in the changelog.
"""

import inspect
import pickle
import re
from dataclasses import fields
from pathlib import Path

import pytest

import vidstyle
from tests.clips import make_clip
from tests.pipeline.helpers import make_style
from vidstyle.cli.arguments import build_parser, parse, settings_of
from vidstyle.config.loading import presets
from vidstyle.config.sections import FLAG_TABLE
from vidstyle.config.settings import Settings

ROOT = Path(__file__).parent.parent
COMMAND_FLAGS = """
-h --help --help-all --version -o --output -y --overwrite -q --quiet -v --verbose --preview
--preview-shots --export-keyframes --batch --preset --config --fresh --keep-workspace --workers
--format --conform
"""
SETTINGS = """
style_weight style_scale style_blend style_schedule style_fade keyframes recolor_style
content_weight color_transfer keep_bars follow_light mask select mask_invert mask_feather mask_blend
mask_track temporal_weight keyframe_interval loop flow init preserve_color strength codec
codec_profile crf pix_fmt size start end cuts fps model device seed workspace preserve_brightness
preserve_skin render_size motifs crop_style shots preserve_faces
"""
PRESETS = """
balanced bold broad-strokes draft film fine gatys own-colors reconstruction ruder small-strokes
texture motifs
"""
JOB_OPTIONS = "preset overwrite fresh keep_workspace progress workers keywords"
PARAMETERS = {
    "stylize": f"source style output * {JOB_OPTIONS}",
    "stylize_batch": f"directory style output_directory * format {JOB_OPTIONS}",
    "conform": "source style output * preset progress keywords",
    "Stylizer": "style * preset keywords",
    "Stylizer.__call__": "self image * mask on_step",
    "Stylizer.video": "self frames * fps mask keyframes on_step",
    "Progress.start": "self source total done",
    "Progress.step": "self step",
    "Progress.frame": "self index image",
    "Progress.stage": "self name done total",
    "Progress.report_reuse": "self text",
    "Progress.close": "self",
    "ProgressBar": "",
}
EXIT_CODES = {
    "VidstyleError": 1,
    "UsageError": 2,
    "MediaError": 1,
    "WeightsError": 1,
    "WorkspaceError": 1,
    "OutOfMemoryError": 1,
    "BatchError": 1,
}


def list_public(value):
    return {name for name in dir(value) if not name.startswith("_")}


def test_flags_settings_and_presets():
    (line,) = re.findall(".*tune the optimiser:.*", (ROOT / "docs/stability.md").read_text("utf-8"))
    unstable = re.findall("`(--.*?)`", line)
    stable = {info.keyword for info in FLAG_TABLE.values() if info.flag not in unstable}
    assert stable == {*SETTINGS.split()}
    assert stable == {info.keyword for info in FLAG_TABLE.values() if info.is_stable}
    flags = {flag for flag in build_parser()._option_string_actions if "--no-" not in flag}
    assert flags - {info.flag for info in FLAG_TABLE.values()} == {*COMMAND_FLAGS.split()}
    assert {*presets()} == {*PRESETS.split()}


def test_top_level_names_and_exit_codes():
    functions = {name.partition(".")[0] for name in PARAMETERS}
    assert {*vidstyle.__all__} == {*functions, *EXIT_CODES, "Step", "__version__"}
    assert {name: getattr(vidstyle, name).exit_code for name in EXIT_CODES} == EXIT_CODES
    assert [field.name for field in fields(vidstyle.Step)] == [
        "frame",
        "fraction",
        "image",
        "losses",
    ]
    assert list_public(vidstyle.Stylizer) == {"video"}
    for progress in vidstyle.Progress(), vidstyle.ProgressBar():
        assert list_public(progress) == {"start", "step", "frame", "stage", "report_reuse", "close"}


@pytest.mark.parametrize("name", PARAMETERS)
def test_parameters(name):
    function = vidstyle
    for part in name.split("."):
        function = getattr(function, part)
    parameters = inspect.signature(function).parameters.values()
    positional, _, others = PARAMETERS[name].partition("*")
    assert [p.name for p in parameters if p.kind == p.POSITIONAL_OR_KEYWORD] == positional.split()
    assert [p.name for p in parameters if p.kind != p.POSITIONAL_OR_KEYWORD] == others.split()


@pytest.fixture
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    make_style(Path("style.png"))
    Path("clips").mkdir()
    make_clip(Path("clips/a.mp4"), 3)


def test_repeated_presets_apply_in_order():
    names = ["draft", "broad-strokes", "small-strokes"]
    settings = settings_of(parse(["clip.mp4", *(f"--preset={name}" for name in names)]))
    assert settings == Settings.load(names)
    assert (settings.network_width, settings.style_scale) == ("pruned", 0.5)


def test_paths_in_a_settings_file_are_relative_to_the_file(files):
    make_style(Path("clips/vgg.pth.png"))
    Path("clips/a.toml").write_text("""
        mask = ["mask.png"]
        keyframes = "keyframes"
        model = "vgg.pth.png"
        style_schedule = "0s: a.jpg, 12f: b, c.jpg"
        workspace = "scratch"
        init = "noise"
        flow = "none"
    """)
    settings = Settings.load("clips/a.toml")
    names = "keyframes", "mask.png", "vgg.pth.png", "a.jpg", "b, c.jpg", "a.toml"
    assert settings.input_paths == [Path.cwd() / "clips" / name for name in names]
    assert settings.workspace == Path.cwd() / "clips" / "scratch"


def test_settings_file_with_sections_is_refused(files):
    Path("old.toml").write_text("[style]\nscale = 2")
    with pytest.raises(vidstyle.UsageError, match=r"old\.toml: unknown setting style"):
        Settings.load("old.toml")


@pytest.mark.parametrize("mode", ["--preview", "--export-keyframes=out"])
@pytest.mark.parametrize("flag", ["--batch", "--workers=2", "--fresh", "--crf=20", "--loop"])
def test_flag_that_a_mode_would_ignore_is_refused(mode, flag):
    with pytest.raises(vidstyle.UsageError, match=f"run it without {flag.partition('=')[0]}$"):
        parse(["clip.mp4", "style.png", mode, flag])


def test_batch_error_has_the_outputs_and_the_failures(files, capsys):
    Path("clips/b.mp4").write_text("no video")
    with pytest.raises(vidstyle.BatchError) as raised:
        vidstyle.stylize_batch(
            "clips", style=[], output_directory="out", style_weight=0, progress=True
        )
    error = pickle.loads(pickle.dumps(raised.value))
    assert error.outputs == [Path("out/a.mp4")]
    assert isinstance(error.failures.pop(Path("clips/b.mp4")), vidstyle.MediaError)
    assert not error.failures
    assert "0% starting" in capsys.readouterr().err
