"""Finds the logs whose last records wait in a journal for their replay.

A running broker holds a lock on the first file of its journal. It creates that file only after its own replay, and the
page cache has all its records. Any other journal is compared with the segments.
"""

import fcntl
import os
from collections.abc import Mapping
from contextlib import suppress
from functools import lru_cache
from typing import NamedTuple

from kstore.log.journal.contents import Contents
from kstore.log.journal.fit import find_logs
from kstore.log.journal.presence import file_paths
from kstore.model import TopicPartition

REMEDY = "Start kstore-server on this directory once, or run `kstore log repair --execute` on it or on a writable copy"
# The key of a fault that concerns all partitions.
ALL = None

type Stamp = tuple[tuple[int, int], ...]


class Shortfall(NamedTuple):
    reason: str
    # True for a copy whose journal fits its logs. Nothing is damaged or lost then, but a reader would miss records.
    is_harmless: bool = False


def why_incomplete(root: str, partition: TopicPartition | None) -> Shortfall | None:
    """Raises OSError."""
    if (stamp := _stamp(root)) is None:
        return None
    try:
        faults = _faults(root, stamp)
    except FileNotFoundError:
        if _stamp(root) == stamp:
            raise
        return None
    found = [fault for name, fault in faults.items() if partition is None or name in (ALL, partition)]
    fault = min(found, key=lambda each: each.is_harmless, default=None)
    # A writer may have replayed the journal meanwhile, and changed the logs.
    return fault._replace(reason=f"{root}: {fault.reason}. {REMEDY}") if fault and _stamp(root) == stamp else None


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
def _faults(root: str, _stamp: Stamp) -> Mapping[TopicPartition | None, Shortfall]:
    """Cached, because a reader may open thousands of partitions."""
    faults: dict[TopicPartition | None, Shortfall] = {}
    with Contents(root) as contents:
        is_copy = contents.is_copy and not contents.is_outdated
        logs, missing = find_logs(contents, [root])
        if damage := contents.damage or (None if is_copy else next(iter(missing), None)):
            faults[ALL] = Shortfall(f"acknowledged records may be missing, because {damage}")
        for log in logs:
            if (fit := log.fit()).is_lacking:
                cause = "in this copy" if is_copy else "after a power cut"
                faults[log.name] = Shortfall(f"{cause}, records of {log.name} are only in the journal", is_copy)
            elif fit.misfit is not None and not is_copy:
                reason = f"the journal has records that {log.name} lacks, and does not fit it: {fit.misfit}"
                faults[log.name] = Shortfall(reason)
    return faults
