"""A backup in a store sends only what is new, keeps its points for a time, and restores each of them."""

import os
import random
import re
import shutil
import stat
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta
from pathlib import Path

import pytest

import kstore
from kstore.client.stores.directory import DirectoryStore
from kstore.client.stores.store import NoResponseError, StoreError, StoreFullError
from kstore.embedded import truncating
from kstore.log.recoveries import note_loss
from kstore.log.storage.directory import DiskDirectory
from kstore.operations.backups.broker_offsets import SnapshotClient
from kstore.operations.backups.points import capture, layout, packer, running, tidying
from kstore.operations.backups.points.history import History
from tests.embedded.logs import fill, flip, give_up, open_log, wait_for
from tests.fix_broker import batch
from tests.operations.backups.points.scene import HOUR_MS


def test_each_point_can_be_restored(scene, log):
    points = {}
    for _ in range(3):
        fill(log, 40)
        points[scene.back_up()] = list(log)
    assert scene.records() == list(log)
    for at_ms, records in points.items():
        assert scene.records(at_ms + 999) == records
        assert scene.restored.timestamp_ms == at_ms
    with pytest.raises(kstore.BackupError, match="the oldest point"):
        scene.restore(min(points) - 1)


def test_point_of_many_partitions_is_two_writes_and_an_idle_source_gets_none(scene, store):
    store.create("wide", partitions=20)
    scene.back_up()
    for number in range(20):
        store.log("wide", number).append("x")
    before = {*scene.objects("data"), *scene.objects("points")}
    scene.back_up()
    assert scene.result.copied_bytes == sum(store.log("wide", number).size_in_bytes for number in range(20))
    scene.back_up()
    assert len({*scene.objects("data"), *scene.objects("points")} - before) == 2


def test_queues_cursors_settings_and_the_start_are_restored_for_their_owner_only(scene, store):
    store.configure("kept", max_message_bytes=7777)
    fill(log := store.log("kept"), 9)
    log.delete_before(2)
    log.cursor("reader").reset(5)
    with log.queue("jobs") as queue:
        queue.take().accept()
    scene.back_up()
    with kstore.LogStore.open(path := scene.restore()) as copy, copy.log("kept").queue("jobs") as queue:
        assert (copy.log("kept").start_offset, copy.log("kept").cursor("reader").offset) == (2, 5)
        assert (queue.take().record.offset, copy.topics) == (3, store.topics)
        with pytest.raises(kstore.MessageTooLargeError):
            copy.log("kept").append(bytes(8000))
    assert not any(each.stat().st_mode & stat.S_IRWXO for each in (path, scene.bucket, scene.bucket / "data"))


def test_compaction_retention_and_truncation_continue_the_backup(scene):
    options = {"segment_bytes": 1000, "cleanup_policy": "compact,delete"}
    with open_log(scene.source, **options) as log:
        for change in (log.compact, lambda: log.delete_before(70), lambda: log.truncate_to(log.end_offset - 30)):
            for number in range(50):
                log.append(os.urandom(20), key=str(number % 45))
            at_ms, before = scene.back_up(), list(log)
            change()
            scene.back_up()
            assert (scene.records(), scene.records(at_ms)) == (list(log), before)


def test_truncation_of_a_topic_continues_the_backup(scene, store):
    fill(store.log("kept"), 5)
    scene.back_up()
    store.log("kept").truncate_to(2)
    fill(store.log("kept"), 5, "later")
    scene.back_up()
    assert scene.records(topic="kept") == list(store.log("kept"))


def test_deleted_topic_can_be_restored_for_the_time_to_keep_and_is_gone_after_twice_that(scene, store):
    store.log("kept").append("stays")
    store.log("other").append("a secret")
    scene.back_up(keep_s=timedelta(hours=8))
    before_ms = scene.back_up(after_ms=100 * HOUR_MS)
    store.delete("other")
    for hour in range(1, 17):
        scene.back_up(after_ms=HOUR_MS)
        if hour == 8:
            assert [each.value for each in scene.records(before_ms, "other")] == [b"a secret"]
    assert not scene.contains(b"a secret")
    assert (scene.records(topic="other"), scene.records(topic="kept")) == (None, list(store.log("kept")))


