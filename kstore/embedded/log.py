"""A log: any thread can append records at its end, and read from any offset.

    append    returns when the record is on the disk; threads that append at the same time share one fsync
    flush     makes earlier appends durable, in a log with `durable=False`
    read      iterates over the existing records; `follow` also waits for new ones

Each log has a host: `Log.open` creates one for a single log, a LogStore and a Broker have many logs. Records that
belong together are appended with `extend` as one batch. After a crash, the log has all of them or none.

A short program spends most of its time on imports, so `open` imports only the modules that its options need. Appends,
flushes, reads, deletions and `close` must not import others: they may run in a signal handler, at the exit, or after
the program has given up its permissions. The imports that remain use `kstore.common.late_imports`.
"""

from __future__ import annotations  # `inspect.signature` must not evaluate the names that are imported late.

import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack
from functools import partial
from typing import TYPE_CHECKING, Literal, cast, overload
from weakref import ref

from kstore.clock import Clock
from kstore.common.late_imports import load
from kstore.common.times import Duration, seconds_of
from kstore.embedded.batch import Batch
from kstore.embedded.compacting import import_cleaner
from kstore.embedded.host import Host, LocalHost
from kstore.embedded.options import OptionValue, Reader, codec
from kstore.embedded.partition_source import PartitionSource
from kstore.embedded.paths.home import MEMORY, check_path, expand_home
from kstore.embedded.process.closing import Parts, close_all
from kstore.embedded.process.waiting_line import open_when_free
from kstore.embedded.reading.arguments import offset_of
from kstore.embedded.single import open_single
from kstore.embedded.truncating import Truncation
from kstore.embedded.writable import WritableLog, has_ended
from kstore.errors import ClosedError, DirectoryInUseError
from kstore.replica.partition import Partition

if TYPE_CHECKING:
    from typing import Unpack

    from kstore.embedded.options import LogOptions
    from kstore.embedded.readonly.log import ReadonlyLog
    from kstore.embedded.shared.log import SharedLog


