"""The source of a log whose partition belongs to this process. It reaches the partition through a host."""

from collections.abc import Callable
from functools import partial
from typing import NoReturn, cast, override

from kstore._native.batches.builder import BatchBuilder
from kstore._native.batches.record import Record
from kstore._native.compression_types import NONE
from kstore._native.log.log import LOG_END
from kstore._native.monitor import Monitor
from kstore._native.signals import uninterrupted
from kstore._native.storage.file_records import FileSlice
from kstore._native.storage.writeback import start_writeback
from kstore.clock import Clock
from kstore.embedded.host import Host, LocalHost, has_too_many_rolled, read_with_warmup
from kstore.embedded.message import Message
from kstore.embedded.reading.isolation import FindCommitted, VisibleRange
from kstore.embedded.reading.key_condition import KeyCondition, OutdatedError
from kstore.embedded.reading.lookup import Place
from kstore.embedded.reading.source import Source
from kstore.embedded.reading.truncation_watch import OwnTruncations, TruncationWatch
from kstore.embedded.writable_source import AppendBatch, UnflushedWrites, WritableSource
from kstore.errors import ClosedError, KafkaStorageError, NotCachedError
from kstore.log.cleaner import deleted_head
from kstore.log.config import LogConfig
from kstore.log.dirs.background_work import LogStartsWork
from kstore.log.dirs.dir_lock import is_replaced_directory
from kstore.log.file_table import RECOVERY_POINT_CHECKPOINT
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.disk_space import NO_SPACE
from kstore.model import LONG_MAX
from kstore.replica.partition import Partition


