"""kstore brokers under controllers of other versions and settings, and under controllers that fail."""

import json
import signal
from pathlib import Path

import pytest
from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)

from kstore.errors import ConfigError
from kstore.server.backends.kraft.features import check_features
from kstore.server.config.cluster.controllers import ControllerAddress
from tests.chaos.cluster import eventually
from tests.judge.home import KAFKA_4
from tests.judge.java import free_port
from tests.judge.kraft import Controller, Quorum
from tests.judge.process import MetadataProbe
from tests.judge.secured_listeners import Pki
from tests.judge.tools import KafkaTools, config_command
from tests.kraft.kraft_brokers import StartQuorum, admin_of, errors_of, kstore_member, running
from tests.zk.zk_brokers import (
    Ledger,
    Member,
    consumed,
    create_topic,
    wait_for_isr,
    wait_for_leader,
    wait_for_same_logs,
)

pytestmark = [pytest.mark.kafka, pytest.mark.slow, pytest.mark.timeout(300)]

METADATA = "__cluster_metadata"
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"


def assert_replicates(members: list[Member], topic: str) -> None:
    create_topic(members, topic, [list(range(1, len(members) + 1))])
    ledger = Ledger(members, topic, **{"enable.idempotence": True})
    ledger.produce(50)
    ledger.flush()
    assert consumed(members, topic, 50) == ledger.acknowledged
    wait_for_same_logs(members, topic)


def active(quorum: Quorum) -> Controller:
    def leaders() -> set[int]:
        files = (each.partition_directory(METADATA) / "quorum-state" for each in quorum.controllers)
        return {json.loads(file.read_text())["leaderId"] for file in files}

    (leader,) = eventually(leaders, wanted=lambda found: len(found) == 1 and found != {-1})
    return next(each for each in quorum.controllers if each.node_id == leader)


def test_feature_level_of_a_later_kafka_is_refused_with_the_command_that_lowers_it() -> None:
    with pytest.raises(ConfigError, match=r"has share.version=3.* c1:9093 downgrade --feature share.version=2$"):
        check_features({"share.version": 3, "streams.version": 1}, ControllerAddress("c1", 9093))


@pytest.mark.parametrize(("version", "dynamic"), [(KAFKA_4, False), (KAFKA_4, True), ("3.9.1", False), ("3.9.1", True)])
def test_brokers_follow_a_new_leader_of_the_controllers(
    start_quorum: StartQuorum, tmp_path: Path, version: str, dynamic: bool
) -> None:
    quorum = start_quorum(version, size=3, dynamic=dynamic)
    with running(*(kstore_member(tmp_path, number, quorum) for number in (1, 2))) as members:
        assert_replicates(members, "first")
        (killed := active(quorum)).kill()
        assert_replicates(members, "after-a-kill")
        killed.start()
        (paused := active(quorum)).signal(signal.SIGSTOP)
        assert_replicates(members, "after-a-pause")
        paused.signal(signal.SIGCONT)
        members[1].stop()
        members[1].start()
        wait_for_isr(members, "first", {1, 2})
        assert errors_of(*members) == []


@pytest.mark.parametrize("level", [0, 1, 2])
def test_transactions_of_the_java_producer_at_each_version(
    start_quorum: StartQuorum, tools_4: KafkaTools, tmp_path: Path, level: int
) -> None:
    quorum = start_quorum(features=[f"transaction.version={level}"])
    with running(*(kstore_member(tmp_path, number, quorum) for number in (1, 2, 3))) as members:
        create_topic(members, "orders", [[1, 2, 3]])
        load = ("--topic", "orders", "--num-records", 200, "--record-size", 10, "--throughput", 200)
        transactions = ("--transactional-id", "writer", "--transaction-duration-ms", 100)
        servers = ("--bootstrap-server", members[0].bootstrap)
        tools_4.run("org.apache.kafka.tools.ProducerPerformance", *load, *transactions, *servers)
        assert len(consumed(members, "orders", 200)) == 200
        wait_for_same_logs(members, "orders")
        assert errors_of(*members) == []


def test_records_are_served_while_no_controller_runs(start_quorum: StartQuorum, tmp_path: Path) -> None:
    quorum = start_quorum()
    with running(*(kstore_member(tmp_path, number, quorum) for number in (1, 2))) as members:
        assert_replicates(members, "orders")
        quorum.kill()
        ledger = Ledger(members, "orders")
        ledger.produce(50)
        ledger.flush()
        assert len(ledger.acknowledged) == 50
        quorum.start()
        assert_replicates(members, "later")


def test_a_broker_starts_from_a_snapshot(start_quorum: StartQuorum, tmp_path: Path) -> None:
    quorum = start_quorum(overrides={"metadata.log.max.record.bytes.between.snapshots": "1000"})
    with running(kstore_member(tmp_path, 1, quorum)) as members:
        create_topic(members, "many", [[1]] * 100)
        assert_replicates(members, "orders")
        snapshots = quorum.controllers[0].partition_directory(METADATA).glob
        eventually(lambda: [each.stat().st_size for each in snapshots("*.checkpoint")], wanted=lambda s: max(s) > 5000)
        members[0].stop()
        members[0].start()
        assert len(consumed(members, "orders", 50)) == 50
        assert len(list(members[0].log_directory.glob("many-*"))) == 100
        assert errors_of(*members) == []