class Log(WritableLog):
    """A log that any thread can append to and read. Created by `Log.open`, `LogStore.log` and `Broker.log`.

    `LogCallsCore` has `append` and `log[offset]`.
    """

    _source: PartitionSource

    def __init__(
        self,
        host: Host,
        partition: Partition,
        *,
        compression: int,
        level: int | None = None,
        close: Callable[[], object] | None = None,
        siblings: OpenLogs | None = None,
    ) -> None:
        super().__init__(PartitionSource(host, partition, compression, level))
        self._close = close
        self._siblings = siblings
        if siblings is not None:
            siblings.add(self._source)

    @overload
    @classmethod
    def open(
        cls,
        path: str | os.PathLike[str],
        *,
        readonly: Literal[False] = False,
        shared: Literal[False] = False,
        durable: bool = True,
        compression: str = "none",
        compression_level: int | None = None,
        clock: Clock | None = None,
        background: bool = True,
        wait_s: Duration | None = 0,
        delete_finished: Reader | Iterable[Reader] | None = None,
        **options: Unpack[LogOptions],
    ) -> Log: ...
    @overload
    @classmethod
    def open(
        cls,
        path: str | os.PathLike[str],
        *,
        readonly: Literal[False] = False,
        shared: Literal[True],
        durable: bool = True,
        compression: str = "none",
        compression_level: int | None = None,
        clock: Clock | None = None,
        background: bool = True,
        wait_s: Duration | None = 0,
        delete_finished: Reader | Iterable[Reader] | None = None,
        **options: Unpack[LogOptions],
    ) -> SharedLog: ...
    @overload
    @classmethod
    def open(cls, path: str | os.PathLike[str], *, readonly: Literal[True]) -> ReadonlyLog: ...

    @classmethod
    def open(
        cls,
        path: str | os.PathLike[str],
        *,
        readonly: bool = False,
        shared: bool = False,
        durable: bool = True,
        compression: str = "none",
        compression_level: int | None = None,
        clock: Clock | None = None,
        background: bool = True,
        wait_s: Duration | None = 0,
        delete_finished: Reader | Iterable[Reader] | None = None,
        **options: Unpack[LogOptions],
    ) -> Log | SharedLog | ReadonlyLog:
        """Opens the log in the directory `path`, and creates it if it does not exist. With the path ":memory:", the log
        is kept in memory until it is closed.

        A write returns when its records are on the disk. With `durable=False` it returns at once, and a power cut can
        lose the records since the last `flush`. That choice is not stored.

        `options` are Kafka's topic keys, with `_` in place of `.`; see `LogOptions`. By default, records are never
        deleted. `compression` is "none", "gzip", "snappy", "lz4" or "zstd". With `background=False`, the log starts no
        background thread, and your program must call `tend` instead.

        Normally only one writer can have the log open. If another one is using the directory, the call waits up to
        `wait_s` for it; None means no limit. With `shared=True`, several processes on one machine can have the log open
        at the same time. With `readonly=True`, the log writes nothing, so you can open a directory that Kafka or kstore
        is using. In that case `path` can also be the directory of a partition. A read-only log always uses the system's
        clock, and ignores `options` and the arguments for compression, background work and waiting.

        `delete_finished` names queues and cursors. The background work passes them to the method `delete_finished`, so
        that records are deleted once they are finished.

        Raises DirectoryInUseError if the directory is still in use after the wait, InvalidConfigError for an invalid
        option, ConfigError if the directory contains something other than a single log, and KafkaStorageError if the
        log is damaged. It can also raise OSError.
        """
        check_path(path)
        if readonly:
            if shared or delete_finished is not None:
                raise ValueError(
                    "readonly=True cannot be combined with shared or delete_finished. It can read a shared log without"
                    " shared=True"
                )
            if path == MEMORY:
                raise ValueError("there is nothing to read in a new log in memory")
            load("kstore.embedded.readonly.log")
            from kstore.embedded.readonly.log import open_readonly

            return open_readonly(expand_home(path))
        own_codec = codec(compression)
        readers, values = None, cast("dict[str, OptionValue]", options)
        if durable and path != MEMORY:
            values = {"flush_messages": 1, **values}
        if delete_finished is not None:
            load("kstore.embedded.queues.finished")
            from kstore.embedded.queues.finished import DEFAULTS, NamedReaders

            readers, values = NamedReaders(delete_finished), {**DEFAULTS, **values}
        if shared:
            load("kstore.embedded.shared.log")
            from kstore.embedded.shared.log import SharedLog, open_shared

            import_cleaner()  # Any process may have to trim the records that another one has deleted.

        def open_log(undo: ExitStack) -> Log | SharedLog:
            if shared:
                member = open_shared(path, values, readers, undo, clock=clock, background=background)
                return SharedLog(member, own_codec, compression_level)._delete_after(readers, member, background)
            host, partition = open_single(path, values, undo, clock=clock, background=background)
            if readers is not None:
                host.add_cleaner()
                if background:
                    host.start_background_work()
            log = cls(host, partition, compression=own_codec, level=compression_level, close=host.close)
            return log._delete_after(readers, host, background)

        try:
            return open_when_free(path, open_log, seconds_of("wait_s", wait_s))
        except DirectoryInUseError as error:
            error.args = (f"{error}. Programs can share a log if all of them pass shared=True",)
            raise

    # --- properties ---

    @property
    def flushed_offset(self) -> int:
        """The offset below which records are durable and survive a crash of the machine."""
        self._source.host.check()
        return self._source.partition.log.recovery_point

    # --- writing ---

    def _add_batch(self, batch: Batch) -> None:
        super()._add_batch(batch)
        if self._siblings is not None:
            self._siblings.add_batch(batch)

    def flush(self) -> None:
        """Makes all earlier appends durable, so that they survive a crash of the machine.

        Raises KafkaStorageError if the fsync fails. The directory then goes offline, because it is not safe to retry a
        failed fsync.
        """
        self._source.flush()

    # --- deleting records ---

    def truncate_to(self, offset: int) -> int:
        """Removes the records from `offset` on, and returns the new end offset.

        In a store or a `Broker`, groups that have passed the new end continue there.

        Raises OffsetOutOfRangeError if the log does not contain `offset`, or if that record is not the first of its
        batch. Raises InvalidTxnStateError if a transaction would keep records but lose its marker.
        """
        offset, host = offset_of("offset", offset), self._source.host
        ends = host.truncations[self._source.topic_partition]
        try:
            host.truncate(truncation := Truncation(self._source.partition, offset, host.clock.now_ms(), ends.append))
            return truncation.end_offset
        finally:
            host.wake_waiters(self._source.partition)

    def compact(self) -> None:
        """Compacts the log now, including its active segment, and deletes the old files.

        It respects `min_compaction_lag_ms` and `delete_retention_ms`, and keeps the records that open transactions and
        unfinished reads still need. Raises InvalidConfigError if `cleanup_policy` does not include "compact". It can
        also raise CorruptRecordError or KafkaStorageError.
        """
        self._source.host.compact(self._source.partition)

    # --- the end ---

    @property
    def is_closed(self) -> bool:
        """True once the log has been closed."""
        return self._source.is_closed

    def close(self) -> None:
        """Writes the records of all open batches, and closes the log. If the log came from `Log.open`, it is also
        flushed, and its directory is unlocked. That waits for a compaction if deleted records are overdue for removal.

        The log is closed even if one of these steps fails, and it is safe to call `close` twice. Raises KstoreError if
        a batch could not be written, and KafkaStorageError if records could not be made durable.
        """
        try:
            if self._close is not None:
                cast("LocalHost", self._source.owner).prepare_close()
        finally:
            self._source.owner.run_to_end(self._close_all)

    def _close_all(self) -> None:
        closes: list[Callable[[], object]] = [*self._last_writes(), self._source.close]
        if self._close is not None:
            closes.append(self._close)
        close_all(closes)


class OpenLogs:
    """The logs that a store or a broker has handed out, and closes at its end.

    It closes their sources, because a cursor or a queue may outlive its log. It keeps no source alive, because a
    program may ask for a new log for each record. It keeps their open batches, whose records must be written. As in
    `Parts`, each change is one operation that needs no lock.
    """

    def __init__(self) -> None:
        self._sources: set[ref[PartitionSource]] = set()
        self._batches = Parts(has_ended)
        self._is_closing = False

    def add(self, source: PartitionSource) -> None:
        self._sources.add(ref(source, self._sources.discard))

    def add_batch(self, batch: Batch) -> None:
        """Raises ClosedError once the close has begun, because it may not see this batch."""
        self._batches.add(batch)
        if self._is_closing:
            raise ClosedError("the store or broker is being closed")

    def closes(self) -> Iterator[Callable[[], object]]:
        self._is_closing = True
        for batch in self._batches:
            yield batch.close
        for reference in self._sources.copy():
            if (source := reference()) is not None:
                yield partial(source.owner.run_to_end, source.close)
