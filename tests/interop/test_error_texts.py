"""Software reads the texts of errors, so those of ordinary mistakes begin with the words of Kafka 4."""

import zipfile

import pytest

from kstore.errors.kafka_words import DEFAULT_WORDS
from tests.fix_broker import Client
from tests.judge.home import KAFKA_4, jar_directory
from tests.judge.java import wait_until
from tests.server.access.requests import ask

pytestmark = pytest.mark.kafka

TOPIC, GROUP, CLUSTER, BROKER, GROUP_CONFIG = 2, 3, 4, 4, 32
LITERAL, ALL, CLUSTER_ACTION, DENY, ALLOW, SET, APPEND = 3, 2, 9, 2, 3, 0, 2
WITH_ACLS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
    "offsets.topic.num.partitions": "1",
}


def create(name="new", partitions=1, factor=1, assignments=None, times=1, **configs):
    topic = {"name": name, "num_partitions": partitions, "replication_factor": factor}
    if assignments is not None:
        listed = [{"partition_index": index, "broker_ids": brokers} for index, brokers in assignments]
        topic |= {"assignments": listed}
    topic["configs"] = [{"name": key.replace("_", "."), "value": value} for key, value in configs.items()]
    return "CreateTopics", 7, {"topics": [topic] * times}


def assign(*assignments):
    return create(partitions=-1, factor=-1, assignments=assignments)


def grow(name, count, *assignments, times=1):
    listed = [{"broker_ids": each} for each in assignments] or None
    return "CreatePartitions", 3, {"topics": [{"name": name, "count": count, "assignments": listed}] * times}


def delete(*topics):
    return "DeleteTopics", 6, {"topics": list(topics)}


def alter(kind, name, *changes, times=1):
    configs = [{"name": key, "value": value, "config_operation": (*rest, SET)[0]} for key, value, *rest in changes]
    resource = {"resource_type": kind, "resource_name": name, "configs": configs}
    return "IncrementalAlterConfigs", 1, {"resources": [resource] * times}


def replace(name, key, value):
    resource = {"resource_type": TOPIC, "resource_name": name, "configs": [{"name": key, "value": value}]}
    return "AlterConfigs", 2, {"resources": [resource]}


def describe(kind, name):
    resource = {"resource_type": kind, "resource_name": name, "configuration_keys": None}
    return "DescribeConfigs", 4, {"resources": [resource]}


def reassign(name, index, replicas):
    topics = [{"name": name, "partitions": [{"partition_index": index, "replicas": replicas}]}]
    return "AlterPartitionReassignments", 0, {"topics": topics}


def elect(name, index):
    return "ElectLeaders", 2, {"topic_partitions": [{"topic": name, "partitions": [index]}]}


def acl(kind=TOPIC, name="other", principal="User:ann", permission=ALLOW, operation=ALL):
    fields = {"resource_type": kind, "resource_name": name, "resource_pattern_type": LITERAL, "principal": principal}
    return (
        "CreateAcls",
        3,
        {"creations": [fields | {"host": "*", "operation": operation, "permission_type": permission}]},
    )


def heartbeat(group="nobody", epoch=0, **fields):
    joining = {"rebalance_timeout_ms": 1000, "subscribed_topic_names": ["t"], "topic_partitions": []}
    fields = {"group_id": group, "member_id": "m", "member_epoch": epoch} | (joining if epoch == 0 else {}) | fields
    return "ConsumerGroupHeartbeat", 1, fields


def share_heartbeat(group, epoch=0):
    fields = {"group_id": group, "member_id": "m", "member_epoch": epoch}
    return "ShareGroupHeartbeat", 1, fields | {"subscribed_topic_names": None if epoch else ["t"]}


def about_groups(group):
    return [
        ("DescribeGroups", 6, {"groups": [group]}),
        ("ConsumerGroupDescribe", 1, {"group_ids": [group]}),
        ("ShareGroupDescribe", 1, {"group_ids": [group]}),
        ("DeleteShareGroupOffsets", 0, {"group_id": group, "topics": [{"topic_name": "t"}]}),
    ]


def reset_share_group(group):
    topics = [{"topic_name": "t", "partitions": [{"partition_index": 0, "start_offset": 0}]}]
    return "AlterShareGroupOffsets", 0, {"group_id": group, "topics": topics}


