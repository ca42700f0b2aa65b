"""Appends and single reads of the partitions behind one lock. `embedded/host.py` has the subclass."""

from collections.abc import Callable
from threading import Lock

from kstore._native.batches.record import Record
from kstore._native.log.log import LogCore
from kstore.log.partition.append import LogAppendInfo
from kstore.replica.partition import Partition

def check_next_offset(log: LogCore, expected_offset: int | None) -> int:
    """Raises OffsetConflictError if the log does not end at `expected_offset`."""

class HostCore:
    lock: Lock
    refusal: str | None
    _waiting: int
    _watchers: dict[tuple[str, int], list[tuple[Callable[[], bool], Callable[[], object]]]]
    _is_tended: bool
    _index_blocks: dict[int, bytes]

    def append(self, partition: Partition, data: bytearray, now_ms: int, expected_offset: int | None) -> LogAppendInfo:
        """Calls `_after_append` if a reader waits or `_is_tended` is false, and `flush` for `flush.messages`."""

    def find_record(self, partition: Partition, offset: int) -> Record | None:
        """See `Host.find_record`. The lock is not held while the disk is read."""
