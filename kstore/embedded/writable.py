"""Methods for writing, which a log with one owner and a shared log have in common."""

import logging
import os
from abc import abstractmethod
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from time import monotonic, thread_time
from typing import TYPE_CHECKING, NamedTuple, Protocol, Self
from weakref import ref

from kstore._native.batches.builder import BatchBuilder
from kstore._native.batches.record import Record
from kstore._native.compression_types import GZIP, PRODUCER_COMPRESSION
from kstore._native.monitor import Monitor
from kstore._native.storage.new_files import open_file
from kstore.common.late_imports import load
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.common.times import Duration, milliseconds_of
from kstore.embedded.batch import BATCH_BYTES, BUFFER_BYTES, Batch
from kstore.embedded.encoder import Encoder
from kstore.embedded.log_calls import LogCallsCore
from kstore.embedded.message import Data, Message
from kstore.embedded.options import Reader
from kstore.embedded.process.closing import Closable, Parts
from kstore.embedded.queues.queue_source import QueueSource
from kstore.embedded.reading.arguments import offset_of
from kstore.errors import ClosedError, KafkaStorageError, MessageTooLargeError, RecordListTooLargeError
from kstore.log.config import LogConfig
from kstore.log.partition.append import AppendRules
from kstore.log.storage.disk_space import NO_SPACE, FileSystemSize
from kstore.log.storage.reader_files import find_readers, sync_readers
from kstore.model import LONG_MAX
from kstore.replica.partition import Partition

if TYPE_CHECKING:
    from kstore.embedded.queues.finished import NamedReaders

_rarely = RateLimitedLogger(logging.getLogger(__name__), seconds=24 * 3600)

# Failed jobs get a warning once they keep so much, or a segment.
WARNING_BYTES = 1024 * 1024
# The background work rests so many times as long as its last look for finished records has taken.
REST_FACTOR = 50

# (batch, now_ms, expected_offset, its builder) -> its first offset
type AppendBatch = Callable[[bytearray, int, int | None, BatchBuilder], int]


class UnflushedWrites(NamedTuple):
    """For a writer of a durable log that lets many appends share one flush. Neither refers to the log's object."""

    append: AppendBatch
    # Makes the records below an offset durable.
    flush_to: Callable[[int], None]
    # Lets the disk begin with the records that are written so far, without waiting for it.
    start_writeback: Callable[[], None]


class Background(Protocol):
    before_background_work: Callable[[], object]

    def tend(self, *, is_background: bool = False) -> None: ...


