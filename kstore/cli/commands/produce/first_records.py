"""Keeps the second record of a partition back until the first one is acknowledged.

Sequence numbers make a broker refuse each batch after a gap. But it accepts any number from a producer that it does
not know yet (KIP-360), so a second batch could be written although the first one was refused.
"""

from functools import lru_cache

KNOWN_KEYS = 1024


class FirstRecords:
    def __init__(self, partition_count: int) -> None:
        self._count = partition_count
        # The number of the first record of each partition.
        self._numbers: dict[int, int] = {}
        self._opened: set[int] = set()

    def to_await(self, number: int, key: bytes | None, partition: int | None) -> int | None:
        """The earlier record whose acknowledgement this one needs, if any."""
        if len(self._opened) >= self._count:
            return None
        if partition is None and self._count > 1:
            if key is None:  # It may go to any partition, so it has no order to keep.
                return None
            partition = _partition_of(key, self._count)
        first = self._numbers.setdefault(partition := partition or 0, number)
        if first == number or partition in self._opened:
            return None
        self._opened.add(partition)
        return first


@lru_cache(KNOWN_KEYS)
def _partition_of(key: bytes, count: int) -> int:
    from kstore.embedded.partitioner import partition_of

    return partition_of(key, count)
