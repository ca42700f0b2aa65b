"""The source of a log that this process can also write. It does the work behind the methods of `writable.py`."""

from abc import abstractmethod
from collections.abc import Callable
from typing import NamedTuple

from kstore._native.batches.builder import BatchBuilder
from kstore._native.compression_types import GZIP, PRODUCER_COMPRESSION
from kstore._native.monitor import Monitor
from kstore.common.late_imports import load
from kstore.embedded.encoder import Encoder
from kstore.embedded.log_calls import WritableSourceCore
from kstore.embedded.message import Message
from kstore.embedded.reading.source import Source
from kstore.log.config import LogConfig
from kstore.log.partition.append import AppendRules
from kstore.replica.partition import Partition

# (batch, now_ms, expected_offset, its builder) -> its first offset
type AppendBatch = Callable[[bytearray, int, int | None, BatchBuilder], int]


class UnflushedWrites(NamedTuple):
    """For a writer of a durable log that lets many appends share one flush. None of these keeps the source alive."""

    append: AppendBatch
    # Makes the records below an offset durable.
    flush_to: Callable[[int], None]
    # Lets the disk begin with the records that are written so far, without waiting for it.
    start_writeback: Callable[[], None]


class WritableSource(WritableSourceCore, Source):
    def _prepare_writing(self, compression: int, level: int | None, warnings_given: set[str]) -> None:
        """Creates the encoder, and imports its codec."""
        config = self.config
        if config.target_compression != PRODUCER_COMPRESSION:
            # Use the compression of the topic, so that the append does not recompress the batches.
            compression, level = config.target_compression, config.compression_level
        if compression:
            load("kstore._native.compression", "kstore._native.decompression")
        if compression == GZIP:
            load("zlib_ng.zlib_ng")  # The background thread compacts with it, and must not import.
        self.encoder = Encoder(compression, level, Message, warnings_given, self.clock())
        # The encoder must not keep this object alive. Only a log with a partition can get another configuration.
        partition = self.partition
        self.encoder.retention_ms = lambda: _retention_of(config if partition is None else partition.log.config)

    @property
    @abstractmethod
    def config(self) -> LogConfig: ...

    @property
    @abstractmethod
    def may_wait(self) -> bool:
        """True if an append may wait for the thread of a broker, or for an fsync that `unflushed_writes` lacks."""

    @abstractmethod
    def batch_writer(self) -> tuple[Monitor, AppendBatch, Partition | AppendRules]:
        """The lock that an append needs, a function that appends without a reference to this object, and its rules."""

    @abstractmethod
    def unflushed_writes(self) -> UnflushedWrites | None:
        """None unless each append of this process has to be flushed by its caller's thread."""

    @abstractmethod
    def flush(self) -> None: ...

    @abstractmethod
    def tend(self) -> None: ...

    @abstractmethod
    def delete_before(self, offset: int) -> int:
        """Deletes the records before `offset`, and returns the new start offset."""

    @abstractmethod
    def delete_in_background(self, offset: int) -> None:
        """As `delete_before`. The background work that follows deletes the files."""

    @abstractmethod
    def first_segment_end(self) -> int:
        """Returns the end offset of the first segment, or LONG_MAX if that is the active one."""

    def has_own_root(self) -> bool:
        """False if the directory above the partition belongs to a store or a broker."""
        return True

    def is_compacted(self) -> bool:
        return self.config.compact

    def retention_ms(self) -> int:
        return _retention_of(self.config)

    def may_delete_finished(self) -> bool:
        """False if another process may have readers that this one does not know."""
        return True

    def hide_finished(self, offset: int) -> bool:
        """Tells the other processes that the records before `offset` will be deleted. False if they must stay."""
        return True


def _retention_of(config: LogConfig) -> int:
    return config.retention_ms if config.delete else -1
