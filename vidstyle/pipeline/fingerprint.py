"""The values by which a job recognises the frames and chunks of an earlier run as its own."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable
from pathlib import Path
from zlib import crc32

from vidstyle._version import __version__
from vidstyle.config.values import schedule_entries
from vidstyle.media.encode import output_kind
from vidstyle.media.sequences import existing_frames, frame_files, is_sequence
from vidstyle.pipeline.job import Job
from vidstyle.pipeline.preparation import PreparedJob
from vidstyle.pipeline.workspace import (
    BIT_DEPTH_KEY,
    DETECTOR_KEY,
    PAINTINGS_KEY,
    VERSION_KEY,
    Workspace,
)

_HASHED_WEIGHTS_BYTES = 2**20
"""Number of bytes at the start of the weights file that are hashed for the job's fingerprint.
Hashing the whole file would take a second."""


def describe_files(job: Job, hash_files: Callable[[Iterable[Path]], str]) -> dict[str, str]:
    """Returns a digest of a job's input, of its styles, and of its masks and flow files, by name.

    Args:
        hash_files: returns a digest of the content of some files or directories of frames.
    """
    settings = job.settings
    values = {"input": hash_files([job.source]), "style": hash_files(job.styles)}
    values["--mask"] = hash_files(map(Path, settings.mask))
    if settings.init_image:
        values["--init"] = hash_files([settings.init_image])
    if settings.style_schedule:
        times = [time for time, _ in schedule_entries(settings.style_schedule)]
        values["--style-schedule"] = str(times)
    if flows := settings.flow_files:
        values["--flow"] = hash_files(flows) + str([file.stem for file in flows])
    return values


def compute_fingerprint(job: PreparedJob) -> dict[str, str]:
    """Returns the file hashes and setting values that determine the stylized frames, by name.

    A job reuses the frames in its workspace only if they were saved with an equal fingerprint.
    Files count by their contents; a file's name counts only where the name selects a frame.
    """
    from vidstyle.networks.weights import weights_file  # loads torch

    def hash_files(paths: Iterable[Path]) -> str:
        digest = hashlib.sha256()
        for path in paths:
            digest.update(b"/")  # separates the frames of one mask from those of the next
            for file in frame_files(path).values():
                digest.update(job.stamps.find_digest(file).encode())
        return digest.hexdigest()

    settings, render = job.settings, job.render_format
    values = describe_files(job, hash_files)
    values |= {key: value for key, value in settings.frame_values().items() if key not in values}
    values["--render-size"] = str(max(render.size) if render.is_enlarged else None)
    if settings.keyframes:
        values[PAINTINGS_KEY] = job.paintings.digest
    # Only the content of the weights matters, not how the file was selected.
    with weights_file(settings.model).open("rb") as weights:
        values["--model"] = hashlib.sha256(weights.read(_HASHED_WEIGHTS_BYTES)).hexdigest()
    return values | {VERSION_KEY: __version__, DETECTOR_KEY: job.resolve_detector()}


def list_chunk_settings(job: Job) -> dict[str, str]:
    """Returns the settings of finishing and encoding by flag, which all chunks must share."""
    output_format = job.output.name if is_sequence(job.output) else job.output.suffix.lower()
    settings = {"the output format": output_format, **job.settings.output_values()}
    names = [file.name for file in existing_frames(job.source)]
    if names and output_kind(job.output) == "frames":  # the outputs are named after the inputs
        checksum = crc32(ascii(names).encode())
        settings["the input frames"] = f"{names[0]} to {names[-1]}, name checksum {checksum:x}"
    return settings


def find_workspace(job: PreparedJob) -> Workspace:
    """Returns a job's workspace with the job's fingerprint, without creating or locking it."""
    manifest = compute_fingerprint(job) | {BIT_DEPTH_KEY: str(job.render_format.bit_depth)}
    return Workspace(job.workspace_directory, manifest, job.paintings)
