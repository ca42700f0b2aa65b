"""The public class of a shared log. It reads like a read-only log, and writes through its host."""

import os
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from functools import partial
from typing import TYPE_CHECKING, NoReturn, Self, SupportsIndex, override

from kstore._native.batches.record import Record
from kstore._native.monitor import Monitor
from kstore._native.system_clock import SystemClock
from kstore.clock import Clock
from kstore.embedded.message import Message
from kstore.embedded.options import OptionValue, log_config, topic_configs, warn_of_large_segments
from kstore.embedded.paths.home import MEMORY, expand_home
from kstore.embedded.process.closing import close_all
from kstore.embedded.process.descriptors import limit_read_files
from kstore.embedded.reading.key_condition import KeyCondition, OutdatedError
from kstore.embedded.reading.lookup import Place
from kstore.embedded.reading.truncation_watch import OwnTruncations, TruncationWatch
from kstore.embedded.readonly.file_lookup import FileTimes
from kstore.embedded.readonly.flushed_end import first_unflushed_offset
from kstore.embedded.readonly.log import LogInFiles, Names
from kstore.embedded.shared.appender import Precondition
from kstore.embedded.shared.host import SharedHost
from kstore.embedded.shared.member_options import options_of_member
from kstore.embedded.shared_page import DURABLE_OFFSET, FLUSHED_OFFSET, HAS_FAILED, LEADER_EPOCH, START_OFFSET
from kstore.embedded.single import ONLY, check_is_single
from kstore.embedded.writable import AppendBatch, UnflushedWrites, WritableLog
from kstore.errors import ConfigError, InvalidConfigError
from kstore.log.config import LogConfig
from kstore.log.dirs.contents import partitions_in
from kstore.log.partition.append import AppendRules
from kstore.model import LONG_MAX

if TYPE_CHECKING:
    from kstore.embedded.queues.finished import NamedReaders

# Appenders know neither the reserved blocks of a segment nor the size of its indexes.
REFUSED_OPTIONS = ("preallocate", "segment_index_bytes")


