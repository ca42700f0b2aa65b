"""All brokers of a cluster lose power at once, while librdkafka writes, commits and runs transactions."""

import random
from itertools import islice

import pytest

from benchmarks.cloud_volume.leader_change import FILLER, change_leader
from benchmarks.side_by_side.cluster import IDS, rotated
from tests.durable.real_cluster import real_cluster
from tests.durable.real_cuts import PARTITIONS, Clients, damage_of
from tests.marks import amount

pytestmark = [pytest.mark.extended, pytest.mark.fuse, pytest.mark.kafka, pytest.mark.timeout(amount(1200, long=3600))]

# The most records, transactions and commits that a cut waits for.
PROGRESS = (1000, 3, 3)


def cut_under_load(cluster, clients, chance):
    """Replicas may still be catching up after the previous cut."""
    clients.wait_for_progress(chance, PROGRESS)
    cluster.cut_power()


def cut_after_truncation(cluster, clients, chance):
    """Committed records have just taken the offsets of the truncated ones."""
    cluster.wait_until_in_sync()
    clients.wait_for_progress(chance, PROGRESS)
    assert change_leader(cluster, "records").truncations
    clients.wait_for_progress(chance, (100, 0, 0))
    cluster.cut_power()


def cut_and_lose_disk(cluster, clients, chance):
    """All replicas are in sync, because the election of Kafka's controllers does not compare their logs."""
    cluster.wait_until_in_sync()
    clients.wait_for_progress(chance, PROGRESS)
    leader = cluster.partitions("records")[0].leader_id
    cluster.cut_power()
    cluster.lose_disk(chance.choice([leader, *IDS]))


def cut_after_start(cluster, clients, chance):
    """The brokers have only just loaded their logs, and may be electing leaders or truncating."""
    cluster.cut_power()


CUTS = (cut_under_load, cut_after_truncation, cut_and_lose_disk, cut_after_start)


def shuffled_cuts(chance):
    yield from CUTS
    while True:
        yield from chance.sample(CUTS, len(CUTS))


@pytest.mark.parametrize("file_system", ["ext4", "xfs"])
@pytest.mark.parametrize("controller", ["zookeeper", "kraft"])
def test_nothing_is_lost_and_no_alarm_is_raised(controller, file_system, tmp_path):
    chance = random.Random(controller + file_system)
    with real_cluster(tmp_path, file_system, has_kraft=controller == "kraft") as cluster:
        cluster.create_topic("records", rotated(PARTITIONS), **{"segment.bytes": str(1 << 20)})
        cluster.create_topic("orders", rotated(2))
        clients = Clients(cluster.bootstrap)
        with clients.running():
            clients.wait_for_progress(chance, PROGRESS)  # The internal topics exist then.
            for cut in islice(shuffled_cuts(chance), amount(len(CUTS), long=25)):
                cut(cluster, clients, chance)
                cluster.restart()
            clients.wait_for_progress(chance, PROGRESS)
        cluster.wait_until_in_sync()
        clients.check(ignored=FILLER)
        for broker in cluster.brokers.values():
            broker.stop()
            assert not damage_of(broker)
        assert cluster.alarms() == []
        assert cluster.replays, "no cut has left records only in a journal"
