"""All brokers of a cluster lose power at once, while librdkafka writes, commits and runs transactions.

Every second cut also hits ZooKeeper or the controller. The machines do not all return as they were.
"""

import random
from itertools import count, islice

import pytest

from benchmarks.cloud_volume.leader_change import FILLER, change_leader
from benchmarks.side_by_side.cluster import IDS, rotated
from kstore.server.waiting.sync_rounds import CHANGES
from tests.durable.real_cluster import IS_LONG, real_cluster
from tests.durable.real_cuts import PARTITIONS, Clients, damage_of
from tests.judge.java import wait_until
from tests.marks import amount

pytestmark = [pytest.mark.extended, pytest.mark.fuse, pytest.mark.kafka, pytest.mark.timeout(amount(1200, long=3600))]

# The most records, transactions and commits that a cut waits for.
PROGRESS = (1000, 3, 3)
# Two intact brokers serve all partitions within this time of their registration. A busy machine may need longer.
RETURN_S = 15
# A new controller moves leaders back after 5 s, or later on a busy machine, and then every five minutes.
FIRST_REBALANCE_S = 12
# The clients refresh their metadata each second.
NEW_ADDRESS_S = 8
# A larger step of a clock would end the open transaction.
CLOCK_ERRORS_MS = (0, 0, -120_000, 30_000)


class Outages:
    """Each public method cuts the power once, and ends with three running brokers."""

    def __init__(self, cluster, clients, chance):
        self._cluster, self._clients, self._chance = cluster, clients, chance
        self._cuts = count(chance.randrange(2))
        self.return_times_s = []

    def under_load(self):
        """Replicas may still be catching up after the previous cut."""
        self._make_progress()
        self._cut()
        self._start()

    def after_start(self):
        """The brokers have only just loaded their logs, and may be electing leaders or truncating."""
        self._cut()
        self._start()

    def after_truncation(self):
        """Committed records have just taken the offsets of the truncated ones."""
        self._get_in_sync()
        self._wait_after_start(IDS, FIRST_REBALANCE_S, "no automatic election can disturb the change of leader")
        assert change_leader(self._cluster, "records").truncations
        self._clients.wait_for_progress(self._chance, (100, 0, 0))
        self._cut()
        self._start()

    def with_late_machine(self):
        late, *others = self._get_in_sync()
        self._cut()
        self._serve_with(others)
        self._start([late])

    def with_silent_replacement(self):
        """One machine never returns, and its empty replacement registers but does not respond at first."""
        lost, *others = self._get_in_sync()
        self._cut()
        self._cluster.lose_disk(lost)
        self._start(others[:1])
        with self._cluster.unreachable(lost):
            self._start(others[1:])
            self._expect_service(others)
        self._start([lost])
        # librdkafka keeps the silent address for ever if it still has it when that broker becomes its coordinator.
        self._wait_after_start([lost], NEW_ADDRESS_S, "the clients know the new address")

    def with_emptied_disk(self):
        lost, *_ = self._get_in_sync()
        self._cut()
        self._cluster.lose_disk(lost)
        self._start()

    def with_restored_disk(self):
        restored, *others = self._get_in_sync()
        self._cluster.disks[restored].take_snapshot()
        self._make_progress()
        self._cluster.restore_at_next_cut(restored)
        self._cut()
        self._start_first(restored, others)

    def with_damaged_disk(self):
        damaged, *others = self._get_in_sync()
        self._cut()
        self._cluster.lose_journal(damaged)
        self._start_first(damaged, others)

    def _wait_after_start(self, numbers, seconds, what):
        wait_until(lambda: self._cluster.seconds_since_registration(numbers) > seconds, timeout=60, what=what)

    def _make_progress(self):
        self._clients.wait_for_progress(self._chance, PROGRESS)

    def _get_in_sync(self):
        """Returns the brokers in a random order."""
        self._cluster.wait_until_in_sync()
        self._make_progress()
        return self._chance.sample(IDS, len(IDS))

    def _cut(self):
        self._cluster.cut_power(with_controller=next(self._cuts) % 2)
        for broker in self._cluster.brokers.values():
            broker.clock_error_ms = self._chance.choice(CLOCK_ERRORS_MS)

    def _start(self, numbers=IDS):
        for number in self._cluster.start_brokers(numbers):
            self._cluster.start_after_refusal(number)

    def _start_first(self, faulty, others):
        """The faulty broker returns first, so that it would lead if nothing were compared."""
        refused = self._cluster.start_brokers([faulty])
        for number in others:
            self._start([number])
        if refused:
            self._cluster.start_after_refusal(faulty)
        self._cluster.wait_until_in_sync()

    def _serve_with(self, numbers):
        self._start(numbers)
        self._expect_service(numbers)
        self._make_progress()

    def _expect_service(self, numbers):
        self._cluster.wait_until_in_sync(numbers)
        self.return_times_s.append(self._cluster.seconds_since_registration(numbers))


# The short forms on the two file systems share the kinds of cuts.
CUTS = {
    "ext4": (Outages.under_load, Outages.with_restored_disk, Outages.with_silent_replacement, Outages.after_start),
    "xfs": (Outages.after_truncation, Outages.with_late_machine, Outages.with_damaged_disk, Outages.with_emptied_disk),
}


def shuffled_cuts(file_system, chance):
    yield from CUTS[file_system]
    kinds = [cut for cuts in CUTS.values() for cut in cuts]
    while True:
        yield from chance.sample(kinds, len(kinds))


@pytest.mark.parametrize("file_system", CUTS)
@pytest.mark.parametrize("controller", ["zookeeper", "kraft"])
def test_nothing_is_lost_and_no_alarm_is_raised(controller, file_system, tmp_path):
    chance = random.Random(controller + file_system)
    with real_cluster(tmp_path, file_system, has_kraft=controller == "kraft") as cluster:
        cluster.create_topic("records", rotated(PARTITIONS), **{"segment.bytes": str(1 << 20)})
        cluster.create_topic("orders", rotated(2))
        clients = Clients(cluster.bootstrap)
        clients.settings["topic.metadata.refresh.interval.ms"] = 1000
        outages = Outages(cluster, clients, chance)
        with clients.running():
            clients.wait_for_progress(chance, PROGRESS)  # The internal topics exist then.
            for cut in islice(shuffled_cuts(file_system, chance), amount(4, long=25)):
                print(cut.__name__, flush=True)
                cut(outages)
            clients.wait_for_progress(chance, PROGRESS)
        cluster.wait_until_in_sync()
        clients.check(ignored=FILLER)
        for broker in cluster.brokers.values():
            broker.stop()
            assert not damage_of(broker)
        print(f"{clients.progress=}, {outages.return_times_s=}")
        assert cluster.alarms() == []
        assert all(map(cluster.has_said, CHANGES.values()))
        assert cluster.replays, "no cut has left records only in a journal"
        assert not IS_LONG or max(outages.return_times_s) < RETURN_S
