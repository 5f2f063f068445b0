"""The `vidstyle` command.

- `command`: `main`, which runs a command line and reports the result. Read this module first.
- `arguments`: the flags, and their checks.
- `actions`: stylizing, previews, exporting keyframes, and the studio.
- `signals`: Ctrl-C and SIGTERM.

Modules that load FFmpeg or torch are imported inside functions, so that the help and usage errors
appear without delay.
"""

from vidstyle.cli.command import configure_runtime, main

__all__ = ["configure_runtime", "main"]
