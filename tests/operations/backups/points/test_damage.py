"""Damage in one partition, in the source or in the store, leaves the others restorable, and is never hidden."""

import os
import re

import pytest
from confluent_kafka import Producer

import kstore
from kstore.operations.backups.points import audit, packer, running
from tests.embedded.logs import fill, first_segment, flip, open_log, wait_for
from tests.operations.backups.points.scene import HOUR_MS

BEHIND = r"incomplete: other-0 is behind \(.* is damaged"


def damage_new_record(store):
    log = store.log("other")
    position = log.size_in_bytes
    log.append(bytes(1000))
    log.append("later")
    flip(first_segment(log), position + 500)
    return position + 500


def back_up_in_part(scene, **options):
    with pytest.raises(kstore.BackupError, match=BEHIND):
        scene.back_up(**options)


def test_damage_in_bytes_that_the_store_has_stops_no_point(scene, caplog):
    with open_log(scene.source, segment_bytes=20_000) as log:
        for _ in range(3):
            log.append(bytes(3000))
            scene.back_up()
        for _ in range(5):
            log.append(bytes(3000))
        intact = list(log)
        flip(first_segment(log), 1000)
        scene.back_up()
    assert scene.records() == intact
    assert "The backup keeps its copy" in caplog.text


def test_damaged_partition_stays_behind_and_its_points_need_a_request(scene, store):
    fill(store.log("other"), 3)
    scene.back_up()
    intact, position = list(store.log("other")), damage_new_record(store)
    for _ in range(2):
        store.log("kept").append("order")
        back_up_in_part(scene)
    with pytest.raises(kstore.BackupError, match=BEHIND):
        scene.check()
    with pytest.raises(kstore.BackupError, match=f"{BEHIND}.*--incomplete.*--point 1 the last complete"):
        scene.restore()
    assert scene.records(topic="kept", topics=["kept"]) == list(store.log("kept"))
    assert scene.records(topic="other", incomplete=True) == intact
    assert [each.partition(" (")[0] for each in scene.restored.omissions] == ["the later records of other-0"]

    flip(first_segment(store.log("other")), position)
    scene.back_up()
    assert scene.check()
    assert scene.records(topic="other") == list(store.log("other"))


def test_last_complete_point_does_not_expire(scene, store):
    for _ in range(3):
        fill(store.log("other"), 3)
        scene.back_up()
    intact = list(store.log("other"))
    damage_new_record(store)
    for _ in range(12):
        store.log("kept").append("order")
        back_up_in_part(scene, after_ms=7 * HOUR_MS)
    assert scene.history.sequences()[:4] == [1, 2, 3, 11]
    assert scene.records(topic="other", point=3) == intact


def test_bytes_before_the_damage_are_sent_once(scene, store, monkeypatch):
    monkeypatch.setattr("kstore.operations.backups.points.segment_bytes.MAX_EXTENT_BYTES", 500)
    fill(store.log("other"), 100)
    damage_new_record(store)
    for _ in range(2):
        back_up_in_part(scene)
    assert len(scene.objects("data")) == 1


def test_partition_without_its_segment_stays_behind(scene):
    with kstore.LogStore.open(scene.source) as store:
        for name in ("kept", "other"):
            store.create(name)
            fill(store.log(name), 3)
        scene.back_up()
        intact, segment = list(store.log("other")), first_segment(store.log("other"))
        store.log("kept").append("order")
    os.unlink(segment)
    with pytest.raises(kstore.BackupError, match="other-0 has no segment"):
        scene.back_up()
    assert (scene.records(topic="other", incomplete=True), len(scene.records(topic="kept", incomplete=True))) == (
        intact,
        4,
    )


def test_audits_read_all_packs_in_turn_and_replace_damaged_ones(scene, log, monkeypatch):
    for _ in range(4):
        log.append(bytes(500))
        scene.back_up()
    monkeypatch.setattr(audit, "LEAST_BYTES", 1)
    for each in scene.objects("data"):
        flip(each, each.stat().st_size - 3)
    scene.back_up()
    with pytest.raises(kstore.BackupError, match="is damaged"):
        scene.restore()
    for _ in range(7):
        scene.back_up()
    assert scene.records() == list(log)


def test_damage_in_both_places_makes_the_point_incomplete(scene, store, monkeypatch):
    for value in (b"x" * 1000, bytes(5000)):
        store.log("other").append(value)
    scene.back_up()
    (pack,) = scene.objects("data")
    flip(pack, pack.read_bytes().index(b"xxxx"))
    flip(first_segment(store.log("other")), 500)
    for _ in range(2):
        with pytest.raises(kstore.BackupError, match="both in the source and in the store"):
            scene.back_up()
        monkeypatch.setattr(running, "packs_to_read", lambda *_: [])  # The next audits read other packs.


@pytest.mark.parametrize(("fault", "lost"), [("a value", [4]), ("an offset", [3, 4, 5]), ("the pack", [3, 4, 5])])
def test_restore_gives_up_damaged_offsets_and_names_them(scene, store, fault, lost):
    log = store.log("other")
    for first in range(0, 9, 3):
        for number in range(first, first + 3):
            log.append(f"value-{number}")
        scene.back_up()
    pack = scene.objects("data")[1]
    if fault == "the pack":
        pack.unlink()
    else:
        flip(pack, pack.read_bytes().index(b"value-4" if fault == "a value" else (3).to_bytes(8)) + 6)
    with pytest.raises(kstore.BackupError, match="--give-up restores all that is intact"):
        scene.restore()
    assert scene.records(topic="other", give_up=True) == [each for each in log if each.offset not in lost]
    assert f"other-0: offsets {lost[0]} to {lost[-1]}" in scene.restored.omissions
    assert scene.records(topic="kept", topics=["kept"]) == []


def test_damaged_metadata_is_not_given_up(scene, store):
    scene.back_up()
    scene.objects("data")[0].unlink()
    with pytest.raises(kstore.BackupError, match="cannot be given up"):
        scene.restore(give_up=True)


@pytest.mark.extended
def test_lost_abort_marker_does_not_commit_its_records(scene, monkeypatch):
    monkeypatch.setattr(packer, "SHARED_PACK_BYTES", 1)
    with kstore.Broker(scene.source, config={"transaction.state.log.num.partitions": "1"}) as broker:
        broker.create("t")
        (
            producer := Producer({"bootstrap.servers": broker.bootstrap_servers, "transactional.id": "id"})
        ).init_transactions(30)
        for value, end in (("aborted", producer.abort_transaction), ("committed", producer.commit_transaction)):
            producer.begin_transaction()
            producer.produce("t", value)
            assert producer.flush(30) == 0
            scene.back_up()
            end(30)
        wait_for(lambda: list(broker.log("t")))
        scene.back_up()
    segment = next(
        file for name, file in scene.history.read_state(3)[1].files.items() if re.fullmatch(r"t-0/0+\.log", name)
    )
    flip(scene.bucket / "data" / segment.extents[1].pack, 70)
    assert [each.value for each in scene.records(topic="t", give_up=True)] == [b"committed"]
    assert "t-0: offsets 1 to 1" in scene.restored.omissions
