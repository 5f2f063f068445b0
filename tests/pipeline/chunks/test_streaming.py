"""Tests of jobs on many cores, whose chunks are encoded from memory while they are stylized."""

import threading

import pytest

from tests.clips import make_clip
from tests.pipeline.helpers import Interrupted, Recorder, fast_keywords, read_files, shorten_chunks
from vidstyle import concurrency, stylize
from vidstyle.media.decoding.source import open_source
from vidstyle.media.decoding.video_decoder import VideoDecoder
from vidstyle.media.encoding import video_encoder as video
from vidstyle.pipeline import segments
from vidstyle.pipeline.chunks import encoder
from vidstyle.pipeline.workspace.frame_store import FrameStore
from vidstyle.progress import Progress
from vidstyle.shots import cuts, illumination

CHUNK = 8
LENGTH = 3 * CHUNK + 3
NO_STYLE = fast_keywords(style_weight=0)


@pytest.fixture(autouse=True)
def short_chunks(monkeypatch):
    shorten_chunks(monkeypatch, CHUNK)


@pytest.fixture(scope="module")
def clip(tmp_path_factory):
    return make_clip(tmp_path_factory.mktemp("clip") / "in.mp4", LENGTH)


@pytest.fixture(scope="module")
def expected(clip):
    """The bytes of the video from an undisturbed job."""
    with pytest.MonkeyPatch.context() as patch:
        shorten_chunks(patch, CHUNK)
        return stylize(clip, [], clip.with_name("expected.mp4"), **NO_STYLE).read_bytes()


@pytest.fixture
def use_cores(monkeypatch):
    def use(count):
        for module in "concurrency", "pipeline.chunks.store", "pipeline.chunks.encoder":
            monkeypatch.setattr(f"vidstyle.{module}.count_cores", lambda: count)

    return use


def spy(monkeypatch, owner, name, hook):
    """Calls `hook` with the arguments of each call of a function, before the function."""
    function = getattr(owner, name)
    monkeypatch.setattr(owner, name, lambda *values: (hook(*values), function(*values))[1])


def read_output(path):
    return read_files(path) if path.is_dir() else path.read_bytes()


@pytest.mark.parametrize(("name", "strength"), [("out.mp4", 0.5), ("out.gif", 1), ("out", 1)])
def test_output_does_not_depend_on_the_cores(name, strength, clip, use_cores, tmp_path):
    options = {"overwrite": True, "fps": 40, "strength": strength, **NO_STYLE}
    expected = read_output(stylize(clip, [], tmp_path / name, **options))
    for cores in 6, 16:
        use_cores(cores)
        assert read_output(stylize(clip, [], tmp_path / name, **options)) == expected


@pytest.mark.parametrize(("cores", "read_count"), [(2, LENGTH - 4), (16, 0)])
def test_saved_frames_are_read_only_on_few_cores(
    cores, read_count, clip, use_cores, tmp_path, monkeypatch
):
    """With few cores, only the last frame of each chunk comes from memory."""
    use_cores(cores)
    reads = []
    spy(monkeypatch, FrameStore, "read_frame", lambda _, index: reads.append(index))
    stylize(clip, [], tmp_path / "out.mp4", **NO_STYLE)
    assert len(reads) == read_count


@pytest.mark.parametrize("strength", [1, 0.5])
def test_stalled_encoder_spills_to_disk_and_the_next_chunk_passes_it(
    strength, clip, expected, use_cores, tmp_path, monkeypatch
):
    options = NO_STYLE | {"strength": strength}
    use_cores(16)
    has_passed, reads = threading.Event(), set()

    def stall_first(files, *arguments, write=encoder.write_chunk):
        if files[0].name.startswith("0000000"):
            assert has_passed.wait(20)
        write(files, *arguments)
        has_passed.set()

    monkeypatch.setattr(encoder, "_MAX_HELD_FRAMES", 1)
    monkeypatch.setattr(encoder, "write_chunk", stall_first)
    spy(monkeypatch, FrameStore, "read_frame", lambda _, index: reads.add(index))
    assert stylize(clip, [], tmp_path / "out.mp4", **options).read_bytes() == expected
    assert reads.intersection(range(CHUNK)) == set(range(2, CHUNK))


