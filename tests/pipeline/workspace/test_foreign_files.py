"""A job changes only its workspace and its output, whatever lies in the workspace's place."""

import hashlib
import json
import os
import re
import shutil
import sys
from contextlib import chdir
from functools import partial
from pathlib import Path

import pytest
from PIL import Image

from tests.clips import make_clip
from tests.pipeline.helpers import Recorder, make_style, make_symlink, read_files, read_stack
from vidstyle import BatchError, Progress, UsageError, WorkspaceError, cli, stylize, stylize_batch
from vidstyle.pipeline.chunks.store import ChunkRecord
from vidstyle.pipeline.workspace.directory import Workspace
from vidstyle.pipeline.workspace.frame_store import FrameStore

WORKSPACE = Path("out.mp4.vidstyle")
COMMAND = ["clip.mp4", "--style-weight", "0", "--quiet"]


def read_tree(directory):
    return {path: path.is_file() and path.read_bytes() for path in Path(directory).rglob("*")}


def write_precious(path):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(b"precious")


@pytest.fixture(scope="module")
def finished(tmp_path_factory):
    """A directory with a clip, and with the output and the kept workspace of its job."""
    with chdir(tmp_path_factory.mktemp("finished")):
        make_clip(Path("clip.mp4"), 2)
        run(keep_workspace=True)
        return Path.cwd()


@pytest.fixture
def kept_job(finished, tmp_path):
    shutil.copytree(finished, tmp_path, dirs_exist_ok=True)


@pytest.fixture(autouse=True)
def other_files(finished, tmp_path, monkeypatch):
    """Provides a clip and the directory `other`, and checks afterwards that `other` is intact."""
    monkeypatch.chdir(tmp_path)
    shutil.copy(finished / "clip.mp4", tmp_path)
    for name in "notes", "thesis/a.tex", "frames/0000001.png", "0000001.png", "job.json":
        write_precious(Path("other", name))
    before = read_tree("other")
    yield
    assert read_tree("other") == before


def run(output="out.mp4", **options):
    return stylize("clip.mp4", [], output, style_weight=0, **options)


