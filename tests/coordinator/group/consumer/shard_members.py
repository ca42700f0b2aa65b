"""Members of the consumer protocol for tests of one shard."""

import itertools

from kstore.coordinator.group.classic.subscription import subscribed_topics
from kstore.errors import KafkaError
from kstore.protocol.messages.consumer_protocol import (
    ConsumerProtocolAssignment,
    ConsumerProtocolSubscription,
    decode_versioned,
    encode_versioned,
)
from tests.fix_groups import REBALANCE_MS, Coordinator, topic_id

JOIN = {"rebalance_timeout_ms": REBALANCE_MS, "topics": ["t"], "owned": frozenset()}


def with_topics(config=None, **partition_counts):
    coordinator = Coordinator(config)
    coordinator.metadata.set_topics(**partition_counts or {"t": 4})
    return coordinator


def partitions(*indexes, topic="t"):
    return frozenset((topic_id(topic), index) for index in indexes)


class Member:
    """Joins, and takes each assignment at once. It confirms that with its next heartbeat."""

    def __init__(self, coordinator, member_id, **fields):
        self.coordinator, self.id = coordinator, member_id
        self.epoch, self.owned = 0, frozenset()
        self.instance_id = fields.get("instance_id")
        self.beat(**JOIN | fields)

    def send(self, epoch=None, **fields):
        fields = {"owned": self.owned, "instance_id": self.instance_id} | fields
        return self.coordinator.consumer_heartbeat(self.id, self.epoch if epoch is None else epoch, **fields)

    def beat(self, epoch=None, **fields):
        result = self.coordinator.response(self.send(epoch, **fields))
        if isinstance(result, KafkaError):
            raise result
        self.epoch = result.member_epoch
        if result.assignment is not None:
            self.owned = frozenset(result.assignment)
        return result


def settle(*members):
    for _ in range(4):
        for member in members:
            member.beat()
    assert members[0].coordinator.state() == "Stable"


# --- the bytes of classic members ---


def named(kind, owned):
    topics = itertools.groupby(sorted(owned), key=lambda each: each[0].decode().strip())
    return [kind.TopicPartition(topic=name, partitions=[index for _, index in found]) for name, found in topics]


def classic_protocols(topics=("t",), owned=(), name="range"):
    kind = ConsumerProtocolSubscription
    return [(name, encode_versioned(kind(topics=list(topics), owned_partitions=named(kind, owned)), 1))]


def classic_assignment(owned, user_data=None):
    kind = ConsumerProtocolAssignment
    return encode_versioned(kind(assigned_partitions=named(kind, owned), user_data=user_data), 1)


def read_assignment(data):
    topics = decode_versioned(ConsumerProtocolAssignment, data)[0].assigned_partitions if data else ()
    return frozenset((topic_id(each.topic), index) for each in topics for index in each.partitions)


def assign_as_leader(joined, topics):
    """Deals the partitions of each topic out to its subscribers."""
    shares = {member.member_id: [] for member in joined.members}
    for name, topic in topics.by_name.items():
        subscribers = [each.member_id for each in joined.members if name in subscribed_topics(each.metadata)]
        for index in range(topic.partition_count if subscribers else 0):
            shares[subscribers[index % len(subscribers)]].append((topic.id, index))
    return [(member_id, classic_assignment(share)) for member_id, share in shares.items()]
