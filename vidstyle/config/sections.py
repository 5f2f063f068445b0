"""The schema of the settings, with one section per stage.

This is the only place where defaults and ranges are defined. The command-line flags, the format of
presets (`configs/*.toml`), `docs/options.md` and a shot's fingerprint are derived from the schema.
"""

import typing
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Annotated, Literal

from pydantic import AfterValidator, Field, InstanceOf, PlainValidator

from vidstyle.config.fields import FlagInfo, Section, setting, to_flag
from vidstyle.config.values import (
    FLOW_ESTIMATORS,
    INITS,
    MODELS,
    NO_STYLE,
    Amount,
    Cut,
    Layers,
    NewPath,
    PathText,
    Pixel,
    ShotEntry,
    Timestamp,
    Weight,
    check_flow,
    check_model,
    check_schedule,
    schedule_entries,
)
from vidstyle.limits import MAX_SIZE_PX, MAX_STEPS

ALL_PIXELS_INTERVAL_FRAMES = 12
"""Distance between keyframes when all pixels are optimised. The keyframes have little weight then,
and renew zoomed or outdated strokes twice as often as by default."""
_MOTION = "video input", "full run"
"""The needs of a setting that acts from one frame to the next."""
_encoder_setting = partial(setting, affects="encoding", needs=("video output", "full run", "files"))
"""Defines a setting of the video encoder."""


class StyleSettings(Section):
    """The style images and the style loss."""

    style_weight: Weight = setting(
        1.0, "strength of the style, typically 0 (the input) to 10 (abstract)"
    )
    style_loss: Literal["nearest", "gram", "gatys", "histogram"] = setting(
        "nearest",
        "style loss: nearest (matches each feature with its nearest neighbour in the style image), "
        "gram (Gram matrices), gatys (Gram matrices that favour the shallow layers), or "
        "histogram (feature histograms)",
        is_stable=False,
    )
    style_layers: Layers = setting(
        ("relu1_1", "relu2_1", "relu3_1", "relu4_1", "relu5_1"),
        "VGG layers of the style loss: shallow layers capture colour and fine texture, deep layers "
        "capture large structures. With the default layers, the larger scales stop at relu4_1",
        is_stable=False,
    )
    style_scale: float = setting(
        1.0, "stroke size, as a factor from 0.25 to 4: 2 doubles the size", ge=0.25, le=4
    )
    motifs: bool = setting(
        False,
        "take many more steps, which complete the style's shapes, such as tiles, facets or dots; "
        "clearest with the style weight of --preset motifs. About three times as slow",
        needs=("image pyramid",),
    )
    style_blend: tuple[Weight, ...] | None = setting(
        None, "weights for blending several styles, one per STYLE (default: equal)"
    )
    style_schedule: Annotated[str, AfterValidator(check_schedule)] | None = setting(
        None,
        "styles that change over time, instead of STYLE: '0s: none, 2s: a.jpg, 5s: b.jpg', where "
        "none is the footage as filmed, and times refer to the output",
        needs=("files",),
    )
    style_fade: float = setting(
        1.0,
        "duration of the fade that begins at each time of --style-schedule, in seconds",
        ge=0,
        needs=("video input", "style schedule", "files"),
    )
    keyframes: tuple[PathText, ...] = setting(
        (),
        "a frame from --export-keyframes that you have painted over, or a directory of such "
        "frames; the edits are propagated through the video",
        needs=("files",),
        has_single_values=True,
        metavar="PATH",
    )
    recolor_style: bool = setting(
        False, "transfer the input's colours to the style image before stylization"
    )

    @property
    def scheduled_paths(self) -> list[Path]:
        """The style images that `style_schedule` names."""
        return [Path(name) for _, name in schedule_entries(self.style_schedule) if name != NO_STYLE]

    @property
    def is_filmed(self) -> bool:
        """Whether all frames stay as filmed, since `style_schedule` has nothing but `none`."""
        return self.style_schedule is not None and not self.scheduled_paths


class ContentSettings(Section):
    """The content loss."""

    content_weight: Weight = setting(
        1.0, "likeness to the input, typically 0 to 2: below 1, faces dissolve"
    )
    preserve_faces: Amount = setting(
        1.0,
        "how much faces and skin are spared the style's strokes, from 0 to 1: 0.6 adds visible "
        "strokes, and with 0 a small face can lose its features",
        needs=("saliency",),
        has_bare_flag=True,
    )
    content_layers: Layers = setting(
        ("relu2_1", "relu3_1", "relu4_2"),
        "VGG layers of the content loss; the papers' names, such as conv4_2, work too",
        is_stable=False,
    )


