"""The fingerprint of each shot: all that decides the shot's stylized frames, and nothing else.

A fingerprint has neither the shot's place nor vidstyle's version, and no setting at its value in
`OMITTED_VALUES`. A kept workspace therefore outlasts a new edit, an upgrade and new settings. To
change what goes into a fingerprint is to change the workspace's format.
"""

import hashlib
import re
from collections import Counter
from collections.abc import Callable, Sequence
from functools import cache, cached_property, partial
from pathlib import Path

import numpy as np

from vidstyle.config.recorded import list_recorded
from vidstyle.config.sections import FLAG_TABLE
from vidstyle.config.settings import Look, Settings
from vidstyle.config.values import MODELS
from vidstyle.engine import find_palette
from vidstyle.media.decoding.source import Source
from vidstyle.media.images.borders import crop_border
from vidstyle.media.images.files import read_style
from vidstyle.media.user_inputs.masks import MaskSequence
from vidstyle.media.user_inputs.paintings import Paintings, are_all_styles, find_lender
from vidstyle.networks.weights import HUB_MODELS, weights_file
from vidstyle.paths import hash_file
from vidstyle.pipeline.job.preparation import PreparedJob
from vidstyle.pipeline.plan.scans import ScannedShot, closes_loop
from vidstyle.pipeline.workspace.layout import DETECTOR_NAME, FRAMES_NAME, StoredShot, make_key
from vidstyle.shots.style_schedule import StyleSchedule

_WEIGHTS_NAME = "weights of the styles"
_FILMED_NAMES = FRAMES_NAME, "--style-schedule", "render size", "bit depth"
"""The parts of a fingerprint that matter in a shot that stays as filmed."""
_DIRECT_FLAGS = {x.flag for x in FLAG_TABLE.values() if x.is_look} - {"--model", "--style-blend"}
"""The settings that count by their value. The others count by their effect on a shot."""
_HASHED_WEIGHTS_BYTES = 2**20
"""Number of bytes at the start of the weights file that tell the downloads apart."""


def hash_weights(model: str) -> str:
    """Returns a digest of the start of the file that a value of `--model` names. May download."""
    with weights_file(model).open("rb") as weights:
        return hashlib.sha256(weights.read(_HASHED_WEIGHTS_BYTES)).hexdigest()


def describe_model(model: str) -> str:
    """Returns a digest of all weights of a model. A download is verified, and never changes."""
    revisions = [revision for _, revision in HUB_MODELS.values()]
    is_download = model in MODELS or Path(model).parent.name in revisions
    return (hash_weights(model) if is_download else hash_file(weights_file(model)))[:16]


def stays_as_filmed(fingerprint: dict[str, str]) -> bool:
    """Returns whether a fingerprint describes a shot that is not stylized."""
    return fingerprint.keys() <= {*_FILMED_NAMES}


def list_look_changes(
    shot: StoredShot, other: StoredShot, look: Look, has_same_masks: bool
) -> set[str]:
    """Returns the names of what differs between two shots, but for their input frames."""
    own, ignored = dict(shot.fingerprint), {FRAMES_NAME, "letterbox"}
    if _WEIGHTS_NAME in own and look.styles and not look.settings.style_schedule:
        weights = look.settings.blend_weights(len(look.styles), look.settings.mask_count)
        own[_WEIGHTS_NAME] = make_key([[round(x, 9) for x in weights if x]] * other.count)
    if stays_as_filmed(own) and stays_as_filmed(other.fingerprint):
        ignored.add("--style-schedule")
    # The digests of these cover the input frames, or their number.
    alike = {"--recolor-style", *(("--mask", "--select") if has_same_masks else ())}
    ignored |= alike & own.keys() & other.fingerprint.keys()
    return {name for name, _ in own.items() ^ other.fingerprint.items()} - ignored


def list_frame_inputs(shot: StoredShot, look: Look, has_same_masks: bool) -> list[str]:
    """Returns the flags that tie a shot's frames to their positions in it, such as a painting."""
    names, settings = shot.fingerprint.keys(), look.settings
    has_fade = names & {"--style-schedule", _WEIGHTS_NAME}
    uses = {
        "--keyframes": "--keyframes" in names or ("style" in names and not look.styles),
        "--loop": "--loop" in names,
        "--flow": settings.flow_files,
        "--style-schedule": settings.style_schedule and has_fade,
        "--select" if settings.select else "--mask": not has_same_masks,
    }
    return [flag for flag, is_used in uses.items() if is_used]


