"""The state of each record of a partition whose workers acknowledge single records (KIP-932, SharePartition.java).

    AVAILABLE --acquire--> ACQUIRED --accept--> ACKNOWLEDGED
        ^                   |   |
        +-----release-------+   +--reject, gap, or release of the last delivery--> ARCHIVED

With a dead-letter topic, a failed record is ARCHIVING, and unfinished, until its letter is written (KIP-1191).
An expired lock and a lost owner count as a release. There is no I/O and no clock here. Each operation returns its
changes for the caller to store, and `apply` replays them.

Always true:
- A record below `end_offset` is finished, unless it is in `records`.
- An operation that is refused changes nothing.
- Any prefix of the changes, or of a `snapshot`, finishes no record that the whole leaves unfinished.
"""

cimport cython
from cpython.mem cimport PyMem_Free, PyMem_Realloc
from libc.stdint cimport INT32_MAX, INT64_MAX, int32_t, int64_t
from libc.string cimport memmove

from kstore.errors import InvalidRecordStateError

UNLIMITED = INT64_MAX


@cython.final
@cython.freelist(8)
cdef class Change:
    """The records from `first_offset` to `last_offset` have this status now."""

    def __init__(
        self, int64_t first_offset, int64_t last_offset, int32_t state, int32_t count=0, int32_t cause=0,
        int64_t owner=NO_OWNER, int64_t until_ms=0,
    ):
        self.first_offset, self.last_offset = first_offset, last_offset
        self.status = Status(state, count, cause, owner, until_ms)

    @property
    def state(self):
        return self.status.state

    @property
    def count(self):
        return self.status.count

    @property
    def cause(self):
        return self.status.cause

    @property
    def owner(self):
        return self.status.owner

    @property
    def until_ms(self):
        return self.status.until_ms


cdef Change new_change(int64_t first_offset, int64_t last_offset, Status status):
    cdef Change change = Change.__new__(Change)
    change.first_offset, change.last_offset = first_offset, last_offset
    change.status = status
    return change


cdef inline Status without_owner(int32_t state, int32_t count, int32_t cause) noexcept:
    return Status(state, count, cause, NO_OWNER, 0)


cdef inline bint is_same(Status a, Status b) noexcept:
    return (
        a.state == b.state and a.count == b.count and a.cause == b.cause
        and a.owner == b.owner and a.until_ms == b.until_ms
    )


cdef inline bint is_read_ahead(Status status) noexcept:
    """A new job that is listed only because of a later one: READ_AHEAD of embedded/queues/counting.py."""
    return status.state == AVAILABLE and status.count == 0 and status.cause == ACCEPT


cdef inline bint is_scheduled(Status status) noexcept:
    """Such jobs have not begun, and take no room in the window."""
    return is_read_ahead(status) or (status.state == AVAILABLE and status.count == 0 and status.until_ms > 0)


cdef int add_change(list changes, int64_t offset, Status status) except -1:
    """Neighbours with the same status share a change."""
    cdef Change last = changes[len(changes) - 1] if changes else None
    if last is not None and last.last_offset + 1 == offset and is_same(last.status, status):
        last.last_offset = offset
    else:
        changes.append(new_change(offset, offset, status))
    return 0


def merged(changes):
    """Changes of single offsets in their order, with one change for neighbours of the same status."""
    cdef list runs = []
    for change in changes:
        add_change(runs, (<Change?>change).first_offset, (<Change>change).status)
    return runs


cdef inline int64_t later(int64_t now_ms, int64_t by_ms) noexcept:
    return INT64_MAX if now_ms > INT64_MAX - by_ms else now_ms + by_ms


cdef int check_range(int64_t first_offset, int64_t last_offset) except -1:
    if not 0 <= first_offset <= last_offset < INT64_MAX:
        raise ValueError(f"offsets {first_offset} to {last_offset} are not a range")
    return 0