class SharedLog(WritableLog, LogInFiles):
    """A log that several processes append to and read. Created by `Log.open(path, shared=True)`.

    It has the same methods as a `Log`. A forked child process can continue to use the log and its queues.
    """

    _survives_forks = True

    def __init__(self, host: SharedHost, compression: int, level: int | None) -> None:
        LogInFiles.__init__(self, host.root, host.topic_partition)
        self._host = host
        self._append_batch = host.append  # type: ignore[method-assign]  # It saves each append a call in Python.
        self._prepare_writing(compression, level, set())

    @property
    def _config(self) -> LogConfig:
        return self._host.config

    def _clock(self) -> Clock:
        return self._host.clock

    def _leader_epoch(self) -> int:
        return self._host.join()[LEADER_EPOCH]

    def _check_in_place(self) -> None:
        self._host.join()
        self._host._check_in_place()

    def __copy__(self) -> Self:
        other = type(self).__new__(type(self))
        other.__dict__.update(self.__dict__)
        other._host, other._encoder = self._host, self._encoder
        return other

    def __reduce_ex__(self, protocol: SupportsIndex) -> NoReturn:
        raise TypeError(
            f"an open log cannot be pickled: pass its path, and call Log.open({self._host.root!r}, shared=True) in the"
            " other process"
        )

    # --- writing ---

    @property
    def flushed_offset(self) -> int:
        """The offset below which records are durable and survive a crash of the machine."""
        return self._host.join()[FLUSHED_OFFSET]

    @property
    def _may_wait(self) -> bool:
        return 1 < self._config.flush_messages < LONG_MAX

    def _unflushed_writes(self) -> UnflushedWrites | None:
        host = self._host
        if host.config.flush_messages != 1:
            return None
        return UnflushedWrites(partial(host.append, flush=False), host.sync, host.start_writeback)

    def _batch_writer(self) -> tuple[Monitor, AppendBatch, AppendRules]:
        return self._host, self._host.append, self._host._rules

    def _conditional_append(self) -> Callable[[Message, KeyCondition], int]:
        def append(message: Message, condition: KeyCondition) -> int:
            now_ms = self._clock().now_ms()
            builder = self._encoder.encode_all([message], now_ms)
            precondition = Precondition(partial(condition.check, self._fetch))
            try:
                return self._host.append(builder.build(), now_ms, precondition, builder)
            except OutdatedError as outdated:
                if outdated.offset is not None and outdated.offset >= self.end_offset:
                    self.flush()  # The table sees the other writer's record only after that.
                raise

        return append

    def flush(self) -> None:
        """Makes the earlier appends of all processes durable.

        Raises KafkaStorageError if the fsync fails. The log is then offline until all processes have closed it.
        """
        self._host.flush()

    # --- reading ---

    def _start(self, names: Names) -> int:
        page = self._host.join()
        self._host.check_online(page)
        return max(super()._start(names), page[START_OFFSET])

    def _bounds(self) -> tuple[int, int]:
        bounds = self._bounds_of_files()
        if (page := self._host._page) is None or page[DURABLE_OFFSET]:
            return self._visible_part(*bounds)
        self._flushed_end.offset = bounds[1]  # No member has been durable.
        return bounds

    def _visible_end(self, end_offset: int) -> int:
        page = self._host.page
        if page[FLUSHED_OFFSET] >= min(page[DURABLE_OFFSET], end_offset):
            return end_offset
        if (first_offset := first_unflushed_offset(self._path)) < end_offset:
            visible_end = max(first_offset, page[FLUSHED_OFFSET], self._noted_flush())
            if visible_end >= self._host.lazy_offset:
                return visible_end
        # A writer was killed before its flush, or this process has to see its own records behind unflushed ones.
        if page[FLUSHED_OFFSET] < min(page[DURABLE_OFFSET], end_offset):
            self._host.flush()
        return end_offset

    def _bounds_of_files(self) -> tuple[int, int]:
        start_offset, end_offset = self._start(self._names()), self._host.page.settled_offset()
        # A read may have shown a batch that is written and not yet published, so each later call has to show it too.
        return super()._bounds_of_files() if end_offset < 0 else (start_offset, end_offset)

    def _version_of_files(self) -> object:
        (host := self._host).check()
        page = host._page or host.join()  # A call of `join` would be a large part of a look-up.
        start_offset, end_offset = LogInFiles._version_of_files(self), page.settled_offset()
        if end_offset < 0 or page[HAS_FAILED]:
            return self._bounds_of_files()
        return start_offset, page[START_OFFSET], end_offset

    def _read_version(self, times: FileTimes) -> int:
        """Only the start that the files show. The page has the end, but it does not know of retention."""
        return super()._start(self._names())

    @override
    def _find_record(self, offset: int, place: Place | None = None) -> Record | None:
        (host := self._host).check()
        page = host._page or host.join()
        if offset < page[START_OFFSET] or page[HAS_FAILED]:
            return None
        return LogInFiles._find_record(self, offset, place)

    def _truncation_watch(self, offset: int) -> TruncationWatch:
        return OwnTruncations(self._topic_partition, [], lambda function: function())

    # --- deleting records ---

    def _delete_before(self, offset: int) -> int:
        self._replace_lookup(None)  # Its open files would keep their space.
        self._host.delete_before(offset)
        return self.start_offset

    def _delete_in_background(self, offset: int) -> None:
        self._host.delete_before(offset, wait=False)

    def _may_delete_finished(self) -> bool:
        return super()._may_delete_finished() and self._host.may_delete_finished()

    def _finished_offset(self, readers: NamedReaders, least: int) -> int | None:
        offset = super()._finished_offset(readers, least)
        return offset if offset is not None and self._host.hide_finished(offset) else None

    def _first_segment_end(self) -> int:
        return min(self._names().bases[1:2], default=LONG_MAX)

    def truncate_to(self, offset: int) -> NoReturn:
        """Always raises ConfigError. A shared log cannot be truncated, because other processes rely on the records that
        they have appended.
        """
        raise ConfigError(
            "truncate_to is not possible with shared=True: open the log in a single process, without shared=True"
        )

    def compact(self) -> None:
        """Compacts the log now, like `Log.compact`. Appends can continue in the meantime."""
        self._replace_lookup(None)
        self._host.compact()

    def _tend(self) -> None:
        self._replace_lookup(None)
        self._host.tend()

    # --- the end ---

    @property
    def is_closed(self) -> bool:
        """True once the log has been closed."""
        return self._is_closed

    def close(self) -> None:
        """Writes the records of all open batches, flushes the log and closes it, like `Log.close`. The last process to
        close the log unlocks the directory.
        """
        end_reads = super().close
        self._host.run_to_end(lambda: close_all([*self._last_writes(), end_reads, self._host.close]))


def open_shared(
    path: str | os.PathLike[str],
    options: Mapping[str, OptionValue],
    readers: NamedReaders | None,
    undo: ExitStack,
    *,
    clock: Clock | None,
    background: bool,
) -> SharedHost:
    """Opens or creates the log. `undo` gets the call that leaves it again."""
    if path == MEMORY:
        raise ValueError("shared=True needs a directory, because other processes cannot find a log in memory")
    config = log_config(topic_configs(options))
    for name in REFUSED_OPTIONS:
        if getattr(config, name) != getattr(LogConfig(), name):
            raise InvalidConfigError(f"{name}: this option is not possible with shared=True")
    root = os.path.realpath(expand_home(path))
    check_is_single(root)
    limit_read_files()
    topic_partition = min(partitions_in(root) if os.path.isdir(root) else (), default=ONLY)
    own_options = options_of_member(config, readers)
    host = SharedHost(root, topic_partition, config, own_options, clock or SystemClock(), background=background)
    undo.callback(host.close)
    host.join()
    warn_of_large_segments(root, config)
    return host
