from collections.abc import Buffer, Iterator
from typing import Final, final

from kstore._native.batches.record import Record

HEADER_SIZE: Final = 61
LOG_OVERHEAD: Final = 12
CREATE_TIME: Final = 0
LOG_APPEND_TIME: Final = 1

@final
class RecordsSummary:
    @property
    def count(self) -> int: ...
    @property
    def min_timestamp(self) -> int: ...
    @property
    def max_timestamp(self) -> int: ...
    @property
    def offset_of_max_timestamp(self) -> int: ...
    @property
    def has_null_key(self) -> bool: ...
    @property
    def size_in_bytes(self) -> int: ...

@final
class RecordBatch:
    """A batch of records in Kafka's format, as it is stored in the log. `Log.read_batches` returns these objects."""

    def __init__(self, buffer: Buffer, position: int = 0, limit: int = -1) -> None:
        """Creates a view of the batch that begins at `position` of `buffer`.

        It reads no bytes from `limit` on; -1 is the end of the buffer.

        Raises CorruptRecordError (with `position`) when no whole batch lies there, and UnsupportedForMessageFormatError
        (with `position`) for message formats 0 and 1.
        """

    @property
    def buffer(self) -> Buffer: ...
    @property
    def position(self) -> int:
        """Position of the batch in its buffer."""

    @property
    def file_position(self) -> int:
        """The byte position of the batch in the file that it was read from, or -1 if it is not from a file."""

    @property
    def size_in_bytes(self) -> int:
        """The size of the batch as it is stored, including its header."""

    @property
    def base_offset(self) -> int:
        """The first offset of the batch. Compaction may have removed the record with this offset."""

    @property
    def last_offset(self) -> int:
        """The last offset of the batch. Compaction may have removed the record with this offset."""

    @property
    def next_offset(self) -> int:
        """The offset that follows the batch, which is `last_offset + 1`."""

    @property
    def partition_leader_epoch(self) -> int:
        """The epoch of the leader that appended the batch."""

    @property
    def magic(self) -> int:
        """The version of Kafka's message format, which is always 2."""

    @property
    def crc(self) -> int:
        """The CRC-32C checksum that is stored in the header."""

    @property
    def attributes(self) -> int:
        """The header's bit field, which contains the codec, the timestamp type and the flags."""

    @property
    def compression(self) -> int:
        """The id of the codec: 0 for none, 1 for gzip, 2 for snappy, 3 for lz4 and 4 for zstd. 5 to 7 are invalid."""

    @property
    def timestamp_type(self) -> int:
        """0 if the writer set the timestamps (CreateTime), and 1 if the log set them (LogAppendTime)."""

    @property
    def is_transactional(self) -> bool:
        """True if the batch is part of a transaction."""

    @property
    def is_control(self) -> bool:
        """True if the batch contains a control record, such as a transaction marker, instead of data."""

    @property
    def has_delete_horizon(self) -> bool:
        """True if `base_timestamp` holds the delete horizon: the time from which compaction may remove the batch's
        tombstones and transaction markers (KIP-534).
        """

    @property
    def last_offset_delta(self) -> int:
        """The difference between `last_offset` and `base_offset`."""

    @property
    def base_timestamp(self) -> int:
        """The time in milliseconds to which the timestamps of the records are relative."""

    @property
    def max_timestamp(self) -> int:
        """The largest timestamp in the batch, in milliseconds since the Unix epoch."""

    @property
    def producer_id(self) -> int:
        """The id of the idempotent or transactional producer that wrote the batch, or -1 for other writers."""

    @property
    def producer_epoch(self) -> int:
        """The epoch of the producer, or -1 if the batch has no producer id."""

    @property
    def base_sequence(self) -> int:
        """The producer's sequence number for the first record, or -1 if the batch has none."""

    @property
    def last_sequence(self) -> int:
        """The producer's sequence number for the last offset, or -1 if the batch has none. It is
        `base_sequence + last_offset_delta`, and wraps to 0 after 2^31 - 1.
        """

    @property
    def count(self) -> int:
        """The number of records, according to the header. It can be 0 in a compacted log."""

    def is_crc_valid(self) -> bool:
        """Returns True if the bytes of the batch match its checksum."""

    def ensure_valid(self) -> int:
        """Verifies the checksum, and raises CorruptRecordError with `offset` and `position` if it does not match."""

    def stamp(self, base_offset: int, leader_epoch: int) -> int:
        """Sets base offset and leader epoch in place; the CRC covers neither.

        Raises TypeError for a read-only buffer.
        """

    def set_timestamps(self, timestamp_type: int, max_timestamp: int) -> int:
        """Sets timestamp type and max timestamp in place, and updates the CRC. Does nothing if both are unchanged."""

    def check_records(self, max_bytes: int | None = None, consecutive: bool = True) -> RecordsSummary:
        """Walks all records, decompressing them piece by piece, to at most `max_bytes` where that is given.

        Each must be well-formed, all of them must fill the batch exactly, and offset deltas must be 0, 1, 2,
        ... up to the last offset delta; with `consecutive=False` they only rise within it (what compaction
        leaves). Raises InvalidRecordError (`record_index` is the first invalid record, if any),
        DecompressionError, DecompressionLimitError, UnsupportedCompressionTypeError.
        """

    def find_timestamp(self, timestamp: int, start_offset: int, max_bytes: int | None = None) -> tuple[int, int] | None:
        """(timestamp, offset) of the first record from `start_offset` on that is not older than `timestamp`. Raises as
        check_records."""

    def _outlines(self) -> Iterator[tuple[int, int, bool]]:
        """For each record its timestamp, its size, and whether it has a key. No record is held in memory, however
        large it is. Raises as check_records."""

    def records(self, max_bytes: int | None = None) -> Iterator[Record]:
        """Iterates over the records, and decompresses them piece by piece, up to `max_bytes` if that is given.

        Raises InvalidRecordError when it reaches a malformed record or a header name that is not UTF-8. It does not
        check the offset deltas. Also raises DecompressionError, DecompressionLimitError and
        UnsupportedCompressionTypeError.
        """

    def control_record(self) -> tuple[int, int] | None:
        """Returns the type and the coordinator epoch of a control batch's first record, or None if the batch is empty.
        A transaction marker has the type 0 for an abort, and 1 for a commit. For other types the epoch is -1.
        """

    def __buffer__(self, flags: int, /) -> memoryview:
        """The bytes of the batch, for reading."""

    def memoryview(self) -> memoryview:
        """Returns a view of the bytes of the batch, without copying them."""

    def to_bytes(self) -> bytes:
        """Returns a copy of the bytes of the batch."""

    def __len__(self) -> int:
        """The size of the batch in bytes."""

def iter_batches(
    buffer: Buffer, position: int = 0, limit: int = -1, *, allow_partial_tail: bool = False
) -> Iterator[RecordBatch]: ...
def use_crc32c_package() -> None: ...
