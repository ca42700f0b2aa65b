"""State of a shard, and the context of one call.

A call collects its responses and writes in a DecisionContext. Each kind of write is a subclass of ShardWrite, next to
the function that creates it. Its methods define the effects of a successful or failed append.
"""

cimport cython
from libc.stdint cimport int64_t

from kstore._native.codec.wire cimport new_row
from kstore.coordinator.timers cimport Timers
from kstore.coordinator.writes_core cimport Write

from types import GenericAlias

from kstore.coordinator.group import results
from kstore.coordinator.group.config import Timing
from kstore.coordinator.group.records import group_key
from kstore.coordinator.group.results import NO_DECISION, SHARE
from kstore.coordinator.group.topics import NO_TOPICS
from kstore.coordinator.writes import coordinator_error
from kstore.errors import (
    InvalidCommitOffsetSizeError,
    MessageTooLargeError,
    RecordListTooLargeError,
    UnknownServerError,
)

# Kinds of deadlines. A timer key is a tuple that begins with its kind.
SESSION = "session"  # (SESSION, group_id, member_id): a member's session expires
JOIN = "join"  # (JOIN, group_id): the wait for JoinGroup requests ends
SYNC = "sync"  # (SYNC, group_id): the wait for SyncGroup requests ends
REBALANCE = "rebalance"  # (REBALANCE, group_id, member_id): the wait for one member of a consumer group ends
STREAMS_SESSIONS = "streams"  # (STREAMS_SESSIONS, group_id): the sessions of all members of a streams group end
EXPIRY = "expiry"  # (EXPIRY,): the next check for expired offsets is due

cdef tuple EXPIRY_KEY = (EXPIRY,)
cdef type Decision = results.Decision


class Metadata:
    """The cluster's metadata as it is now. The broker overrides the methods."""

    def topics(self):
        return NO_TOPICS

    def timing(self, group):
        return Timing()


NO_METADATA = Metadata()


@cython.final
@cython.auto_pickle(True)
cdef class ShardState:
    """The whole state of a shard."""

    def __init__(self, config, metadata):
        self.config, self.metadata = config, metadata
        self.groups, self.newer_groups = {}, {}
        self.timers = Timers()
        self.in_flight, self.last_changes, self.open_transactions = {}, {}, {}
        self.expiry_queue, self.topic_deletions = [], []

    def is_share_group(self, group_id):
        group = self.groups.get(group_id)
        return group is not None and group.TYPE == SHARE


@cython.final
cdef class DecisionContext:
    def __cinit__(self, ShardState state not None, int64_t monotonic_ms):
        self.state, self.config, self.timers = state, state.config, state.timers
        self.monotonic_ms = monotonic_ms
        self.wall_ms = monotonic_ms + state.wall_offset_ms
        self.responses, self.writes = [], []

    cpdef int respond(self, object ticket, object result) except -1:
        """Adds a response to the decision. Does nothing if `ticket` is None."""
        if ticket is not None:
            self.responses.append((ticket, result))
        return 0

    cpdef int write(self, ShardWrite write) except -1:
        cdef GroupWrite of_group
        if isinstance(write, GroupWrite):
            of_group = <GroupWrite>write
            of_group.follows = self.state.last_changes.get(of_group.group.group_id)
            if self.state.newer_groups and of_group.records:
                self.end_newer_group(of_group)
        self.state.in_flight[write] = None
        self.writes.append(write)
        return 0

    cdef int end_newer_group(self, GroupWrite write) except -1:
        """Puts the tombstones of a newer group before the classic record, or tombstone, that replaces it."""
        newer = self.state.newer_groups.get(write.group.group_id)
        *others, last = write.records
        if newer is not None and not newer.is_reserved and last[0] == group_key(newer.group_id):
            write.records = [*others, *newer.tombstones(), last]
            write.ends_newer_group = newer.has_classic_record = True
        return 0

    def is_reserved(self, group_id):
        """True if a share group has this id, or a streams group with members."""
        newer = self.state.newer_groups.get(group_id)
        return self.state.is_share_group(group_id) if newer is None else newer.is_reserved

    cpdef object decision(self):
        return new_row(Decision, (self.responses, self.writes)) if self.responses or self.writes else NO_DECISION

    cpdef int schedule_expiry(self) except -1:
        """Schedules the next check for expired offsets, unless the shard has no groups."""
        if self.state.groups and EXPIRY_KEY not in self.timers:
            self.timers.set(EXPIRY_KEY, self.monotonic_ms + self.config.offsets_retention_check_interval_ms)
        return 0

    def forget(self, group):
        del self.state.groups[group.group_id]
        self.cancel_timers(group)

    def cancel_timers(self, group):
        self.timers.cancel((JOIN, group.group_id))
        self.timers.cancel((SYNC, group.group_id))
        for member_id in group.member_ids:
            self.timers.cancel((REBALANCE, group.group_id, member_id))
            self.timers.cancel((SESSION, group.group_id, member_id))

    def forget_if_unused(self, group):
        if group.is_unused and self.state.groups.get(group.group_id) is group:
            self.forget(group)


cdef class ShardWrite(Write):
    """A write with its effects."""

    def on_committed(self, context, base_offset):
        """Called when the high watermark has passed the records. `base_offset` is the offset of the first one."""

    def on_failed(self, context, error):
        """Called when the append failed, or the records were not committed in time."""

    def waiting_tickets(self):
        """Requests that wait only for this write."""
        return iter(())


cdef class GroupWrite(ShardWrite):
    """A write of one group. A subclass names the type of its group, as in `GroupWrite[ClassicGroup]`."""

    def __init__(self, group, records, producer=None):
        self.group, self.records, self.producer = group, records, producer

    @classmethod
    def __class_getitem__(cls, group_type):
        return GenericAlias(cls, group_type)


# Errors of a write that is too large (GroupMetadataManager.storeGroup and maybeConvertOffsetCommitError).
_TOO_LARGE = (MessageTooLargeError, RecordListTooLargeError)


def group_append_error(error):
    if isinstance(error, _TOO_LARGE):
        return UnknownServerError(f"the group's records exceed max.message.bytes of the offsets topic: {error}")
    return coordinator_error(error)


def commit_append_error(error):
    if isinstance(error, _TOO_LARGE):
        return InvalidCommitOffsetSizeError(str(error))
    return coordinator_error(error)
