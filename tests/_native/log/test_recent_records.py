"""The memory used by the recent batches of the logs in a directory."""

import gc

from kstore._native.log.leader_append import append_ordinary
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.log_dir import LogDir
from tests.log.build import NOW, append, batch, fill, open_log

MIB = 1 << 20


def test_memory_is_limited_for_all_logs_together(tmp_path):
    log_dir = LogDir(str(tmp_path))
    logs = [open_log(tmp_path / f"orders-{number}", log_dir=log_dir) for number in range(120)]
    used = []
    for _ in range(8):
        for log in logs:
            records = batch(value=b"x" * 3_000)
            if append_ordinary(log, records, 0, len(records), 0, NOW, True, 0) is None:
                append(log, records)  # the first batch, which creates files
            used.append(log_dir.recent_records.memory)
    assert MIB - 16_384 < max(used) <= MIB
    for log in logs:
        log.close()


def test_closed_log_is_freed(tmp_path):
    log_dir = LogDir(str(tmp_path))
    log = open_log(tmp_path / "orders-0", log_dir=log_dir)
    fill(log, 3)
    log.close()
    del log
    assert not [each for each in gc.get_objects() if isinstance(each, PartitionLog) and each.log_dir is log_dir]
