"""`Table.put` conflicts exactly when the key's latest record is not the one that it replaces (guarantee 4.12)."""

import asyncio
import multiprocessing
import os
import random
import signal
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

import pytest

import kstore
from kstore import OffsetConflictError
from tests.embedded.logs import open_log, quick_directory, wait_for
from tests.embedded.reading.test_isolation import Transactions
from tests.marks import amount

OPTIONS = {"cleanup_policy": "compact", "segment_bytes": 3000, "delete_retention_ms": 0}
KEYS = ["ann", "bob", "cy"]


@pytest.fixture(params=["owned", "flushed", "shared", "broker"])
def log(request):
    with quick_directory() as path, ExitStack() as stack:
        if request.param == "broker":
            broker = stack.enter_context(kstore.Broker(path))
            broker.create("accounts", **OPTIONS)
            yield broker.log("accounts")
        else:
            flushes = {"flush_messages": 1} if request.param == "flushed" else {}
            yield stack.enter_context(kstore.Log.open(path, shared=request.param == "shared", **OPTIONS, **flushes))


def meanwhile(table, change) -> None:
    """Runs `change` once, after the next `put` has compared the key, and before it takes the lock of the appends."""
    source, changes = table._source, [change]
    append = source.conditional_append()

    def change_and_append(message, condition):
        while changes:
            changes.pop()()
        return append(message, condition)

    source.conditional_append = lambda: change_and_append


def test_key_is_created_changed_and_deleted(log):
    table = log.table()
    assert table.latest("ann") is None
    assert table.put("ann", "1", replaces=None, headers={"by": "test"}, timestamp_ms=7) == 0
    first = table.latest(b"ann")
    assert first == log[0] == kstore.Record(0, 7, b"ann", b"1", [("by", b"test")])
    log.append("other", key="bob")
    assert table.put("ann", "", replaces=first) == 2
    assert table.put("ann", None, replaces=table.latest("ann")) == 3
    assert (table.latest("ann"), dict(table)) == (None, {b"bob": b"other"})
    assert table.put("ann", "again", replaces=None) == 4


def test_conflict_names_both_offsets_and_appends_nothing(log):
    table = log.table()
    log.extend(kstore.Message("1", key) for key in ("ann", "ann", "bob"))
    for key, replaces, offsets, words in [
        ("ann", None, (-1, 1), "its latest record has offset 1, but the call expected no record"),
        ("ann", log[0], (0, 1), "its latest record has offset 1, but the call expected offset 0"),
        ("ann", log[2], (2, 1), "`replaces` is a record of the key b'bob'"),
        ("cy", kstore.Record(0, 0, b"cy", b""), (0, -1), "it is absent"),
    ]:
        with pytest.raises(OffsetConflictError, match=words) as conflict:
            table.put(key, "new", replaces=replaces)
        assert (conflict.value.expected, conflict.value.actual) == offsets
    assert log.end_offset == 3


def test_bad_arguments_and_read_only_logs_are_refused(writer):
    table = writer.table()
    with pytest.raises(TypeError, match="replaces"):
        table.put("ann", "1")
    with pytest.raises(TypeError, match=r"the Record from latest.*not b'old'"):
        table.put("ann", "1", replaces=b"old")
    with pytest.raises(TypeError, match="not None"):
        table.put(None, "1", replaces=None)
    with pytest.raises(TypeError, match="int"):
        table.put("ann", 1, replaces=None)
    with kstore.Log.open(writer.path, readonly=True) as reader, pytest.raises(ValueError, match="is read-only"):
        reader.table().put("ann", "1", replaces=None)
    assert writer.end_offset == 0


@pytest.mark.parametrize("value", ["theirs", None])
def test_change_just_before_the_append_conflicts_even_after_a_compaction(log, value):
    def change():
        log.append(value, key="ann")
        for _ in range(3):
            log.append("x", key="bob")
            log.compact()

    table = log.table()
    log.append("old", key="ann")
    old = table.latest("ann")
    meanwhile(table, change)
    with pytest.raises(OffsetConflictError):
        table.put("ann", "mine", replaces=old)
    assert table.get("ann") == (value and value.encode())


@pytest.mark.parametrize("change", ["other keys", "created and deleted", "start deleted"])
def test_changes_that_leave_the_key_as_it_was_do_not_conflict(log, change):
    def run():
        for number in range(100):
            log.append("x" * 50, key=f"other {number}")
        if change == "created and deleted":
            log.extend([kstore.Message("x", "ann"), kstore.Message(None, "ann")])
        elif change == "start deleted":
            log.delete_before(50)

    table = log.table()
    meanwhile(table, run)
    assert table.put("ann", "mine", replaces=None) == log.end_offset - 1


@pytest.mark.parametrize("is_late", [False, True])
def test_offset_that_a_truncation_has_reused_conflicts(writer, is_late):
    def replace():
        writer.truncate_to(0)
        writer.append("theirs", key="ann")

    table = writer.table()
    writer.append("old", key="ann")
    old = table.latest("ann")
    meanwhile(table, replace) if is_late else replace()
    with pytest.raises(OffsetConflictError, match="has offset 0, but it is not the one in `replaces`"):
        table.put("ann", "mine", replaces=old)


