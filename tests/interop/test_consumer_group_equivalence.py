"""Kafka 4.3 and kstore get the same heartbeats, and give the same errors, epochs, assignments, states and records.

The assignor is `range`, because the results of `uniform` may differ. `KSTORE_GROUP_STEPS` asks more than `make test`.
"""

import os
import random
from contextlib import ExitStack

import pytest

from kstore._native.batches.batch import iter_batches
from kstore.model import GROUPS_TOPIC
from kstore.protocol.messages.delete_groups import DeleteGroupsRequest
from kstore.protocol.messages.describe_groups import DescribeGroupsRequest
from kstore.protocol.messages.heartbeat import HeartbeatRequest
from kstore.protocol.messages.join_group import JoinGroupRequest
from kstore.protocol.messages.leave_group import LeaveGroupRequest
from kstore.protocol.messages.list_groups import ListGroupsRequest
from kstore.protocol.messages.offset_fetch import OffsetFetchRequest
from kstore.protocol.messages.sync_group import SyncGroupRequest
from tests.coordinator.group.consumer.shard_members import (
    classic_assignment,
    classic_protocols,
    partitions,
    read_assignment,
)
from tests.judge.heartbeats import JOIN, LONG_MS, SETTINGS, GroupClient
from tests.judge.home import VERSIONS
from tests.judge.kafka import KafkaBroker
from tests.judge.kstore import KstoreServer
from tests.judge.topics import create_topic
from tests.judge.wire_client import WireClient
from tests.marks import amount

pytestmark = [pytest.mark.extended, pytest.mark.kafka, pytest.mark.timeout(600)]

STEPS = int(os.environ.get("KSTORE_GROUP_STEPS", amount(250, long=1200)))
TOPICS = {"t": 5, "u": 2}
ALL = [(name, index) for name, count in TOPICS.items() for index in range(count)]


class Side(GroupClient):
    def __init__(self, port):
        super().__init__(port)
        with WireClient(port) as client:
            for name, count in TOPICS.items():
                create_topic(client, name, count)
        self.wait_for_coordinator()
        self._offset = 0
        self.classic_ids = {}  # instance id -> member id

    def new_records(self):
        """The types of the records since the last call, with x for a tombstone."""
        batches = list(iter_batches(self.fetch(GROUPS_TOPIC, self._offset, max_wait_ms=0).records))
        self._offset = batches[-1].next_offset if batches else self._offset
        records = [record for batch in batches for record in batch.records()]
        return [f"{int.from_bytes(record.key[:2])}{'x' * (record.value is None)}" for record in records]

    def fetch_offsets(self, group_id, member_id, epoch):
        kind = OffsetFetchRequest
        asked = kind.OffsetFetchRequestGroup(group_id=group_id, member_id=member_id, member_epoch=epoch, topics=None)
        (group,) = self.ask(kind(groups=[asked]), 9).groups
        return group.error_code, sorted((t.name, each.partition_index) for t in group.topics for each in t.partitions)

    def other_views(self, group_id):
        listed = [each for each in self.ask(ListGroupsRequest(), 5).groups if each.group_id == group_id]
        (classic,) = self.ask(DescribeGroupsRequest(groups=[group_id]), 6).groups
        kinds = [(each.group_type, each.protocol_type, each.group_state) for each in listed]
        return kinds, classic.error_code, classic.group_state

    def delete(self, group_id):
        return self.ask(DeleteGroupsRequest(groups_names=[group_id]), 2).results[0].error_code

    def remove(self, group_id, instance_id):
        members = [LeaveGroupRequest.MemberIdentity(group_instance_id=instance_id)]
        return [each.error_code for each in self.ask(LeaveGroupRequest(group_id=group_id, members=members), 5).members]

    # --- static classic members ---

    def _classic(self, group_id, instance_id):
        member_id = self.classic_ids.get(instance_id, "")
        return {"group_id": group_id, "member_id": member_id, "group_instance_id": instance_id}

    def join(self, group_id, instance_id, owned=()):
        ((name, metadata),) = classic_protocols(owned=partitions(*owned))
        protocols = [JoinGroupRequest.JoinGroupRequestProtocol(name=name, metadata=metadata)]
        fields = {"session_timeout_ms": LONG_MS, "rebalance_timeout_ms": LONG_MS, "protocol_type": "consumer"}
        joined = self.ask(JoinGroupRequest(**self._classic(group_id, instance_id), **fields, protocols=protocols), 9)
        self.classic_ids[instance_id] = joined.member_id
        return joined.error_code, joined.generation_id, joined.protocol_name, bool(joined.leader), len(joined.members)

    def sync(self, group_id, instance_id, generation_id, takes=()):
        member = self._classic(group_id, instance_id)
        own = SyncGroupRequest.SyncGroupRequestAssignment(
            member_id=member["member_id"], assignment=classic_assignment(partitions(*takes))
        )
        protocol = {"protocol_type": "consumer", "protocol_name": "range"}
        synced = self.ask(SyncGroupRequest(**member, **protocol, generation_id=generation_id, assignments=[own]), 5)
        return synced.error_code, sorted(index for _, index in read_assignment(synced.assignment))

    def classic_heartbeat(self, group_id, instance_id, generation_id):
        return self.ask(
            HeartbeatRequest(**self._classic(group_id, instance_id), generation_id=generation_id), 4
        ).error_code


