"""Seeded histories of one group: no partition ever has two owners, and the group becomes stable when the faults end.

Members of both protocols join, leave, change their topics and are killed. Responses are lost, writes are refused or
time out, topics change, and the coordinator moves to a compacted log without its uncommitted end.
`KSTORE_GROUP_HISTORIES=20000` runs more of them.
"""

import os
import random

import pytest

from kstore.coordinator.group.config import GroupConfig, Timing
from kstore.coordinator.group.results import HeartbeatResult, JoinResult, SyncResult
from kstore.errors import (
    FencedInstanceIdError,
    FencedMemberEpochError,
    GroupIdNotFoundError,
    KafkaError,
    MemberIdRequiredError,
    NotEnoughReplicasError,
    RebalanceInProgressError,
    UnknownMemberIdError,
)
from tests.coordinator.group.consumer.kafka_replay import assert_kafka_loads, compacted
from tests.coordinator.group.consumer.shard_members import (
    assign_as_leader,
    classic_protocols,
    read_assignment,
    with_topics,
)

HISTORIES = int(os.environ.get("KSTORE_GROUP_HISTORIES", "100"))
PARTS = 4
STEPS = 300
TIMEOUT_MS = 10_000
NAMES = ("a1", "a2", "b")
REMOVED = FencedInstanceIdError | FencedMemberEpochError | GroupIdNotFoundError | UnknownMemberIdError


class Client:
    def __init__(self, coordinator, dice, number, instance_id):
        self.coordinator, self.dice, self.instance_id = coordinator, dice, instance_id
        self.id = f"m{number}"
        self.owned = frozenset()
        self.ticket = None
        self.subscribe()

    def subscribe(self):
        self.topics = self.dice.choice([NAMES, NAMES, NAMES[:1], NAMES[1:]])

    def step(self, loses_response=False):
        if self.ticket is None:
            self.ticket = self.send()
        elif not self.coordinator.waits(self.ticket):
            result, self.ticket = self.coordinator.response(self.ticket), None
            self.take(KafkaError("lost") if loses_response else result)


class ConsumerClient(Client):
    """Gives partitions up some time after it is asked to, and sends only what has changed."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.epoch, self.assigned = 0, frozenset()

    def subscribe(self):
        super().subscribe()
        self.uses_pattern = self.dice.random() < 0.3
        self.assignor = self.dice.choice([None, None, "range"])
        self.sends_all = True

    def send(self):
        before, self.owned = self.owned, self.owned if self.dice.random() < 0.3 else self.assigned
        self.owned |= self.assigned
        fields = {"owned": self.owned} if self.sends_all or self.owned != before else {}
        if self.sends_all:
            pattern = "|".join(self.topics) if self.uses_pattern else ""
            topics = [] if self.uses_pattern else self.topics
            fields |= {"rebalance_timeout_ms": TIMEOUT_MS, "topics": topics, "pattern": pattern}
        self.sends_all = False
        return self.coordinator.consumer_heartbeat(
            self.id, self.epoch, instance_id=self.instance_id, assignor=self.assignor, **fields
        )

    def take(self, result):
        if isinstance(result, HeartbeatResult):
            self.epoch = result.member_epoch
            if result.assignment is not None:
                self.assigned = frozenset(result.assignment)
                self.sends_all |= not self.assigned <= self.owned
                self.owned |= self.assigned
            return
        self.sends_all = True
        if isinstance(result, REMOVED):
            self.epoch, self.owned, self.assigned = 0, frozenset(), frozenset()

    def leave(self):
        self.coordinator.consumer_heartbeat(self.id, -2 if self.instance_id else -1, instance_id=self.instance_id)


class ClassicClient(Client):
    """Gives up all partitions before it joins. As the leader it joins again when topics change."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.id = ""
        self.assigned_topics = None

    def subscribe(self):
        super().subscribe()
        self.joined = None
        self.is_synced = False

    def send(self):
        coordinator, member = self.coordinator, {"group_instance_id": self.instance_id}
        topics = coordinator.metadata.topics()
        if self.joined is None or (self.is_synced and self.joined.members and self.assigned_topics is not topics):
            self.owned, self.joined, self.is_synced = frozenset(), None, False
            self.sent_topics = self.topics
            timeouts = {"session_timeout_ms": TIMEOUT_MS, "rebalance_timeout_ms": TIMEOUT_MS}
            protocols = classic_protocols(self.topics)
            return coordinator.join(
                member_id=self.id, protocols=protocols, requires_known_member_id=True, **timeouts, **member
            )
        if not self.is_synced:
            self.assigned_topics = None if self.joined.skip_assignment else topics
            return coordinator.sync(self.id, self.joined.generation_id, assign_as_leader(self.joined, topics), **member)
        try:
            coordinator.heartbeat(self.id, self.joined.generation_id, **member)
        except KafkaError as error:
            self.take(error)
        return None

    def take(self, result):
        if isinstance(result, JoinResult):
            self.id, self.joined = result.member_id, result if self.sent_topics == self.topics else None
        elif isinstance(result, SyncResult):
            self.owned, self.is_synced = read_assignment(result.assignment), True
        else:
            self.joined = None
            if not isinstance(result, RebalanceInProgressError):
                self.owned = frozenset()
            if isinstance(result, REMOVED | MemberIdRequiredError):
                self.id = getattr(result, "member_id", "")

    def leave(self):
        if self.instance_id is None:
            self.coordinator.leave(self.id)


