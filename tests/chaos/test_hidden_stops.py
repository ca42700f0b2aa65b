"""Slips that stop some clients while all replicas stay in sync. The status has to name each of them."""

from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)

from kstore.security.jaas import PLAIN_MODULE
from tests.chaos.cluster import KSTORE, VOTERS, Cluster, eventually
from tests.chaos.kraft_cluster import KraftCluster
from tests.chaos.zookeeper_cluster import ZooKeeperCluster
from tests.cli.run import Kstore

pytestmark = [pytest.mark.kafka, pytest.mark.extended]

JAAS = f'{PLAIN_MODULE} required username="broker" password="p" user_broker="p";'
OPEN_UNTIL_THE_FIRST_ACL = {
    "listener.security.protocol.map": "CLIENTS:PLAINTEXT,BROKERS:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.mechanism.inter.broker.protocol": "PLAIN",
    "listener.name.brokers.plain.sasl.jaas.config": JAAS,
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
    "super.users": "User:ANONYMOUS",
}
WaitForStatus = Callable[..., None]


@pytest.fixture
def wait_for_status(capfd: pytest.CaptureFixture[str]) -> WaitForStatus:
    def wait(cluster: Cluster, status: int, text: str = "", *options: str) -> None:
        eventually(
            lambda: Kstore(capfd)("cluster", "status", "-b", cluster.bootstrap, *options),
            wanted=lambda ran: ran.status == status and text in " ".join(ran.out.split()),
            timeout=60,
            what=f"the status exits with {status} and says {text!r}",
        )

    return wait


def options_of(cluster: Cluster) -> dict[str, object]:
    return {"bootstrap.servers": cluster.bootstrap, "log_level": 0}


def test_brokers_learn_of_a_topic_that_was_created_while_they_denied_the_controller(
    tmp_path: Path, wait_for_status: WaitForStatus
) -> None:
    def allow(user: str, operation: AclOperation) -> None:
        resource = ResourceType.BROKER, "kafka-cluster", ResourcePatternType.LITERAL
        binding = AclBinding(*resource, user, "*", operation, AclPermissionType.ALLOW)
        admin.create_acls([binding])[binding].result()

    with ZooKeeperCluster(tmp_path, overrides=OPEN_UNTIL_THE_FIRST_ACL) as cluster:
        cluster.create_topic("orders", assignment=[[1, 2, 3], [2, 3, 1]])
        admin = AdminClient(options_of(cluster))
        allow("User:monitor", AclOperation.DESCRIBE)
        for broker in cluster.brokers.values():
            eventually(broker.server.log_text, wanted=lambda text: "AUTHORIZATION_FAILED" in text)
        admin.create_topics([NewTopic("new", 3, 3)], operation_timeout=1)
        eventually(cluster.topics, wanted=lambda names: "new" in names)
        wait_for_status(cluster, 3, "AUTHORIZATION_FAILED")
        allow("User:broker", AclOperation.CLUSTER_ACTION)
        producer, errors = Producer(options_of(cluster)), []
        for partition in range(3):
            producer.produce("new", b"x", partition=partition, on_delivery=lambda error, _: errors.append(error))
        producer.flush(60)
        assert errors == [None] * 3
        wait_for_status(cluster, 0)


def test_status_names_what_stops_groups_producers_and_a_leader(tmp_path: Path, wait_for_status: WaitForStatus) -> None:
    with KraftCluster(tmp_path, kinds=(KSTORE, KSTORE)) as cluster:
        # A broker reports only one failing request to its controller. That could be one that it forwards for the
        # monitor, if the monitor's first round comes after new connections are refused.
        cluster.monitor.stop()
        cluster.create_topic("orders", assignment=[[1, 2], [2, 1]])
        wait_for_status(cluster, 0)

        for broker in cluster.brokers.values():
            cluster.network.refuse(broker.name, VOTERS)
        producer = Producer(options_of(cluster) | {"enable.idempotence": True})
        producer.produce("orders", b"x")
        wait_for_status(cluster, 3, "sending AllocateProducerIds to the controller fails")
        cluster.network.heal()
        assert producer.flush(60) == 0
        wait_for_status(cluster, 0)

        with closing(Consumer(options_of(cluster) | {"group.id": "readers"})) as consumer:
            consumer.subscribe(["orders"])
            wait_for_status(cluster, 3, "offsets.topic.replication.factor is 3")
            # The cure may be a restart.
            wait_for_status(cluster, 0, "", "--wait", "0")

        cluster.stop(2)
        first, second = cluster.brokers.values()
        listeners = f"CLIENTS://{first.bootstrap},BROKERS://127.0.0.1:{second.brokers_door}"
        second.server.overrides["advertised.listeners"] = listeners
        cluster.bring_up(2)
        wait_for_status(cluster, 3, "Same address", "--wait", "0")
