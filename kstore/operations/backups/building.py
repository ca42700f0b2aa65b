"""Builds a log directory from pinned logs, and from the segments of the previous backup that have not changed."""

import os
import shutil
import stat
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from itertools import dropwhile, pairwise, takewhile
from pathlib import Path
from typing import NamedTuple

from kstore._native.storage.new_files import Rights, set_rights
from kstore.errors import BackupError
from kstore.log.file_table import LEADER_EPOCH_CHECKPOINT
from kstore.log.partition.leader_epoch import LeaderEpochCache
from kstore.log.storage.checkpoint_file import CorruptCheckpointError
from kstore.log.storage.directory import (
    INDEX_SUFFIXES,
    LOG_SUFFIX,
    SNAPSHOT_SUFFIX,
    DiskDirectory,
    file_name,
)
from kstore.operations.backups.indexing import Indexing
from kstore.operations.backups.pins import Pin
from kstore.operations.backups.segment_copy import copy_segment, is_whole
from kstore.operations.backups.source import Content, SourceLog
from kstore.operations.backups.target import Target, link_or_copy

# The source keeps 1 % of its disk, at most so much.
SPARE_BYTES = 256 << 20

type OnProgress = Callable[[int, int], object]
"""A function that `backup` calls with the number of bytes copied so far, and the total number to copy."""


class BackupResult(NamedTuple):
    """The result of `backup`, as a named tuple."""

    partitions: int
    """The number of partitions in the backup, not counting the metadata log."""
    copied_bytes: int
    """The number of bytes that this call copied."""
    unchanged_bytes: int
    """The size of the segments that were not copied, because the previous backup already contained them."""


