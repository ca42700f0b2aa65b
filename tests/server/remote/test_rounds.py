"""Uploads, releases and retention on a standalone broker. The simulator has the cases that need a cluster."""

import shutil
from types import SimpleNamespace

import pytest

from kstore.cli.commands.log.repair import repair
from kstore.clock import ManualClock
from kstore.errors import CorruptRecordError, KafkaStorageError
from kstore.log.file_table import DELETED_TOPICS_FILE
from kstore.protocol.messages.delete_topics import DeleteTopicsRequest
from kstore.server.transactions.marker_repair import StoredMarkers
from tests.fix_broker import batch, records_in
from tests.fix_tiered import value_of
from tests.judge.java import wait_until

BATCH_BYTES = len(batch(value_of(0)))


def segments_of(tiered):
    return sorted(int(path.stem) for path in (tiered.directory / "t-0").glob("*.log"))


def flip(path, position):
    content = bytearray(path.read_bytes())
    content[position] ^= 1
    path.write_bytes(content)


def test_disk_shrinks_without_waiting_for_any_interval(tiered):
    tiered.create(local_retention_bytes=str(6 * BATCH_BYTES)).fill(23)
    wait_until(lambda: segments_of(tiered) == [15, 20], timeout=20, what="the release")


def test_idle_partition_sends_no_requests(tiered):
    tiered.create(retention_bytes="1000000", local_retention_bytes="2000").fill(23).settle().store.calls.clear()
    assert set(tiered.settle().store.calls) == {"list_files"}  # That is the broker's look for deleted topics.


def test_idle_segment_is_archived_after_an_hour_whatever_the_brokers_limits_are(tiered):
    tiered.clock = ManualClock()
    tiered.overrides |= {"log.roll.hours": "1000", "log.segment.bytes": str(1 << 30)}
    tiered.create().fill(2).settle()
    assert tiered.alter(segment_bytes=None) is None
    assert tiered.look(lambda each: each.log.config.segment_bytes) == 64 << 20
    tiered.clock.advance(hours=1, seconds=5)
    assert (tiered.settle().local_start, tiered.read()) == (2, [0, 1])


def test_timestamp_from_the_future_does_not_keep_a_segment_on_the_disk(tiered):
    tiered.create(local_retention_bytes="-1", local_retention_ms="1").client.produce("t", batch(b"x", timestamp=2**50))
    wait_until(lambda: tiered.fill(1).settle().local_start > 0, timeout=30, what="the release")


@pytest.mark.parametrize("local_bytes", [0, 10 * BATCH_BYTES])
def test_retention_counts_each_record_once(tiered, local_bytes):
    tiered.create(retention_bytes=str(16 * BATCH_BYTES), local_retention_bytes=str(local_bytes)).fill(20).settle()
    assert tiered.list_offset(-2) == (0, 0)
    assert tiered.fill(8).settle().list_offset(-2) == (0, 10)
    assert (len(tiered.objects), tiered.read(10)) == (3, list(range(10, 28)))


def test_retention_by_time_empties_both_tiers(tiered):
    tiered.clock = ManualClock(1000)
    tiered.create(retention_ms="100").fill(23).settle().clock.advance(110)
    assert tiered.settle().list_offset(-2) == (0, 10)
    tiered.clock.advance(100)
    assert (tiered.settle().list_offset(-2), tiered.objects, segments_of(tiered)) == ((0, 23), [], [23])


def test_failed_uploads_do_not_count_for_retention_and_expire_later(tiered):
    store = tiered.create(retention_bytes=str(20 * BATCH_BYTES)).settle().store
    store.loses_answer = lambda method, key: method == "write"
    tiered.fill(23)
    while store.calls["write"] < 100:
        tiered.settle()
    assert (tiered.list_offset(-2), tiered.local_start, len(tiered.objects)) == ((0, 0), 0, 1)
    tiered.broker.stop()
    store.heal()
    (leftover,) = tiered.objects
    assert leftover in tiered.start().settle().objects
    assert leftover not in tiered.fill(2).settle().objects
    assert tiered.read(5) == list(range(5, 25))


def test_swap_whose_answer_is_lost_adds_its_rows_once(tiered):
    tiered.create().settle().store.loses_answer = lambda method, key: method == "swap"
    tiered.fill(23).settle().store.heal()
    assert [row.end_offset for row in tiered.settle().manifest.rows] == [5, 10, 15, 20]
    assert (tiered.manifest.claim, tiered.read()) == (1, list(range(23)))