def assert_refused(capsys, *flags):
    before = read_tree(".")
    assert cli.main([*COMMAND, "-o", "out.mp4", "-y", *flags]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert WORKSPACE.name in line
    assert "--workspace" in line
    assert read_tree(".") == before


def add_to_record(workspace, name, content):
    (file,) = Path(workspace).glob("chunks/*.json")
    fields = json.loads(file.read_text())
    digests = fields["digests"] | {name: hashlib.sha256(content).hexdigest()}
    file.write_text(ChunkRecord(fields["settings"], digests).to_json(), newline="\n")


@pytest.mark.parametrize("flags", [[], ["--fresh"]])
@pytest.mark.parametrize("target", ["other", "other/thesis", "other/notes", "other/missing", "."])
def test_link_in_place_of_the_workspace_is_refused(target, flags, capsys):
    make_symlink(WORKSPACE, target)
    assert_refused(capsys, *flags)


@pytest.mark.parametrize(
    "name", ["", "notes", "frames/0000001.png", ".git/HEAD", "job.json", "owner", "lock"]
)
def test_foreign_directory_or_file_stays_as_it_is(name, capsys):
    write_precious(WORKSPACE / name)
    assert_refused(capsys)
    assert_refused(capsys, "--fresh")


@pytest.mark.parametrize("name", ["", "job.json"])
def test_workspace_on_another_disk_avoids_a_foreign_directory_or_file(name):
    write_precious(WORKSPACE / name)
    assert run(workspace="scratch").exists()


@pytest.mark.parametrize(
    "name",
    ["owner", "lock", ".job.part.json", "frames", "masks", "frames/0000001.png", "chunks/moving"],
)
@pytest.mark.usefixtures("kept_job")
def test_link_in_a_workspace_is_refused(name, capsys):
    link = WORKSPACE / name
    if link.exists():
        link.rename("removed")
    make_symlink(link, Path("other" if name in ("frames", "masks") else "other/notes").absolute())
    assert_refused(capsys)
    assert_refused(capsys, "--fresh")


@pytest.mark.skipif(sys.platform == "win32", reason="needs mkfifo")
@pytest.mark.usefixtures("kept_job")
def test_pipe_in_a_workspace_is_refused(capsys):
    os.mkfifo(WORKSPACE / "frames" / "0000002.png")
    assert_refused(capsys)


@pytest.mark.parametrize(
    "name", ["owner", "lock", ".job.part.json", "frames/.0000001.part.png", "../.out.part.mp4"]
)
@pytest.mark.usefixtures("kept_job")
def test_file_with_a_hard_link_is_not_rewritten(name):
    shutil.rmtree(WORKSPACE / "chunks")
    for removed in name, "frames/0000001.png", *["job.json"] * ("job" in name):
        (WORKSPACE / removed).unlink(missing_ok=True)
    (WORKSPACE / name).hardlink_to("other/notes")
    assert cli.main([*COMMAND, "-o", "out.mp4", "-y"]) == (2 if name == "lock" else 0)


def stop_keeping(directory):
    """Turns a kept workspace into that of a job which was killed just before its end."""
    workspace = Workspace(directory)
    workspace.write_layout(workspace.read_layout().model_copy(update={"is_kept": False}))
    workspace.edit_file.unlink()


@pytest.mark.usefixtures("kept_job")
def test_workspace_resumes_after_a_backup_with_hard_links_and_a_visit_of_a_file_manager():
    stop_keeping(WORKSPACE)
    shutil.copytree(WORKSPACE, "backup", copy_function=os.link)
    backup = read_tree("backup")
    for name in ".DS_Store", "chunks/Thumbs.db", "frames/0000001 copy.png":
        (WORKSPACE / name).write_text("x")
    progress = Recorder()
    run(overwrite=True, progress=progress)
    assert not progress.frames
    assert [*WORKSPACE.rglob("*.*")] == [WORKSPACE / "frames" / "0000001 copy.png"]
    assert read_tree("backup") == backup


@pytest.mark.parametrize(("output", "options"), [("out.mp4", {"fresh": True}), ("out", {})])
def test_job_deletes_only_its_own_files(output, options):
    workspace = Path(f"{output}.vidstyle")
    job = partial(stylize, "clip.mp4", [], output, style_weight=0, overwrite=True)
    job(keep_workspace=True)
    stop_keeping(workspace)
    names = {"a.psd", "notes/a.txt", "chunks/best.mp4", "chunks/.git/HEAD", "masks/0/mine.png"}
    for name in names:
        write_precious(workspace / name)
    for _ in range(2):  # the second job finds a workspace without frames
        job(**options)
        files = {path for path in workspace.rglob("*") if path.is_file()}
        assert {path.relative_to(workspace).as_posix() for path in files} - {
            "lock",
            "owner",
        } == names


@pytest.mark.parametrize("output", ["frames", "frames/shot.%04d.png"])
def test_shorter_job_is_refused_before_it_mixes_with_earlier_frames(output):
    job = partial(stylize, "clip.mp4", [], output, style_weight=0, overwrite=True)
    job()
    write_precious(Path("frames/cover.png"))
    before = read_tree("frames")
    with pytest.raises(UsageError, match=r"has frames that this job would not replace \(1, from"):
        job(end="1f", size=16)
    assert read_tree("frames") == before
    job(size=16)


def test_photos_can_share_an_output_directory():
    for name in "IMG_1.png", "IMG_2.png":
        Image.new("RGB", (32, 32)).save(name)
        stylize(name, [], "out/", style_weight=0, overwrite=True)
    assert sorted(os.listdir("out")) == ["IMG_1.png", "IMG_2.png"]


@pytest.mark.parametrize("name", ["50%discount.jpg", "100%d.png", "a%04d.png"])
def test_photo_is_written_under_its_name(name):
    Image.new("RGB", (32, 32)).save("photo.png")
    assert stylize("photo.png", [], f"out/{name}", style_weight=0) == Path("out", name)
    assert os.listdir("out") == [name]
    assert cli.main(["photo.png", "--preview", "--style-weight=0", "-o", f"sheet/{name}"]) == 0
    assert os.listdir("sheet") == [name]


def test_per_cent_sign_in_a_word_is_no_pattern():
    assert stylize("clip.mp4", [], "50%discount.gif", style_weight=0).is_file()
    assert len(os.listdir(stylize("clip.mp4", [], "100%d/", style_weight=0))) == 2


@pytest.mark.parametrize(
    ("link", "flags"),
    [
        (".out.part.mp4", "-o out.mp4 --style-weight 0"),
        ("clip.preview.png", "--preview --style-weight 0"),
        ("keys/frame_000000.png", "--export-keyframes keys -y"),
    ],
)
def test_link_that_the_user_has_not_named_is_not_followed(link, flags):
    Path("keys").mkdir()
    make_symlink(Path(link), Path("other/0000001.png").absolute())
    assert cli.main(["clip.mp4", *flags.split()]) == 0


@pytest.mark.parametrize("flags", ["a.mp4", "a.gif", "a.png --preview"])
def test_named_output_is_written_through_a_link_only_with_overwrite(flags):
    link = Path(flags.split()[0])
    make_symlink(link, link.with_stem("target"))
    assert cli.main([*COMMAND, "-o", *flags.split()]) == 2
    assert cli.main([*COMMAND, "-y", "-o", *flags.split()]) == 0
    assert link.is_symlink()
    assert link.with_stem("target").stat().st_size


def test_links_above_the_workspace_are_followed():
    make_symlink(Path("scratch"), "other")
    assert run(workspace="scratch").exists()
    run("scratch/out.mp4").unlink()


@pytest.mark.usefixtures("kept_job")
@pytest.mark.parametrize(
    ("name", "content", "strength"),
    [
        ("../../other/notes", b"precious", 1),
        ("../../other/notes", b"damaged", 0.5),
        ("{}/other/notes", b"precious", 0.5),
        ("{}/other/notes", b"damaged", 1),
    ],
)
def test_path_in_a_record_is_not_used(name, content, strength):
    expected = Path("out.mp4").read_bytes()
    add_to_record(WORKSPACE, name.format(Path.cwd()), content)
    assert run(overwrite=True, strength=strength).read_bytes() == expected


def test_record_cannot_move_a_file_of_its_choice_beside_the_output():
    run("other/shot%d.png", keep_workspace=True, workspace="scratch")
    names = sorted(file.name for file in Path("other").iterdir())
    (workspace,) = Path("scratch").iterdir()
    (workspace / "chunks" / "notes").write_bytes(b"forged")
    add_to_record(workspace, "notes", b"forged")
    run("other/shot%d.png", overwrite=True, workspace="scratch")
    assert Path("other/notes").read_bytes() == b"precious"
    assert sorted(file.name for file in Path("other").iterdir()) == names
    for number in 0, 1:
        Path(f"other/shot{number}.png").unlink()


@pytest.mark.parametrize("file", ["out.mp4", "out/frame_000001.png"])
def test_marker_does_not_stand_in_for_overwrite(file):
    output = Path(file).parts[0]
    run(output, keep_workspace=True)
    Path(f"{output}.vidstyle/chunks/moving").touch()
    write_precious(Path(file))
    with pytest.raises(UsageError, match="--overwrite"):
        run(output)
    assert Path(file).read_bytes() == b"precious"


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("chunks/0000005-0000001-00000000.json", "{}"),
        ("chunks/0-1-2.json", "{}"),
        ("chunks/{chunk}.json", ChunkRecord(1, 2).to_json()),
        ("splits/{shot}.json", "[-5, 99999]"),
    ],
    ids=range(4),
)
def test_nonsense_in_a_workspace_does_not_change_the_output(name, text):
    expected = read_files(run("out", keep_workspace=True))
    shutil.rmtree("out")
    store = FrameStore(Path("out.vidstyle"))
    store.frame_file(1).unlink()
    name = name.format(chunk=store.chunks[range(2)], shot=store.shot_of(0).key)
    Path("out.vidstyle/splits").mkdir()
    Path("out.vidstyle", name).write_text(text)
    assert read_files(run("out")) == expected


