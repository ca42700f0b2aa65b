"""Through random changes of a cluster, a response from kept descriptions equals a fresh one."""

import random
from contextlib import suppress
from itertools import product
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from kstore.cluster.access.acl import Acl, Operation, Pattern, PatternType, Permission, ResourceType
from kstore.cluster.image import BrokerImage, ClusterImage, PartitionImage
from kstore.cluster.registrations import Registration
from kstore.errors import KstoreError
from kstore.protocol.api_keys import Api
from kstore.protocol.headers import encode_response_header
from kstore.protocol.messages.create_partitions import CreatePartitionsRequest
from kstore.protocol.messages.delete_topics import DeleteTopicsRequest
from kstore.protocol.messages.describe_topic_partitions import DescribeTopicPartitionsRequest
from kstore.protocol.messages.metadata import MetadataRequest, MetadataResponse
from kstore.server.backends.kraft.backend import KraftBackend
from kstore.server.config.authorizer_config import CLASS_KEY, STANDARD_AUTHORIZER, ZOOKEEPER_AUTHORIZER
from kstore.server.handlers import describe_topic_partitions, metadata
from kstore.server.metadata.kept_descriptions import KeptDescriptions
from kstore.testing import EphemeralBroker, EphemeralCluster
from tests.fix_broker import Client

TOPICS = ("a", "b", "c", "d")
USERS = ("User:alice", "User:bob")
STEPS = 30
NAMED = [MetadataRequest.MetadataRequestTopic(name=name) for name in TOPICS]
QUESTIONS = (
    (metadata, MetadataRequest(topics=None), 1),
    (metadata, MetadataRequest(topics=None, include_topic_authorized_operations=True), 8),
    (metadata, MetadataRequest(topics=None), 12),
    (metadata, MetadataRequest(topics=NAMED, allow_auto_topic_creation=False), 12),
    (describe_topic_partitions, DescribeTopicPartitionsRequest(response_partition_limit=100), 0),
    (describe_topic_partitions, DescribeTopicPartitionsRequest(response_partition_limit=3), 0),
)


def ask(context, handler, message, version, user, listener="PLAINTEXT"):
    body = message.encode(version)
    connection = SimpleNamespace(principal=user, peer=("10.0.0.1", 1), listener_name=listener)
    place = {"buffer": body, "position": 0, "limit": len(body), "correlation_id": 1}
    request = SimpleNamespace(api_key=message.api_key, api_version=version, connection=connection, **place)
    return handler.handle(context, request)


def compare(context):
    """Runs on the broker's loop, so nothing changes between the two responses."""
    for question, user, listener in product(QUESTIONS, USERS, ("PLAINTEXT", "UNKNOWN")):
        kept = ask(context, *question, user, listener)
        with patch.object(context.topics, "descriptions", KeptDescriptions()):
            assert kept == ask(context, *question, user, listener)


def visible_topics(context, user):
    frame = ask(context, metadata, MetadataRequest(topics=None), 12, user)
    start = 4 + len(encode_response_header(Api.METADATA, 12, 1))
    return {topic.name for topic in MetadataResponse.decode(frame, start, len(frame), 12).topics}