class History:
    def __init__(self, seed):
        self.dice = dice = random.Random(seed)
        self.coordinator = with_topics(GroupConfig(initial_rebalance_delay_ms=0, may_downgrade=dice.random() < 0.8))
        self.coordinator.metadata.times = Timing(TIMEOUT_MS, 100, dice.choice([0, 1000]))
        self.coordinator.hold_writes = True
        self.kinds = dice.choice([[ConsumerClient], [ConsumerClient, ClassicClient]])
        self.clients, self.started = [], 0
        self.change_topics()

    def change_topics(self):
        counts = {name: self.dice.randrange(1, 7) for name in NAMES if self.dice.random() < 0.8}
        known = {name: topic.partition_count for name, topic in self.coordinator.metadata.topics().by_name.items()}
        self.coordinator.metadata.set_topics(**known | {name: max(counts[name], known.get(name, 0)) for name in counts})

    def start_client(self):
        self.started += 1
        free = sorted({"i1", "i2"} - {client.instance_id for client in self.clients})
        instance_id = self.dice.choice([None, None, *free])
        if len(self.clients) < 6:
            self.clients.append(self.dice.choice(self.kinds)(self.coordinator, self.dice, self.started, instance_id))

    def stop_client(self):
        client = self.clients.pop(self.dice.randrange(len(self.clients)))
        if self.dice.random() < 0.7:
            client.leave()

    def move_coordinator(self):
        coordinator = self.coordinator
        assert_kafka_loads(coordinator.log)
        committed = sum(offset < coordinator.committed_offset for offset, _ in coordinator.log)
        end_offset = self.dice.randint(coordinator.committed_offset, coordinator.end_offset)
        kept = [entry for entry in coordinator.log if entry[0] < end_offset]
        coordinator.log = compacted(kept, self.dice.randint(0, committed))
        coordinator.restart()

    def finish_write(self):
        coordinator = self.coordinator
        refuse = lambda: coordinator.fail_next_write(NotEnoughReplicasError("too few"))  # noqa: E731
        self.dice.choices([coordinator.commit_next_write, coordinator.time_out_next_write, refuse], [12, 1, 1])[0]()

    def step(self):
        dice, coordinator = self.dice, self.coordinator
        events = {
            self.start_client: 3,
            self.change_topics: 0.5,
            self.move_coordinator: 1,
            lambda: coordinator.advance(dice.choice([100, 100, 1000, 4000])): 4,
        }
        if self.clients:
            events[lambda: dice.choice(self.clients).step(loses_response=dice.random() < 0.05)] = 60
            events[lambda: dice.choice(self.clients).subscribe()] = 1
            events[self.stop_client] = 2
        if coordinator.held_writes:
            events[self.finish_write] = 40
        dice.choices(list(events), list(events.values()))[0]()
        self.check_owners()

    def check_owners(self):
        """A client that the coordinator has removed may hold its partitions until it learns of that."""
        group = self.coordinator.shard.describe_group("g")
        member_ids = {member.member_id for member in group.members}
        members = [client for client in self.clients if client.id in member_ids]
        if group.type == "classic":
            members = [client for client in members if isinstance(client, ClassicClient)]
        owned = [partition for client in members for partition in client.owned]
        assert len(owned) == len(set(owned)), {client.id: sorted(client.owned) for client in members}

    def is_settled(self):
        topics = self.coordinator.metadata.topics()
        wanted = topics.existing({name for client in self.clients for name in client.topics})
        expected = [(topic.id, index) for topic in wanted for index in range(topic.partition_count)]
        group = self.coordinator.shard.describe_group("g")
        return (
            group.state in (("Stable",) if self.clients else ("Empty", "Dead"))
            and sorted(member.member_id for member in group.members) == sorted(client.id for client in self.clients)
            and sorted(partition for client in self.clients for partition in client.owned) == sorted(expected)
            and all(topics.names[each] in client.topics for client in self.clients for each, _ in client.owned)
        )

    def settle(self):
        self.coordinator.hold_writes = False
        self.coordinator.commit_held_writes()
        for _ in range(5 * TIMEOUT_MS // 200):
            for client in self.clients:
                client.step()
                self.check_owners()
            if self.is_settled():
                return
            self.coordinator.advance(200)
        raise AssertionError(f"not stable: {self.coordinator.shard.describe_group('g')}")


@pytest.mark.extended
@pytest.mark.parametrize("part", range(PARTS))
def test_no_partition_has_two_owners_and_the_group_becomes_stable(part, caplog):
    for seed in range(part, HISTORIES, PARTS):
        history = History(seed)
        try:
            for _ in range(STEPS):
                history.step()
            history.settle()
            assert_kafka_loads(history.coordinator.log)
            assert not [record for record in caplog.records if record.levelname == "ERROR"]
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise
