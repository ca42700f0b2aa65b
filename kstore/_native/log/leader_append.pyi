"""The append of an ordinary batch by a leader, and what follows every append to a segment.

An ordinary batch is one that a producer without errors sends to a log without problems: valid, quick to check, stored
as it is, in the sequence of a known producer. Markers of transactions and records of coordinators are ordinary too.
"""

from typing import TYPE_CHECKING

from kstore._native.hot_fields import LogFields, SegmentFields

if TYPE_CHECKING:
    from typing_extensions import Buffer

class LogAppendInfo:
    """Result of an append. For a duplicate the offsets are those of the existing batch.

    `first_offset` is -1 if there was nothing to append. `log_append_time` is -1 for a topic with CreateTime.
    """

    def __init__(
        self,
        first_offset: int,
        last_offset: int,
        log_append_time: int,
        log_start_offset: int,
        size_in_bytes: int,
        max_timestamp: int,
        record_count: int,
        is_duplicate: bool = False,
        last_leader_epoch: int = -1,
    ) -> None: ...
    @property
    def first_offset(self) -> int: ...
    @property
    def last_offset(self) -> int: ...
    @property
    def log_append_time(self) -> int: ...
    @property
    def log_start_offset(self) -> int: ...
    @property
    def size_in_bytes(self) -> int: ...
    @property
    def max_timestamp(self) -> int: ...
    @property
    def record_count(self) -> int: ...
    @property
    def is_duplicate(self) -> bool: ...
    @property
    def last_leader_epoch(self) -> int: ...

def append_ordinary(
    log: LogFields,
    buffer: Buffer,
    position: int,
    size: int,
    leader_epoch: int,
    now_ms: int,
    is_committed: bool,
    allowed_attributes: int,
) -> LogAppendInfo | None:
    """Does the same as `log.append_as_leader` in a tenth of its time, or nothing at all.

    None means that nothing has changed, and `append_as_leader` has to append the batch or to refuse it. With
    `is_committed` the high watermark moves to the new log end, because there are no followers to wait for.
    `allowed_attributes` are the bits of TRANSACTIONAL, if the partition belongs to the producer's transaction, and of
    CONTROL, if the broker itself has built the batch.
    """

def fits(segment: SegmentFields, size: int, last_offset: int, max_timestamp: int, now_ms: int) -> bool:
    """True if `size` bytes up to `last_offset` may be appended. Otherwise the log rolls (LogSegment.shouldRoll)."""

def add_index_entries(segment: SegmentFields, points: list[tuple[int, int, int, int]]) -> None:
    """Adds entries to both indexes of a segment: see `IndexPoint` in log/segment/segment_files.py.

    Never raises, because the batches are already appended and the append must succeed. A batch without an entry is
    found from the previous entry.
    """

def on_append(segment: SegmentFields, start: int, size: int, last_offset: int, max_timestamp: int) -> None:
    """Updates size, timestamps and indexes of a segment for a batch that was written at `start`. Never raises, because
    the next batch would then get the same offsets."""
