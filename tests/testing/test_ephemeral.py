import logging
import os

import pytest
from confluent_kafka import Consumer
from confluent_kafka.admin import AclBinding, AdminClient

import kstore
from kstore.cluster.image import BROKER_RESOURCE
from kstore.errors import TopicAuthorizationError
from kstore.protocol.messages.alter_configs import AlterConfigsRequest
from kstore.protocol.messages.init_producer_id import InitProducerIdRequest
from kstore.protocol.messages.list_transactions import ListTransactionsRequest
from kstore.protocol.messages.metadata import MetadataRequest
from kstore.testing import EphemeralBroker, EphemeralCluster
from tests.testing.helpers import RawClient, log_dir_of, member, new_producer, send, values


def test_snapshot_is_restored_many_times_and_elsewhere(brokers):
    brokers.fill("t", ["1", "2"])
    leader = brokers.leader("t")
    with member(brokers, "t", session_timeout_ms=200_000, heartbeat_interval_ms=60_000) as consumer:
        consumer.commit(consumer.poll(60), asynchronous=False)
        snapshot = brokers.snapshot()
    with type(brokers)() as other:
        for target in (brokers, other, other):
            target.fill("t", ["later"])
            target.fill("new", ["later"])
            target.restore(snapshot)
            assert (target.topics, target.leader("t")) == ({"t": 1}, leader)
            target.assert_topic("t", ["1", "2"])
        with member(other, "t") as consumer:
            assert values(consumer, 1) == [b"2"]


def test_snapshot_of_another_kind_is_refused(kstore_broker, kstore_cluster):
    with pytest.raises(ValueError, match="from the single broker 1, but this is a cluster"):
        kstore_cluster.restore(kstore_broker.snapshot())


def test_reset_removes_topics_offsets_and_transactions(brokers):
    brokers.fill("t", ["old"])
    with member(brokers, "t") as consumer:
        consumer.commit(consumer.poll(60), asynchronous=False)
    producer = new_producer(brokers, transactional_id="x")
    producer.init_transactions(60)
    del producer
    brokers.reset()
    assert (brokers.topics, brokers.committed_offsets("g")) == ({}, {})
    for address in brokers.brokers.values():
        with RawClient(address) as client:
            assert client.call(ListTransactionsRequest(), 0).transaction_states == []
    brokers.fill("t", ["new"])
    with member(brokers, "t") as consumer:
        assert values(consumer, 1) == [b"new"]


def test_reset_undoes_changes_of_the_configuration(kstore_broker, raw):
    limit = AlterConfigsRequest.AlterableConfig(name="message.max.bytes", value="100")
    resource = AlterConfigsRequest.AlterConfigsResource(resource_type=BROKER_RESOURCE, configs=[limit])
    raw.call(AlterConfigsRequest(resources=[resource]), 2)
    with pytest.raises(kstore.MessageTooLargeError):
        kstore_broker.fill("t", ["x" * 200])
    kstore_broker.reset()
    kstore_broker.fill("t", ["x" * 200])


def test_reset_keeps_the_cluster_id_and_repeats_no_producer_id(brokers):
    cluster_ids, producer_ids = set(), set()
    for _ in range(3):
        with RawClient(brokers.brokers[1]) as client:
            cluster_ids.add(client.call(MetadataRequest(), 9).cluster_id)
            producer_ids.add(client.call(InitProducerIdRequest(transactional_id=None), 1).producer_id)
        brokers.faults.stop_broker(1)
        brokers.reset()
    assert (len(cluster_ids), len(producer_ids)) == (1, 3)


@pytest.mark.kstore(
    config={
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found": True,
    }
)
def test_reset_removes_acls(kstore_broker):
    admin = AdminClient({"bootstrap.servers": kstore_broker.bootstrap_servers})
    acl = AclBinding("TOPIC", "t", "LITERAL", "User:other", "*", "WRITE", "ALLOW")
    admin.create_acls([acl])[acl].result()
    for code in (TopicAuthorizationError.code, 0):
        kstore_broker.create_topic("t")
        with RawClient(kstore_broker.bootstrap_servers) as client:
            request = MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name="t")])
            assert client.call(request, 9).topics[0].error_code == code
        kstore_broker.reset()