class MethodSettings(Section):
    """Additions to the published methods. The presets `gatys` and `ruder` turn all of them off."""

    color_transfer: bool = setting(
        True, "give the content image the style's colours and contrast before optimisation"
    )
    saliency: bool = setting(
        True,
        "raise the content weight on faces and salient objects, and keep captions legible",
        is_stable=False,
    )
    patches: bool = setting(
        True,
        "replace patches of the image by similar patches of the style image, rotated to follow the "
        "contours",
        is_stable=False,
    )
    contours: bool = setting(
        True,
        "smooth skin, hair and the optimiser's fine strokes along the contours of the input",
        is_stable=False,
    )
    outlines: bool = setting(
        True,
        "outline objects in the style's ink, except on skin and in shots with paintings",
        is_stable=False,
    )
    coarse_to_fine: bool = setting(
        True, "optimise on an image pyramid, for larger strokes", is_stable=False
    )
    refine: bool = setting(
        True,
        "optimise with deep layers only up to --working-size, then upsample and refine with the "
        "shallow layers; with --no-refine, the deep layers run at the render size",
        is_stable=False,
    )
    keep_bars: bool = setting(True, "keep letterbox and pillarbox bars black")
    follow_light: bool = setting(
        True,
        "show fades, black frames, lamps and flashes in the result, for which each shot is read "
        "whole before it is stylized",
        needs=("video input",),
    )
    crop_style: bool = setting(
        True,
        "crop a plain border off a style image, such as a white margin or the rest of a screenshot",
    )


class MaskSettings(Section):
    """Masks that assign styles to regions."""

    mask: tuple[PathText, ...] = setting(
        (),
        "mask image, video or directory that is white where a style applies; give one mask per "
        "STYLE, or one fewer to let the last style fill the rest",
        metavar="PATH",
        is_look=False,
    )
    select: tuple[Annotated[Pixel | str, PlainValidator(Pixel.parse)], ...] = setting(
        (),
        "stylize only the objects of a class, such as dog, or the one at pixel X,Y of the "
        "first frame. --mask-invert stylizes the rest. Repeatable",
        has_single_values=True,
        metavar="NAME|X,Y",
        is_look=False,
    )
    mask_invert: bool = setting(
        False,
        "apply the style where the mask is black instead of white, or everywhere except on the "
        "object of --select",
        needs=("mask",),
    )
    mask_feather: float = setting(
        0.0,
        "width of the feathered edge of a mask, in output pixels; a narrower region fades away",
        ge=0,
        le=1000,
        needs=("mask",),
    )
    mask_blend: Literal["alpha", "poisson"] = setting(
        "alpha",
        "how the stylized region is composited over the input: alpha, or poisson (matches the "
        "input's lighting and colours along the mask's outline; not between two styles)",
        affects="finishing",
        needs=("mask", "visible input"),
    )
    mask_track: bool = setting(
        False,
        "track the objects that --mask marks in the first frame of each shot; rough masks are "
        "sufficient",
        needs=("files",),
    )

    @property
    def mask_count(self) -> int:
        """The number of masks. All values of `select` together count as one mask."""
        return len(self.mask) + bool(self.select)

    @property
    def selected_points(self) -> list[Pixel]:
        """The values of `select` that are pixels."""
        return [value for value in self.select if isinstance(value, Pixel)]

    @property
    def selected_names(self) -> list[str]:
        """The values of `select` that are class names."""
        return [value for value in self.select if isinstance(value, str)]

    @property
    def tracks_objects(self) -> bool:
        """Whether the masks come from tracking objects with the segmentation model SAM 2."""
        return self.mask_track or bool(self.select)


class TemporalSettings(Section):
    """Temporal consistency within a shot."""

    temporal_weight: Weight = setting(
        1.0,
        "weight of the temporal loss, and of the previous frame relative to the keyframes: 0 "
        "stylizes every frame independently; above 0, higher values flicker only slightly less",
        needs=_MOTION,
    )
    keyframe_interval: int = setting(
        24,
        "number of frames from one keyframe to the next; keyframes are stylized ahead as "
        "long-term references. The interval before a painted keyframe or the end of a loop can be "
        "longer. Outside such intervals, 1 optimises the resting pixels of a changed frame too, "
        f"with a keyframe every {ALL_PIXELS_INTERVAL_FRAMES} frames against drift, or with none "
        "under --no-refine and --preset ruder",
        ge=1,
        le=100,
        needs=_MOTION,
    )
    long_term_frames: tuple[Annotated[int, Field(ge=1, le=100)], ...] = setting(
        (),
        "distances of the earlier frames that the temporal loss compares with, such as 1 10 20 40, "
        "so that strokes return after an occlusion. The previous frame always counts. Needs "
        "--preset ruder, or --keyframe-interval 1 with --no-refine",
        is_stable=False,
        needs=(*_MOTION, "published method", "temporal loss"),
    )
    loop: bool = setting(
        False,
        "blend the last frames into the first, for a video that loops",
        needs=(*_MOTION, "files"),
    )


