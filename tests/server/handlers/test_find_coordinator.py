"""FindCoordinator: the first group makes `__consumer_offsets` as Kafka has it; every group has a coordinator then."""

import pytest

from kstore.model import GROUPS_TOPIC
from kstore.protocol.messages.find_coordinator import FindCoordinatorRequest
from kstore.protocol.messages.metadata import MetadataRequest
from kstore.server import time_slices
from kstore.server.handlers.find_coordinator import KEYS_A_STEP
from kstore.server.java_hash import partition_for

NONE, NO_COORDINATOR, INVALID_REQUEST = 0, 15, 42
GROUP, TRANSACTION = 0, 1


def find(client, *keys, version=6, key_type=GROUP):
    if version < 4:
        return client.ask(FindCoordinatorRequest(key=keys[0], key_type=key_type), version)
    return client.ask(FindCoordinatorRequest(coordinator_keys=list(keys), key_type=key_type), version).coordinators


@pytest.mark.parametrize("version", range(7))
def test_a_group_is_coordinated_by_the_broker(broker, client, version):
    if version < 4:
        answer = find(client, "g", version=version)
        assert (answer.error_code, answer.error_message) == (NONE, "NONE" if version else "")
        assert (answer.host, answer.port) == ("127.0.0.1", broker.port)
    else:
        answers = find(client, "a", "b", version=version)
        assert [(each.key, each.error_code, each.error_message) for each in answers] == [("a", 0, ""), ("b", 0, "")]
        assert {(each.host, each.port) for each in answers} == {("127.0.0.1", broker.port)}


@pytest.mark.parametrize("version", range(1, 7))
@pytest.mark.parametrize("key_type", [2, 9])
def test_shares_have_no_coordinator(client, version, key_type):
    if version < 4:
        answer = find(client, "k", version=version, key_type=key_type)
        assert (answer.error_code, answer.node_id, answer.host, answer.port) == (INVALID_REQUEST, -1, "", -1)
    else:
        answers = find(client, "a", "b", version=version, key_type=key_type)
        assert [(each.key, each.error_code, each.node_id) for each in answers] == [
            ("a", INVALID_REQUEST, -1),
            ("b", INVALID_REQUEST, -1),
        ]


@pytest.mark.parametrize("version", range(1, 7))
def test_coordinator_of_a_transactional_id(broker, client, version):
    answers = find(client, "k", version=version, key_type=TRANSACTION)
    (answer,) = [answers] if version < 4 else answers
    assert (answer.error_code, answer.node_id, answer.port) == (NONE, broker.app.context.node_id, broker.port)


def test_find_coordinator_without_keys_returns_none(client):
    assert find(client) == []


def test_first_group_creates_the_offsets_topic(start_broker):
    broker = start_broker(overrides={"offsets.topic.num.partitions": "7", "offsets.topic.segment.bytes": "2000000"})
    assert not broker.call(lambda app: app.context.topics.image.topics)
    (answer,) = find(broker.connect(), "g")
    assert answer.error_code == NONE
    topic, config = broker.call(
        lambda app: (app.context.topics.image.topics[GROUPS_TOPIC], app.context.topics.image.topic_config(GROUPS_TOPIC))
    )
    assert list(topic.partitions) == list(range(7))
    assert config == {"cleanup.policy": "compact", "compression.type": "producer", "segment.bytes": "2000000"}
    (told,) = broker.connect().ask(MetadataRequest(topics=None), 12).topics
    assert (told.name, told.is_internal) == (GROUPS_TOPIC, True)


def test_concurrent_requests_create_the_offsets_topic_once(start_broker):
    broker = start_broker()
    clients = [broker.connect() for _ in range(10)]
    for number, client in enumerate(clients):
        client.send(FindCoordinatorRequest(coordinator_keys=[f"g{number}"]), 4)
    assert {client.receive().coordinators[0].error_code for client in clients} == {NONE}


def test_metadata_request_creates_internal_topics(start_broker):
    broker = start_broker(overrides={"offsets.topic.num.partitions": "3", "transaction.state.log.num.partitions": "5"})
    client = broker.connect()
    wanted = [MetadataRequest.MetadataRequestTopic(name=name) for name in (GROUPS_TOPIC, "__transaction_state")]
    assert [topic.error_code for topic in client.ask(MetadataRequest(topics=wanted), 12).topics] == [5, 5]
    broker.wait_for(lambda app: not app.context.topics.being_created)
    offsets, transactions = client.ask(MetadataRequest(topics=wanted), 12).topics
    assert (offsets.error_code, len(offsets.partitions), offsets.is_internal) == (NONE, 3, True)
    assert (transactions.error_code, len(transactions.partitions), transactions.is_internal) == (NONE, 5, True)


def test_offsets_topic_with_too_many_replicas_is_refused(start_broker):
    broker = start_broker(overrides={"offsets.topic.replication.factor": "3"})
    (answer,) = find(broker.connect(), "g")
    assert (answer.error_code, answer.node_id) == (NO_COORDINATOR, -1)
    assert "the replication factor is 3" in answer.error_message


def test_offline_partition_has_no_coordinator(start_broker):
    broker = start_broker(overrides={"offsets.topic.num.partitions": "2"})
    client = broker.connect()
    groups = {partition_for(f"g{number}", 2): f"g{number}" for number in range(10)}
    find(client, "g")
    key = broker.call(lambda app: app.context.replicas.get(GROUPS_TOPIC, 0).topic_partition)
    broker.call(lambda app: app.context.effects.deliver(app.context.replicas.take_offline([key], "for the test")))
    codes = [each.error_code for each in find(client, groups[0], groups[1])]
    assert codes == [NO_COORDINATOR, NONE]


def test_many_keys_are_found_in_slices(start_broker, monkeypatch):
    monkeypatch.setattr(time_slices, "SLICE_S", 0)
    client = start_broker(overrides={"offsets.topic.num.partitions": "2"}).connect()
    keys = [f"group-{number}" for number in range(3 * KEYS_A_STEP)]
    for _ in ("creates the topic", "finds it"):
        assert [(each.key, each.error_code) for each in find(client, *keys)] == [(key, NONE) for key in keys]