def test_snapshot_has_an_open_transaction(kstore_broker, new_kstore_broker):
    producer = new_producer(kstore_broker, transactional_id="x")
    producer.init_transactions(60)
    producer.begin_transaction()
    send(producer, "t", "open")
    other = new_kstore_broker()
    other.restore(kstore_broker.snapshot())
    other.fill("t", ["behind it"])
    assert other.read("t") == []
    other.time.time_out_transaction("x")
    other.assert_topic("t", ["behind it"], timeout_s=0)


def test_producer_of_a_whole_session_survives_resets(kstore_broker):
    producer = new_producer(kstore_broker, enable_idempotence=True)
    for value in "abc":
        kstore_broker.fill("t", [])
        assert send(producer, "t", value) is None
        kstore_broker.assert_topic("t", [value])
        kstore_broker.reset()


def test_clients_are_sent_to_the_advertised_address(brokers):
    brokers.advertise("localhost", 1234, broker=1)
    brokers.fill("t", ["replication still works"])
    for address in brokers.brokers.values():
        with RawClient(address) as client:
            found = client.call(MetadataRequest(), 9).brokers
        assert [(each.host, each.port) for each in found if each.node_id == 1] == [("localhost", 1234)]


@pytest.mark.parametrize("kind", [EphemeralBroker, EphemeralCluster])
def test_faults_work_behind_a_login(kind, process):
    login = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b" user_a="b";'
    config = {
        "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": login,
    }
    with kind(config=config, as_version="2.8", process=process) as brokers:
        brokers.faults.delay(0.01, api="ApiVersions")
        brokers.faults.error("INVALID_RECORD", api="Produce")
        producer = new_producer(
            brokers, security_protocol="SASL_PLAINTEXT", sasl_mechanism="PLAIN", sasl_username="a", sasl_password="b"
        )
        assert [send(producer, "t", b"v") for _ in range(2)] == ["INVALID_RECORD", None]


@pytest.mark.parametrize("kind", [EphemeralBroker, EphemeralCluster])
def test_end_of_the_block_deletes_the_files_and_verifies_faults(kind, process):
    with pytest.raises(AssertionError, match="happened 0 times"), kind(process=process) as brokers:  # noqa: PT012
        paths = [log_dir_of(address) for address in brokers.brokers.values()]
        assert all(map(os.path.exists, paths))
        brokers.faults.no_answer()
    assert not any(map(os.path.exists, paths))
    with pytest.raises(kstore.ClosedError):
        brokers.reset()


@pytest.mark.parametrize("key", ["log.dirs", "zookeeper.connect", "num.partition", "inter.broker.listener.name"])
def test_bad_configuration_names_the_key(key, process):
    with pytest.raises(kstore.ConfigError, match=f"^{key}"):
        EphemeralCluster(config={key: "1"}, process=process)


@pytest.mark.kstore(config={"broker.id": 0})
def test_leader_moves_to_broker_0(kstore_cluster):
    kstore_cluster.create_topic("t")
    if kstore_cluster.leader("t") == 0:
        kstore_cluster.faults.move_leader("t")
    assert kstore_cluster.faults.move_leader("t", to=0) == kstore_cluster.leader("t") == 0


def test_second_listener_has_its_own_address(new_kstore_broker):
    listeners = "PLAINTEXT://127.0.0.1:0,OTHER://127.0.0.1:0"
    protocols = "PLAINTEXT:PLAINTEXT,OTHER:PLAINTEXT"
    broker = new_kstore_broker(config={"listeners": listeners, "listener.security.protocol.map": protocols})
    with RawClient(broker.listener("other")) as client:
        (found,) = client.call(MetadataRequest(), 9).brokers
    assert f"{found.host}:{found.port}" == broker.listener("OTHER") != broker.bootstrap_servers
    with pytest.raises(ValueError, match="'SSL' is not one of the listeners"):
        broker.listener("SSL")


def test_newer_group_protocol_causes_no_warning_about_a_rollback(kstore_broker, caplog):
    kstore_broker.fill("t", ["a"])
    config = {"group.id": "g", "group.protocol": "consumer", "auto.offset.reset": "earliest"}
    with Consumer(kstore_broker.client_config() | config) as consumer:
        consumer.subscribe(["t"])
        assert values(consumer, 1) == [b"a"]
    assert [each.getMessage() for each in caplog.records if each.levelno >= logging.WARNING] == []
