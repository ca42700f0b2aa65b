"""Wakes the requests that wait for the changes of a turn.

The purgatories collect appends and new high watermarks. At the end of the turn each waiting fetch is checked once per
partition, however many appends there were.
"""

from kstore._native.replica.leader cimport HighWatermarkAdvanced
from kstore._native.requests.purgatory cimport FetchPurgatory, Purgatory

from kstore._native.replica.offset_effects import RecordsAppended


cdef class EffectsCore:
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
        for effect in effects:
            if type(effect) is HighWatermarkAdvanced:
                self.on_commit(<HighWatermarkAdvanced>effect)
            elif type(effect) is RecordsAppended:
                self.on_append((<tuple>effect)[0])
            else:
                self.dispatch(effect)

    cdef int on_commit(self, HighWatermarkAdvanced effect) except -1:
        if self.fetches.note_change(effect.topic_partition, is_commit=True):
            self.schedule_end()
        if self.produces.note_offset(effect.topic_partition, effect.high_watermark):
            self.schedule_end()
        return 0

    cdef int on_append(self, object topic_partition) except -1:
        if self.fetches.note_change(topic_partition, is_commit=False):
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
        self.produces.complete_ready()
        self.fetches.report_changes()
