"""The checklist for a new release of Kafka: kstore serves all that the newest judge has, or names it here as missing.

Add the release to `tests/judge/home.py`, and the first test lists the work. The others cover the news of Kafka 4.4.
"""

import re
from zipfile import ZipFile

import pytest

from kstore.errors.names import error_name
from kstore.log.topic_keys import TOPIC_KEYS
from kstore.protocol.messages.metadata_records import RECORD_TYPES
from kstore.server.apis import APIS
from kstore.server.backends.kraft.backend import FORWARDED
from kstore.server.backends.kraft.features import NOT_SERVED, SUPPORTED
from kstore.server.config.config_keys import broker_key_names
from tests.fix_broker import Client, batch
from tests.judge import home
from tests.judge.java import free_port, wait_until
from tests.judge.kafka import KafkaBroker
from tests.server.access.requests import ask
from tests.server.access.scene import acl, create_acls, log_in, settings
from tests.server.config.test_config_keys import NEWEST, real_keys

pytestmark = [pytest.mark.extended, pytest.mark.kafka]

# The way in which a sender gets along without them -> keys, and Kafka's highest version or level where kstore's is
# lower. Kafka's brokers insist on their highest version of some requests, so none that they send may be here.
MISSING = {
    "clients send no metrics, as to a Kafka without a plugin for them": "GetTelemetrySubscriptions:0 PushTelemetry:0",
    "producers fall back to 5, as with Kafka, which hides this unstable version": "InitProducerId:6",
    "for Kafka's own tests": "internal.segment.bytes",
}
SCHEMA = re.compile(r'"apiKey": *(\d+).*?"name": *"(\w+)".*?"validVersions": *"(?:\d+-)?(\d+)"', re.DOTALL)


def missing_schemas():
    for artifact in ("kafka-clients", "kafka-metadata"):
        with ZipFile(home.jar_directory(NEWEST) / f"{artifact}-{NEWEST}.jar") as jar:
            texts = [jar.read(name).decode() for name in jar.namelist() if name.endswith(".json")]
        for text in texts:
            is_record = re.search(r'"type": *"metadata"', text)
            if not (is_record or re.search(r'"listeners": *\[.*"broker"', text)):
                continue
            key, name, highest = SCHEMA.search(text).groups()
            ours = RECORD_TYPES.get(int(key)) if is_record else APIS.get(int(key))
            if ours is None and not is_record and int(key) in FORWARDED:
                continue  # It changes the controllers, and is passed on in each version that they have.
            if ours is None or (ours.max_version if is_record else ours.highest) < int(highest):
                yield f"{name.removesuffix('Request')}:{highest}"


def api_versions(client, **fields):
    return ask(client, "ApiVersions", 5, client_software_name="a", client_software_version="1", **fields)


def answers_of(broker, login_port):
    """The errors of requests that are new in Kafka 4.4."""
    with Client(broker.port) as admin:
        cluster = ask(admin, "Metadata", 12, topics=None)
        [topic_id] = [topic.topic_id for topic in cluster.topics if topic.name == "orders"]
        found = {
            (cluster_id, node_id): api_versions(admin, cluster_id=cluster_id, node_id=node_id).error_code
            for cluster_id in (None, cluster.cluster_id, "other")
            for node_id in (-1, cluster.brokers[0].node_id, 77)
        }
        found |= transactional_commits(admin, topic_id)
        found |= appends_by_id(admin, topic_id)
        found["deletion"] = ask(admin, "DeleteGroups", 3, groups_names=["none"]).results[0].error_code
        for host in ("10.0.0.0/33", "10.0.0/8", "fd00::/8", "010.0.0.1/8"):
            [found[host]] = create_acls(admin, [acl("bob", f"Read Topic orders {host}")])
    for host in ("127.0.0.3", "127.0.0.4", "127.0.0.7", "127.0.0.8", "127.0.1.1"):
        with log_in(login_port, "alice", host) as client:
            found[host] = ask(client, "Metadata", 12, topics=[{"name": "orders"}]).topics[0].error_code
    return {question: error_name(code) for question, code in found.items()}


def appends_by_id(client, topic_id):
    def append(topic_id, index):
        topic = {"topic_id": topic_id, "partition_data": [{"index": index, "records": batch(b"v")}]}
        [found] = ask(client, "Produce", 13, acks=-1, timeout_ms=30_000, topic_data=[topic]).responses
        assert found.topic_id == topic_id
        return found.partition_responses[0].error_code

    return {(each, index): append(each, index) for each in (topic_id, b"x" * 16, bytes(16)) for index in (0, 9)}


