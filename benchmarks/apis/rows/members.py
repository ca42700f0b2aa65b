"""Members of classic, consumer and share groups. They send no heartbeats, because their sessions outlast a run."""

from collections.abc import Sequence
from typing import Any, NamedTuple

from benchmarks.apis.scene import Fields, Scene, Topics
from benchmarks.apis.stage import HOUR_MS
from benchmarks.apis.wire import Frame, Wire, together
from benchmarks.growth.clients import LEAVE_EPOCH
from benchmarks.growth.site import wait_for
from benchmarks.growth.topics import by_topic
from kstore.errors import MemberIdRequiredError
from kstore.model import random_uuid, uuid_to_text
from kstore.protocol.api_keys import Api
from kstore.protocol.messages.consumer_protocol import ConsumerProtocolAssignment as Assignment
from kstore.protocol.messages.consumer_protocol import ConsumerProtocolSubscription, encode_versioned

SESSION_MS = HOUR_MS
SESSION_SETTINGS = dict.fromkeys(
    (
        "group.max.session.timeout.ms",
        "group.consumer.session.timeout.ms",
        "group.consumer.max.session.timeout.ms",
        "group.share.session.timeout.ms",
        "group.share.max.session.timeout.ms",
    ),
    str(SESSION_MS),
)
JOIN_EPOCH = 0


class ClassicGroup:
    """Its leader stays, so that a rebalance never is the first one, which ends by a timer."""

    def __init__(self, scene: Scene, name: str, topics: Topics, leader: Wire) -> None:
        self._scene, self._name, self._leader = scene, name, leader
        self._partitions = [(topic, index) for topic, size in topics.items() for index in range(size)]
        self._subscription = encode_versioned(ConsumerProtocolSubscription(topics=list(topics)), 1)
        self._leader_id = self._new_member_id(leader)
        self._generation = 0
        self.add([])

    def add(self, wires: Sequence[Wire]) -> list[str]:
        """A new member joins on each connection, and all get their assignments. Returns the new ids."""
        new_ids = [self._new_member_id(wire) for wire in wires]
        all_wires, all_ids = [*wires, self._leader], [*new_ids, self._leader_id]
        joins = [self._join(member_id) for member_id in all_ids]
        self._generation = joins[-1].decode(together(all_wires, joins)[-1]).generation_id
        plan = [
            {"member_id": member_id, "assignment": assignment_of(self._partitions[place :: len(all_ids)])}
            for place, member_id in enumerate(all_ids)
        ]
        together(all_wires, [*(self._sync(member_id, []) for member_id in new_ids), self._sync(self._leader_id, plan)])
        return new_ids

    def heartbeat(self) -> Frame:
        return self._scene.frame(Api.HEARTBEAT, **self._member(self._leader_id))

    def leave(self, member_id: str) -> Frame:
        return self._scene.frame(Api.LEAVE_GROUP, group_id=self._name, members=[{"member_id": member_id}])

    def _member(self, member_id: str) -> Fields:
        return {"group_id": self._name, "generation_id": self._generation, "member_id": member_id}

    def _new_member_id(self, wire: Wire) -> str:
        return str(wire.insist(self._join("")._replace(expected=[MemberIdRequiredError.code])).member_id)

    def _join(self, member_id: str) -> Frame:
        return self._scene.frame(
            Api.JOIN_GROUP,
            group_id=self._name,
            member_id=member_id,
            session_timeout_ms=SESSION_MS,
            rebalance_timeout_ms=SESSION_MS,
            protocol_type="consumer",
            protocols=[{"name": "roundrobin", "metadata": self._subscription}],
        )

    def _sync(self, member_id: str, plan: list[Fields]) -> Frame:
        protocol = {"protocol_type": "consumer", "protocol_name": "roundrobin"}
        return self._scene.frame(Api.SYNC_GROUP, **self._member(member_id), **protocol, assignments=plan)


def assignment_of(partitions: Sequence[tuple[str, int]]) -> bytes:
    assigned = [
        Assignment.TopicPartition(topic=topic, partitions=indexes) for topic, indexes in by_topic(partitions).items()
    ]
    return encode_versioned(Assignment(assigned_partitions=assigned), 1)


class Protocol(NamedTuple):
    """A group protocol in which the broker assigns the partitions."""

    heartbeat: Api
    describe: Api


CONSUMER = Protocol(Api.CONSUMER_GROUP_HEARTBEAT, Api.CONSUMER_GROUP_DESCRIBE)
SHARE = Protocol(Api.SHARE_GROUP_HEARTBEAT, Api.SHARE_GROUP_DESCRIBE)


class Group(NamedTuple):
    protocol: Protocol
    name: str
    topics: Topics


class Member:
    def __init__(self, scene: Scene, group: Group) -> None:
        self.id = uuid_to_text(random_uuid())
        self.epoch = JOIN_EPOCH
        self.owned: list[Fields] = []
        self._scene, self._group = scene, group

    def heartbeat(self, **fields: Any) -> Frame:
        """Without `fields` it says that nothing has changed."""
        identity = {"group_id": self._group.name, "member_id": self.id, "member_epoch": self.epoch}
        return self._scene.frame(self._group.protocol.heartbeat, **identity | fields)

    def full_heartbeat(self) -> Frame:
        """A member sends all fields when it joins, and after an error."""
        topics = list(self._group.topics)
        return self.heartbeat(
            rebalance_timeout_ms=SESSION_MS, subscribed_topic_names=topics, topic_partitions=self.owned
        )

    def leave(self) -> Frame:
        return self.heartbeat(member_epoch=LEAVE_EPOCH)

    def reconcile(self, wire: Wire) -> bool:
        """Reports its partitions and takes the assigned ones. True if nothing has changed."""
        before = (self.epoch, self.owned)
        response = wire.insist(self.full_heartbeat())
        self.epoch = response.member_epoch
        if response.assignment is not None:
            assigned = sorted(response.assignment.topic_partitions, key=lambda each: each.topic_id)
            self.owned = [{"topic_id": each.topic_id, "partitions": sorted(each.partitions)} for each in assigned]
        return before == (self.epoch, self.owned)


def stable_members(scene: Scene, group: Group, count: int) -> list[Member]:
    """Lets members join, and waits until each has partitions and all partitions are assigned."""
    wire, members = scene.connect(), [Member(scene, group) for _ in range(count)]

    def is_stable() -> bool:
        unchanged = [member.reconcile(wire) for member in members]
        owned = sum(len(topic["partitions"]) for member in members for topic in member.owned)
        return all(unchanged) and all(member.owned for member in members) and owned >= sum(group.topics.values())

    wait_for(is_stable, f"the assignment of {group.name}")
    return members
