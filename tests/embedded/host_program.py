"""A program that uses the library and is disturbed at one line of kstore's Python code. It keeps a model of its log."""

import os
import signal
import sys
import threading
from collections import defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import count
from types import FrameType
from typing import Any, NamedTuple

import kstore
from kstore._native.signals import Deferral

KSTORE = os.path.dirname(kstore.__file__)
# A segment has room for three single records.
OPTIONS: dict[str, Any] = {"segment_bytes": 400, "flush_messages": 3}


class Opened(NamedTuple):
    log: kstore.Log
    close: Callable[[], None]


Open = Callable[[str], Opened]


def open_log(path: str) -> Opened:
    log = kstore.Log.open(path, **OPTIONS)
    return Opened(log, log.close)


def open_shared_log(path: str) -> Opened:
    log = kstore.Log.open(path, shared=True, **OPTIONS)
    return Opened(log, log.close)


def open_compacted_log(path: str) -> Opened:
    log = kstore.Log.open(path, segment_bytes=800, flush_messages=1, cleanup_policy="compact")
    return Opened(log, log.close)


def open_store(path: str) -> Opened:
    return _log_of(kstore.LogStore.open(path))


def open_broker(path: str) -> Opened:
    return _log_of(kstore.Broker(path))


def _log_of(owner: kstore.LogStore | kstore.Broker) -> Opened:
    try:
        owner.create("log", exist_ok=True, **OPTIONS)
        return Opened(owner.log("log"), owner.close)
    except BaseException:
        owner.close()
        raise


class Lines:
    """Counts the lines of kstore that this thread runs, and calls `disturb` before the one with `number`."""

    def __init__(self, number: int, disturb: Callable[[], object]) -> None:
        self.count = 0
        self.place = "nowhere"
        self._number = number
        self._disturb = disturb

    @contextmanager
    def counted(self) -> Iterator[None]:
        previous = sys.gettrace()
        sys.settrace(self._on_call)
        try:
            yield
        finally:
            sys.settrace(previous)

    def _on_call(self, frame: FrameType, _event: str, _argument: object) -> Any:
        # Python ignores an exception in `__del__`.
        return self._on_line if frame.f_code.co_filename.startswith(KSTORE) and not _is_in_del(frame) else None

    def _on_line(self, frame: FrameType, event: str, _argument: object) -> Any:
        if event == "line":
            self.count += 1
            if self.count == self._number:
                self.place = f"{frame.f_code.co_filename}:{frame.f_lineno}"
                sys.settrace(None)
                self._disturb()
        return self._on_line


class NumberedLines(Lines):
    """Notes the numbers at which a run reaches each line of the source, while `is_wanted` returns True."""

    def __init__(self, is_wanted: Callable[[], bool]) -> None:
        super().__init__(0, lambda: None)
        self._is_wanted = is_wanted
        self.numbers: defaultdict[tuple[str, int], list[int]] = defaultdict(list)
        # The same for the lines at which a handler of SIGUSR1 runs at once.
        self.unguarded: defaultdict[tuple[str, int], list[int]] = defaultdict(list)
        # The numbers of each step that defers the handler. It runs at the step's end, whichever line gets the signal.
        self.steps: list[list[int]] = []
        self._handler: object = None

    def _on_line(self, frame: FrameType, event: str, argument: object) -> Any:
        if event == "line" and self._is_wanted():
            place, number = (frame.f_code.co_filename, frame.f_lineno), self.count + 1
            previous, self._handler = self._handler, signal.getsignal(signal.SIGUSR1)
            self.numbers[place].append(number)
            if not isinstance(self._handler, Deferral):
                self.unguarded[place].append(number)
            elif self._handler is previous:
                self.steps[-1].append(number)
            else:
                self.steps.append([number])
        return super()._on_line(frame, event, argument)


def _is_in_del(frame: FrameType | None) -> bool:
    while frame is not None and frame.f_code.co_filename.startswith(KSTORE):
        if frame.f_code.co_name == "__del__":
            return True
        frame = frame.f_back
    return False


