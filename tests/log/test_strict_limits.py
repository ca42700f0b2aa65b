"""A limit on the size or age of a log takes effect, whatever its size and its timestamps are."""

import os
from pathlib import Path

import pytest

import kstore
from kstore.clock import ManualClock
from kstore.log.config import LogConfig
from kstore.log.dirs.kept_space import kept_space
from kstore.log.dirs.manager import LogManager
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.segment import roll_limits
from tests.log.build import NOW, TP, append, batch
from tests.log.cleaner.compacted import write

KIB = 1024
MINUTE, HOUR, DAY, YEAR = 60_000, 3_600_000, 86_400_000, 365 * 86_400_000
MICROSECONDS = 1000 * NOW
UNLIMITED = LogConfig(retention_ms=-1, has_strict_limits=True)
ONE_DAY = UNLIMITED._replace(retention_ms=DAY)


@pytest.fixture(autouse=True)
def small_floors(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(roll_limits, "MIN_BYTES", 4 * KIB)
    monkeypatch.setattr(roll_limits, "MIN_BYTES_WITH_LIMIT", KIB)


class Broker:
    """One log with its background work. The times of its files follow the wall clock."""

    def __init__(self, directory: Path, managers) -> None:
        self.directory, self._managers = directory, managers
        self.now_ms, self.monotonic_ms = NOW, 0
        self.manager: LogManager | None = None

    def start(self, config: LogConfig, **arguments: object) -> PartitionLog:
        if self.manager is not None:
            assert self.manager.close(self.now_ms) == []
        self.manager = self._managers(self.directory, load=False, default_config=config, **arguments)
        self.manager.load_all(self.now_ms)
        self.log = self.manager.get_or_create(TP, now_ms=self.now_ms)
        self.log.maybe_increment_high_watermark(self.log.log_end_offset)
        self.wait(0)
        return self.log

    def write(self, *, timestamp: int | None = None, size: int = 10) -> None:
        append(self.log, batch(timestamp=timestamp or self.now_ms, value=bytes(size)), now_ms=self.now_ms)
        self.log.maybe_increment_high_watermark(self.log.log_end_offset)
        self.log.directory.set_modified_ms(self.log.segments.active.file_names()[0], self.now_ms)
        self.wait(0)

    def wait(self, duration_ms: int, *, steps: int = 1) -> None:
        for _ in range(steps):
            self.now_ms += duration_ms // steps
            self.monotonic_ms += duration_ms // steps
            self.manager.run_due(self.now_ms, self.monotonic_ms)

    def write_in_own_segment(self, timestamp: int | None = None) -> None:
        self.log.roll(now_ms=self.now_ms)
        self.write(timestamp=timestamp)

    @property
    def bytes_on_disk(self) -> int:
        return sum(each.stat().st_size for each in self.directory.glob("topic-0/*.log*"))


@pytest.fixture
def broker(tmp_path: Path, managers) -> Broker:
    return Broker(tmp_path, managers)


def test_size_limit_holds_between_the_rounds_and_covers_deleted_files(broker):
    log = broker.start(UNLIMITED._replace(retention_bytes=10 * KIB))
    for _ in range(100):
        broker.write(size=500)
        assert log.size_in_bytes < 16 * KIB
        assert broker.bytes_on_disk < 28 * KIB
    assert log.size_in_bytes >= 10 * KIB


def test_files_of_a_busy_log_are_unlinked_while_later_deletions_wait(broker):
    """A broker that stores log starts unlinks files only after that, and each tick of a busy log moves the start."""
    log = broker.start(UNLIMITED._replace(retention_bytes=2 * KIB), has_other_replicas=True)
    log.log_dir.is_in_cluster = True
    assert log.log_dir.stores_starts
    for _ in range(30):
        append(log, batch(value=bytes(KIB)))
        log.maybe_increment_high_watermark(log.log_end_offset)
        for work in broker.manager.tick(NOW, 0):
            work.run()
            work.complete(NOW)
    assert broker.bytes_on_disk < 10 * KIB


@pytest.mark.parametrize(("pause_ms", "retention_bytes"), [(100, KIB), (2000, KIB), (100, -1)])
def test_only_a_fast_log_with_a_size_limit_asks_for_early_ticks(broker, pause_ms, retention_bytes):
    broker.start(UNLIMITED._replace(retention_bytes=retention_bytes))
    for _ in range(2):
        broker.wait(pause_ms)
        broker.write(size=5 * KIB)
    assert bool(broker.manager.early_ticks) == (pause_ms == 100 and retention_bytes > 0)
    broker.wait(1000, steps=LogManager.EARLY_TICKS)
    assert not broker.manager.early_ticks


def test_delete_delay_that_was_set_still_applies(broker):
    broker.start(UNLIMITED._replace(retention_bytes=10 * KIB, file_delete_delay_ms=HOUR))
    for _ in range(60):
        broker.write(size=1000)
    assert broker.bytes_on_disk > 60_000


def test_size_limit_that_is_set_later_frees_space(broker):
    log = broker.start(UNLIMITED)
    for _ in range(100):
        broker.write(size=2000)
    assert len(log.segments) < 25
    log.update_config(UNLIMITED._replace(retention_bytes=KIB))
    broker.wait(5 * MINUTE)
    assert 0 < log.size_in_bytes < 60_000


def test_roll_does_not_shorten_the_delay_after_a_restore(broker):
    broker.start(UNLIMITED)
    for _ in range(10):
        broker.write(size=2000)
    log = broker.start(UNLIMITED._replace(retention_bytes=KIB), first_retention_ms=30_000)
    broker.write(size=2000)
    assert log.log_start_offset == 0
    broker.wait(30_000)
    assert log.log_start_offset > 0


def test_batch_above_the_limits_gets_a_segment_of_its_own(broker):
    log = broker.start(UNLIMITED._replace(retention_bytes=0))
    for _ in range(3):
        append(log, batch(value=bytes(100 * KIB)))
    assert log.segments.base_offsets == [0, 1, 2]


def test_records_of_a_busy_log_do_not_outlive_the_age_limit(broker):
    log = broker.start(UNLIMITED._replace(retention_ms=MINUTE))
    for _ in range(40):
        broker.wait(5000)
        broker.write()
        assert 5000 * (log.log_end_offset - log.log_start_offset) <= 1.5 * MINUTE
    assert 5000 * (log.log_end_offset - log.log_start_offset) > MINUTE


def test_retention_leaves_no_file_of_an_old_segment_open(broker):
    broker.start(ONE_DAY)
    for _ in range(10):
        broker.write_in_own_segment()
    log = broker.start(ONE_DAY)
    log.delete_old_segments(NOW)
    opened = [
        each.resolve().name for each in Path("/proc/self/fd").iterdir() if broker.directory in each.resolve().parents
    ]
    assert [name for name in opened if name.endswith(".log")] == [log.segments.active.file_names()[0]]


def test_backfill_of_expired_records_does_not_roll_for_each_batch(make_log):
    log = make_log(retention_ms=MINUTE, has_strict_limits=True)
    write(log, [(b"k", b"v")], timestamp=NOW - YEAR)
    for minutes in range(30):
        append(log, batch(timestamp=NOW - YEAR + minutes * MINUTE))
    assert len(log.segments) == 1
    append(log, batch())
    assert len(log.segments) == 2


@pytest.mark.parametrize("shared", [False, True])
def test_limit_of_the_library_takes_effect(tmp_path, shared, caplog):
    with kstore.Log.open(tmp_path, shared=shared, retention_bytes=10 * KIB, background=False, durable=False) as log:
        for size in (20 * KIB, *[500] * 100):
            log.append(bytes(size))
        log.tend()
        assert 15 < log.end_offset - log.start_offset < 30
    assert not caplog.messages


def test_limit_of_a_store_takes_effect(tmp_path):
    with kstore.LogStore.open(tmp_path, background=False, durable=False) as store:
        store.create("orders", retention_bytes=10 * KIB)
        log = store.log("orders")
        for _ in range(100):
            log.append(bytes(500))
        store.tend()
        assert 15 < log.end_offset - log.start_offset < 30


def test_compaction_does_not_merge_segments_beyond_the_limits(tmp_path):
    options = {"cleanup_policy": "compact,delete", "retention_bytes": 40 * KIB, "background": False, "durable": False}
    with kstore.Log.open(tmp_path, clock=ManualClock(NOW), **options) as log:
        for number in range(60):
            log.append(bytes(500), key=b"%d" % number)
        log.compact()
    assert max(each.stat().st_size for each in tmp_path.rglob("*.log")) <= 10 * KIB


# --- timestamps from the future ---


def test_future_segment_goes_with_the_next_one_even_after_restarts(broker):
    broker.start(ONE_DAY)
    broker.write(timestamp=MICROSECONDS)
    for _ in range(10):
        broker.wait(HOUR)
        broker.write()
    for _ in range(2):
        log = broker.start(ONE_DAY)
        broker.wait(9 * HOUR)
        assert log.log_start_offset == 0
    log = broker.start(ONE_DAY)
    broker.wait(9 * HOUR)
    assert log.log_start_offset == log.log_end_offset


@pytest.mark.parametrize("fields", [{"retention_ms": YEAR}, {"segment_ms": 7 * DAY, "is_segment_ms_set": True}])
def test_segment_that_begins_with_a_future_timestamp_ends_in_time(broker, fields):
    log = broker.start(ONE_DAY._replace(**fields))
    broker.write(timestamp=MICROSECONDS)
    broker.wait(8 * DAY)
    broker.write()
    assert log.segments.active.base_offset == 1


def test_timestamps_in_microseconds_share_a_segment(broker):
    log = broker.start(ONE_DAY)
    for _ in range(10):
        broker.write(timestamp=1000 * broker.now_ms)
        broker.wait(MINUTE)
    assert len(log.segments) == 1


def test_future_segment_at_the_end_goes_when_it_was_seen_for_the_retention(broker):
    log = broker.start(ONE_DAY)
    for _ in range(2):
        broker.write(timestamp=MICROSECONDS)
        broker.wait(5 * HOUR, steps=5)
    broker.wait(19 * HOUR, steps=19)
    assert log.log_start_offset < 2
    broker.wait(3 * HOUR, steps=3)
    assert log.log_start_offset == 2


def test_copy_with_old_file_times_deletes_no_future_segment_early(broker):
    broker.start(ONE_DAY)
    for timestamp in (MICROSECONDS, NOW, MICROSECONDS):
        broker.write_in_own_segment(timestamp)
    for path in broker.directory.glob("topic-0/*"):
        os.utime(path, (0, 0))
    log = broker.start(ONE_DAY)
    broker.wait(23 * HOUR, steps=23)
    assert log.log_start_offset == 0


def test_backfill_deletes_no_future_segment_early(broker):
    log = broker.start(ONE_DAY)
    for timestamp in (MICROSECONDS, NOW - YEAR):
        broker.write_in_own_segment(timestamp)
    broker.wait(23 * HOUR, steps=23)
    assert log.log_start_offset == 0


@pytest.mark.parametrize("timestamps", [(NOW, NOW), (MICROSECONDS, NOW), (NOW, MICROSECONDS)])
def test_clock_that_was_behind_deletes_nothing_early(broker, timestamps):
    broker.now_ms = NOW - 10 * YEAR
    log = broker.start(ONE_DAY)
    for timestamp in timestamps:
        broker.write_in_own_segment(timestamp)
    for corrected_ms in (NOW - 10 * YEAR, NOW - YEAR, NOW):
        broker.now_ms = corrected_ms
        broker.wait(6 * HOUR, steps=6)
    assert log.log_start_offset == 0


def test_segment_from_a_clock_that_was_ahead_goes_with_the_next_one(broker):
    broker.now_ms = NOW + YEAR
    broker.start(ONE_DAY)
    broker.write()
    broker.now_ms = NOW
    broker.write_in_own_segment()
    broker.now_ms += 2 * DAY
    log = broker.start(ONE_DAY)
    broker.wait(5 * MINUTE)
    assert log.log_start_offset == 2


@pytest.mark.parametrize("allowed_ms", [10 * DAY, 2**63 - 1])
def test_timestamp_that_the_log_allows_counts(broker, allowed_ms):
    config = ONE_DAY._replace(message_timestamp_after_max_ms=allowed_ms)
    log = broker.start(config.with_strict_limits({"message.timestamp.after.max.ms"}))
    for timestamp in (NOW + 5 * DAY, NOW):
        broker.write_in_own_segment(timestamp)
    broker.wait(5 * DAY, steps=5)
    assert log.log_start_offset == 0


# --- space that stays ---


@pytest.mark.parametrize(
    ("fields", "timestamp", "start_offset", "expected"),
    [
        ({}, NOW, 0, "KiB: `kstore topics empty topic` frees it"),
        ({}, NOW, 1, "because only whole segments are deleted, and its oldest has 2"),
        ({"retention_bytes": 1500}, NOW, 0, "because only whole segments are deleted"),
        ({"retention_bytes": 10**6}, NOW, 0, "because it is within retention.bytes"),
        ({"retention_ms": DAY}, NOW, 0, "younger than retention.ms"),
        ({"retention_ms": DAY}, MICROSECONDS, 0, "a timestamp from the future"),
        ({"retention_ms": 1, "cleanup_policy": ("compact",)}, NOW, 0, "cleanup.policy: `kstore topics delete topic`"),
    ],
)
def test_space_that_stays_is_explained(broker, fields, timestamp, start_offset, expected):
    log = broker.start(UNLIMITED._replace(is_segment_bytes_set=True, **fields))
    for _ in range(2):
        broker.write(timestamp=timestamp, size=1000)
    log.maybe_increment_log_start_offset(start_offset)
    log.delete_old_segments(NOW)
    assert expected in str(*kept_space([log]))
