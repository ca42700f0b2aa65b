"""The usual engine on a shared log, while other processes append to it.

It sees the files only up to one published end, and recovers them as after a kill. It never cuts or rolls the log,
because there may be records behind that end.
"""

import os
from contextlib import suppress
from typing import NoReturn, cast, override

from kstore._native.storage.file_records import FileRecords
from kstore.clock import Clock
from kstore.embedded.host import LocalHost
from kstore.embedded.shared.appender_core import set_size
from kstore.embedded.shared_page import LogEnd
from kstore.embedded.single import lead
from kstore.errors import CorruptRecordError, KafkaStorageError
from kstore.log.cleaner import deleted_head
from kstore.log.config import LogConfig
from kstore.log.dirs.manager import LogManager
from kstore.log.file_table import CLEANER_OFFSET_CHECKPOINT, LOG_START_OFFSET_CHECKPOINT, RECOVERY_POINT_CHECKPOINT
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.segment.segment import Segment
from kstore.log.storage.directory import LOG_SUFFIX, SEGMENT_SUFFIXES, DiskDirectory, file_name, offset_of
from kstore.log.storage.log_dir import CHECKPOINTS, LIBRARY_POLICY, LogDir
from kstore.model import TopicPartition


class UncutRecords(FileRecords):
    @override
    def truncate_to(self, size: int) -> NoReturn:
        raise CorruptRecordError(f"{self.path} is damaged at position {size}")


class UncutLogDir(LogDir):
    def record_lost_batches(self) -> NoReturn:
        raise CorruptRecordError(f"{self.path} has damaged or missing batches")


class PublishedDirectory(DiskDirectory):
    def __init__(self, path: str, end: LogEnd) -> None:
        super().__init__(path)
        self._end = end
        self._active_name = file_name(end.base_offset, LOG_SUFFIX)
        # Recovery creates a file of records only to replace a damaged one.
        self.is_loading = True

    def rename(self, name: str, new_name: str) -> bool:
        self._refuse_if(self._active_name in (name, new_name))
        return super().rename(name, new_name)

    def _refuse_if(self, would_replace: bool) -> None:
        if would_replace:
            raise CorruptRecordError(f"{self.path} has a damaged segment")

    def names(self) -> list[str]:
        last = self._end.base_offset
        return [name for name in super().names() if offset_of(name) <= last or not name.endswith(SEGMENT_SUFFIXES)]

    def open_records(
        self, name: str, *, writable: bool = True, create: bool = False, preallocate: int = 0
    ) -> FileRecords:
        self._refuse_if(create and self.is_loading)
        records = UncutRecords(f"{self.path}/{name}", writable=writable, create=create)
        if name == self._active_name:
            set_size(records, self._end.size)
        return records


class MaintainedLog(PartitionLog):
    """It leaves each roll to an appender."""

    rolls_itself = False
    wants_roll = False

    def postpone_roll(self) -> bool:
        self.wants_roll = True
        return True

    def roll(self, *, now_ms: int, expected_next_offset: int = 0) -> Segment:
        if self.segments.active.size and self.postpone_roll():
            raise KafkaStorageError(f"{self.topic_partition} has to be rolled first")
        return self.segments.active


class MaintainedLogs(LogManager):
    """Only the last member of a shared log marks the directory as closed cleanly."""

    def __init__(self, root: str, config: LogConfig, *, is_last: bool) -> None:
        super().__init__([root], config, takes_locks=False)
        self.dirs[:] = [UncutLogDir(root)]
        self.dirs[0].policy = LIBRARY_POLICY
        self._is_last = is_last

    def load_up_to(self, name: TopicPartition, end: LogEnd, start_offset: int, now_ms: int) -> MaintainedLog:
        [log_dir] = self.dirs
        stored = {each: self._checkpoints.read(log_dir, each) for each in CHECKPOINTS}
        directory = PublishedDirectory(os.path.join(log_dir.path, str(name)), end)
        log = self.logs[name] = MaintainedLog.open(
            directory,
            name,
            self.default_config,
            log_dir=log_dir,
            log_start_offset=max(start_offset, stored[LOG_START_OFFSET_CHECKPOINT].get(name, 0)),
            high_watermark=end.offset,
            recovery_point=stored[RECOVERY_POINT_CHECKPOINT].get(name, 0),
            clean_shutdown=False,
            now_ms=now_ms,
            first_dirty_offset=stored[CLEANER_OFFSET_CHECKPOINT].get(name, -1),
        )
        if log.log_end_offset != end.offset:
            raise CorruptRecordError(f"{directory.path} ends at offset {log.log_end_offset}, not at {end.offset}")
        directory.is_loading = False
        deleted_head.note(log, now_ms)
        return cast("MaintainedLog", log)

    def close(self, now_ms: int, *, unlinks: bool = False) -> list[str]:
        logs = list(self.logs.values())
        try:
            return super().close(now_ms, unlinks=unlinks)
        finally:  # A full disk ends the closing of a log at its first segment.
            for log in logs:
                for segment in log.segments:
                    segment.drop_handles()

    def _close_dir(self, log_dir: LogDir, *, is_clean: bool) -> None:
        is_done = self._is_last and not any(cast("MaintainedLog", log).wants_roll for log in self.logs.values())
        super()._close_dir(log_dir, is_clean=is_clean and is_done)


class Maintainer(LocalHost):
    """The records of its log are durable already, so a full disk may refuse their indexes."""

    def __init__(self, name: str, logs: MaintainedLogs, log: MaintainedLog, leader_epoch: int, clock: Clock) -> None:
        super().__init__(name, logs, clock, background=False)
        self.partition = self.partitions[log.topic_partition] = lead(log, leader_epoch)
        log.update_high_watermark(log.log_end_offset)

    def index(self) -> None:
        log = self.partition.log
        if log.stored_start_offset < log.log_start_offset:  # first, because a flush stores the epochs from the start on
            self.call_change(lambda: self._do([self.logs.begin_log_starts(log.log_dir, [log])]))
        with suppress(KafkaStorageError):
            self.flush(self.partition)
        log.log_dir.check()

    def retain(self) -> None:
        self.check_space()
        self.call_change(self._retain_all)

    def compact_now(self) -> None:
        self.compact(self.partition)

    def checkpoint(self) -> None:
        """Ends the work. Raises KafkaStorageError, except for a full disk."""
        [log_dir] = self.logs.dirs
        errors = self.logs.close(self.clock.now_ms(), unlinks=True)
        log_dir.check()
        if errors and not log_dir.space.is_short:
            raise KafkaStorageError(errors[0])