@pytest.mark.usefixtures("kept_job")
def test_manifest_of_another_type_counts_as_damaged():
    (WORKSPACE / "job.json").write_text("[1]")
    with pytest.raises(WorkspaceError, match="damaged"):
        run(overwrite=True)


@pytest.mark.skipif(sys.platform == "win32", reason="cannot move a directory with a locked file")
def test_cleaning_up_does_not_follow_a_link_that_has_appeared_meanwhile():
    with Workspace(WORKSPACE) as workspace:
        WORKSPACE.rename("moved")
        make_symlink(WORKSPACE, "other")
        with pytest.raises(UsageError, match="is a link"):
            workspace.remove()


def test_link_that_appears_in_the_workspace_does_not_fail_a_finished_job(caplog):
    class Linker(Progress):
        def stage(self, name, done=0, total=0):
            if name == "joining the chunks":
                make_symlink(WORKSPACE / "shortcut", Path("other").absolute())

    assert len(read_stack(run(progress=Linker()))) == 2
    (warning,) = caplog.messages
    assert "shortcut" in warning


def test_outdated_files_are_not_deleted_through_a_link(caplog):
    class Linker(Progress):
        def stage(self, name, done=0, total=0):
            if name == "joining the chunks":
                make_symlink(WORKSPACE / "paintings", Path("mine").absolute())

    write_precious(Path("mine/origin"))
    assert run(progress=Linker(), keep_workspace=True).exists()
    assert Path("mine/origin").read_bytes() == b"precious"
    (warning,) = caplog.messages
    assert "paintings is a link" in warning


