"""State machine test of a group: clients join, sync, pause, leave, crash and restart, writes are late or fail, and the
coordinator restarts from its log.

After each step:

- In one generation, each partition has at most one owner: a dynamic member or an instance id.
- No acknowledged commit is lost, and a fetched offset never decreases, with or without a restart.
- Every waiting request gets a response after some time.
- The state of the shard is consistent, and the same as after a replay of its log.
"""

import copy
import copyreg
import inspect
import os
from types import GetSetDescriptorType, MemberDescriptorType
from typing import Any

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from kstore.coordinator.group.classic.group import ClassicGroup
from kstore.coordinator.group.config import GroupConfig
from kstore.coordinator.group.decision_context import JOIN, SESSION, SYNC
from kstore.coordinator.group.offsets_core import OffsetToCommit
from kstore.coordinator.group.requests import LeavingMember
from kstore.coordinator.group.results import JoinResult, SyncResult
from kstore.coordinator.group.shard import GroupShard
from kstore.coordinator.group.state import DEAD, EMPTY, PREPARING_REBALANCE, STABLE
from kstore.coordinator.writes_core import Write
from kstore.errors import (
    CoordinatorNotAvailableError,
    FencedInstanceIdError,
    GroupMaxSizeReachedError,
    KafkaError,
    MemberIdRequiredError,
    NotLeaderOrFollowerError,
    RequestTimedOutError,
    UnknownMemberIdError,
)
from tests.fix_groups import Coordinator, subscription
from tests.marks import amount

pytestmark = [pytest.mark.extended, pytest.mark.full]

PARTITIONS = 5
# Twice the longest wait: sessions time out after 10 s, rebalances after 60 s, new members after 300 s.
MAX_WAIT_MS = 15 * 60_000
MEMBER_ID_LOST = (UnknownMemberIdError, FencedInstanceIdError, GroupMaxSizeReachedError)
FIELD_TYPES = (GetSetDescriptorType, MemberDescriptorType)  # native fields, and slots
PROTOCOLS = [
    (("range", subscription("t")), ("sticky", b"")),
    (("sticky", b""), ("range", subscription("t"))),
    (("range", subscription("t", "u")),),
]


def reduce_write(write: Write) -> tuple[Any, ...]:
    fields = inspect.getmembers(type(write), lambda each: isinstance(each, FIELD_TYPES))
    state = {name: getattr(write, name) for name, _ in fields if not name.startswith("__")}
    return type(write).__new__, (type(write),), (None, state)


def make_copyable(write_type: type[Write]) -> None:
    """`deepcopy` cannot copy an object that has both native fields and slots."""
    copyreg.pickle(write_type, reduce_write)
    for subclass in write_type.__subclasses__():
        make_copyable(subclass)


make_copyable(Write)


class Client:
    """One consumer process. Each step sends the request that a consumer would send next."""

    def __init__(self, name: str, instance: str | None, supports_skip_assignment: bool) -> None:
        self.name = name
        self.instance = instance
        self.supports_skip_assignment = supports_skip_assignment
        self.protocols = PROTOCOLS[0]
        self.restart()

    def restart(self) -> None:
        self.is_dead = False
        self.member_id = ""
        self.ticket: str | None = None
        self.joined: JoinResult | None = None
        self.is_member = False  # has an assignment

    def rejoin(self) -> None:
        self.ticket = self.joined = None
        self.is_member = False

    def take_step(self, coordinator: Coordinator) -> str | None:
        """Handles a response that has arrived, or sends the next request. Returns the ticket of a SyncGroup request."""
        if self.is_dead:
            return None
        if self.ticket is not None:
            if not coordinator.waits(self.ticket):
                self._on_response(coordinator.response(self.ticket))
            return None
        if self.joined is None:
            self.ticket = coordinator.join(
                member_id=self.member_id,
                group_instance_id=self.instance,
                client_id=self.name,
                protocols=self.protocols,
                requires_known_member_id=True,
                supports_skip_assignment=self.supports_skip_assignment,
            )
        elif not self.is_member:
            self.ticket = coordinator.sync(
                self.member_id,
                self.joined.generation_id,
                self._assignments(),
                group_instance_id=self.instance,
                protocol_name=self.joined.protocol_name,
            )
            return self.ticket
        else:
            try:
                coordinator.heartbeat(self.member_id, self.joined.generation_id, group_instance_id=self.instance)
            except KafkaError as error:
                self._on_error(error)
        return None

    def _assignments(self) -> list[tuple[str, bytes]]:
        joined = self.joined
        assert joined is not None
        if joined.leader != self.member_id or joined.skip_assignment:
            return []
        members = [member.member_id for member in joined.members]
        return [(member_id, bytes(range(i, PARTITIONS, len(members)))) for i, member_id in enumerate(members)]

    def _on_response(self, response: Any) -> None:
        self.ticket = None
        if isinstance(response, MemberIdRequiredError):
            self.member_id = response.member_id
        elif isinstance(response, KafkaError):
            self._on_error(response)
        elif isinstance(response, JoinResult):
            self.member_id, self.joined = response.member_id, response
        else:
            assert isinstance(response, SyncResult)
            self.is_member = True

    def _on_error(self, error: KafkaError) -> None:
        self.rejoin()
        if isinstance(error, MEMBER_ID_LOST):
            self.member_id = ""
        # Like a real consumer. Otherwise two processes with one instance id would fence each other forever.
        self.is_dead = isinstance(error, FencedInstanceIdError)