class Program:
    """It goes on after KeyboardInterrupt. `refusals` are the errors that its calls have raised."""

    def __init__(self, path: str, open_it: Open) -> None:
        self._path = path
        self._open_it = open_it
        self._numbers = count()
        self._opened: Opened | None = None
        self._batch: kstore.Batch | None = None
        self._is_closing = False
        self.refusals: list[kstore.KstoreError] = []
        # The model: all values that were passed, and the offsets of those whose append has returned.
        self._passed: set[bytes] = set()
        self._returned: dict[bytes, int] = {}
        self._batched: dict[bytes, kstore.Pending] = {}
        self._committed = 0
        # The values whose append has raised ClosedError after a plain `close`.
        self._refused: set[bytes] = set()

    @property
    def _log(self) -> kstore.Log:
        assert self._opened is not None
        return self._opened.log

    def run(self) -> None:
        while self._opened is None:
            self._try(self._open)
        self._use_and_close(self._opened)

    def _use_and_close(self, opened: Opened) -> None:
        appends = [self._append] * 4
        steps = [*appends, self._truncate, self._extend, self._log.flush, self._read_with_cursor, self._begin_batch]
        steps += [*[self._append_to_batch] * 5, self._flush_batch, self._log.tend, *appends, self._follow]
        for step in [*steps, self._append_to_batch]:
            self._try(step)
        self._is_closing = True
        while not self._try(opened.close):
            pass

    def _try(self, step: Callable[[], object]) -> bool:
        """False if the step was interrupted."""
        try:
            step()
        except KeyboardInterrupt:
            return False
        except kstore.KstoreError as error:
            is_closed = isinstance(error, kstore.ClosedError)
            if self._opened is None and not is_closed:
                raise
            if not (self._is_closing and is_closed):
                self.refusals.append(error)
        return True

    # --- steps ---

    def _open(self) -> None:
        self._opened = self._open_it(self._path)

    def _value(self) -> bytes:
        self._passed.add(value := b"%050d" % next(self._numbers))
        return value

    def _append(self) -> None:
        value = self._value()
        self._returned[value] = self._log.append(value, key=value[-5:])

    def _extend(self) -> None:
        values = [self._value(), self._value()]
        messages = [kstore.Message(value, key=value[-5:]) for value in values]
        self._returned.update(zip(values, self._log.extend(messages), strict=True))

    def _truncate(self) -> None:
        if isinstance(self._log, kstore.SharedLog):
            return
        try:
            self._log.truncate_to(2)
        finally:
            self._returned = {value: offset for value, offset in self._returned.items() if offset < 2}

    def _read_with_cursor(self) -> None:
        cursor = self._log.cursor("reader")
        for record in cursor.read(limit=2):
            assert record.value in self._passed
            cursor.commit()
            self._committed = record.offset + 1

    def _follow(self) -> None:
        assert all(record.value in self._passed for record in self._log.follow(timeout_s=0))

    def _begin_batch(self) -> None:
        # Two records fill a batch, and the next one waits for the writer.
        self._batch = self._log.batch(linger_ms=3_600_000, batch_bytes=220, buffer_bytes=1)

    def _append_to_batch(self) -> None:
        if self._batch is not None:
            value = self._value()
            self._batched[value] = self._batch.append(value, key=value[-5:])

    def _flush_batch(self) -> None:
        if self._batch is not None:
            self._batch.flush()

    # --- handlers ---

    def is_worth_calling(self, handler: str) -> bool:
        """Until the log is open, `use` and `close` do nothing, and `close_and_leave` only interrupts."""
        return handler == "interrupt" or self._opened is not None

    def interrupt(self) -> None:
        raise KeyboardInterrupt

    def use(self) -> None:
        if self._opened is not None:
            for step in (self._append, self._append_to_batch, self._flush_batch, self._log.flush, self._log.tend):
                self._try(step)

    def close(self) -> None:
        if self._opened is not None:
            self._try(self._opened.close)

    def close_and_leave(self) -> None:
        self.close()
        raise KeyboardInterrupt

    # --- the comparison ---

    def compare(self) -> None:
        """Opens the log again, which needs its lock."""
        assert all(pending.done() for pending in self._batched.values())
        for value, pending in self._batched.items():
            with suppress(*([kstore.ClosedError] if self.refusals else [])):
                self._returned[value] = pending.result()
        log, close = self._open_it(self._path)
        try:
            records = list(log)
            found = {record.value: record.offset for record in records}
            assert list(found.values()) == list(range(len(records))), "a gap, or a record twice"
            assert found.keys() <= self._passed
            assert self._returned.items() <= found.items(), "a record is lost"
            assert self._refused.isdisjoint(found), "a refused record is stored, so a retry would double it"
            assert self._committed <= log.cursor("reader").offset <= len(records)
            assert log.append(b"after", key=b"after") == len(records)
        finally:
            close()


class BusyProgram(Program):
    """Two more threads append during each step and during `close`. Each key is new, so compaction leaves no gap."""

    APPENDERS = 2
    APPENDS_A_STEP = 6

    def _use_and_close(self, opened: Opened) -> None:
        self._turns = threading.Semaphore(0)
        with ThreadPoolExecutor(self.APPENDERS) as threads:
            appenders = [threads.submit(self._append_until_closed) for _ in range(self.APPENDERS)]
            try:
                for step in [self._append, opened.log.tend, opened.log.flush, self._append, opened.log.tend] * 2:
                    self._turns.release(self.APPENDS_A_STEP)
                    self._try(step)
            finally:
                self._is_closing = True
                self._turns.release(self.APPENDS_A_STEP)
                while not self._try(opened.close):
                    pass
                self._turns.release(self.APPENDERS)
        for appender in appenders:
            appender.result()

    def _append_until_closed(self) -> None:
        while self._turns.acquire():
            value = self._value()
            try:
                self._returned[value] = self._log.append(value, key=value[-5:])
            except kstore.ClosedError:
                self._refused.add(value)
                return
