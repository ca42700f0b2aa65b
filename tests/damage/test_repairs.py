"""Single situations of a repair: its causes, the view of clients, and the lack of a sound copy."""

import errno
import os
import random
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition

from kstore.cli.main import main
from kstore.errors import CorruptRecordError, KafkaStorageError
from kstore.server.metrics.damage_metrics import damage_metrics
from tests.cli.run import commit
from tests.damage.cluster import KEY, TOPIC, Cluster
from tests.damage.harm import FIELDS, batches_in, flip, overwrite
from tests.log.build import batch, content, marker

GROUPS = "__consumer_offsets"


@pytest.fixture
def cluster(tmp_path):
    with Cluster(tmp_path) as made:
        made.write(random.Random(1))
        yield made


def flip_batch(segment, number, field="records", mask=1):
    found = batches_in(segment)[number]
    flip(segment, found.position + FIELDS[field][-1], mask)
    return found


def metrics(node):
    return {sample.name: sample.value for each in damage_metrics(node.context) for sample in each.samples}


def read(cluster, node, offset):
    return node.host.call_locked(lambda: content(cluster.log(node).read(offset, 1 << 20)))


def test_consumer_waits_at_known_damage_while_producers_go_on(cluster):
    leader, expected = cluster.leader, [each.offset for each in cluster.brokers.read(TOPIC)]
    others = [node for node in cluster.all if node is not leader]
    for node in others:
        cluster.nodes.stop(node)
    lost = flip_batch(cluster.segments(leader)[0], 5)
    cluster.scrub(leader)
    assert len(read(cluster, leader, 0)) == lost.position
    assert read(cluster, leader, lost.next_offset)
    with pytest.raises(KafkaStorageError, match=f"offsets {lost.base_offset} to {lost.last_offset} are waiting"):
        read(cluster, leader, lost.base_offset)
    assert (metrics(leader)["kstore_damaged_ranges"], metrics(leader)["kstore_damaged_ranges_without_copy"]) == (1, 0)
    options = {"group.id": "g", "check.crcs": True, "fetch.error.backoff.ms": 20}
    with closing(Consumer({"bootstrap.servers": cluster.brokers.brokers[leader.id], **options})) as consumer:
        consumer.assign([TopicPartition(TOPIC, 0, 0)])
        cluster.wait(lambda: leader.context.traffic[TOPIC].failed_fetches, "the consumer to reach the damage")
        cluster.nodes.start(*others)
        cluster.append([batch()])
        messages = consumer.consume(len(expected), 30)
    assert [each.error() or each.offset() for each in messages] == expected
    assert (metrics(leader)["kstore_damage_found_total"], metrics(leader)["kstore_damage_repaired_total"]) == (1, 1)
    assert cluster.leader is leader


def test_overlapping_holes_are_filled_from_several_replicas(cluster):
    expected = cluster.content(cluster.leader)
    for node, numbers in zip(cluster.all, [(2, 3, 4), (2, 3), (4, 5)], strict=True):
        for number in numbers:
            flip_batch(cluster.segments(node)[0], number)
    cluster.scrub()
    cluster.wait_until_whole(expected)


def test_without_a_sound_copy_no_byte_changes(cluster, caplog):
    lost, _, _ = (flip_batch(cluster.segments(node)[0], 5) for node in cluster.all)
    before = [cluster.segments(node)[0].read_bytes() for node in cluster.all]
    cluster.scrub(cluster.leader)  # The others learn of their damage from its questions.
    cluster.wait(
        lambda: all(metrics(node)["kstore_damaged_ranges_without_copy"] for node in cluster.all), "final damaged_ranges"
    )
    with pytest.raises(CorruptRecordError):
        read(cluster, cluster.leader, lost.base_offset)
    assert f"offsets {lost.base_offset} to {lost.last_offset} have no sound copy" in caplog.text
    assert [cluster.segments(node)[0].read_bytes() for node in cluster.all] == before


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
def test_empty_replica_copies_no_damage_of_the_leader(cluster, field, number, mask):
    leader, expected = cluster.leader, cluster.content(cluster.leader)
    empty = next(node for node in cluster.all if node is not leader)
    cluster.nodes.stop(empty)
    for path in Path(empty.path, str(KEY)).glob("0*"):
        path.unlink()
    flip_batch(cluster.segments(leader)[0], number, field, mask)
    cluster.nodes.start(empty)
    cluster.wait_until_whole(expected)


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
def test_move_to_another_directory_copies_no_damage(cluster, field, number, mask):
    node, expected = cluster.leader, cluster.content(cluster.leader)
    other = cluster.add_directory(node)
    flip_batch(cluster.segments(node)[0], number, field, mask)
    cluster.move(node, other)
    cluster.wait_until_whole(expected)


def test_stop_does_not_wait_for_a_repair(cluster):
    leader, expected = cluster.leader, cluster.content(cluster.leader)
    for node in [each for each in cluster.all if each is not leader]:
        cluster.nodes.stop(node)
    flip_batch(cluster.segments(leader)[1], 5)
    cluster.scrub(leader)
    leader.stop()
    cluster.nodes.start(*cluster.all)
    cluster.scrub(leader)
    cluster.wait_until_whole(expected)


def test_unreadable_sector_is_a_hole(cluster, monkeypatch):
    leader, expected, preadv = cluster.leader, cluster.content(cluster.leader), os.preadv
    segment = cluster.segments(leader)[1]
    overwrite(segment, 0, b"unreadable")

    def fail_until_written(descriptor, buffers, position):
        size = preadv(descriptor, buffers, position)
        if bytes(buffers[0][:10]) == b"unreadable":
            raise OSError(errno.EIO, "bad sector")
        return size

    monkeypatch.setattr(os, "preadv", fail_until_written)
    cluster.scrub(leader)
    cluster.wait_until_whole(expected)


