"""ComfyUI nodes: Stylize Video and Stylize Images."""

import shutil
from pathlib import Path
from typing import Any

import av
import folder_paths
import torch
from comfy import model_management, utils
from comfy_api.latest import ComfyExtension, InputImpl, io
from PIL import Image

from vidstyle.device import available_devices
from vidstyle.errors import MediaError
from vidstyle.ops.convert import to_array

from .stylization import INPUT_LABELS, ProgressCallback, stylize, stylize_images

PRESETS = ["balanced", "draft", "fine", "bold", "broad-strokes", "small-strokes"]
SEARCH_ALIASES = ["style transfer", "stylize", "painting", "artistic style", "vidstyle"]

_PREVIEW_SIDE_PX = 512


def common_inputs() -> list[Any]:
    """Returns the inputs of both nodes. Their IDs are keyword arguments of `stylize`."""
    return [
        io.Image.Input(
            "style", "style", tooltip="The style image. The images of a batch are blended."
        ),
        io.Image.Input(
            "second_style",
            "second style",
            optional=True,
            tooltip="Blended with the first style, or applied where the mask is black.",
        ),
        io.Mask.Input(
            "mask",
            INPUT_LABELS["--mask"],
            optional=True,
            tooltip="White regions are stylized. Black ones are kept, or get the second style.",
        ),
        io.Combo.Input(
            "preset",
            PRESETS,
            "preset",
            tooltip="draft for previews, fine for final output. The last three vary the strokes.",
        ),
        io.Float.Input(
            "weight",
            INPUT_LABELS["--style-weight"],
            default=1,
            min=0.1,
            max=10,
            step=0.1,
            tooltip="Higher values give a stronger style and preserve less content.",
        ),
        io.Float.Input(
            "scale",
            INPUT_LABELS["--style-scale"],
            default=1,
            min=0.25,
            max=4,
            step=0.05,
            tooltip="Higher values give larger strokes.",
        ),
        io.Float.Input(
            "strength",
            INPUT_LABELS["--strength"],
            default=1,
            min=0.05,
            max=1,
            step=0.05,
            tooltip="Opacity of the stylized image over the input.",
        ),
        io.Float.Input(
            "preserve_color",
            INPUT_LABELS["--preserve-color"],
            default=0,
            min=0,
            max=1,
            step=0.05,
            tooltip="How much of the input's colours to keep. 1 transfers luminance only.",
        ),
        io.Int.Input(
            "size",
            INPUT_LABELS["--size"],
            default=0,
            min=0,
            max=8192,
            step=2,
            tooltip="Longest side in pixels. Smaller is faster. 0 keeps the input size.",
        ),
    ]


def device_input() -> Any:
    """Returns the device input. It is optional, so that older workflows stay valid."""
    return io.Combo.Input(
        "device",
        ["auto", *available_devices()],
        INPUT_LABELS["--device"],
        optional=True,
        tooltip="auto uses a GPU if there is one. Choose cpu if it runs out of memory.",
    )


def later_inputs() -> list[Any]:
    """Returns the inputs of later releases. They come last, so that older workflows stay valid."""
    return [
        io.String.Input(
            "select",
            INPUT_LABELS["--select"],
            optional=True,
            default="",
            tooltip="Objects to stylize, instead of a mask: person, or dog, cat (classes of COCO).",
        ),
        io.Boolean.Input(
            "invert",
            INPUT_LABELS["--mask-invert"],
            optional=True,
            default=False,
            tooltip="Stylize everything except the mask or the selected objects.",
        ),
        io.Float.Input(
            "preserve_brightness",
            INPUT_LABELS["--preserve-brightness"],
            optional=True,
            default=0,
            min=0,
            max=1,
            step=0.05,
            tooltip="How much of the input's brightness to keep. With 1, a night stays dark.",
        ),
        io.Float.Input(
            "preserve_skin",
            INPUT_LABELS["--preserve-skin"],
            optional=True,
            default=1,
            min=0,
            max=1,
            step=0.05,
            tooltip="How much of their own colours skin and hair keep. 0 gives the style's.",
        ),
        io.Int.Input(
            "render_size",
            INPUT_LABELS["--render-size"],
            optional=True,
            default=0,
            min=0,
            max=8192,
            step=2,
            tooltip="A larger video is stylized at this longest side, and then enlarged. "
            "0 uses the preset's: 960 for draft, 4096 for fine, and otherwise 1920.",
        ),
        io.Boolean.Input(
            "motifs",
            INPUT_LABELS["--motifs"],
            optional=True,
            default=False,
            tooltip="Take more steps, which complete the style's tiles, facets or dots. "
            "Slower, and clearest at a style weight of 5.",
        ),
        io.Float.Input(
            "preserve_faces",
            INPUT_LABELS["--preserve-faces"],
            optional=True,
            default=1,
            min=0,
            max=1,
            step=0.05,
            tooltip="How much faces and skin are spared the style's strokes. 0 paints them fully.",
        ),
    ]