class FlowSettings(Section):
    """Optical flow between the input frames."""

    flow: Annotated[PathText, AfterValidator(check_flow)] = setting(
        "farneback",
        "optical flow estimator: farneback (with refinement), raft (not stable: it has never run "
        "with its weights), none, or a directory of .flo files (backward_2_1.flo, "
        "forward_1_2.flo, …; 1 is the first stylized frame)",
        needs=_MOTION,
        is_look=False,
    )

    @property
    def flow_files(self) -> list[Path]:
        """The precomputed .flo files if `flow` is a directory, or else an empty list."""
        if self.flow in FLOW_ESTIMATORS:
            return []
        return sorted(Path(self.flow).glob("[!.]*.flo"))

    def count_flow_frames(self) -> int:
        """Returns the number of frames that the .flo files cover, or 1 without such files."""
        # A frame can have a flow into several earlier frames.
        names = {file.name.rpartition("_")[0] for file in self.flow_files}
        return 1 + sum(name.startswith("backward") for name in names)


class OptimizeSettings(Section):
    """The optimiser, its initialisation and regularisation."""

    optimizer: Literal["lbfgs", "adam"] = setting(
        "lbfgs", "optimisation algorithm: lbfgs or adam", is_stable=False
    )
    iterations: int = setting(
        10,
        "optimiser steps for an image or a shot's first frame: the scales that draw the style's "
        "shapes get about twice as many, and the largest fewer. 6 is a draft, and 24 is finer",
        ge=1,
        le=MAX_STEPS,
        is_stable=False,
    )
    keyframe_iterations: int = setting(
        3,
        "optimiser steps on the new regions of a video's later keyframes, which each scale "
        "multiplies by up to 3.5. With --keyframe-interval 1, the steps of every later frame",
        ge=1,
        le=MAX_STEPS,
        is_stable=False,
        needs=_MOTION,
    )
    frame_iterations: int = setting(
        2,
        "optimiser steps per frame on all that is new or has moved. With painted keyframes, and "
        "just before the end of a loop, only new pixels get them. The temporal loss needs at least "
        "2, and many wash out moving subjects. Not used with --keyframe-interval 1",
        ge=0,
        le=MAX_STEPS,
        is_stable=False,
        needs=_MOTION,
    )
    working_size: int = setting(
        384,
        "longer side in pixels of the working resolution, at which the style's shapes are drawn: "
        "smaller is faster, but protects faces less",
        ge=32,
        le=4096,
        is_stable=False,
    )
    render_size: int = setting(
        1920,
        "largest longer side in pixels at which a video is stylized; the strokes are then enlarged "
        "to the output's size. Does not apply to photos or a style weight of 0, nor to --keyframes "
        "unless you give this setting",
        ge=16,
        needs=_MOTION,
        is_look=False,
    )
    network_width: Literal["full", "auto", "pruned"] = setting(
        "auto",
        "VGG channels to use: full, pruned (a quarter of the channels: several times faster, with "
        "strokes instead of the style's shapes), or auto (half of the channels on all but small "
        "scales, and a quarter for the fine strokes of later keyframes). The steps of "
        "--frame-iterations always use a quarter",
        is_stable=False,
    )
    bfloat16: bool = setting(
        True,
        "run VGG and DINOv2 in bfloat16, which is faster, if the CPU supports AVX-512 BF16. Single "
        "strokes then differ from the float32 result; other CPUs use float32, and so do GPUs, "
        "except for TF32 in the convolutions of recent NVIDIA cards",
        is_stable=False,
    )
    init: PathText = setting(
        "content",
        "starting point of the optimisation for an image or a shot's first frame: content, noise, "
        "style, or the path of an image. The default preset keeps only that image's large shapes; "
        "--preset gatys starts from all its pixels",
    )
    tv_weight: Weight = setting(
        1.0,
        "weight of the total variation loss, which smooths: typical values of 0 to 3 differ "
        "little, and 100 blurs",
        is_stable=False,
    )

    @property
    def init_image(self) -> Path | None:
        """The image that initialises the optimisation, if `init` is a path."""
        return None if self.init in INITS else Path(self.init)


class ColorSettings(Section):
    """The colours and the brightness that the result keeps of the input."""

    preserve_color: Amount = setting(
        0.0,
        "how much of the input's colours to keep, from 0 to 1; 1, or the flag without a number, "
        "takes only the luminance from the stylized frame",
        affects="finishing",
        has_bare_flag=True,
    )
    preserve_brightness: Amount = setting(
        0.0,
        "how much of the input's brightness to keep, from 0 to 1; with 1, or the flag without a "
        "number, nights and title cards stay dark",
        affects="finishing",
        has_bare_flag=True,
    )
    preserve_skin: Amount = setting(
        1.0,
        "how much of their own colours skin and hair keep, from 0 to 1; with 0, people take the "
        "style's colours, and a bright style makes dark skin lighter",
        needs=("colour transfer",),
        has_bare_flag=True,
    )
    strength: Amount = setting(
        1.0, "opacity of the stylized frame over the input, from 0 to 1", affects="finishing"
    )


