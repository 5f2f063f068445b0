"""Ends with one line if the versions in constraints.txt have no wheels for this Python or system.

The Makefile runs this script before installing, so the script must also work in an old Python 3.
"""

import importlib.util
import platform
import sys
import sysconfig

PYTHON_VERSIONS = "3.14", "3.15"
MIN_MACOS_VERSION = 14
MIN_GLIBC_VERSION = 2, 28


def find_system_problem():
    """Returns why torch or PyAV has no wheel for this system, or None if both have one."""
    system, machine = platform.system(), platform.machine()
    if system == "Darwin":
        release = platform.mac_ver()[0]
        if machine != "arm64":
            return "torch has no wheels for Intel Macs; on Apple Silicon, use a Python for arm64"
        if int(release.split(".")[0]) < MIN_MACOS_VERSION:
            return f"torch has no wheels for macOS {release}; update to macOS {MIN_MACOS_VERSION}"
    elif system == "Linux" and machine in ("x86_64", "aarch64"):
        library, release = platform.libc_ver()
        if library != "glibc" or tuple(map(int, release.split(".")[:2])) < MIN_GLIBC_VERSION:
            minimum = ".".join(map(str, MIN_GLIBC_VERSION))
            return f"torch has no wheels for this Linux; use one with glibc {minimum} or newer"
    elif sysconfig.get_platform() != "win-amd64":
        return (
            f"torch has no wheels for {sysconfig.get_platform()}; "
            "use 64-bit Linux, Apple Silicon, or a Python for x64 on Windows"
        )
    return None


def find_python_problem():
    """Returns why this Python cannot install the dependencies as wheels, or None."""
    name = platform.python_implementation()
    if sysconfig.get_config_var("Py_GIL_DISABLED"):
        name = f"free-threaded {name}"
    version = ".".join(platform.python_version_tuple()[:2])
    if name != "CPython" or version not in PYTHON_VERSIONS:
        return (
            f"{sys.executable} is {name} {version}; use a standard Python "
            f"{' or '.join(PYTHON_VERSIONS)}, as in: make demo PYTHON=python{PYTHON_VERSIONS[-1]}"
        )
    if importlib.util.find_spec("ensurepip") is None:
        return f"{sys.executable} lacks ensurepip; install the package python{version}-venv"
    return None


if __name__ == "__main__":
    problem = find_system_problem() or find_python_problem()
    if problem:
        sys.exit(f"cannot install vidstyle: {problem}")
