"""Deadlines of one shard. Each key has at most one.

Every heartbeat moves a deadline to a later time. That costs one store in a dict, because the heap keeps the old entry
and moves it only when it comes up. Each key has at most one valid heap entry, so heartbeats do not grow the heap.
Entries of cancelled keys are removed when they are the majority.
"""

cimport cython

from heapq import heapify, heappop, heappush, heapreplace

Key = tuple[str, ...]

# A smaller heap keeps the entries of cancelled keys.
SMALL_HEAP = 64


@cython.final
@cython.auto_pickle(True)
cdef class Timers:
    def __init__(self):
        self._deadlines, self._heap, self._entries = {}, [], {}

    def __len__(self):
        return len(self._deadlines)

    def __contains__(self, key):
        return key in self._deadlines

    def set(self, key, deadline_ms):
        """Sets or moves the deadline of the key."""
        self._deadlines[key] = deadline_ms
        entry_ms = self._entries.get(key)
        if entry_ms is None or deadline_ms < entry_ms:
            self._entries[key] = deadline_ms
            heappush(self._heap, (deadline_ms, key))

    def cancel(self, key):
        self._deadlines.pop(key, None)
        if len(self._heap) > 2 * len(self._deadlines) + SMALL_HEAP:
            self._entries = dict(self._deadlines)
            self._heap = [(deadline, key) for key, deadline in self._deadlines.items()]
            heapify(self._heap)

    @property
    def next_deadline_ms(self):
        cdef list heap = self._heap
        while heap:
            entry_ms, key = heap[0]
            if self._entries.get(key) != entry_ms:
                heappop(heap)  # replaced by an earlier entry
                continue
            deadline = self._deadlines.get(key)
            if deadline == entry_ms:
                return entry_ms
            if deadline is None:
                heappop(heap)
                del self._entries[key]
            else:
                self._entries[key] = deadline
                heapreplace(heap, (deadline, key))
        return None

    def pop_due(self, monotonic_ms):
        """Removes and returns the earliest key whose deadline has passed. Returns only one, because its handler may
        move the deadlines of others."""
        deadline = self.next_deadline_ms
        if deadline is None or deadline > monotonic_ms:
            return None
        _, key = heappop(self._heap)
        del self._entries[key], self._deadlines[key]
        return key