NAMES = st.sampled_from(["d1", "d2", "d3", "s1", "s1 again", "s2"])


class GroupMachine(RuleBasedStateMachine):
    def __init__(self) -> None:
        super().__init__()
        self.coordinator = Coordinator()
        self.clients = {
            "d1": Client("d1", None, True),
            "d2": Client("d2", None, True),
            "d3": Client("d3", None, False),
            "s1": Client("s1", "one", True),
            "s1 again": Client("s1 again", "one", False),
            "s2": Client("s2", "two", False),
        }
        self.incarnation = 0  # counts deletions of the group, because its generations start again
        self.syncs: dict[str, tuple[int, int, str]] = {}  # ticket -> incarnation, generation, owner
        self.owners: dict[tuple[int, int, int], str] = {}  # incarnation, generation, partition -> owner
        self.commits: dict[str, list[OffsetToCommit]] = {}
        self.next_offset = 1
        # Partition -> the lowest offset that a fetch may return.
        self.min_offsets = dict.fromkeys(range(PARTITIONS), -1)
        self.deletions: dict[str, list[int]] = {}  # ticket -> partitions whose offset may be deleted
        # Partitions whose tombstone may be in the log although its write was reported as failed.
        self.uncertain_tombstones: set[int] = set()
        self.has_timed_out_writes = False

    @initialize(delay_ms=st.sampled_from([0, 3000]), dead=st.sets(NAMES), rounds=st.integers(0, 6))
    def start(self, delay_ms: int, dead: set[str], rounds: int) -> None:
        self.coordinator.config = GroupConfig(initial_rebalance_delay_ms=delay_ms)
        self.coordinator.shard.config = self.coordinator.config
        for name in {*dead, "s1 again"}:
            self.clients[name].is_dead = True
        for _ in range(rounds):
            self.clients_make_progress()

    # --- clients ---

    @rule(name=NAMES)
    def client_takes_a_step(self, name: str) -> None:
        client = self.clients[name]
        ticket = client.take_step(self.coordinator)
        if ticket is not None:
            assert client.joined is not None
            owner = client.instance or client.member_id
            self.syncs[ticket] = (self.incarnation, client.joined.generation_id, owner)

    @rule()
    def all_clients_take_a_step(self) -> None:
        for name in self.clients:
            self.client_takes_a_step(name)

    @rule()
    def clients_make_progress(self) -> None:
        """Enough steps to join, to sync and to become stable, if nothing interferes."""
        for _ in range(4):
            self.all_clients_take_a_step()
            self.all_clients_take_a_step()
            self.coordinator.advance(1500)

    @rule(paused=st.sets(NAMES, min_size=1))
    def some_clients_pause(self, paused: set[str]) -> None:
        """These clients pause until their sessions time out. The others continue."""
        for _ in range(3):
            for name in self.clients:
                if name not in paused:
                    self.client_takes_a_step(name)
            self.coordinator.advance(4000)

    @rule(name=NAMES, protocols=st.sampled_from(PROTOCOLS))
    def client_changes_its_protocols(self, name: str, protocols: Any) -> None:
        self.clients[name].protocols = protocols
        self.clients[name].rejoin()

    @rule(name=NAMES)
    def client_leaves(self, name: str) -> None:
        client = self.clients[name]
        if client.member_id:
            self.coordinator.leave(LeavingMember(client.member_id, client.instance))
        client.restart()

    @rule(name=NAMES)
    def client_restarts(self, name: str) -> None:
        self.clients[name].restart()

    @rule(name=NAMES, partition=st.integers(0, PARTITIONS - 1))
    def client_commits_an_offset(self, name: str, partition: int) -> None:
        client = self.clients[name]
        generation_id = -1 if client.joined is None else client.joined.generation_id
        offsets = [OffsetToCommit("t", partition, self.next_offset)]
        self.next_offset += 1
        ticket = self.coordinator.commit(
            offsets, member_id=client.member_id, generation_id=generation_id, group_instance_id=client.instance
        )
        self.commits[ticket] = offsets

    # --- administrators ---

    @rule(instance=st.sampled_from(["one", "two"]))
    def static_member_is_removed(self, instance: str) -> None:
        self.coordinator.leave(LeavingMember("", instance))

    @rule()
    def the_group_is_deleted(self) -> None:
        self.record_deletion(self.coordinator.delete_groups("g"), list(range(PARTITIONS)))

    @rule(partition=st.integers(0, PARTITIONS - 1))
    def an_offset_is_deleted(self, partition: int) -> None:
        self.record_deletion(self.coordinator.delete_offsets(("t", partition)), [partition])

    def record_deletion(self, ticket: str, partitions: list[int]) -> None:
        if self.coordinator.waits(ticket) or self.coordinator.response(ticket) == [0]:
            self.deletions[ticket] = partitions
            # Earlier commits in the log are deleted too.
            for known, (offset,) in list(self.commits.items()):
                if offset.partition in partitions:
                    del self.commits[known]

    @rule(size=st.integers(1, 6))
    def maximum_size_changes(self, size: int) -> None:
        self.coordinator.config = self.coordinator.config._replace(max_size=size)
        self.coordinator.shard.config = self.coordinator.config

    # --- time and the log ---

    @rule(milliseconds=st.sampled_from([1, 500, 2999, 3000, 9999, 10_000, 30_000, 60_000, 300_000, 700_000]))
    def time_passes(self, milliseconds: int) -> None:
        self.coordinator.advance(milliseconds)

    @rule()
    def writes_are_held(self) -> None:
        self.coordinator.hold_writes = True

    @rule()
    def held_writes_are_committed(self) -> None:
        self.coordinator.hold_writes = False
        self.coordinator.commit_held_writes()

    @rule(fates=st.lists(st.sampled_from(["later", "later", "written", "failed"]), min_size=4, max_size=12))
    def clients_make_progress_while_writes_are_late(self, fates: list[str]) -> None:
        self.coordinator.hold_writes = True
        for fate in fates:
            self.all_clients_take_a_step()
            self.coordinator.advance(1000)
            if self.coordinator.held_writes and fate == "written":
                self.coordinator.commit_next_write()
            elif self.coordinator.held_writes and fate == "failed":
                self.coordinator.fail_next_write(NotLeaderOrFollowerError())
            self.notice_deleted_group()
        self.held_writes_are_committed()

    @precondition(lambda self: self.coordinator.held_writes)
    @rule()
    def a_write_is_committed(self) -> None:
        self.coordinator.commit_next_write()

    @precondition(lambda self: self.coordinator.held_writes)
    @rule(error=st.sampled_from([NotLeaderOrFollowerError(), RequestTimedOutError(), CoordinatorNotAvailableError()]))
    def a_write_fails(self, error: KafkaError) -> None:
        self.coordinator.fail_next_write(error)

    @precondition(lambda self: self.coordinator.held_writes)
    @rule()
    def a_write_times_out_and_is_in_the_log(self) -> None:
        coordinator = self.coordinator
        records = coordinator.held_writes[0].records
        coordinator.log += [(coordinator.end_offset, record) for record in records]
        coordinator.end_offset += len(records)
        self.has_timed_out_writes = True
        if any(value is None for _, value in records):
            self.uncertain_tombstones = set(range(PARTITIONS))
        coordinator.fail_next_write(RequestTimedOutError())

    @rule()
    def the_coordinator_restarts(self) -> None:
        self.coordinator.restart()

    # --- invariants ---

    @invariant()
    def all_invariants_hold(self) -> None:
        self.notice_deleted_group()
        self.each_partition_has_one_owner_in_a_generation()
        self.no_commit_is_lost()
        self.every_request_gets_a_response()
        self.state_is_consistent()
        if self.group is not None and self.group.state is STABLE:
            assert self.group.describe() == self.group._describe(self.group.protocol_name)
        self.replay_restores_the_same_state()

    @property
    def group(self) -> ClassicGroup | None:
        return self.coordinator.shard.state.groups.get("g")

    def notice_deleted_group(self) -> None:
        if self.group is None:
            self.incarnation += 1
            self.min_offsets = dict.fromkeys(self.min_offsets, -1)

    def each_partition_has_one_owner_in_a_generation(self) -> None:
        for ticket in [ticket for ticket in self.syncs if not self.coordinator.waits(ticket)]:
            incarnation, generation_id, owner = self.syncs.pop(ticket)
            response = self.coordinator.response(ticket)
            if isinstance(response, SyncResult):
                for partition in response.assignment:
                    known = self.owners.setdefault((incarnation, generation_id, partition), owner)
                    assert known == owner, f"partition {partition} of generation {generation_id}: {known} and {owner}"

    def no_commit_is_lost(self) -> None:
        for ticket in [ticket for ticket in self.commits if not self.coordinator.waits(ticket)]:
            (offset,) = self.commits.pop(ticket)
            if self.coordinator.response(ticket) == [0]:
                self.min_offsets[offset.partition] = max(self.min_offsets[offset.partition], offset.offset)
                self.uncertain_tombstones.discard(offset.partition)
        uncertain = set(self.uncertain_tombstones)
        for ticket, partitions in list(self.deletions.items()):
            uncertain.update(partitions)
            if not self.coordinator.waits(ticket):
                del self.deletions[ticket]
        for partition in self.min_offsets:
            offset = self.coordinator.committed("t", partition)
            if partition in uncertain or self.group is None:
                self.min_offsets[partition] = -1
            elif self.group.state is not DEAD:
                expected = self.min_offsets[partition]
                assert offset >= expected, (
                    f"partition {partition} is at {offset}, {expected} was acknowledged or fetched"
                )
                self.min_offsets[partition] = offset

    def every_request_gets_a_response(self) -> None:
        future = copy.deepcopy(self.coordinator)
        future.hold_writes = False
        future.commit_held_writes()
        future.advance(MAX_WAIT_MS)
        waiting = [ticket for ticket in future.tickets if future.waits(ticket)]
        assert not waiting, f"{waiting} never get a response"

    def state_is_consistent(self) -> None:
        group, timers = self.group, self.coordinator.shard.state.timers
        if group is None:
            return
        members = list(group.members.values())
        assert group.joining_count == sum(member.join_ticket is not None for member in members)
        assert group.static_members == {
            member.group_instance_id: member.member_id for member in members if member.group_instance_id is not None
        }
        assert all(member_id == member.member_id for member_id, member in group.members.items())
        assert group.pending_members.isdisjoint(group.members)
        assert group.pending_sync <= group.members.keys()
        assert (group.leader_id in group.members) if members else group.leader_id is None
        names = [name for member in members for name in member.protocol_names]
        assert group.supported_protocols == {name: names.count(name) for name in names}
        assert not members or len(members) in group.supported_protocols.values(), (
            "all members have a protocol in common"
        )
        assert bool(members) <= (group.state not in (EMPTY, DEAD))
        assert (group.state is PREPARING_REBALANCE) == ((JOIN, "g") in timers)
        assert all(member.sync_ticket is None for member in members) or group.state.value == "CompletingRebalance"
        for member in members:
            has_session = (SESSION, "g", member.member_id) in timers
            assert has_session or member.needs_no_heartbeat, f"{member.member_id} has no session timeout"
        assert all((SESSION, "g", member_id) in timers for member_id in group.pending_members)
        assert not group.pending_sync or (SYNC, "g") in timers
        if not self.coordinator.held_writes:
            assert not group.offsets.pending
            assert group.assignment_write is None
            assert group.tombstone_write is None
            assert group.state is not DEAD

    def replay_restores_the_same_state(self) -> None:
        coordinator, live = self.coordinator, self.group
        if coordinator.held_writes or self.has_timed_out_writes or live is None or live.state is not STABLE:
            return
        shard = GroupShard(0, coordinator.config._replace(max_size=100))
        for base_offset, (key, value) in coordinator.log:
            shard.replay(key, value, offset=base_offset)
        shard.finish_loading(coordinator.now_ms)
        loaded, stored = live.describe(), shard.describe_group("g")
        assert sorted(stored.members) == sorted(loaded.members)
        assert stored[:4] == loaded[:4]
        assert shard.state.groups["g"].leader_id == live.leader_id
        assert shard.state.groups["g"].offsets.committed == live.offsets.committed


GroupMachine.TestCase.settings = settings(
    max_examples=int(os.environ.get("KSTORE_MODEL_EXAMPLES", amount(50, long=300))),
    stateful_step_count=50,
    deadline=None,
)
TestGroupModel = GroupMachine.TestCase
