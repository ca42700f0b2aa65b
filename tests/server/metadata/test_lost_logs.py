"""A missing replica in a cluster is an alarm, unless a crash has interrupted its creation or its move."""

import logging
import shutil

import pytest

from kstore.cluster.image import PartitionImage, TopicImage
from kstore.cluster.zk.cluster_znodes import new_partition
from kstore.log.dirs.manager import LogManager
from kstore.log.file_table import CLEAN_SHUTDOWN_FILE
from kstore.model import TopicPartition
from kstore.server.metadata.lost_logs import log_lost_replicas, lost_logs

REMOVED, NEW, ALONE = (TopicPartition(name, 0) for name in ("removed", "new", "alone"))


def state_of(*replicas: int, **fields: tuple[int, ...]) -> PartitionImage:
    return new_partition(replicas)._replace(**{"isr": replicas, **fields})


@pytest.fixture
def start(tmp_path):
    """Returns the logs of broker 1, whose checkpoints list a replica that is gone."""
    started = []

    def load(history: str) -> LogManager:
        logs = LogManager([str(root := tmp_path / "data")])
        logs.write_owner("cluster", 1)
        logs.get_or_create(REMOVED, now_ms=0)
        logs.close(0)
        shutil.rmtree(root if history == "emptied" else root / "removed-0")
        if history in ("crashed", "restored"):
            (root / CLEAN_SHUTDOWN_FILE).unlink()
        started.append(logs := LogManager([str(root)], node_id=1))
        logs.load(0)
        if history == "restored":
            logs.dirs[0].record_lost_batches()  # The cluster knows a later stamp.
        return logs

    yield load
    for each in started:
        each.close(0)


def warnings_in(caplog):
    return [each.message for each in caplog.records if each.levelno >= logging.WARNING]


@pytest.mark.parametrize(
    ("history", "named"),
    [
        ("crashed", "removed-0"),
        ("restored", "alone-0, removed-0"),
        ("stopped", "alone-0, new-0, removed-0"),
        ("emptied", "alone-0, new-0, removed-0"),
    ],
)
def test_only_a_new_replica_is_no_alarm_after_a_crash(start, caplog, history, named):
    log_lost_replicas(start(history), {REMOVED: state_of(1, 2, 3), NEW: state_of(1, 2, 3), ALONE: state_of(1)})
    (warning,) = warnings_in(caplog)
    assert warning.endswith(f": {named}")


@pytest.mark.parametrize(
    ("fields", "is_lost"),
    [
        ({"isr": (2,), "adding_replicas": (1,)}, False),
        ({"isr": (2,), "removing_replicas": (1,)}, False),
        ({"isr": (2,)}, True),
        ({"removing_replicas": (1,)}, True),
    ],
)
def test_replica_that_a_reassignment_has_deleted_is_not_lost(start, caplog, fields, is_lost):
    logs, state = start("crashed"), state_of(1, 2, **fields)
    assert lost_logs(logs, [TopicImage("removed", bytes(16), {0: state})]) == [REMOVED] * is_lost
    log_lost_replicas(logs, {REMOVED: state})
    assert bool(warnings_in(caplog)) == is_lost
