"""The store or the settings are older than the logs, or a replica misses a switch (rules keep-note and tell-absent)."""

from pathlib import Path

from kstore.errors import CorruptRecordError, KafkaStorageError, OffsetNotAvailableError
from kstore.log.file_table import TIERED_FILE
from kstore.log.storage.tiered_note import TieredNote
from kstore.model import EARLIEST_TIMESTAMP
from kstore.remote.rows import GIVEN_UP, Row
from kstore.server.remote.archive import Alarm
from tests.sim.plan import Event
from tests.sim.scripted import KEY, OLD
from tests.sim.tiered.plan import NOT_YET, OFF, ON
from tests.sim.tiered.scripted import TieredCluster, story


def begin_released(cluster: TieredCluster, replicas: list[int]) -> None:
    cluster.begin(replicas)
    cluster.fill(30)
    cluster.settle()


def begin_ordinary_at_10(cluster: TieredCluster, replicas: list[int]) -> None:
    cluster.begin(replicas, NOT_YET)
    cluster.fill(30)
    assert cluster.delete_below(10) == 0


def assert_archived_from(cluster: TieredCluster, offset: int) -> None:
    cluster.settle()
    assert cluster.list_offset(EARLIEST_TIMESTAMP) == (0, offset)
    assert cluster.read(offset) == [b"old"] * (cluster.leader.log.log_end_offset - offset)


def assert_waits(cluster: TieredCluster, command: str = "kstore remote init") -> None:
    files = dict(cluster.bucket.files)
    cluster.until(lambda: cluster.leader.archive and Alarm.WAITING in cluster.leader.archive.alarms())
    assert command in cluster.leader.archive.alarms()[Alarm.WAITING]
    assert cluster.list_offset(EARLIEST_TIMESTAMP)[0] == OffsetNotAvailableError.code
    assert cluster.fetch(0).error_code == KafkaStorageError.code
    cluster.wait(6)
    cluster.fill(8)
    assert cluster.bucket.files == files


def restore_settings(cluster: TieredCluster, older: dict[str, str]) -> None:
    for broker in cluster.brokers:
        cluster.kill(broker.id)
    cluster.overwrite_settings(cluster.key.topic, {**cluster.settings_of(cluster.key.topic), **older})
    for broker in cluster.brokers:
        cluster.start(broker.id)
    cluster.until(lambda: cluster.leader and len(cluster.isr) == 2)
    cluster.elect(cluster.judge.assignments[cluster.key][0])


@story
def test_each_kind_of_replica_waits_for_a_hidden_folder(cluster: TieredCluster) -> None:
    cluster.begin([2, 3, 4], NOT_YET)
    cluster.kill(4)
    assert cluster.alter(ON) == 0
    cluster.fill(30)
    cluster.settle()
    with cluster.hidden_folder():
        cluster.start(4)
        cluster.move(KEY, [2, 3, 4, 1])
        Path(cluster.log_on(2).directory.path, TIERED_FILE).unlink()  # Release 0.6 wrote none.
        cluster.restart(2)
        for number in (3, 1, 4, 2):
            cluster.elect(number)
            assert_waits(cluster)
    assert_archived_from(cluster, 0)


@story
def test_folder_that_vanishes_under_its_leader_is_an_outage(cluster: TieredCluster) -> None:
    begin_released(cluster, [2, 3])
    with cluster.hidden_folder():
        assert cluster.fetch(0).error_code == KafkaStorageError.code
        cluster.until(lambda: Alarm.WAITING in cluster.leader.archive.alarms())
        assert cluster.list_offset(EARLIEST_TIMESTAMP) == (0, 0)
        cluster.fill(10)
    assert_archived_from(cluster, 0)


@story
def test_broker_with_an_unshared_directory_waits(cluster: TieredCluster) -> None:
    begin_released(cluster, [2, 3])
    with cluster.hidden_folder("b3"):
        cluster.elect(3)
        assert_waits(cluster)
        cluster.elect(2)
        assert_archived_from(cluster, 0)


@story
def test_switch_during_an_outage_outlasts_a_power_cut_and_an_election(cluster: TieredCluster) -> None:
    begin_ordinary_at_10(cluster, [2, 3])
    with cluster.trouble():
        assert cluster.alter(ON) == 0
        cluster.wait(2)
        cluster.faults.apply(Event(0, "power", "b3", 10))
        cluster.wait(15)
        cluster.elect(3)
        assert cluster.log_on(3).tiered_note == TieredNote(10, saw_switch=True)
    assert_archived_from(cluster, 10)


