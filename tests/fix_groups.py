"""A group coordinator for tests: one shard, a clock that the test moves, and a list as the log. Writes succeed at once,
unless a test holds them or lets them fail.

    coordinator = Coordinator()
    ticket = coordinator.join("g", client_id="a", requires_known_member_id=False)
    coordinator.advance(3000)
    assert coordinator.response(ticket).generation_id == 1
"""

from collections.abc import Sequence
from typing import Any

from kstore.coordinator.group.config import GroupConfig, Timing
from kstore.coordinator.group.decision_context import Metadata
from kstore.coordinator.group.offset_records import offset_records
from kstore.coordinator.group.offsets_core import OffsetAndMetadata, OffsetToCommit
from kstore.coordinator.group.requests import CommitRequest, HeartbeatRequest, JoinRequest, LeavingMember, SyncRequest
from kstore.coordinator.group.results import Decision, JoinResult, SyncResult
from kstore.coordinator.group.shard import GroupShard
from kstore.coordinator.group.topics import Topic, Topics
from kstore.coordinator.writes import Record
from kstore.coordinator.writes_core import Write
from kstore.errors import KafkaError, RequestTimedOutError

START_MS = 1_700_000_000_000
DELAY_MS = GroupConfig().initial_rebalance_delay_ms
RANGE = (("range", b"range metadata"),)
SESSION_MS = 10_000
REBALANCE_MS = 60_000


def offset_record(group_id: str, topic: str, partition: int, offset: OffsetAndMetadata) -> tuple[bytes, bytes | None]:
    return offset_records(group_id, [(topic, partition, offset)])[0]


def subscription(*topics: str, version: int = 0) -> bytes:
    """Metadata of a consumer that subscribes to `topics`."""
    names = b"".join(len(name).to_bytes(2) + name for name in map(str.encode, topics))
    return version.to_bytes(2) + len(topics).to_bytes(4) + names + b"\xff\xff\xff\xff"


class FakeMetadata(Metadata):
    """The id of a topic is its name, padded to 16 bytes."""

    def __init__(self) -> None:
        self._topics = Topics({})
        self.times = Timing(assignment_interval_ms=0)

    def set_topics(self, **partition_counts: int) -> None:
        self._topics = Topics({name: Topic(topic_id(name), count) for name, count in partition_counts.items()})

    def topics(self) -> Topics:
        return self._topics

    def timing(self, group) -> Timing:
        return self.times


def topic_id(name: str) -> bytes:
    return name.encode().ljust(16)


