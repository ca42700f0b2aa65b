"""The rules of a topic for appends, and their rare steps. `_native/log/append_rules.pyx` checks each batch.

Invalid records are reported one by one (KIP-467). A batch is rebuilt only if the topic has another compression (rule
stamp-in-place).
"""

from collections.abc import Callable, Iterator
from itertools import islice
from typing import NamedTuple, override

from kstore._native.batches.batch import HEADER_SIZE, LOG_APPEND_TIME, RecordBatch
from kstore._native.batches.builder import finish_packed
from kstore._native.compression_types import COMPRESSION_NAMES
from kstore._native.log.append_rules import CLIENT, COORDINATOR, AppendRulesCore, CheckedBatch, single_batch
from kstore._native.log.log import LogAppendInfo
from kstore.common.late_imports import load
from kstore.errors import InvalidRecordError, InvalidTimestampError, KstoreError, MessageTooLargeError
from kstore.log.config import LogConfig
from kstore.model import LONG_MAX, NO_TIMESTAMP, TopicPartition

__all__ = ["CLIENT", "COORDINATOR", "AppendRules", "CheckedBatch", "LogAppendInfo", "SlowBatchError", "single_batch"]

# Maximum number of record errors in a response. A compressed batch of 1 MiB may have a million invalid records.
MAX_RECORD_ERRORS = 1000


class SlowBatchError(KstoreError):
    """A batch is too slow to check on the event loop. `check` runs in a thread, and its result is passed to a second
    append."""

    def __init__(self, check: Callable[[], CheckedBatch]) -> None:
        super().__init__("this batch must be checked in another thread")
        self.check = check


class InvalidRecord(NamedTuple):
    index_in_batch: int
    reason: str
    has_bad_timestamp: bool = False


class AppendRules(AppendRulesCore):
    """The configuration of a partition that concerns appends."""

    __slots__ = ("compression_level", "timestamp_type")

    def __init__(self, topic_partition: TopicPartition, config: LogConfig) -> None:
        self.topic_partition = topic_partition
        self.max_message_bytes = config.max_message_bytes
        self.max_decompressed_message_bytes = config.max_decompressed_message_bytes
        self.compact = config.compact
        self.timestamp_type = config.timestamp_type
        self.log_append_time = self.timestamp_type == LOG_APPEND_TIME
        self.timestamp_before_max_ms = config.timestamp_before_max_ms
        self.timestamp_after_max_ms = config.timestamp_after_max_ms
        self.target_compression = config.target_compression
        self.compression_level = config.compression_level

    @override
    def slow_error(self, batch: RecordBatch, now_ms: int, origin: str) -> SlowBatchError:
        own = RecordBatch(batch.buffer, batch.position)  # `batch` goes on to the next one of the request
        return SlowBatchError(lambda: CheckedBatch(self.check(own, now_ms, origin), self))

    @override
    def check_each_record(self, batch: RecordBatch, now_ms: int) -> None:
        """Raises an error that lists the first MAX_RECORD_ERRORS invalid records (KIP-467)."""
        found = list(islice(self._invalid_records(batch, now_ms), MAX_RECORD_ERRORS))
        if found:
            raise _refusal(found)

    def _invalid_records(self, batch: RecordBatch, now_ms: int) -> Iterator[InvalidRecord]:
        earliest, latest = now_ms - self.timestamp_before_max_ms, now_ms + self.timestamp_after_max_ms
        max_size = self.max_decompressed_message_bytes if batch.compression else LONG_MAX
        for index, (timestamp, size, has_key) in enumerate(batch._outlines()):
            if size > max_size:
                limit = f"max.decompressed.message.bytes of {self.topic_partition} is {max_size}"
                yield InvalidRecord(index, f"record {index} decompresses to {size} bytes, but {limit}")
            elif self.compact and not has_key:
                yield InvalidRecord(index, f"{self.topic_partition} is compacted: each record needs a key")
            elif not self.log_append_time and timestamp != NO_TIMESTAMP:
                if not earliest <= timestamp <= latest:
                    reason = f"record {index} has the timestamp {timestamp}, not in [{earliest}, {latest}]"
                    yield InvalidRecord(index, reason, has_bad_timestamp=True)
            elif batch.timestamp_type == LOG_APPEND_TIME:
                reason = f"record {index} claims to have its timestamp from a broker (LogAppendTime)"
                yield InvalidRecord(index, reason, has_bad_timestamp=True)

    @override
    def recompress(self, batch: RecordBatch) -> RecordBatch:
        """The same records with the topic's compression. They are processed in pieces, to limit the memory use."""
        load("kstore._native.compression", "kstore._native.decompression")
        from kstore._native.compression import compress_pieces
        from kstore._native.decompression import decompress_pieces

        data = bytearray(batch.memoryview()[:HEADER_SIZE])
        packed = batch.memoryview()[HEADER_SIZE:]
        records = decompress_pieces(batch.compression, packed) if batch.compression else (packed,)
        for piece in compress_pieces(self.target_compression, records, self.compression_level):
            data += piece
            if len(data) > self.max_message_bytes:
                raise MessageTooLargeError(
                    f"{self.topic_partition} accepts batches of up to {self.max_message_bytes} bytes, but this one is"
                    f" larger with compression.type={COMPRESSION_NAMES[self.target_compression]}"
                )
        return RecordBatch(finish_packed(data, self.target_compression))


def _refusal(records: list[InvalidRecord]) -> InvalidTimestampError | InvalidRecordError:
    """The error for a batch with these records. Its message names the first three."""
    more = f" and {len(records) - 3} more" if len(records) > 3 else ""
    reasons = "; ".join(each.reason for each in records[:3]) + more
    error: InvalidTimestampError | InvalidRecordError
    if any(each.has_bad_timestamp for each in records):
        error = InvalidTimestampError(f"records refused, some because of their timestamps: {reasons}")
    else:
        error = InvalidRecordError(f"records refused: {reasons}")
    error.record_errors = [(each.index_in_batch, each.reason) for each in records]
    return error
