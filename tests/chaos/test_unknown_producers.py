"""How long a new leader refuses a producer that it does not know (guarantee 3.3)."""

import time
from itertools import count
from pathlib import Path

import pytest
from confluent_kafka import ElectionType
from confluent_kafka.admin import AdminClient

from kstore.errors import NONE, NotLeaderOrFollowerError
from kstore.replica.leader_core import FAILED_LEADER_MS
from tests.chaos.cluster import Cluster, eventually
from tests.chaos.kraft_cluster import KraftCluster
from tests.chaos.zookeeper_cluster import ZooKeeperCluster
from tests.fix_broker import Client, batch

pytestmark = [pytest.mark.kafka, pytest.mark.extended]

# The leader of a quiet partition sees the time only at this interval, unless a producer comes.
SETTINGS = {"auto.leader.rebalance.enable": "false", "replica.lag.time.max.ms": "120000"}
producer_ids = count(1)


def resume(cluster: Cluster, leader: int, sequence: int = 7) -> int:
    """The error code for a producer that the partition has forgotten."""
    records = batch(b"x", producer_id=next(producer_ids), producer_epoch=0, base_sequence=sequence)
    with Client(cluster.brokers[leader].clients_port) as client:
        return int(client.produce("orders", records, acks=1).error_code)


def wait_until_resumed(cluster: Cluster, leader: int) -> None:
    eventually(lambda: resume(cluster, leader), wanted=lambda code: code == NONE, timeout=FAILED_LEADER_MS / 2000)


@pytest.mark.parametrize("kind", [ZooKeeperCluster, KraftCluster])
def test_only_a_failed_leader_makes_an_unknown_producer_wait_long(kind: type[Cluster], tmp_path: Path) -> None:
    with kind(tmp_path, overrides=SETTINGS) as cluster:
        cluster.create_topic("orders", assignment=[[1, 2, 3]])
        cluster.stop(1)
        wait_until_resumed(cluster, 2)
        cluster.bring_up(1)
        cluster.wait_until_in_sync()

        cluster.kill(2)
        eventually(lambda: resume(cluster, 1, sequence=0), wanted=lambda code: code == NONE)
        end_s = time.monotonic() + 3
        while time.monotonic() < end_s:
            assert resume(cluster, 1) == NotLeaderOrFollowerError.code
        cluster.bring_up(2)
        cluster.wait_until_in_sync()

        cluster.stop(1)
        wait_until_resumed(cluster, 2)
        cluster.bring_up(1)
        cluster.wait_until_in_sync()
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
        admin.elect_leaders(ElectionType.PREFERRED).result(30)
        wait_until_resumed(cluster, 1)
