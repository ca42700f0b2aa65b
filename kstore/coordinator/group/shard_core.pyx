"""The frequent steps of a shard of groups: offset commits, the outcomes of writes, and the checks of every request.

`shard.py` has the other requests, and explains how a caller uses a shard.
"""

cimport cython
from libc.stdint cimport int64_t

from kstore.coordinator.group.decision_context cimport DecisionContext, GroupWrite, ShardState, ShardWrite
from kstore.coordinator.writes_core cimport is_too_long

from kstore.coordinator.group.committing import commit
from kstore.coordinator.group.results import NO_DECISION
from kstore.coordinator.group.share.group import ShareGroup
from kstore.errors import (
    CoordinatorLoadInProgressError,
    GroupIdNotFoundError,
    IllegalGenerationError,
    InvalidGroupIdError,
    KafkaError,
    UnknownMemberIdError,
)


@cython.auto_pickle(True)
cdef class GroupShardCore:
    cdef readonly object partition
    cdef public ShardState state
    cdef public bint is_loaded
    # Set if the log could not be read. Requests get this error, because no load is in progress.
    cdef public object failure

    def __init__(self, partition, ShardState state not None):
        self.partition, self.state = partition, state

    # --- time ---

    @property
    def wall_offset_ms(self):
        """Wall time minus `monotonic_ms`, in milliseconds."""
        return self.state.wall_offset_ms

    @wall_offset_ms.setter
    def wall_offset_ms(self, int64_t wall_offset_ms):
        self.state.wall_offset_ms = wall_offset_ms

    @property
    def next_deadline_ms(self):
        return self.state.timers.next_deadline_ms

    # --- offsets ---

    def commit_offsets(self, ticket, request, monotonic_ms):
        cdef DecisionContext context = DecisionContext(self.state, monotonic_ms)
        try:
            group = self.group_to_commit(request, context)
            try:
                commit(group, request, context, ticket)
            finally:
                if not context.writes:  # A group with offsets in flight is in use.
                    context.forget_if_unused(group)
        except KafkaError as error:
            context.respond(ticket, error)
        return GroupShardCore._decision(self, context)

    cdef object group_to_commit(self, object request, DecisionContext context):
        """The group of a commit. A commit without a generation creates it. Raises KafkaError."""
        group_id = request.group_id
        GroupShardCore._check_group_id(self, group_id, request.producer is None)
        check_not_reserved(self.state.newer_groups.get(group_id))
        group = self.state.groups.get(group_id)
        if type(group) is ShareGroup:
            raise GroupIdNotFoundError(f"{group_id!r} is a share group, which has no committed offsets")
        if group is not None:
            return group
        if request.generation_id >= 0:
            kind = GroupIdNotFoundError if request.knows_group_errors else IllegalGenerationError
            raise kind(f"there is no group {group_id!r}")
        return self._create_group(group_id, context)

    # --- writes ---

    def on_committed(self, write, *, base_offset, monotonic_ms):
        """Completes `write` after the high watermark has passed its records. `base_offset` is that of their batch."""
        if isinstance(write, GroupWrite) and (<GroupWrite>write).ends_newer_group:
            self.state.newer_groups.pop(write.group.group_id, None)
        return self.finish_write(write, monotonic_ms, base_offset)

    def on_append_failed(self, write, error, monotonic_ms):
        """Fails `write` with `error`, an error of the log. Clients get the matching error of a coordinator."""
        return self.finish_write(write, monotonic_ms, error)

    cdef object finish_write(self, object write, object monotonic_ms, object outcome):
        """`outcome` is the base offset, or the error."""
        if not isinstance(write, ShardWrite) or write not in self.state.in_flight:
            return NO_DECISION  # written before the shard was unloaded
        del self.state.in_flight[write]
        cdef DecisionContext context = DecisionContext(self.state, monotonic_ms)
        if isinstance(outcome, int):
            write.on_committed(context, outcome)
        else:
            write.on_failed(context, outcome)
        return GroupShardCore._decision(self, context)

    # --- every request ---

    cpdef object _decision(self, DecisionContext context):
        (<DecisionContext?>context).schedule_expiry()
        return context.decision()

    cpdef int _check_group_id(self, str group_id, bint may_be_empty=False) except -1:
        """Raises KafkaError if the group id is invalid or the shard is not loaded. Very old clients commit offsets with
        an empty group id, so requests about offsets may have one."""
        if group_id is None or not (group_id or may_be_empty):
            raise InvalidGroupIdError("the group id is empty")
        if is_too_long(group_id):
            raise InvalidGroupIdError(f"the group id is too long: {len(group_id)} characters")
        return GroupShardCore._check_loaded(self)

    cpdef int _check_loaded(self) except -1:
        if self.failure is not None:
            raise type(self.failure)(str(self.failure))  # a new exception, because a raised one keeps its traceback
        if not self.is_loaded:
            raise CoordinatorLoadInProgressError(f"partition {self.partition} of the offsets topic is being loaded")
        return 0


cdef int check_not_reserved(object newer) except -1:
    """Refuses a commit that Kafka refuses for its share or streams group. `newer` is a NewerGroup or None."""
    if newer is None:
        return 0
    if newer.is_share_group:
        raise GroupIdNotFoundError(f"{newer.group_id!r} is a share group of Kafka, which has no offsets")
    if newer.is_reserved:
        raise UnknownMemberIdError(f"{newer.group_id!r} is a streams group of Kafka: only its members may commit")
    return 0
