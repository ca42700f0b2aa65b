"""Files that an operator or a cleaner of temporary files removes while the broker runs."""

import random
import shutil
from pathlib import Path

import pytest

from kstore.errors import KafkaStorageError
from kstore.log.partition.gaps import removed_segments
from kstore.log.segment.damaged_range import LostRecordsError
from tests.damage.cluster import KEY, TOPIC, Cluster
from tests.log.build import batch


def remove(cluster, node, segment, pattern="*"):
    def close_files():
        log = cluster.log(node)
        log.flush(now_ms=node.context.clock.now_ms())
        for each in list(log.segments)[:-1]:
            each.close_handles()

    node.host.call_locked(close_files)
    for path in segment.parent.glob(f"{segment.stem}.{pattern}"):
        path.unlink(missing_ok=True)


@pytest.mark.extended
@pytest.mark.parametrize("is_compacted", [False, True])
@pytest.mark.parametrize(("number", "pattern"), [(0, "*"), (1, "log"), (1, "*index")])
def test_removed_sealed_segment_is_fetched_again(tmp_path, is_compacted, number, pattern):
    with Cluster(tmp_path) as cluster:
        cluster.write(random.Random(1), is_compacted=is_compacted)
        node = cluster.leader
        if is_compacted:
            cluster.compact(node)
        expected, segments = cluster.content(node), cluster.segments(node)
        remove(cluster, node, segments[min(number, len(segments) - 2)], pattern)
        cluster.content(node)  # A reader finds it.
        cluster.scrub(node)
        cluster.wait_until_whole(expected, node)
        assert cluster.log(node).log_dir.failure is None
        cluster.nodes.stop(node)
        cluster.nodes.start(node)
        cluster.wait_until_whole(expected, node)


@pytest.mark.parametrize("is_compacted", [False, True])
def test_oldest_segment_that_is_missing_at_a_start_is_fetched_again(tmp_path, is_compacted):
    with Cluster(tmp_path) as cluster:
        cluster.write(random.Random(1), is_compacted=is_compacted)
        node = cluster.leader
        expected, first = cluster.content(node), cluster.segments(node)[0]
        cluster.nodes.stop(node)
        for path in first.parent.glob(f"{first.stem}.*"):
            path.unlink()
        cluster.nodes.start(node)
        cluster.wait_until_whole(expected, node)


def test_removed_segment_without_a_copy_stops_neither_other_reads_nor_retention(tmp_path):
    with Cluster(tmp_path, size=1) as cluster:
        cluster.write(random.Random(1))
        node, (first, second, *_) = cluster.leader, cluster.segments(cluster.leader)
        log, end_offset = cluster.log(node), int(second.stem)
        remove(cluster, node, first)
        cluster.wait(lambda: isinstance(cluster.content(node), LostRecordsError), "the verdict")
        assert node.host.call_locked(lambda: log.read(end_offset, 1).size) > 0
        assert node.host.call_locked(lambda: log.delete_old_segments(node.context.clock.now_ms())) == 0
        node.host.call_locked(lambda: log.maybe_increment_log_start_offset(end_offset))
        assert node.host.call_locked(lambda: log.delete_old_segments(node.context.clock.now_ms())) == 1
        cluster.wait(lambda: not node.host.app.tasks.healer.repairs, "the end of the repair")
        assert cluster.brokers.read(TOPIC)


def test_removed_segment_is_still_known_after_a_stop(tmp_path):
    with Cluster(tmp_path, size=1) as cluster:
        cluster.write(random.Random(1))
        node = cluster.leader
        remove(cluster, node, segment := cluster.segments(node)[1])
        cluster.wait(lambda: isinstance(cluster.content(node), LostRecordsError), "the verdict")
        node.stop()
        names = [each.name for each in segment.parent.iterdir()]
        assert removed_segments(names, 0) == [int(segment.stem)]


def test_truncation_into_a_removed_segment_ends_the_log_before_it(tmp_path):
    with Cluster(tmp_path, size=1) as cluster:
        cluster.write(random.Random(1))
        node, log = cluster.leader, cluster.log(cluster.leader)
        remove(cluster, node, segment := cluster.segments(node)[1])
        cluster.wait(lambda: isinstance(cluster.content(node), LostRecordsError), "the verdict")
        node.host.call_locked(lambda: log.truncate_to(int(segment.stem) + 1, now_ms=node.context.clock.now_ms()))
        assert (log.log_end_offset, log.log_dir.failure) == (int(segment.stem), None)
        cluster.append([batch(1)])
        assert node.host.call_locked(lambda: log.read(int(segment.stem), 1).size) > 0


@pytest.mark.parametrize("what", ["active segment", "partition"])
def test_removed_active_segment_fails_the_flush_and_counts_as_lost_data(tmp_path, what):
    with Cluster(tmp_path) as cluster:
        cluster.write(random.Random(1))
        node, partition = cluster.nodes.leader(KEY)
        log = partition.log

        def append_and_flush():
            log.roll(now_ms=node.context.clock.now_ms())
            if what == "partition":
                shutil.rmtree(Path(node.path, str(KEY)).rename(tmp_path / "removed"), ignore_errors=True)
            else:
                Path(log.directory.path, log.segments.active.file_names()[0]).unlink()
            now_ms, data = node.context.clock.now_ms(), batch(1)
            partition.append_as_leader(data, 0, len(data), 1, now_ms, origin="coordinator")
            log.flush(now_ms=now_ms)

        assert Path(node.path, ".kstore_incarnation").exists()
        with pytest.raises(KafkaStorageError):
            node.host.call_locked(append_and_flush)
        assert log.log_dir.failure is not None
        cluster.wait(lambda: not Path(node.path, ".kstore_incarnation").exists(), "the end of the incarnation")