ANY_ACL = {"resource_type_filter": 1, "pattern_type_filter": 1, "operation": 1, "permission_type": 1}
ACL_REQUESTS = [acl(), ("DescribeAcls", 3, ANY_ACL), ("DeleteAcls", 3, {"filters": [ANY_ACL | {"host_filter": "x"}]})]
WRONG_SETTINGS = [
    ("colour", "red"),
    ("retention.ms", "soon"),
    ("retention.ms", " -5"),
    ("segment.ms", "0"),
    ("max.message.bytes", "1MB"),
    ("max.message.bytes", "99999999999"),
    ("min.insync.replicas", "0"),
    ("preallocate", "yes"),
    ("cleanup.policy", "compacted"),
    ("cleanup.policy", "compact,keep"),
    ("compression.type", "zip"),
    ("compression.lz4.level", "99"),
    ("compression.gzip.level", "0"),
    ("message.timestamp.type", "now"),
    ("min.cleanable.dirty.ratio", "half"),
    ("min.cleanable.dirty.ratio", "1.5"),
    ("min.cleanable.dirty.ratio", "-1"),
    ("leader.replication.throttled.replicas", "all"),
    ("remote.storage.enable", "true"),
    ("retention.ms", None),
]
MISTAKES = [
    *(create(name) for name in ("t", "", ".", "..", "a/b", "x" * 250, "a_b", "__cluster_metadata")),
    create(times=2),
    create(partitions=0),
    create(factor=0),
    create(factor=3),
    create(partitions=20_000),
    create(assignments=[(0, [1])]),
    create(partitions=1, factor=-1, assignments=[(0, [1])]),
    create(min_compaction_lag_ms="10", max_compaction_lag_ms="5"),
    *(create(**{key: value}) for key, value in WRONG_SETTINGS),
    assign((0, [])),
    assign((0, [7])),
    assign((0, [1, 1])),
    assign((1, [1])),
    assign((0, [1]), (0, [1])),
    *(grow(name, count) for name, count in (("t", 2), ("t", 1), ("nobody", 2), ("secret", 2))),
    grow("t", 3, times=2),
    grow("t", 4, [1]),
    grow("t", 3, [7]),
    *(delete({"name": name}) for name in ("nobody", None)),
    delete({"name": None, "topic_id": bytes(range(16))}),
    delete({"name": "t", "topic_id": bytes(range(16))}),
    delete({"name": "t"}, {"name": "t"}),
    *(alter(TOPIC, "t", change) for change in WRONG_SETTINGS),
    *(alter(TOPIC, name, ("retention.ms", "1")) for name in ("nobody", "", "a/b", "secret")),
    alter(TOPIC, "t", ("retention.ms", "1", APPEND)),
    alter(TOPIC, "t", ("retention.ms", "1"), ("retention.ms", "2")),
    alter(TOPIC, "t", ("retention.ms", "1"), times=2),
    alter(BROKER, "7", ("log.retention.ms", "1")),
    alter(BROKER, "one", ("log.retention.ms", "1")),
    alter(BROKER, "", ("log.retention.ms", "soon")),
    alter(BROKER, "1", ("log.dirs", "/tmp")),
    alter(BROKER, "", ("auto.create.topics.enable", "false")),
    alter(BROKER, "", ("ssl.client.auth", "none")),
    alter(GROUP_CONFIG, "g", ("colour", "red")),
    alter(GROUP_CONFIG, "g", ("consumer.session.timeout.ms", "soon")),
    alter(GROUP_CONFIG, "g", ("consumer.session.timeout.ms", "10")),
    alter(GROUP_CONFIG, "g", ("share.partition.max.record.locks", "99999999")),
    alter(GROUP_CONFIG, "g", ("share.auto.offset.reset", "first")),
    alter(GROUP_CONFIG, "g", ("share.isolation.level", "dirty")),
    alter(GROUP_CONFIG, "", ("share.isolation.level", "read_committed")),
    replace("t", "colour", "red"),
    replace("nobody", "retention.ms", "1"),
    *(describe(TOPIC, name) for name in ("nobody", "a/b", "secret")),
    describe(BROKER, "7"),
    describe(BROKER, "one"),
    *(reassign(*each) for each in (("nobody", 0, [1]), ("t", 9, [1]), ("t", 0, [7]), ("t", 0, []), ("t", 0, None))),
    reassign("t", 0, [1, 1]),
    *(elect(*each) for each in (("nobody", 0), ("t", 9), ("t", 0))),
    *about_groups("nobody"),
    *about_groups("secret"),
    *about_groups("busy")[2:],
    *about_groups("queue")[1::2],
    reset_share_group("queue"),
    ("FindCoordinator", 3, {"key": "secret"}),
    heartbeat("secret"),
    heartbeat(""),
    heartbeat("queue"),
    heartbeat(epoch=5),
    heartbeat("busy", epoch=5, member_id="unknown"),
    heartbeat("busy", epoch=99),
    share_heartbeat("queue", epoch=99),
    ("DescribeGroups", 6, {"groups": ["busy"]}),
    heartbeat(server_assignor="best"),
    share_heartbeat("busy"),
    share_heartbeat("secret"),
    acl(principal="ann"),
    acl(name=""),
    acl(CLUSTER, "mine"),
]
# Kafka's other messages about the cluster contain the addresses of Java's objects.
DENIED_BY_THE_CLUSTER = [
    create("secret"),
    delete({"name": "secret"}),
    alter(BROKER, "", ("log.retention.ms", "1")),
    describe(BROKER, "1"),
]