@pytest.mark.parametrize("is_missing", [True, False])
def test_object_that_cannot_be_read_back_is_uploaded_again(tiered, is_missing):
    path = tiered.create(local_retention_bytes="-1").fill(23).settle().objects[1]
    path.unlink() if is_missing else flip(path, 100)
    tiered.alter(local_retention_bytes="0")
    wait_until(lambda: tiered.settle().local_start == 20, timeout=30, what="the release")
    assert (tiered.read(), list(tiered.alarms)) == (list(range(23)), ["CUT"])


def test_damaged_local_batch_stops_the_uploads_before_it(tiered):
    tiered.create().settle().store.go_down()
    tiered.fill(23)
    flip(tiered.directory / "t-0" / f"{5:020d}.log", 2 * BATCH_BYTES + 100)
    tiered.store.heal()
    assert (tiered.settle().manifest.end_offset, tiered.local_start) == (7, 5)
    assert "kstore log repair" in tiered.alarms["DAMAGE"]


def test_local_damage_in_the_last_archived_batch_keeps_the_tail(tiered):
    tiered.create(local_retention_bytes="-1").fill(23).settle().broker.stop()
    flip(tiered.directory / "t-0" / f"{15:020d}.log", 4 * BATCH_BYTES + 18)
    assert tiered.start().settle().fill(5).settle().manifest.end_offset == 25
    assert (tiered.read(20), tiered.alarms) == (list(range(20, 28)), {})


def test_new_topic_takes_records_while_the_store_is_down(tiered):
    tiered.store.go_down()
    assert tiered.create().fill(23).settle().read() == list(range(23))
    assert tiered.list_offset(-2) == tiered.list_offset(0) == (0, 0)
    tiered.store.heal()
    assert tiered.settle().local_start == 20


def give_up_log(tiered):
    shutil.rmtree(tiered.directory / "t-0")
    tiered.start().broker.stop()
    assert repair(str(tiered.directory), None, may_give_up=True, executes=True) == 0


@pytest.mark.parametrize("loses_log", [False, True])
def test_retry_of_a_released_batch_is_not_appended_again(tiered, loses_log):
    tiered.clock = ManualClock()
    first = batch(b"x", producer_id=7, producer_epoch=0, base_sequence=0)
    tiered.create().settle().client.produce("t", first)
    tiered.settle().clock.advance(hours=2)
    assert tiered.settle().local_start == 1
    tiered.broker.stop()
    if loses_log:
        give_up_log(tiered)
    for _ in range(2):
        result = tiered.start().settle().client.produce("t", first)
        assert (result.error_code, result.base_offset, tiered.list_offset(-1)) == (0, 0, (0, 1))


def test_broker_that_has_lost_its_log_waits_for_the_archive_and_continues_it(tiered):
    tiered.create().fill(23).settle().broker.stop()
    give_up_log(tiered)
    tiered.store.go_down()
    tiered.start().settle()
    assert tiered.client.produce("t", batch(b"x")).error_code == tiered.fetch(7).error_code == KafkaStorageError.code
    tiered.store.heal()
    assert tiered.settle().fill(7).settle().read() == list(range(27))


def test_standalone_broker_raises_its_epoch_above_that_of_the_manifest(tiered):
    tiered.create().fill(6).settle().broker.stop()
    manifest, version = tiered.files.read_manifest()
    tiered.files.swap(manifest._replace(leader_epoch=9), version)
    assert tiered.start().read() == list(range(6))
    assert tiered.manifest.leader_epoch == tiered.look(lambda each: each.leader_epoch) == 10


def test_older_manifest_leaves_a_hole_that_no_reader_skips(tiered):
    older = tiered.create().fill(6).settle().manifest
    tiered.fill(10).settle().files.swap(older, tiered.files.read_version())
    wait_until(lambda: tiered.fill(1).settle().local_start > 15, timeout=30, what="more uploads")
    assert "5 to 14" in tiered.alarms["HOLE"]
    assert (tiered.fetch(5).error_code, tiered.list_offset(1007)) == (CorruptRecordError.code, (0, 5))
    assert len(tiered.objects) >= 4


def test_search_by_time_stops_at_a_hole_that_reaches_the_end_of_the_log(tiered):
    tiered.clock = ManualClock()
    older = tiered.create().fill(6).settle().manifest
    tiered.clock.advance(hours=2)
    assert tiered.settle().local_start == 6
    tiered.broker.stop()
    tiered.files.swap(older, tiered.files.read_version())
    assert tiered.start().settle().list_offset(1005) == (0, 5)