@pytest.mark.extended
def test_long_history_stays_small_and_every_listed_point_is_whole(scene, log, monkeypatch):
    for module in (packer, tidying):
        monkeypatch.setattr(module, "LARGE_BYTES", 1500)
    monkeypatch.setattr(capture, "MAX_EXTENT_BYTES", 3000)
    monkeypatch.setattr(tidying, "MAX_SMALL_EXTENTS", 4)
    chance, points = random.Random(0), {}
    for _ in range(90):
        for _ in range(chance.choice([0, 1, 1, 1, 30])):
            log.append(chance.randbytes(20))
        if chance.random() < 0.1:
            log.delete_before(max(log.start_offset, log.end_offset - 50))
            log.tend()
        points[scene.back_up(after_ms=HOUR_MS)] = list(log)
    for at_ms in list(points)[-24::4]:
        assert scene.records(at_ms) == points[at_ms]
    history = History(scene.address, endpoint=None, region=None)
    assert len(history.sequences()) < 40
    assert scene.check(history.sequences()[0])
    assert sum(each.stat().st_size for each in scene.objects("data")) < 40_000


@pytest.mark.parametrize("kind", ["empty", "older", "older and grown", "restored"])
def test_other_source_does_not_displace_the_backup(scene, log, tmp_path, kind):
    fill(log, 3)
    kstore.backup(scene.source, other := tmp_path / "older")
    fill(log, 3)
    scene.back_up()
    other = {"empty": tmp_path / "empty", "restored": scene.restore()}.get(kind, other)
    with open_log(other) as copy:
        fill(copy, 9 if kind in ("older and grown", "restored") else 0, "other")
    with pytest.raises(kstore.BackupError, match="name a new prefix"):
        scene.back_up(other)
    kstore.backup(other, f"file://{tmp_path}/new-prefix")
    log.append("later")
    scene.back_up()
    assert scene.records() == list(log)


def test_copy_of_a_current_plain_backup_is_another_source(scene, log, tmp_path):
    fill(log, 3)
    scene.back_up()
    kstore.backup(scene.source, copy := tmp_path / "plain")
    with open_log(copy) as other:
        other.append("other")
    with pytest.raises(kstore.BackupError, match="name a new prefix"):
        scene.back_up(copy)


def test_older_files_in_the_same_directory_do_not_displace_the_backup(scene, log, tmp_path):
    fill(log, 3)
    shutil.copytree(scene.source, tmp_path / "older")
    fill(log, 3)
    scene.back_up()
    log.close()
    shutil.copytree(tmp_path / "older", scene.source, dirs_exist_ok=True)
    give_up(scene.source)
    open_log(scene.source).close()
    with pytest.raises(kstore.BackupError, match="name a new prefix"):
        scene.back_up()


def test_point_between_the_note_of_a_truncation_and_its_cut_is_continued(scene, log, monkeypatch):
    def note_and_back_up(*arguments, **options):
        note_loss(*arguments, **options)
        scene.back_up()

    fill(log, 5)
    monkeypatch.setattr(truncating, "note_loss", note_and_back_up)
    log.truncate_to(2)
    scene.back_up()
    assert scene.records() == list(log)


@pytest.mark.parametrize("error_ms", [-1000 * HOUR_MS, 10 * HOUR_MS])
def test_point_with_a_wrong_time_neither_removes_others_nor_keeps_them_for_ever(scene, log, error_ms):
    log.append("a secret")
    first_ms, first = scene.back_up(after_ms=2000 * HOUR_MS), list(log)
    log.truncate_to(0)
    right, scene.clock = scene.clock, kstore.ManualClock(first_ms + error_ms)
    scene.back_up()
    scene.clock = right
    log.append("later")
    scene.back_up()
    assert History(scene.address, endpoint=None, region=None).read_state(1)[0].time_ms == first_ms
    assert scene.contains(first[0].value)
    for _ in range(8):
        scene.back_up(after_ms=6 * HOUR_MS)
    assert not scene.contains(b"a secret")


