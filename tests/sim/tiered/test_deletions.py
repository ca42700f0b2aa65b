"""Records and topics are deleted, and tiering is turned on and off."""

from kstore.errors import InvalidConfigError, OffsetOutOfRangeError
from kstore.model import EARLIEST_TIMESTAMP
from tests.sim.scripted import KEY, OLD
from tests.sim.tiered.faults import UNCLEAN, UNCLEAN_SETTINGS
from tests.sim.tiered.plan import NOT_YET, OFF, ON
from tests.sim.tiered.scripted import TieredCluster, story
from tests.sim.tiered.store import Trouble

GZIP = 1


@story
def test_stale_replica_finds_no_deleted_record_by_time(cluster: TieredCluster) -> None:
    cluster.begin([2, 3], UNCLEAN_SETTINGS, UNCLEAN)
    with cluster.trouble():
        cluster.send(*[b"packed"] * 10, compression=GZIP)
        cluster.fill(20)
        cluster.kill(3)
    cluster.settle()
    assert cluster.delete_below(5) == 0
    assert cluster.list_offset(0) == (0, 5)
    cluster.kill(2)
    cluster.start(3)
    cluster.await_leader(3)
    assert cluster.list_offset(0) == cluster.list_offset(EARLIEST_TIMESTAMP) == (0, 5)
    assert cluster.fetch(4).error_code == OffsetOutOfRangeError.code
    assert cluster.read(5) == [b"packed"] * 5 + [b"old"] * 20


@story
def test_slow_deletion_spares_the_objects_of_later_uploads(cluster: TieredCluster) -> None:
    cluster.begin([2, 3])
    cluster.fill(30)
    cluster.settle()
    with cluster.trouble(Trouble.SLOW, broker="b2", method="list", delay_s=4):
        assert cluster.delete_below(10) == 0
        cluster.wait(1)
        cluster.elect(3)
        cluster.wait(1)
        with cluster.trouble(Trouble.SLOW, method="swap", delay_s=8):
            cluster.fill(30, b"new")
            cluster.wait(8)
    cluster.settle()
    assert cluster.read(10) == [b"old"] * 20 + [b"new"] * 30


@story
def test_namesake_of_a_deleted_topic_has_its_own_archive(cluster: TieredCluster) -> None:
    cluster.begin([2, 3], key=OLD)
    cluster.fill(30)
    cluster.settle()
    cluster.read()
    deleted = cluster.archive_of(OLD)
    with cluster.trouble(Trouble.SLOW, method="write", delay_s=2):
        cluster.fill(10)
        cluster.wait(1)
        cluster.delete(OLD)
    cluster.begin([2, 3], key=OLD)
    cluster.fill(30, b"new")
    assert deleted.objects
    cluster.until(lambda: not deleted.objects)
    assert cluster.read() == [b"new"] * 30


@story
def test_first_archive_begins_where_every_replica_can_continue_it(cluster: TieredCluster) -> None:
    cluster.begin([2, 3, 4], NOT_YET)
    cluster.fill(40)
    cluster.deletions.allow(KEY, 14)
    cluster.broker("b3").partition(KEY).log.maybe_increment_log_start_offset(14)
    cluster.wait(5)
    with cluster.trouble(method="write"):
        assert cluster.alter(ON) == 0
        cluster.until(lambda: not cluster.manifest.is_closed)
        cluster.elect(3)
    cluster.settle()
    assert cluster.list_offset(EARLIEST_TIMESTAMP) == (0, 14)
    assert cluster.read(14) == [b"old"] * 26


@story
def test_follower_that_has_missed_the_setting_serves_the_archive_when_elected(cluster: TieredCluster) -> None:
    cluster.begin([2, 3, 4], NOT_YET)
    cluster.fill(30)
    cluster.turn_on_unnoticed()
    log = cluster.broker("b3").partition(KEY).log
    cluster.until(lambda: log.log_start_offset > 0)
    assert not log.config.remote_storage_enable
    cluster.kill(2)
    cluster.await_leader(3)
    assert cluster.read() == [b"old"] * 30


@story
def test_tiering_stays_off_until_the_archive_is_closed(cluster: TieredCluster) -> None:
    cluster.begin([2, 3])
    cluster.fill(30)
    cluster.settle()
    with cluster.trouble(method="swap"):
        with cluster.trouble():
            assert cluster.alter(OFF) == 0
            cluster.restart(2, 3)
            assert cluster.delete_below(29) == 0
            assert cluster.alter(ON) == InvalidConfigError.code
        assert cluster.alter(ON) == InvalidConfigError.code
    cluster.settle()
    assert cluster.alter(ON) == 0
    cluster.fill(20, b"new")
    cluster.settle()
    assert cluster.list_offset(EARLIEST_TIMESTAMP) == (0, 29)
    assert cluster.read(29) == [b"old"] + [b"new"] * 20


