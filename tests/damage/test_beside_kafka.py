"""Repairs between real processes: from Kafka, on both back ends, and through TLS with ACLs."""

import random
import signal

import pytest
from confluent_kafka import ElectionType, Producer
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)

from tests.chaos.cluster import KAFKA, KSTORE, eventually
from tests.chaos.kraft_cluster import KraftCluster
from tests.chaos.zookeeper_cluster import ZooKeeperCluster
from tests.damage.harm import batches_in, flip, overwrite
from tests.security.test_between_brokers import Members

pytestmark = [pytest.mark.kafka, pytest.mark.slow]


def produce(bootstrap, topic, partition=0):
    producer, rng = Producer({"bootstrap.servers": bootstrap, "batch.num.messages": 5}), random.Random(1)
    for _ in range(2500):
        producer.produce(topic, rng.randbytes(1000), b"%d" % rng.randrange(1000), partition)
    assert not producer.flush(60)


def first_segment(broker, topic, partition=0):
    return min(broker.partition_directory(topic, partition).glob("*.log"))


def wait_for_line(server, text):
    log = server.log_directory.with_name(f"{server.log_directory.name}.run") / "server.log"
    eventually(log.read_text, wanted=lambda found: text in found, timeout=90, what=text, shown=lambda log: log[-1500:])


@pytest.mark.parametrize("kind", [ZooKeeperCluster, KraftCluster])
def test_kafka_is_the_donor_and_its_damage_is_not_copied(tmp_path, kind):
    overrides = {"min.insync.replicas": "1", "log.cleaner.backoff.ms": "200"}
    with kind(tmp_path, kinds=[KSTORE, KAFKA], overrides=overrides) as cluster:
        ours, kafkas = cluster.brokers.values()
        cluster.create_topic("orders", assignment=[[1, 2], [2, 1]])
        for partition in (0, 1):
            produce(cluster.bootstrap, "orders", partition)
            overwrite(first_segment(ours, "orders", partition), 40_960, bytes(4096))
        cluster.create_topic("table", assignment=[[1, 2]], configs={"cleanup.policy": "compact"})
        produce(cluster.bootstrap, "table")
        wait_for_line(ours.server, "table-0: cleaned offsets")
        cluster.stop(1)
        overwrite(first_segment(ours, "table"), 0, bytes(40_960))
        cluster.bring_up(1)
        cluster.wait_until_in_sync()
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
        admin.elect_leaders(ElectionType.PREFERRED, None).result(30)
        ours.server.signal(signal.SIGUSR1)
        cluster.wait_for_same_logs("orders", timeout=90)
        wait_for_line(ours.server, "table-0: copying the compacted log")
        eventually(lambda: any(cluster.log_bytes(1, "table", 0)[:4096]), wanted=bool, timeout=90, what="the copy")
        cluster.wait_until_in_sync()

        cluster.stop(1)
        for path in ours.partition_directory("orders", 1).glob("0*"):
            path.unlink()
        last = batches_in(segment := first_segment(kafkas, "orders", 1))[-1]
        flip(segment, last.position + 6, 4)
        cluster.bring_up(1)
        wait_for_line(ours.server, "orders-1: replication waits")
        assert len(cluster.log_bytes(1, "orders", 1)) == last.position
        assert not cluster.log_complaints()


def test_brokers_need_tls_but_no_read_permission(zookeeper, pki, tmp_path):
    members = Members(zookeeper, pki, tmp_path)
    config = {
        "inter.broker.listener.name": "SSL",
        "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
        "allow.everyone.if.no.acl.found": "true",
        "super.users": "User:ANONYMOUS",
    }
    with members.make(KSTORE, 1, config) as first, members.make(KSTORE, 2, config):
        admin = AdminClient({"bootstrap.servers": first.bootstrap})
        eventually(lambda: len(admin.list_topics(timeout=10).brokers), wanted=(2).__eq__)
        admin.create_topics([NewTopic("orders", 1, 2)])["orders"].result(30)
        topic = ResourceType.TOPIC, "orders", ResourcePatternType.LITERAL
        denial = AclBinding(*topic, "User:*", "*", AclOperation.ALL, AclPermissionType.DENY)
        admin.create_acls([denial])[denial].result(30)
        produce(first.bootstrap, "orders")
        before = (segment := first_segment(first, "orders")).read_bytes()
        flip(segment, 5000)
        first.signal(signal.SIGUSR1)
        wait_for_line(first, "are repaired")
        assert segment.read_bytes() == before
