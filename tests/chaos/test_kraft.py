"""Clusters under KRaft controllers and under load: faults, and Kafka 4.3 brokers that kstore replaces."""

from pathlib import Path

import pytest

from tests.chaos.cluster import KAFKA, KSTORE, eventually
from tests.chaos.faults import (
    ActiveControllerAway,
    DiskFails,
    Isolate,
    Kill,
    Pause,
    coordinator,
    follower_of,
    happening,
    leader_of,
)
from tests.chaos.history import History
from tests.chaos.kafka_errors import PATIENT_WITH_KRAFT, errors_of
from tests.chaos.kraft_cluster import KraftCluster
from tests.chaos.load import Where, Worker
from tests.chaos.story import Story, full_load, transactional_load
from tests.chaos.transactional_load import JavaTransactions
from tests.judge.home import KAFKA_4

pytestmark = [pytest.mark.kafka, pytest.mark.slow, pytest.mark.timeout(900)]


def with_java(history: History, where: Where) -> list[Worker]:
    return [*transactional_load(history, where), JavaTransactions(history, "java", where)]


@pytest.mark.parametrize("version", [KAFKA_4, "3.9.1"])
def test_nothing_is_lost_or_doubled_by_faults_of_brokers_and_controllers(tmp_path: Path, version: str) -> None:
    faults = (
        Kill(leader_of("orders")),
        ActiveControllerAway("killed"),
        Pause(coordinator()),
        ActiveControllerAway("paused"),
        Isolate(follower_of("orders")),
    )
    with KraftCluster(tmp_path, voters=3, version=version) as cluster:
        cluster.create_groups_topic()
        with Story(cluster, "transactions", load=transactional_load), Story(cluster, "orders", load=full_load) as story:
            for fault in faults:
                with happening(fault, cluster):
                    story.wait_for_progress(2000, timeout=60)
                cluster.wait_until_in_sync()


def test_a_failed_directory_costs_only_its_own_leaderships(tmp_path: Path) -> None:
    with (
        KraftCluster(tmp_path, disks=2, failing_disks=True) as cluster,
        Story(cluster, "orders", assignment=[[1, 2, 3]] * 4) as story,
    ):
        broker = cluster.brokers[1]
        failed = [broker.partition_directory("orders", each).parent == broker.disks[0].directory for each in range(4)]
        assert sorted(failed) == [False, False, True, True]
        with happening(DiskFails(leader_of("orders")), cluster):
            eventually(lambda: [cluster.leader("orders", each) != 1 for each in range(4)], wanted=failed.__eq__)
            story.wait_for_progress()


def test_three_kafka_brokers_become_three_of_kstore_and_go_back(tmp_path: Path) -> None:
    with KraftCluster(tmp_path, kinds=[KAFKA] * 3, overrides=PATIENT_WITH_KRAFT) as cluster:
        cluster.create_groups_topic()
        transactions = Story(cluster, "transactions", load=with_java, recovery_s=120)
        with transactions, Story(cluster, "orders", load=full_load, recovery_s=120) as story:
            story.wait_for_groups()
            for kind in (KSTORE, KAFKA):
                for number in cluster.brokers:
                    cluster.replace(number, kind)
                    cluster.wait_until_in_sync(120)
                    story.wait_for_progress(1000, timeout=60)
        assert errors_of(cluster) == []
