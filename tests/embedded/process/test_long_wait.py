"""A process that is stopped with a lock is named by the ones that wait for it."""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from itertools import count

import pytest

from kstore.embedded.process import long_wait
from tests.embedded.logs import open_log, wait_for

HOLDER = """
import os, signal, sys, kstore
from kstore.embedded.shared.membership import MAINTAINER, TURN
log = kstore.Log.open(sys.argv[1], shared=True, background=False)
def stop():
    print(flush=True)
    os.kill(os.getpid(), signal.SIGSTOP)
"""
HOLDS = {
    "end": "log._source.host.run_exclusive(stop)",
    "turn": "log._source.host._membership.take(TURN); stop()",
    "work": "log._source.host._membership.take(MAINTAINER); stop()",
    "queue": "log.queue('jobs')._file.run(stop)",
}
CALLS = {
    "append": ("end", lambda log, _: log.append("value")),
    "tend during an append": ("end", lambda log, _: log.tend()),
    "open": ("turn", lambda _, path: open_log(path, shared=True).close()),
    "close": ("turn", lambda log, _: log.close()),
    "tend": ("work", lambda log, _: log.tend()),
    "take": ("queue", lambda log, _: log.queue("jobs").take()),
}


# Only Linux names the holder of a flock.
MARKS = {"end": [pytest.mark.linux], "queue": [pytest.mark.linux]}


@pytest.mark.parametrize("name", [pytest.param(name, marks=MARKS.get(lock, [])) for name, (lock, _) in CALLS.items()])
def test_warning_names_the_stopped_process(tmp_path, monkeypatch, caplog, name):
    monkeypatch.setattr(long_wait, "WARN_AFTER_S", 0.1)
    monkeypatch.setattr(long_wait, "REPEAT_S", 0.1)
    lock, call = CALLS[name]
    with open_log(tmp_path, shared=True) as log, ThreadPoolExecutor() as threads:
        log.append("first")
        with subprocess.Popen([sys.executable, "-c", HOLDER + HOLDS[lock], tmp_path], stdout=subprocess.PIPE) as holder:
            try:
                holder.stdout.readline()
                waiting = threads.submit(call, log, tmp_path)
                wait_for(lambda: f"`kill -CONT {holder.pid}`" in caplog.text)
                assert (f"for process {holder.pid} (python" in caplog.text, waiting.done()) == (True, False)
            finally:
                holder.kill()
        waiting.result()


def test_short_waits_do_not_add_up(monkeypatch):
    monkeypatch.setattr(long_wait, "monotonic", count().__next__)
    monkeypatch.setattr(long_wait, "_warn", lambda *facts: warnings.append(facts[1]))
    wait, warnings = long_wait.LongWait("the log"), []
    for progress in [*range(10), *6 * [10]]:
        wait.on_refused(lambda: None, progress)
    assert warnings == [5]


def test_waiting_thread_does_not_wait_for_a_logging_handler(monkeypatch, caplog):
    monkeypatch.setattr(long_wait, "WARN_AFTER_S", 0)
    with ThreadPoolExecutor() as threads, caplog.handler.lock:
        threads.submit(long_wait.LongWait("the log").on_refused, lambda: None, 0).result(timeout=30)
    wait_for(lambda: "the log: has waited" in caplog.text)
