"""Threads with event loops of their own share a durable log, and writers with conflicts wait instead of spinning."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest

import kstore


@pytest.fixture(params=["single", "shared", "broker"])
def log(request, tmp_path):
    if request.param == "broker":
        with kstore.Broker(tmp_path) as broker:
            broker.create("orders")
            yield broker.log("orders")
    else:
        with kstore.Log.open(tmp_path, shared=request.param == "shared") as log:
            yield log


def test_each_request_has_its_own_loop(log):
    async def serve():
        offsets = await asyncio.wait_for(asyncio.gather(wrapped.append("a"), wrapped.append("b")), 60)
        assert log.end_offset > max(offsets)
        await wrapped.flush()
        return offsets

    wrapped = kstore.AsyncLog(log)
    with ThreadPoolExecutor(4) as threads:
        results = list(threads.map(lambda _: asyncio.run(serve()), range(40)))
    assert sorted(offset for each in results for offset in each) == list(range(80))


def test_conflict_of_a_task_is_raised_only_when_the_other_record_is_visible(log):
    async def add():
        while True:
            try:
                return await wrapped.append("+1", expected_offset=wrapped.end_offset)
            except kstore.OffsetConflictError as conflict:
                actual = conflict.actual
            assert wrapped.end_offset >= actual

    async def main():
        return await asyncio.gather(*(add() for _ in range(5)))

    wrapped = kstore.AsyncLog(log)
    assert sorted(asyncio.run(main())) == list(range(5))


def test_conflict_of_a_thread_is_raised_only_when_the_other_record_is_visible(log):
    def add(_):
        while True:
            try:
                return log.append("+1", expected_offset=log.end_offset)
            except kstore.OffsetConflictError as conflict:
                actual = conflict.actual
            assert log.end_offset >= actual

    with ThreadPoolExecutor(4) as threads:
        assert sorted(threads.map(add, range(40))) == list(range(40))