def turn_on_and_off_during_a_claim(cluster: TieredCluster, closer: int) -> None:
    with cluster.trouble(Trouble.LATE, broker=f"b{cluster.leader.leader_id}", method="swap", delay_s=10):
        assert cluster.alter(ON) == 0
        cluster.until(lambda: cluster.bucket.late_requests)
        with cluster.trouble():
            assert cluster.alter(OFF) == 0
            cluster.elect(closer)
            cluster.wait(1)
    cluster.until(lambda: not cluster.bucket.late_requests)
    assert cluster.manifest.is_closed


@story
def test_late_claim_does_not_open_the_archive_of_a_topic_that_is_turned_off(cluster: TieredCluster) -> None:
    cluster.begin([2, 3], NOT_YET)
    for closer in (3, 3, 2):
        turn_on_and_off_during_a_claim(cluster, closer)


@story
def test_uploads_do_not_wait_for_a_deletion(cluster: TieredCluster) -> None:
    cluster.begin([2, 3])
    cluster.fill(30)
    with cluster.trouble(Trouble.SLOW, method="list", delay_s=20):
        assert cluster.delete_below(10) == 0
        cluster.wait(2)
        cluster.fill(30)
        cluster.wait(5)
        assert cluster.leader.log.log_start_offset > 50


@story
def test_object_that_is_deleted_during_its_check_raises_no_alarm(cluster: TieredCluster) -> None:
    cluster.begin([2, 3], {"local.retention.bytes": "-1"})
    cluster.fill(30)
    cluster.settle()
    with cluster.trouble(Trouble.SLOW, method="read_range", delay_s=5):
        assert cluster.alter({"local.retention.bytes": "0"}) == 0
        cluster.wait(1)
        assert cluster.delete_below(20) == 0
        archive = cluster.archive_of(KEY)
        cluster.bucket.remove([f"{archive.folder}/{archive.objects[0]}"])
    cluster.settle()


@story
def test_only_the_settings_wait_for_the_objects_of_a_closed_archive(cluster: TieredCluster) -> None:
    cluster.begin([2, 3])
    cluster.fill(30)
    cluster.settle()
    with cluster.trouble(method="delete"):
        assert cluster.alter(OFF) == 0
        cluster.until(lambda: cluster.manifest.is_closed)
        assert cluster.alter({"remote.log.delete.on.disable": "false"}) == InvalidConfigError.code
        assert cluster.list_offset(EARLIEST_TIMESTAMP) == (0, 28)
    cluster.wait(10)
    assert cluster.alter({"remote.log.delete.on.disable": "false"}) == 0


@story
def test_upload_that_arrives_after_the_deletion_does_not_block_the_settings(cluster: TieredCluster) -> None:
    cluster.begin([2, 3])
    with cluster.trouble(Trouble.LATE, broker="b2", method="write", delay_s=20):
        cluster.fill(30)
        cluster.until(lambda: cluster.bucket.late_requests)
        assert cluster.alter(OFF) == 0
        cluster.until(lambda: cluster.manifest.is_closed)
    cluster.until(lambda: not cluster.bucket.late_requests)
    assert cluster.archive_of(KEY).objects
    assert cluster.alter({"remote.log.delete.on.disable": "false"}) == 0
    assert not cluster.archive_of(KEY).objects


@story
def test_deletion_continues_if_the_setting_is_reset_without_the_check(cluster: TieredCluster) -> None:
    cluster.begin([2, 3])
    cluster.fill(30)
    cluster.settle()
    with cluster.trouble(method="delete"):
        assert cluster.alter(OFF) == 0
        cluster.until(lambda: cluster.manifest.is_closed)
        cluster.edit_settings(b'disable":"true', b'disable":"false')
        cluster.wait(2)
        assert not cluster.leader.log.config.remote_log_delete_on_disable
        assert cluster.list_offset(EARLIEST_TIMESTAMP) == (0, 28)
        assert cluster.archive_of(KEY).objects
    cluster.until(lambda: not cluster.archive_of(KEY).objects)


@story
def test_shorter_retention_waits_for_the_check_interval_of_one_leader(cluster: TieredCluster) -> None:
    cluster.begin([2, 3], key=OLD)
    cluster.fill(30)
    cluster.wait(10)
    assert cluster.alter({"retention.bytes": "1"}) == 0
    for number in (3, 2):
        cluster.wait(4)
        cluster.elect(number)
    cluster.wait(4)
    assert cluster.alter({"retention.bytes": "-1"}) == 0
    cluster.wait(10)
    assert cluster.read() == [b"old"] * 30
    assert cluster.alter({"retention.bytes": "1"}) == 0
    cluster.wait(9)
    assert cluster.list_offset(EARLIEST_TIMESTAMP) == (0, 28)
