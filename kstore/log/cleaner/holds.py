"""The limits that the library's unfinished reads and jobs set for compaction.

A read ends at a fixed offset. It would miss a key whose record is removed in favour of one beyond that end. It would
keep a deleted key if it has read the value, and the tombstone is removed before it gets there.

A reader of the owner's process registers a `Hold`. A read-only reader writes nothing. It takes a shared lock
(F_OFD_SETLK) on one byte of the log directory for each limit, which ends with its process. The number of the byte is:

    | hash of the partition's name: 22 bits | END or CLEAN: 1 bit | offset: 40 bits |

Equal hashes and larger offsets only hold back more than is needed.

A queue sets both limits to its oldest unfinished job (`queue_needs`). If the owner may not know its file, it takes
the same locks.
"""

import logging
import os
from errno import EMFILE, ENFILE, ENOMEM
from functools import lru_cache
from typing import NamedTuple
from weakref import ref
from zlib import crc32

from kstore._native.system.byte_locks import locked_range
from kstore.log.cleaner.queue_needs import oldest_need
from kstore.log.partition.partition_log import PartitionLog
from kstore.model import LONG_MAX, TopicPartition

logger = logging.getLogger(__name__)

END, CLEAN = 0, 1
OFFSETS = 2**40
HASHES = 2**22
FIRST_WARNING_MS = 600_000
NEXT_WARNING_MS = 3_600_000


class Limits(NamedTuple):
    """A cleaning ends at or below `end_offset`, and removes tombstones and markers only below `clean_offset`."""

    end_offset: int = LONG_MAX
    clean_offset: int = LONG_MAX
    # The file of the queue that has set `end_offset`, if any.
    queue: str = ""


NO_LIMITS = Limits()


class Hold:
    """The limits of one read, for as long as this object exists."""

    __slots__ = ("__weakref__", "clean_offset", "end_offset", "topic_id")

    def __init__(self, log: PartitionLog, end_offset: int) -> None:
        self.topic_id = log.topic_id
        self.end_offset = end_offset
        self.clean_offset = max(0, log.first_dirty_offset)


class Holds:
    """It belongs to the thread that owns the logs. Any thread may take or drop a `Hold`."""

    def __init__(self) -> None:
        self._own: dict[TopicPartition, set[ref[Hold]]] = {}
        # The limits that hold back a log, and the time of the next warning.
        self._warnings: dict[TopicPartition, tuple[Limits, int]] = {}

    def take(self, log: PartitionLog, end_offset: int) -> Hold:
        hold, holds = Hold(log, end_offset), self._own.setdefault(log.topic_partition, set())
        holds.add(ref(hold, holds.discard))
        return hold

    def limits(self, log: PartitionLog, now_ms: int) -> Limits:
        """The limits for a cleaning that begins now. Warns of a read that has held the log back for long."""
        limits = _locked_limits(log)
        for reference in self._own.get(log.topic_partition, set()).copy():
            if (hold := reference()) is not None and hold.topic_id == log.topic_id:
                limits = Limits(min(limits.end_offset, hold.end_offset), min(limits.clean_offset, hold.clean_offset))
        offset, queue = oldest_need(log)
        queue = queue if offset < limits.end_offset else ""
        limits = Limits(min(limits.end_offset, offset), min(limits.clean_offset, offset), queue)
        known, due_ms = self._warnings.pop(log.topic_partition, (NO_LIMITS, 0))
        if limits.end_offset < log.segments.active.base_offset or limits.clean_offset < log.first_dirty_offset:
            if limits != known:
                due_ms = now_ms + FIRST_WARNING_MS
            elif now_ms >= due_ms:
                self.warn(log, limits)
                due_ms = now_ms + NEXT_WARNING_MS
            self._warnings[log.topic_partition] = limits, due_ms
        return limits

    def warn(self, log: PartitionLog, limits: Limits) -> None:
        if limits.queue:
            line = (
                "%s: compaction waits for an unfinished, delayed or failed job of %s, end_offset=%d. It continues once"
                " the job is finished or discarded. Delete that file if the queue is no longer used"
            )
            logger.warning(line, log.topic_partition, limits.queue, limits.end_offset)
            return
        logger.warning(
            "%s: compaction waits for an unfinished read, end_offset=%d. Old values and tombstones stay until its"
            " iterator, scan or queue is dropped, in this process or in one that reads %s",
            log.topic_partition,
            limits.end_offset,
            log.log_dir.path,
        )


def byte_of(topic_partition: TopicPartition, kind: int, offset: int) -> int:
    """The byte of the log directory that a read-only reader locks."""
    return (2 * _hash_of(topic_partition) + kind) * OFFSETS + min(offset, OFFSETS - 1)


@lru_cache  # A queue whose worker keeps up moves its locks after each job.
def _hash_of(topic_partition: TopicPartition) -> int:
    return crc32(str(topic_partition).encode()) % HASHES


def _locked_limits(log: PartitionLog) -> Limits:
    try:
        descriptor = os.open(log.log_dir.path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            end, clean = (lowest_lock(descriptor, byte_of(log.topic_partition, kind, 0)) for kind in (END, CLEAN))
            return Limits(end, clean)
        finally:
            os.close(descriptor)
    except OSError as error:
        # A shortage passes. After other errors, such as a file system without locks, no reader has a lock either.
        return Limits(0, 0) if error.errno in (EMFILE, ENFILE, ENOMEM) else NO_LIMITS


def lowest_lock(descriptor: int, first_byte: int, count: int = OFFSETS) -> int:
    """The kernel names any one lock of a range, so the range shrinks until it has none."""
    lowest = LONG_MAX
    while lowest > 0:
        start, length = locked_range(descriptor, first_byte, min(lowest, count)) or (0, 0)
        if length == 0:  # A lock without an end is not a reader's.
            break
        lowest = max(0, start - first_byte)
    return lowest
