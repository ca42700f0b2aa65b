"""A program ends, wherever it closes its log (guarantee 9.11). `make test-python` runs this on other versions."""

import subprocess
import sys
from pathlib import Path

import pytest

import kstore
from tests.embedded.programs import run_program

OPEN = """
import atexit, os, sys, threading, kstore
def open_log(**options):
    return kstore.Log.open(sys.argv[1], shared=sys.argv[2] == "True", **options)
"""

PROGRAMS = {
    "batch in __del__": """
class Audit:
    def __init__(self):
        self.log = open_log()
        self.batch = self.log.batch(linger_ms=60_000)
    def __del__(self):
        self.batch.append("2")
        self.log.close()
audit = Audit()
audit.batch.append("1")
""",
    "generator": """
def events():
    with open_log() as log:
        log.extend(["1", "2"])
        yield from log
user = events()
next(user)
""",
    "hook that runs after the library's": """
atexit.register(lambda: (batch.append("2").result(), log.close()))
batch = (log := open_log()).batch(linger_ms=60_000)
batch.append("1")
""",
    "hook that runs before the library's": """
log = open_log()
atexit.register(lambda: (log.append("1"), log.batch().append("2"), log.close()))
""",
    "with block in a late hook": """
def record():
    with log, log.batch() as batch:
        first, second = batch.append("1"), batch.append("2")
        assert not first.done() and second.result() == 1
atexit.register(record)
log = open_log()
""",
    "hook that loads the library": """
def record():
    global user
    def events():
        with open_log() as log:
            log.extend(["1", "2"])
            yield
    next(user := events())
atexit.register(record)
""",
}


@pytest.mark.parametrize("shared", [True, False])
@pytest.mark.parametrize("name", PROGRAMS)
def test_log_is_closed_in_order(tmp_path, name, shared):
    done = run_program(OPEN + PROGRAMS[name], tmp_path, shared)
    assert (done.returncode, (tmp_path / ".kafka_cleanshutdown").exists()) == (0, True)
    assert [record.value for record in kstore.Log.open(tmp_path, readonly=True)] == [b"1", b"2"]


FROZEN = """
class Clock(kstore.ManualClock):
    def now_ms(self):
        if threading.current_thread().name == "user" and not getattr(host := log._source.host, "_duty", host).is_idle:
            is_inside.set()
            threading.Event().wait()
        return super().now_ms()
def events():
    with log:
        yield
is_inside, log = threading.Event(), open_log(clock=Clock())
log.append("1")
threading.Thread(target=log.tend, name="user", daemon=True).start()
is_inside.wait()
next(sys.modules.setdefault("user", events()))
"""


@pytest.mark.parametrize("shared", [True, False])
def test_close_does_not_wait_for_a_frozen_thread_of_the_program(tmp_path, shared):
    assert run_program(OPEN + FROZEN, tmp_path, shared).returncode == 0
    with kstore.Log.open(tmp_path) as log:
        assert log.end_offset == 1


PRELOADED_GEVENT = """
from gevent import monkey
log = open_log()
if not os.fork():
    monkey.patch_all()
    with log, log.batch() as batch:
        batch.append("1")
    os._exit(7)
print(os.waitstatus_to_exitcode(os.wait()[1]), log.end_offset)
"""


def test_child_that_gevent_patches_after_the_fork_closes(tmp_path):
    assert run_program(OPEN + PRELOADED_GEVENT, tmp_path, True).stdout == "7 1\n"


def test_open_batch_of_a_hook_that_loads_the_library_is_written(tmp_path):
    run_program(OPEN + 'atexit.register(lambda: open_log().batch(linger_ms=60_000).append("1"))', tmp_path, True)
    assert kstore.Log.open(tmp_path, readonly=True).end_offset == 1


SLOW_WRITER = """
from kstore.embedded.process import threads
log = open_log()
batch = log.batch(batch_bytes=1)
# Each write takes 3 s of the hook's time, and begins when the hook waits.
write, join, turns, now_s = batch._write, threads.join, threading.Semaphore(0), 0
batch._write = lambda *arguments: turns.acquire() and write(*arguments)
def wait(thread, timeout_s):
    global now_s
    if thread is not batch._writer or not pendings:
        return join(thread)
    now_s += 3
    if log.end_offset < int(sys.argv[3]):
        turns.release()
        pending = pendings.pop(0)
        batch._guard.wait_until(pending.done)
threads.monotonic, threads.join = lambda: now_s, wait
pendings = [batch.append("value") for _ in range(6)]
"""


@pytest.mark.parametrize(("writes", "warnings"), [(6, 0), (4, 1)])
def test_exit_gives_up_only_without_progress(tmp_path, writes, warnings):
    done = run_program(OPEN + SLOW_WRITER, tmp_path, False, writes)
    assert done.stderr.count("without any progress") == warnings
    assert kstore.Log.open(tmp_path, readonly=True).end_offset == writes