def test_one_run_with_the_clock_far_ahead_removes_no_point(scene, log):
    for _ in range(3):
        log.append("x")
        scene.back_up(after_ms=7 * HOUR_MS)
    for after_ms in (1000 * HOUR_MS, HOUR_MS):
        scene.back_up(after_ms=after_ms)
    assert len(scene.objects("points")) == 3


def test_points_stay_in_order_after_the_clock_has_stepped_back(scene, log, tmp_path):
    log.append("first")
    first_ms = scene.back_up(after_ms=2 * HOUR_MS)
    scene.clock = kstore.ManualClock(first_ms - HOUR_MS)
    for _ in range(2):
        log.append("later")
        scene.back_up()
    assert len(scene.records(first_ms)) == 1
    assert kstore.restore(scene.address, tmp_path / "second", point=2).timestamp_ms == first_ms + 1
    with pytest.raises(kstore.BackupError, match="the points 1 to 3, but not 4"):
        kstore.restore(scene.address, tmp_path / "none", point=4)


def test_time_chooses_no_point_that_a_wrong_clock_has_dated_back(scene, log):
    fill(log, 3)
    scene.back_up(after_ms=2000 * HOUR_MS)
    fill(log, 3)
    wanted_ms, wanted = scene.back_up(), list(log)
    right, scene.clock = scene.clock, kstore.ManualClock(0)
    for _ in range(5):
        log.append("a slip")
        scene.back_up()
    assert scene.records(wanted_ms + 500) == wanted
    scene.clock = right
    log.append("later")
    assert (scene.records(scene.back_up()), scene.records(wanted_ms + 500)) == (list(log), wanted)


def test_point_sends_only_the_new_entries_of_a_queue(scene, log, monkeypatch):
    monkeypatch.setattr(tidying, "MAX_SMALL_EXTENTS", 4)
    with log.queue("jobs") as queue:
        for number in range(8):
            log.append("job")
            queue.take().accept()
            scene.back_up()
            assert not number or scene.result.copied_bytes < 2000
    (name,) = (each.relative_to(scene.source) for each in scene.source.rglob("jobs.queue"))
    assert (scene.restore() / name).read_bytes() == (scene.source / name).read_bytes()


def test_stop_adds_a_last_point(scene, log):
    stop = threading.Event()
    with ThreadPoolExecutor() as threads:
        run = threads.submit(kstore.backup, scene.source, scene.address, every_s=600, stop=stop)
        wait_for(lambda: list(scene.bucket.glob("points/0*")))
        log.append("last")
        stop.set()
    run.result()
    assert scene.records() == list(log)


def test_topics_that_are_created_during_a_point_wait_for_the_next_one(scene, monkeypatch):
    def take_and_create(client):
        offsets = take(client)
        broker.create(f"new-{len(broker.topics)}")
        return offsets

    take = SnapshotClient.take
    with kstore.Broker(scene.source) as broker:
        broker.create("t")
        broker.log("t").append("first")
        monkeypatch.setattr(SnapshotClient, "take", take_and_create)
        scene.back_up()
    with kstore.LogStore.open(scene.restore()) as copy:
        assert (list(copy.topics), [each.value for each in copy.log("t")]) == (["t"], [b"first"])


def test_restore_takes_single_topics(scene, store):
    for log in (store.log("kept"), store.log("other", 1)):
        fill(log, 3)
    scene.back_up()
    with kstore.LogStore.open(scene.restore(topics=["other"])) as copy:
        assert (list(copy.topics), list(copy.log("other", 1))) == (["other"], list(store.log("other", 1)))
    with pytest.raises(kstore.BackupError, match="no topic 'otter'; did you mean other"):
        scene.restore(topics=["otter"])


