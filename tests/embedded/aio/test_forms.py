"""Opening, timeouts, fairness, cursors and stores for asyncio."""

import asyncio
import contextlib
from datetime import timedelta

import pyarrow as pa
import pytest

import kstore
from tests.embedded.logs import fill, first_segment, flip, offsets
from tests.embedded.reading.test_isolation import Transactions


async def listed(records):
    return offsets([record async for record in records])


def test_open_works_with_async_with_await_and_create_task(tmp_path):
    async def main():
        async with kstore.AsyncLog.open(tmp_path) as log:
            await log.append("one")
        with pytest.raises(kstore.ClosedError):
            await log.append("closed")
        for wrap in (asyncio.create_task, asyncio.ensure_future, lambda opening: asyncio.wait_for(opening, 30)):
            async with await wrap(kstore.AsyncLog.open(tmp_path)) as log:
                assert (await log[-1]).value == b"one"

    asyncio.run(main())
    asyncio.run(asyncio.run(kstore.AsyncLog.open(tmp_path)).close())


def test_iteration_limit_and_timeout(writer, readable):
    async def main():
        log = kstore.AsyncReadonlyLog(readable)
        assert await listed(log) == await listed(log.follow(0, timeout_s=0)) == [0, 1, 2]
        assert await listed(log.read(1, limit=1)) == [1]
        assert await listed(log.follow(timeout_s=timedelta(milliseconds=5))) == []
        with pytest.raises(TypeError, match="not iterable"):
            list(log)

    fill(writer, 3)
    asyncio.run(main())


@pytest.mark.parametrize("isolation", ["read_uncommitted", "read_committed"])
@pytest.mark.parametrize("with_cursor", [False, True])
def test_iterator_survives_timeouts_without_losing_a_record(writer, readable, isolation, with_cursor, tmp_path):
    async def main():
        log = kstore.AsyncReadonlyLog(readable)
        records = (log.cursor(path=tmp_path / "place") if with_cursor else log).follow(isolation=isolation)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(anext(records), 0.01)
        found = []
        for turns in range(60):
            fill(writer, 2)
            step = asyncio.ensure_future(anext(records))
            for _ in range(turns % 12):
                await asyncio.sleep(0)
            step.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                found.append(await step)
            found.append(await anext(records))
        found += [await anext(records) for _ in range(120 - len(found))]
        assert offsets(found) == list(range(120))

    asyncio.run(main())


def test_second_task_on_one_iterator_is_refused(writer):
    async def main():
        async with contextlib.aclosing(kstore.AsyncLog(writer).follow()) as records:
            first = asyncio.ensure_future(anext(records))
            await asyncio.sleep(0)
            with pytest.raises(RuntimeError, match="another task"):
                await anext(records)
            fill(writer, 2)
            assert (await first).offset == 0
        assert await listed(records) == []

    asyncio.run(main())


def test_many_appends_let_other_tasks_run_and_keep_their_order(writer):
    async def main():
        log, has_run = kstore.AsyncLog(writer), asyncio.Event()
        asyncio.get_running_loop().call_soon(has_run.set)
        while not has_run.is_set():
            assert await log.append(b"") < 10_000
        first = log.end_offset
        assert await asyncio.gather(*(log.append(b"") for _ in range(3000))) == list(range(first, first + 3000))

    asyncio.run(main())


def test_cursor_commits_and_reports_a_lost_place(writer):
    async def main():
        log = kstore.AsyncLog(writer)
        cursor = log.cursor("mailer")
        assert await listed(cursor.read(limit=2)) == [0, 1]
        await cursor.commit()
        assert await listed(cursor) == await listed(cursor.follow(timeout_s=0)) == [2, 3]
        await log.truncate_to(1)
        with pytest.raises(kstore.CursorError, match="reset"):
            await listed(cursor)
        await cursor.reset()
        assert cursor.offset == 0

    fill(writer, 4)
    asyncio.run(main())


def test_store(tmp_path):
    async def main():
        async with kstore.AsyncLogStore.open(tmp_path) as store:
            await store.create("orders")
            await store.create("other")
            await store.grow("orders", 2)
            await store.configure("orders", retention_ms=timedelta(days=1))
            await store.delete("other")
            log = store.log("orders", store.partition_for("orders", "key"), compression="lz4")
            await log.append("value", key="key")
            await store.flush()
            await store.tend()
            assert (store.topics, list(store), "other" in store, log.flushed_offset) == (
                {"orders": 2},
                ["orders"],
                False,
                1,
            )
            async with kstore.AsyncLogStore.open(tmp_path, readonly=True) as reading:
                assert await listed(reading.log("orders", log.partition)) == [0]
                assert pa.table(await reading.scan("orders")) == pa.table(await log.scan())
        with pytest.raises(kstore.ClosedError):
            await log.append("closed")

    asyncio.run(main())


def test_concurrent_commits_are_stored_in_the_order_of_their_calls(writer):
    async def main():
        cursor = kstore.AsyncLog(writer).cursor("mailer")
        await asyncio.gather(*(cursor.commit(record) for record in writer))
        assert cursor.offset == 20

    fill(writer, 20)
    asyncio.run(main())


def test_iterator_does_not_go_on_after_an_invalid_record(writer):
    async def main():
        records = kstore.AsyncLog(writer).read()
        for _ in range(2):
            with pytest.raises(kstore.CorruptRecordError):
                await anext(records)

    fill(writer, 2)
    flip(first_segment(writer), 65)
    asyncio.run(main())


def test_commits_on_the_loop_keep_their_order_with_those_in_a_thread(writer):
    async def main():
        cursor = kstore.AsyncLog(writer).cursor("mailer")
        await cursor.reset()
        await asyncio.gather(cursor.commit(writer[0], flush=True), cursor.commit(writer[1]))
        assert cursor.offset == 2

    fill(writer, 3)
    asyncio.run(main())


def test_commit_passes_a_transaction_marker(writer):
    async def main():
        cursor = kstore.AsyncLog(writer).cursor("mailer")
        await cursor.reset()
        records = cursor.read()
        await anext(records)
        await cursor.commit()
        assert cursor.offset == 2

    transactions = Transactions(writer)
    transactions.write(7)
    transactions.end(7, commit=True)
    asyncio.run(main())


def test_commits_in_a_row_let_other_tasks_run(writer, monkeypatch):
    async def main():
        cursor, ran = kstore.AsyncLog(writer).cursor("mailer"), []
        await cursor.reset()
        asyncio.get_running_loop().call_soon(ran.append, True)
        await cursor.commit(writer[0])
        assert ran

    monkeypatch.setattr("kstore.embedded.aio.cursor.LONGEST_TURN_S", 0)
    fill(writer, 1)
    asyncio.run(main())
