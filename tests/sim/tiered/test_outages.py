"""A cluster whose store is down, slow or faulty."""

from pathlib import Path
from unittest.mock import patch

from kstore.errors import KafkaStorageError, OffsetNotAvailableError
from kstore.model import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP
from kstore.server.remote.claiming import HOLD_S
from tests.sim.scripted import OLD
from tests.sim.tiered.faults import UNCLEAN, UNCLEAN_SETTINGS
from tests.sim.tiered.scripted import TieredCluster, story
from tests.sim.tiered.store import Trouble


@story
def test_restart_without_the_store_never_names_the_local_start(cluster: TieredCluster) -> None:
    cluster.begin([2, 3, 4])
    cluster.fill(30)
    cluster.settle()
    with cluster.trouble():
        cluster.restart(2, 3, 4)
        cluster.wait(HOLD_S)
        assert cluster.list_offset(EARLIEST_TIMESTAMP) == cluster.list_offset(0) == (OffsetNotAvailableError.code, -1)
        assert cluster.fetch(0).error_code == KafkaStorageError.code
        assert cluster.send(b"new").log_start_offset == cluster.fetch(30).log_start_offset == -1
    assert cluster.read() == [b"old"] * 30 + [b"new"]


@story
def test_consumers_of_the_tail_continue_after_a_restart_without_the_store(cluster: TieredCluster) -> None:
    cluster.begin([2, 3])
    cluster.fill(30)
    cluster.settle()
    with cluster.trouble():
        cluster.restart(2, 3)
        cluster.wait(HOLD_S)
        cluster.fill(2, b"new")
        assert cluster.epoch_end(0) == (0, 30)
        assert cluster.list_offset(LATEST_TIMESTAMP) == (0, 32)
        assert cluster.read(29) == [b"old", b"new", b"new"]


@story
def test_leader_that_has_lost_its_disk_holds_consumers_and_producers(cluster: TieredCluster) -> None:
    cluster.begin([2], UNCLEAN_SETTINGS, UNCLEAN)
    cluster.fill(30)
    cluster.settle()
    end_offset = cluster.manifest.end_offset
    with cluster.trouble():
        cluster.kill(2)
        cluster.disks.wipe("b2")
        cluster.start(2)
        cluster.await_leader(2)
        cluster.wait(2 * HOLD_S)
        assert cluster.fetch(20).error_code == cluster.send(b"new").error_code == KafkaStorageError.code
        assert cluster.list_offset(LATEST_TIMESTAMP) == (OffsetNotAvailableError.code, -1)
    cluster.settle()
    cluster.fill(1, b"new")
    assert cluster.read() == [b"old"] * end_offset + [b"new"]


def limit_disks(cluster: TieredCluster, max_bytes: int, names: tuple[str, ...] = ("b2", "b3", "b4")) -> None:
    """From now on a disk is full while its segments, including deleted ones, exceed the limit."""
    for path in map(cluster.disks.directory_of, names):
        is_full = sum(each.stat().st_size for each in Path(path).glob("*/*.log*")) > max_bytes
        (cluster.disks.full.add if is_full else cluster.disks.full.discard)(path)
    cluster.later(0.25, limit_disks, cluster, max_bytes, names)


@story
def test_disks_that_all_filled_during_an_outage_become_free_after_it(cluster: TieredCluster) -> None:
    cluster.begin([2, 3, 4], {"local.retention.bytes": "1000000", "segment.bytes": "1000000"})
    with cluster.trouble():
        cluster.fill(30)
        limit_disks(cluster, 8000)
        cluster.wait(10)
        assert cluster.send(b"refused").error_code
    cluster.until(lambda: not cluster.disks.full and cluster.isr == {2, 3, 4})
    cluster.wait(3)
    cluster.fill(5, b"new")
    assert cluster.read() == [b"old"] * 30 + [b"new"] * 5


@story
def test_full_followers_that_lag_become_free_after_an_outage(cluster: TieredCluster) -> None:
    cluster.begin([2, 3, 4])
    with cluster.trouble():
        cluster.fill(30)
        cluster.disks.reserve_bytes = 0
        cluster.disks.full |= {cluster.disks.directory_of("b3"), cluster.disks.directory_of("b4")}
        assert cluster.send(b"uncommitted").error_code
        limit_disks(cluster, 8000)
        cluster.wait(10)
    cluster.until(lambda: not cluster.disks.full and cluster.isr == {2, 3, 4})
    assert cluster.read()[:30] == [b"old"] * 30


@story
def test_damaged_object_is_uploaded_again_before_its_release(cluster: TieredCluster) -> None:
    cluster.begin([2, 3])
    with cluster.trouble(Trouble.DAMAGE):
        cluster.fill(30)
        cluster.wait(3)
        assert cluster.leader.log.log_start_offset == 0
    cluster.settle()
    assert cluster.read() == [b"old"] * 30


@story
def test_leader_with_room_releases_for_full_followers(cluster: TieredCluster) -> None:
    cluster.begin([2, 3, 4], {"local.retention.bytes": "-2", "segment.bytes": "1000000"})
    cluster.fill(30)
    limit_disks(cluster, 8000, ("b3", "b4"))
    assert len(cluster.disks.full) == 2
    cluster.until(lambda: not cluster.disks.full and cluster.isr == {2, 3, 4})
    assert cluster.read() == [b"old"] * 30


@story
def test_only_a_live_follower_outside_the_isr_causes_an_early_release(cluster: TieredCluster) -> None:
    cluster.begin([2, 3, 4], {"local.retention.bytes": "-2"})
    cluster.fill(30)
    cluster.kill(4)
    cluster.wait(30)
    cluster.start(4)
    cluster.wait(30)
    assert cluster.leader.log.log_start_offset == 0
    limit_disks(cluster, 8000, ("b4",))
    cluster.until(lambda: not cluster.disks.full and cluster.isr == {2, 3, 4})


@story
def test_full_disk_that_refuses_a_flush_is_freed_all_the_same(cluster: TieredCluster) -> None:
    cluster.begin([2], key=OLD)
    cluster.fill(5)
    flusher = cluster.broker("b2").app.context.flusher
    with patch.object(type(flusher), "flush", side_effect=KafkaStorageError("no space for an index")):
        limit_disks(cluster, 1000)
        records = cluster.leader.log.segments.active.records
        cluster.until(lambda: cluster.manifest.end_offset == 5)
        assert cluster.disks.synced[str(records.path)] == records.size_in_bytes
    cluster.until(lambda: not cluster.disks.full)
