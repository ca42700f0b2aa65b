"""Single situations of a repair: its causes, the view of clients, and the lack of a sound copy."""

import errno
import os
import random
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition

from kstore.errors import CorruptRecordError, KafkaStorageError
from kstore.server.healing.case import Case
from kstore.server.metrics.damage_metrics import damage_metrics
from tests.cli.run import commit
from tests.damage.harm import FIELDS, batches_in, flip, overwrite
from tests.damage.ward import KEY, TOPIC, Ward
from tests.log.build import batch, content

GROUPS = "__consumer_offsets"


@pytest.fixture
def ward(tmp_path):
    with Ward(tmp_path) as made:
        made.write(random.Random(1))
        yield made


def flip_batch(segment, number, field="records", mask=1):
    found = batches_in(segment)[number]
    flip(segment, found.position + FIELDS[field][-1], mask)
    return found


def metrics(node):
    return {sample.name: sample.value for each in damage_metrics(node.context) for sample in each.samples}


def read(ward, node, offset):
    return node.host.do(lambda: content(ward.log(node).read(offset, 1 << 20)))


def test_consumer_waits_at_known_damage_while_producers_go_on(ward):
    leader, expected = ward.leader, [each.offset for each in ward.brokers.read(TOPIC)]
    others = [node for node in ward.all if node is not leader]
    for node in others:
        ward.nodes.stop(node)
    lost = flip_batch(ward.segments(leader)[0], 5)
    ward.scrub(leader)
    assert len(read(ward, leader, 0)) == lost.position
    assert read(ward, leader, lost.next_offset)
    with pytest.raises(KafkaStorageError, match=f"offsets {lost.base_offset} to {lost.last_offset} wait"):
        read(ward, leader, lost.base_offset)
    assert (metrics(leader)["kstore_damaged_ranges"], metrics(leader)["kstore_damaged_ranges_without_copy"]) == (1, 0)
    options = {"group.id": "g", "check.crcs": True, "fetch.error.backoff.ms": 20}
    with closing(Consumer({"bootstrap.servers": ward.brokers.brokers[leader.id], **options})) as consumer:
        consumer.assign([TopicPartition(TOPIC, 0, 0)])
        ward.wait(lambda: leader.context.traffic[TOPIC].failed_fetches, "the consumer to reach the damage")
        ward.nodes.start(*others)
        ward.append([batch()])
        messages = consumer.consume(len(expected), 30)
    assert [each.error() or each.offset() for each in messages] == expected
    assert (metrics(leader)["kstore_damage_found_total"], metrics(leader)["kstore_damage_repaired_total"]) == (1, 1)
    assert ward.leader is leader


def test_overlapping_holes_are_filled_from_several_replicas(ward):
    expected = ward.content(ward.leader)
    for node, numbers in zip(ward.all, [(2, 3, 4), (2, 3), (4, 5)], strict=True):
        for number in numbers:
            flip_batch(ward.segments(node)[0], number)
    ward.scrub()
    ward.wait_until_whole(expected)


def test_without_a_sound_copy_no_byte_changes(ward, caplog):
    lost, _, _ = (flip_batch(ward.segments(node)[0], 5) for node in ward.all)
    before = [ward.segments(node)[0].read_bytes() for node in ward.all]
    ward.scrub(ward.leader)  # The others learn of their damage from its questions.
    ward.wait(lambda: all(metrics(node)["kstore_damaged_ranges_without_copy"] for node in ward.all), "final holes")
    with pytest.raises(CorruptRecordError):
        read(ward, ward.leader, lost.base_offset)
    assert f"offsets {lost.base_offset} to {lost.last_offset} have no sound copy" in caplog.text
    assert [ward.segments(node)[0].read_bytes() for node in ward.all] == before


@pytest.mark.parametrize(
    ("field", "number", "mask"),
    [
        ("base offset", -1, 0x80),
        ("leader epoch", 4, 0x40),
        ("leader epoch", 4, 1),
        ("leader epoch", -1, 1),
        *(pytest.param(field, number, 2, marks=pytest.mark.slow) for field in FIELDS for number in (0, 4, -1)),
    ],
)
def test_empty_replica_copies_no_damage_of_the_leader(ward, field, number, mask):
    leader, expected = ward.leader, ward.content(ward.leader)
    empty = next(node for node in ward.all if node is not leader)
    ward.nodes.stop(empty)
    for path in Path(empty.path, str(KEY)).glob("0*"):
        path.unlink()
    flip_batch(ward.segments(leader)[0], number, field, mask)
    ward.nodes.start(empty)
    ward.wait_until_whole(expected)


