"""The `vidstyle` command. Read `command` first.

Modules that load FFmpeg or torch are imported inside functions, so that the help and usage errors
appear without delay.
"""

from vidstyle.cli.command import configure_runtime, main

__all__ = ["configure_runtime", "main"]
