"""Neither a removed oldest segment nor an old copy of one broker's files makes the other replicas delete records."""

import random
import shutil
from contextlib import closing
from pathlib import Path

import pytest

from kstore.errors import ConfigError
from kstore.log.config import LogConfig
from kstore.log.dirs.manager import LogManager
from kstore.log.file_table import CLEAN_SHUTDOWN_FILE, INCARNATION_FILE, STAMP_FILE
from tests.damage.cluster import Cluster
from tests.log.build import NOW, TP, append, batch


def remove_oldest_segment(partition):
    for path in partition.glob(f"{min(partition.glob('*.log')).stem}.*"):
        path.unlink()


@pytest.mark.parametrize(("min_isr", "has_other_loss"), [(1, False), (2, False), (2, True)])
def test_oldest_segment_that_is_removed_after_a_kill_returns(tmp_path, min_isr, has_other_loss):
    with Cluster(tmp_path, size=2) as cluster:
        cluster.write(random.Random(1), min_insync_replicas=min_isr)
        node = cluster.leader
        (other,) = set(cluster.all) - {node}
        expected = cluster.content(node)
        other.stop()
        node.stop()
        Path(node.path, CLEAN_SHUTDOWN_FILE).unlink()
        if has_other_loss:
            Path(node.path, INCARNATION_FILE).unlink()
        remove_oldest_segment(cluster.segments(node)[0].parent)
        cluster.nodes.start(node, other)
        cluster.wait_until_whole(expected)


def load(path, *, has_stored_starts=True):
    manager = LogManager([str(path)], LogConfig(file_delete_delay_ms=0))
    manager.dirs[0].is_in_cluster, manager.dirs[0].has_stored_starts = True, has_stored_starts
    manager.load(NOW, has_other_replicas=True)
    return manager


@pytest.mark.parametrize("step", ["renamed", "unlinked", "unlinked by an earlier release"])
@pytest.mark.parametrize("is_removed", [False, True])
def test_deletion_before_a_kill_is_told_from_a_removal(tmp_path, step, is_removed):
    manager = load(tmp_path)
    log = manager.get_or_create(TP, now_ms=NOW)
    for _ in range(4):
        append(log, batch(2))
        log.roll(now_ms=NOW)
    log.flush(now_ms=NOW)
    log.update_high_watermark(log.log_end_offset)
    log.maybe_increment_log_start_offset(2)
    log.delete_old_segments(NOW)
    assert not manager.unlink_now(log)
    if step == "unlinked":
        manager.run_due(NOW)
    elif step != "renamed":
        log.log_dir.files_to_unlink.pop().unlink()
    partition = Path(log.directory.path)
    assert bool(list(partition.glob("*.deleted"))) == (step == "renamed")
    manager.close_handles()
    load(tmp_path, has_stored_starts="release" not in step).close_handles()
    if is_removed:
        remove_oldest_segment(partition)
    manager = load(tmp_path)
    with closing(log := manager.logs[TP]):
        assert (log.log_dir.has_lost_batches, log.log_start_offset) == (is_removed, 2)
    manager.close_handles()


@pytest.mark.parametrize("is_running", [False, True])
def test_broker_does_not_start_on_an_old_snapshot(tmp_path, is_running):
    with Cluster(tmp_path, size=2) as cluster:
        node, snapshot = cluster.all[0], tmp_path / "snapshot"
        if is_running:
            node.host.call_locked(lambda: shutil.copytree(node.path, snapshot))
        else:
            with cluster.nodes.all_stopped():
                shutil.copytree(node.path, snapshot)
        cluster.write(random.Random(1))
        expected = cluster.content(cluster.leader)
        cluster.nodes.stop(node)
        shutil.rmtree(node.path)
        snapshot.rename(node.path)
        for _ in range(2):
            with pytest.raises(ConfigError, match="after-snapshot"):
                cluster.nodes.start(node)
        Path(node.path, STAMP_FILE).unlink()
        cluster.nodes.start(node)
        cluster.wait_until_whole(expected)
