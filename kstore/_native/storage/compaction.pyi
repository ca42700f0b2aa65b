"""The inner loops of compaction: the offset map of the keys, and the choice of the records to keep.

Plain batches are processed by the chunk, without the GIL. They are uncompressed and no markers, and their transaction,
if any, is known. The loop stops at any other batch, which the caller handles. `check_chunk` checks the CRCs before, and
`Compactor.finish` writes the new ones (ks_offset_map.h, ks_compact.h; LogCleaner.scala, SkimpyOffsetMap.java,
MemoryRecords.filterTo).
"""

from collections.abc import Iterable
from typing import Final, final

from typing_extensions import Buffer

from kstore._native.batches.batch import RecordBatch

END: Final = 0
OTHER: Final = 1
FULL: Final = 2
ENTRY_SIZE: Final = 24

def siphash128(key: bytes, data: bytes) -> bytes:
    """SipHash-2-4 with 16 bytes of output, for a test against other implementations."""

@final
class OpenTransactions:
    """The transactions that are open at the current position, so that the caller handles only the first batch of each.

    They are valid for batches that end below `known_until`, where the next aborted transaction begins. If there are
    more than 32, the caller handles every batch of the others.
    """

    def __init__(self) -> None: ...
    def begin(self, producer_id: int, is_aborted: bool, known_until: int) -> None: ...
    def end(self, producer_id: int, known_until: int) -> None: ...

@final
class OffsetMap:
    """The offset of the last record of each key. Keys are compared by their hash of 128 bits."""

    def __init__(self, slots: int, *, load_factor: float = 0.9) -> None:
        """Reserves 24 bytes for each slot; unused ones take no memory. Raises MemoryError."""

    @property
    def slots(self) -> int: ...
    @property
    def limit(self) -> int:
        """Maximum number of keys. At least one slot stays free."""

    @property
    def latest_offset(self) -> int:
        """The map has all keys up to this offset. -1 if it is empty."""

    @latest_offset.setter
    def latest_offset(self, offset: int) -> None: ...
    def put(self, key: bytes, offset: int) -> bool:
        """Stores the offset of a key. Returns False, and changes nothing, if the map is full."""

    def get(self, key: bytes) -> int:
        """The offset of a key, or -1 for an unknown key."""

    def index_chunk(
        self, data: Buffer, position: int, start_offset: int, transactions: OpenTransactions | None = None
    ) -> tuple[int, int]:
        """Adds the keys of the records from `start_offset` on, in the plain batches from `position` on.

        Returns the position where it stopped, and the reason: END after the last whole batch, OTHER at a batch that is
        not plain, FULL. Raises InvalidRecordError, CorruptRecordError, UnsupportedForMessageFormatError.
        """

    def index_batch(self, batch: RecordBatch, start_offset: int) -> bool:
        """Adds the keys of one batch, which may be compressed. False if the map is full before its end."""

    def __len__(self) -> int: ...

def check_chunk(data: Buffer, position: int) -> int:
    """Checks the CRC of all whole batches in `data` from `position` on, and returns their total size.

    Raises CorruptRecordError, with `position` and `offset`, for a damaged batch.
    """

@final
class Compactor:
    """Collects the remaining records in an output buffer, until `clear`."""

    def __init__(
        self,
        offset_map: OffsetMap,
        *,
        now_ms: int,
        delete_retention_ms: int,
        round_last_offset: int = -1,
        last_batches: Iterable[tuple[int, int, int]] = (),
        transactions: OpenTransactions | None = None,
        room: int = ...,
    ) -> None:
        """Creates a compactor with an empty output.

        `last_batches` has (producer id, last offset or -1, epoch) of all producers that may continue. Their headers
        stay, and so does that of the batch which ends at `round_last_offset`.
        """

    @property
    def map(self) -> OffsetMap: ...
    @property
    def records_read(self) -> int: ...
    @property
    def records_kept(self) -> int: ...
    @property
    def next_horizon(self) -> int:
        """The earliest delete horizon from `now_ms` on of a tombstone or marker that stays; 2**63 - 1 if none."""

    @property
    def records_without_key(self) -> int: ...
    @property
    def size(self) -> int:
        """Bytes in the output."""

    def compact_chunk(self, data: Buffer, position: int) -> tuple[int, int]:
        """Compacts the plain batches from `position` on.

        Returns the position where it stopped, and the reason: END after the last whole batch, OTHER at a batch that is
        not plain, FULL if the output must be written first.
        """

    def compact_batch(self, batch: RecordBatch, *, discard: bool = False, marker_is_free: bool = False) -> bool:
        """Compacts one batch of any kind. False if the output must be written first; then nothing has changed.

        `discard` removes all its records. `marker_is_free` means that the transaction of this marker has no records
        left. Such a marker is removed after its delete horizon, which is set now if it has none.
        """

    def finish(self) -> bytearray:
        """Completes the batches in the output and returns it. Its first `size` bytes are valid."""

    def index_points(
        self, position: int, since: int, interval: int, max_timestamp: int, max_timestamp_offset: int
    ) -> tuple[list[tuple[int, int, int, int]], int, int, int]:
        """The index entries of an output that is written at `position` of a segment, `since` bytes after the last
        entry.

        Returns (last offset, position, largest timestamp, its offset) of each entry; then the new values of `since`,
        `max_timestamp` and `max_timestamp_offset`.
        """

    def clear(self) -> None: ...