def test_worker_checks_the_workspace_on_its_own_machine():
    from vidstyle.config.settings import Settings
    from vidstyle.pipeline import scheduler

    job = scheduler.Job.create("clip.mp4", [], "out.mp4", Settings.load(style_weight=0))
    order = scheduler._WorkOrder(scheduler.prepare_job(job), scheduler.uuid4(), os.getcwd())
    make_symlink(WORKSPACE, "other")
    with pytest.raises(UsageError, match="is a link"):
        scheduler._run_task(order, range(2), 1)


@pytest.mark.parametrize(("name", "fresh"), [("thesis", True), ("owner", False)])
def test_foreign_directory_or_link_fails_only_its_own_job_of_a_batch(name, fresh):
    precious = Path("out/a.mp4.vidstyle", name, "a.tex")
    write_precious(precious)
    make_symlink(Path("out/c.mp4"), "../other/notes")
    Path("in").mkdir()
    for stem in "abc":
        shutil.copy("clip.mp4", f"in/{stem}.mp4")
    with pytest.raises(BatchError) as raised:
        stylize_batch("in", [], "out", style_weight=0, fresh=fresh, overwrite=True)
    assert raised.value.outputs == [Path("out/b.mp4")]
    assert precious.exists()


@pytest.mark.slow
@pytest.mark.skipif(sys.platform == "win32", reason="cannot copy a locked file")
def test_workspace_is_recognised_at_every_moment_of_its_creation_and_deletion(monkeypatch):
    """A copy before each operation is what a kill at that moment would leave."""
    expected = read_stack(run(keep_workspace=True))
    kills = []

    def copy_first(operation):
        def call(*arguments, **options):
            if WORKSPACE.exists():
                kills.append(shutil.copytree(WORKSPACE, f"{len(kills)}.mp4.vidstyle"))
            return operation(*arguments, **options)

        return call

    with monkeypatch.context() as patch:
        for name in "unlink", "rmdir", "replace":
            patch.setattr(os, name, copy_first(getattr(os, name)))
        Workspace(WORKSPACE).clear()
        with Workspace(WORKSPACE):
            pass
    assert len(kills) > 12
    for kill in kills:
        assert (read_stack(run(Path(kill).stem)) == expected).all()


def test_job_starts_after_a_kill_just_after_locking_on_a_file_system_without_locks():
    WORKSPACE.mkdir()
    (WORKSPACE / "lock").write_text("12\nlaptop\n")
    assert run().exists()


def test_directory_named_tilde_in_a_batch_is_not_the_home_directory(monkeypatch):
    for variable in "HOME", "USERPROFILE":
        monkeypatch.setenv(variable, str(Path("other").absolute()))
    Path("in/~").mkdir(parents=True)
    shutil.copy("clip.mp4", "in/~")
    assert stylize_batch("in", [], ".", style_weight=0) == [Path("~/clip.mp4")]
    with chdir("in"):
        assert stylize_batch(".", [], "out", style_weight=0) == [Path("out/~/clip.mp4")]


def test_typed_directory_named_tilde_is_not_the_home_directory(monkeypatch):
    for variable in "HOME", "USERPROFILE":
        monkeypatch.setenv(variable, str(Path("other").absolute()))
    Path("~").mkdir()
    shutil.copy("clip.mp4", "~")
    assert cli.main(["./~/clip.mp4", "-o", "./~/out.mp4", "--style-weight", "0"]) == 0
    assert Path("~/out.mp4").exists()


def test_input_of_a_batch_cannot_name_other_outputs_by_a_pattern():
    Path("in").mkdir()
    Image.new("RGB", (32, 32)).save("in/%d.png")
    write_precious(Path("out/0.png"))
    stylize_batch("in", [], "out", style_weight=0, overwrite=True)
    assert sorted(os.listdir("out")) == ["%d.png", "0.png"]
    assert Path("out/0.png").read_bytes() == b"precious"


@pytest.mark.parametrize("name", ["50%discount.jpg", "%04d.png", "50%discount/0.png"])
def test_image_of_a_batch_keeps_a_name_that_looks_like_a_pattern(name):
    Path("in", name).parent.mkdir(parents=True)
    Image.new("RGB", (32, 32), (90, 90, 90)).save(Path("in", name))
    assert len(stylize_batch("in", [], "out", style_weight=0)) == 1
    assert [*Path("out").rglob("*.*")] == [Path("out", name)]
    assert (read_stack(Path("out", name)) == 90).all()
    assert stylize_batch("in", [], "out", style_weight=0) == []