class PartitionSource(WritableSource):
    partition: Partition

    def __init__(self, host: Host, partition: Partition, compression: int = NONE, level: int | None = None) -> None:
        Source.__init__(self, partition.topic_partition)
        # `host` is replaced when the log is closed, at any moment. `owner` stays.
        self.host = self.owner = host
        self.read_lock = cast("Monitor", host)
        self.partition = partition
        self._prepare_writing(compression, level, host.warnings_given)

    @property
    def path(self) -> str:
        return self.partition.log.directory.path

    @property
    def size_in_bytes(self) -> int:
        return self.host.call_locked(lambda: self.partition.log.size_in_bytes)

    @property
    def config(self) -> LogConfig:
        return self.partition.log.config

    @property
    def may_wait(self) -> bool:
        config = self.partition.log.config
        return not isinstance(self.host, LocalHost) or 1 < config.flush_messages < LONG_MAX

    @property
    def has_too_many_rolled(self) -> bool:
        """True if an append may wait for `flush_rolled`, even without `may_wait`."""
        return has_too_many_rolled(self.partition)

    def flush_rolled(self) -> None:
        cast("LocalHost", self.host).flush_rolled(self.partition)

    # --- writing ---

    @override
    def append_batch(self, data: bytearray, now_ms: int, expected_offset: int | None, builder: BatchBuilder) -> int:
        return self.host.append(self.partition, data, now_ms, expected_offset, builder).first_offset

    def conditional_append(self) -> Callable[[Message, KeyCondition], int]:
        def append(message: Message, condition: KeyCondition) -> int:
            host, partition = self.host, self.partition
            now_ms = host.clock.now_ms()
            data = self.encoder.encode_all([message], now_ms).build()
            try:
                return host.append_if(partition, data, now_ms, lambda: _check(partition.log, condition)).first_offset
            except OutdatedError as outdated:
                if outdated.offset is not None and outdated.offset >= partition.log.high_watermark:
                    self.flush()  # In a durable log, the table sees the other writer's record only after that.
                raise

        return append

    def batch_writer(self) -> tuple[Monitor, AppendBatch, Partition]:
        host, partition = self.owner, self.partition
        return cast("Monitor", host), lambda *batch: host.append(partition, *batch).first_offset, partition

    def unflushed_writes(self) -> UnflushedWrites | None:
        host, partition = self.owner, self.partition
        if not isinstance(host, LocalHost) or partition.log.config.flush_messages != 1:
            return None
        append = host.append_unflushed
        return UnflushedWrites(
            lambda *batch: append(partition, *batch).first_offset,
            partial(host.flush, partition),
            lambda: start_writeback([partition.log._active._records]),
        )

    def flush(self) -> None:
        self.host.flush(self.partition)

    def seal(self) -> None:
        host, log = self.host, self.partition.log
        host.call_change(lambda: log.roll(now_ms=host.clock.now_ms()))
        self.flush()
        host.call_change(lambda: host.logs.write_checkpoint(log.log_dir, RECOVERY_POINT_CHECKPOINT))

    # --- reading ---

    def check_open(self) -> None:
        self.host.check()

    def is_intact(self) -> bool:
        self.host.check()
        return self.partition.leader is not None and self.partition.log.log_dir.failure is None

    def check_in_place(self) -> None:
        if is_replaced_directory(root := self.partition.log.log_dir.path):
            raise KafkaStorageError(f"{root} was deleted or replaced while the log was open: open the log again")

    def has_own_root(self) -> bool:
        return self.partition.log.log_dir.has_single_log

    def clock(self) -> Clock:
        return self.host.clock

    def leader_epoch(self) -> int:
        return self.partition.leader_epoch

    def stable_end(self) -> int:
        return self.host.call_locked(lambda: self.partition.log.last_stable_offset)

    def known_stable_end(self) -> int:
        return self.partition.log.last_stable_offset

    def clean_offset(self) -> int:
        return self.partition.log.first_dirty_offset

    def _limit_compaction(self, is_stable: bool, until: int) -> tuple[int, object]:
        log = self.partition.log
        end_offset = log.last_stable_offset if is_stable else log.high_watermark
        logs = self.host.logs
        return end_offset, logs.cleaner.holds.take(log, min(end_offset, until)) if logs.has_cleaner else None

    def bounds(self) -> tuple[int, int]:
        log = self.partition.log
        return self.host.call_locked(lambda: (log.log_start_offset, log.high_watermark))

    def version(self) -> object:
        log = self.partition.log
        return self.is_intact(), log.log_start_offset, log.last_stable_offset, log._truncations

    def fetch(self, offset: int, max_bytes: int) -> FileSlice | bytes:
        return read_with_warmup(lambda wait: self.host.read(self.partition, offset, max_bytes, wait=wait)).records

    def fetch_cached(self, offset: int, max_bytes: int) -> FileSlice | bytes:
        records: FileSlice | bytes = self.host.read(self.partition, offset, max_bytes, wait=False).records
        if not isinstance(records, bytes) and not records.is_cached():
            raise NotCachedError(f"{records} is not in the page cache")
        return records

    @override
    def find_record(self, offset: int, place: Place | None = None) -> Record | None:
        return self.host.find_record(self.partition, offset, place)

    def committed_finder(self, end_offset: int = LONG_MAX) -> FindCommitted:
        def find_committed(offset: int, until: int) -> VisibleRange:
            log = self.partition.log
            until = min(until, end_offset, log.last_stable_offset)
            return VisibleRange(until, log.collect_aborted_transactions(offset, until))

        return lambda offset, until: self.host.call_step(lambda: find_committed(offset, until))

    def truncation_count(self) -> int:
        return len(self.host.truncations.get(self.topic_partition, ()))

    def truncation_watch(self, offset: int) -> TruncationWatch:
        ends = self.host.truncations[self.topic_partition]
        return OwnTruncations(self.topic_partition, ends, lambda function: self.host.call_locked(function))

    def is_visible(
        self, offset: int, find_committed: FindCommitted | None, watch: TruncationWatch | None
    ) -> Callable[[], bool]:
        """Returns a function that tells whether `offset` is readable, or `watch` is due.

        The host calls it whenever the log has changed.
        """
        partition = self.partition  # its log is replaced when it moves to another disk

        def is_visible() -> bool:
            end_offset = partition.log.high_watermark if find_committed is None else partition.log.last_stable_offset
            return end_offset > offset or (watch is not None and watch.is_due(offset, end_offset))

        return is_visible

    def wait(
        self, offset: int, timeout_s: float | None, find_committed: FindCommitted | None, watch: TruncationWatch | None
    ) -> bool:
        is_visible = self.is_visible(offset, find_committed, watch)
        arrived = self.host.wait(self.partition, is_visible, timeout_s, lambda: self.is_closed)
        if self.is_closed:
            self.host.check()
        return arrived

    def offset_for_timestamp(self, timestamp_ms: int) -> int | None:
        log = self.partition.log
        search = self.host.call_step
        found = read_with_warmup(lambda wait: search(lambda: log.offset_for_timestamp(timestamp_ms, wait=wait)))
        return None if found is None else found.offset

    # --- deleting records ---

    def delete_before(self, offset: int) -> int:
        host = self.host
        now_ms = host.clock.now_ms()

        def delete() -> tuple[int, LogStartsWork | None]:
            log = self.partition.log
            log.maybe_increment_log_start_offset(offset)
            deleted_head.note(log, now_ms)
            is_stored = log.stored_start_offset >= log.log_start_offset
            return log.log_start_offset, None if is_stored else host.logs.begin_log_starts(log.log_dir, [log])

        start_offset, work = host.call_change(delete)
        if work is not None:
            uninterrupted(lambda: self._store_start(host, work))
        return start_offset

    def _store_start(self, host: Host, work: LogStartsWork) -> None:
        """A full disk is no error, because a deletion is the way to free it."""
        work.run()
        errors = [piece.error for piece in work.pieces if piece.error is not None]
        if errors:
            host.call_change(lambda: work.complete(host.clock.now_ms()))
        for error in errors:
            if error.errno not in NO_SPACE:
                raise KafkaStorageError(f"storing the start of {self.topic_partition}: {error}") from error

    def tend(self) -> None:
        self.host.tend()

    def first_segment_end(self) -> int:
        segments = self.partition.log.segments
        second = self.host.call_locked(lambda: segments.higher(segments.first.base_offset))
        return LONG_MAX if second is None else second.base_offset

    def delete_in_background(self, offset: int) -> None:
        self.delete_before(offset)
        cast("LocalHost", self.host).retain_soon()

    # --- the end ---

    @property
    def is_closed(self) -> bool:
        return isinstance(self.host, _Closed)

    def close(self) -> None:
        self.host = cast("Host", _Closed(f"the log {self.topic_partition} is closed"))
        self._holds.clear()
        self.owner.wake_waiters(self.partition)


def _check(log: PartitionLog, condition: KeyCondition) -> None:
    condition.check(lambda offset, max_bytes: log.read(offset, max_bytes, LOG_END).records, log.log_end_offset)


class _Closed:
    """Host of a closed log."""

    def __init__(self, reason: str) -> None:
        self._reason = reason

    def __getattr__(self, name: str) -> NoReturn:
        raise ClosedError(self._reason)
