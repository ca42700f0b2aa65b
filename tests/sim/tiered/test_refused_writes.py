"""The store is read-only or full (rules read-unclaimed and keep-reserve)."""

from kstore.errors import KafkaStorageError, OffsetOutOfRangeError
from kstore.model import EARLIEST_TIMESTAMP, LONG_MAX
from tests.sim.scripted import KEY, OLD
from tests.sim.tiered.faults import UNCLEAN, UNCLEAN_SETTINGS
from tests.sim.tiered.plan import OFF
from tests.sim.tiered.scripted import TieredCluster, story


@story
def test_stale_leader_reads_a_read_only_store_without_deleted_records(cluster: TieredCluster) -> None:
    cluster.begin([2, 3], UNCLEAN_SETTINGS, UNCLEAN)
    with cluster.trouble():
        cluster.fill(30)
        cluster.kill(3)
    cluster.settle()
    assert cluster.delete_below(5) == 0
    cluster.kill(2)
    with cluster.trouble(method="swap"):
        files = dict(cluster.bucket.files)
        cluster.start(3)
        cluster.await_leader(3)
        cluster.wait(1)
        assert cluster.list_offset(EARLIEST_TIMESTAMP) == (0, 5)
        assert cluster.send(b"early").error_code == KafkaStorageError.code
        assert cluster.fetch(4).error_code == OffsetOutOfRangeError.code
        assert cluster.read(5) == [b"old"] * 25
        cluster.wait(10)
        cluster.fill(10)
        assert (cluster.bucket.files, cluster.leader.log.log_start_offset) == (files, 0)


@story
def test_retention_frees_a_store_that_two_backlogs_keep_full(cluster: TieredCluster) -> None:
    bucket = cluster.bucket
    for key, leader in ((KEY, 2), (OLD, 3)):
        cluster.begin([leader], key=key)
        cluster.fill(200 if key == OLD else 10)
        cluster.settle()
    bucket.capacity_bytes = bucket.size_in_bytes
    for cluster.key in (KEY, OLD):
        cluster.fill(100)
    cluster.restart(3)
    assert cluster.read() == [b"old"] * 300
    cluster.wait(20)
    assert cluster.alter({"retention.bytes": "1"}) == 0
    for cluster.key in (OLD, KEY):
        cluster.settle()


@story
def test_each_other_deletion_frees_a_full_store(cluster: TieredCluster) -> None:
    bucket = cluster.bucket
    for delete in (lambda: cluster.delete_below(30), lambda: cluster.alter(OFF), lambda: cluster.delete(OLD)):
        cluster.begin([2, 3], key=OLD)
        cluster.fill(30)
        cluster.settle()
        archive, bucket.capacity_bytes = cluster.archive_of(OLD), bucket.size_in_bytes
        delete()
        cluster.until(lambda archive=archive: not archive.objects)
        bucket.capacity_bytes = LONG_MAX
        cluster.delete(OLD)
