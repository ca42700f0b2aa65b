"""The source of a shared log. It reads the files like a read-only log, and writes through its host."""

from collections.abc import Callable
from functools import partial
from typing import override

from kstore._native.batches.record import Record
from kstore._native.monitor import Monitor
from kstore.clock import Clock
from kstore.embedded.message import Message
from kstore.embedded.reading.key_condition import KeyCondition, OutdatedError
from kstore.embedded.reading.lookup import Place
from kstore.embedded.reading.truncation_watch import OwnTruncations, TruncationWatch
from kstore.embedded.readonly.file_lookup import FileTimes
from kstore.embedded.readonly.flushed_end import first_unflushed_offset
from kstore.embedded.readonly.source import FileSource, Names
from kstore.embedded.shared.appender import Precondition
from kstore.embedded.shared.host import SharedHost
from kstore.embedded.shared_page import DURABLE_OFFSET, FLUSHED_OFFSET, HAS_FAILED, LEADER_EPOCH, START_OFFSET
from kstore.embedded.writable_source import AppendBatch, UnflushedWrites, WritableSource
from kstore.log.config import LogConfig
from kstore.log.partition.append import AppendRules
from kstore.model import LONG_MAX


class SharedSource(FileSource, WritableSource):
    survives_forks = True

    def __init__(self, host: SharedHost, compression: int, level: int | None) -> None:
        FileSource.__init__(self, host.root, host.topic_partition)
        self.host = host
        self.append_batch = host.append  # type: ignore[method-assign]  # It saves each append a call in Python.
        self._prepare_writing(compression, level, set())

    @property
    def config(self) -> LogConfig:
        return self.host.config

    def clock(self) -> Clock:
        return self.host.clock

    def leader_epoch(self) -> int:
        return self.host.join()[LEADER_EPOCH]

    def check_in_place(self) -> None:
        self.host.join()
        self.host._check_in_place()

    # --- writing ---

    @property
    def may_wait(self) -> bool:
        return 1 < self.config.flush_messages < LONG_MAX

    def unflushed_writes(self) -> UnflushedWrites | None:
        host = self.host
        if host.config.flush_messages != 1:
            return None
        return UnflushedWrites(partial(host.append, flush=False), host.sync, host.start_writeback)

    def batch_writer(self) -> tuple[Monitor, AppendBatch, AppendRules]:
        return self.host, self.host.append, self.host._rules

    def conditional_append(self) -> Callable[[Message, KeyCondition], int]:
        def append(message: Message, condition: KeyCondition) -> int:
            now_ms = self.clock().now_ms()
            builder = self.encoder.encode_all([message], now_ms)
            precondition = Precondition(partial(condition.check, self.fetch))
            try:
                return self.host.append(builder.build(), now_ms, precondition, builder)
            except OutdatedError as outdated:
                if outdated.offset is not None and outdated.offset >= self.bounds()[1]:
                    self.flush()  # The table sees the other writer's record only after that.
                raise

        return append

    def flush(self) -> None:
        self.host.flush()

    # --- reading ---

    def _start(self, names: Names) -> int:
        page = self.host.join()
        self.host.check_online(page)
        return max(super()._start(names), page[START_OFFSET])

    def bounds(self) -> tuple[int, int]:
        bounds = self.bounds_of_files()
        if (page := self.host._page) is None or page[DURABLE_OFFSET]:
            return self._visible_part(*bounds)
        self._flushed_end.offset = bounds[1]  # No member has been durable.
        return bounds

    def _visible_end(self, end_offset: int) -> int:
        page = self.host.page
        if page[FLUSHED_OFFSET] >= min(page[DURABLE_OFFSET], end_offset):
            return end_offset
        if (first_offset := first_unflushed_offset(self._path)) < end_offset:
            visible_end = max(first_offset, page[FLUSHED_OFFSET], self._noted_flush())
            if visible_end >= self.host.lazy_offset:
                return visible_end
        # A writer was killed before its flush, or this process has to see its own records behind unflushed ones.
        if page[FLUSHED_OFFSET] < min(page[DURABLE_OFFSET], end_offset):
            self.host.flush()
        return end_offset

    def bounds_of_files(self) -> tuple[int, int]:
        start_offset, end_offset = self._start(self._names()), self.host.page.settled_offset()
        # A read may have shown a batch that is written and not yet published, so each later call has to show it too.
        return super().bounds_of_files() if end_offset < 0 else (start_offset, end_offset)

    def _version_of_files(self) -> object:
        (host := self.host).check()
        page = host._page or host.join()  # A call of `join` would be a large part of a look-up.
        start_offset, end_offset = FileSource._version_of_files(self), page.settled_offset()
        if end_offset < 0 or page[HAS_FAILED]:
            return self.bounds_of_files()
        return start_offset, page[START_OFFSET], end_offset

    def _read_version(self, times: FileTimes) -> int:
        """Only the start that the files show. The page has the end, but it does not know of retention."""
        return super()._start(self._names())

    @override
    def find_record(self, offset: int, place: Place | None = None) -> Record | None:
        (host := self.host).check()
        page = host._page or host.join()
        if offset < page[START_OFFSET] or page[HAS_FAILED]:
            return None
        return FileSource.find_record(self, offset, place)

    def truncation_watch(self, offset: int) -> TruncationWatch:
        return OwnTruncations(self.topic_partition, [], lambda function: function())

    # --- deleting records ---

    def delete_before(self, offset: int) -> int:
        self._replace_lookup(None)  # Its open files would keep their space.
        self.host.delete_before(offset)
        return self.bounds()[0]

    def delete_in_background(self, offset: int) -> None:
        self.host.delete_before(offset, wait=False)

    def may_delete_finished(self) -> bool:
        return self.host.may_delete_finished()

    def hide_finished(self, offset: int) -> bool:
        return self.host.hide_finished(offset)

    def first_segment_end(self) -> int:
        return min(self._names().bases[1:2], default=LONG_MAX)

    def compact(self) -> None:
        self._replace_lookup(None)
        self.host.compact()

    def tend(self) -> None:
        self._replace_lookup(None)
        self.host.tend()
