"""Writes the offsets of a valid commit, and stores them when the write is committed.

`committing.py` decides which commits are valid.
"""

cimport cython
from libc.stdint cimport INT64_MAX, int64_t

from kstore.coordinator.group.decision_context cimport DecisionContext, GroupWrite
from kstore.coordinator.group.offsets_core cimport NO_EXPIRY

from kstore.coordinator.group.decision_context import commit_append_error
from kstore.coordinator.group.offset_records import offset_records
from kstore.coordinator.group.offsets_core import new_entries
from kstore.coordinator.group.requests import NO_RETENTION_MS
from kstore.errors import NONE


def write_offsets(group, request, DecisionContext context not None, ticket):
    """Writes the offsets whose metadata is not too large. Without any, it responds at once."""
    cdef OffsetWrite write
    expiry_ms = expire_timestamp_ms(request.retention_time_ms, context.wall_ms)
    entries, codes = new_entries(request.offsets, context.wall_ms, expiry_ms, context.config.offset_metadata_max_bytes)
    if not entries:
        context.respond(ticket, codes)
        return
    write = OffsetWrite.__new__(OffsetWrite)
    write.group, write.records, write.producer = group, offset_records(group.group_id, entries), request.producer
    write.codes, write.ticket = codes, ticket
    group.offsets.pending[write] = entries
    context.write(write)


cdef int64_t expire_timestamp_ms(object retention_ms, int64_t wall_ms) except? -1:
    if retention_ms == NO_RETENTION_MS:
        return NO_EXPIRY
    unlimited_ms = retention_ms + wall_ms  # a Python int, because the client chooses the retention time
    return INT64_MAX if unlimited_ms > INT64_MAX else <int64_t>unlimited_ms


@cython.final
cdef class OffsetWrite(GroupWrite):
    """Offsets that are being written. The OffsetCommit response depends on the outcome."""

    # The error codes of all offsets in the request, including refused ones.
    cdef public list codes
    cdef public object ticket

    cpdef bint may_share_batch(self) except -1:
        return self.producer is None and self.follows is None

    def on_committed(self, DecisionContext context not None, base_offset):
        offsets = self.group.offsets
        entries = offsets.pending.pop(self)
        offsets.put_written(entries, base_offset, None if self.producer is None else self.producer.id)
        if self.producer is None:
            context.state.committed_offsets += len(entries)
        else:
            context.state.open_transactions.setdefault(self.producer.id, set()).add(self.group.group_id)
        context.respond(self.ticket, self.codes)

    def on_failed(self, DecisionContext context not None, error):
        del self.group.offsets.pending[self]
        error_code = commit_append_error(error).code
        context.respond(self.ticket, [error_code if code == NONE else code for code in self.codes])
        context.forget_if_unused(self.group)

    def waiting_tickets(self):
        return iter((self.ticket,))
