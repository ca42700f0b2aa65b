"""Finds the CPython interpreters of this machine for which wheels can be built."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

OLDEST = (3, 14)
OLDEST_NAME = f"{OLDEST[0]}.{OLDEST[1]}"

QUESTION = """
import json, os, sys, sysconfig
header = os.path.join(sysconfig.get_paths(vars={"installed_base": sys.base_prefix})["include"], "Python.h")
print(json.dumps({
    "implementation": sys.implementation.name,
    "version": sys.version_info[:2],
    "is_release": sys.version_info.releaselevel in ("candidate", "final"),
    "is_free_threaded": bool(sysconfig.get_config_var("Py_GIL_DISABLED")),
    "header": header if os.path.exists(header) else None,
}))
"""


@dataclass(frozen=True)
class Interpreter:
    path: Path
    version: tuple[int, int]

    @property
    def name(self) -> str:
        return f"{self.version[0]}.{self.version[1]}"

    @property
    def tag(self) -> str:
        """As in the names of wheels: cp314."""
        return f"cp{self.version[0]}{self.version[1]}"


class UnusableError(Exception):
    """No wheel can be built with this interpreter; the message says why."""


def inspect(path: Path) -> Interpreter:
    try:
        done = subprocess.run([path, "-I", "-c", QUESTION], capture_output=True, text=True, timeout=30)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise UnusableError(f"does not start: {error}") from None
    if done.returncode:
        raise UnusableError("does not start")  # for example pyenv's command for a version that is switched off
    answer = json.loads(done.stdout)
    version = tuple(answer["version"])
    if answer["implementation"] != "cpython" or answer["is_free_threaded"] or not answer["is_release"]:
        raise UnusableError("not a release of CPython with the GIL")
    if version < OLDEST:
        raise UnusableError(f"older than Python {OLDEST_NAME}")
    if answer["header"] is None:
        raise UnusableError("has no Python.h (Debian: apt-get install python3-dev)")
    return Interpreter(path, version)


def candidates() -> Iterator[Path]:
    """Commands named python3.N in PATH, those that pyenv and uv installed, and those next to the running Python."""
    home = Path.home()
    directories = [Path(entry) for entry in os.environ.get("PATH", "").split(os.pathsep) if entry]
    directories += sorted(Path(os.environ.get("PYENV_ROOT") or home / ".pyenv").glob("versions/*/bin"), reverse=True)
    uv = Path(os.environ.get("UV_PYTHON_INSTALL_DIR") or home / ".local/share/uv/python")
    directories += sorted(uv.glob("*/bin"), reverse=True)
    directories.append(Path(sys.executable).parent)
    for directory in directories:
        yield from sorted(path for path in directory.glob("python3.*") if path.suffix[1:].isdigit())


def find_interpreters() -> tuple[list[Interpreter], dict[Path, str]]:
    """One interpreter of each version, and why others cannot be used."""
    found: dict[tuple[int, int], Interpreter] = {}
    unusable: dict[Path, str] = {}
    for path in candidates():
        version = (3, int(path.suffix[1:]))
        if version < OLDEST or version in found:
            continue
        try:
            found[version] = inspect(path)
        except UnusableError as error:
            unusable[path] = str(error)
    return [found[version] for version in sorted(found)], {
        path: reason for path, reason in unusable.items() if (3, int(path.suffix[1:])) not in found
    }