class Operator:
    def __init__(self, cluster, seed):
        self.cluster, self.nodes, self.chance = cluster, cluster._nodes, random.Random(seed)
        self.allowed = set()  # (user, topic)

    def take_step(self):
        steps = [self.create_or_delete, self.create_or_delete, self.add_partition, self.change_acl, self.change_acl]
        steps += [self.advertise, self.lose_replica]
        if len(self.cluster.brokers) > 1:
            steps += [self.move_leader, self.stop_or_start]
        self.chance.choice(steps)(self.chance.choice(TOPICS))

    def administer(self, request, version):
        with Client(self.nodes.controller.endpoints[0].port) as client:
            client.ask(request, version)

    def create_or_delete(self, topic):
        if topic in self.cluster.topics:
            self.administer(DeleteTopicsRequest(topic_names=[topic], timeout_ms=100), 5)
        else:
            with suppress(KstoreError):  # Its deletion may wait for a stopped broker.
                self.cluster.create_topic(topic, partitions=2, replicas=len(self.nodes.running))

    def add_partition(self, topic):
        count = self.cluster.topics.get(topic, 0) + 1
        more = CreatePartitionsRequest.CreatePartitionsTopic(name=topic, count=count, assignments=None)
        self.administer(CreatePartitionsRequest(topics=[more], timeout_ms=100), 3)

    def change_acl(self, topic):
        user = self.chance.choice(USERS)
        self.allowed ^= {(user, topic)}
        pattern = Pattern(ResourceType.TOPIC, topic, PatternType.LITERAL)
        acl = Acl(pattern, user, "*", Operation.DESCRIBE, Permission.ALLOW)
        store = self.nodes.controller.context.authorizer.acl_registry()
        self.nodes.controller.host.run((store.add if (user, topic) in self.allowed else store.remove)([acl]))

    def advertise(self, _topic):
        node = self.chance.choice(self.nodes.running)
        self.cluster.advertise(self.chance.choice(("localhost", "127.0.0.1")), node.endpoints[0].port, broker=node.id)

    def lose_replica(self, topic):
        """The replica is offline for one comparison."""
        node = self.chance.choice(self.nodes.running)

        def compare_while_offline():
            with patch.dict(node.context.replicas.offline, {(topic, 0): "a test"}):
                compare(node.context)

        node.host.call_locked(compare_while_offline)

    def move_leader(self, topic):
        with suppress(KstoreError, ValueError):  # The topic may have no other replica in sync.
            self.cluster.faults.move_leader(topic)

    def stop_or_start(self, _topic):
        stopped = set(self.cluster.brokers) - {node.id for node in self.nodes.running}
        if stopped:
            self.cluster.faults.start_broker(stopped.pop())
        else:
            self.cluster.faults.stop_broker(self.chance.choice(self.nodes.running).id)

    def check(self, node):
        context = node.context
        compare(context)
        for user in USERS:
            allowed = {name for name in context.topics.image.topics if (user, name) in self.allowed}
            assert visible_topics(context, user) == allowed


@pytest.mark.extended
@pytest.mark.parametrize(("size", "seed"), [(1, 1), (3, 2), (3, 3)])
def test_kept_response_equals_a_fresh_one(size, seed, monkeypatch):
    monkeypatch.setattr("kstore.server.time_slices.SLICE_S", 60)
    config = {CLASS_KEY: STANDARD_AUTHORIZER if size == 1 else ZOOKEEPER_AUTHORIZER, "super.users": "User:ANONYMOUS"}
    with EphemeralBroker(config=config) if size == 1 else EphemeralCluster(size, config=config) as cluster:
        operator = Operator(cluster, seed)
        for _ in range(STEPS):
            operator.take_step()
            for node in operator.nodes.running:
                node.host.run(node.context.authorizer.acl_registry().refresh())
                node.host.call_locked(lambda node=node: operator.check(node))


def test_large_response_shows_the_topics_of_its_last_slice(start_broker, monkeypatch):
    broker = start_broker()
    client = broker.connect()
    for name in TOPICS:
        client.create_topic(name)
    monkeypatch.setattr("kstore.server.time_slices.SLICE_S", -1)
    monkeypatch.setattr(metadata, "PARTITIONS_PER_STEP", 1)
    describe = metadata.description

    def lose_the_first_topic(context, request, kept, name):
        if name == TOPICS[-1]:
            context.replicas.offline[TOPICS[0], 0] = "a test"
        return describe(context, request, kept, name)

    monkeypatch.setattr(metadata, "description", lose_the_first_topic)
    topics = client.ask(MetadataRequest(topics=None), 12).topics
    assert [topic.partitions[0].leader_id < 0 for topic in topics] == [True, False, False, False]


def test_failed_directory_of_another_kraft_broker_changes_the_liveness():
    broker, directory = BrokerImage(2, ()), b"d" * 16
    backend = object.__new__(KraftBackend)
    backend.member = backend._member = SimpleNamespace(image=ClusterImage(brokers={2: broker}))
    partition, seen = PartitionImage((2,), (2,), 2, 0, 0, directories=(directory,)), []
    for online in (directory, b"e" * 16):
        backend.member.registrations = {2: Registration(broker, False, False, frozenset([online]))}
        seen.append((backend.offline_replicas(partition), backend.liveness))
    assert [offline for offline, _ in seen] == [[], [2]]
    assert seen[0][1] != seen[1][1]
