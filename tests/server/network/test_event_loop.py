"""The event loop misses none of its own work while it sleeps in the poller."""

import asyncio
import socket
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from contextvars import ContextVar

import pytest

from kstore.server.background_tasks import BEAT_MS, pause_ms
from kstore.server.connections.loop_timer import LoopTimer
from kstore.server.durations import Durations
from kstore.server.network.event_loop import BrokerLoop
from tests.server.connections.test_poller import Polled


@pytest.fixture
def polled():
    polled = Polled(BrokerLoop())
    polled.loop.sleep_in(polled.poller)
    polled.loop.call_later(30, lambda: (polled.events.append("overslept"), polled.loop.stop()))
    yield polled
    polled.loop.sleep_in(None)
    polled.close()


def call_in_poller(polled, callback):
    ours, theirs = polled.pair()
    polled.poller.add_reader(ours.fileno(), lambda: (ours.recv(1), callback()))
    theirs.send(b"x")


def write_to_descriptor_of(loop, polled):
    ours, theirs = polled.pair()
    loop.add_reader(ours, loop.stop)
    theirs.send(b"x")


@pytest.mark.parametrize(
    "stop",
    [
        lambda loop, _: loop.stop(),
        lambda loop, _: loop.call_soon(loop.stop),
        lambda loop, _: loop.call_later(0.001, loop.stop),
        lambda loop, _: threading.Thread(target=loop.call_soon_threadsafe, args=(loop.stop,)).start(),
        lambda loop, _: loop.create_task(asyncio.sleep(0)).add_done_callback(lambda _: loop.stop()),
        write_to_descriptor_of,
        lambda loop, _: loop.complete_threadsafe(loop.stop),
        lambda loop, _: loop.complete_threadsafe(lambda: loop.call_soon(loop.stop)),
    ],
    ids=["stop", "callback", "timer", "thread", "task", "descriptor", "completion", "callback of a completion"],
)
def test_work_from_a_request_wakes_the_loop(polled, stop):
    call_in_poller(polled, lambda: stop(polled.loop, polled))
    polled.loop.run_forever()
    assert "overslept" not in polled.events


def test_task_of_a_request_needs_no_turn_of_asyncio(polled, monkeypatch):
    loop, run_once = polled.loop, polled.loop._run_once
    monkeypatch.setattr(loop, "_run_once", lambda: (polled.events.append("turn"), run_once()))

    async def wait():
        async with asyncio.timeout(60):
            for _ in range(10):
                await asyncio.sleep(0)
        loop.stop()

    call_in_poller(polled, lambda: loop.create_task(wait()))
    loop.run_forever()
    assert polled.events == ["turn"]


@pytest.mark.parametrize("is_in_poller", [False, True])
@pytest.mark.parametrize("is_debugged", [False, True])
def test_callbacks_behave_as_those_of_asyncio(polled, is_in_poller, is_debugged):
    loop, note, variable = polled.loop, polled.events.append, ContextVar("variable", default="unset")
    loop.set_debug(is_debugged)
    loop.slow_callback_duration = 0

    def queue():
        loop.call_soon(note, "first")
        loop.call_soon_threadsafe(note, "second")
        loop.call_soon(note, "cancelled").cancel()
        loop.call_soon_threadsafe(note, "cancelled").cancel()
        loop.call_soon(lambda: 1 / 0)
        loop.call_soon(lambda: (variable.set("inherited"), loop.call_soon(lambda: note(variable.get()))))
        loop.call_soon(lambda: note(variable.get()))
        loop.call_soon(loop.call_soon, sys.exit)

    call_in_poller(polled, queue) if is_in_poller else queue()
    with pytest.raises(SystemExit):
        loop.run_forever()
    events = [each for each in polled.events if each != "end"]
    assert events == ["first", "second", "division by zero", "unset", "inherited"]


def test_endless_callbacks_hold_up_neither_sockets_nor_timers(polled):
    def again():
        polled.loop.call_soon(again)

    def begin():
        again()
        call_in_poller(polled, lambda: polled.loop.call_later(0.001, polled.loop.stop))

    call_in_poller(polled, begin)
    polled.loop.run_forever()
    assert polled.events == []


def test_request_runs_between_the_long_steps_of_a_task(polled):
    async def work():
        for _ in range(3):
            call_in_poller(polled, lambda: polled.events.append("request"))
            end_s = time.monotonic() + 0.001
            while time.monotonic() < end_s:
                pass
            await asyncio.sleep(0)
            polled.events.append("step")
        polled.loop.stop()

    call_in_poller(polled, lambda: polled.loop.create_task(work()))
    polled.loop.run_forever()
    assert polled.events == 3 * ["request", "step"]


