"""Makes calls to a store in daemon threads, so that they overlap, and so that a silent store delays no exit."""

import os
import sys
import threading
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future
from contextlib import suppress
from functools import partial

from kstore.errors import KstoreError

MAX_CALLS = 32
AHEAD_BYTES = 32 << 20
# Polars installs a signal handler with which Ctrl-C interrupts only a wait that has a timeout.
LONGEST_WAIT_S = 1_000_000


_of_thread = threading.local()


def is_abandoned() -> bool:
    """True in the thread of a call whose caller has stopped waiting for the result."""
    call: Call[object] | None = getattr(_of_thread, "call", None)
    return call is not None and call.is_abandoned


class Call[Result]:
    """Begins at once, in a thread of its own. Without that thread, for example after a fork, `result` does the work."""

    def __init__(self, work: Callable[[], Result]) -> None:
        self.is_abandoned = False
        self._work = work
        self._future: Future[Result] = Future()
        self._process_id: int | None = None
        if not sys.is_finalizing():
            with suppress(RuntimeError):
                threading.Thread(target=self._run, name="kstore-store", daemon=True).start()
                self._process_id = os.getpid()

    def _run(self) -> None:
        _of_thread.call = self
        try:
            self._future.set_result(self._work())
        except BaseException as error:
            self._future.set_exception(error)

    def result(self) -> Result:
        has_thread = self._process_id == os.getpid() and not sys.is_finalizing()
        try:
            return self._future.result(LONGEST_WAIT_S) if has_thread else self._work()
        finally:
            self.is_abandoned = True  # Ctrl-C may have ended the wait.


def map_ahead[Item, Result](
    work: Callable[[Item], Result],
    items: Iterable[Item],
    size_of: Callable[[Item], int] = lambda item: 0,
    ahead_bytes: int | None = None,
) -> Iterator[Result]:
    """Like `map`, but works on the next items meanwhile, until they reach MAX_CALLS or `ahead_bytes`."""
    calls: deque[tuple[Call[Result], int]] = deque()
    failure: KstoreError | None = None

    def until_failure() -> Iterator[Item]:
        """An error of `items` must not overtake the earlier results."""
        nonlocal failure
        try:
            yield from items
        except KstoreError as error:
            failure = error

    try:
        for item in until_failure():
            calls.append((Call(partial(work, item)), size_of(item)))
            while len(calls) >= MAX_CALLS or sum(size for _, size in calls) >= (ahead_bytes or AHEAD_BYTES):
                yield calls.popleft()[0].result()
        while calls:
            yield calls.popleft()[0].result()
    finally:
        for call, _ in calls:
            call.is_abandoned = True
    if failure is not None:
        raise failure
