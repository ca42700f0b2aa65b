"""OffsetCommit and OffsetFetch.

- A member commits with its member id and generation. While the group has no members, any client may commit without a
  generation: administrators, and consumers that assign partitions themselves (GroupCoordinator.validateOffsetCommit).
- In a classic group a commit renews the session of its member. While members join, the last generation may still
  commit. While the leader assigns, no member may commit, because its partitions may belong to another member by now.
- OffsetFetch returns an offset only after its record is committed, and that of a transaction only after the commit
  marker. Until then the offset is unstable (KIP-447).
- An offset belongs to the id of its topic, so OffsetFetch never returns that of a deleted topic for its successor.
- In a transaction a producer may commit without member id and generation, because older versions have neither.

`committing_core.pyx` writes the offsets of a valid commit.
"""

from collections.abc import Iterator, Sequence

from kstore.coordinator.group.classic.group import ClassicGroup
from kstore.coordinator.group.classic.membership import validate_generation
from kstore.coordinator.group.classic.rebalance import renew_session
from kstore.coordinator.group.committing_core import write_offsets
from kstore.coordinator.group.consumer.group import ConsumerGroup
from kstore.coordinator.group.consumer.offset_checks import check_commit
from kstore.coordinator.group.decision_context import (
    DecisionContext,
    ShardState,
    ShardWrite,
)
from kstore.coordinator.group.group import Group
from kstore.coordinator.group.offsets import GroupOffsets
from kstore.coordinator.group.requests import UNKNOWN_MEMBER_ID, CommitRequest
from kstore.coordinator.group.rows import FetchedTopic
from kstore.coordinator.group.state import COMPLETING_REBALANCE
from kstore.coordinator.group.topics import Topics
from kstore.coordinator.writes import Marker, Ticket
from kstore.errors import (
    NONE,
    KafkaError,
    RebalanceInProgressError,
    UnknownMemberIdError,
)


def commit(group: Group, request: CommitRequest, context: DecisionContext, ticket: Ticket) -> None:
    """Validates an offset commit and writes its records. Raises KafkaError if the whole request fails."""
    _validate_commit(group, request, context)
    write_offsets(group, request, context, ticket)


def _validate_commit(group: Group, request: CommitRequest, context: DecisionContext) -> None:
    group.check_not_dead()
    is_transactional = request.producer is not None
    generation_id, member_id = request.generation_id, request.member_id
    if generation_id < 0 and group.is_empty:
        return
    if generation_id < 0 and member_id == UNKNOWN_MEMBER_ID and request.group_instance_id is None:
        if is_transactional:
            return
        raise UnknownMemberIdError(f"{group.group_id!r} has members: only they may commit")
    if type(group) is ConsumerGroup:  # A failing `isinstance` of an abstract class would call Python code.
        check_commit(group, request, context.state.metadata.topics())
        return
    assert isinstance(group, ClassicGroup)
    member = group.validate_member(member_id, request.group_instance_id)
    validate_generation(group, generation_id)
    if is_transactional:
        return
    if group.state is COMPLETING_REBALANCE:
        raise RebalanceInProgressError(f"{group.group_id!r} is waiting for its assignment")
    renew_session(group, member, context)


class TransactionEnd(ShardWrite):
    """The marker of a transaction, which commits its offsets in all groups of the shard, or drops them."""

    __slots__ = ("ticket",)

    def __init__(self, marker: Marker, ticket: Ticket) -> None:
        super().__init__((), marker=marker)
        self.ticket = ticket

    def on_committed(self, context: DecisionContext, base_offset: int) -> None:
        assert self.marker is not None
        end_transaction(context.state, self.marker.producer.id, commit=self.marker.is_commit)
        context.respond(self.ticket, [NONE])

    def on_failed(self, context: DecisionContext, error: KafkaError) -> None:
        context.respond(self.ticket, error)

    def waiting_tickets(self) -> Iterator[Ticket]:
        yield self.ticket


def end_transaction(state: ShardState, producer_id: int, *, commit: bool) -> None:
    """Commits or drops the offsets of a producer's transaction, in all groups (rule transaction-offsets)."""
    for group_id in state.open_transactions.pop(producer_id, ()):
        group = state.groups.get(group_id)
        if group is not None and producer_id in group.offsets.transactional:
            group.offsets.end_transaction(producer_id, commit=commit)
            if group.is_unused:
                del state.groups[group_id]


def fetch(
    offsets: GroupOffsets | None,
    topics: Sequence[tuple[str, Sequence[int]]] | None,
    existing: Topics,
    *,
    require_stable: bool,
) -> list[FetchedTopic]:
    """Committed offsets of `topics`, or of all topics if it is None. With `require_stable`, a partition with a commit
    in flight gets UNSTABLE_OFFSET_COMMIT, and the consumer retries (KIP-447)."""
    if offsets is None:
        offsets = _NO_OFFSETS
    unstable = offsets.unstable() if require_stable else ()
    return offsets.fetch_all(existing, unstable) if topics is None else offsets.fetch(topics, existing, unstable)


_NO_OFFSETS = GroupOffsets()