def test_closed_loop_refuses_callbacks():
    loop = BrokerLoop()
    loop.close()
    with pytest.raises(RuntimeError, match="closed"):
        loop.call_soon(int)


def test_loop_without_a_poller_calls_completions_also_after_one_has_failed():
    loop, done = BrokerLoop(), []
    loop.set_exception_handler(lambda _loop, context: done.append(str(context["exception"])))
    loop.complete_threadsafe(lambda: 1 / 0)
    for number in range(3):
        loop.complete_threadsafe(lambda number=number: done.append(number))
    threading.Thread(target=loop.complete_threadsafe, args=(loop.stop,)).start()
    loop.run_forever()
    loop.close()
    assert done == ["division by zero", 0, 1, 2]


@pytest.mark.parametrize("has_other_event", [False, True])
def test_completion_runs_within_one_turn(polled, has_other_event):
    if has_other_event:
        call_in_poller(polled, int)
    polled.loop.complete_threadsafe(lambda: (polled.events.append("completion"), polled.loop.stop()))
    polled.loop.run_forever()
    assert polled.events == ["completion", "end"]


def test_error_at_the_end_of_a_turn_is_logged_and_the_loop_goes_on(polled):
    polled.end_turn = lambda: 1 / 0
    for _ in range(2):
        call_in_poller(polled, lambda: polled.loop.call_soon(polled.loop.stop))
    polled.loop.run_forever()
    assert polled.events == ["division by zero"]


def test_timer_of_the_metrics_sees_a_blocked_loop(polled):
    delays = Durations()
    polled.poller.timer = LoopTimer(delays, time.monotonic_ns() - 2 * 10**9, time.thread_time_ns)
    polled.run_once()
    assert delays.seconds >= 1.5


def test_host_names_are_found_while_all_default_threads_hang(polled):
    release = threading.Event()
    polled.loop.set_default_executor(ThreadPoolExecutor(1))
    hung = polled.loop.run_in_executor(None, release.wait)
    try:
        found = polled.loop.run_until_complete(polled.loop.getaddrinfo("localhost", 1, family=socket.AF_INET))
    finally:
        release.set()
    polled.loop.run_until_complete(hung)
    assert found[0][4] == ("127.0.0.1", 1)


@pytest.mark.parametrize("interval_ms", [250, 500, 1000, 15_001])
@pytest.mark.parametrize("now_ms", [0, 1, 124, 126, 249.9, 10**9 + 0.5])
def test_periodic_tasks_share_their_wake_ups(now_ms, interval_ms):
    pause = pause_ms(now_ms, interval_ms)
    assert (now_ms + pause) % BEAT_MS == pytest.approx(0)
    assert abs(pause - interval_ms) <= BEAT_MS / 2


SIGNALS_BEHIND_WAKE_UPS = """
import signal
from kstore.server.network.event_loop import BrokerLoop

loop, numbers = BrokerLoop(), (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGUSR1)
for _ in range(10_000):
    loop.call_soon_threadsafe(int)
for number in numbers:
    loop.add_signal_handler(number, print, number.name)
    signal.raise_signal(number)
loop.call_later(0.001, loop.stop)
loop.run_forever()
signal.signal(signal.SIGHUP, signal.SIG_IGN)
loop.close()
print(signal.getsignal(signal.SIGTERM).name, signal.getsignal(signal.SIGHUP).name, signal.set_wakeup_fd(-1))
"""


def test_no_signal_is_lost_while_wake_ups_fill_the_socket_of_the_loop():
    """A process of its own has a main thread for the signals."""
    ended = subprocess.run([sys.executable, "-c", SIGNALS_BEHIND_WAKE_UPS], capture_output=True, text=True, timeout=60)
    assert ended.stdout.split() == ["SIGTERM", "SIGINT", "SIGHUP", "SIGUSR1", "SIG_DFL", "SIG_IGN", "-1"]
    assert ended.stderr == ""


def test_repeated_failures_of_callbacks_are_logged_once(caplog):
    def fail():
        raise MemoryError

    with closing(BrokerLoop()) as loop:
        for _ in range(100):
            loop.call_soon(fail)
        loop.call_soon(loop.stop)
        loop.run_forever()
    assert [record.exc_info[0] for record in caplog.records] == [MemoryError]


def test_failures_of_one_type_in_different_places_are_all_logged(caplog):
    with closing(BrokerLoop()) as loop:
        for fail in (
            lambda: {}["first"],
            lambda: {}["second"],
        ):
            try:
                fail()
            except KeyError as error:
                loop.call_exception_handler({"message": "failed", "exception": error, "task": "the task"})
    assert [record.exc_info[1].args for record in caplog.records] == [("first",), ("second",)]
    assert "the task" in caplog.records[0].getMessage()
