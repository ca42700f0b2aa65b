"""Finds the logs whose last records wait in a journal for their replay.

A running broker holds a lock on the first file of its journal. It creates that file only after its own replay, and the
page cache has all its records. Any other journal is compared with the segments.
"""

import fcntl
import os
from collections.abc import Mapping
from contextlib import suppress
from functools import lru_cache

from kstore.log.journal.contents import Contents
from kstore.log.journal.fit import find_logs
from kstore.log.journal.presence import file_paths
from kstore.model import TopicPartition

REMEDY = "Start kstore-server on this directory once, or open it with kstore.LogStore.open and close it"
# The key of a fault that concerns all partitions.
ALL = None

Stamp = tuple[tuple[int, int], ...]


def why_incomplete(root: str, partition: TopicPartition | None) -> str | None:
    """Raises OSError."""
    if (stamp := _stamp(root)) is None:
        return None
    try:
        faults = _faults(root, stamp)
    except FileNotFoundError:
        if _stamp(root) == stamp:
            raise
        return None
    fault = faults.get(ALL) or (next(iter(faults.values()), None) if partition is None else faults.get(partition))
    # A writer may have replayed the journal meanwhile, and changed the logs.
    return f"{root}: {fault}. {REMEDY}" if fault and _stamp(root) == stamp else None


def _stamp(root: str) -> Stamp | None:
    """Identifies a journal that waits for its replay. None if there is none, or if it is in use."""
    found = []
    for path in file_paths(root):
        with suppress(FileNotFoundError), open(path, "rb", buffering=0) as file:
            try:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                return None
            status = os.fstat(file.fileno())
            found.append((status.st_ino, status.st_ctime_ns))
    return tuple(found) or None


@lru_cache(maxsize=8)
def _faults(root: str, _stamp: Stamp) -> Mapping[TopicPartition | None, str]:
    """Cached, because a reader may open thousands of partitions."""
    faults: dict[TopicPartition | None, str] = {}
    with Contents(root) as contents:
        if contents.damage is not None:
            faults[ALL] = f"acknowledged records may be missing, because {contents.damage}"
        for log in find_logs(contents, [root]):
            if (fit := log.fit()).is_lacking:
                faults[log.name] = f"after a power cut, records of {log.name} are only in the journal"
            elif fit.misfit is not None:
                faults[log.name] = f"the journal has records that {log.name} lacks, and does not fit it: {fit.misfit}"
    return faults
