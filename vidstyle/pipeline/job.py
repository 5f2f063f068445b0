"""The description of a job, its validation, and the fingerprint that decides if it can resume."""

from __future__ import annotations

import hashlib
import logging
import os
import sys
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Self
from zlib import crc32

from vidstyle._version import __version__
from vidstyle.config.settings import Need, Settings, schedule_entries
from vidstyle.errors import UsageError, VidstyleError
from vidstyle.media.encode import (
    check_no_overlap,
    check_output,
    check_parent_writable,
    find_bit_depth,
    output_kind,
    output_path,
)
from vidstyle.media.images import read_image_size, shorten_name
from vidstyle.media.masks import check_mask
from vidstyle.media.pairing import report_pairing
from vidstyle.media.sequences import (
    existing_frames,
    frame_files,
    is_sequence,
    warn_about_gaps,
    written_paths,
)
from vidstyle.media.source import (
    Source,
    check_init_image,
    choose_render_size,
    input_kind,
    open_source,
)
from vidstyle.paths import PathLike, advise_directory, is_path, to_path
from vidstyle.pipeline.stamps import InputStamps
from vidstyle.pipeline.user_keyframes import check_keyframes, find_keyframe_files
from vidstyle.pipeline.workspace import BIT_DEPTH_KEY, VERSION_KEY, Workspace
from vidstyle.tracking import check_installed
from vidstyle.types import BitDepth, MediaInfo, Size

logger = logging.getLogger(__name__)

_HASHED_WEIGHTS_BYTES = 2**20
"""Number of bytes at the start of the weights file that are hashed for the job's fingerprint.
Hashing the whole file would take a second."""