def _describe_finishing(settings: Settings) -> dict[str, str]:
    """Returns `StoredShot.finishing`."""
    values = list_recorded(settings, "finishing")
    if settings.preserve_color:  # stored chunks without this mark have one brightness for all
        values["--preserve-color"] += " by region"
    return values


def _keeps_border(paintings: Paintings, path: Path) -> bool:
    """Returns whether a style has a plain border, which stays since the style is a painting."""
    style = read_style(path)
    return crop_border(style) is not style and paintings.is_painting(style)


def _open_schedule(source: Source, settings: Settings, style_count: int) -> StyleSchedule:
    """Returns the style weights of a look in all frames of a source, without masks."""
    info = source.info
    return StyleSchedule(
        settings, style_count, rate=info.rate, start=info.start, times=source.times
    )


class Fingerprinter:
    """Describes the shots of a job. Creating it downloads the models, which may fail.

    Args:
        source: the job's input in the render format.
    """

    def __init__(
        self,
        job: PreparedJob,
        source: Source,
        describe_model: Callable[[str], str] = describe_model,
    ) -> None:
        self._job = job
        self._describe_model = cache(describe_model)
        self._source = source
        self._looks = job.list_looks()
        self._keeps_border = cache(partial(_keeps_border, job.paintings))
        self._open_schedule = cache(partial(_open_schedule, source))
        self._look_values = [self._describe_look(look.settings) for look in self._looks]

    def describe_shots(self, scanned: Sequence[tuple[ScannedShot, int]]) -> list[StoredShot]:
        """Returns the fingerprints and keys of all shots, given the result of `scan_looks`."""
        masks, mask_keys = self._describe_masks([shot for shot, _ in scanned])
        render = self._job.render_format
        shots: list[StoredShot] = []
        repetitions: Counter[str] = Counter()
        for number, (shot, look) in enumerate(scanned):
            frames, (settings, styles) = shot.scan.frames, self._looks[look]
            paint = [1.0]
            if settings.style_schedule:
                paint = self._open_schedule(settings, len(styles)).list_paint(frames)
            values = {
                FRAMES_NAME: shot.frames_key,
                "letterbox": shot.letterbox_key if settings.keep_bars else "",
                "--select" if settings.select else "--mask": masks[number],
                "--keyframes": self._describe_paintings(frames),
                "--flow": self._describe_flow(frames),
                "--style-schedule": make_key(np.round(paint, 9).tolist()) if min(paint) < 1 else "",
                **self._look_values[look],
                **self._describe_styles(self._looks[look], frames),
            }
            # Paintings and a mask's feather are scaled to the output first.
            has_painting = values["--keyframes"] or (self._job.paintings and not styles)
            is_scaled = has_painting or (settings.mask_count and settings.mask_feather)
            if is_scaled and render.is_enlarged:
                values["--size"] = str(render.output_size)
            if settings.temporal_weight and closes_loop(self._source, settings, frames):
                values["--loop"] = shots[0].key if shots else "True"
            if not any(paint):
                values = {name: values[name] for name in _FILMED_NAMES}
            fingerprint = {name: value for name, value in values.items() if value}
            key = make_key(fingerprint)
            shots.append(
                StoredShot(
                    first=frames.start,
                    count=len(frames),
                    look=look,
                    fingerprint=fingerprint,
                    key=make_key([key, repetitions[key]]) if repetitions[key] else key,
                    mask_keys=mask_keys[number],
                    finishing=_describe_finishing(settings),
                    breaks=(frames.start + 1 + np.flatnonzero(np.diff(np.sign(paint)))).tolist(),
                )
            )
            repetitions[key] += 1
        return shots

    def _describe_look(self, settings: Settings) -> dict[str, str]:
        """Returns the part of a fingerprint that all shots of a look share."""
        info = self._source.info
        recorded = list_recorded(settings, "frames")
        values = {flag: value for flag, value in recorded.items() if flag in _DIRECT_FLAGS}
        values["render size"] = f"{info.width}x{info.height}"
        values["bit depth"] = str(8 * info.bytes_per_channel)
        if settings.changes_frames(bool(self._job.paintings)):
            values["--model"] = self._describe_model(settings.model)
            values[DETECTOR_NAME] = self._job.resolve_detector(settings)
        if settings.init_image:
            values["--init"] = self._job.style_stamps.find_digest(settings.init_image)[:16]
        if settings.recolor_style:
            values["--recolor-style"] = self._palette_key
        return values

    @cached_property
    def _palette_key(self) -> str:
        """A digest of the frame whose colours `recolor_style` gives to the styles, if any."""
        palette = find_palette(self._source.frames(), self._looks)
        return "" if palette is None else self._describe_frame(palette.index)

    def _describe_frame(self, index: int) -> str:
        (image,) = self._source.decode([self._source.numbers[index]])
        return self._source.digest(image).hex()[:16]

    def _describe_styles(self, look: Look, frames: range) -> dict[str, str]:
        """Returns digests of the styles that a shot shows, and of their weights in each frame."""
        settings, paintings = look.settings, self._job.paintings
        if not settings.changes_frames(bool(paintings)) or not (look.styles or paintings):
            return {}
        if look.styles:
            styles = [self._describe_style(path, settings) for path in look.styles]
        elif are_all_styles(settings, settings.mask_count):
            styles = [*map(self._describe_lender, paintings)]
        else:  # without the temporal loss, each frame has its own nearest painting
            parts = [frames] if settings.temporal_weight else [range(i, i + 1) for i in frames]
            lenders = [find_lender(part, paintings) for part in parts]
            digests = {index: self._describe_lender(index) for index in set(lenders)}
            return {"style": make_key([digests[index] for index in lenders])}
        schedule = self._open_schedule(settings, len(styles))
        shown = schedule.list_shown(frames)
        weights = [
            [round(row[style], 9) for style in shown] for row in schedule.list_weights(frames)
        ]
        return {
            "style": make_key([styles[style] for style in shown]),
            _WEIGHTS_NAME: make_key(weights) if len(shown) > 1 else "",
        }

    def _describe_style(self, path: Path, settings: Settings) -> str:
        """Returns a digest of a style's file. A style that is a painting keeps its border."""
        is_uncropped = settings.crop_style and settings.keyframes and self._keeps_border(path)
        return self._job.style_stamps.find_digest(path) + (" uncropped" if is_uncropped else "")

    def _describe_lender(self, index: int) -> str:
        """Returns a digest of a painting as a style, with the frame that shows through it."""
        paintings = self._job.paintings
        background = self._describe_frame(index) if index in paintings.transparent else ""
        return paintings.digests[index] + background

    def _describe_paintings(self, frames: range) -> str:
        digests = self._job.paintings.digests
        own = [(index - frames.start, digests[index]) for index in digests if index in frames]
        return make_key(own) if own else ""

    def _describe_flow(self, frames: range) -> str:
        """Returns a digest of the .flo files between a shot's frames, or else of the estimator."""
        settings = self._job.settings
        if not self._flow_files:
            return list_recorded(settings, "frames").get("--flow", "")
        own = [
            (current - frames.start, other - frames.start, self._job.stamps.find_digest(file))
            for (current, other), file in self._flow_files.items()
            if current in frames and other in frames
        ]
        return make_key(sorted(own))

    @cached_property
    def _flow_files(self) -> dict[tuple[int, int], Path]:
        """The .flo files, by the indices of the two frames."""
        pattern = re.compile(r"(?:back|for)ward_(\d+)_(\d+)")
        matches = ((pattern.fullmatch(file.stem), file) for file in self._job.settings.flow_files)
        return {(int(match[1]) - 1, int(match[2]) - 1): file for match, file in matches if match}

    def _describe_masks(self, shots: Sequence[ScannedShot]) -> tuple[list[str], list[list[str]]]:
        """Returns a digest of each shot's masks, and each shot's `StoredShot.mask_keys`."""
        settings = self._job.settings
        ranges = [shot.scan.frames for shot in shots]
        if not settings.mask_count:
            return [""] * len(shots), [[]] * len(shots)
        sequences = [MaskSequence(Path(path), self._source) for path in settings.mask]
        if not settings.tracks_objects:
            digests = [sequence.digest(range(ranges[-1].stop)) for sequence in sequences]
            parts = (
                [[mask[index].hex() for index in frames] for mask in digests] for frames in ranges
            )
            return [*map(make_key, parts)], [[]] * len(shots)
        starts = [frames.start for frames in ranges]
        prompts: list[list[object]] = [[*map(bytes.hex, mask.digest(starts))] for mask in sequences]
        if settings.select:  # the pixels refer to the first frame
            names = sorted(set(settings.selected_names))
            prompts = [[[names, [] if start else settings.selected_points] for start in starts]]
        keys = [
            [make_key([shot.frames_key, prompt[number]]) for prompt in prompts]
            for number, shot in enumerate(shots)
        ]
        return [*map(make_key, keys)], keys
