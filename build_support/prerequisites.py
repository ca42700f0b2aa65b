"""Names everything that this machine lacks, before the build starts.

    python3 -m build_support.prerequisites [PORT]

It runs before the virtual environment exists, and also on a Python that is too old for kstore.
"""

from __future__ import annotations

import os
import shlex
import shutil
import socket
import subprocess
import sys
import sysconfig
from importlib.util import find_spec
from pathlib import Path

INSTALLERS = ("Debian, Ubuntu:  apt-get install", "Fedora:          dnf install", "Arch:            pacman -S")


def has_compiler() -> bool:
    """Debian's gcc can be installed without the headers of the C library, and Debian 12's does not know C23."""
    compiler = shlex.split(os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc")
    if not shutil.which(compiler[0]):
        return False
    command = [*compiler, "-std=c23", "-E", "-x", "c", "-"]
    return subprocess.run(command, input=b"#include <stdio.h>\n", capture_output=True).returncode == 0


def missing_packages(needs_venv: bool) -> dict[str, tuple[str, str, str]]:
    """Each thing that is missing, with its package for each of the INSTALLERS."""
    missing = {}
    if sys.version_info < (3, 14):
        wanted = f"Python 3.14 or newer, not {sys.version.split()[0]} (choose it with `make PYTHON=python3.14`)."
        wanted += " Debian 13 and older have no package of it, so take it from conda-forge or pyenv there"
        missing[wanted] = ("python3.14 python3.14-dev python3.14-venv", "python3.14-devel", "python")
    if not has_compiler():
        compiler = os.environ.get("CC") or sysconfig.get_config_var("CC")
        wanted = f"a compiler for C23, such as GCC 16, with the C library's headers (tried CC={compiler})."
        wanted += " Debian 12's GCC is too old, so name another compiler in CC there"
        missing[wanted] = ("build-essential", "gcc", "base-devel")
    header = Path(sysconfig.get_paths()["include"], "Python.h")
    if not header.exists():
        missing[f"Python's headers ({header})"] = ("python3-dev", "python3-devel", "python")
    if needs_venv and not (find_spec("venv") and find_spec("ensurepip")):
        missing["Python's modules venv and ensurepip"] = ("python3-venv", "python3-libs", "python")
    return missing


def check_packages(needs_venv: bool) -> None:
    missing = missing_packages(needs_venv)
    if not missing:
        return
    lines = ["kstore cannot be built, because it needs:", *(f"  - {thing}" for thing in missing)]
    if sys.platform == "linux":
        lines.append("Run one of these commands as root:")
        for column, installer in enumerate(INSTALLERS):
            lines.append(f"  {installer} {' '.join(dict.fromkeys(row[column] for row in missing.values()))}")
    else:
        lines.append("On macOS, `xcode-select --install` installs the compiler.")
    sys.exit("\n".join(lines))


def check_port(port: str) -> None:
    if not port.isdecimal() or int(port) > 65535:
        sys.exit(f"PORT must be a number up to 65535, not {port!r}")
    try:
        socket.create_server(("127.0.0.1", int(port))).close()
    except OSError as error:
        other = 29092 if port == "19092" else 19092
        reason = os.strerror(error.errno or 0)
        sys.exit(f"The broker cannot listen on port {port}: {reason}. Choose another one: make run PORT={other}")


if __name__ == "__main__":
    if sys.argv[1:]:
        check_port(sys.argv[1])
    else:
        check_packages(needs_venv=True)
