"""Chooses the logs that append through a mapping, with `kstore-server --mapped-appends` (rule mapped-append).

A mapping saves a system call for each append, but writes each piece twice, and the disk gets whole folios. So only logs
with many small appends and rare flushes get one.
"""

import logging
import os
import re
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from kstore._native.storage.file_records import FileRecords
from kstore._native.storage.mapped_tail import PIECE_BYTES
from kstore._native.system import calls
from kstore._native.system.build import IS_PORTABLE
from kstore.errors import ConfigError
from kstore.log.partition.partition_log import PartitionLog
from kstore.model import LONG_MAX
from kstore.rate_limited_logger import RateLimitedLogger

rarely = RateLimitedLogger(logging.getLogger(__name__), seconds=600)

FILE_SYSTEMS = (b"ext4", b"xfs")
# Before it, a page fault holds the lock of all mappings, so that a hung disk would stop the watchdog too.
OLDEST_LINUX = (6, 7)

ROUND_MS = 1000
# A log is busy if it fills a piece in this time.
BUSY_MS = 15_000
MAX_MEAN_APPEND_BYTES = 16 * 1024
# Each mapping counts for the resident memory with about one piece.
MAX_MAPPED = 1024
# The end of a mapping truncates its file on the event loop.
ENDS_PER_ROUND = 16


def check_support(log_dirs: Iterable[str]) -> None:
    """Raises ConfigError."""
    if IS_PORTABLE:
        raise ConfigError("--mapped-appends needs the ordinary build for Linux, not this portable one")
    release = os.uname().release
    if tuple(map(int, re.findall(r"\d+", release)[:2])) < OLDEST_LINUX:
        raise ConfigError(f"--mapped-appends needs Linux {OLDEST_LINUX[0]}.{OLDEST_LINUX[1]} or later, not {release}")
    for log_dir in log_dirs:
        path = Path(log_dir).absolute()
        found = calls.file_system_of(str(next(each for each in (path, *path.parents) if os.path.exists(each))))
        if found not in FILE_SYSTEMS:
            name = found.decode() or "another file system"
            raise ConfigError(f"--mapped-appends needs ext4 or XFS, but {log_dir} is on {name}")


class Mark(NamedTuple):
    """The state of an active segment from which its appends are counted."""

    monotonic_ms: int
    size: int
    appends: int


class MappedAppends:
    def __init__(self) -> None:
        self._marks: dict[FileRecords, Mark] = {}
        # The number of appends of each mapped file when its time was last set.
        self._touched: dict[FileRecords, int] = {}
        self._mapped = 0
        self._due_ms = 0

    def is_due(self, monotonic_ms: int) -> bool:
        return monotonic_ms >= self._due_ms

    def tend(self, logs: Iterable[PartitionLog], monotonic_ms: int) -> list[PartitionLog]:
        """Begins and ends mappings, and sets the time of their files.

        Returns the logs that the next round has to get even if they do not change.
        """
        watched = []
        self._due_ms = monotonic_ms + ROUND_MS
        marks, self._marks = self._marks, {}
        touched, self._touched = self._touched, {}
        self._mapped, ends = sum(records.is_mapped for records in marks), 0
        for log in logs:
            records = log.segments.active.records_if_open
            if not isinstance(records, FileRecords) or log.log_dir.failure is not None:
                continue
            if records.is_mapped:
                self._touched[records] = records.appends
                if touched.get(records) != records.appends:
                    touch(records)
            now = Mark(monotonic_ms, records.size_in_bytes, records.appends)
            mark = self._marks[records] = marks.get(records, now)
            is_wanted = judge(mark, now) if may_map(log) else False
            if is_wanted is not False or records.is_mapped:
                watched.append(log)
            if is_wanted is None:
                continue
            if is_wanted and not records.is_mapped:
                self._begin(records)
            elif records.is_mapped and not is_wanted:
                if ends == ENDS_PER_ROUND:
                    continue
                ends += 1
                end_mapping(log, records)
            self._marks[records] = now
        return watched

    def _begin(self, records: FileRecords) -> None:
        if self._mapped < MAX_MAPPED:
            try:
                records.map_appends()
                self._mapped += 1
            except OSError as error:  # for example if the file belongs to another user
                rarely.log(error.errno, logging.WARNING, "appends are not mapped: %s", error)


def may_map(log: PartitionLog) -> bool:
    config = log.config
    return config.flush_messages == LONG_MAX and config.flush_ms >= BUSY_MS and not log.log_dir.space.is_short


def judge(mark: Mark, now: Mark) -> bool | None:
    """True if the appends since `mark` gain from a mapping. None if it is too early to tell."""
    grown = now.size - mark.size
    if grown >= PIECE_BYTES:
        return grown <= MAX_MEAN_APPEND_BYTES * (now.appends - mark.appends)
    return None if now.monotonic_ms - mark.monotonic_ms < BUSY_MS else False


def touch(records: FileRecords) -> None:
    """A copy into a dirty page changes neither size nor time of the file, so `rsync` would skip it."""
    try:
        os.utime(records.fileno())
    except OSError as error:  # The next append or checkpoint finds a failure of the disk.
        rarely.log("time", logging.WARNING, "the time of %s is not set: %s", records.path, error)


def end_mapping(log: PartitionLog, records: FileRecords) -> None:
    try:
        records.trim()
    except OSError as error:
        log.log_dir.io_error(f"ending the mapping of {log.topic_partition}", error)
