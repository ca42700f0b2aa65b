"""The lock of a Monitor, which is the only way to use a Mutex from Python."""

import os
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from kstore._native.monitor import Monitor


def is_free_for_another_thread(monitor):
    calls = []
    with ThreadPoolExecutor(1) as pool:
        pool.submit(monitor.run_if_free, lambda: calls.append(True)).result()
    return bool(calls)


def test_threads_exclude_each_other_while_the_gil_is_released(tmp_path):
    monitor, counts = Monitor(), [0]

    def add_one():
        count = counts[0]
        os.stat(tmp_path)
        counts[0] = count + 1

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda _: [monitor.run_locked(add_one) for _ in range(300)], range(8)))
    assert counts == [2400]


def test_lock_is_free_after_as_many_releases_as_it_was_taken():
    monitor = Monitor()
    monitor.hold()
    monitor.hold()
    assert monitor.run_unlocked(is_free_for_another_thread, monitor)
    monitor.let_go()
    assert not is_free_for_another_thread(monitor)
    monitor.let_go()
    assert is_free_for_another_thread(monitor)
    with pytest.raises(RuntimeError, match="does not have"):
        monitor.let_go()


def test_busy_thread_does_not_starve_another(tmp_path):
    monitor, has_begun, is_done = Monitor(), threading.Event(), threading.Event()

    def keep_busy():
        while not is_done.is_set():
            monitor.run_locked(os.stat, tmp_path)
            has_begun.set()

    with ThreadPoolExecutor(1) as pool:
        pool.submit(keep_busy)
        has_begun.wait()
        monitor.run_locked(is_done.set)
    assert is_free_for_another_thread(monitor)


@pytest.mark.parametrize("is_step", [False, True])
def test_signal_ends_a_wait_and_leaves_the_lock_usable(is_step):
    monitor, is_interrupted, main = Monitor(), threading.Event(), threading.get_ident()

    def on_signal(number, frame):
        if frame.f_code is take.__code__ and not is_interrupted.is_set():
            is_interrupted.set()
            raise InterruptedError

    def take():
        return monitor.run_step(int) if is_step else monitor.hold()

    def send_signals():
        while not is_interrupted.wait(0.01):
            signal.pthread_kill(main, signal.SIGUSR1)
        monitor.let_go()

    previous = signal.signal(signal.SIGUSR1, on_signal)
    try:
        with ThreadPoolExecutor(1) as pool:
            pool.submit(monitor.hold).result()
            pool.submit(send_signals)
            with pytest.raises(InterruptedError):
                take()
        assert signal.getsignal(signal.SIGUSR1) is on_signal
    finally:
        signal.signal(signal.SIGUSR1, previous)
    assert is_free_for_another_thread(monitor)
