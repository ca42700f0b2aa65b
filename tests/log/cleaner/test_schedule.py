"""The order of cleanings, and the conditions for the removal of tombstones and markers."""

import pytest

from kstore.log.cleaner.cleaner import LogCleaner
from kstore.log.cleaner.config import CleanerConfig
from kstore.log.file_table import CLEANER_NOTES_FILE
from tests.log.build import NOW, TP, batches_of
from tests.log.cleaner.compacted import COMPACT, clean, cleaner_of, items_of, roll, write
from tests.log.cleaner.test_cleaner import DAY, transaction
from tests.log.memory_log import MemoryLog

LATER = NOW + 2 * DAY


def log_with(*items, partition: int = 0, **config: object) -> MemoryLog:
    log = MemoryLog.create(TP._replace(partition=partition), COMPACT._replace(**config), now_ms=NOW)
    write(log, items)
    roll(log)
    return log


def clean_one(cleaner: LogCleaner, now_ms: int) -> int:
    work = cleaner.take(now_ms)
    while not work.done:
        work.run()
        work.complete(now_ms)
    return work.log.topic_partition.partition


def turns(quiet: MemoryLog, count: int, **busy_config: object) -> list[int]:
    """The partitions that are cleaned, while 1 and 2 always have more to clean than `quiet`."""
    busy = [log_with(partition=number, **busy_config) for number in (1, 2)]
    cleaner = LogCleaner({log.topic_partition: log for log in (*busy, quiet)}, CleanerConfig(backoff_ms=1))
    found = []
    for turn in range(count):
        for log in busy:
            write(log, [(b"k", bytes(1000)), (b"k", b"")])
            roll(log)
        found.append(clean_one(cleaner, LATER + turn))
    return found


def test_overdue_log_goes_before_dirtier_ones() -> None:
    clean(quiet := log_with((b"a", bytes(1000)), max_compaction_lag_ms=DAY))
    write(quiet, [(b"a", None)])
    roll(quiet)
    assert turns(quiet, 1) == [0]


@pytest.mark.parametrize("busy_config", [{}, {"max_compaction_lag_ms": 1}])
def test_busy_logs_do_not_starve_an_expired_tombstone(busy_config: dict) -> None:
    clean(quiet := log_with((b"a", None)))
    assert sorted(turns(quiet, 3, **busy_config)) == [0, 1, 2]
    assert not items_of(quiet)


def test_fetched_tombstone_with_an_expired_horizon_outlasts_the_first_cleaning() -> None:
    """Rule own-run-first."""
    clean(leader := log_with((b"a", b"1"), (b"a", None)))
    follower = log_with((b"a", b"1"))
    follower.append_as_follower(bytearray(batches_of(leader)[0].to_bytes()), leader_epoch=0, now_ms=LATER)
    follower.maybe_increment_high_watermark(2)
    roll(follower)
    clean_one(cleaner_of(follower), LATER)
    assert items_of(follower) == [(1, b"a", None)]


def test_tombstone_stays_until_the_replicas_confirm_it_and_the_log_is_not_read_meanwhile() -> None:
    """Rule all-have-it."""
    log = log_with((b"a", b"1"), (b"a", None))
    cleaner = cleaner_of(log, backoff_ms=1000)
    cleaner.confirmations.is_required = True
    assert cleaner.run_due(NOW) == 1
    assert not cleaner.confirmations.take_questions()
    for attempt, is_confirmed in enumerate([False, False, True]):
        assert cleaner.run_due(LATER + 1000 * attempt) == 0
        (question,) = cleaner.confirmations.take_questions()
        assert (question.offset, items_of(log)) == (2, [(1, b"a", None)])
        cleaner.confirmations.answer(question, is_confirmed=is_confirmed)
        assert cleaner.run_due(LATER + 1000 * attempt) == is_confirmed
    assert not items_of(log)


def test_old_values_go_while_a_replica_is_away() -> None:
    cleaner = clean(log := log_with((b"a", None), (b"b", b"1")), backoff_ms=1000)
    cleaner.confirmations.is_required = True
    write(log, [(b"b", b"2")])
    roll(log)
    cleaner.run_due(LATER)
    cleaner.confirmations.answer(*cleaner.confirmations.take_questions(), is_confirmed=False)
    assert cleaner.run_due(LATER) == 1
    assert items_of(log) == [(0, b"a", None), (2, b"b", b"2")]


def test_idle_log_loses_its_markers_and_small_segments_and_then_rests() -> None:
    log = log_with()
    for number in range(100):
        transaction(log, 1, [(b"k", b"%d" % number)], commit=number % 2 == 1)
        roll(log)
    cleaner = cleaner_of(log)
    runs = [cleaner.run_due(NOW + day * (DAY + 1)) for day in range(8)]
    assert [each.base_offset for each in batches_of(log)] == [198, 199]
    assert len(log.segments) == 2
    assert runs[4:] == [0] * 4


@pytest.mark.parametrize("has_notes", [True, False])
def test_start_reads_a_clean_log_only_without_its_notes(has_notes: bool) -> None:
    clean(log := log_with((b"a", None)))
    if not has_notes:
        log.directory.truncate_file(CLEANER_NOTES_FILE, log.directory.size_of(CLEANER_NOTES_FILE) - 2)
    log.memory.sync_all()
    log = log.crash(now_ms=NOW)
    log.first_dirty_offset = 1
    log.maybe_increment_high_watermark(1)
    cleaner = cleaner_of(log)
    assert [cleaner.run_due(NOW + 1), cleaner.run_due(LATER)] == [not has_notes, 1]
    assert not items_of(log)


def test_damaged_log_is_cleaned_again_when_its_damage_is_deleted() -> None:
    log = log_with((b"a", b"1"))
    log.memory.files[f"{0:020d}.log"].data[-1] ^= 1
    write(log, [(b"b", b"1"), (b"b", b"2")])
    roll(log)
    cleaner = clean(log)
    assert cleaner.uncleanable
    log.maybe_increment_log_start_offset(1)
    log.delete_old_segments(NOW)
    cleaner.run_due(LATER)
    assert (cleaner.uncleanable, items_of(log)) == ({}, [(2, b"b", b"2")])
