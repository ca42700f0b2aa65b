"""Rule all-have-it with logins and ACLs, and beside Kafka."""

import pytest
from kazoo.client import KazooClient

from kstore.cluster.zk.registries.acl_znodes import acls_json
from tests.chaos.cluster import eventually
from tests.fix_broker import Client
from tests.judge.java import free_port
from tests.judge.kafka import KafkaBroker
from tests.kraft.kraft_brokers import running
from tests.server.access.scene import acl, create_acls, settings
from tests.zk.absent_replica import CLEANER, TOPIC, check_tombstone_waits, has_key, write
from tests.zk.zk_brokers import create_topic, kstore_member, wait_for_isr

pytestmark = pytest.mark.kafka


@pytest.fixture
def zookeeper_with_acl(empty_zookeeper):
    client = KazooClient(empty_zookeeper.connect)
    client.start(60)
    rights = acls_json([acl("broker", "ClusterAction Cluster kafka-cluster")])
    client.create("/kafka-acl/Cluster/kafka-cluster", rights, makepath=True)
    client.stop()
    client.close()
    return empty_zookeeper


def secured(port):
    """The brokers log in to each other as a user that has only ClusterAction."""
    found = settings(port, free_port(), ["broker"], in_cluster=True)
    jaas = "listener.name.sasl_plaintext.plain.sasl.jaas.config"
    found[jaas] = found[jaas].replace(";", ' username="broker" password="password";')
    return (
        found
        | CLEANER
        | {"inter.broker.listener.name": "SASL_PLAINTEXT", "sasl.mechanism.inter.broker.protocol": "PLAIN"}
    )


def secured_member(directory, number, zookeeper):
    member = kstore_member(directory, number, zookeeper)
    member.overrides |= secured(member.port)
    return member


@pytest.mark.slow
def test_cluster_action_is_enough_between_kstore_brokers(zookeeper_with_acl, tmp_path):
    with running(*(secured_member(tmp_path, number, zookeeper_with_acl) for number in (1, 2))) as (leader, follower):
        check_tombstone_waits(leader, follower)
        eventually(lambda: not has_key(follower), wanted=bool)


@pytest.mark.slow
def test_tombstone_stays_until_kafka_allows_the_question(zookeeper_with_acl, tmp_path):
    leader, port = secured_member(tmp_path, 1, zookeeper_with_acl), free_port()
    kafka = KafkaBroker(
        "3.9.1", tmp_path / "kafka", zookeeper=zookeeper_with_acl, node_id=2, port=port, overrides=secured(port)
    )
    with running(leader, kafka):
        create_topic([leader], "users", [[1, 2]], **TOPIC)
        wait_for_isr([leader], "users", {1, 2})
        write(leader, None)
        eventually(lambda: "brokers need Read on this topic" in leader.log_text(), wanted=bool)
        assert has_key(leader)
        with Client(leader.port) as admin:
            create_acls(admin, [acl("broker", "Read Topic users")])
        eventually(lambda: not has_key(leader), wanted=bool)
