"""Records below the log start leave the files after `segment.ms`, also if later records share their segment."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from kstore.log.cleaner import schedule
from kstore.log.config import LogConfig
from kstore.log.dirs.manager import LogManager
from tests.log.build import NOW, TP
from tests.log.cleaner.compacted import committed_records, write
from tests.log.cleaner.test_cleaner import DAY, transaction

CONFIG = LogConfig(retention_ms=-1, segment_ms=7 * DAY)


def run_day(manager: LogManager, day: int) -> None:
    for minute in range(0, 30, 5):
        manager.run_due(NOW + day * DAY + minute * 60_000)


def stored(root: Path) -> bytes:
    return b"".join(path.read_bytes() for path in root.rglob("*.log*"))


def opened(root: Path, day: int = 0) -> LogManager:
    manager = LogManager([str(root)], CONFIG)
    manager.load_all(NOW + day * DAY)
    return manager


@pytest.mark.parametrize("restarts", [False, True])
def test_deleted_records_go_and_all_others_stay(tmp_path: Path, restarts: bool) -> None:
    manager = opened(tmp_path)
    log = manager.get_or_create(TP, now_ms=NOW)
    transaction(log, 1, [(b"k", b"secret")], commit=True)
    write(log, [(b"k", b"secret"), (b"k", b"old"), (None, b"no key"), (b"k", None)], together=True)
    transaction(log, 2, [(b"k", b"aborted")], commit=False)
    log.maybe_increment_log_start_offset(3)
    before = committed_records(log)
    for day in range(9):
        run_day(manager, day)
        assert (b"secret" in stored(tmp_path)) == (day < 7)
        if restarts:
            manager.close(NOW + day * DAY)
            manager = opened(tmp_path, day + 1)
            log = manager.get(TP)
            log.maybe_increment_high_watermark(log.log_end_offset)
    assert committed_records(log) == before
    assert (log.log_start_offset, log.first_dirty_offset) == (3, -1)
    assert min(manager.cleaner.deadlines(log)) > NOW + 1000 * DAY
    manager.close(NOW)


def test_daily_deletions_cause_one_copy_in_segment_ms(tmp_path: Path) -> None:
    manager = opened(tmp_path)
    log = manager.get_or_create(TP, now_ms=NOW)
    write(log, [(None, b"<%d>" % number) for number in range(30)])
    copies = set()
    for day in range(24):
        log.maybe_increment_log_start_offset(day + 1)
        run_day(manager, day)
        copies.add(log.segments.first)
        assert b"<%d>" % (day - 7) not in stored(tmp_path)
    assert len(copies) == 4
    manager.close(NOW)


def test_trim_waits_for_room(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    manager = opened(tmp_path)
    log = manager.get_or_create(TP, now_ms=NOW)
    write(log, [(None, b"secret"), (None, bytes(1000))])
    log.maybe_increment_log_start_offset(1)
    disk = SimpleNamespace(margin=100)
    monkeypatch.setattr(schedule, "FileSystemSize", lambda _: disk)
    for day, disk.available in [(0, 0), (8, 1000), (9, 2000)]:
        run_day(manager, day)
        assert (b"secret" in stored(tmp_path)) == (day < 9)
    manager.close(NOW)
