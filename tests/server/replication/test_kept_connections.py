"""Brokers keep their connections while no new one can be opened, as after the expiry of a certificate."""

import pytest

from kstore.client.broker_client import BrokerClient, Link
from kstore.testing import EphemeralCluster

pytestmark = pytest.mark.full


def refuse_connections(monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse(_client: BrokerClient, _address: str) -> Link:
        raise ConnectionRefusedError

    monkeypatch.setattr(BrokerClient, "_open", refuse)


def test_new_topic_does_not_cut_replication(monkeypatch: pytest.MonkeyPatch) -> None:
    with EphemeralCluster(2, config={"replica.fetch.wait.max.ms": 500}) as cluster, monkeypatch.context() as patch:
        cluster.create_topic("orders", partitions=2)
        for partition in (0, 1):
            cluster.fill("orders", ["a"], partition=partition)
        refuse_connections(patch)
        cluster.create_topic("payments", partitions=2)
        for topic in ("orders", "payments"):
            for partition in (0, 1):
                cluster.fill(topic, ["b"], partition=partition)


def test_new_leader_epoch_of_the_only_partition_does_not_cut_replication(monkeypatch: pytest.MonkeyPatch) -> None:
    with EphemeralCluster(3) as cluster, monkeypatch.context() as patch:
        cluster.fill("orders", ["a"])
        refuse_connections(patch)
        cluster.faults.stop_broker(min(cluster.brokers.keys() - {cluster.leader("orders"), cluster.controller}))
        cluster.fill("orders", ["b"])
