from collections.abc import Iterator
from typing import Final, final

from typing_extensions import Buffer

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
    """A view of the batch that begins at `position` of `buffer`; bytes from `limit` (-1: the end) on are not
    read."""

    def __init__(self, buffer: Buffer, position: int = 0, limit: int = -1) -> None:
        """Creates the view.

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
        """Position of the batch in the file that it was read from; -1 if it is not from a file."""

    @property
    def size_in_bytes(self) -> int: ...
    @property
    def base_offset(self) -> int: ...
    @property
    def last_offset(self) -> int: ...
    @property
    def next_offset(self) -> int: ...
    @property
    def partition_leader_epoch(self) -> int: ...
    @property
    def magic(self) -> int: ...
    @property
    def crc(self) -> int: ...
    @property
    def attributes(self) -> int: ...
    @property
    def compression(self) -> int:
        """The codec's id, 0 to 7; above 4 there is no codec."""

    @property
    def timestamp_type(self) -> int: ...
    @property
    def is_transactional(self) -> bool: ...
    @property
    def is_control(self) -> bool: ...
    @property
    def has_delete_horizon(self) -> bool:
        """True if the base timestamp is the delete horizon (KIP-534)."""

    @property
    def last_offset_delta(self) -> int: ...
    @property
    def base_timestamp(self) -> int: ...
    @property
    def max_timestamp(self) -> int: ...
    @property
    def producer_id(self) -> int: ...
    @property
    def producer_epoch(self) -> int: ...
    @property
    def base_sequence(self) -> int: ...
    @property
    def last_sequence(self) -> int:
        """Base sequence + last offset delta, wrapping to 0 after 2^31 - 1; -1 without a sequence."""

    @property
    def count(self) -> int:
        """Number of records according to the header; 0 is legal in a compacted log."""

    def is_crc_valid(self) -> bool: ...
    def ensure_valid(self) -> int:
        """Raises CorruptRecordError with `offset` and `position` when the CRC does not match."""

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

    def records(self, max_bytes: int | None = None) -> Iterator[Record]:
        """The records as objects, decompressed piece by piece. Raises as check_records, at the bad record, but does
        not judge offset deltas; a header key that is not UTF-8 is an InvalidRecordError here."""

    def control_record(self) -> tuple[int, int] | None:
        """(type, coordinator epoch) of a control batch's first record; the epoch is -1 but for transaction
        markers. None when the batch is empty."""

    def __buffer__(self, flags: int, /) -> memoryview:
        """The bytes of the batch, for reading."""

    def memoryview(self) -> memoryview: ...
    def to_bytes(self) -> bytes: ...
    def __len__(self) -> int:
        """The size of the batch in bytes."""

def iter_batches(
    buffer: Buffer, position: int = 0, limit: int = -1, *, allow_partial_tail: bool = False
) -> Iterator[RecordBatch]: ...
