"""The first signal takes effect between two steps, a second one at once."""

import signal
from collections.abc import Iterator

import pytest

from kstore.cli.terminal.held_signals import HeldSignals


@pytest.fixture(autouse=True)
def handlers() -> Iterator[None]:
    """SIGINT and SIGHUP raise KeyboardInterrupt during the test. Their handlers are restored afterwards."""
    before = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGHUP)}
    for number in before:
        signal.signal(number, signal.default_int_handler)
    yield
    for number, handler in before.items():
        signal.signal(number, handler)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGHUP])
def test_signal_waits_for_the_end_of_a_step(number: signal.Signals) -> None:
    done = []

    def work(signals: HeldSignals) -> None:
        for item in signals.read([1, 2, 3]):
            if item == 2:
                signal.raise_signal(number)
            done.append(item)

    with HeldSignals() as signals:
        with pytest.raises(KeyboardInterrupt):
            work(signals)
        signal.raise_signal(signal.SIGHUP)  # ignored from now on
    assert done == [1, 2]
    assert signal.getsignal(number) == signal.SIG_DFL


def test_second_signal_takes_effect_at_once() -> None:
    with HeldSignals() as signals:
        signal.raise_signal(signal.SIGINT)
        assert signals.is_asked
        with pytest.raises(KeyboardInterrupt):
            signal.raise_signal(signal.SIGINT)


def test_signal_ends_the_wait_for_input() -> None:
    def wait() -> Iterator[int]:
        yield 1
        signal.raise_signal(signal.SIGINT)
        raise AssertionError("the wait went on")

    with HeldSignals() as signals, pytest.raises(KeyboardInterrupt):
        assert list(signals.read(wait())) == [1]


def test_handlers_are_restored() -> None:
    with HeldSignals() as signals:
        assert list(signals.read([1])) == [1]
    assert signal.getsignal(signal.SIGINT) is signal.default_int_handler