@pytest.mark.parametrize(
    ("field", "number", "mask"),
    [
        ("base offset", -1, 0x80),
        *(
            pytest.param(field, number, 2, marks=pytest.mark.slow)
            for field in list(FIELDS)[1:9]
            for number in (0, 4, -1)
        ),
    ],
)
def test_move_to_another_directory_copies_no_damage(ward, field, number, mask):
    node, expected = ward.leader, ward.content(ward.leader)
    other = ward.add_directory(node)
    flip_batch(ward.segments(node)[0], number, field, mask)
    ward.move(node, other)
    ward.wait_until_whole(expected)


def test_stop_does_not_wait_for_a_repair(ward):
    leader, expected = ward.leader, ward.content(ward.leader)
    for node in [each for each in ward.all if each is not leader]:
        ward.nodes.stop(node)
    flip_batch(ward.segments(leader)[1], 5)
    ward.scrub(leader)
    leader.stop()
    ward.nodes.start(*ward.all)
    ward.scrub(leader)
    ward.wait_until_whole(expected)


def test_unreadable_sector_is_a_hole(ward, monkeypatch):
    leader, expected, preadv = ward.leader, ward.content(ward.leader), os.preadv
    segment = ward.segments(leader)[1]
    overwrite(segment, 0, b"unreadable")

    def fail_until_written(descriptor, buffers, position):
        size = preadv(descriptor, buffers, position)
        if bytes(buffers[0][:10]) == b"unreadable":
            raise OSError(errno.EIO, "bad sector")
        return size

    monkeypatch.setattr(os, "preadv", fail_until_written)
    ward.scrub(leader)
    ward.wait_until_whole(expected)


def test_hole_across_the_log_start_needs_only_its_retained_part(ward):
    leader = ward.leader
    _, kept = (flip_batch(ward.segments(leader)[0], number) for number in (3, 4))
    for node in ward.all:
        node.host.do(lambda node=node: ward.log(node).maybe_increment_log_start_offset(kept.base_offset))
    ward.scrub(leader)
    ward.wait_until_whole(ward.content(next(node for node in ward.all if node is not leader)))


def test_lost_segment_is_read_only_with_its_aborts(ward, monkeypatch):
    node, expected, seen = ward.leader, ward.content(ward.leader), []
    ward.nodes.stop(node)
    segment = ward.segments(node)[1]
    for path in segment.parent.glob(f"{segment.stem}.*"):
        path.unlink()
    monkeypatch.setattr(
        Case, "_on_repaired", lambda *_: seen.append(ward.log(node).collect_aborted_transactions(0, 999))
    )
    ward.nodes.start(node)
    ward.scrub(node)
    ward.wait_until_whole(expected)
    assert seen == [expected[1]]


def test_topic_id_is_written_again(ward):
    path = Path(ward.leader.path, str(KEY), "partition.metadata")
    before = path.read_bytes()
    flip(path, 25)
    ward.scrub(ward.leader)
    ward.wait(lambda: path.read_bytes() == before, "the new file")


def test_leader_of_a_compacted_log_without_exact_bytes_resigns_and_copies(tmp_path, caplog):
    with Ward(tmp_path) as ward:
        ward.write(random.Random(2), is_compacted=True)
        leader, expected = ward.leader, ward.content(ward.leader)
        ward.compact(leader)
        overwrite(ward.segments(leader)[0], 0, bytes(1024))
        with ward.kill_images(leader) as images:
            ward.scrub(leader)
            ward.wait_until_whole(expected)
        assert "copying the compacted log" in caplog.text
        assert ward.leader is not leader
        assert ward.log(leader).first_dirty_offset == -1
        for image in images[:: len(images) // 3]:
            ward.start_from(leader, image)
            ward.scrub(leader)
            ward.wait_until_whole(expected)


@pytest.mark.parametrize(("size", "offset_of_old"), [(3, 3), (1, 2)], ids=["repaired", "skipped"])
@pytest.mark.parametrize("field", ["last offset", "base offset", pytest.param("length", marks=pytest.mark.slow)])
def test_coordinator_loses_at_most_the_damaged_commit(tmp_path, size, offset_of_old, field):
    with Ward(tmp_path, size, **{"log.index.interval.bytes": "1"}) as ward:
        ward.brokers.create_topic(TOPIC)
        for group, offset in [("old", 2), ("old", 3), ("billing", 49), ("billing", 50)]:
            commit(ward.brokers.bootstrap_servers, group, TOPIC, {0: offset})
        node = ward.nodes.get(ward.brokers.coordinator("old"))
        ward.nodes.stop(node)
        flip_batch(ward.segments(node, GROUPS)[0], 1, field, 0x40)
        ward.nodes.start(node)
        if size > 1:
            ward.brokers.faults.move_coordinator("old", to=node.id)
        assert ward.brokers.committed_offsets("billing") == {KEY: 50}
        assert ward.brokers.committed_offsets("old") == {KEY: offset_of_old}