def test_a_value_that_kstore_cannot_use_is_logged(
    start_quorum: StartQuorum, tools_4: KafkaTools, tmp_path: Path
) -> None:
    quorum = start_quorum()
    with running(kstore_member(tmp_path, 1, quorum)) as members:
        words = ("--alter", "--entity-type", "brokers", "--entity-default", "--add-config", "log.retention.ms=long")
        tools_4.run(config_command(KAFKA_4), "--bootstrap-controller", quorum.bootstrap, *words)
        eventually(members[0].log_text, wanted=lambda text: "has no effect" in text and "log.retention.ms" in text)
        members[0].stop()
        members[0].start()
        assert_replicates(members, "orders")


def test_an_unregistered_broker_stops(start_quorum: StartQuorum, tools_4: KafkaTools, tmp_path: Path) -> None:
    quorum = start_quorum()
    with running(kstore_member(tmp_path, 1, quorum)) as (member,):
        main = "org.apache.kafka.tools.ClusterTool"
        tools_4.run(main, "unregister", "--bootstrap-controller", quorum.bootstrap, "--id", 1)
        assert member.wait_for_end() != 0
        assert "was unregistered" in member.log_text()


def test_the_controller_authorizes_a_client_behind_tls_and_sasl(tmp_path: Path) -> None:
    pki, port = Pki(tmp_path / "pki"), free_port()
    login = f'{PLAIN} username="node" password="secret" user_node="secret" user_alice="secret";'
    secured = {
        **pki.stores(pki.broker),
        "listener.security.protocol.map": "CONTROLLER:SASL_SSL,CLIENTS:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.controller.protocol": "PLAIN",
        "listener.name.controller.plain.sasl.jaas.config": login,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:node",
    }
    own = {
        "listeners": f"CLIENTS://127.0.0.1:{port}",
        "inter.broker.listener.name": "CLIENTS",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "listener.name.clients.plain.sasl.jaas.config": login,
    }
    quorum = Quorum(KAFKA_4, tmp_path / "controllers", overrides=secured)
    server = kstore_member(tmp_path, 1, quorum, secured | own)
    server.port = port
    sasl = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.password": "secret"}
    try:
        quorum.controllers[0].spawn_only()
        server.spawn_only()
        node, alice = (admin_of(server, **sasl, **{"sasl.username": name}) for name in ("node", "alice"))
        node.list_topics(timeout=90)
        with pytest.raises(KafkaException, match="TOPIC_AUTHORIZATION_FAILED"):
            alice.create_topics([NewTopic("orders", 1, 1)])["orders"].result(30)
        pattern = (ResourceType.TOPIC, "orders", ResourcePatternType.LITERAL)
        acl = AclBinding(*pattern, "User:alice", "127.0.0.1", AclOperation.ALL, AclPermissionType.ALLOW)
        node.create_acls([acl])[acl].result(30)
        alice.create_topics([NewTopic("orders", 1, 1)])["orders"].result(30)
        node.create_topics([NewTopic("hidden", 1, 1)])["hidden"].result(30)
        eventually(lambda: node.list_topics(timeout=10).topics, wanted=lambda found: "hidden" in found)
        assert list(alice.list_topics(timeout=10).topics) == ["orders"]
        alice.delete_topics(["orders"])["orders"].result(30)
        producer = Producer({"bootstrap.servers": server.bootstrap, **sasl, "sasl.username": "alice"})
        producer.produce("orders", b"creates the topic in the name of alice")
        assert producer.flush(30) == 0
        assert "orders" in alice.list_topics(timeout=10).topics
        assert errors_of(server) == []
    finally:
        server.kill()
        quorum.kill()


def test_a_replica_stays_an_eligible_leader_after_a_clean_stop(start_quorum: StartQuorum, tmp_path: Path) -> None:
    """After an unclean stop, broker 2 would have to wait for broker 1, which is the last leader."""
    quorum = start_quorum()
    with running(*(kstore_member(tmp_path, number, quorum) for number in (1, 2))) as (one, two):
        create_topic([one], "orders", [[1, 2]], min_insync_replicas="2")
        ledger = Ledger([one], "orders")
        ledger.produce(50)
        ledger.flush()
        two.stop()
        one.kill()
        two.start()
        wait_for_leader([two], "orders", 2)
        one.start()
        wait_for_isr([two], "orders", {1, 2})
        assert consumed([two], "orders", 50) == ledger.acknowledged


def test_the_isr_grows_after_a_change_of_the_minimum_has_cleared_the_eligible_leaders(
    start_quorum: StartQuorum, tools_4: KafkaTools, tmp_path: Path
) -> None:
    quorum = start_quorum()
    with running(*(kstore_member(tmp_path, number, quorum) for number in (1, 2))) as (one, two):
        create_topic([one], "orders", [[1, 2]], min_insync_replicas="2")
        two.stop()
        tools_4.configs(one.bootstrap, "--alter", "--topic", "orders", "--add-config", "min.insync.replicas=1")
        two.start()
        wait_for_isr([one], "orders", {1, 2})


def test_a_new_broker_waits_for_the_first_election_of_the_controllers(tmp_path: Path) -> None:
    quorum = Quorum(KAFKA_4, tmp_path / "controllers", size=3)
    server = kstore_member(tmp_path, 1, quorum)
    try:
        quorum.controllers[0].start()
        server.spawn_only()
        quorum.controllers[1].start()
        server.wait_for_answer(MetadataProbe(server.port), 60)
    finally:
        server.kill()
        quorum.kill()
