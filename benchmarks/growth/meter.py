"""CPU time of processes, and the silence of a broker's event loop. Neither depends much on the machine's load."""

import contextlib
import functools
import multiprocessing
import os
import resource
import select
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from benchmarks.growth.verdict import silence_s
from kstore.protocol.messages.api_versions import ApiVersionsRequest
from tests.fix_broker import Client

PING_INTERVAL_S = 0.02
# After this time without a response, the threads of the broker are examined.
LATE_S = 0.03
# Without this flag the JVM ends idle compiler threads, and their CPU time can no longer be told from the rest.
FIXED_COMPILER_THREADS = "-XX:-UseDynamicNumberOfCompilerThreads"


def cpu_s(pid: int) -> float:
    """The CPU time of all threads. /proc has steps of 10 ms, so this reads the clock of clock_getcpuclockid(3)."""
    return time.clock_gettime(~pid << 3 | 2)


def cpu_of_ended_children_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


class Schedule(NamedTuple):
    """The times for which a thread has run, and has waited for a core."""

    running_s: float = 0.0
    queued_s: float = 0.0


def _thread_files(pid: int, name: str) -> Iterator[tuple[int, str]]:
    for thread in os.listdir(f"/proc/{pid}/task"):
        # The thread may have ended.
        with contextlib.suppress(OSError), open(f"/proc/{pid}/task/{thread}/{name}", "rb", buffering=0) as file:
            yield int(thread), file.read(1024).decode()


def schedules(pid: int) -> dict[int, Schedule]:
    """The schedule of each thread by its id. The main thread has the id of the process."""
    files = _thread_files(pid, "schedstat")
    return {thread: Schedule(*(int(ns) / 1e9 for ns in text.split()[:2])) for thread, text in files}


@functools.cache
def _compiler_threads(pid: int) -> list[int]:
    return [thread for thread, name in _thread_files(pid, "comm") if "CompilerThre" in name]


def compiler_cpu_s(pid: int) -> float:
    """The part of `cpu_s` that the JIT compilers took; 0 for kstore. A JVM needs FIXED_COMPILER_THREADS for it."""
    files = (Path(f"/proc/{pid}/task/{thread}/schedstat") for thread in _compiler_threads(pid))
    return sum(int(file.read_text().split()[0]) for file in files) / 1e9


def has_active_thread(pid: int) -> bool:
    """True if a thread runs, or waits for a core or the disk."""
    return any(text.rpartition(") ")[2][0] in "RD" for _, text in _thread_files(pid, "stat"))


class Pinger:
    """A process that sends ApiVersions to one broker, and keeps the longest silence before a response."""

    def __init__(self, port: int) -> None:
        self._port = port
        forks = multiprocessing.get_context("fork")
        self._broker_pid = forks.Value("i", 0)
        self._longest_s = forks.Value("d", 0.0)
        self._process = forks.Process(target=self._run, daemon=True)
        self._process.start()

    def watch(self, broker_pid: int) -> None:
        """Sets the process of the broker after its start."""
        self._broker_pid.value = broker_pid

    def take_longest_s(self) -> float:
        with self._longest_s.get_lock():
            longest_s: float = self._longest_s.value
            self._longest_s.value = 0.0
        return longest_s

    def end(self) -> None:
        self._process.kill()
        self._process.join()

    def _run(self) -> None:
        while True:
            with contextlib.suppress(OSError), Client(self._port) as client:
                client.socket.settimeout(None)
                pid = self._broker_pid.value
                while pid:
                    self._ping(client, pid)
                    time.sleep(PING_INTERVAL_S)
            time.sleep(PING_INTERVAL_S)

    def _ping(self, client: Client, pid: int) -> None:
        client.send(ApiVersionsRequest(), 0)
        if select.select([client.socket], [], [], LATE_S)[0]:
            client.receive()
            return
        before, began = schedules(pid) | schedules(os.getpid()), time.monotonic()
        client.receive()
        waited_s, after = time.monotonic() - began, schedules(pid) | schedules(os.getpid())
        if pid not in before or pid not in after:
            raise ProcessLookupError(pid)
        silent_s = LATE_S + silence_s(
            waited_s,
            loop_cpu_s=after[pid].running_s - before[pid].running_s,
            queued_s=sum(now.queued_s - before.get(thread, Schedule()).queued_s for thread, now in after.items()),
        )
        with self._longest_s.get_lock():
            self._longest_s.value = max(self._longest_s.value, silent_s)
