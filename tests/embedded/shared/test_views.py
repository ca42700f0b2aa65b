"""Once any call of any process has shown a record, each later call shows it too (guarantee 9.8).

A writer is stopped or killed at each step of its appends and of a roll. The model is the number of records so far.
"""

import os
import random
import signal
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path

import pytest

import kstore
from tests.embedded.logs import open_log

APPENDS = 3
OPTIONS = {"shared": True, "segment_bytes": 230}
# Its first append opens the segment, the second is a usual one, and the third rolls. A fork for each run is fast.
WRITERS = f"""
import ctypes, os, sys, kstore
kstore.Log
for path in sys.stdin:
    if not (child := os.fork()):
        log = kstore.Log.open(path.strip(), background=False, **{OPTIONS})
        ctypes.CDLL(None).stopping_calls_arm()
        for offset in range(1, 1 + {APPENDS}):
            log.append(str(offset), key="last", timestamp_ms=1_700_000_000_000 + offset)
        os._exit(0)
    while os.WIFSTOPPED(os.waitpid(child, os.WUNTRACED)[1]):
        print(child, flush=True)
        os.kill(child, int(input()))
    print(0, flush=True)
"""


@pytest.fixture(scope="module")
def writers(tmp_path_factory):
    library = tmp_path_factory.mktemp("library") / "stopping_calls.so"
    source = Path(__file__).with_name("stopping_calls.c")
    subprocess.run(
        ["cc", "-std=c23", "-Wall", "-Werror", "-shared", "-fPIC", source, "-o", library, "-ldl"], check=True
    )
    environment = os.environ | {"LD_PRELOAD": f"{os.environ.get('LD_PRELOAD', '')} {library}"}
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "bufsize": 1}
    with subprocess.Popen([sys.executable, "-c", WRITERS], env=environment, **pipes) as process:

        def send(line):
            """True if the writer has stopped again, and False if it has ended."""
            print(line, file=process.stdin)
            return int(process.stdout.readline()) > 0

        yield send
        process.kill()


class Onlooker:
    """Each view returns the number of records that it shows, and checks their content."""

    def __init__(self, log, directory):
        self.log, self.table = log, log.table()
        self.cursor = log.cursor(path=f"{directory}.cursor")
        self.queue, self.idle_queue = (log.queue(path=f"{directory}.{name}") for name in ("taken", "counted"))
        self.taken = 0

    def views(self):
        log = self.log
        return {
            "end_offset": lambda: log.end_offset,
            "read": lambda: self.count(log.read()),
            "read_committed": lambda: self.count(log.read(isolation="read_committed")),
            "last": lambda: int(log[-1].value) + 1,
            "by offset": lambda: next(offset for offset in count() if not self.has(offset)),
            "by time": lambda: next(n for n in count(1) if log.offset_for_timestamp(1_700_000_000_000 + n) is None),
            "follow": lambda: self.count(log.follow(0, timeout_s=0)),
            "get": lambda: int(self.table["last"]) + 1,
            "items": lambda: int(dict(self.table.items())[b"last"]) + 1,
            "new table": lambda: int(log.table()["last"]) + 1,
            "cursor": self.read_cursor,
            "take": self.take_jobs,
            "counts": lambda: self.idle_queue.counts().waiting,
        }

    def count(self, records):
        values = [int(record.value) for record in records]
        assert values == list(range(len(values)))
        return len(values)

    def has(self, offset):
        try:
            return int(self.log[offset].value) == offset
        except kstore.NoSuchRecordError:
            return False

    def read_cursor(self):
        for _ in self.cursor:
            self.cursor.commit()
        return self.cursor.offset

    def take_jobs(self):
        for job in self.queue:
            with job:
                assert job.offset == int(job.value) == self.taken
                self.taken += 1
        return self.taken


class History:
    def __init__(self, onlookers, seed):
        self.views = [(f"{each.log!r} {name}", view) for each in onlookers for name, view in each.views().items()]
        self.chance, self.shown, self.witness = random.Random(seed), 1, "the set-up"

    def look(self):
        """Twice, so that each view also follows each other one."""
        self.chance.shuffle(self.views)
        for name, view in 2 * self.views:
            found = view()
            assert found >= self.shown, f"{name} lacks a record that {self.witness} has shown"
            if found > self.shown:
                self.shown, self.witness = found, name


@contextmanager
def watched_log(path, seed):
    with ExitStack() as stack:
        log = stack.enter_context(open_log(path, **OPTIONS))
        log.append("0", key="last")
        logs = [log, stack.enter_context(kstore.Log.open(path, readonly=True))]
        yield log, History([Onlooker(each, f"{path}-{number}") for number, each in enumerate(logs)], seed)


def test_views_agree_while_the_writer_is_stopped_at_each_step(writers, tmp_path):
    with watched_log(tmp_path / "log", 0) as (log, history):
        steps, is_stopped = 0, writers(tmp_path / "log")
        while is_stopped:
            history.look()
            steps, is_stopped = steps + 1, writers(int(signal.SIGCONT))
        history.look()
        assert (history.shown, len(list(Path(log.path).glob("*.log")))) == (1 + APPENDS, 2)
    assert steps >= 5 * APPENDS


def test_views_agree_after_a_kill_at_each_step(writers, tmp_path):
    for step in count():
        with watched_log(path := tmp_path / f"log{step}", step) as (log, history):
            if not writers(path) or not all(writers(int(signal.SIGCONT)) for _ in range(step)):
                break
            history.look()
            assert not writers(int(signal.SIGKILL))
            history.look()
            shown = history.shown
            log.append(str(shown), key="last", expected_offset=shown, timestamp_ms=1_700_000_000_000 + shown)
            history.shown += 1
            history.look()
    assert step >= 5 * APPENDS


def test_change_of_a_table_does_not_list_the_segments(tmp_path, monkeypatch):
    monkeypatch.setattr("kstore.log.storage.cached_file.is_settled", lambda _: True)
    with open_log(tmp_path, segment_bytes=300) as log:
        for number in range(5):
            log.append("x" * 200, key=str(number))
    with kstore.Log.open(tmp_path, shared=True, background=False) as log:
        (table := log.table()).put("ann", "1", replaces=None)
        table.latest("ann")  # A listing is kept once two looks agree.
        with monkeypatch.context() as patch:
            patch.delattr("os.listdir"), patch.delattr("os.scandir")
            table.put("ann", "2", replaces=table.latest("ann"))
        assert table["ann"] == b"2"
