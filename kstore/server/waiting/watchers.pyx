"""The links from a partition to the requests and fetch sessions that have to learn of its changes.

    Partition.readers -> Watchers -> Watch <-> Watch <-> Watch        watches for appends come first
                                       |
                                     Waiter                           the request that waits, if there is one

A change follows these pointers, and needs no key, look-up or new object. `purgatory_core.pyx` has the lists by
partition.
"""

cimport cython
from libc.stdint cimport int64_t


cdef class Waiter:
    """A request that can wait in a purgatory."""

    cdef bint is_satisfied(self) except -1:
        """Looks at the changes of its partitions, at the end of a turn. True if the wait is over."""
        return True

    cdef bint outlasts_leader(self) except -1:
        """True if it goes on to wait for its other partitions after one has got another leader."""
        return False

    cdef int stop_watching(self) except -1:
        return 0

    cdef int end_wait(self, bint timed_out) except -1:
        """Responds. The request has left the purgatory."""
        return 0


cdef class Watch:
    """The interest of one request or session in one partition."""

    cdef int join(self, Watchers watchers) except -1:
        """Moves to this list, unless it is there."""
        if self.watchers is watchers:
            return 0
        self.leave()
        self.watchers = watchers
        if watchers.first is None:
            watchers.first = watchers.last = self
        elif self.wants_appends:
            self.next = watchers.first
            self.next.previous = watchers.first = self
        else:
            self.previous = watchers.last
            self.previous.next = watchers.last = self
        return 0

    cdef int leave(self) except -1:
        cdef Watchers watchers = self.watchers
        if watchers is None:
            return 0
        if self.previous is None:
            watchers.first = self.next
        else:
            self.previous.next = self.next
        if self.next is None:
            watchers.last = self.previous
        else:
            self.next.previous = self.previous
        self.watchers = self.previous = self.next = None
        return watchers.drop_if_unused()

    cdef Waiter on_change(self, Change change, int64_t offset):
        """Returns the request that has to look at the change, or None. `offset` is the high watermark of a commit.

        It may leave the list, and must not change the list otherwise.
        """
        return None


@cython.final
cdef class Watchers:
    """The watches of one partition."""

    def __len__(self):
        cdef Py_ssize_t count = 0
        cdef Watch watch = self.first
        while watch is not None:
            count, watch = count + 1, watch.next
        return count

    cdef int drop_if_unused(self) except -1:
        if self.first is None and not self.is_kept and self.table.get(self.topic_partition) is self:
            del self.table[self.topic_partition]
        return 0
