"""Waits in the thread of a test for something that brokers or clients do in other threads."""

from __future__ import annotations  # `inspect.signature` must not evaluate the names that are imported late.

import functools
from collections.abc import Callable, Coroutine

from kstore._native.system_clock import SystemClock
from kstore.testing.child.threads import Flag, start_thread

# Default time for clients, and the time for the brokers' own work, which takes milliseconds on an idle machine.
CLIENT_TIMEOUT_S = 10.0
BROKER_TIMEOUT_S = 30.0
FIRST_PAUSE_S, LONGEST_PAUSE_S = 0.0005, 0.02


def poll[Value](find: Callable[[], Value], timeout_s: float) -> Value:
    """Calls `find` until its result is true or the time is over. Returns the last result."""
    clock = SystemClock()  # not time.monotonic, which the test may have frozen
    deadline_ms = clock.monotonic_ms() + 1000 * timeout_s
    pause_s = FIRST_PAUSE_S
    while not (found := find()) and clock.monotonic_ms() < deadline_ms:
        Flag().wait(pause_s)  # not time.sleep, which the test may have mocked
        pause_s = min(1.5 * pause_s, LONGEST_PAUSE_S)
    return found


def wait_for[Value](what: str, find: Callable[[], Value | None], timeout_s: float = BROKER_TIMEOUT_S) -> Value:
    """Returns the first true result of `find`. Raises AssertionError."""
    found = poll(find, timeout_s)
    if not found:
        raise AssertionError(f"waited {timeout_s:g} s for {what}")
    return found


def in_thread[**Arguments, Value](
    call: Callable[Arguments, Value],
) -> Callable[Arguments, Coroutine[None, None, Value]]:
    """The async form of a waiting call. The test's event loop continues meanwhile, with the tested code."""

    @functools.wraps(call)
    async def wait(*arguments: Arguments.args, **options: Arguments.kwargs) -> Value:
        __tracebackhide__ = True
        from asyncio import futures
        from concurrent.futures import Future
        from contextvars import copy_context

        # As `asyncio.to_thread`, which hangs while a test mocks `threading.Thread`.
        context, result = copy_context(), Future[Value]()

        def run() -> None:
            if result.set_running_or_notify_cancel():
                try:
                    result.set_result(context.run(call, *arguments, **options))
                except BaseException as error:
                    result.set_exception(error)

        awaited = futures.wrap_future(result)
        start_thread(run)
        return await awaited

    return wait