class EncodeSettings(Section):
    """Encoding of the output."""

    codec: str | None = _encoder_setting(
        None,
        "video encoder, such as libx264, libx265, libsvtav1, libvpx-vp9, prores_ks, dnxhd or ffv1 "
        "(default: depends on the output's extension)",
    )
    codec_profile: str | None = _encoder_setting(
        None,
        "profile of the video encoder, such as hq or 4444 for ProRes, dnxhr_hqx for dnxhd, or "
        "main10",
    )
    crf: float | None = _encoder_setting(
        None,
        "constant rate factor of the video encoder, typically 12 to 30 for H.264; lower means "
        "higher quality (default: depends on the codec)",
        ge=0,
    )
    pix_fmt: str | None = _encoder_setting(
        None,
        "pixel format of the output video, such as yuv420p or yuv444p10le (default: depends on the "
        "codec)",
    )


class SourceSettings(Section):
    """The size, range, cuts and rate of the frames that are read."""

    size: int | None = setting(
        None,
        "longer side of the output in pixels (default: the input's size)",
        ge=16,
        le=MAX_SIZE_PX,
        is_look=False,
    )
    start: Timestamp | None = setting(
        None,
        "start time: seconds, [HH:]MM:SS.mmm, or a frame (the first is 0f)",
        needs=("video input", "files"),
    )
    end: Timestamp | None = setting(
        None,
        "end time (exclusive): seconds, [HH:]MM:SS.mmm, or a frame, such as 96f",
        needs=("video input", "files"),
    )
    cuts: tuple[Cut, ...] = setting(
        (),
        "scene cuts to add to the detected cuts: the first frame of each new shot, in the formats "
        "of --start; none turns cut detection off",
        needs=_MOTION,
        is_look=False,
    )
    fps: float | None = setting(
        None,
        "frame rate of the output (default: the input's frame rate)",
        ge=0.001,
        le=1000,
        needs=("video", "files"),
    )


class RunSettings(Section):
    """The model, the device, the seed and the temporary files."""

    model: Annotated[PathText, AfterValidator(check_model)] = setting(
        "vgg16",
        "pretrained network: vgg16 or vgg19, with torchvision's weights from Hugging Face, or a "
        "file with the weights of either; prefer-vgg19 falls back to vgg16 if the hub does not "
        "offer vgg19",
    )
    device: str = setting(
        "auto", "compute device: auto, cpu, cuda, cuda:1, or mps", affects="nothing", is_look=False
    )
    seed: int = setting(
        0,
        "random seed: another seed gives other strokes. Needs --patches or --init noise",
        ge=0,
        lt=2**63,
    )
    workspace: NewPath | None = setting(
        None,
        "directory, for example on another disk, that holds the job's temporary files until the "
        "output is written (default: the output's directory)",
        affects="nothing",
        needs=("full run", "files"),
        metavar="DIR",
    )

    @property
    def model_file(self) -> Path | None:
        """The file with the network's weights, if `model` is a path."""
        return None if self.model in MODELS else Path(self.model)


class ShotSettings(Section):
    """Other looks for single shots."""

    shots: tuple[InstanceOf[ShotEntry], ...] = setting(
        (),
        "in a settings file or in Python only: a table for each shot that gets another look, with "
        "the keys at (any position in the shot, as for --cuts), style (none keeps the shot as "
        "filmed), preset, and any setting of the look",
        is_look=False,
        has_flag=False,
    )


class Schema(
    StyleSettings,
    ContentSettings,
    MethodSettings,
    MaskSettings,
    TemporalSettings,
    FlowSettings,
    OptimizeSettings,
    ColorSettings,
    EncodeSettings,
    SourceSettings,
    RunSettings,
    ShotSettings,
):
    """All settings. The base classes are the sections, by which the help is grouped."""


def _describe_fields() -> Iterator[FlagInfo]:
    for section in Schema.__bases__:
        for key, field in section.model_fields.items():  # type: ignore[attr-defined]
            types = field.annotation, *typing.get_args(field.annotation)  # or an optional tuple
            is_list = any(typing.get_origin(option) is tuple for option in types)
            yield FlagInfo(
                section, key, to_flag(key), field.default, is_list, **field.json_schema_extra
            )


FLAG_TABLE = {info.keyword: info for info in _describe_fields()}
"""Keyword → the metadata of each setting, in the order of their definition."""