class WritableLog(LogCallsCore, QueueSource, Closable):
    """`LogCallsCore` has `append` and `log[offset]`."""

    # The option `delete_finished`.
    _readers: NamedReaders | None = None
    _deletes_at_close = False
    _next_look_s = 0.0

    def _prepare_writing(self, compression: int, level: int | None, warnings_given: set[str]) -> None:
        config = self._config
        if config.target_compression != PRODUCER_COMPRESSION:
            # Use the compression of the topic, so that the append does not recompress the batches.
            compression, level = config.target_compression, config.compression_level
        if compression:
            load("kstore._native.compression", "kstore._native.decompression")
        if compression == GZIP:
            load("zlib_ng.zlib_ng")  # The background thread compacts with it, and must not import.
        self._encoder = Encoder(compression, level, Message, warnings_given, self._clock())
        # The encoder must not keep this object alive. Only a log with a partition can get another configuration.
        partition = self._partition
        self._encoder.retention_ms = lambda: _retention_of(config if partition is None else partition.log.config)
        self._batches = Parts(has_ended)

    @property
    @abstractmethod
    def _config(self) -> LogConfig: ...

    @abstractmethod
    def _batch_writer(self) -> tuple[Monitor, AppendBatch, Partition | AppendRules]:
        """The lock that an append needs, a function that appends without a reference to this object, and its rules."""

    @abstractmethod
    def _unflushed_writes(self) -> UnflushedWrites | None:
        """None unless each append of this process has to be flushed by its caller's thread."""

    @abstractmethod
    def _tend(self) -> None: ...

    @abstractmethod
    def _delete_before(self, offset: int) -> int: ...

    @abstractmethod
    def _delete_in_background(self, offset: int) -> None:
        """As `delete_before`. The background work that follows deletes the files."""

    @abstractmethod
    def _first_segment_end(self) -> int:
        """LONG_MAX if the first segment is the active one."""

    def _has_own_root(self) -> bool:
        """False if the directory above the partition belongs to a store or a broker."""
        return True

    def _is_compacted(self) -> bool:
        return self._config.compact

    def _retention_ms(self) -> int:
        return _retention_of(self._config)

    # --- appending ---

    def extend(self, messages: Iterable[Data | Message | Record], *, expected_offset: int | None = None) -> range:
        """Appends several records as one batch, and returns their offsets. Either all of them are appended, or none.

        Each message is a plain value, a `Message`, or a `Record` from another log. The whole batch must fit into
        `max_message_bytes`. Raises the same errors as `append`.
        """
        return self._encode_all(messages, expected_offset)(self._append_batch)

    def _encode_all(
        self, messages: Iterable[Data | Message | Record], expected_offset: int | None
    ) -> Callable[[AppendBatch], range]:
        """Returns the second half of `extend`, which may be repeated."""
        now_ms = self._clock().now_ms()
        builder = self._encoder.encode_all(messages, now_ms)
        return partial(self._extend, builder.build() if builder.count else None, builder, now_ms, expected_offset)

    def _extend(
        self,
        data: bytearray | None,
        builder: BatchBuilder,
        now_ms: int,
        expected_offset: int | None,
        append: AppendBatch,
    ) -> range:
        count = builder.count
        try:
            offset = self.end_offset if data is None else append(data, now_ms, expected_offset, builder)
        except (MessageTooLargeError, RecordListTooLargeError) as error:
            if count == 1:
                raise
            hint = f"extend() writes its {count} records as one batch; log.batch() splits them into several"
            raise type(error)(f"{error}. {hint}") from None
        return range(offset, offset + count)

    def batch(
        self,
        *,
        linger_ms: Duration = 5,
        batch_bytes: int = BATCH_BYTES,
        buffer_bytes: int = BUFFER_BYTES,
    ) -> Batch:
        """Returns a `Batch`, which collects small appends from any thread and writes them as a few large batches. A
        record waits at most `linger_ms` for others to join it. They also share their flushes. Under gevent, each
        record is written immediately.

        with log.batch() as batch:
            pending = batch.append(b"value")
        pending.result()  # its offset
        """
        self._check()
        config, (lock, append, rules_source), clock = self._config, self._batch_writer(), self._clock()
        append, flush_to, start_writeback = self._unflushed_writes() or (append, None, lambda: None)
        batch = Batch(
            self._encoder,
            lambda data, builder: append(data, clock.now_ms(), None, builder),
            flush_to,
            start_writeback,
            f"the log {self._topic_partition}",
            lock,
            rules_source,
            linger_ms=milliseconds_of("linger_ms", linger_ms),
            batch_bytes=_size_of("batch_bytes", batch_bytes),
            buffer_bytes=_size_of("buffer_bytes", buffer_bytes),
            largest_batch=min(config.max_message_bytes, config.segment_bytes),
        )
        self._add_batch(batch)
        self._check()  # A `close` since the first check has not seen this batch.
        return batch

    def _add_batch(self, batch: Batch) -> None:
        self._batches.add(batch)

    # --- deleting records ---

    def delete_before(self, offset: int) -> int:
        """Deletes the records before `offset`, and returns the new start offset.

        Their files are removed later, by the background work or by `tend`. A shared log removes them at once, and
        applies retention at the same time.

        The call first flushes the log's queues and cursors. The new start offset is durable, unless the disk is too
        full to store it. Raises OffsetOutOfRangeError if `offset` is after the end of the log, and KafkaStorageError if
        the disk fails.
        """
        offset = offset_of("offset", offset)
        self._check_intact()
        try:
            if offset > self.start_offset:
                sync_readers(find_readers(self.path, has_own_root=self._has_own_root()))
        except OSError as error:
            if error.errno is None:
                raise  # It comes from a signal handler, like TimeoutError.
            if error.errno not in NO_SPACE:
                raise KafkaStorageError(f"flushing the readers of {self._topic_partition}: {error}") from error
        return self._delete_before(offset)

    def delete_finished(self, *readers: Reader) -> int:
        """Deletes the records that all queues and cursors have finished, and returns the new start offset.

        It considers the `readers` that you name, and all other queues and cursors in the log's directory. Name at least
        one, by its name or by the path of its file, unless you have named it in `Log.open`.

        Nothing is deleted if one of them is missing or damaged, or if `cleanup_policy` is "compact" without "delete".
        """
        named = self._readers
        if readers or named is None:
            load("kstore.embedded.queues.finished")
            from kstore.embedded.queues.finished import NamedReaders

            named = NamedReaders([*readers, *(named or ())])
        offset = self._finished_offset(named, self.start_offset + 1)
        return self.start_offset if offset is None else self._delete_before(offset)

    def _finished_offset(self, readers: NamedReaders, least: int) -> int | None:
        if not self._may_delete_finished():
            return None
        return readers.finished_offset(self, least=least, warning_bytes=min(WARNING_BYTES, self._config.segment_bytes))

    def _may_delete_finished(self) -> bool:
        if self._config.delete or not self._config.compact:
            return True
        line = (
            '%s: delete_finished deletes nothing with cleanup_policy="compact". With "compact,delete" it would also'
            " delete the current values of a table"
        )
        _rarely.log(self.path, logging.WARNING, line, self.path)
        return False

    def _delete_after(self, readers: NamedReaders | None, host: Background, background: bool) -> Self:
        if readers is not None:
            self._readers, self._deletes_at_close, reference = readers, background, ref(self)
            host.before_background_work = lambda: (log := reference()) and log._free_segments(readers)
            # A program may always end without `close`, and before the first round of its background thread.
            with suppress(KafkaStorageError):  # It is logged, and a full disk must not keep the workers out.
                if self._may_delete_finished() and background and self._free_segments(readers):
                    host.tend(is_background=True)
        return self

    def _free_segments(self, readers: NamedReaders) -> bool:
        """True after a deletion. That takes fsyncs, so it waits for a whole segment unless the disk is nearly full."""
        disk, began_s = FileSystemSize(self.path), thread_time()
        with suppress(ClosedError):
            least = max(self.start_offset + 1, 0 if disk.available < disk.margin else self._first_segment_end())
            if least <= self.end_offset and monotonic() >= self._next_look_s:
                offset = self._finished_offset(readers, least)
                self._next_look_s = monotonic() + REST_FACTOR * (thread_time() - began_s)
                if offset is not None:
                    self._delete_in_background(offset)
                    return True
        return False

    def _reader_file(self, kind: str, name: str | None, path: str | os.PathLike[str] | None) -> str:
        file = super()._reader_file(kind, name, path)
        if self._readers is not None:
            if not self._readers.covers(self, file):
                raise ValueError(f"add {file!r} to delete_finished, or the records of this {kind} may be deleted")
            with suppress(FileExistsError):  # An empty file keeps all records until the first commit.
                os.close(open_file(file, os.O_WRONLY | os.O_CREAT | os.O_EXCL))
        return file

    def tend(self) -> None:
        """Runs the background work that is due: timed flushes, retention, compaction, deleting files and writing
        checkpoints. Call it regularly if you opened the log with `background=False`.
        """
        if self._readers is not None:
            self.delete_finished()
        self._tend()

    def _last_writes(self) -> list[Callable[[], object]]:
        """The first steps of `close`."""
        return [*(batch.close for batch in self._batches), self._delete_at_close]

    def _delete_at_close(self) -> None:
        if self._readers is not None and self._deletes_at_close:
            with suppress(ClosedError):
                if (offset := self._finished_offset(self._readers, self.start_offset + 1)) is not None:
                    self._delete_in_background(offset)


def _retention_of(config: LogConfig) -> int:
    return config.retention_ms if config.delete else -1


def has_ended(batch: Batch) -> bool:
    return batch._has_ended


def _size_of(name: str, size: float) -> int:
    """A size of 0 counts as 1, which makes a batch of each record."""
    return max(1, int(min(size, LONG_MAX)) if isinstance(size, float) else offset_of(name, size))