class Coordinator:
    def __init__(self, config: GroupConfig | None = None) -> None:
        self.config = config or GroupConfig()
        self.now_ms = START_MS
        self.log: list[tuple[int, Record]] = []  # (base offset of the batch, record)
        self.end_offset = self.committed_offset = 0
        self.responses: dict[str, Any] = {}
        self.tickets: list[str] = []
        self.hold_writes = False
        self.held_writes: list[Write] = []
        self.ids = 0
        self.metadata = FakeMetadata()
        self.shard = self._new_shard()
        self.apply(self.shard.finish_loading(self.now_ms))

    def _new_shard(self) -> GroupShard:
        return GroupShard(0, self.config, self.metadata, new_id=self._new_id)

    def _new_id(self) -> str:
        self.ids += 1
        return f"id{self.ids}"

    # --- decisions, writes and time ---

    def apply(self, decision: Decision) -> None:
        for ticket, result in decision.responses:
            assert isinstance(ticket, str)
            assert ticket in self.tickets, f"{ticket} is not the ticket of a request"
            assert ticket not in self.responses, f"{ticket} has two responses"
            self.responses[ticket] = result
        self.held_writes += decision.writes
        if not self.hold_writes:
            self.commit_held_writes()

    def commit_held_writes(self) -> None:
        """Commits the held writes, and the writes that they cause."""
        while self.held_writes:
            self.commit_next_write()

    def commit_next_write(self) -> None:
        write = self.held_writes.pop(0)
        if (base_offset := self._append(write)) is not None:
            self.committed_offset = self.end_offset
            self.apply(self.shard.on_committed(write, base_offset=base_offset, monotonic_ms=self.now_ms))

    def time_out_next_write(self) -> None:
        """The write is appended, but not committed in time."""
        write = self.held_writes.pop(0)
        if self._append(write) is not None:
            self.apply(self.shard.on_append_failed(write, RequestTimedOutError("late"), self.now_ms))

    def fail_next_write(self, error: KafkaError) -> None:
        """The log refuses the write."""
        self._refuse(self.held_writes.pop(0), error)

    def _append(self, write: Write) -> int | None:
        try:
            write.check()
        except KafkaError as error:
            self._refuse(write, error)
            return None
        base_offset = self.end_offset
        self.log += [(base_offset, record) for record in write.records]
        self.end_offset += len(write.records)
        return base_offset

    def _refuse(self, write: Write, error: KafkaError) -> None:
        write.refuse()
        self.apply(self.shard.on_append_failed(write, error, self.now_ms))

    def batches(self, since_offset: int = 0) -> list[str]:
        """The record types of each batch, with x for a tombstone: `8x 7x 5x 3`."""
        batches: dict[int, list[str]] = {}
        for base_offset, (key, value) in self.log:
            if base_offset >= since_offset:
                batches.setdefault(base_offset, []).append(f"{int.from_bytes(key[:2])}{'x' * (value is None)}")
        return [" ".join(types) for types in batches.values()]

    def advance(self, milliseconds: int) -> None:
        """Lets time pass and runs each deadline at its time."""
        end_ms = self.now_ms + milliseconds
        while (deadline := self.shard.next_deadline_ms) is not None and deadline <= end_ms:
            self.now_ms = max(self.now_ms, deadline)
            self.apply(self.shard.tick(self.now_ms))
        self.now_ms = end_ms

    def restart(self, config: GroupConfig | None = None) -> None:
        """Restarts the coordinator from its log. Writes in flight are lost."""
        self.config = config or self.config
        self.apply(self.shard.unload())
        self.held_writes.clear()
        self.shard = self._new_shard()
        for base_offset, (key, value) in self.log:
            self.shard.replay(key, value, offset=base_offset)
        self.apply(self.shard.finish_loading(self.now_ms))

    # --- requests ---

    def _ticket(self, kind: str) -> str:
        ticket = f"{kind} {len(self.tickets)}"
        self.tickets.append(ticket)
        return ticket

    def waits(self, ticket: str) -> bool:
        return ticket in self.tickets and ticket not in self.responses

    def response(self, ticket: str) -> Any:
        assert ticket in self.responses, f"{ticket} has no response"
        return self.responses[ticket]

    def error(self, ticket: str) -> type[KafkaError]:
        error = self.response(ticket)
        assert isinstance(error, KafkaError), f"{ticket} succeeded: {error}"
        return type(error)

    def join(
        self,
        group_id: str = "g",
        *,
        member_id: str = "",
        group_instance_id: str | None = None,
        client_id: str = "client",
        protocols: Sequence[tuple[str, bytes]] = RANGE,
        protocol_type: str = "consumer",
        session_timeout_ms: int = SESSION_MS,
        rebalance_timeout_ms: int = REBALANCE_MS,
        requires_known_member_id: bool = False,
        supports_skip_assignment: bool = True,
        reason: str | None = None,
    ) -> str:
        ticket = self._ticket("join")
        request = JoinRequest(
            group_id=group_id,
            member_id=member_id,
            group_instance_id=group_instance_id,
            client_id=client_id,
            client_host="/127.0.0.1",
            session_timeout_ms=session_timeout_ms,
            rebalance_timeout_ms=rebalance_timeout_ms,
            protocol_type=protocol_type,
            protocols=protocols,
            reason=reason,
            requires_known_member_id=requires_known_member_id,
            supports_skip_assignment=supports_skip_assignment,
        )
        self.apply(self.shard.join_group(ticket, request, self.now_ms))
        return ticket

    def sync(
        self,
        member_id: str,
        generation_id: int,
        assignments: Sequence[tuple[str, bytes]] = (),
        *,
        group_id: str = "g",
        group_instance_id: str | None = None,
        protocol_type: str | None = "consumer",
        protocol_name: str | None = "range",
    ) -> str:
        ticket = self._ticket("sync")
        request = SyncRequest(
            group_id, member_id, group_instance_id, generation_id, protocol_type, protocol_name, assignments
        )
        self.apply(self.shard.sync_group(ticket, request, self.now_ms))
        return ticket

    def heartbeat(
        self, member_id: str, generation_id: int, *, group_id: str = "g", group_instance_id: str | None = None
    ) -> None:
        self.shard.heartbeat(group_id, member_id, generation_id, group_instance_id, self.now_ms)

    def consumer_heartbeat(self, member_id: str, member_epoch: int, *, group_id: str = "g", **fields: Any) -> str:
        ticket = self._ticket("consumer heartbeat")
        request = HeartbeatRequest(group_id, member_id, member_epoch, "client", "/127.0.0.1", **fields)
        self.apply(self.shard.consumer_heartbeat(ticket, request, self.now_ms))
        return ticket

    def leave(self, *members: str | LeavingMember, group_id: str = "g") -> str:
        ticket = self._ticket("leave")
        leaving = [LeavingMember(member) if isinstance(member, str) else member for member in members]
        self.apply(self.shard.leave_group(ticket, group_id, leaving, self.now_ms))
        return ticket

    def commit(
        self,
        offsets: Sequence[OffsetToCommit],
        *,
        group_id: str = "g",
        member_id: str = "",
        generation_id: int = -1,
        group_instance_id: str | None = None,
        retention_time_ms: int = -1,
    ) -> str:
        ticket = self._ticket("commit")
        request = CommitRequest(group_id, member_id, group_instance_id, generation_id, offsets, retention_time_ms)
        self.apply(self.shard.commit_offsets(ticket, request, self.now_ms))
        return ticket

    def committed(self, topic: str, partition: int, *, group_id: str = "g") -> int:
        """The committed offset, -1 if there is none."""
        ((_, (fetched,)),) = self.shard.fetch_offsets(group_id, [(topic, [partition])])
        assert fetched.error_code == 0
        return fetched.committed_offset

    def delete_groups(self, *group_ids: str) -> str:
        ticket = self._ticket("delete groups")
        self.apply(self.shard.delete_groups(ticket, group_ids, self.now_ms))
        return ticket

    def delete_offsets(self, *partitions: tuple[str, int], group_id: str = "g") -> str:
        ticket = self._ticket("delete offsets")
        self.apply(self.shard.delete_offsets(ticket, group_id, partitions, self.now_ms))
        return ticket

    def on_topics_deleted(self, *topics: str) -> None:
        deleted = self.shard.begin_topic_deletion(topics, self.now_ms + self.shard.wall_offset_ms)
        while deleted.unvisited_groups:
            self.apply(self.shard.delete_topic_offsets(None, deleted, self.now_ms))
        self.shard.end_topic_deletion(deleted)

    def state(self, group_id: str = "g") -> str:
        return self.shard.describe_group(group_id).state

    # --- groups in generation 1 ---

    def join_responses(self, *tickets: str) -> list[JoinResult]:
        """Responses of joins, which must all have arrived."""
        return [self.response(ticket) for ticket in tickets]

    def assign(self, joined: Sequence[JoinResult], *, group_id: str = "g", instances: Sequence[str] = ()) -> None:
        """All members sync. The assignment of each is its own member id."""
        assignments = [(member.member_id, member.member_id.encode()) for member in joined]
        for member, instance_id in zip(joined, instances or [None] * len(joined), strict=True):
            is_leader = member.member_id == member.leader
            ticket = self.sync(
                member.member_id,
                member.generation_id,
                assignments if is_leader else (),
                group_id=group_id,
                group_instance_id=instance_id,
                protocol_name=member.protocol_name,
                protocol_type=member.protocol_type,
            )
            assert self.waits(ticket) or isinstance(self.response(ticket), SyncResult)

    def stable_group(self, count: int = 1, *, group_id: str = "g", **options: Any) -> list[JoinResult]:
        """A stable group of `count` dynamic members in generation 1. The first one is the leader."""
        tickets = [self.join(group_id, client_id=f"c{i}", **options) for i in range(count)]
        self.advance(DELAY_MS * (2 if count > 1 else 1))
        joined = self.join_responses(*tickets)
        self.assign(joined, group_id=group_id)
        assert self.state(group_id) == "Stable"
        return joined

    def stable_static_group(self, *instances: str, group_id: str = "g", **options: Any) -> list[JoinResult]:
        """A stable group of static members in generation 1. The first one is the leader."""
        tickets = [self.join(group_id, group_instance_id=instance, **options) for instance in instances]
        self.advance(DELAY_MS * (2 if len(instances) > 1 else 1))
        joined = self.join_responses(*tickets)
        self.assign(joined, group_id=group_id, instances=instances)
        assert self.state(group_id) == "Stable"
        return joined
