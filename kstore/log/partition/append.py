"""Checks a batch before a leader appends it, and sets its offset, leader epoch and timestamps.

The order of the checks is Kafka's, because clients see the first error: offsets and size of the batch, CRC, counts and
flags, then the records (UnifiedLog.analyzeAndValidateRecords, LogValidator.java; KIP-467 for the errors of single
records). A batch is changed in place, because the CRC does not cover base offset and leader epoch. It is rebuilt only
if the topic has another compression (rule stamp-in-place).
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

from kstore._native.batches.batch import COMPRESSION_NAMES, CREATE_TIME, HEADER_SIZE, LOG_OVERHEAD, RecordBatch
from kstore._native.batches.builder import finish_packed
from kstore._native.hot_fields import AppendRulesFields
from kstore._native.log.leader_append import LogAppendInfo
from kstore.errors import (
    CorruptRecordError,
    DecompressionLimitError,
    InvalidProduceError,
    InvalidRecordError,
    InvalidTimestampError,
    KstoreError,
    MessageTooLargeError,
    UnsupportedForMessageFormatError,
)
from kstore.log.config import LOG_APPEND_TIME, PRODUCER_COMPRESSION, LogConfig
from kstore.model import LONG_MAX, NO_TIMESTAMP, TopicPartition

if TYPE_CHECKING:
    from typing_extensions import Buffer

__all__ = ["AppendRules", "CheckedBatch", "LogAppendInfo", "SlowBatchError", "check", "single_batch", "stamp"]

CLIENT = "client"
COORDINATOR = "coordinator"
REPLICATION = "replication"

# Minimum value of the length field, in any record format. A smaller one is damage (LegacyRecord.java).
MIN_LENGTH = 14

# Limits for a check on the event loop, about 2 ms each. Elsewhere a batch may decompress to any size, because producers
# fill it by its compressed size: 1 MB of equal records are several GB.
QUICK_DECOMPRESSED_BYTES = 2 * 1024 * 1024
QUICK_RECOMPRESSED_BYTES = 64 * 1024
QUICK_RECORDS = 4096

# Maximum number of record errors in a response. A compressed batch of 1 MiB may have a million invalid records.
MAX_RECORD_ERRORS = 1000


class AppendRules(AppendRulesFields):
    """The configuration of a partition that concerns appends."""

    __slots__ = ("compression_level", "timestamp_type", "topic_partition")

    def __init__(self, topic_partition: TopicPartition, config: LogConfig) -> None:
        self.topic_partition = topic_partition
        self.max_message_bytes = config.max_message_bytes
        self.compact = config.compact
        self.timestamp_type = config.timestamp_type
        self.log_append_time = self.timestamp_type == LOG_APPEND_TIME
        self.timestamp_before_max_ms = config.timestamp_before_max_ms
        self.timestamp_after_max_ms = config.timestamp_after_max_ms
        self.target_compression = config.target_compression
        self.compression_level = config.compression_level


def single_batch(buffer: "Buffer", position: int, size: int) -> RecordBatch:
    """The single batch of a produce request. An incomplete second one is ignored, a complete one is refused.

    Raises InvalidProduceError if there is no complete batch of format 2, CorruptRecordError if it is damaged.
    """
    if size <= 0:
        raise InvalidProduceError("there is no record batch for this partition")
    limit = position + size
    try:
        batch = RecordBatch(buffer, position, limit)
    except UnsupportedForMessageFormatError as error:
        raise InvalidProduceError(f"only message format 2 is taken: {error}") from error
    except CorruptRecordError as error:
        if _is_cut(buffer, position, size):
            raise InvalidProduceError(f"there is no whole record batch in {size} bytes") from error
        raise
    end = position + batch.size_in_bytes
    if end != limit:
        try:
            RecordBatch(buffer, end, limit)
        except CorruptRecordError:
            return batch
        raise InvalidProduceError("a produce request may hold only one record batch for each partition")
    return batch


def _is_cut(buffer: "Buffer", position: int, size: int) -> bool:
    """True if the bytes may be the start of a longer batch (ByteBufferLogInputStream.java)."""
    if size <= LOG_OVERHEAD:
        return True
    length = int.from_bytes(memoryview(buffer)[position + 8 : position + LOG_OVERHEAD], "big", signed=True)
    return length >= MIN_LENGTH and LOG_OVERHEAD + length > size


class CheckedBatch(NamedTuple):
    """A valid batch, recompressed if necessary. It is ready for `stamp`."""

    batch: RecordBatch
    rules: AppendRules


class SlowBatchError(KstoreError):
    """A batch is too slow to check on the event loop. `check` runs in a thread, and its result is passed to a second
    append."""

    def __init__(self, check: Callable[[], CheckedBatch]) -> None:
        super().__init__("this batch must be checked in another thread")
        self.check = check


def check(batch: RecordBatch, rules: AppendRules, *, now_ms: int, origin: str, wait: bool = True) -> RecordBatch:
    """Checks a batch, and recompresses it if the topic has another compression. Returns the batch to append.

    Raises MessageTooLargeError, CorruptRecordError, InvalidRecordError, InvalidTimestampError, and without `wait`
    SlowBatchError.
    """
    client = origin == CLIENT
    compression = batch.compression
    target = rules.target_compression
    in_place = target in (PRODUCER_COMPRESSION, compression) or (not compression and batch.is_control)
    if client and batch.base_offset != 0:
        raise InvalidRecordError(
            f"{rules.topic_partition}: a client's batch begins at offset 0, this one at {batch.base_offset}"
        )
    if batch.size_in_bytes > rules.max_message_bytes:
        raise MessageTooLargeError(
            f"{rules.topic_partition} takes batches of up to {rules.max_message_bytes} bytes,"
            f" this one has {batch.size_in_bytes}"
        )
    if not wait and not in_place and batch.size_in_bytes > QUICK_RECOMPRESSED_BYTES:
        raise _slow(batch, rules, now_ms, origin)
    if not batch.is_crc_valid():
        raise CorruptRecordError(
            f"the batch for {rules.topic_partition} is damaged: its CRC field {batch.crc:#010x} is wrong"
        )
    if client:
        _check_header(batch, rules)
    # Offset deltas other than 0, 1, 2 ... are refused. Kafka corrects some of them for clients older than format 2.
    try:
        summary = batch.check_records(None if wait else QUICK_DECOMPRESSED_BYTES)
    except DecompressionLimitError:
        raise _slow(batch, rules, now_ms, origin) from None
    if not wait and not in_place and summary.size_in_bytes > QUICK_RECOMPRESSED_BYTES:
        raise _slow(batch, rules, now_ms, origin)
    if (
        (rules.compact and summary.has_null_key)
        or batch.timestamp_type == LOG_APPEND_TIME
        or summary.max_timestamp - now_ms > rules.timestamp_after_max_ms
        or (
            rules.timestamp_before_max_ms != LONG_MAX and now_ms - summary.min_timestamp > rules.timestamp_before_max_ms
        )
    ):
        if not wait and summary.count > QUICK_RECORDS:
            raise _slow(batch, rules, now_ms, origin)
        _check_each_record(batch, rules, now_ms)
    if not in_place:
        batch = _recompress(batch, rules)
    if not rules.log_append_time:
        # Recomputes the CRC only if a field changes.
        batch.set_timestamps(CREATE_TIME, summary.max_timestamp)
    return batch


def stamp(batch: RecordBatch, rules: AppendRules, *, base_offset: int, leader_epoch: int, now_ms: int) -> None:
    """Sets base offset and leader epoch of a checked batch, and the timestamp for LogAppendTime."""
    batch.stamp(base_offset, leader_epoch)
    if rules.log_append_time:
        batch.set_timestamps(LOG_APPEND_TIME, now_ms)


def _slow(batch: RecordBatch, rules: AppendRules, now_ms: int, origin: str) -> SlowBatchError:
    return SlowBatchError(lambda: CheckedBatch(check(batch, rules, now_ms=now_ms, origin=origin), rules))


def _check_header(batch: RecordBatch, rules: AppendRules) -> None:
    count = batch.count
    if count <= 0 or batch.last_offset_delta < 0:
        raise InvalidRecordError(
            f"the batch for {rules.topic_partition} claims {count} records and the last offset delta"
            f" {batch.last_offset_delta}"
        )
    if batch.last_offset_delta + 1 != count:
        raise InvalidRecordError(
            f"the batch for {rules.topic_partition} claims {count} records, and offsets for"
            f" {batch.last_offset_delta + 1}"
        )
    if batch.is_control:
        raise InvalidRecordError(
            f"the batch for {rules.topic_partition} is a control batch, which only a broker writes"
        )
    if batch.producer_id >= 0 and batch.base_sequence < 0:
        raise InvalidRecordError(
            f"the batch for {rules.topic_partition} has producer id {batch.producer_id}, but the sequence"
            f" {batch.base_sequence}"
        )


def _check_each_record(batch: RecordBatch, rules: AppendRules, now_ms: int) -> None:
    """Raises an error that lists the first MAX_RECORD_ERRORS invalid records (KIP-467)."""
    errors: list[tuple[int, str]] = []
    bad_timestamp = False
    earliest = now_ms - rules.timestamp_before_max_ms
    latest = now_ms + rules.timestamp_after_max_ms
    for index, record in enumerate(batch.records()):
        if len(errors) == MAX_RECORD_ERRORS:
            break
        if rules.compact and record.key is None:
            errors.append(
                (
                    index,
                    f"{rules.topic_partition} is compacted: each record needs a key",
                )
            )
        elif not rules.log_append_time and record.timestamp != NO_TIMESTAMP:
            if not earliest <= record.timestamp <= latest:
                bad_timestamp = True
                errors.append(
                    (
                        index,
                        f"record {index} has the timestamp {record.timestamp}, not in [{earliest}, {latest}]",
                    )
                )
        elif batch.timestamp_type == LOG_APPEND_TIME:
            bad_timestamp = True
            errors.append(
                (
                    index,
                    f"record {index} claims to have its timestamp from a broker (LogAppendTime)",
                )
            )
    if not errors:
        return
    error: InvalidTimestampError | InvalidRecordError
    if bad_timestamp:
        error = InvalidTimestampError(f"records refused, some for their timestamps: {_some(errors)}")
    else:
        error = InvalidRecordError(f"records refused: {_some(errors)}")
    error.record_errors = errors
    raise error


def _some(errors: list[tuple[int, str]]) -> str:
    """The first three errors, for the message."""
    more = f" and {len(errors) - 3} more" if len(errors) > 3 else ""
    return "; ".join(text for _, text in errors[:3]) + more


def _recompress(batch: RecordBatch, rules: AppendRules) -> RecordBatch:
    """The same records with the topic's compression. They are processed in pieces, to limit the memory use."""
    from kstore._native.compression import compress_pieces, decompress_pieces

    data = bytearray(batch.memoryview()[:HEADER_SIZE])
    packed = batch.memoryview()[HEADER_SIZE:]
    records = decompress_pieces(batch.compression, packed) if batch.compression else (packed,)
    for piece in compress_pieces(rules.target_compression, records, rules.compression_level):
        data += piece
        if len(data) > rules.max_message_bytes:
            raise MessageTooLargeError(
                f"{rules.topic_partition} takes batches of up to {rules.max_message_bytes} bytes, this one has more"
                f" with compression.type={COMPRESSION_NAMES[rules.target_compression]}"
            )
    return RecordBatch(finish_packed(data, rules.target_compression))
