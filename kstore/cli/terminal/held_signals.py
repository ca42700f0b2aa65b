"""Delays signals that end a command while it writes.

The first signal takes effect between two steps. Otherwise a record could be queued but not counted, and the next run
would write it again. A second signal takes effect at once. Another SIGHUP is ignored, because shell and kernel both
send one when a terminal is closed.
"""

import signal
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from types import FrameType, TracebackType
from typing import Self


class HeldSignals:
    def __init__(self) -> None:
        self.is_asked = False  # a signal has arrived
        self._handlers: dict[int, Callable[[int, FrameType | None], object]] = {}
        self._held: int | None = None
        self._is_reading = False

    def __enter__(self) -> Self:
        if threading.current_thread() is threading.main_thread():
            for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
                handler = signal.getsignal(number)
                if callable(handler):
                    self._handlers[number] = handler
                    signal.signal(number, self._on_signal)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        for number, handler in self._handlers.items():
            # Restore the handler. After a signal use the default action, because no work is left to protect.
            signal.signal(number, signal.SIG_DFL if self.is_asked else handler)

    def read[Item](self, items: Iterable[Item]) -> Iterator[Item]:
        """Yields `items`. A signal that arrives while waiting for the next item is raised at once."""
        iterator = iter(items)
        while True:
            self._is_reading = True
            try:
                self.raise_held()
                item = next(iterator)
            except StopIteration:
                return
            finally:
                self._is_reading = False
            yield item

    @contextmanager
    def holding(self) -> Iterator[None]:
        """Delays a signal during a step that `read` runs while it waits for the next item."""
        was_reading, self._is_reading = self._is_reading, False
        try:
            yield
        finally:
            self._is_reading = was_reading
        self.raise_held()

    def raise_held(self) -> None:
        """Raises KeyboardInterrupt if a signal was delayed."""
        number, self._held = self._held, None
        if number is not None:
            self._raise(number, None)

    def _on_signal(self, number: int, frame: FrameType | None) -> None:
        if self.is_asked and number == signal.SIGHUP:
            return
        is_first, self.is_asked = not self.is_asked, True
        if is_first and not self._is_reading:
            self._held = number
        else:
            self._raise(number, frame)

    def _raise(self, number: int, frame: FrameType | None) -> None:
        try:
            self._handlers[number](number, frame)
        finally:
            signal.signal(number, self._on_signal)  # the handler may have restored the default
