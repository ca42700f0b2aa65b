"""`kstore log repair` on the directory of a stopped broker."""

import errno
import os
import random
import shutil
from contextlib import closing
from itertools import dropwhile
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition

from kstore import LogStore
from tests.damage.cluster import TOPIC, Cluster
from tests.damage.harm import OF_SEGMENTS, batches_in, flip, overwrite
from tests.log.damaged import read_files


@pytest.fixture(scope="module")
def backup(tmp_path_factory):
    top = tmp_path_factory.mktemp("repair")
    with Cluster(top, 1) as cluster:
        cluster.write(random.Random(5))
        cluster.all[0].stop()
        return shutil.copytree(cluster.all[0].path, top / "backup")


@pytest.fixture
def data(backup, tmp_path):
    return shutil.copytree(backup, tmp_path / "data")


def second_segment(root):
    return sorted(root.glob("orders-0/*.log"))[1]


@pytest.mark.parametrize("name", OF_SEGMENTS)
def test_records_come_from_the_backup(kstore, data, backup, name):
    OF_SEGMENTS[name](second_segment(data), random.Random(name))
    damaged, before = second_segment(data).read_bytes(), read_files(data)
    shown = kstore("log", "repair", data, "--from", backup)
    assert (shown.status, read_files(data)) == (1, before)
    assert "nothing was changed" in shown.out
    assert kstore("log", "repair", data, "--from", backup, "--execute").status == 0
    assert second_segment(data).read_bytes() == second_segment(backup).read_bytes()
    assert kstore("log", "verify", data).status == 0
    kept = [path.read_bytes() in damaged for path in data.glob("orders-0/*.damaged")]
    assert kept == ([] if name == "cut_between_batches" else [True])


@pytest.mark.parametrize("position", [6, 10, 14, 16])
def test_header_outside_the_checksum_needs_no_backup(kstore, data, backup, position):
    flip(second_segment(data), batches_in(second_segment(data))[3].position + position, 2)
    assert "restore the header" in kstore("log", "repair", data / "orders-0", "--execute").out
    assert second_segment(data).read_bytes() == second_segment(backup).read_bytes()


def test_sound_block_that_fails_during_the_rewrite_is_not_copied_as_zeros(kstore, data, backup, monkeypatch):
    segment, preadv = second_segment(data), os.preadv
    flip(segment, 70)
    damaged = segment.read_bytes()

    def read(descriptor, buffers, position):
        if any(data.glob("orders-0/*.cleaned")) and os.path.samestat(os.fstat(descriptor), segment.stat()):
            raise OSError(errno.EIO, "the path to the disk is down")
        return preadv(descriptor, buffers, position)

    monkeypatch.setattr(os, "preadv", read)
    assert "cannot be read now" in kstore("log", "repair", data, "--from", backup, "--execute").err
    assert segment.read_bytes() == damaged


def test_backup_of_another_topic_is_refused(kstore, data, backup):
    flip(second_segment(data), 70)
    (data / "orders-0/partition.metadata").write_text("version: 0\ntopic_id: 5L6g3nShT-eMCtK--X86sw")
    assert "another topic" in kstore("log", "repair", data, "--from", backup, "--execute").err


@pytest.mark.parametrize("kind", [0, 1], ids=["from an abort", "from a commit"])
def test_readers_pass_only_records_that_were_given_up(kstore, tmp_path, kind):
    with Cluster(tmp_path, 1) as cluster:
        cluster.write(random.Random(5))
        node, before = cluster.leader, [each.offset for each in cluster.brokers.read(TOPIC)]
        assert "stop it" in kstore("log", "repair", node.path, "--execute").err
        node.stop()
        segment = second_segment(Path(node.path))
        first, *_, following = list(
            dropwhile(lambda each: not each.is_control or each.control_record()[0] != kind, batches_in(segment))
        )[:14]
        overwrite(segment, first.position, bytes(following.position - first.position))
        refused = kstore("log", "repair", node.path, "--execute")
        assert refused.status == 1
        assert f"offsets {first.base_offset} to {following.base_offset - 1}" in refused.out
        assert kstore("log", "repair", node.path, "--give-up", "--execute").status == 0
        verified = kstore("log", "verify", node.path)
        assert verified.status == 0, verified.out
        segment.with_suffix(".index").unlink()  # The start derives the aborts from the batches, as a new replica does.
        cluster.nodes.start(node)
        cluster.scrub()
        assert not node.host.app.tasks.healer.repairs
        expected = [offset for offset in before if not first.base_offset <= offset < following.base_offset]
        with closing(Consumer({"bootstrap.servers": cluster.brokers.bootstrap_servers, "group.id": "g"})) as consumer:
            consumer.assign([TopicPartition(TOPIC, 0, 0)])
            assert [each.offset() for each in consumer.consume(len(expected), 30)] == expected


def test_name_beyond_all_offsets_is_no_segment(kstore, data):
    shutil.copy(second_segment(data), data / "orders-0" / f"{20 * '9'}.log")
    assert "too large for an offset" in kstore("log", "verify", data).out
    assert "nothing to repair" in kstore("log", "repair", data).out


@pytest.mark.parametrize("lost", [".*", ".log"])
def test_lost_segment_returns_with_its_aborts(kstore, data, backup, lost):
    for path in data.glob(f"orders-0/{second_segment(data).stem}{lost}"):
        path.unlink()
    assert kstore("log", "repair", data, "--from", backup, "--execute").status == 0
    verified = kstore("log", "verify", data)
    assert verified.status == 0, verified.out


@pytest.mark.parametrize("harm", [Path.unlink, lambda path: flip(path, 9)], ids=["lost", "changed"])
def test_transaction_index_is_rebuilt(kstore, data, harm):
    before = (index := second_segment(data).with_suffix(".txnindex")).read_bytes()
    harm(index)
    assert kstore("log", "repair", data).status == 1
    assert kstore("log", "repair", data, "--execute").status == 0
    assert index.read_bytes() == before


def test_lost_segment_without_a_backup_is_named(kstore, data):
    second_segment(data).unlink()
    done = kstore("log", "repair", data, "--execute")
    assert (done.status, "its file is lost" in done.out) == (1, True)


def committed(root):
    with LogStore.open(root, readonly=True) as store:
        return [record.offset for record in store.log(TOPIC, 0).read(isolation="read_committed")]


def test_marker_is_given_up_behind_another_repair(kstore, data, backup):
    markers = [each for each in batches_in(second_segment(data)) if each.is_control]
    for each in markers:
        flip(second_segment(data), each.position + 70)
    flip(min(data.glob("orders-0/*.log")), 3)
    assert kstore("log", "repair", data, "--give-up", "--execute").status == 0
    assert kstore("log", "verify", data).status == 0
    restored = [each for each in batches_in(second_segment(data)) if each.is_control]
    assert any(each.control_record()[0] == 1 for each in restored)
    assert committed(data) == committed(backup)
