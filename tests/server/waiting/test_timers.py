"""Timers share one timer of the event loop for each length. The loop here has a clock that the test sets."""

import pytest

from kstore.server.waiting.purgatory_core import Timers


class Loop:
    """An event loop without time: `advance` runs the calls that are due, and keeps their errors as a loop does."""

    def __init__(self):
        self.now = 100.0
        self.calls = []
        self.errors = []

    def time(self):
        return self.now

    def call_later(self, delay, callback, *arguments):
        self.calls.append((self.now + delay, callback, arguments))

    def advance(self, seconds):
        end = self.now + seconds
        while due := [call for call in self.calls if call[0] <= end]:
            call = min(due, key=lambda each: each[0])
            self.calls.remove(call)
            self.now = max(self.now, call[0])
            try:
                call[1](*call[2])
            except RuntimeError as error:
                self.errors.append(str(error))
        self.now = end


@pytest.fixture
def loop():
    return Loop()


@pytest.fixture
def timers(loop):
    return Timers(loop)


def test_timers_of_one_length_expire_in_order_of_their_start(loop, timers):
    expired = []
    for name in "abc":
        timers.start(1_000, expired.append, name)
        loop.advance(0.25)
    assert len(loop.calls) == 1, "they share a timer of the loop"
    loop.advance(0.25)
    assert expired == ["a"]
    loop.advance(0.25)
    assert expired == ["a", "b"]
    loop.advance(0.25)
    assert expired == ["a", "b", "c"]
    assert loop.calls == []


def test_timers_of_other_lengths_do_not_wait_for_each_other(loop, timers):
    expired = []
    for delay_ms in (3_000, 1_000, 2_000, 0):
        timers.start(delay_ms, expired.append, delay_ms)
    loop.advance(0)
    assert expired == [0]
    loop.advance(5)
    assert expired == [0, 1_000, 2_000, 3_000]


def test_cancelled_timer_does_not_expire(loop, timers):
    expired = []
    first, second, third = (timers.start(1_000, expired.append, name) for name in "abc")
    second.cancel()
    second.cancel()
    loop.advance(1)
    assert expired == ["a", "c"]
    first.cancel()
    third.cancel()
    assert loop.calls == []


def test_new_timer_after_all_were_cancelled_has_its_whole_time(loop, timers):
    expired = []
    timers.start(1_000, expired.append, "cancelled").cancel()
    loop.advance(0.75)
    timers.start(1_000, expired.append, "new")
    loop.advance(0.75)
    assert expired == []
    loop.advance(0.25)
    assert expired == ["new"]


def test_callback_cancels_another_timer_that_is_due(loop, timers):
    expired = []

    def cancel_second(name):
        expired.append(name)
        second.cancel()

    timers.start(1_000, cancel_second, "first")
    second = timers.start(1_000, expired.append, "second")
    timers.start(1_000, expired.append, "third")
    loop.advance(1)
    assert expired == ["first", "third"]


def test_callback_starts_another_timer_of_the_same_length(loop, timers):
    expired = []

    def start_again(name):
        expired.append(name)
        timers.start(1_000, expired.append, "again")

    timers.start(1_000, start_again, "first")
    loop.advance(1)
    assert expired == ["first"]
    loop.advance(1)
    assert expired == ["first", "again"]
    assert loop.calls == []


def test_failing_callback_does_not_lose_the_other_timers(loop, timers):
    expired = []

    def fail(name):
        raise RuntimeError(name)

    for callback, name in (
        (expired.append, "a"),
        (fail, "b"),
        (expired.append, "c"),
        (fail, "d"),
        (expired.append, "e"),
    ):
        timers.start(1_000, callback, name)
    loop.advance(1)
    assert (expired, loop.errors) == (["a", "c", "e"], ["b", "d"])
    assert loop.calls == []