def test_restore_fills_a_new_volume_and_clears_an_interrupted_one(scene, log, tmp_path):
    fill(log, 3)
    scene.back_up()
    for name in ("lost+found", ".kstore_restoring/log-0"):
        (tmp_path / "volume" / name).mkdir(parents=True)
    inode = (volume := tmp_path / "volume").stat().st_ino
    kstore.restore(scene.address, volume)
    with open_log(volume) as copy:
        assert (list(copy), volume.stat().st_ino) == (list(log), inode)
    assert not (volume / ".kstore_restoring").exists()


def test_running_backup_begins_again_in_an_emptied_store(scene, log, monkeypatch):
    monkeypatch.setattr(running, "CHECK_S", 0)
    run = scene.new_run()
    log.append("first")
    run.make_point()
    for each in (*scene.objects("data"), *scene.objects("points")):
        each.unlink()
    log.append("second")
    run.make_point()
    assert scene.records() == list(log)


def test_full_store_gets_space_from_the_expired_points(scene, log, monkeypatch):
    def write(store, key, content):
        if key != layout.CURRENT and len(scene.objects("points")) > 2:
            raise StoreFullError("no space")
        original(store, key, content)

    for _ in range(3):
        log.append("x")
        scene.back_up(after_ms=7 * HOUR_MS)
    original = DirectoryStore.write
    monkeypatch.setattr(DirectoryStore, "write", write)
    log.append("last")
    scene.back_up(keep_s=3600)
    assert scene.records() == list(log)


def test_failed_attempts_leave_no_packs(scene, store, monkeypatch):
    def fail(*_arguments):
        raise OSError("the disk has failed")

    monkeypatch.setattr(packer, "SHARED_PACK_BYTES", 1500)
    scene.back_up()
    before = scene.objects("data")
    for log in (store.log("kept"), store.log("other", 0), store.log("other", 1)):
        log.append(bytes(1000))
        log.append("x")
    monkeypatch.setattr(capture, "entry_of", fail)
    with pytest.raises(OSError, match="has failed"):
        scene.back_up()
    assert scene.objects("data") == before


def test_second_backup_of_the_same_source_builds_on_the_points_of_the_first(scene, log):
    runs = [scene.new_run() for _ in range(2)]
    for run in 3 * runs:
        log.append("x")
        run.make_point()
        assert scene.records() == list(log)


@pytest.mark.extended
def test_broker_with_two_directories_is_restored_into_one(scene, start_broker, tmp_path):
    roots = [tmp_path / "first", tmp_path / "second"]
    client = start_broker(roots[0], overrides={"log.dirs": ",".join(map(str, roots))}).connect()
    client.create_topic("t", 4)
    for number in range(8):
        client.produce("t", batch(b"%d" % number), partition=number % 4)
        scene.back_up(roots)
    with pytest.raises(kstore.BackupError, match="name all directories"):
        scene.back_up(roots[1])
    assert all(list(root.glob("t-*")) for root in roots)
    with kstore.Broker(scene.restore()) as copy:
        assert sorted(int(each.value) for number in range(4) for each in copy.log("t", number)) == list(range(8))


def test_source_on_a_new_disk_sends_nothing_again(scene, log, tmp_path):
    fill(log, 100)
    log.close()
    scene.back_up()
    scene.back_up(shutil.copytree(scene.source, tmp_path / "moved"))
    assert scene.result.copied_bytes == 0
    assert scene.result.unchanged_bytes > 4000