def transactional_commits(client, topic_id):
    producer = {"transactional_id": "t"}

    def is_initialized():
        for key_type in (0, 1):
            ask(client, "FindCoordinator", 3, key="t", key_type=key_type)
        if ask(client, "OffsetFetch", 7, group_id="g", topics=None).error_code:
            return False
        response = ask(client, "InitProducerId", 4, transactional_id="t", transaction_timeout_ms=60_000)
        producer.update(producer_id=response.producer_id, producer_epoch=response.producer_epoch)
        return response.error_code == 0

    def commit(version, topic_id=topic_id, partition=0, **fields):
        topic = {"name": "orders", "topic_id": topic_id, "partitions": [{"partition_index": partition}]}
        response = ask(client, "TxnOffsetCommit", version, topics=[topic], **{"group_id": "g"} | producer | fields)
        assert version < 6 or response.topics[0].topic_id == topic_id
        return response.topics[0].partitions[0].error_code

    wait_until(is_initialized, timeout=60, what="the coordinators are ready")
    joining = {"rebalance_timeout_ms": 60_000, "subscribed_topic_names": ["orders"], "topic_partitions": []}
    assert ask(client, "ConsumerGroupHeartbeat", 1, group_id="g", member_id="m", **joining).error_code == 0
    cases = {
        "commit": {},
        "unknown id": {"topic_id": b"x" * 16},
        "unknown partition": {"partition": 9},
        "unknown group": {"group_id": "none", "member_id": "m", "generation_id": 1},
        "other epoch": {"member_id": "m", "generation_id": 99},
    }
    return {(case, version): commit(version, **fields) for case, fields in cases.items() for version in (5, 6)}


@pytest.fixture(scope="module")
def stopped_kafka(tmp_path_factory):
    """Kafka's directory, its features and its answers."""
    port, login_port, controller_port = free_port(), free_port(), free_port()
    overrides = settings(port, login_port, ["alice"])
    overrides["listeners"] += f",CONTROLLER://127.0.0.1:{controller_port}"
    directory = tmp_path_factory.mktemp("newest") / "data"
    kafka = KafkaBroker(NEWEST, directory, port=port, overrides=overrides)
    kafka.controller_port = controller_port
    with kafka, Client(port) as admin:
        ranges = [acl("alice", "All Topic * 127.0.0.0/24"), acl("alice", "!All Topic * 127.000.0.05/30")]
        assert create_acls(admin, ranges) == [0, 0]
        admin.create_topic("orders")
        wait_until(lambda: ask(admin, "Metadata", 12, topics=None).topics, timeout=60, what="the broker has the topic")
        features, answers = api_versions(admin).supported_features, answers_of(kafka, login_port)
        kafka.stop()
    return directory, features, answers


def test_each_schema_key_and_feature_level_is_served_or_named_as_missing(stopped_kafka):
    _, features, _ = stopped_kafka
    known = {"broker": set(broker_key_names()), "topic": TOPIC_KEYS}
    missing = {*missing_schemas(), *(name for kind, name in real_keys(NEWEST) if name not in known[kind])}
    for each in features:
        if SUPPORTED.get(each.name, NOT_SERVED).highest < each.max_version:
            missing.add(f"{each.name}={each.max_version}")
    assert missing == set(" ".join(MISSING.values()).split())


def test_kstore_answers_on_the_directory_as_kafka_did(stopped_kafka, start_kstore):
    directory, _, expected = stopped_kafka
    assert (expected["127.0.0.3"], expected["127.0.0.4"]) == ("NONE", "TOPIC_AUTHORIZATION_FAILED")
    assert (expected["commit", 6], expected["other epoch", 6]) == ("NONE", "STALE_MEMBER_EPOCH")
    port, login_port = free_port(), free_port()
    kstore = start_kstore(directory, port=port, overrides=settings(port, login_port, ["alice"]))
    assert answers_of(kstore, login_port) == expected


def test_range_of_addresses_is_refused_where_an_older_kafka_would_ignore_it(start_kstore):
    port = free_port()
    start_kstore(port=port, overrides=settings(port, free_port(), ["alice"]))
    with Client(port) as admin:
        assert error_name(*create_acls(admin, [acl("alice", "!All Topic * 10.0.0.0/8")])) == "UNSUPPORTED_VERSION"
