"""A missing replica in a cluster is an alarm, unless a crash may have interrupted its creation."""

import logging
import shutil

import pytest

from kstore.log.dirs.manager import LogManager
from kstore.log.file_table import CLEAN_SHUTDOWN_FILE
from kstore.model import TopicPartition
from kstore.server.metadata.lost_logs import log_lost_replicas

REMOVED, NEW, ALONE = (TopicPartition(name, 0) for name in ("removed", "new", "alone"))


@pytest.mark.parametrize("state", ["crashed", "stopped", "emptied"])
def test_only_a_new_replica_with_others_is_no_alarm_after_a_crash(tmp_path, caplog, state):
    logs = LogManager([str(root := tmp_path / "data")])
    logs.write_owner("cluster", 1)
    logs.get_or_create(REMOVED, now_ms=0)
    logs.close(0)
    shutil.rmtree(root if state == "emptied" else root / "removed-0")
    if state == "crashed":
        (root / CLEAN_SHUTDOWN_FILE).unlink()
    logs = LogManager([str(root)])
    logs.load(0)
    log_lost_replicas(logs, {REMOVED: (1, 2, 3), NEW: (1, 2, 3), ALONE: (1,)})
    logs.close(0)
    (warning,) = [each.message for each in caplog.records if each.levelno >= logging.WARNING]
    assert warning.endswith("alone-0, removed-0" if state == "crashed" else "alone-0, new-0, removed-0")
