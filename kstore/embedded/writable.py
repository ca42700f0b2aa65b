"""Methods for writing, which a log with one owner and a shared log have in common."""

import os
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Self

from kstore._native.batches.builder import BatchBuilder
from kstore._native.batches.record import Record
from kstore._native.storage.new_files import open_file
from kstore.common.late_imports import load
from kstore.common.times import Duration, milliseconds_of
from kstore.embedded.batch import BATCH_BYTES, BUFFER_BYTES, Batch
from kstore.embedded.finished_records import Background, BackgroundDeletion, finished_offset
from kstore.embedded.log_calls import LogCallsCore
from kstore.embedded.message import Data, Message
from kstore.embedded.options import Reader
from kstore.embedded.process.closing import Parts
from kstore.embedded.readable import ReadableLog
from kstore.embedded.reading.arguments import offset_of
from kstore.embedded.writable_source import AppendBatch, WritableSource
from kstore.errors import ClosedError, KafkaStorageError, MessageTooLargeError, RecordListTooLargeError
from kstore.errors.disk_full import reporting_full_disk
from kstore.log.storage.disk_space import NO_SPACE
from kstore.log.storage.reader_files import find_readers, sync_readers
from kstore.model import LONG_MAX

if TYPE_CHECKING:
    from kstore.embedded.queues.finished import NamedReaders


class WritableLog(LogCallsCore, ReadableLog):
    """`LogCallsCore` has `append` and `log[offset]`."""

    _source: WritableSource
    # The option `delete_finished`.
    _readers: NamedReaders | None = None
    _deletes_at_close = False

    def __init__(self, source: WritableSource) -> None:
        self._source = source
        self._batches = Parts(has_ended)

    # --- appending ---

    def extend(self, messages: Iterable[Data | Message | Record], *, expected_offset: int | None = None) -> range:
        """Appends several records as one batch, and returns their offsets. Either all of them are appended, or none.

        Each message is a plain value, a `Message`, or a `Record` from another log. The whole batch must fit into
        `max_message_bytes`. Raises the same errors as `append`.
        """
        return self._encode_all(messages, expected_offset)(self._source.append_batch)

    def _encode_all(
        self, messages: Iterable[Data | Message | Record], expected_offset: int | None
    ) -> Callable[[AppendBatch], range]:
        """Returns the second half of `extend`, which may be repeated."""
        now_ms = self._source.clock().now_ms()
        builder = self._source.encoder.encode_all(messages, now_ms)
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
        source = self._source
        config, (lock, append, rules_source), clock = source.config, source.batch_writer(), source.clock()
        append, flush_to, start_writeback = self._source.unflushed_writes() or (append, None, lambda: None)
        batch = Batch(
            self._source.encoder,
            lambda data, builder: append(data, clock.now_ms(), None, builder),
            flush_to,
            start_writeback,
            f"the log {self._source.topic_partition}",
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
        self._source.check_intact()
        try:
            if offset > self.start_offset:
                sync_readers(find_readers(self.path, has_own_root=self._source.has_own_root()))
        except OSError as error:
            if error.errno is None:
                raise  # It comes from a signal handler, like TimeoutError.
            if error.errno not in NO_SPACE:
                raise KafkaStorageError(f"flushing the readers of {self._source.topic_partition}: {error}") from error
        return self._source.delete_before(offset)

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
        offset = finished_offset(self._source, named, self.start_offset + 1)
        return self.start_offset if offset is None else self._source.delete_before(offset)

    def _delete_after(self, readers: NamedReaders | None, host: Background, background: bool) -> Self:
        """Applies the option `delete_finished`."""
        if readers is not None:
            self._readers, self._deletes_at_close = readers, background
            BackgroundDeletion(self._source, readers).start(host, background)
        return self

    def _reader_file(self, kind: str, name: str | None, path: str | os.PathLike[str] | None) -> str:
        file = super()._reader_file(kind, name, path)
        if self._readers is not None:
            if not self._readers.covers(self._source, file):
                raise ValueError(f"add {file!r} to delete_finished, or the records of this {kind} may be deleted")
            # An empty file keeps all records until the first commit.
            with suppress(FileExistsError), reporting_full_disk(file):
                os.close(open_file(file, os.O_WRONLY | os.O_CREAT | os.O_EXCL))
        return file

    def tend(self) -> None:
        """Runs the background work that is due: timed flushes, retention, compaction, deleting files and writing
        checkpoints. Call it regularly if you opened the log with `background=False`.
        """
        if self._readers is not None:
            self.delete_finished()
        self._source.tend()

    def _last_writes(self) -> list[Callable[[], object]]:
        """The first steps of `close`."""
        return [*(batch.close for batch in self._batches), self._delete_at_close]

    def _delete_at_close(self) -> None:
        if self._readers is not None and self._deletes_at_close:
            with suppress(ClosedError):
                if (offset := finished_offset(self._source, self._readers, self.start_offset + 1)) is not None:
                    self._source.delete_in_background(offset)


def has_ended(batch: Batch) -> bool:
    return batch._has_ended


def _size_of(name: str, size: float) -> int:
    """A size of 0 counts as 1, which makes a batch of each record."""
    return max(1, int(min(size, LONG_MAX)) if isinstance(size, float) else offset_of(name, size))
