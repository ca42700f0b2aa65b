"""Lists open files by directory, because files of other tests may be closed at any time."""

import os
from contextlib import suppress
from pathlib import Path


def held(directory: Path) -> list[str]:
    """The files below a directory that this process has open, without those of locks."""
    names = []
    for number in os.listdir("/proc/self/fd"):
        with suppress(FileNotFoundError):
            names.append(os.readlink(f"/proc/self/fd/{number}"))
    return sorted(name for name in names if name.startswith(f"{directory}/") and not name.endswith(".lock"))
