"""Runs many calls in a few threads, and logs the progress."""

import logging
import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress

from kstore._native.signals import uninterrupted

logger = logging.getLogger(__name__)

REPORT_SECONDS = 5


def run_all(calls: Sequence[Callable[[], None]], threads: int, what: str) -> None:
    """Runs all calls in up to `threads` threads, including this one. Raises the first error when all have ended.

    `what` is the word for the log: "loaded 10 of 20 partitions".
    """
    total = len(calls)
    remaining = deque(calls)
    errors: list[BaseException] = []
    next_report = time.monotonic() + REPORT_SECONDS

    def work() -> None:
        nonlocal next_report
        while remaining and not errors:
            try:
                call = remaining.popleft()
            except IndexError:
                return
            try:
                call()
            except BaseException as error:
                errors.append(error)
            if time.monotonic() > next_report:
                next_report = time.monotonic() + REPORT_SECONDS
                logger.info("%s %d of %d partitions", what, total - len(remaining), total)

    helpers = [threading.Thread(target=work, name=f"log-{what}-{i}") for i in range(min(threads, total) - 1)]
    try:
        uninterrupted(_start, helpers)
        work()
    except BaseException as error:
        errors.append(error)
    finally:
        # Even after Ctrl-C no helper may be at work when the caller unlocks the directory.
        uninterrupted(_join, helpers)
    if errors:
        raise errors[0]


def _start(threads: list[threading.Thread]) -> None:
    """Stops at the first thread that the system refuses (`ulimit -u`), because the caller can do all the work."""
    with suppress(RuntimeError):
        for thread in threads:
            thread.start()


def _join(threads: list[threading.Thread]) -> None:
    for thread in threads:
        if thread.is_alive():
            thread.join()
