"""Time limits take effect in a log that gets no more records."""

import logging
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

import kstore
from kstore._native.batches.batch import iter_batches
from kstore.clock import ManualClock
from kstore.log.cleaner import cleaner
from kstore.log.cleaner.config import CleanerConfig
from kstore.log.config import LogConfig
from kstore.log.dirs.manager import LogManager
from kstore.log.partition.partition_log import PartitionLog
from kstore.model import TopicPartition
from kstore.testing.waiting import wait_for
from tests.log.build import NOW, content
from tests.log.cleaner.compacted import records_of, write

KEY = TopicPartition("users", 0)
LAG_S, RETENTION_S = 10, 100
YEAR = 365 * 24 * 3_600_000
ERASING = LogConfig(
    cleanup_policy=("compact",), max_compaction_lag_ms=1000 * LAG_S, delete_retention_ms=1000 * RETENTION_S
)
ERASED = [(b"other", b"kept"), (b"k", b"erase me"), (b"k", None)]


class Idle:
    """One log, whose background work runs each second."""

    def __init__(self, directory: Path) -> None:
        self.clock = ManualClock(NOW)
        self._directory = directory
        self.manager: LogManager | None = None

    def start(self, config: LogConfig) -> PartitionLog:
        self.stop()
        cleaner_config = CleanerConfig(backoff_ms=1000)
        self.manager = LogManager(
            [str(self._directory)], config, cleaner_config=cleaner_config, retention_check_ms=1000
        )
        self.manager.load_all(self.clock.now_ms())
        self.pass_seconds(0)
        return self.manager.get_or_create(KEY, now_ms=self.clock.now_ms())

    def pass_seconds(self, seconds: int) -> None:
        assert self.manager is not None
        for step in (0, *[1] * seconds):
            self.clock.advance(seconds=step)
            self.manager.run_due(self.clock.now_ms(), self.clock.monotonic_ms())

    def stop(self) -> None:
        if self.manager is not None:
            assert self.manager.close(self.clock.now_ms()) == []


@pytest.fixture
def idle(tmp_path: Path) -> Iterator[Idle]:
    made = Idle(tmp_path)
    yield made
    made.stop()


def values(log: PartitionLog) -> list[bytes | None]:
    return [record.value for record in records_of(log)]


@pytest.mark.parametrize("timestamp", [NOW, NOW - YEAR, NOW + YEAR], ids=["now", "past", "future"])
def test_deleted_value_goes_after_the_lag(idle: Idle, timestamp: int) -> None:
    log = idle.start(ERASING._replace(min_cleanable_dirty_ratio=1.0))
    write(log, ERASED, timestamp=timestamp)
    idle.pass_seconds(LAG_S - 1)
    assert len(log.segments) == 1
    idle.pass_seconds(3)
    assert values(log) == [b"kept", None]


def test_lag_counts_across_a_restart(idle: Idle) -> None:
    write(idle.start(ERASING), ERASED)
    idle.pass_seconds(LAG_S - 2)
    log = idle.start(ERASING)
    idle.pass_seconds(4)
    assert values(log) == [b"kept", None]


@pytest.mark.parametrize(("policy", "segments"), [("compact", 2), ("delete", 1)])
def test_segment_ms_seals_only_a_compacted_log(idle: Idle, policy: str, segments: int) -> None:
    log = idle.start(LogConfig(cleanup_policy=(policy,), segment_ms=1000 * LAG_S))
    write(log, ERASED)
    idle.pass_seconds(3 * LAG_S)
    assert len(log.segments) == segments


@pytest.mark.parametrize("restarts", [False, True])
def test_tombstone_goes_after_its_retention_and_the_end_stays_reachable(idle: Idle, restarts: bool) -> None:
    log = idle.start(ERASING)
    write(log, ERASED)
    idle.pass_seconds(LAG_S + RETENTION_S - 1)
    if restarts:
        log = idle.start(ERASING)
    assert values(log) == [b"kept", None]
    idle.pass_seconds(4)
    assert values(log) == [b"kept"]
    last = list(iter_batches(content(log.read(1, max_bytes=1 << 20, min_one_message=True))))[-1]
    assert (last.count, last.last_offset + 1) == (0, log.log_end_offset)