def test_old_snapshot_at_the_local_start_stands_for_the_released_markers(tiered):
    tiered.create().fill(23).settle()
    written_ms = int((tiered.directory / "t-0" / f"{20:020d}.snapshot").stat().st_mtime * 1000)
    records = SimpleNamespace(key=tiered.look(lambda each: each.topic_partition), first_offset=22)
    markers = StoredMarkers(tiered.broker.app.context, records)
    assert tiered.broker.run(lambda _: markers.are_complete(written_ms + 2000))
    assert not tiered.broker.run(lambda _: markers.are_complete(written_ms + 500))


def test_new_topic_never_reads_its_namesake_whose_archive_stays_for_a_day(tiered, tmp_path):
    tiered.clock = ManualClock()
    assert tiered.create().fill(23).settle().read() == list(range(23))
    old, store = tiered.objects[0].parents[1], tiered.store
    store.holds = lambda method, key: method == "write"
    tiered.fill(5)
    wait_until(lambda: store.calls["held"], timeout=30, what="an upload")
    tiered.client.ask(DeleteTopicsRequest(topic_names=["t"], timeout_ms=30_000), 5)
    tiered.create()
    store.resume.set()
    for _ in range(20):
        tiered.client.produce("t", batch(b"new" * 30))
    assert tiered.settle().local_start > 0
    assert {each.value for each in records_in(tiered.fetch(0).records)} == {b"new" * 30}
    marks = old.parent / "deleted"
    wait_until(lambda: list(marks.glob("?" * 22)), timeout=30, what="the mark")
    tiered.clock.advance(hours=23)
    tiered.settle()
    assert old.exists()
    tiered.clock.advance(hours=1)
    assert (tiered.settle().manifest.start_offset, old.exists(), list(marks.iterdir())) == (0, False, [])


def test_deletion_during_an_outage_outlasts_a_restart(tiered):
    tiered.overrides["rsm.config.delete.delay.ms"] = "0"
    folder = tiered.create().fill(23).settle().objects[0].parents[1]
    tiered.store.go_down()
    tiered.client.ask(DeleteTopicsRequest(topic_names=["t"], timeout_ms=30_000), 5)
    tiered.start().broker.stop()
    tiered.store.heal()
    tiered.start()
    wait_until(lambda: not (tiered.directory / DELETED_TOPICS_FILE).exists(), timeout=30, what="the mark")
    tiered.settle()
    assert not folder.exists()


def test_archive_that_cannot_be_deleted_does_not_keep_the_others(tiered):
    tiered.clock, folders = ManualClock(), []
    for _ in range(2):
        folders.append(tiered.create().fill(6).settle().objects[0].parents[1])
        tiered.client.ask(DeleteTopicsRequest(topic_names=["t"], timeout_ms=30_000), 5)
    first, second = sorted(folders)
    wait_until(lambda: len(list(first.parent.glob("deleted/" + "?" * 22))) == 2, timeout=30, what="the marks")
    tiered.store.fails = lambda method, key: first.name in key
    tiered.clock.advance(hours=25)
    tiered.settle()
    assert (first.exists(), second.exists()) == (True, False)


def test_objects_in_an_unmounted_store_do_not_count_as_deleted(tiered, tmp_path):
    tiered.create().fill(6).settle()
    (tmp_path / "store").rename(tmp_path / "away")
    (tmp_path / "store").mkdir()
    with pytest.raises(KafkaStorageError, match=r"store\.json does not exist"):
        tiered.files.delete_objects(lambda name: True)


def test_damaged_list_of_deleted_topics_is_only_a_warning(tiered, caplog):
    (tiered.start().directory / DELETED_TOPICS_FILE).write_text("0\n1\nnonsense\n")
    tiered.start()
    assert f"{DELETED_TOPICS_FILE} has an invalid line: 'nonsense'" in caplog.text


def test_uploads_keep_to_the_configured_rate(tiered):
    tiered.overrides["remote.log.manager.copy.max.bytes.per.second"] = str(50 * BATCH_BYTES)
    began_s = tiered.create().broker.call(lambda app: app.context.loop.time())
    assert tiered.fill(23).settle().broker.call(lambda app: app.context.loop.time()) - began_s > 0.39
