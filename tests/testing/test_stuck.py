"""`reset` and `close` of a broker in the test's own process give up instead of hanging."""

import threading

import pytest

import kstore
from kstore.testing import EphemeralBroker, stuck
from tests.judge.java import wait_until


@pytest.mark.parametrize("name", ["reset", "close"])
def test_stuck_call_fails_and_names_the_way_out(name, monkeypatch):
    broker, released = EphemeralBroker(), threading.Event()
    broker._node.context.loop.call_soon_threadsafe(released.wait, 120)
    try:
        for limit_s in (0.1, 1000):  # the second call does not wait again
            monkeypatch.setattr(stuck, "STUCK_AFTER_S", limit_s)
            with pytest.raises(kstore.ClosedError, match=rf"^{name}\(\) has made no progress.*process=True"):
                getattr(broker, name)()
    finally:
        released.set()
    assert broker._watchdog._stuck[name].wait(60)
    broker.close()


def test_watchdog_leaves_no_thread():
    before = set(threading.enumerate())
    stuck.Watchdog().run("close", threading.current_thread)
    wait_until(lambda: set(threading.enumerate()) <= before, timeout=60, what="the end of the thread")
