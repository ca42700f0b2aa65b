"""The months of a year. Each begins with all replicas in sync, and a seed chooses their order."""

from collections.abc import Callable, Sequence
from pathlib import Path
from unittest.mock import patch

from tests.aging.model import DAY
from tests.sim.broker import SimBroker
from tests.sim.world import Outcome
from tests.sim.year.cluster import TABLE, AgingCluster

Month = Callable[[AgingCluster], None]


def idle(cluster: AgingCluster) -> None:
    cluster.age(10)
    cluster.check_deadlines()


def busy(cluster: AgingCluster) -> None:
    for _ in range(2):
        cluster.do(cluster.writer.begin_transaction())
        cluster.do(cluster.writer.write(5, tombstones=0.2))
        cluster.do(cluster.writer.end_transaction())
        cluster.check_tables()
        cluster.age(cluster.choose.uniform(0.5, 9))
        cluster.check_deadlines()


def deletion_and_kills(cluster: AgingCluster) -> None:
    cluster.do(cluster.writer.write(3, tombstones=0.2))
    cluster.do(cluster.writer.delete_records())
    for broker in cluster.brokers:
        broker.kill()
    cluster.check_tables()
    cluster.age(0)


def absent_replica(cluster: AgingCluster) -> None:
    cluster.do(cluster.writer.begin_transaction())
    cluster.take_down(cluster.choose.choice(cluster.replicas()))
    cluster.do(cluster.writer.end_transaction())
    _delete_keys(cluster)


def power_cut_after_return(cluster: AgingCluster) -> None:
    """The replica fetches old tombstones, and may not have flushed them when the others ask."""
    cluster.take_down(broker := cluster.follower())
    _delete_keys(cluster)
    cluster.settle()
    cluster.age(0)
    broker.lose_power()


def copy_from_two_leaders(cluster: AgingCluster) -> None:
    """The first leader still has values whose tombstones the second one has removed."""
    with cluster.slow_cleaner(leader := cluster.leader()):
        end_offset = _delete_keys(cluster)
        _begin_copy(cluster, end_offset)
        cluster.take_down(leader)


def copy_during_cleaning(cluster: AgingCluster) -> None:
    """The leader has fetched expired tombstones, and a copy begins while it removes their values."""
    cluster.take_down(broker := cluster.follower())
    end_offset = _delete_keys(cluster)
    broker.start()
    cluster.until(lambda: broker.has_started, "the start")
    assert broker.app is not None
    with patch.object(broker.app.logs.cleaner, "take", return_value=None):
        cluster.settle()
        cluster.age(3)
    with cluster.slow_cleaner(broker):
        cluster.age(0)
        cluster.elect(broker)
        _begin_copy(cluster, end_offset)
    cluster.age(0)


def removed_replica_returns(cluster: AgingCluster) -> None:
    """No cleaner waits for a replica that was removed while it was away. Its directory stays."""
    replicas = [each.id for each in cluster.replicas()]
    cluster.take_down(broker := cluster.follower())
    cluster.admin.reassign(TABLE, [each for each in replicas if each != broker.id])
    cluster.until(lambda: broker not in cluster.replicas(), "the removal")
    _delete_keys(cluster)
    cluster.settle()
    cluster.admin.reassign(TABLE, replicas)
    cluster.until(lambda: broker in cluster.replicas(), "the new assignment")


def removed_segment(cluster: AgingCluster) -> None:
    """The replica loses tombstones that the others have removed, and still has their values."""
    with cluster.slow_cleaner(broker := cluster.follower()):
        _delete_keys(cluster)
        cluster.take_down(broker)
    segments = sorted(Path(cluster.disks.directory_of(broker.name), str(TABLE)).glob("*.log"))
    for path in cluster.choose.choice((segments[-2:-1], segments[-2:])):
        path.unlink()


def _delete_keys(cluster: AgingCluster) -> int:
    """Writes tombstones, and lets them expire. Returns the offset after the records before them."""
    end_offset = max(cluster.models[TABLE].records) + 1
    cluster.do(cluster.writer.write(2, tombstones=0.8))
    cluster.do(cluster.writer.write(2, tombstones=0))
    cluster.age(3, 3, 3)
    return end_offset


def _begin_copy(cluster: AgingCluster, end_offset: int) -> None:
    """A new or wiped replica copies the table up to about this offset, and is killed or loses its power."""
    broker = cluster.follower()
    if cluster.choose.random() < 0.5:
        cluster.take_down(broker)
        cluster.disks.wipe(broker.name)
        broker.start()
    else:
        staying = [each.id for each in cluster.replicas() if each is not broker]
        (broker,) = (each for each in cluster.brokers if each not in cluster.replicas())
        cluster.admin.reassign(TABLE, [*staying, broker.id])
    cluster.until(lambda: _log_end(broker) >= end_offset - 8, "the copy")
    cluster.trace(f"{broker.name} is killed, its copy ends at {_log_end(broker)}")
    cluster.choose.choice((broker.kill, broker.kill, broker.lose_power))()


def _log_end(broker: SimBroker) -> int:
    partition = broker.partition(TABLE) if broker.has_started else None
    return -1 if partition is None else partition.log.log_end_offset


MONTHS: tuple[Month, ...] = (
    idle,
    busy,
    deletion_and_kills,
    absent_replica,
    power_cut_after_return,
    copy_from_two_leaders,
    copy_during_cleaning,
    removed_replica_returns,
    removed_segment,
)


def live(seed: int, months: Sequence[Month] = ()) -> Outcome:
    """A busy month, then these months or all, and an idle rest of the year."""

    def story(cluster: AgingCluster) -> None:
        for number, month in enumerate([busy, *(months or cluster.choose.sample(MONTHS, len(MONTHS)))], 1):
            cluster.trace(f"month {number}: {month.__name__}")
            month(cluster)
            cluster.check_tables()
            cluster.age(30 * number - cluster.loop.skipped_ms / DAY)
            cluster.check_deadlines()
        cluster.age(55, 20, 20)
        cluster.check_deadlines()
        cluster.check_tables()
        cluster.check_sizes()

    return AgingCluster(seed, story).run()
