"""Tests what `make demo` and `make test` do before pip runs. `.ci/resolve` checks the wheels."""

import runpy
import shutil
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from unittest.mock import patch

import pytest

ROOT = Path(__file__).parent.parent
LINUX = {
    "importlib.util.find_spec": object(),
    "platform.system": "Linux",
    "platform.machine": "x86_64",
    "platform.libc_ver": ("glibc", "2.28"),
    "platform.python_implementation": "CPython",
    "platform.python_version_tuple": ("3", "14", "0"),
    "sysconfig.get_config_var": None,
    "sysconfig.get_platform": "linux-x86_64",
}
MAC = {"platform.system": "Darwin", "platform.machine": "arm64", "platform.mac_ver": ["14.0"]}
WINDOWS = {"platform.system": "Windows", "sysconfig.get_platform": "win-amd64"}


def check_platform(answers):
    """Runs the check while each function in `answers` returns the given value."""
    with ExitStack() as stack:
        for function, value in (LINUX | answers).items():
            stack.enter_context(patch(function, return_value=value))
        runpy.run_path(str(ROOT / ".ci" / "check_platform.py"), run_name="__main__")


@pytest.mark.parametrize("system", [LINUX, {"platform.machine": "aarch64"}, MAC, WINDOWS])
@pytest.mark.parametrize("minor", ["14", "15"])
def test_supported_platform_is_accepted(system, minor):
    check_platform(system | {"platform.python_version_tuple": ("3", minor, "0")})


@pytest.mark.parametrize(
    ("answers", "message"),
    [
        ({"platform.python_version_tuple": ("3", "13", "9")}, "CPython 3.13;.*PYTHON="),
        ({"platform.python_version_tuple": ("3", "16", "0")}, "CPython 3.16;.*PYTHON="),
        ({"platform.python_implementation": "PyPy"}, "PyPy"),
        ({"importlib.util.find_spec": None}, "python3.14-venv"),
        ({"sysconfig.get_config_var": 1}, "free-threaded"),
        ({"platform.libc_ver": ("glibc", "2.27")}, "glibc 2.28"),
        ({"platform.libc_ver": ("", "")}, "glibc 2.28"),
        (MAC | {"platform.mac_ver": ["13.7.1"]}, "macOS 13.7.1; update"),
        (MAC | {"platform.machine": "x86_64"}, "Intel"),
        (WINDOWS | {"sysconfig.get_platform": "win-arm64"}, "win-arm64"),
    ],
)
def test_platform_without_wheels_is_refused_in_one_line(answers, message):
    with pytest.raises(SystemExit, match=f"^cannot install.*{message}.*$"):
        check_platform(answers)


@pytest.mark.slow
@pytest.mark.skipif(sys.platform == "win32" or not shutil.which("make"), reason="needs make")
def test_environment_is_replaced_only_for_another_python(tmp_path, monkeypatch):
    for variable in "MAKEFLAGS", "PYTHON":  # from the make that runs the tests
        monkeypatch.delenv(variable, raising=False)
    environment = tmp_path / "venv"

    def count_installations(*variables):
        variables += f"VENV={environment}", "INSTALL=@echo pip was run:"
        command = ["make", *variables, environment / ".installed"]
        return subprocess.check_output(command, cwd=ROOT, text=True).count("pip was run:")

    python = tmp_path / "python"  # saves the seconds in which `venv` installs pip
    skip_pip = '[ "$2" != venv ] || set -- "$@" --without-pip'
    python.write_text(f'#!/bin/sh\n{skip_pip}\nexec "{sys.executable}" "$@"\n')
    python.chmod(0o755)
    choice = f"PYTHON='{python}'"
    assert count_installations(choice) == 1
    assert count_installations(choice) == 0
    interpreter = environment / "bin" / "python"
    interpreter.unlink()
    interpreter.write_text("#!/bin/sh\necho another Python\n")
    interpreter.chmod(0o755)
    assert count_installations() == 0
    monkeypatch.setenv("PYTHON", sys.executable)
    assert count_installations() == 0
    assert count_installations(choice) == 1
    assert interpreter.samefile(sys.executable)
