"""Kafka 4.3 and kstore take a directory over from each other while members of the consumer protocol run."""

import itertools
import re
from contextlib import closing

import pytest

from kstore.cluster.image import TOPIC_RESOURCE
from kstore.model import GROUPS_TOPIC
from kstore.protocol.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from kstore.protocol.messages.join_group import JoinGroupRequest
from kstore.protocol.messages.update_features import UpdateFeaturesRequest
from tests.coordinator.group.consumer.shard_members import classic_protocols
from tests.fix_broker import records_in
from tests.judge.consumer_processes import PARTITIONS, PATIENT_HEARTBEATS, Members
from tests.judge.heartbeats import JOIN, LONG_MS, SETTINGS, GroupClient
from tests.judge.home import KAFKA_4
from tests.judge.java import wait_until

pytestmark = [pytest.mark.kafka, pytest.mark.timeout(400)]

LIVE = {
    **SETTINGS,
    **PATIENT_HEARTBEATS,
    "node.id": "1",
    "log.cleaner.backoff.ms": "100",
    "log.cleaner.dedupe.buffer.size": "4000000",
}
# At the end of a controlled shutdown, Kafka's only broker briefly lists no broker in its Metadata responses.
# librdkafka 2.16 then discards all its brokers, and never connects again.
STAYS_LISTED = {"controlled.shutdown.enable": "false"}
EAGER_COMPACTION = {"segment.ms": "100", "min.cleanable.dirty.ratio": "0", "delete.retention.ms": "0"}
numbers = itertools.count()


def connect(broker):
    client = GroupClient(broker.port)
    client.wait_for_coordinator()
    return client


def join_classic(client, group_id):
    ((name, metadata),) = classic_protocols()
    protocols = [JoinGroupRequest.JoinGroupRequestProtocol(name=name, metadata=metadata)]
    fields = {"session_timeout_ms": LONG_MS, "rebalance_timeout_ms": LONG_MS, "protocol_type": "consumer"}
    assert client.ask(JoinGroupRequest(group_id=group_id, protocols=protocols, **fields), 3).error_code == 0


def leave_unfinished_groups(broker, prefix):
    """Groups in the middle of a rebalance, with a pattern, a static member that has left, and both protocols."""
    with connect(broker) as client:

        def heartbeat(group, member_id, epoch, **fields):
            assert client.heartbeat(member_id, epoch, group_id=f"{prefix}-{group}", **fields)[0] == 0

        for group in ("revoking", "mixed", "downgraded", "empty"):
            heartbeat(group, "a", 0, **JOIN, rack_id="r", server_assignor="range")
        heartbeat("revoking", "b", 0, **JOIN)
        heartbeat("revoking", "a", 2)
        heartbeat("static", "a", 0, **JOIN, instance_id="i")
        heartbeat("static", "a", -2, instance_id="i")
        heartbeat("pattern", "a", 0, **JOIN, subscribed_topic_regex="t.*")
        for group in ("mixed", "downgraded"):
            join_classic(client, f"{prefix}-{group}")
        for group in ("downgraded", "empty"):
            heartbeat(group, "a", -1)


def described(broker):
    groups = ("revoking", "static", "pattern", "mixed", "downgraded", "empty")
    with connect(broker) as client:
        return {
            f"{each}-{group}": client.describe(f"{each}-{group}") for each in ("kafka", "kstore") for group in groups
        }


def compact(broker):
    """Lets the broker's cleaner leave one record of each key."""
    kind = IncrementalAlterConfigsRequest
    configs = [kind.AlterableConfig(name=name, value=value) for name, value in EAGER_COMPACTION.items()]
    resource = kind.AlterConfigsResource(resource_type=TOPIC_RESOURCE, resource_name=GROUPS_TOPIC, configs=configs)

    def is_compacted():
        client.heartbeat("a", 0, group_id=f"new-segment-{next(numbers)}", **JOIN)
        keys, offset = [], 0
        while records := [
            each for each in records_in(client.fetch(GROUPS_TOPIC, offset).records) if each.offset >= offset
        ]:
            keys += [record.key for record in records if record.offset < end_offset]
            offset = records[-1].offset + 1
        return len(keys) == len(set(keys)) < end_offset

    with connect(broker) as client:
        end_offset = client.fetch(GROUPS_TOPIC, 0).high_watermark
        assert client.ask(kind(resources=[resource]), 1).responses[0].error_code == 0
        wait_until(is_compacted, timeout=90, interval=0.2, what="the offsets topic is compacted")


@pytest.mark.extended
@pytest.mark.parametrize("compacts", [True, pytest.param(False, marks=pytest.mark.slow)])
def test_members_keep_their_partitions_from_kstore_to_kafka_and_back(start_kstore, start_kafka, tmp_path, compacts):
    server = start_kstore(overrides=LIVE)
    with GroupClient(server.port) as client:
        client.create_topic("t", PARTITIONS)

    def hand_over(old, start_new):
        if compacts:
            compact(old)
        before = described(old)
        old.stop()
        new = start_new()
        for group_id, found in described(new).items():
            assert found == before[group_id]
        members.settle()
        return new

    def start_kafka_instead():
        return start_kafka(KAFKA_4, server.log_directory, port=server.port, overrides=LIVE | STAYS_LISTED)

    def restart_kstore():
        server.start()
        return server

    with closing(Members(server.bootstrap, tmp_path)) as members:
        first = [members.start("librdkafka") for _ in range(2)]
        members.settle()
        leave_unfinished_groups(server, "kstore")
        owners = members.owners()
        kafka = hand_over(server, start_kafka_instead)
        assert members.owners() == owners

        members.start("librdkafka")
        members.stop(first[0])
        members.settle()
        leave_unfinished_groups(kafka, "kafka")
        with connect(kafka) as client:
            wait_until(lambda: client.describe("kafka-pattern")["epochs"][0] > 2, timeout=30, what="the pattern")
            wait_until(lambda: client.describe()["state"] == "Stable", timeout=30, what="the group is stable")
        owners = members.owners()
        hand_over(kafka, restart_kstore)
        assert members.owners() == owners
        members.stop(first[1])
        members.settle()
    # Kafka resigns its partitions once at its start, which may end a first load.
    assert not re.search("ERROR(?!.*is no longer the leader).*Coordinator", kafka.log_text())


@pytest.mark.slow
def test_kafka_39_opens_the_directory_again_after_the_feature_is_lowered(start_kstore, start_kafka):
    server = start_kstore(overrides=LIVE)
    with connect(server) as client:
        assert client.heartbeat("a", 0, **JOIN)[0] == client.heartbeat("a", -1)[0] == 0
        for feature in ("group.version", "transaction.version"):
            update = UpdateFeaturesRequest.FeatureUpdateKey(feature=feature, max_version_level=0, upgrade_type=2)
            assert client.ask(UpdateFeaturesRequest(feature_updates=[update]), 1).error_code == 0
    server.stop()
    assert start_kafka("3.9.1", server.log_directory).is_running