GREEN_THREADS = """
import gevent, signal
from gevent import monkey
log = open_log()
if sys.argv[2] == "True" and os.fork():
    os._exit(os.waitstatus_to_exitcode(os.wait()[1]))
monkey.patch_all()
gevent.joinall([gevent.spawn(log.append, "1") for _ in range(8)], raise_error=True)
with log, log.batch() as batch:
    handled = []
    signal.signal(signal.SIGALRM, lambda *_: handled.append(batch.append("2")))
    signal.setitimer(signal.ITIMER_REAL, 0.005, 0.005)
    while len(handled) < 20:
        batch.append("3")
    signal.setitimer(signal.ITIMER_REAL, 0)
"""


@pytest.mark.parametrize("shared", [True, False])
def test_green_threads_and_signal_handlers_append(tmp_path, shared):
    assert run_program(OPEN + GREEN_THREADS, tmp_path, shared).returncode == 0


FAILING = """
def open_batch():
    batch = open_log().batch(linger_ms=60_000)
    batch._write = lambda *_: os.write(-1, b"")
    return batch
"""
FAILURES = {
    "at the exit": ('open_batch().append("1")', 1),
    "before the exit": ('(batch := open_batch()).append("1"); batch._drain()', 1),
    "in a late hook": ('atexit.register(lambda: batch.append("1")); batch = open_batch()', 1),
    "under gevent": ('from gevent import monkey; monkey.patch_all(); open_batch().append("1")', 1),
    "that the program knows": ('(b := open_batch()).append("1")\ntry: b.flush()\nexcept kstore.KstoreError: pass', 0),
}


@pytest.mark.parametrize("name", FAILURES)
def test_failed_batch_is_reported_once(tmp_path, name):
    source, count = FAILURES[name]
    assert run_program(OPEN + FAILING + source, tmp_path, False).stderr.count("could not be written") == count


BROKER = """
import atexit, multiprocessing, sys, threading, kstore
def serve():
    broker = kstore.Broker(sys.argv[1] or ":memory:")
    def work():
        threading.main_thread().join()
        broker.create("users", cleanup_policy="compact")
        (log := broker.log("users")).append("1", key="k")
        log.compact()
        log.batch(linger_ms=60_000).append("2", key="k")
        print(broker.path, flush=True)
    return work
"""
LATE_USERS = {
    "thread": "threading.Thread(target=serve()).start()",
    "exit hook": "work = serve(); threading.main_thread().join = lambda: None; atexit.register(work)",
    "thread of a child": """
child = multiprocessing.get_context("fork").Process(target=lambda: threading.Thread(target=serve()).start())
child.start()
""",
}


@pytest.mark.parametrize("name", LATE_USERS)
def test_broker_outlives_the_main_thread_and_then_closes_cleanly(tmp_path, name):
    assert run_program(BROKER + LATE_USERS[name], tmp_path).returncode == 0
    assert (tmp_path / ".kafka_cleanshutdown").exists()
    assert [record.value for record in kstore.Log.open(tmp_path / "users-0", readonly=True)] == [b"1", b"2"]


def test_directory_in_memory_outlives_the_exit_hooks_of_the_program():
    done = run_program(BROKER + LATE_USERS["exit hook"], "")
    assert done.stdout
    assert (done.stderr, Path(done.stdout.strip()).exists()) == ("", False)


def test_broker_closes_before_an_earlier_exit_hook_removes_its_directory():
    program = "import tempfile; from kstore import Broker; top = tempfile.TemporaryDirectory(); Broker(top.name)"
    done = run_program(program)
    assert (done.returncode, done.stderr) == (0, "")


def test_second_broker_does_not_close_the_first_before_its_exit_hook():
    done = run_program(BROKER + LATE_USERS["exit hook"] + "\nkstore.Broker().close()", "")
    assert (done.stderr, Path(done.stdout.strip()).exists()) == ("", False)


def test_broker_that_an_exit_hook_creates_is_closed(tmp_path):
    run_program("import atexit, sys; from kstore import Broker; atexit.register(Broker, sys.argv[1])", tmp_path)
    assert (tmp_path / ".kafka_cleanshutdown").exists()


LOSES_A_BATCH = """
import atexit, multiprocessing, resource, sys
atexit.register(print, "a later hook")
import kstore

def work():
    batch = kstore.Log.open(sys.argv[1]).batch(linger_ms=60_000)
    if sys.argv[2] == "hook":
        atexit.register(batch.close)
    if sys.argv[3] == "full":
        resource.setrlimit(resource.RLIMIT_FSIZE, (0, 0))
    batch.append("value")

if sys.argv[2] != "child":
    work()
else:
    (child := multiprocessing.get_context("fork").Process(target=work)).start()
    child.join()
    sys.exit(child.exitcode)
"""


@pytest.mark.parametrize("process", ["main", "hook", "child"])
@pytest.mark.parametrize(("disk", "status", "count"), [("free", 0, 1), ("full", 1, 0)])
def test_open_batch_is_written_at_the_exit_or_the_status_is_1(tmp_path, process, disk, status, count):
    command = [sys.executable, "-c", LOSES_A_BATCH, tmp_path, process, disk]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    with kstore.Log.open(tmp_path) as log:
        assert (done.returncode, log.end_offset, done.stdout) == (status, count, "a later hook\n")
