"""What a stream says only in its first packet holds for all frames, and after every seek."""

import av
import numpy as np
import pytest

from tests.clips import make_clip, moving, quadrants
from tests.media.helpers import convert, mean_abs_error, read
from vidstyle.errors import MediaError


def rewrite(source, target, edit):
    """Copies a video. `edit` gets the stream and its packets, and returns the packets to write."""
    with av.open(str(source)) as old, av.open(str(target), "w") as new:
        stream = new.add_stream_from_template(old.streams.video[0])
        for packet in edit(old.streams.video[0], [x for x in old.demux(video=0) if x.size]):
            packet.stream = stream
            new.mux(packet)
    return target


@pytest.mark.parametrize("start", ["0f", "3f", "50f"])
def test_rotation_in_the_first_packet_turns_every_frame(tmp_path, start):
    def rotate_first(stream, packets):
        options = "h264_metadata=display_orientation=insert:rotate=90"
        return [
            *av.bitstream.BitStreamFilterContext(options, stream).filter(packets[0]),
            *packets[1:],
        ]

    plain = make_clip(tmp_path / "a.mp4", [quadrants()] * 54, options={"g": "6", "bf": "0"})
    frames = read(rewrite(plain, tmp_path / "b.mp4", rotate_first), start=start)
    assert max(mean_abs_error(frame.rgb, np.rot90(quadrants())) for frame in frames) < 4


def test_range_is_decoded_with_the_workarounds_for_the_encoder_that_the_first_packet_names(
    tmp_path,
):
    """Decoders imitate a fault of x264 before build 151 in 4:4:4, so the name changes pixels."""
    noise = np.random.default_rng(0).integers(0, 16, (54, 48, 64, 3), np.uint8)
    images = [moving(index) + grain for index, grain in enumerate(noise)]
    options = {"g": "6", "preset": "medium", "crf": "18"}
    path = make_clip(tmp_path / "a.mp4", images, pix_fmt="yuv444p", options=options)
    healthy = read(path)[48]
    start = path.read_bytes().index(b"x264 - core ") + len("x264 - core ")
    with path.open("r+b") as file:
        file.seek(start)
        file.write(b"142")
    whole, (part,) = read(path)[48], read(path, start="48f", end="49f")
    assert not np.array_equal(whole.rgb, healthy.rgb)
    np.testing.assert_array_equal(part.rgb, whole.rgb)


@pytest.mark.parametrize("codec", ["libsvtav1", "libvpx-vp9", "libx265", "ffv1"])
def test_range_equals_those_frames_of_the_whole_video(tmp_path, codec):
    source = make_clip(tmp_path / "in.mkv", 40, size=(64, 64))
    path = convert(source, tmp_path / "a.mkv", {"codec": codec})
    np.testing.assert_array_equal(read(path, start="38f")[0].rgb, read(path)[38].rgb)


def test_bare_stream_is_refused_with_the_command_that_wraps_it(tmp_path):
    path = rewrite(make_clip(tmp_path / "a.mp4"), tmp_path / "a.h264", lambda _, packets: packets)
    with pytest.raises(MediaError, match=r"bare video stream.*ffmpeg -r 25 -i INPUT"):
        read(path)