@pytest.mark.parametrize("folder", ["data", "points"])
@pytest.mark.parametrize("fault", ["missing", "damaged"])
def test_restore_names_a_bad_object_and_offers_a_whole_point(scene, log, folder, fault):
    for _ in range(4):
        log.append("x")
        scene.back_up()
    bad = scene.objects(folder)[2]
    bad.unlink() if fault == "missing" else flip(bad, bad.stat().st_size - 3)
    with pytest.raises(kstore.BackupError, match=f"{bad.name} is {fault}") as failure:
        scene.restore()
    assert not list(scene.bucket.parent.glob("*restored*"))
    offered = datetime.fromisoformat(re.search(r"--at (\S+)", str(failure.value))[1])
    assert scene.records(offered) == list(log)[:2]
    if (folder, fault) != ("data", "damaged"):
        with pytest.raises(kstore.BackupError, match=bad.name):
            scene.check(4)
    scene.back_up()
    assert scene.records() == list(log)


def test_missing_newest_point_is_noticed(scene, log):
    for _ in range(2):
        log.append("x")
        scene.back_up()
    scene.objects("points")[-1].unlink()
    with pytest.raises(kstore.BackupError, match=r"is missing.*--at"):
        scene.restore()


def test_refusals_leave_everything_as_it_was(scene, log, tmp_path):
    with pytest.raises(kstore.BackupError, match="does not exist"):
        kstore.backup(scene.source, f"file://{tmp_path}/unmounted/bucket")
    with pytest.raises(kstore.BackupError, match="contain each other"):
        kstore.backup(scene.source, f"file://{scene.source}/bucket")
    with pytest.raises(ValueError, match="need a store"):
        kstore.backup(scene.source, tmp_path / "plain", every_s=5)
    (scene.bucket / "photos").mkdir(parents=True)
    with pytest.raises(kstore.BackupError, match="contains no backup"):
        scene.restore()
    with pytest.raises(kstore.BackupError, match="unused prefix"):
        scene.back_up()
    with pytest.raises(kstore.BackupError, match="is not empty"):
        kstore.restore(scene.address, scene.source)


@pytest.mark.parametrize("name", ["../x", "/etc/x", "a/../x", "a/b/c", "a/..", ""])
def test_point_cannot_name_a_file_outside_of_the_directory(name):
    state = layout.State("", 1, (), {}, {name: layout.File((), 0, "")}, {})
    with pytest.raises(kstore.BackupError, match="outside"):
        layout.apply_point(None, layout.encode_point(layout.Header(1, 1, 0, 0, 0), None, state))


def test_later_format_is_refused(scene, log, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(layout, "VERSION", 3)
        scene.back_up()
    for call in (scene.restore, scene.back_up):
        with pytest.raises(kstore.BackupError, match="upgrade kstore"):
            call()


def test_durable_source_is_not_synced(scene, monkeypatch):
    with kstore.Broker(scene.source) as broker:
        broker.create("t")
        broker.log("t").append("first")
        scene.back_up()
        synced = []
        monkeypatch.setattr(DiskDirectory, "sync_file", lambda directory, name: synced.append(directory.path))
        broker.log("t").append("second")
        scene.back_up()
        assert synced == []
    monkeypatch.undo()
    assert len(scene.records(topic="t")) == 2


@pytest.mark.extended
def test_backup_outlasts_an_outage_and_refused_deletions_and_says_so(scene, log, monkeypatch, caplog):
    def fail(error):
        def call(*_arguments):
            raise error

        return call

    def has_all():
        return bool(list(Path(scene.bucket).glob("points/0*"))) and scene.records() == list(log)

    monkeypatch.setattr(DirectoryStore, "delete", fail(StoreError("no permission")))
    stop = threading.Event()
    with ThreadPoolExecutor() as threads:
        try:
            with monkeypatch.context() as patch:
                patch.setattr(DirectoryStore, "swap", fail(NoResponseError("the store is down")))
                log.append("first")
                run = threads.submit(kstore.backup, scene.source, scene.address, every_s=0.01, stop=stop)
                wait_for(lambda: "the store is down" in caplog.text)
            wait_for(lambda: "is current again" in caplog.text and "are not removed" in caplog.text)
            log.append("second")
            wait_for(has_all)
        finally:
            stop.set()
    assert run.result().copied_bytes >= log.size_in_bytes