class Both:
    def __init__(self, kafka, kstore):
        self.sides = kafka, kstore
        self.story = []

    def same(self, method, *arguments, **fields):
        theirs, ours = (getattr(side, method)(*arguments, **fields) for side in self.sides)
        self.story.append(f"{method}{arguments}{fields} -> {theirs}")
        assert ours == theirs, "\n".join(self.story[-30:])
        return ours

    def step(self, group_id, method, *arguments, **fields):
        if method == "heartbeat":
            result = self.same(method, *arguments, group_id=group_id, **fields)
        else:
            result = self.same(method, group_id, *arguments, **fields)
        self.same("new_records")
        self.same("describe", group_id)
        self.same("other_views", group_id)
        return result


@pytest.fixture(scope="module")
def both(tmp_path_factory):
    directory = tmp_path_factory.mktemp("consumer-groups")
    with ExitStack() as stack:
        kafka = stack.enter_context(KafkaBroker(VERSIONS[-1], directory / "kafka", overrides=SETTINGS))
        kstore = stack.enter_context(KstoreServer(directory / "kstore", overrides=SETTINGS))
        yield Both(stack.enter_context(Side(kafka.port)), stack.enter_context(Side(kstore.port)))


class Process:
    """A consumer that usually follows the protocol, and sometimes lies or misses a response."""

    def __init__(self, both, dice, number):
        self.both, self.dice, self.number = both, dice, number
        self.instance_id = f"i{number}" if number < 2 else None
        self.restart()

    def restart(self):
        self.id = f"m{self.number}-{self.dice.randrange(3)}"
        self.epoch, self.owned = 0, []

    def heartbeat(self):
        dice = self.dice
        fields = {"owned": dice.choices([self.owned, None, ALL[:3]], [8, 2, 1])[0]}
        if self.epoch == 0 or dice.random() < 0.1:
            topics = dice.choice([["t"], ["t", "u"], ["t", "u"], ["u", "missing"], []])
            fields = JOIN | {"subscribed_topic_names": topics, "owned": self.owned, "rack_id": dice.choice([None, "r"])}
        error, epoch, assigned = self.send(self.some_epoch(), server_assignor="range", **fields)
        if error:
            self.epoch, self.owned = 0, []
        elif dice.random() < 0.9:
            self.epoch, self.owned = epoch, self.owned if assigned is None else assigned

    def some_epoch(self):
        return max(0, self.epoch + self.dice.choices([0, -1, -2, 1], [20, 2, 1, 1])[0])

    def send(self, epoch, **fields):
        if epoch == 0:
            # Avoid the two cases in which kstore differs: Kafka refuses the repeated join of a static member, and
            # keeps the earlier value of a field that a join leaves out.
            if self.instance_id is not None:
                self.send(-2)
            fields["rack_id"] = "r"
        return self.both.step("random", "heartbeat", self.id, epoch, instance_id=self.instance_id, **fields)

    def leave(self):
        self.send(self.dice.choice([-1, -2]))
        self.restart()

    def commit(self):
        version = self.dice.choices([9, 8], [9, 1])[0]
        self.both.step("random", "commit", self.id, self.some_epoch(), self.dice.choice(ALL), version)

    def fetch_offsets(self):
        self.both.step("random", "fetch_offsets", self.id, self.some_epoch())

    def remove(self):
        self.both.step("random", "remove", f"i{self.dice.randrange(2)}")