@story
def test_leader_that_has_missed_the_switch_during_an_outage_waits(cluster: TieredCluster) -> None:
    begin_ordinary_at_10(cluster, [2, 3])
    cluster.kill(3)
    with cluster.trouble():
        assert cluster.alter(ON) == 0
        cluster.start(3)
        cluster.elect(3)
    assert_waits(cluster)
    cluster.elect(2)
    assert_archived_from(cluster, 10)


@story
def test_settings_from_before_tiering_neither_hide_nor_delete_records(cluster: TieredCluster) -> None:
    begin_released(cluster, [2, 3])
    restore_settings(cluster, NOT_YET | {"retention.bytes": "1"})
    cluster.fill(20)
    cluster.wait(20)
    assert cluster.read() == [b"old"] * 50
    assert "-c remote.storage.enable=true" in cluster.leader.archive.alarms()[Alarm.STOPPED]
    assert cluster.alter(ON | {"retention.bytes": "-1"}) == 0
    assert_archived_from(cluster, 0)


@story
def test_fresh_leader_with_older_settings_recognizes_the_retry_of_a_released_batch(cluster: TieredCluster) -> None:
    first_batch = {"producer_id": 7, "producer_epoch": 0, "base_sequence": 0}
    cluster.begin([2, 3])
    cluster.send(b"old", **first_batch)
    cluster.fill(20)
    cluster.settle()
    cluster.move(KEY, [2, 4])
    cluster.overwrite_settings(KEY.topic, {**cluster.settings_of(KEY.topic), **NOT_YET})
    with cluster.trouble():
        cluster.elect(4)
        cluster.wait(1)
        assert cluster.send(b"old", **first_batch).error_code == KafkaStorageError.code
    cluster.until(lambda: cluster.leader.archive.is_stopped)
    assert cluster.send(b"old", **first_batch).base_offset == 0
    assert cluster.alter(ON) == 0


@story
def test_claim_corrects_a_note_that_calls_released_records_deleted(cluster: TieredCluster) -> None:
    begin_released(cluster, [2, 3])
    cluster.log_on(3).set_tiered_note(TieredNote(28, saw_switch=True))
    cluster.elect(3)
    cluster.settle()
    with cluster.hidden_folder():
        cluster.restart(3)
        cluster.elect(3)
        assert_waits(cluster)


@story
def test_restored_off_deletes_no_archive(cluster: TieredCluster) -> None:
    begin_released(cluster, [2, 3])
    restore_settings(cluster, OFF)
    assert_waits(cluster, "kstore remote close")
    restore_settings(cluster, ON)
    assert_archived_from(cluster, 0)


@story
def test_folder_from_a_time_without_tiering_begins_no_archive(cluster: TieredCluster) -> None:
    begin_released(cluster, [2, 3])
    assert cluster.alter(OFF) == 0
    cluster.settle()
    older = dict(cluster.bucket.files)
    assert cluster.alter(ON) == 0
    cluster.fill(30)
    cluster.settle()
    current, cluster.bucket.files = cluster.bucket.files, older
    Path(cluster.log_on(3).directory.path, TIERED_FILE).unlink()  # Release 0.6 wrote none.
    cluster.restart(3)
    cluster.elect(3)
    assert_waits(cluster)
    cluster.bucket.files = current
    assert_archived_from(cluster, 28)


@story
def test_replica_that_sleeps_through_off_and_on_brings_no_record_back(cluster: TieredCluster) -> None:
    begin_released(cluster, [2, 3])
    cluster.kill(3)
    assert cluster.alter(OFF) == 0
    cluster.settle()
    assert (cluster.delete_below(29), cluster.alter(ON)) == (0, 0)
    cluster.start(3)
    cluster.elect(3)
    assert_archived_from(cluster, 29)


@story
def test_follower_that_has_missed_the_end_of_tiering_forgets_its_note(cluster: TieredCluster) -> None:
    begin_released(cluster, [2, 3])
    cluster.kill(3)
    assert cluster.alter(OFF) == 0
    cluster.settle()
    cluster.start(3)
    cluster.until(lambda: 3 in cluster.isr and cluster.log_on(3).tiered_note is None)
    with cluster.trouble():
        cluster.elect(3)
        cluster.wait(1)
        assert cluster.list_offset(EARLIEST_TIMESTAMP) == (0, 28)


@story
def test_switches_while_the_only_replica_is_down_need_no_person(cluster: TieredCluster) -> None:
    begin_ordinary_at_10(cluster, [2])
    for switches, offset in (([ON], 10), ([OFF, ON], 28), ([OFF], 28)):
        cluster.kill(2)
        for settings in switches:
            cluster.wait(4)
            assert cluster.alter(settings) == 0
        cluster.wait(1)
        cluster.start(2)
        cluster.wait(5)
        assert_archived_from(cluster, offset)
    assert (cluster.log_on(2).tiered_note, cluster.archive_of(KEY).objects) == (None, [])