def test_hole_across_the_log_start_needs_only_its_retained_part(cluster):
    leader = cluster.leader
    _, kept = (flip_batch(cluster.segments(leader)[0], number) for number in (3, 4))
    for node in cluster.all:
        node.host.call_locked(lambda node=node: cluster.log(node).maybe_increment_log_start_offset(kept.base_offset))
    cluster.scrub(leader)
    cluster.wait_until_whole(cluster.content(next(node for node in cluster.all if node is not leader)))


def test_lost_segment_is_read_only_with_its_aborts(cluster, monkeypatch):
    node, expected, seen = cluster.leader, cluster.content(cluster.leader), []
    cluster.nodes.stop(node)
    segment = cluster.segments(node)[1]
    for path in segment.parent.glob(f"{segment.stem}.*"):
        path.unlink()
    monkeypatch.setattr(
        "kstore.server.healing.log_repair.report_repair",
        lambda *_: seen.append(cluster.log(node).collect_aborted_transactions(0, 999)),
    )
    cluster.nodes.start(node)
    cluster.scrub(node)
    cluster.wait_until_whole(expected)
    assert seen == [expected[1]]


def test_topic_id_is_written_again(cluster):
    path = Path(cluster.leader.path, str(KEY), "partition.metadata")
    before = path.read_bytes()
    flip(path, 25)
    cluster.scrub(cluster.leader)
    cluster.wait(lambda: path.read_bytes() == before, "the new file")


def test_leader_of_a_compacted_log_without_exact_bytes_resigns_and_copies(tmp_path, caplog):
    with Cluster(tmp_path) as cluster:
        cluster.write(random.Random(2), is_compacted=True)
        leader, expected = cluster.leader, cluster.content(cluster.leader)
        cluster.compact(leader)
        overwrite(cluster.segments(leader)[0], 0, bytes(1024))
        with cluster.kill_images(leader) as images:
            cluster.scrub(leader)
            cluster.wait_until_whole(expected)
        assert "copying the compacted log" in caplog.text
        assert cluster.leader is not leader
        assert cluster.log(leader).first_dirty_offset == -1
        for image in images[:: len(images) // 3]:
            cluster.start_from(leader, image)
            cluster.scrub(leader)
            cluster.wait_until_whole(expected)


@pytest.mark.parametrize("size", [1, 3])
def test_scrub_rebuilds_removed_transaction_indexes(tmp_path, size):
    with Cluster(tmp_path, size) as cluster:
        cluster.write(random.Random(5))
        cluster.append([batch(producer_id=9, producer_epoch=0, base_sequence=0, transactional=True)])
        cluster.append([marker(9, commit=False)])
        expected = cluster.content(node := cluster.leader)
        cluster.nodes.stop(node)
        indexes = sorted(Path(node.path, str(KEY)).glob("*.txnindex"))
        assert indexes[-1].stem == cluster.segments(node)[-1].stem
        for index in indexes:
            index.unlink()
        cluster.nodes.start(node)
        cluster.scrub(node)
        cluster.wait(lambda: cluster.content(node) == expected, "the aborted transactions are back")


def damage_a_commit(cluster, field):
    """Damages the last commit of the group "old" while its coordinator is stopped. Returns that node."""
    cluster.brokers.create_topic(TOPIC)
    for group, offset in [("old", 2), ("old", 3), ("billing", 49), ("billing", 50)]:
        commit(cluster.brokers.bootstrap_servers, group, TOPIC, {0: offset})
    node = cluster.nodes.get(cluster.brokers.coordinator("old"))
    cluster.nodes.stop(node)
    flip_batch(cluster.segments(node, GROUPS)[0], 1, field, 0x40)
    cluster.nodes.start(node)
    return node


@pytest.mark.parametrize("field", ["last offset", "base offset", pytest.param("length", marks=pytest.mark.slow)])
def test_coordinator_gets_a_damaged_commit_from_another_replica(tmp_path, field):
    with Cluster(tmp_path, 3, **{"log.index.interval.bytes": "1"}) as cluster:
        cluster.brokers.faults.move_coordinator("old", to=damage_a_commit(cluster, field).id)
        assert cluster.brokers.committed_offsets("billing") == {KEY: 50}
        assert cluster.brokers.committed_offsets("old") == {KEY: 3}


@pytest.mark.parametrize(("field", "options", "offset"), [("base offset", [], 3), ("last offset", ["--give-up"], 2)])
def test_coordinator_waits_for_the_operator_without_an_intact_copy(tmp_path, caplog, field, options, offset):
    with Cluster(tmp_path, 1, **{"log.index.interval.bytes": "1"}) as cluster:
        node = damage_a_commit(cluster, field)
        cluster.wait(lambda: f"{GROUPS}-0 cannot be loaded: offsets 1 to " in caplog.text, "the refusal")
        assert not node.host.app.context.groups.runner_at(0).shard.is_loaded
        assert main(["cluster", "status", "-b", cluster.brokers.bootstrap_servers]) == 5
        cluster.nodes.stop(node)
        assert main(["log", "repair", f"{node.path}/{GROUPS}-0", "--execute", *options]) == 0
        cluster.nodes.start(node)
        assert cluster.brokers.committed_offsets("billing") == {KEY: 50}
        assert cluster.brokers.committed_offsets("old") == {KEY: offset}
