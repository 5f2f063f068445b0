"""Notices when the content of an input file changes while a job runs."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from vidstyle.errors import MediaError
from vidstyle.media.decoding.source import Source
from vidstyle.paths import hash_file, stamp_file
from vidstyle.types import ImageArray


class InputStamps:
    """The size, modification time and digest that a job's files had when the job began."""

    def __init__(self, files: Iterable[Path] = ()) -> None:
        self._stamps = {file: stamp_file(file) for file in files}
        self._digests: dict[Path, str] = {}
        for file in self._stamps:
            # `find_digest` raises the error later, so that only this job of a batch fails.
            with suppress(OSError):
                self._digests[file] = hash_file(file)

    def find_digest(self, file: Path) -> str:
        """Returns a file's SHA-256 digest: from the job's start if the file is watched."""
        return self._digests.get(file) or hash_file(file)

    def check(self, file: Path) -> None:
        """Raises MediaError if a watched file is gone or has other content. Other paths pass.

        The content is compared only once the size or the modification time is new.
        """
        if file not in self._stamps:
            return
        stamp = stamp_file(file)
        if stamp == self._stamps[file]:
            return
        if not stamp or hash_file(file) != self._digests.get(file):
            raise MediaError(
                f"{file} has changed during the job; run the same command again, "
                "which reuses the shots that have not changed"
            )
        self._stamps[file] = stamp

    def watch(self, source: Source) -> None:
        """Makes a source and its later copies check a frame's file after decoding the frame."""
        decode, files = source.decode, source.input_files

        def decode_and_check(numbers: list[int], *options: int) -> Iterator[ImageArray]:
            for number, image in zip(numbers, decode(numbers, *options), strict=False):
                self.check(files[number])
                yield image

        source.decode = decode_and_check

    def check_all(self) -> None:
        """Raises MediaError if any watched file is gone or has other content.

        Call this method between reading the inputs and saving what was computed from them.
        """
        for file in self._stamps:
            self.check(file)