@story
def test_unshared_directory_before_the_first_release_ends_in_a_hole(cluster: TieredCluster) -> None:
    cluster.begin([2, 3], key=OLD)
    of_first = dict(cluster.bucket.files)
    del cluster.bucket.files[f"{cluster.archive_of(OLD).folder}/manifest"]
    cluster.elect(3)
    cluster.fill(30)
    assert_archived_from(cluster, 0)
    cluster.bucket.files = of_first
    cluster.elect(2)
    cluster.settle()
    assert (cluster.list_offset(EARLIEST_TIMESTAMP), cluster.fetch(0).error_code) == ((0, 0), CorruptRecordError.code)


@story
def test_broker_without_a_replica_closes_the_archive_of_a_topic_that_was_created_tiered(cluster: TieredCluster) -> None:
    begin_released(cluster, [2])
    cluster.kill(2)
    assert cluster.alter(OFF) == 0
    cluster.until(lambda: cluster.manifest.is_closed)


@story
def test_new_leader_deletes_nothing_for_the_start_of_a_follower(cluster: TieredCluster) -> None:
    cluster.begin([2, 3], NOT_YET, OLD)
    cluster.fill(30)
    with cluster.trouble():
        assert cluster.alter(ON) == 0
        cluster.elect(3)
        cluster.log_on(2).maybe_increment_log_start_offset(14)
        cluster.wait(10)
    assert_archived_from(cluster, 0)


@story
def test_leader_that_has_missed_off_and_on_begins_a_new_archive(cluster: TieredCluster) -> None:
    cluster.begin([2, 3], key=OLD)
    cluster.fill(30)
    cluster.settle()
    closed = cluster.manifest.closed()._replace(write_id="of another broker")
    cluster.bucket.files[f"{cluster.archive_of(OLD).folder}/manifest"] = closed.encode()
    cluster.fill(10)
    assert_archived_from(cluster, 28)


@story
def test_leader_that_had_deleted_more_gives_up_the_gap(cluster: TieredCluster) -> None:
    cluster.begin([2, 3], NOT_YET, OLD)
    cluster.fill(5)
    assert cluster.alter(ON) == 0
    assert_archived_from(cluster, 0)
    cluster.log_on(3).maybe_increment_log_start_offset(3)
    cluster.log_on(3).set_tiered_note(TieredNote(3, saw_switch=True))
    cluster.elect(3)
    cluster.settle()
    assert list(cluster.manifest.rows) == [Row(0, 3, GIVEN_UP)]
    assert (cluster.read(3), cluster.fetch(0).error_code, cluster.leader.archive.alarms()) == ([b"old"] * 2, 0, {})


def put_empty_manifest_back_under_late_note(cluster: TieredCluster) -> None:
    """To broker 3 this looks like an unfinished upload of records that it had deleted before the switch."""
    cluster.begin([2, 3], key=OLD)
    older = dict(cluster.bucket.files)
    for _ in range(2):
        cluster.fill(15)
        cluster.settle()
    cluster.log_on(3).set_tiered_note(TieredNote(28, saw_switch=True))
    cluster.bucket.files |= older


@story
def test_leader_takes_over_the_objects_of_records_that_its_note_calls_deleted(cluster: TieredCluster) -> None:
    put_empty_manifest_back_under_late_note(cluster)
    cluster.elect(3)
    cluster.fill(10)
    assert_archived_from(cluster, 0)
    assert cluster.leader.archive.alarms() == {}


@story
def test_unfinished_copy_deletes_no_release_that_a_late_note_calls_deleted(cluster: TieredCluster) -> None:
    put_empty_manifest_back_under_late_note(cluster)
    first, *others = cluster.archive_of(OLD).objects
    del cluster.bucket.files[f"{cluster.archive_of(OLD).folder}/{first}"]
    cluster.elect(3)
    cluster.settle()
    assert (cluster.fetch(0).error_code, cluster.archive_of(OLD).objects) == (CorruptRecordError.code, others)


@story
def test_leader_takes_over_no_damaged_object(cluster: TieredCluster) -> None:
    put_empty_manifest_back_under_late_note(cluster)
    objects = cluster.archive_of(OLD).objects
    cluster.bucket.files[f"{cluster.archive_of(OLD).folder}/{objects[-1]}"] = bytes(100)
    cluster.elect(3)
    cluster.settle()
    assert (cluster.fetch(0).error_code, cluster.archive_of(OLD).objects) == (CorruptRecordError.code, objects)
