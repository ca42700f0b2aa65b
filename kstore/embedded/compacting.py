"""The steps of `Log.compact` that all hosts share. Each runs while no other thread uses the logs."""

from functools import cache
from typing import TYPE_CHECKING

from kstore.clock import Clock
from kstore.common.late_imports import load
from kstore.errors import InvalidConfigError, KafkaStorageError, UnknownTopicOrPartitionError
from kstore.log.config import LogConfig
from kstore.log.dirs.background_work import Work
from kstore.log.dirs.manager import LogManager
from kstore.model import TopicPartition
from kstore.replica.partition import Partition

if TYPE_CHECKING:
    from kstore.log.cleaner.cleaner import CleaningWork


@cache
def import_cleaner() -> None:
    """Imports all modules that a compaction or a trim needs, so that the background thread and `close` import none."""
    load("kstore.log.cleaner.cleaner")
    from kstore.log.cleaner.cleaner import cleaning_class

    cleaning_class()


def check_policy(name: TopicPartition, config: LogConfig) -> None:
    if not config.compact:
        policy = ",".join(config.cleanup_policy)
        raise InvalidConfigError(f"{name}: compact() needs a cleanup_policy with 'compact', not {policy!r}")


class Compacting:
    """The host calls `seal`, flushes, runs each cleaning of `take` to its end, and then the work of `finish`."""

    def __init__(self, logs: LogManager, partition: Partition, clock: Clock) -> None:
        self._logs = logs
        self._partition = partition
        self._clock = clock
        self._end_offset = 0
        self._work: CleaningWork | None = None

    def _check(self) -> None:
        log, name = self._partition.log, self._partition.topic_partition
        if self._partition.leader is None:
            raise UnknownTopicOrPartitionError(f"{name} was deleted")
        log.log_dir.check()
        check_policy(name, log.config)
        if not self._logs.cleaner.config.enable:
            raise InvalidConfigError(f"{name}: compact() needs log.cleaner.enable=true")
        if name in self._logs.moves.futures:
            raise KafkaStorageError(f"{name} is not compacted while it moves to another log directory")

    def seal(self) -> None:
        self._check()
        log = self._partition.log
        self._logs.cleaner.uncleanable.pop(log, None)  # A new attempt gives the caller the error.
        self._end_offset = log.roll(now_ms=self._clock.now_ms()).base_offset

    @property
    def error(self) -> Exception | None:
        """The error of the last cleaning."""
        error = None if self._work is None else self._work.error
        if not isinstance(error, OSError):
            return error
        failure = KafkaStorageError(f"compacting {self._partition.topic_partition}: {error}")
        failure.__cause__ = error
        return failure

    def take(self) -> CleaningWork | None:
        """The next cleaning. None at the end, and after an `error`."""
        self._check()
        log, last = self._partition.log, self._work
        if last is not None and (last.error or not last.has_more or log.first_dirty_offset >= self._end_offset):
            return None
        try:
            self._work = self._logs.cleaner.take_now(log, self._clock.now_ms(), self._clock.monotonic_ms())
        except OSError as error:
            raise log.log_dir.io_error(f"compacting {log.topic_partition}", error) from error
        return self._work

    def finish(self) -> list[Work]:
        self._check()
        log, cleaner = self._partition.log, self._logs.cleaner
        if log in cleaner.uncleanable:
            raise KafkaStorageError(f"compacting {log.topic_partition}: {cleaner.uncleanable[log]}")
        if self._work is not None and self._work.cleaning.stats is None:
            raise KafkaStorageError(f"compacting {log.topic_partition} was cancelled, because the log has changed")
        now_ms = self._clock.now_ms()
        limits = cleaner.holds.limits(log, now_ms)
        holds_tombstones = limits.clean_offset < log.first_dirty_offset and log.cleaner_notes.next_horizon <= now_ms
        if limits.end_offset < self._end_offset or holds_tombstones:
            cleaner.holds.warn(log, limits)
        return self._logs.unlink_now(log)
