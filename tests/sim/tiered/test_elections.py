"""New leaders continue an archive."""

from kstore.errors import KafkaStorageError
from kstore.log.storage.tiered_note import TieredNote
from kstore.remote.names import SAVED_SUFFIX
from kstore.server.remote.archive import Alarm
from kstore.server.remote.claiming import HOLD_S
from tests.sim.plan import Event
from tests.sim.scripted import KEY
from tests.sim.tiered.faults import UNCLEAN, UNCLEAN_SETTINGS
from tests.sim.tiered.scripted import TieredCluster, story
from tests.sim.tiered.store import Trouble


@story
def test_archive_survives_a_move_of_all_replicas(cluster: TieredCluster) -> None:
    cluster.begin([2, 3])
    cluster.fill(30)
    cluster.settle()
    cluster.move(KEY, [4, 1])
    cluster.wait(25)
    for number in (1, 4):
        cluster.elect(number)
        assert cluster.leader.log.segments.first.base_offset > 0
        assert cluster.read() == [b"old"] * 30


@story
def test_uploads_continue_with_other_segment_bounds_and_a_resumed_old_leader(cluster: TieredCluster) -> None:
    cluster.begin([2, 3, 4])
    cluster.fill(3)
    cluster.broker("b3").partition(KEY).log.roll(now_ms=cluster.broker("b3").app.clock.now_ms())
    cluster.fill(17)
    cluster.settle()
    with cluster.trouble(Trouble.SLOW, broker="b2", method="swap", delay_s=3):
        cluster.fill(10)
        cluster.wait(2)
        cluster.faults.apply(Event(0, "pause", "b2", 15))
    cluster.await_leader(3)
    assert cluster.leader.log.segments.floor(cluster.manifest.end_offset).base_offset < cluster.manifest.end_offset
    cluster.fill(20)
    cluster.elect(2)
    cluster.fill(10)
    cluster.settle()
    assert cluster.read() == [b"old"] * 60
    assert cluster.delete_below(60) == 0
    cluster.elect(3)
    cluster.fill(30, b"new")
    cluster.settle()
    assert cluster.read(60) == [b"new"] * 30


@story
def test_fresh_leader_knows_the_end_of_every_epoch(cluster: TieredCluster) -> None:
    cluster.begin([2, 3])
    ends = {}
    for number in (3, 2, 3, 2):
        cluster.fill(14)
        ends[cluster.leader.leader_epoch] = cluster.leader.log.log_end_offset
        cluster.elect(number)
    cluster.fill(1)
    cluster.settle()
    cluster.move(KEY, [4, 1])
    cluster.settle()
    for epoch, end_offset in ends.items():
        assert cluster.epoch_end(epoch) == (0, end_offset)
        assert cluster.fetch(end_offset, epoch).records
    assert len(cluster.read()) == 57


@story
def test_claim_is_repeated_if_an_earlier_leaders_claim_lands_first(cluster: TieredCluster) -> None:
    cluster.begin([2, 3, 4])
    with cluster.trouble(Trouble.LATE, broker="b3", method="swap", delay_s=3):
        cluster.elect(3)
        cluster.until(lambda: cluster.bucket.late_requests)
        with cluster.trouble(Trouble.SLOW, broker="b4", method="swap", delay_s=4):
            cluster.elect(4)
            cluster.until(lambda: cluster.manifest.claim == 2)
            assert cluster.manifest.leader_epoch < cluster.leader.leader_epoch
    cluster.fill(30)
    cluster.settle()
    assert cluster.manifest.leader_epoch == cluster.leader.leader_epoch


@story
def test_replaced_leader_does_not_claim_the_archive_of_its_successor(cluster: TieredCluster) -> None:
    cluster.begin([2, 3, 4])
    with cluster.trouble(broker="b3"):
        cluster.elect(3)
        for kind in ("isolate", "cut from zookeeper"):
            cluster.faults.apply(Event(0, kind, "b3", 30))
        cluster.await_leader(2)
        cluster.settle()
    claim = cluster.manifest.claim
    cluster.wait(5)
    assert cluster.manifest.claim == claim


def leave_follower_behind(cluster: TieredCluster) -> None:
    """Broker 3 is down with 10 records, and broker 2 has archived most of its 40."""
    cluster.begin([2, 3], UNCLEAN_SETTINGS, UNCLEAN)
    cluster.fill(10)
    cluster.settle()
    cluster.kill(3)
    cluster.fill(30)
    cluster.settle()


def elect_follower(cluster: TieredCluster) -> None:
    cluster.kill(2)
    cluster.start(3)
    cluster.await_leader(3)


def append_without_store(cluster: TieredCluster) -> None:
    with cluster.trouble():
        elect_follower(cluster)
        assert cluster.send(b"early").error_code == KafkaStorageError.code
        cluster.wait(HOLD_S)
        cluster.fill(40, b"new")
    cluster.settle()


@story
def test_unclean_leader_continues_after_the_archive(cluster: TieredCluster) -> None:
    leave_follower_behind(cluster)
    end_offset = cluster.manifest.end_offset
    elect_follower(cluster)
    cluster.fill(10, b"new")
    assert cluster.read() == [b"old"] * end_offset + [b"new"] * 10
    assert not cluster.leader.archive.alarms()


@story
def test_unclean_leader_that_has_appended_cuts_the_archive(cluster: TieredCluster) -> None:
    leave_follower_behind(cluster)
    append_without_store(cluster)
    assert cluster.read() == [b"old"] * 10 + [b"new"] * 40
    assert set(cluster.leader.archive.alarms()) == {Alarm.CUT}
    assert any(name.endswith(SAVED_SUFFIX) for name in cluster.archive_of(UNCLEAN).objects)


@story
def test_start_of_an_emptied_archive_deletes_no_records_of_an_unclean_leader(cluster: TieredCluster) -> None:
    leave_follower_behind(cluster)
    assert cluster.delete_below(40) == 0
    append_without_store(cluster)
    assert cluster.read(10) == [b"new"] * 40


@story
def test_start_in_a_later_object_deletes_no_records_of_an_unclean_leader(cluster: TieredCluster) -> None:
    """The leader takes the objects over, because the manifest is older and its note calls their records deleted."""
    cluster.begin([2, 3], UNCLEAN_SETTINGS, UNCLEAN)
    older = dict(cluster.bucket.files)
    cluster.fill(10)
    cluster.settle()
    cluster.log_on(3).set_tiered_note(TieredNote(cluster.log_on(3).log_start_offset, saw_switch=True))
    cluster.kill(3)
    cluster.fill(15)
    assert cluster.delete_below(20) == 0
    cluster.fill(15)
    cluster.settle()
    cluster.bucket.files |= older
    append_without_store(cluster)
    assert cluster.read(10) == [b"new"] * 40
