"""Lists the settings that stored records name: fingerprints, chunks and a batch's records."""

from typing import Any

from vidstyle.config.fields import Stage
from vidstyle.config.sections import FLAG_TABLE, Schema

OMITTED_VALUES: dict[str, Any] = {
    "style_weight": 1.0,
    "style_loss": "nearest",
    "style_layers": ("relu1_1", "relu2_1", "relu3_1", "relu4_1", "relu5_1"),
    "style_scale": 1.0,
    "motifs": False,
    "style_blend": None,
    "style_schedule": None,
    "style_fade": 1.0,
    "keyframes": (),
    "recolor_style": False,
    "content_weight": 1.0,
    "preserve_faces": 1.0,
    "content_layers": ("relu2_1", "relu3_1", "relu4_2"),
    "color_transfer": True,
    "saliency": True,
    "patches": True,
    "contours": True,
    "outlines": True,
    "coarse_to_fine": True,
    "refine": True,
    "keep_bars": True,
    "follow_light": True,
    "crop_style": True,
    "mask": (),
    "select": (),
    "mask_invert": False,
    "mask_feather": 0.0,
    "mask_blend": "alpha",
    "mask_track": False,
    "temporal_weight": 1.0,
    "keyframe_interval": 24,
    "long_term_frames": (),
    "loop": False,
    "flow": "farneback",
    "optimizer": "lbfgs",
    "iterations": 10,
    "keyframe_iterations": 3,
    "frame_iterations": 2,
    "working_size": 384,
    "render_size": 1920,
    "network_width": "auto",
    "bfloat16": True,
    "init": "content",
    "tv_weight": 1.0,
    "preserve_color": 0.0,
    "preserve_brightness": 0.0,
    "preserve_skin": 1.0,
    "strength": 1.0,
    "codec": None,
    "codec_profile": None,
    "crf": None,
    "pix_fmt": None,
    "size": None,
    "start": None,
    "end": None,
    "cuts": (),
    "fps": None,
    "model": "vgg16",
    "device": "auto",
    "seed": 0,
    "workspace": None,
    "shots": (),
}
"""Keyword → the value that records leave out. Stored records depend on these values, so they stay
when a default is tuned. A new setting gets the value with which earlier versions have worked."""


def list_recorded(settings: Schema, *stages: Stage) -> dict[str, str]:
    """Returns flag → value for the settings that affect these stages, and that records name.

    The settings of masks count only in a job with a mask.
    """
    return {
        info.flag: str(value)
        for keyword, info in FLAG_TABLE.items()
        if info.affects in stages
        and (value := getattr(settings, keyword)) != OMITTED_VALUES[keyword]
        and (settings.mask_count or "mask" not in info.needs)
    }
