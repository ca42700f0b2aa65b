"""Wakes the requests that wait for the changes of a turn.

The purgatories collect appends and new high watermarks. At the end of the turn each waiting fetch is checked once per
partition, however many appends there were.

Produce, Fetch and followers report their changes with the partition, which points to its watchers. All other steps
return effects, which name the partition by its key.
"""

from libc.stdint cimport int64_t

from kstore.replica.leader_core cimport HighWatermarkAdvanced
from kstore.replica.partition_core cimport PartitionCore
from kstore.server.connections.turn_scheduler cimport TurnEnd
from kstore.server.waiting.purgatory_core cimport FetchPurgatory, Purgatory
from kstore.server.waiting.watchers cimport APPENDED, COMMITTED, Watchers

from kstore.replica.offset_effects import RecordsAppended


cdef Watchers keep(Purgatory purgatory, PartitionCore partition):
    """The partition's list. It may point to it until the end of its role, whose effect releases the list."""
    cdef Watchers watchers = purgatory.watchers_of(partition.topic_partition)
    watchers.is_kept |= partition.leader_id >= 0
    return watchers


cdef class EffectsCore(TurnEnd):
    def __init__(self, Purgatory produces, FetchPurgatory fetches, call_soon):
        """Creates an empty set of changes.

        `call_soon` schedules the end of the turn for changes outside of requests. Without it the owner has to call
        `end_turn`.
        """
        self.produces = produces
        self.fetches = fetches
        self.call_soon = call_soon
        self.is_in_request = self.is_end_scheduled = False

    cpdef deliver(self, tuple effects):
        """Notes appends and new high watermarks, and passes all other effects to `dispatch` of the subclass."""
        cdef int64_t high_watermark
        for effect in effects:
            if type(effect) is HighWatermarkAdvanced:
                key, high_watermark = effect.topic_partition, (<HighWatermarkAdvanced>effect).high_watermark
                self.report_commit(self.fetches.watchers.get(key), self.produces.watchers.get(key), high_watermark)
            elif type(effect) is not RecordsAppended:
                self.dispatch(effect)
            elif self.fetches.notify(self.fetches.watchers.get((<tuple>effect)[0]), APPENDED, -1):
                self.schedule_end()

    cdef Watchers readers_of(self, PartitionCore partition):
        if partition.readers is None or not (<Watchers>partition.readers).is_kept:
            partition.readers = keep(self.fetches, partition)
        return <Watchers>partition.readers

    cdef Watchers writers_of(self, PartitionCore partition):
        """Only for a leader."""
        if partition.writers is None or not (<Watchers>partition.writers).is_kept:
            partition.writers = keep(self.produces, partition)
        return <Watchers>partition.writers

    cdef int on_append(self, PartitionCore partition) except -1:
        """Does what the effect RecordsAppended does."""
        return self.schedule_end() if self.fetches.notify(self.readers_of(partition), APPENDED, -1) else 0

    cdef int on_commit(self, PartitionCore partition) except -1:
        """Does what the effect HighWatermarkAdvanced does."""
        cdef Watchers writers = None if partition.leader is None else self.writers_of(partition)
        return self.report_commit(self.readers_of(partition), writers, partition.log.high_watermark)

    cdef int report_commit(self, Watchers readers, Watchers writers, int64_t high_watermark) except -1:
        if self.fetches.notify(readers, COMMITTED, high_watermark):
            self.schedule_end()
        if self.produces.notify(writers, COMMITTED, high_watermark):
            self.schedule_end()
        return 0

    cdef int schedule_end(self) except -1:
        if self.call_soon is not None and not self.is_end_scheduled and not self.is_in_request:
            self.is_end_scheduled = True
            self.call_soon(self.on_scheduled_end)
        return 0

    def on_scheduled_end(self):
        self.is_end_scheduled = False
        self.end_turn()

    cpdef end_turn(self):
        """Completes the requests that waited for the appends and high watermarks since the last call.

        The connection calls it after the requests of a turn. For effects that are delivered outside of a handler, it is
        scheduled with `call_soon`. So a call by hand is needed only in these cases:

        - There is no `call_soon`, as in a `LogStore`.
        - The waiting requests must be completed before the caller's next step, such as a response or a change of roles.
        - The caller has resumed a handler outside of its connection's turn.
        - The path is frequent, as after a flush or a commit, so that one more iteration of the event loop adds latency.
        """
        self.produces.check_due()
        self.fetches.check_due()
