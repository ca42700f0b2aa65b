"""Checks the batches that a follower has fetched, and collects what its log needs to append them.

Most batches have no producer id and the same leader epoch. No Python object is created for them.
"""

from typing import final

from typing_extensions import Buffer

from kstore._native.batches.batch import RecordBatch

@final
class ReplicatedBatches:
    """The batches in `records`, from `position` on, that a follower with the log end offset `next_offset` may append.

    They end before an incomplete batch, and before the first one with a leader epoch above `max_leader_epoch`.
    `records` must not change while this object is in use.
    """

    def __init__(
        self, records: Buffer, position: int = 0, limit: int = -1, *, next_offset: int, max_leader_epoch: int
    ) -> None:
        """Checks the batches. Raises CorruptRecordError for a wrong CRC or length, UnsupportedForMessageFormatError."""

    @property
    def position(self) -> int: ...
    @property
    def size_in_bytes(self) -> int:
        """Total size of the batches; 0 if there is none."""

    @property
    def first_offset(self) -> int:
        """Base offset of the first batch; -1 if there is none."""

    @property
    def next_offset(self) -> int:
        """The last offset + 1."""

    @property
    def max_timestamp(self) -> int:
        """The largest timestamp, or -1."""

    @property
    def last_leader_epoch(self) -> int:
        """Leader epoch of the last batch; -1 if there is none."""

    @property
    def epochs(self) -> list[tuple[int, int]]:
        """(leader epoch, base offset) of the first batch, and of each batch with another epoch than the previous one.
        Batches without an epoch are skipped."""

    @property
    def with_producer(self) -> list[RecordBatch]:
        """The batches with a producer id."""

    @property
    def misplaced(self) -> RecordBatch | None:
        """The first batch with invalid offsets, or None: they begin below `next_offset`, are too large, or end before
        they begin. This batch and the following ones are not included."""