def test_random_heartbeats_commits_and_leaves(both):
    dice = random.Random(1)
    both.step("random", "heartbeat", "first", 0, server_assignor="range", **JOIN)
    both.step("random", "heartbeat", "first", -1)
    processes = [Process(both, dice, number) for number in range(4)]
    actions = {Process.heartbeat: 30, Process.commit: 6, Process.fetch_offsets: 2, Process.leave: 2, Process.remove: 1}
    for _ in range(STEPS):
        dice.choices(list(actions), list(actions.values()))[0](dice.choice(processes))


@pytest.mark.parametrize(
    ("member_id", "epoch", "fields"),
    [
        ("", 0, {}),
        (" ", 1, {"version": 0}),
        ("a", 0, {"instance_id": " "}),
        ("a", 0, {"rack_id": ""}),
        ("a", 0, {"rebalance_timeout_ms": -1}),
        ("a", 0, {"owned": None}),
        ("a", 0, {"owned": ALL}),
        ("a", 0, {"subscribed_topic_names": None}),
        ("a", -2, {}),
        ("a", -3, {}),
        ("a", -1, {}),
        ("a", 1, {}),
        ("a", 0, {"server_assignor": "sticky"}),
        ("a", 0, {"server_assignor": ""}),
        ("a", 0, {"subscribed_topic_regex": "["}),
        ("a", 0, {"subscribed_topic_regex": "t(?=u)"}),
    ],
)
def test_refused_heartbeat_forms_no_group(both, member_id, epoch, fields):
    error, _, _ = both.step("refused", "heartbeat", member_id, epoch, **JOIN | fields)
    assert error
    assert both.same("other_views", "refused")[0] == []


def test_deletion(both):
    both.step("deleted", "heartbeat", "a", 0, **JOIN)
    both.step("deleted", "commit", "a", 2, ALL[0], 9)
    assert both.step("deleted", "delete") != 0
    both.step("deleted", "heartbeat", "a", -1)
    assert both.step("deleted", "delete") == 0


def test_upgrade_and_downgrade(both):
    def step(method, *arguments, **fields):
        return both.step("mixed", method, *arguments, **fields)

    def heartbeat(epoch, **fields):
        return step("heartbeat", "new", epoch, server_assignor="range", **fields)

    both.same("join", "mixed", "i1")
    assert both.same("sync", "mixed", "i1", 1, takes=range(5)) == (0, [0, 1, 2, 3, 4])
    for side in both.sides:
        side.new_records()  # Kafka 4 also stores a new classic group
    assert heartbeat(0, **JOIN) == (0, 2, [])
    assert step("classic_heartbeat", "i1", 1) != 0
    step("join", "i1", owned=range(5))
    assert step("sync", "i1", 1) == (0, [0, 1, 2])
    assert step("classic_heartbeat", "i1", 1) != 0
    step("join", "i1", owned=range(3))
    step("sync", "i1", 1)
    step("sync", "i1", 2)
    assert heartbeat(2) == (0, 2, [("t", 3), ("t", 4)])
    assert step("classic_heartbeat", "i1", 2) == 0
    step("join", "i2")
    step("sync", "i2", 3)
    step("remove", "i2")
    heartbeat(-1)
    assert both.same("other_views", "mixed")[0] == [("classic", "consumer", "PreparingRebalance")]
    step("classic_heartbeat", "i1", 2)
    step("join", "i1")
    assert step("sync", "i1", 5, takes=range(5)) == (0, [0, 1, 2, 3, 4])
