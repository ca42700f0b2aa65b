"""`Log.compact` for a single log, a store and a broker."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

import kstore
from kstore.log.cleaner.cleaning.rewrite import Rewrite
from tests.embedded.logs import first_segment, flip, offsets
from tests.embedded.reading.test_isolation import Transactions
from tests.embedded.test_short_programs import has_secret


@pytest.fixture(params=[None, kstore.LogStore.open, kstore.Broker], ids=["log", "store", "broker"])
def new_log(request, tmp_path):
    def new_log(**options):
        clock, options = kstore.ManualClock(), {"cleanup_policy": "compact", **options}
        if request.param is None:
            return stack.enter_context(kstore.Log.open(tmp_path, clock=clock, **options))
        owner = stack.enter_context(request.param(tmp_path, clock=clock))
        owner.create("t", **options)
        return owner.log("t")

    with ExitStack() as stack:
        yield new_log


def test_value_leaves_the_disk_at_once_and_its_tombstone_later(new_log):
    log = new_log(min_cleanable_dirty_ratio=1.0)
    log.compact()
    log.extend([kstore.Message("secret", key="a"), kstore.Message(None, key="a"), kstore.Message("v", key="b")])
    asyncio.run(kstore.AsyncLog(log).compact())
    assert not has_secret(Path(log.path))
    log.compact()
    assert offsets(log) == [1, 2]
    log._source.host.clock.advance(hours=25)
    log.compact()
    assert offsets(log) == [2]


def test_minimum_lag_is_obeyed(new_log):
    log = new_log(min_compaction_lag_ms=1000)
    log.extend([kstore.Message("v", key="a")] * 2)
    log.compact()
    assert offsets(log) == [0, 1]
    log._source.host.clock.advance(1001)
    log.compact()
    assert offsets(log) == [1]


def test_open_transaction_displaces_nothing(new_log):
    log = new_log()
    log.append("v", key="key")
    transactions = Transactions(log)
    transactions.write(1)
    log.compact()
    assert offsets(log.read(isolation="read_uncommitted")) == [0, 1]
    transactions.end(1, commit=False)
    log.compact()
    assert offsets(log.read(isolation="read_uncommitted")) == [0]


def test_refusals_name_their_reason(new_log):
    log = new_log(cleanup_policy="delete")
    with pytest.raises(kstore.InvalidConfigError, match="cleanup_policy"):
        log.compact()
    log.close()
    with pytest.raises(kstore.ClosedError):
        log.compact()


def test_damage_reaches_each_caller(new_log):
    log = new_log()
    log.extend([kstore.Message("value", key="a")] * 2)
    flip(first_segment(log), 70)
    for _ in range(2):
        with pytest.raises(kstore.CorruptRecordError):
            log.compact()
    assert log.append("v", key="a") == 2


def test_threads_compact_at_the_same_time(new_log):
    log = new_log()

    def update(number):
        log.append(str(number), key="a")
        log.compact()

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(update, range(12)))
    assert offsets(log) == [11]


@pytest.mark.parametrize("readonly", [False, True])
def test_read_with_an_earlier_end_keeps_its_keys(new_log, readonly):
    log = new_log(segment_bytes=100)
    for _ in range(4):
        log.append("v", key="a")
    records = (kstore.Log.open(log.path, readonly=True) if readonly else log).read(until=1)
    log.compact()
    assert [record.offset for record in records] == [0]


def test_error_of_a_read_holds_nothing_back(new_log):
    log = new_log()
    with pytest.raises(kstore.OffsetOutOfRangeError) as kept:
        log.read(1000)
    log.extend([kstore.Message("v", key="a")] * 2)
    log.compact()
    assert offsets(log) == [1], kept


def test_truncation_cancels_it_with_an_error_of_the_library(new_log, monkeypatch):
    log = new_log(min_cleanable_dirty_ratio=1.0)  # Otherwise the truncation may hit a cleaning in the background.
    for _ in range(3):
        log.append("v", key="a")
    with ThreadPoolExecutor(1) as other:
        monkeypatch.setattr(Rewrite, "sync_files", lambda *_: other.submit(log.truncate_to, 2).result())
        with pytest.raises(kstore.KafkaStorageError, match="cancelled"):
            log.compact()
    assert offsets(log) == [0, 1]


def test_cursor_reports_a_tombstone_below_one_that_was_truncated(new_log):
    log = new_log(delete_retention_ms=0)
    log.append("v", key="a")
    cursor = log.cursor("copy")
    assert len(list(cursor.read())) == 1
    cursor.commit()
    for keys in ("xyz", "a"):
        log.truncate_to(1)
        log.extend([kstore.Message(None, key=key) for key in keys])
        log.compact()
        log.compact()
    with pytest.raises(kstore.CursorError, match="has missed tombstones"):
        list(log.cursor("copy"))


def test_tend_compacts_although_the_last_search_was_just_now(tmp_path):
    with kstore.Log.open(tmp_path, cleanup_policy="compact", segment_bytes=100, background=False) as log:
        log.tend()
        for _ in range(3):
            log.append("v", key="a")
        log.tend()
        assert offsets(log) == [1, 2]


@pytest.mark.parametrize("way", ["log", "store", "configured store"])
def test_deleted_value_leaves_the_files_after_a_week_by_default(tmp_path, way):
    clock = kstore.ManualClock()
    with ExitStack() as stack:
        if way == "log":
            owner = log = kstore.Log.open(tmp_path, cleanup_policy="compact", clock=clock, background=False)
        else:
            owner = kstore.LogStore.open(tmp_path, clock=clock, background=False)
            owner.create("t", **({"cleanup_policy": "compact"} if way == "store" else {}))
            owner.configure("t", cleanup_policy="compact")
            log = owner.log("t")
        stack.enter_context(owner)
        log.append(b"secret", key="ann")
        log.extend([kstore.Message(bytes(100), key=str(key)) for key in range(100)])
        log.compact()
        log.append(None, key="ann")  # Too little has changed for an ordinary compaction.
        for _ in range(3):
            clock.advance(4 * 24 * 3600 * 1000)
            owner.tend()
    assert not has_secret(tmp_path)
