"""The developer's machine: the directories of the lab, and commands that run outside of it."""

import fcntl
import os
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# Not below `build`, because `make clean` must not remove the disks of running machines.
STATE = ROOT / ".lab"
CACHE = Path(os.environ.get("KSTORE_CACHE") or ROOT / ".cache").resolve() / "lab"

PACKAGE_OF_COMMAND = {
    "apt-get": "apt",
    "dpkg-scanpackages": "dpkg-dev",
    "git": "git",
    "ip": "iproute2",
    "nsenter": "util-linux",
    "ssh": "openssh-client",
    "wget": "wget",
}


class LabError(Exception):
    """The lab cannot continue; the message says why."""


def say(message: str) -> None:
    print(f"lab: {message}", flush=True)


def run(*command: str | Path, directory: Path = ROOT) -> str:
    """Returns the standard output. Raises LabError."""
    done = subprocess.run(command, cwd=directory, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if done.returncode:
        output = (done.stdout + done.stderr)[-4000:]
        raise LabError(f"exit status {done.returncode}: {' '.join(map(str, command))}\n{output}")
    return done.stdout


def wait_until(condition: Callable[[], object], what: str, timeout_s: float = 180) -> None:
    deadline = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline:
            raise LabError(f"waited {timeout_s:g} s for this: {what}")
        time.sleep(0.5)


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


@contextmanager
def lock(directory: Path) -> Iterator[None]:
    """Waits for other processes, because several clones may share the cache."""
    directory.mkdir(parents=True, exist_ok=True)
    with (directory / "lock").open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def check_root() -> None:
    if os.geteuid() != 0:
        raise LabError("only root can make the namespaces and cgroups of the machines")


def check_host() -> None:
    for path in (ROOT, CACHE):
        if any(character.isspace() for character in str(path)):
            raise LabError(f"the lab does not work in {str(path)!r}: use a path without spaces")
    check_root()
    if missing := [package for command, package in PACKAGE_OF_COMMAND.items() if shutil.which(command) is None]:
        raise LabError(f"commands are missing: apt-get install {' '.join(missing)}")
