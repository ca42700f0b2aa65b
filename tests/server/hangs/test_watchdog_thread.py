"""The thread of the watchdog. The simulator replaces it."""

import asyncio
import io
import logging
import threading

import pytest

from kstore.server.hangs.watchdog_thread import WatchdogThread


def test_thread_runs_while_the_loop_is_stuck_in_the_logger(monkeypatch: pytest.MonkeyPatch) -> None:
    handler, has_logged = logging.StreamHandler(io.StringIO()), threading.Event()
    monkeypatch.setattr(logging.getLogger(), "handlers", [handler])

    async def watch() -> None:
        logging.getLogger("kstore.client").error("a login has failed")
        await asyncio.to_thread(logging.getLogger("kazoo").error, "connection dropped")
        has_logged.set()
        await asyncio.Event().wait()

    async def serve() -> None:
        thread = WatchdogThread()
        with handler.lock:
            thread.start(watch)
            assert has_logged.wait(30)
        await thread.stop()

    asyncio.run(serve())
    assert handler.stream.getvalue() == "a login has failed\nconnection dropped\n"
    assert handler.filters == []