def test_log_without_tombstones_is_not_copied_again(idle: Idle) -> None:
    """Its only batch keeps the delete horizon of a tombstone that is gone."""
    log = idle.start(ERASING)
    write(log, ERASED, together=True)
    idle.pass_seconds(LAG_S + RETENTION_S + 3)
    assert values(log) == [b"kept"]
    idle.start(ERASING)
    idle.pass_seconds(2 * RETENTION_S)
    assert idle.manager is not None
    assert idle.manager.cleaner.stats is None


def test_library_compacts_a_log_that_is_only_read(tmp_path: Path) -> None:
    clock = ManualClock(NOW)
    options: Any = {"cleanup_policy": "compact", "max_compaction_lag_ms": 1000 * LAG_S}
    with kstore.Log.open(tmp_path, clock=clock, **options) as log:
        log.append(b"erase me", key=b"k")
        log.append(None, key=b"k")
    with kstore.Log.open(tmp_path, clock=clock, **options) as log:
        clock.advance(seconds=2 * LAG_S)
        wait_for("the compaction", lambda: [record.value for record in log.read()] == [None])


def test_record_from_the_future_is_named_once_and_kept(idle: Idle, caplog: pytest.LogCaptureFixture) -> None:
    log = idle.start(LogConfig(retention_ms=1000))
    for timestamp in (NOW, NOW + YEAR, NOW):
        log.roll(now_ms=NOW)
        write(log, [(b"k", b"v")], timestamp=timestamp)
    with caplog.at_level(logging.WARNING):
        idle.pass_seconds(5)
    assert (log.log_start_offset, log.future_segments) == (1, (1,))
    (warning,) = caplog.messages
    assert warning.startswith(f"users-0: timestamp from the future, segment=1 timestamp={NOW + YEAR}")
    log.maybe_increment_log_start_offset(2)
    idle.pass_seconds(1)
    assert (log.log_start_offset, log.future_segments) == (3, ())


def test_store_that_is_only_read_compacts_only_topics_with_a_time_limit(tmp_path: Path) -> None:
    clock = ManualClock(NOW)
    with kstore.LogStore.open(tmp_path, clock=clock, background=False) as store:
        store.create("a-free", cleanup_policy="compact", segment_ms=1000, max_compaction_lag_ms=2**63 - 1)
        store.create("limited", cleanup_policy="compact", max_compaction_lag_ms=1000 * LAG_S)
        for name in ("a-free", "limited"):
            store.log(name).append(b"erase me", key=b"k")
            store.log(name).append(None, key=b"k")
    with kstore.LogStore.open(tmp_path, clock=clock) as store:
        clock.advance(seconds=2 * LAG_S)
        wait_for("the compaction", lambda: len(list(store.log("limited").read())) == 1)
        assert len(list(store.log("a-free").read())) == 2


def test_one_search_serves_the_tombstones_of_all_logs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    manager = LogManager([str(tmp_path)], LogConfig(cleanup_policy=("compact",)))
    logs = [manager.get_or_create(TopicPartition("users", number), now_ms=NOW) for number in range(20)]
    for log in logs:
        write(log, [(b"k", b"v")], timestamp=NOW)
        log.roll(now_ms=NOW)
        log.flush(now_ms=NOW)
        log.first_dirty_offset = 1
    looks = mock.Mock(wraps=cleaner.cleanable_part)
    monkeypatch.setattr(cleaner, "cleanable_part", looks)
    assert manager.cleaner.run_due(NOW) == len(logs)
    assert looks.call_count == 2 * len(logs)
    assert manager.close(NOW) == []
