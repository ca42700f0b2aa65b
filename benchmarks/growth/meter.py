"""CPU time of processes, and the silence of a broker's event loop. Neither depends much on the machine's load."""

import contextlib
import multiprocessing
import os
import resource
import time
from pathlib import Path

from kstore.protocol.messages.api_versions import ApiVersionsRequest
from tests.fix_broker import Client

PING_INTERVAL_S = 0.02


def cpu_s(pid: int) -> float:
    """The CPU time of all threads. /proc has steps of 10 ms, so this reads the clock of clock_getcpuclockid(3)."""
    return time.clock_gettime(~pid << 3 | 2)


def cpu_of_ended_children_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def queued_s(pid: int) -> float:
    """The time for which the main thread was ready to run, but had no core."""
    return int(Path(f"/proc/{pid}/schedstat").read_text().split()[1]) / 1e9


class Pinger:
    """A process that sends ApiVersions to one broker, and keeps the longest wait for a response.

    The time in which the loop or this process waited for a core does not count.
    """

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
                pid = self._broker_pid.value
                while pid:
                    self._ping(client, pid)
                    time.sleep(PING_INTERVAL_S)
            time.sleep(PING_INTERVAL_S)

    def _ping(self, client: Client, pid: int) -> None:
        queued_before_s = queued_s(pid) + queued_s(os.getpid())
        began = time.monotonic()
        client.ask(ApiVersionsRequest(), 0)
        waited_s = time.monotonic() - began
        waited_s -= queued_s(pid) + queued_s(os.getpid()) - queued_before_s
        with self._longest_s.get_lock():
            self._longest_s.value = max(self._longest_s.value, waited_s)
