"""The work of a cleaning: one run for any number of keys, and no copy without a reason."""

import errno
import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from kstore._native.storage.plan import ENTRY_SIZE
from kstore.log.cleaner.cleaning import rewrite
from kstore.log.file_table import REMOVED_TOMBSTONE_FILE
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage import scratch_file
from kstore.model import LONG_MAX
from tests.log.build import NOW, batches_of, open_log
from tests.log.cleaner.compacted import COMPACT, clean, cleaner_of, items_of, roll, write

DAY = 24 * 60 * 60 * 1000
KEYS = 3000


@pytest.fixture
def table(tmp_path: Path) -> PartitionLog:
    """Each key twice, in six segments that are not small."""
    log = open_log(tmp_path / "topic-0", COMPACT._replace(segment_bytes=20_000, min_cleanable_dirty_ratio=0.9))
    for first in range(0, 2 * KEYS, 1000):
        write(log, [(b"%04d" % (n % KEYS), b"%04d" % n) for n in range(first, first + 1000)], together=True)
    roll(log)
    return log


def offsets_of(log: PartitionLog) -> list[int]:
    return [offset for offset, _, _ in items_of(log)]


@pytest.mark.parametrize("slots", [30, 500, 10_000])
def test_one_run_serves_any_number_of_keys_and_copies_no_unchanged_segment(table: PartitionLog, slots: int) -> None:
    unchanged = list(table.segments)[3:]
    cleaner = cleaner_of(table, dedupe_buffer_size=slots * ENTRY_SIZE)
    assert cleaner.run_due(NOW) == 1
    assert offsets_of(table) == list(range(KEYS, 2 * KEYS))
    assert list(table.segments)[1:] == unchanged
    assert cleaner.stats.bytes_written == 0
    assert cleaner.stats.scratch_bytes == (2 * KEYS * ENTRY_SIZE if slots < KEYS else 0)


def test_few_dirty_keys_need_no_scratch_file_and_one_dead_record_forces_a_copy(table: PartitionLog) -> None:
    clean(table)
    table.update_config(table.config._replace(min_cleanable_dirty_ratio=0.0))
    write(table, [(b"1500", b"new")])
    roll(table)
    stats = clean(table, dedupe_buffer_size=30 * ENTRY_SIZE).stats
    assert set(range(KEYS, 2 * KEYS + 1)) - set(offsets_of(table)) == {KEYS + 1500}
    assert (stats.scratch_bytes, stats.bytes_written) == (0, table.segments.floor(KEYS + 1500).size)


def failing_read(*_: object) -> bytes:
    raise OSError(errno.EIO, "injected")


@pytest.mark.parametrize(
    ("owner", "name", "fake"),
    [
        (scratch_file, "FileSystemSize", lambda _: SimpleNamespace(available=50_000, margin=1000)),
        (os, "pread", lambda *arguments, pread=os.pread: pread(*arguments)[::-1]),
        (os, "pread", failing_read),
    ],
    ids=["no room", "damaged", "unreadable"],
)
def test_without_a_scratch_file_runs_follow_each_other(table: PartitionLog, monkeypatch, caplog, owner, name, fake):
    monkeypatch.setattr(owner, name, fake)
    assert cleaner_of(table, dedupe_buffer_size=1001 * ENTRY_SIZE, load_factor=1.0).run_due(NOW) == 6
    assert offsets_of(table) == list(range(KEYS, 2 * KEYS))
    assert "no scratch file" in caplog.text
    assert (table.log_dir.failure, table.log_dir.space.was_refused) == (None, False)


def test_cleaning_goes_on_at_a_checkpoint_inside_a_segment(table: PartitionLog) -> None:
    """Kafka and earlier releases leave one after a full map."""
    table.first_dirty_offset = 2500
    clean(table)
    assert offsets_of(table) == list(range(KEYS, 2 * KEYS))


def test_copy_that_outgrows_the_largest_file_is_split(make_log, monkeypatch: pytest.MonkeyPatch) -> None:
    log = make_log(**COMPACT._asdict())
    write(log, [(b"%d" % number, None) for number in range(200)])
    roll(log)
    before = items_of(log)
    monkeypatch.setattr(rewrite, "MAX_SEGMENT_BYTES", log.size_in_bytes)
    clean(log, io_buffer_size=1)
    assert items_of(log) == before
    assert all(each.has_delete_horizon for each in batches_of(log))
    assert [0 < segment.size <= rewrite.MAX_SEGMENT_BYTES for segment in log.segments] == [True, True, False]


def test_merging_does_not_put_off_retention(make_log) -> None:
    config = COMPACT._replace(cleanup_policy=("compact", "delete"), retention_ms=10_000, segment_ms=2000)
    log = make_log(**config._asdict())
    write(log, [(b"often", b"0")], timestamp=NOW - 5000)  # leaves an empty first segment
    write(log, [(b"once", b"old")])
    for age_ms in range(500, 13_000, 500):
        write(log, [(b"often", b"1")], timestamp=NOW + age_ms)
        roll(log)
        clean(log, now_ms=NOW + age_ms)
        assert items_of(log)[0][1] == b"once" or age_ms > 10_000
    assert [key for _, key, _ in items_of(log)] == [b"often"]


@pytest.mark.parametrize(("retention_ms", "stored"), [(DAY, b"1\n"), (LONG_MAX, None)])
def test_offset_of_an_expired_tombstone_is_stored(make_log, retention_ms: int, stored: bytes | None) -> None:
    log = make_log(**COMPACT._replace(delete_retention_ms=retention_ms)._asdict())
    write(log, [(b"a", b"1"), (b"a", None), (b"b", None), (b"b", b"1")])
    roll(log)
    clean(log)
    assert log.directory.read_file(REMOVED_TOMBSTONE_FILE) is None
    clean(log, now_ms=NOW + 2 * DAY)
    assert log.directory.read_file(REMOVED_TOMBSTONE_FILE) == stored
    assert offsets_of(log) == ([3] if stored else [1, 3])


def test_segments_without_timestamps_are_not_merged_under_retention(make_log) -> None:
    log = make_log(**COMPACT._replace(cleanup_policy=("compact", "delete"), retention_ms=2 * NOW)._asdict())
    for key in (b"a", b"b"):
        write(log, [(key, b"1")], timestamp=-1)
        roll(log)
    clean(log)
    assert log.segments.base_offsets == [0, 1, 2]


def test_snapshot_inside_a_segment_goes_with_it(make_log) -> None:
    log = make_log(**COMPACT._asdict())
    write(log, [(b"k", b"1")], producer_id=7, producer_epoch=0, base_sequence=0)
    log.flush(now_ms=NOW)
    write(log, [(b"k", b"2")])
    roll(log)
    assert log.producer_state.snapshots.offsets == [1, 2]
    clean(log)
    assert [name for name in log.directory.names() if name.endswith(".snapshot")] == [f"{2:020d}.snapshot"]