@pytest.mark.parametrize("is_damaged", [False, True])
def test_job_that_is_interrupted_inside_a_chunk_leaves_no_thread_and_resumes(
    is_damaged, clip, expected, use_cores, tmp_path, monkeypatch, caplog
):
    use_cores(16)
    monkeypatch.setattr("vidstyle.pipeline.saving._MAX_PENDING_FRAMES", 0)
    before = set(threading.enumerate())
    with pytest.raises(Interrupted) as raised:
        stylize(clip, [], tmp_path / "out.mp4", progress=Recorder(CHUNK + 4), **NO_STYLE)
    assert raised.tb  # the traceback is alive, and with it the frames of the generators
    assert set(threading.enumerate()) <= before
    assert not caplog.messages
    if is_damaged:
        FrameStore(tmp_path / "out.mp4.vidstyle").frame_file(CHUNK + 1).write_bytes(b"damaged")
    assert stylize(clip, [], tmp_path / "out.mp4", **NO_STYLE).read_bytes() == expected
    assert len(caplog.messages) == is_damaged


def test_job_has_two_pools_whatever_its_shots(clip, use_cores, tmp_path, monkeypatch):
    use_cores(16)
    pools = []
    spy(monkeypatch, concurrency, "ThreadPoolExecutor", lambda *arguments: pools.append(arguments))
    stylize(clip, [], tmp_path / "out.mp4", cuts=["5f", "9f"], strength=0.5, **NO_STYLE)
    assert len(pools) == 2


def test_error_of_a_streaming_encoder_ends_the_job(clip, use_cores, tmp_path, monkeypatch):
    use_cores(16)
    monkeypatch.setattr(encoder, "write_chunk", lambda *_: 1 / 0)
    with pytest.raises(ZeroDivisionError):
        stylize(clip, [], tmp_path / "out.mp4", **NO_STYLE)


def test_receiver_of_progress_cannot_change_the_output(clip, expected, use_cores, tmp_path):
    class Scribbler(Progress):
        def frame(self, index, image):
            image[:] = 0

    use_cores(16)
    output = stylize(clip, [], tmp_path / "out.mp4", progress=Scribbler(), **NO_STYLE)
    assert output.read_bytes() == expected


def test_no_image_is_prepared_for_the_progress_bar(clip, tmp_path, monkeypatch):
    monkeypatch.delattr(segments, "resize")
    stylize(clip, [], tmp_path / "out.mp4", progress=True, **NO_STYLE)


def test_calling_thread_neither_converts_nor_measures_frames(
    clip, use_cores, tmp_path, monkeypatch
):
    use_cores(16)
    calls = []

    def record(*_):
        calls.append(threading.current_thread() is threading.main_thread())

    class Counter(Progress):
        def stage(self, name, done=0, total=0):
            if name == "scanning frame 0":
                calls.clear()  # opening the input decodes its first frame

    spy(monkeypatch, VideoDecoder, "_to_image", record)
    spy(monkeypatch, cuts, "measure_lines", record)
    spy(monkeypatch, illumination, "_make_thumbnail", record)
    spy(monkeypatch, illumination, "_measure_step", record)
    spy(monkeypatch, video, "from_rgb", record)
    stylize(clip, [], tmp_path / "out.mp4", progress=Counter(), **NO_STYLE)
    assert len(calls) > 5 * LENGTH
    assert sum(calls) <= 2  # the first frame, each time that the input is opened


@pytest.mark.parametrize("cores", [1, 16])
def test_decoding_runs_a_bounded_distance_ahead(cores, clip, use_cores, monkeypatch):
    use_cores(cores)
    source, threads = open_source(clip), []
    spy(monkeypatch, VideoDecoder, "_to_image", lambda *_: threads.append(threading.get_ident()))
    frames = source.frames_ahead(2)
    assert next(frames).index == 2
    frames.close()
    assert threading.get_ident() not in threads
    assert len(threads) <= (2 if cores == 1 else 12)