def test_failed_image_with_a_name_like_a_pattern_leaves_no_file():
    write_precious(Path("in/50%discount.jpg"))
    with pytest.raises(BatchError):
        stylize_batch("in", [], "out", style_weight=0)
    assert not read_tree("out")


@pytest.mark.parametrize("name", ["50%discount.mp4", "%d.mkv", "take%02d.MOV"])
def test_video_of_a_batch_is_no_pattern(name):
    Path("in").mkdir()
    for copy in name, name % 1:
        shutil.copy("clip.mp4", Path("in", copy))
    for _ in range(2):  # the second time, one output is there already
        outputs = stylize_batch("in", [], "out", style_weight=0, overwrite=True)
        assert [len(read_stack(output)) for output in outputs] == [2, 2]
        next(output for output in outputs if output.name.startswith(name)).unlink()


@pytest.mark.parametrize(
    ("name", "command"),
    [
        (".out.part.mp4", "{} -o out.mp4"),
        ("disk/.target.part.mp4", "{} -o link.mp4"),
        (".out.part.mp4", "clip.mp4 style.png --mask {} -o out.mp4"),
        (".sheet.part.png", "clip.mp4 {} --preview -o sheet.png"),
        (".clip.preview.part.png", "clip.mp4 {} --preview"),
        ("disk/.frame_000000.part.png", "clip.mp4 {} --export-keyframes disk"),
        ("disk/.frame_000001.part.png", "clip.mp4 {} -o disk"),
        ("disk/.shot1.part.png", "clip.mp4 {} -o disk/shot%d.png"),
    ],
)
def test_input_with_the_name_of_a_temporary_file_is_refused(name, command, capsys):
    """Frames need a temporary file if the workspace is on another disk."""
    Path("disk").mkdir()
    if "link" in command:
        make_symlink(Path("link.mp4"), "disk/target.mp4")
    make_style(Path("style.png"))
    shutil.copy("style.png" if name.endswith(".png") else "clip.mp4", name)
    before = read_tree(".")
    flags = [] if "--export" in command else ["--style-weight", "0"]
    assert cli.main([*command.format(name).split(), *flags, "-y"]) == 2
    assert Path(name).name in capsys.readouterr().err.splitlines()[-1]
    assert read_tree(".") == before


def test_input_with_the_name_of_another_outputs_temporary_file_is_stylized():
    shutil.copy("clip.mp4", ".a.part.mp4")
    assert stylize(".a.part.mp4", [], "b.mp4", style_weight=0).exists()


@pytest.mark.parametrize(
    "flags",
    [
        "-o missing/../out.mp4",
        "-o missing/../other/0000001.png --end 1f",
        "-o missing/../other/0000001.png --preview",
        "-o other/missing/..",
        "--export-keyframes missing/../other",
    ],
)
def test_path_through_a_missing_directory_is_checked_too(flags, capsys):
    write_precious(WORKSPACE / "thesis/a.tex")
    before = read_tree(".")
    command = ["clip.mp4"] if "--export" in flags else COMMAND
    assert cli.main([*command, *flags.split()]) == 2
    assert re.search("--overwrite|not a workspace", capsys.readouterr().err)
    assert read_tree(".") == before


def test_workspace_through_a_missing_directory_is_checked_too():
    run("missing/../out.mp4", workspace="absent/../disk", keep_workspace=True)
    assert len(read_stack(Path("out.mp4"))) == 2
    (workspace,) = Path("disk").iterdir()
    shutil.rmtree(workspace)
    write_precious(workspace / "thesis/a.tex")
    with pytest.raises(UsageError, match="not a workspace"):
        run(workspace="gone/../disk", overwrite=True)
    assert (workspace / "thesis/a.tex").exists()


@pytest.mark.usefixtures("kept_job")
def test_deeply_nested_manifest_counts_as_damaged():
    (WORKSPACE / "job.json").write_text(100_000 * "[")
    with pytest.raises(WorkspaceError, match="damaged"):
        run(overwrite=True)


def test_frames_that_would_get_one_name_are_refused():
    Path("in").mkdir()
    for name in "a.png", "a.ppm":
        Image.new("RGB", (32, 32)).save(f"in/{name}")
    with pytest.raises(UsageError, match=r"a\.png"):
        stylize("in", [], "out", style_weight=0)
    assert len([*stylize("in", [], "out/%d.png", style_weight=0).parent.glob("*.png")]) == 2
