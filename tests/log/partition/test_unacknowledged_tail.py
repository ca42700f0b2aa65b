"""Recovery warns of what a power cut has removed only if a producer may have been told that it is stored."""

import logging
import os
from pathlib import Path

import pytest

from kstore.log.config import LogConfig
from kstore.log.storage.log_dir import LogDir
from tests.log.build import append, batch, crash, fill, open_log
from tests.log.cleaner.test_cleaner import transaction

SIZE = len(batch())
DURABLE = LogConfig(flush_messages=1, segment_bytes=4 * SIZE)


@pytest.fixture
def recover(tmp_path, caplog):
    """Loads the log as a broker in a cluster does, and returns it with the warnings."""

    def load(config=DURABLE, *, has_rebooted=True, **offsets):
        log_dir = LogDir(str(tmp_path))
        log_dir.may_have_lost_pages = has_rebooted
        caplog.clear()
        log = open_log(tmp_path / "topic-0", config, log_dir=log_dir, clean_shutdown=False, marks_gap=True, **offsets)
        return log, [each.message for each in caplog.records if each.levelno >= logging.WARNING]

    return load


def cut_first_segment(root: Path, size: int) -> None:
    """Leaves a log whose first segment has `size` bytes of four batches, and is followed by another one."""
    log = open_log(root / "topic-0", DURABLE)
    for _ in range(6):
        append(log, batch())
    log.flush()  # for the leader epochs
    crash(log)
    os.truncate(root / f"topic-0/{0:020}.log", size)


@pytest.mark.parametrize("size", [2 * SIZE, 2 * SIZE + 20], ids=["between batches", "within a batch"])
def test_unacknowledged_records_go_without_a_warning(tmp_path, recover, size):
    cut_first_segment(tmp_path, size)
    log, warnings = recover(recovery_point=1, durable_offset=2)
    assert (log.log_end_offset, warnings, log.log_dir.has_lost_batches) == (2, [], False)


@pytest.mark.parametrize("size", [2 * SIZE, 2 * SIZE + 20], ids=["between batches", "within a batch"])
@pytest.mark.parametrize(
    "case",
    [{"recovery_point": 3}, {"durable_offset": 3}, {"has_rebooted": False}, {"config": LogConfig()}],
    ids=["flushed", "committed", "only killed", "not durable"],
)
def test_records_that_may_be_acknowledged_get_a_warning(tmp_path, recover, size, case):
    cut_first_segment(tmp_path, size)
    log, warnings = recover(**case)
    assert (log.log_end_offset, bool(warnings), log.log_dir.has_lost_batches) == (2, True, True)


@pytest.mark.parametrize(("is_flushed", "is_torn"), [(False, False), (False, True), (True, False)])
def test_transaction_index_without_its_last_entry_is_rebuilt(tmp_path, recover, is_flushed, is_torn):
    """A power cut can keep the checksum, which is an attribute of the file, and remove the entry that it covers."""
    config = LogConfig(flush_messages=1)
    log = open_log(tmp_path / "topic-0", config)
    for producer_id in (1, 2):
        transaction(log, producer_id, [(b"k", b"aborted")], commit=False)
    fill(log, 1)
    log.roll(now_ms=0)
    log.flush()  # for the leader epochs
    crash(log)
    index, segment = (tmp_path / f"topic-0/{0:020}.{suffix}" for suffix in ("txnindex", "log"))
    os.truncate(index, index.stat().st_size // 2 + 1)
    os.truncate(segment, segment.stat().st_size - is_torn)
    log, warnings = recover(config, recovery_point=5 if is_flushed else 2)
    assert [each.producer_id for each in log.segments.first.txn_index.entries()] == [1, 2]
    assert (log.log_end_offset, bool(warnings)) == (5 - is_torn, is_flushed)
