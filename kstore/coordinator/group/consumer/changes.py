"""The changes that one request or timer makes to a consumer group. They are written as one batch.

- A change takes effect in memory at once, and the next request builds on it.
- No response shows a state that is not committed. A request that changes nothing waits for the earlier writes.
- If the log refuses a batch, its changes are undone, and so are the later ones of the group, which the log refuses too.
  A batch that was appended but not committed in time stays, because the next committed write commits it too.

So memory always equals the end of the log, as in Kafka (CoordinatorRuntime.java).
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from types import TracebackType
from typing import Self

from kstore.coordinator.group.classic import rebalance
from kstore.coordinator.group.classic.group import ClassicGroup
from kstore.coordinator.group.consumer.group import ConsumerGroup, RecordTable
from kstore.coordinator.group.consumer.member import MemberState
from kstore.coordinator.group.decision_context import (
    REBALANCE,
    SESSION,
    DecisionContext,
    GroupWrite,
    group_append_error,
)
from kstore.coordinator.group.group import Group
from kstore.coordinator.group.results import Result
from kstore.coordinator.writes import Record, Ticket
from kstore.coordinator.writes_core import Write
from kstore.errors import CoordinatorNotAvailableError, KafkaError, RebalanceInProgressError

type Undo = Callable[[], object]


class Changes:
    """A context manager that writes the changes at its end, or undoes them after an exception."""

    __slots__ = ("_undos", "context", "group", "records", "result", "ticket")

    def __init__(self, group: ConsumerGroup, context: DecisionContext, ticket: Ticket | None = None) -> None:
        self.group = group
        self.context = context
        self.ticket = ticket
        self.result: Result | None = None  # the response to `ticket`
        self.records: list[Record] = []
        self._undos: list[Undo] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        group = self.group
        if error is not None:
            if self._undos:
                _undo(self._undos, group.group_id, self.context)
        elif self.records or (self.ticket is not None and group.committed_change_count < group.change_count):
            write = ChangeWrite(self, self._undos)
            self.context.write(write)
            self.context.state.last_changes[group.group_id] = write
        elif self.result is not None:
            self.context.respond(self.ticket, self.result)

    def put[Value](self, table: RecordTable[Value], name: str, value: Value | None) -> None:
        """Changes a value, or removes it with None."""
        table.change(self.group.group_id, name, value, self.records, self._undos)

    def take_group_id(self, successor: Group) -> None:
        """Makes `successor` the group with this id. It inherits the offsets, and the former group ends."""
        state, group_id = self.context.state, successor.group_id
        former = state.groups.get(group_id)
        if former is None:
            self._undos.append(partial(state.groups.pop, group_id, None))
        else:
            self._undos.append(partial(state.groups.__setitem__, group_id, former))
            _suspend(former, self.context, RebalanceInProgressError(f"{group_id!r} changes its protocol"))
            successor.offsets = former.offsets
            self.records += former.tombstones()
        if (leftover := state.newer_groups.pop(group_id, None)) is not None:
            self._undos.append(partial(state.newer_groups.__setitem__, group_id, leftover))
            self.records += leftover.tombstones()
        state.groups[group_id] = successor
        resume(successor, self.context)


class ChangeWrite(GroupWrite[ConsumerGroup]):
    __slots__ = ("change_count", "result", "ticket", "undos")

    def __init__(self, changes: Changes, undos: list[Undo]) -> None:
        super().__init__(changes.group, changes.records)
        self.ticket = changes.ticket
        self.result = changes.result
        self.undos = undos
        if self.records:
            self.group.change_count += 1
            self.group.is_stored = True
        self.change_count = self.group.change_count

    def on_committed(self, context: DecisionContext, base_offset: int) -> None:
        self.group.committed_change_count = self.change_count
        if self.result is not None:
            context.respond(self.ticket, self.result)
        self._finish(context)

    def on_failed(self, context: DecisionContext, error: KafkaError) -> None:
        is_undone = self.follows is not None and self.follows.is_refused
        if self.is_refused and not is_undone:
            self._undo_with_later_writes(context)
        context.respond(self.ticket, group_append_error(error))
        self._finish(context)

    def _undo_with_later_writes(self, context: DecisionContext) -> None:
        undos: list[Undo] = []
        write: Write | None = context.state.last_changes.pop(self.group.group_id)
        while write is not self:
            assert isinstance(write, ChangeWrite)
            undos[:0] = write.undos
            write = write.follows
        _undo([*self.undos, *undos], self.group.group_id, context)

    def _finish(self, context: DecisionContext) -> None:
        self.follows = None
        if context.state.last_changes.get(self.group.group_id) is self:
            del context.state.last_changes[self.group.group_id]

    def waiting_tickets(self) -> Iterator[Ticket]:
        if self.ticket is not None:
            yield self.ticket


def _undo(undos: Sequence[Undo], group_id: str, context: DecisionContext) -> None:
    before = context.state.groups.get(group_id)
    for undo in reversed(undos):
        undo()
    after = context.state.groups.get(group_id)
    if before is not None and before is not after:
        _suspend(before, context, CoordinatorNotAvailableError(f"the change of {group_id!r} was not written"))
    if after is not None:
        resume(after, context)


# --- timers ---


def renew_session(group: ConsumerGroup, member_id: str, context: DecisionContext) -> None:
    classic = group.subscriptions[member_id].classic
    timeout_ms = (classic or context.state.metadata.timing(group)).session_timeout_ms
    context.timers.set((SESSION, group.group_id, member_id), context.monotonic_ms + timeout_ms)


def begin_wait(group: ConsumerGroup, member_id: str, context: DecisionContext) -> None:
    """Gives the member its rebalance timeout to revoke partitions, to join or to sync, unless a wait has begun."""
    key = (REBALANCE, group.group_id, member_id)
    if key not in context.timers:
        context.timers.set(key, context.monotonic_ms + group.subscriptions[member_id].rebalance_timeout_ms)


def end_wait(group: ConsumerGroup, member_id: str, context: DecisionContext) -> None:
    context.timers.cancel((REBALANCE, group.group_id, member_id))


def resume(group: Group, context: DecisionContext) -> None:
    """Starts the timers that a loaded, converted or restored group lacks."""
    if isinstance(group, ClassicGroup):
        rebalance.resume(group, context)
        return
    assert isinstance(group, ConsumerGroup)
    group.hashed_topics = None
    group.pattern_checks.clear()
    for member_id, assignment in group.assignments.items():
        if (SESSION, group.group_id, member_id) not in context.timers:
            renew_session(group, member_id, context)
        if assignment.state is MemberState.UNREVOKED_PARTITIONS:
            begin_wait(group, member_id, context)


def _suspend(group: Group, context: DecisionContext, error: KafkaError) -> None:
    if isinstance(group, ClassicGroup):
        rebalance.suspend(group, context, error)
    else:
        context.cancel_timers(group)
