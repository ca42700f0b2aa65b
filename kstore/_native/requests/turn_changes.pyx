"""Wakes the requests that wait for the changes of a turn. turn_changes.pyi has the documentation for callers."""

from libc.stdint cimport int64_t

from kstore._native.requests.purgatory cimport FetchPurgatory, Purgatory


cdef class TurnChanges:
    def __init__(self, Purgatory produces, FetchPurgatory fetches, call_soon):
        self.produces = produces
        self.fetches = fetches
        self.call_soon = call_soon
        self.is_in_request = self.is_end_scheduled = False
        self.appended = {}
        self.high_watermarks = {}

    cpdef on_commit(self, object topic_partition, int64_t high_watermark):
        if self.produces.watched or self.fetches.watched or self.fetches.subscriptions:
            self.high_watermarks[topic_partition] = high_watermark
            self.schedule_end()

    cpdef on_append(self, object topic_partition):
        if self.fetches.watched or self.fetches.subscriptions:
            self.appended[topic_partition] = None
            self.schedule_end()

    cdef int schedule_end(self) except -1:
        if self.call_soon is not None and not self.is_end_scheduled and not self.is_in_request:
            self.is_end_scheduled = True
            self.call_soon(self.on_scheduled_end)
        return 0

    def on_scheduled_end(self):
        self.is_end_scheduled = False
        self.end_turn()

    cpdef end_turn(self):
        cdef dict appended = self.appended, high_watermarks = self.high_watermarks
        if not high_watermarks and not appended:
            return
        self.appended = {}
        self.high_watermarks = {}
        for topic_partition in appended:
            if topic_partition not in high_watermarks:
                self.fetches.on_new_data(topic_partition)
        for topic_partition, high_watermark in high_watermarks.items():
            if self.produces.watched:
                self.produces.on_offset_reached(topic_partition, high_watermark)
            self.fetches.on_new_data(topic_partition)