@cython.final
cdef class Deliveries:
    def __cinit__(
        self, int64_t start_offset, *, int32_t max_deliveries, int64_t lock_ms=INT64_MAX, tuple delays_ms not None=(0,),
        int64_t max_unfinished=INT32_MAX, int64_t max_distance=INT64_MAX,
    ):
        """The window for new records has two limits: the number of unfinished records, and the distance from the first
        of them. `delays_ms` follow the first release, the second, and so on; the last one repeats."""
        if min(max_deliveries, lock_ms, max_unfinished, max_distance) < 1 or min(start_offset, *delays_ms, 0) < 0:
            raise ValueError("limits must be positive, and neither offset nor delays negative")
        self.end_offset = start_offset
        self.max_deliveries = max_deliveries
        self.lock_ms = lock_ms
        self.delays_ms = delays_ms or (0,)
        self.max_unfinished = max_unfinished
        self.max_distance = max_distance
        self.failed_state = ARCHIVED
        self.due_ms = self.expiry_ms = INT64_MAX

    def __dealloc__(self):
        PyMem_Free(self.records)

    # --- questions ---

    @property
    def start_offset(self):
        """All records below it are finished."""
        return self.start()

    cdef int64_t start(self) noexcept:
        return self.records[0].offset if self.size else self.end_offset

    cdef int64_t room_from(self, int64_t offset) noexcept:
        """The number of new records that the window takes, if the first has this offset."""
        cdef int64_t distance = offset - self.start() if self.size else 0
        return min(self.max_unfinished - self.size + self.scheduled, self.max_distance - distance)

    def next_offset(self, int64_t now_ms, int64_t least=0):
        """The lowest offset from `least` on that can be acquired: `end_offset` for a new record, or -1 if the window is
        full."""
        cdef Unfinished record
        cdef int64_t due_ms = INT64_MAX
        cdef bint has_room = self.size - self.scheduled < self.max_unfinished
        if self.due_ms <= now_ms:
            for record in self.records[: self.size]:
                if record.status.state == AVAILABLE:
                    if record.status.until_ms <= now_ms and record.offset >= least:
                        if has_room or not is_read_ahead(record.status):
                            return record.offset
                    due_ms = min(due_ms, record.status.until_ms)
            self.due_ms = due_ms
        return self.end_offset if self.room_from(self.end_offset) > 0 else -1

    def status_of(self, int64_t offset):
        """The Change that gives an unfinished record its status. None for other offsets."""
        cdef Py_ssize_t i = self.index_of(offset)
        if i == self.size or self.records[i].offset != offset:
            return None
        return new_change(offset, offset, self.records[i].status)

    def owners(self):
        cdef Py_ssize_t i
        return {self.records[i].status.owner for i in range(self.size) if self.records[i].status.state == ACQUIRED}

    def snapshot(self):
        """The changes that lead from a new object with the same `start_offset` to this state, by offset."""
        cdef Py_ssize_t i
        cdef list changes = []
        for i in range(self.size):
            add_change(changes, self.records[i].offset, self.records[i].status)
        if self.size and self.records[self.size - 1].offset < self.end_offset - 1:
            add_change(changes, self.end_offset - 1, without_owner(ACKNOWLEDGED, 0, 0))
        return changes

    cdef Py_ssize_t index_of(self, int64_t offset) noexcept:
        """The number of unfinished records below the offset."""
        cdef Py_ssize_t middle, low = 0, high = self.size
        while low < high:
            middle = (low + high) // 2
            if self.records[middle].offset < offset:
                low = middle + 1
            else:
                high = middle
        return low

    # --- operations ---

    def acquire(self, int64_t first_offset, int64_t last_offset, int64_t owner, int64_t now_ms):
        """Acquires the available records of the range, and the new ones that fit the window.

        The caller has found no records between `end_offset` and `first_offset`, so these offsets count as finished.
        """
        cdef Unfinished record
        cdef list changes = []
        check_range(first_offset, last_offset)
        for record in self.records[self.index_of(first_offset) : self.index_of(last_offset + 1)]:
            if record.status.state == AVAILABLE and record.status.until_ms <= now_ms:
                add_change(changes, record.offset, self.acquired(record.status.count + 1, owner, now_ms))
        cdef int64_t first_new = max(first_offset, self.end_offset)
        cdef int64_t count = min(last_offset + 1 - first_new, self.room_from(first_new))
        if count > 0:
            changes.append(new_change(first_new, first_new + count - 1, self.acquired(1, owner, now_ms)))
        return self.apply_all(changes)

    def acknowledge(
        self, int64_t first_offset, int64_t last_offset, int kind, int64_t owner, int64_t now_ms, int64_t delay_ms=-1
    ):
        """Raises InvalidRecordStateError unless the owner holds all records of the range. A lock lasts until `expire`.

        `delay_ms` replaces the delay of a release.
        """
        cdef Unfinished record
        cdef Status status
        cdef list changes = []
        check_range(first_offset, last_offset)
        if not GAP <= kind <= RENEW:
            raise ValueError(f"no acknowledgement has the type {kind}")
        cdef Py_ssize_t low = self.index_of(first_offset), high = self.index_of(last_offset + 1)
        if high - low <= last_offset - first_offset:
            raise InvalidRecordStateError(f"not all offsets from {first_offset} to {last_offset} are acquired")
        for record in self.records[low:high]:
            if record.status.state != ACQUIRED or record.status.owner != owner:
                raise InvalidRecordStateError(f"offset {record.offset} is not acquired by this owner")
            if kind == ACCEPT:
                status = without_owner(ACKNOWLEDGED, record.status.count, 0)
            elif kind == RELEASE:
                status = self.released(record.status.count, now_ms, delay_ms)
            elif kind == RENEW:
                status = self.acquired(record.status.count, owner, now_ms)
            else:
                status = without_owner(self.failed_state if kind == REJECT else ARCHIVED, record.status.count, kind)
            add_change(changes, record.offset, status)
        return self.apply_all(changes)

    def expire(self, int64_t now_ms):
        """Releases the records whose locks have ended."""
        cdef Unfinished record
        cdef int64_t expiry_ms = INT64_MAX
        cdef list changes = []
        if now_ms < self.expiry_ms:
            return changes
        for record in self.records[: self.size]:
            if record.status.state == ACQUIRED and record.status.until_ms <= now_ms:
                add_change(changes, record.offset, self.released(record.status.count, now_ms, -1))
            elif record.status.state == ACQUIRED:
                expiry_ms = min(expiry_ms, record.status.until_ms)
        self.expiry_ms = expiry_ms
        return self.apply_all(changes)

    def release_owners(self, owners, int64_t now_ms):
        """Releases the records of owners that have gone."""
        cdef Unfinished record
        cdef list changes = []
        cdef set gone = {<int64_t>owner for owner in owners}
        for record in self.records[: self.size]:
            if record.status.state == ACQUIRED and record.status.owner in gone:
                add_change(changes, record.offset, self.released(record.status.count, now_ms, -1))
        return self.apply_all(changes)

    cdef Status acquired(self, int32_t count, int64_t owner, int64_t now_ms) noexcept:
        return Status(ACQUIRED, count, 0, owner, later(now_ms, self.lock_ms))

    cdef Status released(self, int32_t count, int64_t now_ms, int64_t delay_ms) except *:
        if count >= self.max_deliveries:
            return without_owner(self.failed_state, count, RELEASE)
        if delay_ms < 0:
            delay_ms = self.delays_ms[max(0, min(count, len(self.delays_ms)) - 1)]
        # Without a delay the record must not wait for a clock that is set back.
        return Status(AVAILABLE, count, 0, NO_OWNER, later(now_ms, delay_ms) if delay_ms else 0)

    # --- changes ---

    cdef list apply_all(self, list changes):
        for change in changes:
            self.apply(change)
        return changes

    cpdef int apply(self, Change change) except -1:
        """Sets the status of a range, whatever it was. It also serves to skip deleted records, and to undo a change."""
        if change is None:
            raise TypeError("None is not a Change")
        check_range(change.first_offset, change.last_offset)
        cdef Py_ssize_t i, low = self.index_of(change.first_offset), high = self.index_of(change.last_offset + 1)
        cdef int64_t count = 0
        if change.status.state in (AVAILABLE, ACQUIRED, ARCHIVING):
            count = change.last_offset + 1 - change.first_offset
            self.reserve(self.size + min(count, <int64_t>INT32_MAX))
        if change.status.state == AVAILABLE:
            self.due_ms = min(self.due_ms, change.status.until_ms)
        elif change.status.state == ACQUIRED:
            self.expiry_ms = min(self.expiry_ms, change.status.until_ms)
        for i in range(low, high):
            self.scheduled -= is_scheduled(self.records[i].status)
        self.scheduled += count * is_scheduled(change.status)
        if high < self.size and low + count != high:
            memmove(self.records + low + count, self.records + high, (self.size - high) * sizeof(Unfinished))
        for i in range(count):
            self.records[low + i].offset = change.first_offset + i
            self.records[low + i].status = change.status
        self.size += count - (high - low)
        self.end_offset = max(self.end_offset, change.last_offset + 1)
        return 0

    cdef int reserve(self, int64_t size) except -1:
        if size <= self.capacity:
            return 0
        cdef void *grown = PyMem_Realloc(self.records, 2 * size * sizeof(Unfinished)) if size < INT32_MAX // 2 else NULL
        if grown == NULL:
            raise MemoryError
        self.records, self.capacity = <Unfinished *>grown, 2 * size
        return 0
