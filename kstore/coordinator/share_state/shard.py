"""All states of one partition of `__share_group_state` (ShareCoordinatorShard.java).

- A request changes memory at once. Its response waits until the log is committed up to its end, also for a read.
- After a failed write, memory may be ahead of the log. The next request for that key writes the whole state first.
- The topic is never compacted, because updates share one key. The records before the oldest snapshot in use are deleted
  instead, and idle keys get new snapshots so that they do not hold the log back.
- Kafka stores leader epoch 0 for a reset, and copies it into the updates of the present leader. So 0 counts as an epoch
  only in the update of a read, which changes nothing else.
- A damaged record may have been a reset. So the states that it may belong to start at offset 0, unless a later record
  has their start offset.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from kstore.coordinator.share_state import records
from kstore.coordinator.share_state.state import NO_STATE, UNSET, Range, ShareKey, ShareState, combine
from kstore.coordinator.writes import Record, Ticket, coordinator_error
from kstore.coordinator.writes_core import Write, is_too_long
from kstore.errors import (
    CoordinatorLoadInProgressError,
    CorruptRecordError,
    FencedLeaderEpochError,
    FencedStateEpochError,
    InvalidRequestError,
    KafkaError,
    NotCoordinatorError,
    UnknownTopicOrPartitionError,
)
from kstore.log.queues.deliveries import AVAILABLE

USUAL_DELIVERIES = 5


class StateConfig(NamedTuple):
    updates_per_snapshot: int = 500  # share.coordinator.snapshot.update.records.per.snapshot
    cleaning_interval_ms: int = 300_000  # share.coordinator.state.topic.prune.interval.ms


class Decision(NamedTuple):
    responses: Sequence[tuple[Ticket, ShareState | KafkaError]] = ()
    writes: Sequence[Write] = ()


class Entry:
    """One state. Its ranges are combined only when they are needed, because most writes only move the start offset."""

    __slots__ = ("head", "ranges", "snapshot_epoch", "updates")

    def __init__(self, state: ShareState, snapshot_epoch: int) -> None:
        self.head = state  # the last change, with all fields but the ranges up to date
        self.ranges: list[Range] = list(state.state_batches)
        self.snapshot_epoch = snapshot_epoch
        self.updates = 0  # since the snapshot

    def update(self, change: ShareState) -> None:
        self.head = change
        self.ranges += change.state_batches
        self.updates += 1

    def state(self) -> ShareState:
        self.ranges = combine(self.ranges, self.head.start_offset)
        return self.head._replace(state_batches=tuple(self.ranges))


class StateWrite(Write):
    __slots__ = ("is_whole", "key", "result", "ticket")

    def __init__(self, key: ShareKey, written: Sequence[Record], *, is_whole: bool) -> None:
        super().__init__(written)
        self.key = key
        self.is_whole = is_whole  # a snapshot or a tombstone
        self.ticket: Ticket | None = None
        self.result: ShareState | KafkaError = NO_STATE

    def may_share_batch(self) -> bool:
        return bool(self.records)


# One of the five requests. It returns the result and its updates, or raises KafkaError.
type Outcome = tuple[ShareState, Sequence[Record]]
type Operation = Callable[[StateShard, ShareKey, ShareState], Outcome]


class StateShard:
    def __init__(self, config: StateConfig, has_partition: Callable[[ShareKey], bool]) -> None:
        self.is_loaded = False
        self.failure: KafkaError | None = None
        self.wall_offset_ms = 0
        self.next_deadline_ms: int | None = None
        # The records below it are not needed. It lags by one interval, so that their successors have reached the disk.
        self.redundant_offset = 0
        self._next_redundant_offset = 0
        self._config = config
        self._has_partition = has_partition
        self._entries: dict[ShareKey, Entry] = {}
        self._unwritten: set[ShareKey] = set()  # keys that need a snapshot or a tombstone
        self._in_flight: dict[StateWrite, None] = {}
        self._snapshot_offsets: dict[ShareKey, int] = {}  # committed ones
        self._last_offset = 0
        self._has_new_records = True  # since the last cleaning

    @property
    def contents(self) -> str:
        return f"{len(self._entries)} share states"

    def failing_records(self) -> Iterator[tuple[ShareKey, list[Range]]]:
        """For each state, the unfinished records that have had more deliveries than Kafka allows by default."""
        for key, entry in list(self._entries.items()):
            retried = (each for each in entry.state().state_batches if each.delivery_state == AVAILABLE)
            yield key, [each for each in retried if each.delivery_count > USUAL_DELIVERIES]

    # --- loading and unloading ---

    def replay(self, key: bytes, value: bytes | None, *, offset: int, producer_id: int | None = None) -> None:
        """Raises CorruptRecordError, after which the next record can be replayed."""
        found = None
        try:
            if found := records.read_key(key):
                self._replay(*found, value, offset)
        except CorruptRecordError:
            self.on_damage(None if found is None else found[1])
            raise

    def _replay(self, record_type: int, key: ShareKey, value: bytes | None, offset: int) -> None:
        if value is None:
            self._entries.pop(key, None)
            self._snapshot_offsets.pop(key, None)
            return
        snapshot_epoch, state = records.read_value(record_type, value)
        entry = self._entries.get(key)
        if record_type == records.SNAPSHOT or entry is None:
            self._entries[key] = Entry(state._replace(leader_epoch=state.leader_epoch or UNSET), snapshot_epoch)
            self._snapshot_offsets[key] = offset
            return
        if snapshot_epoch != entry.snapshot_epoch:  # the snapshot is missing, and may have been a reset
            entry = self._entries[key] = Entry(entry.head._replace(state_batches=()), snapshot_epoch)
        head = entry.head
        start_offset = head.start_offset if state.start_offset == UNSET else state.start_offset
        is_read = not state.state_batches and start_offset == head.start_offset
        leader_epoch = max(head.leader_epoch, state.leader_epoch if is_read else state.leader_epoch or UNSET)
        entry.update(state._replace(state_epoch=head.state_epoch, leader_epoch=leader_epoch, start_offset=start_offset))

    def on_damage(self, key: ShareKey | None = None) -> None:
        """A record of this key, or of any key, cannot be read."""
        for each in self._entries.keys() & {key} if key else list(self._entries):
            old = self._entries[each]
            self._entries[each] = Entry(ShareState(old.head.state_epoch, UNSET, 0, 0), old.snapshot_epoch)
            self._unwritten.add(each)

    def finish_loading(self, monotonic_ms: int) -> Decision:
        self.is_loaded = True
        self.next_deadline_ms = monotonic_ms + self._config.cleaning_interval_ms
        return Decision()

    def unload(self, error: KafkaError | None = None) -> Decision:
        error = error or NotCoordinatorError("the share states have another coordinator")
        waiting, self._in_flight = self._in_flight, {}
        self.is_loaded, self.next_deadline_ms = False, None
        return Decision([(write.ticket, error) for write in waiting if write.ticket is not None])

    # --- requests ---

    def serve(self, ticket: Ticket, operation: Operation, key: ShareKey, given: ShareState, now_ms: int) -> Decision:
        try:
            self._check(key)
            result, updates = operation(self, key, given)
        except KafkaError as error:
            return Decision([(ticket, error)])
        write = self._write(key, updates, now_ms)
        write.ticket, write.result = ticket, result
        self._has_new_records |= bool(write.records)
        return Decision((), [write])

    def _check(self, key: ShareKey) -> None:
        if self.failure is not None:
            raise type(self.failure)(str(self.failure))
        if not self.is_loaded:
            raise CoordinatorLoadInProgressError("the share states are being loaded")
        if key.partition < 0 or not key.group_id or is_too_long(key.group_id):
            raise InvalidRequestError(f"{str(key)[-100:]!r} names no partition of a group")
        if not self._has_partition(key):
            raise UnknownTopicOrPartitionError(f"the partition of {key} does not exist")

    def initialize(self, key: ShareKey, given: ShareState) -> Outcome:
        old = self._entries.get(key)
        _check_epoch("state", given.state_epoch, 0 if old is None else old.head.state_epoch, FencedStateEpochError)
        # A late repetition of the first request must not let the leader choose the latest offset again.
        if old is None or given.start_offset != UNSET or given.state_epoch > old.head.state_epoch:
            state = ShareState(given.state_epoch, UNSET, given.start_offset, UNSET if given.start_offset < 0 else 0)
            self._entries[key] = Entry(state, -1 if old is None else old.snapshot_epoch)
            self._unwritten.add(key)
        return NO_STATE, ()

    def read(self, key: ShareKey, given: ShareState) -> Outcome:
        """Stores a new leader epoch, which fences the earlier leaders."""
        entry = self._entry_for_leader(key, given)
        updates: Sequence[Record] = ()
        if given.leader_epoch != entry.head.leader_epoch:
            updates = self._update(key, entry, entry.head._replace(leader_epoch=given.leader_epoch, state_batches=()))
        return entry.state(), updates

    def write(self, key: ShareKey, given: ShareState) -> Outcome:
        entry = self._entry_for_leader(key, given)
        head = entry.head
        _check_epoch("state", given.state_epoch, head.state_epoch, FencedStateEpochError)
        if head.leader_epoch == UNSET and not entry.updates:
            # The epochs of a group start again after its deletion, so the state epoch alone does not show that.
            raise FencedStateEpochError(f"the state of {key} is new, and no leader has read it")
        start_offset, count = max(
            (head.start_offset, head.delivery_complete_count), (given.start_offset, given.delivery_complete_count)
        )
        change = ShareState(head.state_epoch, given.leader_epoch, start_offset, count, given.state_batches)
        return NO_STATE, self._update(key, entry, change)

    def delete(self, key: ShareKey, given: ShareState) -> Outcome:
        if self._entries.pop(key, None) is not None:
            self._unwritten.add(key)
        return NO_STATE, ()

    def summarize(self, key: ShareKey, given: ShareState) -> Outcome:
        entry = self._entries.get(key)
        return NO_STATE if entry is None else entry.head._replace(state_batches=()), ()

    def _entry_for_leader(self, key: ShareKey, given: ShareState) -> Entry:
        entry = self._entries.get(key)
        if entry is None:
            raise InvalidRequestError(f"{key} has no state: the group has not been assigned this partition")
        _check_epoch("leader", given.leader_epoch, entry.head.leader_epoch, FencedLeaderEpochError)
        return entry

    def _update(self, key: ShareKey, entry: Entry, change: ShareState) -> Sequence[Record]:
        entry.update(change)
        if entry.updates > self._config.updates_per_snapshot:
            self._unwritten.add(key)
        return [records.update(key, change, entry.snapshot_epoch)]

    # --- writes ---

    def _write(self, key: ShareKey, updates: Sequence[Record], monotonic_ms: int) -> StateWrite:
        if key not in self._unwritten:
            write = StateWrite(key, updates, is_whole=False)
        elif entry := self._entries.get(key):
            entry.snapshot_epoch, entry.updates = entry.snapshot_epoch + 1, 0
            snapshot = records.snapshot(key, entry.state(), entry.snapshot_epoch, monotonic_ms + self.wall_offset_ms)
            write = StateWrite(key, snapshot, is_whole=True)
        else:
            write = StateWrite(key, [records.tombstone(key)], is_whole=True)
        self._unwritten.discard(key)
        self._in_flight[write] = None
        return write

    def on_committed(self, write: Write, *, base_offset: int, monotonic_ms: int) -> Decision:
        assert isinstance(write, StateWrite)
        self._last_offset = base_offset
        if write.is_whole:
            self._snapshot_offsets[write.key] = base_offset
            if write.records == [records.tombstone(write.key)]:
                del self._snapshot_offsets[write.key]
        return self._finish(write)

    def on_append_failed(self, write: Write, error: KafkaError, monotonic_ms: int) -> Decision:
        """The later requests for the key fail too, because they build on this one."""
        assert isinstance(write, StateWrite)
        if write.records:
            self._unwritten.add(write.key)
        for each in self._in_flight:
            if each.key == write.key:
                each.result = coordinator_error(error)
        return self._finish(write)

    def _finish(self, write: StateWrite) -> Decision:
        del self._in_flight[write]
        return Decision(() if write.ticket is None else [(write.ticket, write.result)])

    def tick(self, monotonic_ms: int) -> Decision:
        """Cleans the log: new snapshots, tombstones for deleted topics, and a new `redundant_offset`."""
        self.next_deadline_ms = monotonic_ms + self._config.cleaning_interval_ms
        self.redundant_offset = self._next_redundant_offset
        self._next_redundant_offset = min(self._snapshot_offsets.values(), default=self._last_offset)
        for key in [key for key in self._entries if not self._has_partition(key)]:
            self.delete(key, NO_STATE)
        if self._has_new_records:
            self._unwritten.update(self._entries)
        self._has_new_records = False
        return Decision((), [self._write(key, (), monotonic_ms) for key in sorted(self._unwritten)])


def _check_epoch(name: str, given: int, known: int, fenced: type[KafkaError]) -> None:
    if given < 0:
        raise InvalidRequestError(f"{given} is not a valid {name} epoch")
    if given < known:
        raise fenced(f"the {name} epoch is {known}, not {given}")
