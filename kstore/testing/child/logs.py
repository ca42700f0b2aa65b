"""Brings the brokers' log records to the handlers of the test's process, at the levels that are set there.

A broker waits until its record is handled. So when a client has a response, `caplog` has the records of its request.
"""

import logging
import threading
from collections.abc import Callable
from contextlib import suppress
from queue import SimpleQueue
from typing import Any, NamedTuple

from kstore.testing.child.channel import Channel

# The beginnings of the names of the child's loggers. The authorizer's logger has Kafka's name.
PACKAGES = ("kstore", "kafka", "kazoo", "asyncio")
# The test's process handles nothing while a client holds its GIL, and that client may be waiting for the broker.
HANDLING_TIMEOUT_S = 1.0


class Levels(NamedTuple):
    by_logger: dict[str, int]
    disabled: int


def _loggers() -> list[logging.Logger]:
    found = [each for name, each in logging.root.manager.loggerDict.copy().items() if name.startswith(PACKAGES)]
    return [logging.root, *(each for each in found if isinstance(each, logging.Logger))]


# --- in the test's process ---


class _LevelWatch(dict[int, bool]):
    """Replaces the cache of a logger. `logging` has no hook for levels, but it clears all caches after each change."""

    def __init__(self, on_change: Callable[[Levels], object]) -> None:
        self._on_change = on_change
        self._known: Levels | None = None

    def clear(self) -> None:
        super().clear()
        levels = Levels({each.name: each.level for each in _loggers() if each.level}, logging.root.manager.disable)
        if levels != self._known:
            # This runs within `setLevel` of any test, which must not fail because of a broker.
            with suppress(Exception):
                self._on_change(levels)
                self._known = levels


def watch_levels(on_change: Callable[[Levels], object]) -> None:
    """Calls `on_change` now and after each change, until the next call of this function."""
    watch = logging.root.manager.getLogger(__name__)._cache = _LevelWatch(on_change)  # type: ignore[attr-defined]
    watch.clear()


def handle_record(fields: dict[str, Any]) -> None:
    # A handler or a filter of the test must not end the thread, not even with `pytest.fail`.
    with suppress(BaseException):
        if (factory := logging.getLogRecordFactory()) is logging.LogRecord:
            record = logging.LogRecord.__new__(logging.LogRecord)  # the constructor would call the test's clock
        else:
            record = factory(*map(fields.get, ("name", "levelno", "pathname", "lineno", "msg", "args", "exc_info")))
        vars(record).update(fields)
        logging.root.manager.getLogger(record.name).handle(record)


# --- in the child ---


def set_levels(levels: Levels) -> None:
    for name in {*levels.by_logger, *(each.name for each in _loggers())}:
        logging.getLogger(name).setLevel(levels.by_logger.get(name, logging.NOTSET))
    logging.disable(levels.disabled)


class RecordSender(logging.Handler):
    def __init__(self) -> None:
        super().__init__()
        self._queue: SimpleQueue[tuple[dict[str, object], threading.Event]] = SimpleQueue()
        # The last record whose wait has timed out. No record waits before the test's process has handled that one.
        self._late: threading.Event | None = None

    def emit(self, record: logging.LogRecord) -> None:
        self.format(record)  # sets `message` and `exc_text`
        handled = threading.Event()
        self._queue.put(({**vars(record), "msg": record.message, "args": (), "exc_info": None}, handled))
        if (self._late is None or self._late.is_set()) and not handled.wait(HANDLING_TIMEOUT_S):
            self._late = handled

    def send_all(self, channel: Channel) -> None:
        """Raises EOFError when the test's process is gone."""
        try:
            while True:
                fields, handled = self._queue.get()
                try:
                    channel.send(fields)
                    channel.receive()
                finally:
                    handled.set()
        finally:
            logging.root.removeHandler(self)