def errors_in(struct):
    """The code and the message of the first part of a response that has an error."""
    if getattr(struct, "error_code", 0):
        yield struct.error_code, getattr(struct, "error_message", None)
    for name in getattr(struct, "__slots__", ()):
        for part in parts if isinstance(parts := getattr(struct, name), list) else ():
            yield from errors_in(part)


def error_of(client, api, version, fields):
    return next(errors_in(ask(client, api, version, timeout_ms=30_000, **fields)), (0, None))


def until(client, request, *, is_refused=False):
    wait_until(lambda: bool(error_of(client, *request)[0]) == is_refused, timeout=60, what=str(request))


def prepare(client):
    for name in ("t", "a.b", "secret"):
        client.create_topic(name, 2)
        until(client, describe(TOPIC, name))
    for request in (("FindCoordinator", 3, {"key": "busy"}), heartbeat("busy"), share_heartbeat("queue")):
        until(client, request)
    for kind in (GROUP, TOPIC):
        until(client, acl(kind, "secret", "User:*", DENY))
    until(client, describe(TOPIC, "secret"), is_refused=True)


def restrict_cluster(client):
    """Kafka's broker needs CLUSTER_ACTION to forward a request. All else is denied once the cluster has an ACL."""
    until(client, acl(CLUSTER, "kafka-cluster", "User:*", operation=CLUSTER_ACTION))
    until(client, describe(BROKER, "1"), is_refused=True)


def differences(kafka, kstore, requests):
    for request in requests:
        (code, theirs), (our_code, ours) = (error_of(client, *request) for client in (kafka, kstore))
        assert code, f"{request} is no mistake"
        default = DEFAULT_WORDS.get(code, "?")  # Clients show it if there is no message.
        if code != our_code or not (ours or default).startswith(theirs or default):
            yield f"{request!s:.250}: Kafka says {theirs!r} ({code}), and kstore {ours!r} ({our_code})"


def test_messages_begin_with_kafkas_words(start_kafka, start_kstore):
    ports = start_kafka(KAFKA_4, overrides=WITH_ACLS).port, start_kstore(overrides=WITH_ACLS | {"node.id": "1"}).port
    with Client(ports[0]) as kafka, Client(ports[1]) as kstore:
        prepare(kafka), prepare(kstore)
        found = list(differences(kafka, kstore, MISTAKES))
        restrict_cluster(kafka), restrict_cluster(kstore)
        found += differences(kafka, kstore, DENIED_BY_THE_CLUSTER)
    assert not found, "\n".join(found)


def test_messages_without_an_authorizer_begin_with_kafkas_words(kafka_4, kstore_server):
    with Client(kafka_4.port) as kafka, Client(kstore_server.port) as kstore:
        found = list(differences(kafka, kstore, ACL_REQUESTS))
    assert not found, "\n".join(found)


def test_default_words_are_those_of_kafkas_client():
    [jar] = jar_directory(KAFKA_4).glob("kafka-clients-*.jar")
    with zipfile.ZipFile(jar) as archive:
        compiled = archive.read("org/apache/kafka/common/protocol/Errors.class")
    assert [words for words in DEFAULT_WORDS.values() if words.encode() not in compiled] == []
