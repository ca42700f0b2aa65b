"""A healthy log is never called damaged. `make chaos` also scrubs beside truncations and failures."""

import errno
import os
import random
import shutil
from contextlib import closing
from itertools import count
from pathlib import Path

import pytest

from kstore.cli.main import main
from kstore.errors import CorruptRecordError
from kstore.log.checks.scan import scan
from kstore.log.segment.health import State
from kstore.server.healing.workers import info_of
from tests.damage.cluster import KEY, Cluster
from tests.damage.harm import batches_in
from tests.log.build import batch, open_log

TESTS = Path(__file__).parents[1]
STORED = [
    *sorted(TESTS.glob("promises/format-*")),
    *(TESTS / "golden" / f"kafka-{each}" for each in ("3.9.1", "3.9.1-zookeeper", "4.3.0")),
]


@pytest.mark.parametrize("stored", STORED, ids=lambda path: path.name)
def test_files_of_kafka_and_of_each_release(tmp_path, stored):
    partitions = {each.parent for each in shutil.copytree(stored, tmp_path / "copy").rglob("0*.log")}
    assert partitions
    for path in partitions:
        with closing(open_log(path, clean_shutdown=(path.parent / ".kafka_cleanshutdown").exists())) as log:
            for segment in log.segments:
                found = scan(info_of(log, segment), lambda _: None, chunk_size=4096)
                assert not any([found.damaged_ranges, found.doubtful_runs, found.needs_indexes]), (
                    path,
                    segment.base_offset,
                )
                segment.largest_timestamp()
                assert segment.is_time_confirmed


def test_copy_of_a_log_that_was_once_compacted(tmp_path):
    with Cluster(tmp_path) as cluster:
        cluster.write(random.Random(3), is_compacted=True)
        cluster.compact(leader := cluster.leader)
        cluster.configure(cleanup_policy="delete")
        empty = next(node for node in cluster.all if node is not leader)
        cluster.nodes.stop(empty)
        shutil.rmtree(Path(empty.path, str(KEY)))
        cluster.nodes.start(empty)
        cluster.scrub()
        cluster.wait(
            lambda: not any(node.host.app.tasks.healer.repairs for node in cluster.all), "the end of all doubts"
        )
        assert cluster.content(empty)[0] == cluster.content(leader)[0]
        assert [node.context.damage.found for node in cluster.all] == [0, 0, 0]


@pytest.mark.parametrize("change", ["retention", "compaction", "truncation", "append", "deletion", "move"])
def test_change_during_a_check(tmp_path, monkeypatch, change):
    with Cluster(tmp_path, 1) as cluster:
        cluster.write(random.Random(4), is_compacted=True)
        other = cluster.add_directory(cluster.leader)
        node, log = cluster.leader, cluster.log(cluster.leader)
        now_ms = node.context.clock.now_ms()
        changes = {
            "retention": lambda: node.host.call_locked(
                lambda: (log.maybe_increment_log_start_offset(100), log.delete_old_segments(now_ms))
            ),
            "compaction": lambda: cluster.compact(node),
            "truncation": lambda: node.host.call_locked(lambda: log.truncate_to(10, now_ms=now_ms)),
            "move": lambda: cluster.move(node, other),
            "append": lambda: cluster.append([batch() for _ in range(100)]),
            "deletion": lambda: cluster.admin.delete_topics([KEY.topic])[KEY.topic].result(30),
        }

        def survey_late(info, _pace, **options):
            changes.pop(change)()
            return scan(info, lambda _: None, **options)

        monkeypatch.setattr("kstore.server.healing.healer.scan", survey_late)
        healer = node.host.app.tasks.healer
        segment = log.segments.active if change == "append" else log.segments.first
        assert node.host.run(healer.check(log, segment)) == (change == "append")
        assert not healer.repairs
        assert not node.context.damage.found


def fail_reads(monkeypatch, should_fail):
    preadv = os.preadv

    def read(*arguments):
        if should_fail():
            raise OSError(errno.EIO, "the volume is away")
        return preadv(*arguments)

    monkeypatch.setattr(os, "preadv", read)


def test_read_errors_of_a_moment_are_no_damage(tmp_path, monkeypatch):
    with Cluster(tmp_path, size=1) as cluster:
        cluster.write(random.Random(1))
        reads = count()
        fail_reads(monkeypatch, lambda: next(reads) < 12)
        cluster.scrub()
        assert next(reads) > 12
        assert cluster.leader.context.damage.found == 0


def test_records_are_served_again_when_the_disk_can_read_them(tmp_path, monkeypatch):
    with Cluster(tmp_path, size=1) as cluster:
        cluster.write(random.Random(1))
        expected, is_away = cluster.content(cluster.leader), [True]
        fail_reads(monkeypatch, lambda: is_away)
        cluster.scrub()
        assert isinstance(cluster.content(cluster.leader), CorruptRecordError)
        is_away.clear()
        cluster.wait_until_whole(expected)


def test_gap_does_not_wait_for_an_absent_replica_which_is_asked_later(tmp_path):
    with Cluster(tmp_path) as cluster:
        cluster.write(random.Random(1))
        node, expected = cluster.leader, cluster.content(cluster.leader)
        others = [each for each in cluster.all if each is not node]
        for each in (*others, node):
            cluster.nodes.stop(each)
        segment = cluster.segments(node)[0]
        os.truncate(segment, batches_in(segment)[-1].position)
        cluster.nodes.start(node)
        cluster.wait(lambda: isinstance(cluster.content(node), tuple), "a read that passes the gap")
        assert (cluster.log(node).segments.first.health.state(0), node.context.damage.found) == (
            State.PRESUMED_SOUND,
            0,
        )
        cluster.nodes.start(others[0])
        cluster.wait_until_whole(expected, node)


def test_strict_verify_passes_on_each_broker_of_a_healthy_cluster(tmp_path, capfd):
    with Cluster(tmp_path) as cluster:
        cluster.write(random.Random(3), is_compacted=True)
        cluster.compact(leader := cluster.leader)
        empty = next(node for node in cluster.all if node is not leader)
        cluster.nodes.stop(empty)
        shutil.rmtree(Path(empty.path, str(KEY)))
        cluster.nodes.start(empty)
        cluster.wait_until_whole(cluster.content(leader))
        for node in cluster.all:
            cluster.nodes.stop(node)
        Path(leader.path, str(KEY), ".kstore_settled").touch()
        for node in cluster.all:
            assert main(["log", "verify", "--strict", node.path]) == 0, capfd.readouterr()