def test_record_that_waits_for_its_flush_conflicts_and_becomes_visible(tmp_path):
    with open_log(tmp_path, flush_messages=1) as log:
        table, data = log.table(), log._source.encoder.encode_all([kstore.Message("theirs", "ann")], 0).build()
        log._source.host._append_rarely(log._source.partition, data, None, 0, None)
        assert table.latest("ann") is None
        with pytest.raises(OffsetConflictError):
            table.put("ann", "mine", replaces=None)
        assert table["ann"] == b"theirs"


def test_record_behind_an_open_transaction_conflicts(writer):
    table, transactions = writer.table(), Transactions(writer)
    transactions.write(producer_id=1)
    assert table.put("ann", "first", replaces=None) == 1
    writer.append("later", key="bob")
    assert table.latest("ann") is None
    with pytest.raises(OffsetConflictError, match="has offset 1,"):
        table.put("ann", "second", replaces=None)
    transactions.end(1, commit=False)
    table.put("ann", "second", replaces=table.latest("ann"))


def test_async_form(tmp_path):
    async def add(table):
        while True:
            old = await table.latest("ann")
            with suppress(OffsetConflictError):
                return await table.put("ann", str(int(old.value) + 1 if old else 1), replaces=old)

    async def main():
        async with kstore.AsyncLog.open(tmp_path) as log:
            table = await log.table()
            assert sorted(await asyncio.gather(*(add(table) for _ in range(20)))) == list(range(20))
            assert await table.get("ann") == b"20"
            with pytest.raises(ValueError, match="read-only"):
                await (await kstore.AsyncReadonlyLog(log._log).table()).put("bob", "1", replaces=None)

    asyncio.run(main())


@pytest.mark.parametrize("shared", [False, True])
def test_eight_busy_writers_of_other_keys_cause_no_second_attempt(tmp_path, request, shared):
    def write(number):
        while not done.is_set():
            log.append("x", key=f"other {number}")

    log = kstore.Log.open(tmp_path, shared=shared)
    request.addfinalizer(log.close)
    table, done, attempts = log.table(), threading.Event(), Counter()
    append = log._source.conditional_append()
    log._source.conditional_append = lambda: lambda *arguments: attempts.update(["append"]) or append(*arguments)
    with ThreadPoolExecutor(8) as threads:
        writers = [threads.submit(write, number) for number in range(8)]
        try:
            for number in range(3):
                old, end_offset = table.latest("ann"), log.end_offset
                wait_for(lambda end_offset=end_offset: log.end_offset > end_offset)
                table.put("ann", str(number), replaces=old)
        finally:
            done.set()
    assert ([each.result() for each in writers], attempts["append"], table["ann"]) == ([None] * 8, 3, b"2")


# --- the model: concurrent counters ---


def increment(table, key: str) -> int:
    """Returns the new count, which no other caller may get."""
    while True:
        old = table.latest(key)
        count = 1 + (int(old.value) if old else 0)
        with suppress(OffsetConflictError):
            table.put(key, str(count), replaces=old)
            return count


def count_up(log, table, seed: int, rounds: int, report) -> None:
    chance = random.Random(seed)
    for _ in range(rounds):
        key = chance.choice(KEYS)
        report(key, increment(table, key))
        log.append(chance.choice(["x", None]), key=f"other {chance.randrange(5)}")
        if chance.random() < 0.05:
            log.compact()


def test_counters_of_threads_lose_no_update(log):
    counts, tables, rounds = [], [log.table(), log.table()], amount(40, long=400)
    with ThreadPoolExecutor(4) as threads:
        for done in [
            threads.submit(count_up, log, tables[seed % 2], seed, rounds, lambda *each: counts.append(each))
            for seed in range(4)
        ]:
            done.result()
    assert sorted(counts) == [(key, count) for key in KEYS for count in range(1, int(tables[0][key]) + 1)]


def count_in_process(path: str, seed: int, reports: str) -> None:
    with kstore.Log.open(path, shared=True, **OPTIONS) as log, open(reports, "ab", buffering=0) as file:
        count_up(log, log.table(), seed, 10**9, lambda key, count: file.write(f"{key} {count}\n".encode()))


def test_counters_of_processes_lose_no_update_through_kills(tmp_path):
    """A killed process may have made one increment that it has not reported."""
    reports, kills, context = tmp_path / "reports", amount(5, long=40), multiprocessing.get_context("forkserver")
    reports.touch()

    def start(seed):
        (process := context.Process(target=count_in_process, args=(path, seed, str(reports)))).start()
        return process

    with quick_directory() as path:
        running = [start(seed) for seed in range(3)]
        try:
            for seed in range(3, 3 + kills):
                size = reports.stat().st_size
                wait_for(lambda size=size: reports.stat().st_size > size + 1000)
                os.kill(running[0].pid, signal.SIGKILL)
                running[0].join()
                assert running.pop(0).exitcode == -signal.SIGKILL
                running.append(start(seed))
        finally:
            for process in running:
                process.kill()
                process.join()
        with kstore.Log.open(path, shared=True, **OPTIONS) as log:
            final = {key: int(log.table()[key]) for key in KEYS}
    counts = [(key, int(count)) for key, count in map(str.split, reports.read_text().splitlines())]
    assert len(set(counts)) == len(counts), "two processes have replaced the same record"
    assert all(count <= final[key] for key, count in counts), "an increment is lost"
    assert sum(final.values()) - len(counts) <= kills + 3
