"""The amount of dirty pages from which on Linux writes back all at once (`vm.dirty_background_ratio`).

At about one and a half times that amount it stops each thread that writes (mm/page-writeback.c).
"""

import os
from collections.abc import Iterator
from contextlib import suppress

# For a system without /proc/vmstat: the amount of a machine with 4 GiB.
ASSUMED_BYTES = 350_000_000
DEFAULT_PERCENT = 10


def background_dirty_bytes(directory: str, *, directories: int = 1, root: str = "") -> int:
    """The amount for one of so many `directories`, which share the memory of the machine or container."""
    shared = min([_of_machine(root), *_of_control_groups(root)])
    return min([shared // directories, *_of_disk(directory, root)])


def _of_machine(root: str) -> int:
    for line in _text(f"{root}/proc/vmstat").splitlines():
        name, _, pages = line.partition(" ")
        if name == "nr_dirty_background_threshold":
            return int(pages) * os.sysconf("SC_PAGESIZE")
    return ASSUMED_BYTES


def _of_control_groups(root: str) -> Iterator[int]:
    """Only version 2 limits the dirty pages of a group."""
    percent = _number(f"{root}/proc/sys/vm/dirty_background_ratio") or DEFAULT_PERCENT
    for line in _text(f"{root}/proc/self/cgroup").splitlines():
        names = line.removeprefix("0::").split("/") if line.startswith("0::") else []
        for depth in range(len(names)):
            for file in ("memory.max", "memory.high"):
                if memory := _number(f"{root}/sys/fs/cgroup{'/'.join(names[: depth + 1])}/{file}"):
                    yield memory * percent // 100


def _of_disk(directory: str, root: str) -> Iterator[int]:
    with suppress(OSError):
        device = os.stat(directory).st_dev
        block = f"{root}/sys/dev/block/{os.major(device)}:{os.minor(device)}"
        for disk in (block, f"{block}/.."):  # the second one is the disk of a partition
            if _number(f"{disk}/bdi/strict_limit") and (most := _number(f"{disk}/bdi/max_bytes")):
                yield most // 2


def _number(path: str) -> int:
    text = _text(path).strip()
    return int(text) if text.isdecimal() else 0


def _text(path: str) -> str:
    try:
        with open(path, errors="surrogateescape") as file:
            return file.read()
    except OSError:
        return ""