class Building:
    """Its methods raise BackupError, KafkaError and OSError."""

    def __init__(self, content: Content, target: Target, previous: Mapping[str, str], on_progress: OnProgress) -> None:
        """`previous` has the versions of the sealed segments in the previous backup."""
        self._content = content
        self._target = target
        self._on_progress = on_progress
        self._indexing = Indexing(target.new)
        self.segments = {
            _name_of(log, pin): f"{pin.version} {following.base_offset}"
            for log in content.logs
            for pin, following in pairwise(log.pins)
        }
        self._unchanged = {name for name, version in self.segments.items() if previous.get(name) == version}
        sizes = {_name_of(log, pin): pin.size for log in content.logs for pin in log.pins}
        self.linked_bytes = sum(sizes[name] for name in self._unchanged)
        self._total_bytes, self.copied_bytes = sum(sizes.values()) - self.linked_bytes, 0

    def check_space(self) -> None:
        """A copy that fills the disk of the source would stop its producers."""
        parent = os.path.dirname(self._target.new)
        disk, needed = shutil.disk_usage(parent), self._total_bytes
        if os.stat(parent).st_dev in {log.pins[0].status.st_dev for log in self._content.logs}:
            needed += min(disk.total // 100, SPARE_BYTES)
        if disk.total and disk.free < needed:  # Some file systems report no sizes.
            raise BackupError(f"{self._target.path} needs {needed:,} bytes of free space, and has {disk.free:,}")

    def add(self, log: SourceLog, *, is_tiered: bool) -> None:
        directory = f"{self._target.new}/{log.name}"
        os.makedirs(directory)
        _write_files(directory, log.small_files)
        self._distrust_damaged(log)
        for pin, following in zip(log.pins, [*log.pins[1:], None], strict=True):
            if (name := _name_of(log, pin)) in self._unchanged:
                self._reuse(name)
            else:
                copy_segment(log, pin, following, f"{self._target.new}/{name}", self._advance)
        offset = self._reuse_indexes(log)
        self._indexing.recover(log.name, log.start_offset, log.clean_offset, is_tiered=is_tiered, indexed_offset=offset)
        _complete(directory, [log.path], log.pins[0].status)

    def finish(self) -> None:
        self._indexing.write_checkpoints()
        _write_files(self._target.new, self._content.small_files)
        logs = self._content.logs
        _complete(self._target.new, list(dict.fromkeys(log.root for log in logs)), logs[0].pins[0].status)

    def _distrust_damaged(self, log: SourceLog) -> None:
        """Recovery reads all segments after a changed one, and would cut a damaged one in the previous backup too."""
        for pin in list(dropwhile(lambda pin: _name_of(log, pin) in self._unchanged, log.pins)):
            if (name := _name_of(log, pin)) in self._unchanged and not is_whole(f"{self._target.path}/{name}"):
                self._unchanged.remove(name)
                self.linked_bytes -= pin.size
                self._total_bytes += pin.size

    def _advance(self, size: int) -> None:
        self.copied_bytes += size
        self._on_progress(self.copied_bytes, self._total_bytes)

    def _reuse(self, name: str, *, may_change: bool = False) -> None:
        """Takes a file from the previous backup. A link would let a change reach that one."""
        old, new = Path(self._target.path, name), Path(self._target.new, name)
        new.unlink(missing_ok=True)
        (shutil.copy2 if may_change else link_or_copy)(old, new)

    def _reuse_indexes(self, log: SourceLog) -> int:
        """Returns the offset from which they have to be built: that of the first segment that has changed."""
        count = len(list(takewhile(lambda pin: _name_of(log, pin) in self._unchanged, log.pins)))
        names = [LEADER_EPOCH_CHECKPOINT] if count else []
        for pin, following in pairwise(log.pins[: count + 1]):
            names += [file_name(pin.base_offset, suffix) for suffix in INDEX_SUFFIXES]
            names.append(file_name(following.base_offset, SNAPSHOT_SUFFIX))
        # Recovery completes the indexes of the segment before its start.
        last = file_name(log.pins[count - 1].base_offset, ".")
        for name in names:
            if os.path.exists(f"{self._target.path}/{log.name}/{name}"):
                self._reuse(f"{log.name}/{name}", may_change=name.startswith(last))
        if not count:
            return 0
        _cut_epochs(f"{self._target.new}/{log.name}", log.pins[count].base_offset)
        return log.pins[count].base_offset


def _name_of(log: SourceLog, pin: Pin) -> str:
    return f"{log.name}/{file_name(pin.base_offset, LOG_SUFFIX)}"


def _cut_epochs(directory: str, end_offset: int) -> None:
    """The previous backup may name an epoch that never got a record, and recovery would not replace it."""
    epochs = LeaderEpochCache(DiskDirectory(directory))
    with suppress(CorruptCheckpointError):  # Recovery rebuilds the file.
        epochs.load(is_durable=True)
        epochs.truncate_from_end(end_offset)
        epochs.flush()


def _write_files(directory: str, files: Mapping[str, bytes]) -> None:
    for name, content in files.items():
        Path(directory, name).write_bytes(content)


def _complete(path: str, sources: Sequence[str], of_segment: os.stat_result) -> None:
    """Gives a directory and its new files the permissions that they have in `sources`, and makes them durable."""
    directory = DiskDirectory(path)
    for name in directory.names():
        status = os.stat(f"{path}/{name}")
        if stat.S_ISREG(status.st_mode) and status.st_nlink == 1:
            original = of_segment
            for source in sources:
                with suppress(FileNotFoundError):
                    original = os.stat(f"{source}/{name}")
            _hand_over(f"{path}/{name}", original, least_mode=stat.S_IRUSR | stat.S_IWUSR)
            directory.sync_file(name)
    _hand_over(path, os.stat(sources[0]), least_mode=stat.S_IRWXU)  # The next run has to remove it.
    directory.sync()


def _hand_over(path: str, original: os.stat_result, *, least_mode: int) -> None:
    """The file lies in the private directory of this run. Other users get no access, even if the source is open."""
    descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
    try:
        mode = stat.S_IMODE(original.st_mode) & ~stat.S_IRWXO | least_mode
        set_rights(descriptor, Rights(original.st_uid, original.st_gid, mode, is_exact=True))
    finally:
        os.close(descriptor)
