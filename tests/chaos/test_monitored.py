"""Faults of ZooKeeper and of clocks, while the cluster's monitor keeps asking."""

import pytest
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

from tests.chaos.cluster import Cluster, eventually
from tests.chaos.faults import VoterFallsSilent, VotersAway, broker, happening
from tests.chaos.story import Story

pytestmark = [pytest.mark.kafka, pytest.mark.slow]


def test_brokers_serve_while_zookeeper_is_down(cluster: Cluster) -> None:
    with Story(cluster, "orders") as story, happening(VotersAway("killed"), cluster):
        story.wait_for_progress(1500)


def test_broker_leaves_a_silent_zookeeper_server(cluster: Cluster) -> None:
    def count_connections() -> int:
        return cluster.brokers[2].server.log_text().count("ZooKeeper session: connected")

    with Story(cluster, "orders"):
        before = count_connections()
        with happening(VoterFallsSilent(broker(2)), cluster):
            eventually(count_connections, wanted=lambda count: count > before, what="broker 2 connects again")


def test_every_broker_applies_every_change_of_a_setting(cluster: Cluster) -> None:
    admin, names = AdminClient({"bootstrap.servers": cluster.bootstrap}), [f"events-{number}" for number in range(40)]
    for created in admin.create_topics([NewTopic(name, 1, 3) for name in names]).values():
        created.result(60)
    cluster.wait_until_in_sync()
    entry = ConfigEntry("retention.ms", "-1", incremental_operation=AlterConfigOpType.SET)
    for name in names:
        resource = ConfigResource("topic", name, incremental_configs=[entry])
        admin.incremental_alter_configs([resource])[resource].result(60)

    def find_missed() -> list[tuple[int, str]]:
        outputs = {number: each.server.log_text() for number, each in cluster.brokers.items()}
        line = "resource={} config={{'retention.ms': '-1'}}"
        return [(number, name) for number in outputs for name in names if line.format(name) not in outputs[number]]

    eventually(find_missed, wanted=lambda missed: not missed, timeout=15, what="no broker has missed a change")
