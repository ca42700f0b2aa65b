"""A memory cache for parts of archives, which are found by an offset.

A download reserves its space before it begins, and downloads that find none take turns. The blocks that a consumer
will read next have its *lease*. They are evicted last, and only for a request that waits. The block of such a request
cannot be evicted for a few seconds unless it was read, because otherwise no consumer might advance.
"""

import asyncio
from bisect import bisect_right
from collections import OrderedDict
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

PROTECTED_S = 3
# How often the first waiting download looks for blocks whose protection has ended.
CHECK_S = 0.25
# Each entry counts at least this much, for its objects in Python.
ENTRY_BYTES = 2048


@dataclass(slots=True)
class Lease:
    has_ended: bool = False


@dataclass(eq=False, slots=True)
class Entry[Value]:
    offsets: range
    size: int
    value: Value
    protected_until_s: float = 0
    leases: tuple[Lease, ...] = ()

    def add_lease(self, lease: Lease) -> None:
        self.leases = lease, *[each for each in self.leases if not each.has_ended]

    @property
    def is_leased(self) -> bool:
        return not all(each.has_ended for each in self.leases)


class Cache:
    """The space that the shelves of all partitions share. A single entry may exceed it."""

    def __init__(self, loop: asyncio.AbstractEventLoop, max_bytes: int) -> None:
        self.max_bytes = max_bytes
        self.used_bytes = 0
        self._loop = loop
        # The entry that was not used for the longest time comes first.
        self._entries: OrderedDict[Entry[Any], Shelf[Any]] = OrderedDict()
        self._turn = asyncio.Lock()
        self._has_changed = asyncio.Event()
        self._waiting = 0

    def make_room(self, size: int) -> bool:
        """Evicts entries without a lease until `size` fits, unless others wait. The caller adds its entry at once."""
        return not self._waiting and self._evict_for(size, spares_leased=True)

    async def wait_for_room(self, size: int, is_wanted: Callable[[], bool]) -> bool:
        """As `make_room`, but waits for its turn, and breaks leases. False if the space is no longer wanted."""
        self._waiting += 1
        try:
            async with self._turn:
                while is_wanted():
                    if self._evict_for(size):
                        return True
                    self._has_changed.clear()
                    with suppress(TimeoutError):
                        async with asyncio.timeout(CHECK_S):
                            await self._has_changed.wait()
                return False
        finally:
            self._waiting -= 1

    def _evict_for(self, size: int, *, spares_leased: bool = False) -> bool:
        now_s = self._loop.time()
        while self._entries and self.used_bytes + size + ENTRY_BYTES > self.max_bytes:
            oldest = next(
                (each for each in self._entries if each.protected_until_s <= now_s and not each.is_leased), None
            )
            if oldest is None and not spares_leased:
                oldest = next((each for each in self._entries if each.protected_until_s <= now_s), None)
            if oldest is None:
                return False
            self._entries[oldest].remove(oldest)
        return True

    def protect(self, entry: Entry[Any], seconds: float = PROTECTED_S) -> None:
        entry.protected_until_s = self._loop.time() + seconds

    def end_protection(self, entry: Entry[Any]) -> None:
        entry.protected_until_s = 0
        self._has_changed.set()


class Shelf[Value]:
    """The entries of one kind for one partition. Their offsets do not overlap."""

    def __init__(self, cache: Cache) -> None:
        self.cache = cache
        self._entries: list[Entry[Value]] = []

    def _index_of(self, offset: int) -> int:
        return bisect_right(self._entries, offset, key=lambda entry: entry.offsets.stop)

    def find(self, offset: int) -> Entry[Value] | None:
        index = self._index_of(offset)
        if index == len(self._entries) or offset not in (entry := self._entries[index]).offsets:
            return None
        self.cache._entries.move_to_end(entry)
        return entry

    def add(self, offsets: range, size: int, value: Value) -> Entry[Value]:
        """Replaces the entries that overlap the new one."""
        self.cache._evict_for(size)
        index, entry = self._index_of(offsets.start), Entry(offsets, size + ENTRY_BYTES, value)
        while index < len(self._entries) and self._entries[index].offsets.start < offsets.stop:
            self.remove(self._entries[index])
        self._entries.insert(index, entry)
        self.cache._entries[entry] = self
        self.cache.used_bytes += entry.size
        return entry

    def remove(self, entry: Entry[Value]) -> None:
        if self.cache._entries.pop(entry, None) is not None:
            del self._entries[self._index_of(entry.offsets.start)]
            self.cache.used_bytes -= entry.size
            self.cache.end_protection(entry)

    def clear(self) -> None:
        while self._entries:
            self.remove(self._entries[-1])
