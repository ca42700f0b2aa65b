"""The threads of checks and repairs."""

import asyncio
import threading
from types import SimpleNamespace

import pytest

from kstore.server.healing.workers import OutdatedError, Workers


def test_cancelled_caller_waits_for_its_thread_and_logs_no_error(caplog):
    is_running, is_released, has_ended = threading.Event(), threading.Event(), threading.Event()

    def check():
        is_running.set()
        is_released.wait(60)
        has_ended.set()
        raise OutdatedError

    async def cancel():
        loop = asyncio.get_running_loop()
        replicas = SimpleNamespace(logs=SimpleNamespace(dirs=[]))
        workers = Workers(SimpleNamespace(loop=loop, start_task=loop.create_task, replicas=replicas))
        task = loop.create_task(workers.run(check))
        await asyncio.to_thread(is_running.wait, 60)
        task.cancel()
        loop.call_soon(is_released.set)
        with pytest.raises(asyncio.CancelledError):
            await task
        assert has_ended.is_set()
        await workers.stop()

    asyncio.run(cancel())
    assert caplog.text == ""