def start_node() -> ProgressCallback:
    """Frees GPU memory, and returns a callback that shows progress and a preview on the node.

    When the user cancels, ComfyUI's progress bar raises an exception, which ends the job.
    """
    bar = utils.ProgressBar(100)

    def on_progress(fraction: float, image: torch.Tensor | None) -> None:
        preview = None
        if image is not None:
            preview = ("JPEG", Image.fromarray(to_array(image)), _PREVIEW_SIDE_PX)
        bar.update_absolute(100 * fraction, preview=preview)

    model_management.unload_all_models()
    return on_progress


def temp_directory() -> Path:
    """Creates and returns the directory for intermediate files. ComfyUI clears it at startup."""
    directory = Path(folder_paths.get_temp_directory()) / "vidstyle"
    directory.mkdir(parents=True, exist_ok=True)
    return directory


def to_video_file(video: Any) -> Path:
    """Returns the file of a VIDEO, encoding a new one if it is in memory, trimmed or cropped."""
    if isinstance(video, InputImpl.VideoFromFile):
        source = video.get_stream_source()
        if isinstance(source, str):
            original = InputImpl.VideoFromFile(source)
            same_duration = original.get_duration() == video.get_duration()
            if same_duration and original.get_dimensions() == video.get_dimensions():
                return Path(source)
    path = temp_directory() / "video.mp4"
    video.save_to(str(path))
    return path


class StylizeVideo(io.ComfyNode):
    """VIDEO to VIDEO. Frames stay on disk, since a minute of 1080p takes 36 GB as an IMAGE."""

    @classmethod
    def define_schema(cls) -> io.Schema:
        """Returns the node's name, inputs and outputs."""
        video = io.Video.Input("video", "video", tooltip="Its audio is kept.")
        return io.Schema(
            node_id="VidstyleStylizeVideo",
            display_name="Stylize Video",
            category="vidstyle",
            inputs=[video, *common_inputs(), device_input(), *later_inputs()],
            outputs=[io.Video.Output(display_name="stylized")],
            description="Transfers the style of an image to a video. The result is temporally "
            "consistent and keeps the audio.",
            search_aliases=SEARCH_ALIASES,
        )

    @classmethod
    def execute(cls, video: Any, **inputs: Any) -> io.NodeOutput:
        """Stylizes the video."""
        try:
            source = to_video_file(video)
        except (av.FFmpegError, ValueError) as error:  # ComfyUI reads the file before vidstyle
            raise MediaError(
                f"video: cannot read or convert the input: {error}; if it plays, export it again"
            ) from None
        output = stylize(source, "stylized.mp4", temp_directory(), start_node(), **inputs)
        return io.NodeOutput(InputImpl.VideoFromFile(str(output)))


class StylizeImages(io.ComfyNode):
    """IMAGE to IMAGE."""

    @classmethod
    def define_schema(cls) -> io.Schema:
        """Returns the node's name, inputs and outputs."""
        images = io.Image.Input("images", "images", tooltip="One image or a batch.")
        as_video = io.Boolean.Input(
            "as_video",
            "treat batch as",
            default=False,
            label_on="video frames",
            label_off="separate images",
            tooltip="Video frames are stylized with temporal consistency.",
        )
        fps = io.Float.Input(
            "fps",
            "frame rate",
            optional=True,
            default=24,
            min=1,
            max=240,
            tooltip="Of video frames. Sets the pace at which the colours adapt to new content.",
        )
        return io.Schema(
            node_id="VidstyleStylizeImages",
            display_name="Stylize Images",
            category="vidstyle",
            inputs=[images, *common_inputs(), as_video, device_input(), fps, *later_inputs()],
            outputs=[io.Image.Output(display_name="stylized")],
            description="Transfers the style of an image to a batch of images, either "
            "independently or as temporally consistent video frames.",
            search_aliases=SEARCH_ALIASES,
        )

    @classmethod
    def execute(cls, images: Any, **inputs: Any) -> io.NodeOutput:
        """Stylizes the images."""
        return io.NodeOutput(stylize_images(images, start_node(), **inputs))


class Vidstyle(ComfyExtension):
    """The node pack."""

    async def get_node_list(self) -> list[type[io.ComfyNode]]:
        """Returns the nodes to register."""
        return [StylizeVideo, StylizeImages]


async def comfy_entrypoint() -> ComfyExtension:
    """Copies the example workflows' samples to `input`, and returns the extension."""
    samples = Path(__file__).parent / "samples"
    inputs = Path(folder_paths.get_input_directory())
    # Not into a subdirectory: ComfyUI's loaders would mark the files as missing.
    shutil.copytree(samples, inputs, dirs_exist_ok=True)
    return Vidstyle()
