"""Signal handlers that wait for the end of a change."""

import os
import signal
import socket
import threading
from collections.abc import Iterator

import pytest

from kstore._native.signals import uninterrupted

SIGNALS = (signal.SIGUSR1, signal.SIGUSR2)


@pytest.fixture
def events() -> Iterator[list[object]]:
    """Gets the number of each signal."""
    events: list[object] = []
    previous = [signal.signal(each, lambda number, _: events.append(number)) for each in SIGNALS]
    yield events
    for number, handler in zip(SIGNALS, previous, strict=True):
        signal.signal(number, handler)


def test_handlers_run_after_the_outermost_call(events: list[object]) -> None:
    def change() -> str:
        for number in SIGNALS:
            uninterrupted(signal.raise_signal, number)
        events.append("changed")
        return "result"

    handlers = [signal.getsignal(number) for number in SIGNALS]
    assert uninterrupted(change) == "result"
    assert events == ["changed", *SIGNALS]
    assert [signal.getsignal(number) for number in SIGNALS] == handlers


def test_handler_that_raises_keeps_no_other_from_running(events: list[object]) -> None:
    signal.signal(signal.SIGUSR1, signal.default_int_handler)
    with pytest.raises(KeyboardInterrupt):
        uninterrupted(lambda: [signal.raise_signal(number) for number in SIGNALS])
    assert events == [signal.SIGUSR2]


def test_handler_that_is_set_meanwhile_stays(events: list[object]) -> None:
    uninterrupted(signal.signal, signal.SIGUSR1, signal.SIG_IGN)
    assert signal.getsignal(signal.SIGUSR1) == signal.SIG_IGN


def test_event_loop_learns_of_a_signal_once(events: list[object]) -> None:
    reading, writing = socket.socketpair()
    with reading, writing:
        writing.setblocking(False)
        previous = signal.set_wakeup_fd(writing.fileno())
        try:
            uninterrupted(signal.raise_signal, signal.SIGUSR1)
        finally:
            signal.set_wakeup_fd(previous)
        assert reading.recv(10) == bytes([signal.SIGUSR1])


def test_other_threads_defer_nothing(events: list[object]) -> None:
    thread = threading.Thread(target=lambda: events.append(uninterrupted(signal.getsignal, signal.SIGUSR1)))
    thread.start()
    thread.join()
    assert events == [signal.getsignal(signal.SIGUSR1)]


@pytest.mark.full
def test_child_that_is_forked_meanwhile_has_the_handlers(events: list[object]) -> None:
    def fork() -> int:
        if not (child := os.fork()):
            signal.raise_signal(signal.SIGUSR1)
            os._exit(len(events))
        return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])

    assert uninterrupted(fork) == 1
