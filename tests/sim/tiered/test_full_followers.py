"""A follower that makes no progress causes an early release only if its disk is full."""

from unittest.mock import patch

from kstore.replica.fetcher import Fetcher
from kstore.server.handlers.fetch import FetchHandler
from tests.sim.tiered.scripted import TieredCluster, story

KEEPS_ALL = {"local.retention.bytes": "-2"}
THROTTLED = {"leader.replication.throttled.replicas": "*", "follower.replication.throttled.replicas": "*"}
LONG_S = 40.0


def move_with_used_up_quota(cluster: TieredCluster, side: type) -> None:
    cluster.begin([2, 3], KEEPS_ALL | THROTTLED)
    cluster.fill(30)
    cluster.settle()
    with patch.object(side, "is_throttled", lambda _, partition, other, *__: side is Fetcher or other == 4):
        cluster.admin.reassign(cluster.key, [2, 3, 4])
        cluster.wait(LONG_S)
        assert (4 in cluster.leader.leader.followers, 4 in cluster.isr) == (True, False)
    assert cluster.leader.log.log_start_offset == 0


@story
def test_move_that_the_leader_throttles_causes_no_release(cluster: TieredCluster) -> None:
    move_with_used_up_quota(cluster, FetchHandler)


@story
def test_move_that_the_follower_throttles_causes_no_release(cluster: TieredCluster) -> None:
    move_with_used_up_quota(cluster, Fetcher)


@story
def test_silent_follower_causes_no_release(cluster: TieredCluster) -> None:
    cluster.begin([2, 3, 4], KEEPS_ALL)
    cluster.fill(30)
    cluster.network.cut("b4", "b2")
    cluster.send(b"old")
    cluster.until(lambda: cluster.isr == {2, 3})
    cluster.wait(LONG_S)
    assert cluster.leader.log.log_start_offset == 0
    cluster.network.mend("b4", "b2")


@story
def test_releases_end_when_the_full_follower_has_space_again(cluster: TieredCluster) -> None:
    cluster.begin([2, 3, 4], KEEPS_ALL)
    cluster.fill(30)
    cluster.settle()
    cluster.disks.full.add(cluster.disks.directory_of("b4"))
    cluster.until(lambda: cluster.leader and cluster.leader.log.log_start_offset == cluster.manifest.end_offset)
    cluster.disks.full.clear()
    cluster.wait(LONG_S)
    local_start = cluster.leader.log.log_start_offset
    cluster.fill(30)
    cluster.wait(LONG_S)
    assert cluster.leader.log.log_start_offset == local_start < cluster.manifest.end_offset
