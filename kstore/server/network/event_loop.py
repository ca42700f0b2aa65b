"""The event loop of `kstore-server`: asyncio's, which sleeps in the poller.

The poller serves the sockets of clients and other brokers, and runs callbacks and the steps of tasks. It returns only
when the loop has a timer or a descriptor that is due. So a request needs no turn of asyncio's loop, even if it waits.
"""

import asyncio
import logging
import selectors
import signal
import socket
import traceback
from collections import deque
from collections.abc import Callable
from concurrent.futures import Executor
from contextvars import Context
from functools import partial
from typing import Any

from kstore._native.system_clock import monotonic_s
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.server.connections.callbacks import Callbacks
from kstore.server.connections.poller import Poller
from kstore.server.lazy_threads import LazyThreads

# An upper limit for one sleep, which has to fit the system call.
MAX_WAIT_S = 3600.0
NAME_THREADS = 4
# The most threads that asyncio gives a loop by default.
WORK_THREADS = 32


class PollerSelector(selectors.DefaultSelector):
    poller: Poller | None = None
    callbacks: Callbacks

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if self.poller is None:
            return super().select(timeout)
        timeout_s = MAX_WAIT_S if timeout is None else min(max(timeout, 0), MAX_WAIT_S)
        return super().select(0) if self.poller.serve(timeout_s, self.callbacks) else []


class BrokerLoop(asyncio.SelectorEventLoop):
    """A new timer and a stop are reported to the poller, because they may come from a request."""

    time = staticmethod(monotonic_s)
    # asyncio's socket, through which other threads wake the loop.
    _csock: socket.socket
    _ssock: socket.socket
    _write_to_self: Callable[[], None]
    # asyncio's queue of callbacks.
    _ready: deque[asyncio.Handle]

    def __init__(self) -> None:
        self._waits = PollerSelector()
        # A slow name server and a hung disk must not take each other's threads.
        self._name_threads = LazyThreads("host-name", NAME_THREADS)
        # asyncio's own executor fails if the system refuses a thread.
        self._work_threads = LazyThreads("work", WORK_THREADS)
        self._handlers: dict[int, object] = {}
        self._completions: deque[Callable[[], object]] = deque()
        self._polled_readers: dict[int, Callable[[], object]] = {}
        self._failures = RateLimitedLogger(logging.getLogger("asyncio"))
        super().__init__(self._waits)
        self._waits.callbacks = Callbacks(self, self._ready)
        self.call_soon = self._waits.callbacks.call_soon  # type: ignore[method-assign, assignment]
        self.remove_reader(self._ssock)
        self.add_polled_reader(self._ssock.fileno(), self._handle_wakeups)

    def sleep_in(self, poller: Poller | None) -> None:
        """None ends that, before the poller is closed."""
        readers = dict(self._polled_readers)
        for descriptor in readers:
            self.remove_polled_reader(descriptor)
        if poller is not None:
            poller.take_over(self._waits.fileno())
        elif self._waits.poller is not None:
            self._waits.poller.return_within(0)
        self._waits.poller = poller
        for descriptor, callback in readers.items():
            self.add_polled_reader(descriptor, callback)

    def add_polled_reader(self, descriptor: int, callback: Callable[[], object]) -> None:
        """Like `add_reader`, but the poller itself calls `callback`, as it calls the handler of a request."""
        self._polled_readers[descriptor] = callback
        if (poller := self._waits.poller) is None:
            self.add_reader(descriptor, callback)
        else:
            poller.add_reader(descriptor, partial(poller.call_in_turn, callback))

    def remove_polled_reader(self, descriptor: int) -> None:
        del self._polled_readers[descriptor]
        (self._waits.poller or self).remove_reader(descriptor)

    def complete_threadsafe(self, completion: Callable[[], object]) -> None:
        """Like `call_soon_threadsafe`, but the poller calls `completion` itself, as it calls the handler of a request.

        So a response that has waited for a thread needs no turn of the loop.
        """
        self._completions.append(completion)
        self._write_to_self()

    def _handle_wakeups(self) -> None:
        """Empties the socket, and calls the completions.

        The bytes mean nothing, because the work is already queued. Any rest causes another call.
        """
        try:
            self._ssock.recv(4096)
        except BlockingIOError, InterruptedError:
            return
        for _ in range(len(self._completions)):
            try:
                self._completions.popleft()()
            except Exception as error:
                self.call_exception_handler({"message": "a completion failed", "exception": error})

    def default_exception_handler(self, context: dict[str, Any]) -> None:
        """Limits the rate of the reports, because a callback may fail in every turn, as when memory has run out."""
        error = context.get("exception")
        if isinstance(error, Exception):
            places = [(frame.f_code.co_filename, line) for frame, line in traceback.walk_tb(error.__traceback__)]
            details = {key: value for key, value in context.items() if key not in ("message", "exception")}
            subject = (type(error), *places[-1:])
            self._failures.log(subject, logging.ERROR, "%s: %r", context["message"], details, exc_info=error)
        else:
            super().default_exception_handler(context)

    def call_at[*Arguments](
        self,
        when: float,
        callback: Callable[[*Arguments], object],
        *arguments: *Arguments,
        context: Context | None = None,
    ) -> asyncio.TimerHandle:
        if self._waits.poller is not None:
            self._waits.poller.return_within(when - monotonic_s())
        return super().call_at(when, callback, *arguments, context=context)

    def stop(self) -> None:
        if self._waits.poller is not None:
            self._waits.poller.return_within(0)
        super().stop()

    def add_signal_handler[*Arguments](
        self, sig: int, callback: Callable[[*Arguments], object], *arguments: *Arguments
    ) -> None:
        """asyncio learns of a signal only from a byte in its socket, and so loses it while the wake-ups of other
        threads fill that socket. Here the byte only ends the sleep, and a handler in Python queues the callback."""
        handler = self._handlers[sig] = lambda _number, _frame: self.call_soon_threadsafe(callback, *arguments)
        signal.set_wakeup_fd(self._csock.fileno(), warn_on_full_buffer=False)
        signal.signal(sig, handler)
        signal.siginterrupt(sig, False)

    def remove_signal_handler(self, sig: int) -> bool:
        """Leaves a handler alone that has replaced ours."""
        if sig not in self._handlers:
            return False
        if signal.getsignal(sig) is self._handlers.pop(sig):
            signal.signal(sig, signal.default_int_handler if sig == signal.SIGINT else signal.SIG_DFL)
        if not self._handlers:
            signal.set_wakeup_fd(-1)
        return True

    def run_in_executor[*Arguments, Result](
        self, executor: Executor | None, func: Callable[[*Arguments], Result], *args: *Arguments
    ) -> asyncio.Future[Result]:
        return super().run_in_executor(executor or self._work_threads, func, *args)

    async def getaddrinfo(self, host: bytes | str | None, port: bytes | str | int | None, **options: int) -> Any:
        return await self.run_in_executor(self._name_threads, partial(socket.getaddrinfo, host, port, **options))

    def close(self) -> None:
        for number in list(self._handlers):
            self.remove_signal_handler(number)
        self._work_threads.shutdown()
        super().close()
        self._waits.callbacks.is_closed = True
        self._name_threads.close()