@dataclass(frozen=True)
class Job:
    """The paths and settings for stylizing one input. Picklable, so it can be sent to a worker."""

    source: Path
    """The input: a video, an image, a directory of frames, or a pattern such as `shot.%04d.png`."""
    styles: tuple[Path, ...]
    """The style images. Empty if user keyframes serve as the style, or the style weight is 0."""
    output: Path
    """The file, directory of frames or numbered sequence to write."""
    settings: Settings
    mask_cache: Path | None = None
    """A directory that holds the tracked masks in place of the workspace. Jobs with the same input,
    range and selection can share the directory, and then track only once."""
    stamps: InputStamps = field(default_factory=InputStamps, compare=False)
    """The state of each file that must not change while the job runs; see `stamp_inputs`."""
    saved_bit_depth: BitDepth | None = None
    """The bit depth of an earlier run whose frames the job reuses; see `adopt_bit_depth`."""

    @classmethod
    def create(
        cls,
        source: PathLike,
        styles: PathLike | Sequence[PathLike],
        output: PathLike,
        settings: Settings,
    ) -> Self:
        """Creates a job from the arguments of `vidstyle.stylize`.

        If `styles` is empty, the styles are taken from `style_schedule`. For texture synthesis (a
        content weight of 0), the style defaults to the source.

        Raises:
            UsageError: there is no style, or there are both styles and a schedule.
        """
        is_single = is_path(styles) or not isinstance(styles, Iterable)
        names: Any = [styles] if is_single else styles
        style_paths = [to_path(name) for name in names]
        if settings.style_schedule is not None:
            if style_paths:
                raise UsageError(
                    "--style-schedule: already names the styles; "
                    f"remove either {style_paths[0]} or the schedule"
                )
            style_paths = settings.scheduled_paths
        if not style_paths and not settings.content_weight:
            style_paths = [to_path(source)]
        if settings.style_weight and not (style_paths or settings.keyframes):
            raise UsageError("no style image given; pass one after the input video or image")
        return cls(to_path(source), tuple(style_paths), output_path(output), settings)

    @property
    def workspace_directory(self) -> Path:
        """The absolute path of the job's workspace: `OUTPUT.vidstyle`, beside the output.

        If `workspace` is set, the workspace lies in that directory, and its name starts with a
        hash of the output's path.
        """
        stem = self.output.absolute()
        if self.settings.workspace is not None:
            # Outputs of the same name in different directories must not share a workspace.
            output = Path(os.path.normcase(os.path.realpath(self.output)))
            digest = hashlib.sha256(bytes(output)).hexdigest()
            stem = self.settings.workspace.absolute() / f"{digest[:8]}-{output.name}"
        return stem.parent / f"{shorten_name(stem.name)}.vidstyle"

    @property
    def inputs(self) -> list[Path]:
        """The files, directories of frames and numbered sequences that the job reads."""
        return [self.source, *self.styles, *self.settings.input_paths]

    @property
    def outputs(self) -> list[Path]:
        """The paths that the job can write, replace or delete."""
        workspace = self.workspace_directory
        return [*written_paths(self.output, self.source), workspace, *workspace.rglob("*")]

    def open_source(self) -> Source:
        """Opens the job's input, with the frame range, rate and size of `settings`."""
        return open_source(self.source, self.settings)

    def open_sources(self) -> tuple[Source, Source]:
        """Opens the job's input at two sizes and bit depths: for stylizing, and for the output."""
        source = self.open_source()
        self.check_unchanged()  # a deleted frame would shift the later frames
        return (
            source.convert(self.choose_render_size(source.info), self.render_bit_depth),
            source.convert(source.info.size, find_bit_depth(self.output, self.settings)),
        )

    def choose_render_size(self, info: MediaInfo) -> Size:
        """Returns the (height, width) at which the job stylizes, given `open_source().info`."""
        has_keyframes = bool(self.settings.keyframes)
        return choose_render_size(info.size, self.settings, info.kind == "image", has_keyframes)

    @property
    def render_bit_depth(self) -> BitDepth:
        """The most bits per channel in which the job stylizes: by default, as in the output."""
        return self.saved_bit_depth or find_bit_depth(self.output, self.settings)

    def adopt_bit_depth(self) -> Self:
        """Returns a copy of the job that stylizes in the bit depth of the frames in its workspace.

        The output's format may change between two runs, but the frames of a job must be alike.

        Raises:
            WorkspaceError: the workspace cannot be read.
        """
        return replace(self, saved_bit_depth=Workspace(self.workspace_directory).read_bit_depth())

    def find_unmet_needs(self) -> set[Need]:
        """Returns what some settings need in order to act, and this job lacks."""
        unmet: set[Need] = set() if self.settings.mask_count else {"mask"}
        with suppress(VidstyleError):  # `check` reports an invalid path
            if output_kind(self.output) != "video":
                unmet.add("video output")
            if input_kind(self.source) == "image":
                unmet.add("video input")
        if unmet >= {"video input", "video output"}:
            unmet.add("video")
        return unmet

    def check(self, overwrite: bool = False) -> None:
        """Validates all paths and settings, without loading torch.

        Raises:
            UsageError: a path or setting is invalid.
            MediaError: a file cannot be read.
        """
        info = self.check_inputs()
        check_no_overlap(self.outputs, self.inputs)
        check_output(self.output, self.settings, overwrite, info)
        if sys.platform == "win32":
            names = [file.name for file in existing_frames(self.source)]
            names += [self.output.name] * is_sequence(self.output)
            Workspace(self.workspace_directory).check_windows_limit(names)
        directory = self.settings.workspace
        try:
            if directory is not None:
                check_parent_writable(directory / self.output.name)
        except UsageError:
            raise UsageError(
                f"--workspace: cannot write to {directory}; choose a writable directory"
            ) from None

    def check_inputs(self) -> MediaInfo:
        """Validates the source, styles, user keyframes and masks, but not the output.

        Returns:
            The properties of the source, such as its size and number of frames.

        Raises:
            UsageError: a path or setting is invalid.
            MediaError: a file cannot be read.
        """
        source = self.open_source()
        warn_about_gaps(existing_frames(self.source))
        self.check_styles()
        check_keyframes(self.settings.keyframes, source)
        for mask in map(Path, self.settings.mask):
            check_mask(mask, source.info.size, self.settings.mask_invert)
            report_pairing(open_source(mask), source, self.settings.mask_track)
        flow_count = 1 + sum(file.name.startswith("backward") for file in self.settings.flow_files)
        count = source.info.frames
        if flow_count not in (1, count) and source.numbers != [*range(count)]:
            raise UsageError(
                f"--flow: {self.settings.flow} has the flow of {flow_count} frames, but "
                f"{count} are stylized; compute the flow of just those, numbered from 1"
            )
        for point in self.settings.selected_points:
            height, width = open_source(self.source).info.size
            if point.x >= width or point.y >= height:
                raise UsageError(
                    f"--select: {point} is outside {self.source} ({width}×{height}); "
                    "give X,Y in pixels from the top left corner"
                )
        return source.info

    def check_styles(self) -> None:
        """Validates the style images and their settings, which all jobs of a batch share.

        Raises:
            UsageError: a style is not an image, or the style and mask settings do not fit together.
            MediaError: an image cannot be read.
        """
        check_init_image(self.settings)
        for path in self.styles:
            if existing_frames(path):
                raise UsageError(f"{path}: compare its styles with --preview, or pass one of them")
            if input_kind(path) != "image":
                is_swapped = are_swapped(self.source, self.styles)
                advice = "" if is_swapped else f"; {advise_directory(path)}"
                raise UsageError(
                    f"{path}: a style must be an image; pass the input first, then the styles"
                    + advice
                )
            read_image_size(path)  # raises if the file is not an image, despite its suffix
        if self.styles:
            # Raises if the number of weights or masks does not match.
            self.settings.blend_weights(len(self.styles), self.settings.mask_count)
        if self.settings.mask_track and not self.settings.mask_count:
            raise UsageError(
                "--mask-track: no mask to track; pass one with --mask, or a point with --select"
            )
        if self.settings.tracks_objects:
            check_installed()

    def report_blend(self, input_path: Path) -> None:
        """Logs a warning if several styles are blended without weights, as after a wildcard.

        Args:
            input_path: the input as the user has named it: for a batch, the directory.

        Raises:
            UsageError, MediaError: the styles do not pass `check_styles`.
        """
        settings = self.settings
        is_deliberate = settings.style_blend or settings.style_schedule or settings.mask_count
        if len(self.styles) > 1 and not is_deliberate:
            self.check_styles()
            logger.warning(
                "the input is %s, and the other %d images are blended equally as styles; "
                "--style-blend sets their weights",
                input_path,
                len(self.styles),
            )

    def stamp_inputs(self, has_workers: bool) -> Self:
        """Returns a copy of the job that knows the present state of the files that it reads again.

        A job that an earlier call has stamped is returned as it is.

        Args:
            has_workers: whether workers run the job, each of which reads the styles anew too.
        """
        if self.stamps.files:
            return self
        settings = self.settings
        paths: list[Any] = [self.source, *settings.mask, *settings.flow_files]
        if has_workers:
            paths += [*self.styles, *settings.keyframes, settings.init_image]
        files = (file for path in paths if path for file in frame_files(Path(path)).values())
        return replace(self, stamps=InputStamps(files))

    def check_unchanged(self) -> None:
        """Raises MediaError if any file got other content, or was removed, after `stamp_inputs`.

        Call this method between reading the inputs and saving what was computed from them.
        """
        for file in self.stamps.files:
            self.stamps.check(file)

    def check_single_files(self) -> None:
        """Raises MediaError if the input or a mask is a single file, and has changed.

        Unlike `check_unchanged`, this check is cheap enough for every keyframe interval. The files
        of directories are left to `InputStamps.check_reads`.
        """
        for path in self.source, *map(Path, self.settings.mask):
            self.stamps.check(path)

    @cached_property
    def fingerprint(self) -> dict[str, str]:
        """The file hashes and setting values that determine the stylized frames, by name.

        A job reuses the frames in its workspace only if they were saved with an equal fingerprint.
        Files count by their contents; a file's name counts only where the name selects a frame.
        """
        from vidstyle.nst.weights import weights_file  # loads torch

        settings = self.settings
        values = settings.frame_values()
        source = self.open_source()
        render_size = self.choose_render_size(source.info)
        is_enlarged = render_size != source.info.size
        values["--render-size"] = str(max(render_size) if is_enlarged else None)
        values["--mask"] = self._hash_files(settings.mask)
        if settings.init_image:
            values["--init"] = self._hash_files([settings.init_image])
        if settings.style_schedule:
            times = [time for time, _ in schedule_entries(settings.style_schedule)]
            values["--style-schedule"] = str(times)
        if settings.keyframes:
            files = sorted(find_keyframe_files(settings.keyframes, source))
            used = [(n, self._hash_files([file])) for n, file in files if n <= source.numbers[-1]]
            values["--keyframes"] = str(used)
        if flows := settings.flow_files:
            values["--flow"] = self._hash_files(flows) + str([file.stem for file in flows])
        # Only the content of the weights matters, not how the file was selected.
        with weights_file(settings.model).open("rb") as weights:
            values["--model"] = hashlib.sha256(weights.read(_HASHED_WEIGHTS_BYTES)).hexdigest()
        return {
            "input": self._hash_files([self.source]),
            "style": self._hash_files(self.styles),
            VERSION_KEY: __version__,
            **values,
        }

    @cached_property
    def chunk_settings(self) -> dict[str, str]:
        """The settings of compositing and encoding, by flag. All chunks of an output share them."""
        output_format = self.output.name if is_sequence(self.output) else self.output.suffix.lower()
        settings = {"the output format": output_format, **self.settings.output_values()}
        names = [file.name for file in existing_frames(self.source)]
        if names and output_kind(self.output) == "frames":  # the outputs are named after the inputs
            checksum = crc32(ascii(names).encode())
            settings["the input frames"] = f"{names[0]} to {names[-1]}, name checksum {checksum:x}"
        return settings

    def _hash_files(self, paths: Iterable[PathLike]) -> str:
        """Returns one SHA-256 digest of files, image sequences, and directories of frames."""
        digest = hashlib.sha256()
        for path in paths:
            digest.update(b"/")  # separates the frames of one mask from those of the next
            for file in frame_files(Path(path)).values():
                digest.update(self.stamps.find_digest(file).encode())
        return digest.hexdigest()

    def workspace(self) -> Workspace:
        """Returns the job's workspace, without creating or locking it."""
        manifest = self.fingerprint | {BIT_DEPTH_KEY: str(self.render_bit_depth)}
        return Workspace(self.workspace_directory, manifest)

    def override(self, **changes: object) -> Self:
        """Returns a copy of the job with other settings, which are neither parsed nor validated."""
        return replace(self, settings=self.settings.override(**changes))


def are_swapped(source: Path, styles: Sequence[Path]) -> bool:
    """Returns whether the input is an image and the last style is not, as in `a.jpg clip.mp4`."""
    return input_kind(source) == "image" and input_kind(styles[-1]) != "image"


def check_workers(workers: int | None) -> None:
    """Raises UsageError if `workers` is below 1 or Ray is missing. None means no parallelism."""
    if workers is None:
        return
    if workers < 1:
        raise UsageError(f"--workers: must be at least 1, got {workers}")
    if find_spec("ray") is None:
        raise UsageError("parallel stylization requires Ray: pip install ray")
