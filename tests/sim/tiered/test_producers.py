"""Producers and transactions whose batches have been released."""

from types import SimpleNamespace

from kstore.errors import KafkaStorageError
from tests.sim.plan import Event
from tests.sim.scripted import OLD
from tests.sim.tiered.faults import UNCLEAN, UNCLEAN_SETTINGS
from tests.sim.tiered.plan import NOT_YET
from tests.sim.tiered.scripted import TieredCluster, Writer, story

FIRST_BATCH = {"producer_id": 7, "producer_epoch": 0, "base_sequence": 0}


def move_to_fresh_replicas(cluster: TieredCluster) -> None:
    cluster.move(cluster.key, [4, 1])
    cluster.await_leader(4)
    assert cluster.leader.log.segments.first.base_offset > 0


@story
def test_fresh_leader_hides_transactions_that_were_aborted_across_objects_and_tiers(cluster: TieredCluster) -> None:
    cluster.begin([2, 3], key=OLD)
    writer = Writer(cluster)
    for word in (b"aborted", b"committed", b"aborted"):
        writer.write(9, word)
        cluster.fill(1, b"plain")
        writer.write(9, word)
        writer.end(commit=word == b"committed")
    wanted = [b"plain", *[b"committed"] * 9] * 2 + [b"plain"]
    cluster.settle()
    move_to_fresh_replicas(cluster)
    assert 40 < cluster.leader.log.log_start_offset < 59
    assert cluster.read() == cluster.read(8) == wanted
    cluster.fill(20)
    cluster.settle()
    assert cluster.read() == wanted + [b"old"] * 20


@story
def test_fresh_leader_with_only_a_marker_accepts_the_producers_next_sequence(cluster: TieredCluster) -> None:
    cluster.begin([2, 3], key=OLD)
    writer = Writer(cluster)
    writer.write(3, b"first")
    cluster.fill(20)
    writer.end(commit=True)
    cluster.settle()
    move_to_fresh_replicas(cluster)
    cluster.settle()
    writer.write(1, b"second")
    writer.end(commit=True)
    assert cluster.read() == [b"first"] * 3 + [b"old"] * 20 + [b"second"]


@story
def test_fresh_leader_recognizes_the_retry_of_a_released_batch(cluster: TieredCluster) -> None:
    cluster.begin([2, 3])
    cluster.send(b"once", **FIRST_BATCH)
    cluster.fill(20)
    cluster.settle()
    with cluster.trouble():
        move_to_fresh_replicas(cluster)
        assert cluster.send(b"once", **FIRST_BATCH).error_code == KafkaStorageError.code
    cluster.settle()
    assert cluster.send(b"once", **FIRST_BATCH).base_offset == 0


@story
def test_power_cut_keeps_the_marker_of_an_archived_transaction(cluster: TieredCluster) -> None:
    cluster.begin([2], UNCLEAN_SETTINGS | {"local.retention.bytes": "-1"}, UNCLEAN)
    writer = Writer(cluster)
    writer.write(10, b"committed")
    cluster.wait(3)
    writer.end(commit=True)
    cluster.until(lambda: cluster.manifest.end_offset > 0)
    cluster.choose_disk = SimpleNamespace(choice=min, random=lambda: 0)  # All unsynced bytes are lost.
    cluster.faults.apply(Event(0, "power", "b2", 1))
    cluster.await_leader(2)
    assert cluster.leader.log.log_end_offset == 11
    assert cluster.read() == [b"committed"] * 10


@story
def test_move_between_disks_keeps_the_producers_and_the_uploads(cluster: TieredCluster) -> None:
    cluster.begin([2, 3], key=OLD)
    cluster.send(b"once", **FIRST_BATCH)
    cluster.fill(20)
    cluster.settle()
    cluster.move_leader_to_second_disk()
    assert cluster.send(b"once", **FIRST_BATCH).base_offset == 0
    cluster.fill(30)
    cluster.settle()
    cluster.restart(2)
    cluster.elect(2)
    cluster.settle()
    assert cluster.send(b"once", **FIRST_BATCH).base_offset == 0
    assert cluster.read() == [b"once"] + [b"old"] * 50


@story
def test_restarted_replicas_without_local_records_keep_their_producers(cluster: TieredCluster) -> None:
    cluster.begin([2, 3], {"segment.ms": "2000"})
    cluster.send(b"once", **FIRST_BATCH)
    cluster.until(lambda: cluster.leader.log.log_start_offset == 1)
    cluster.wait(10)
    with cluster.trouble():
        cluster.restart(2, 3)
        cluster.wait(10)
        for number in (2, 3):
            cluster.elect(number)
            assert cluster.send(b"once", **FIRST_BATCH).base_offset == 0


@story
def test_follower_that_was_emptied_before_it_learned_of_tiering_recognizes_a_retry(cluster: TieredCluster) -> None:
    cluster.begin([2, 3, 4], NOT_YET)
    cluster.network.cut("b3", "b2")
    cluster.send(b"first")
    cluster.until(lambda: cluster.isr == {2, 4})
    offset = cluster.send(b"once", **FIRST_BATCH).base_offset
    cluster.fill(20)
    cluster.turn_on_unnoticed()
    cluster.until(lambda: cluster.leader.log.log_start_offset > 0)
    cluster.network.mend("b3", "b2")
    cluster.until(lambda: 3 in cluster.isr)
    assert not cluster.broker("b3").partition(cluster.key).log.config.remote_storage_enable
    cluster.elect(3)
    cluster.settle()
    assert cluster.send(b"once", **FIRST_BATCH).base_offset == offset
