"""Metrics of a blocked event loop and of stalled disks. Any thread may collect them."""

import asyncio
import time
from collections.abc import Iterator

from prometheus_client.core import CounterMetricFamily, Metric

from kstore._native.durations import Durations
from kstore.server.metrics.replication_metrics import gauge
from kstore.server.requests.hung_disks import HungDisks

BUSY_INTERVAL_NS, IDLE_INTERVAL_NS = 20_000_000, 500_000_000
# The loop is busy if it has used this much CPU time in an idle interval.
BUSY_CPU_NS = 10_000_000


class LoopTimer:
    """Records how late a timer runs. That is the time for which a request of that moment would have waited."""

    def __init__(self, loop: asyncio.AbstractEventLoop, delays: Durations) -> None:
        self._loop = loop
        self._delays = delays
        self._interval_ns = IDLE_INTERVAL_NS
        self._due_ns = self._checked_ns = time.monotonic_ns()
        self._cpu_ns = time.thread_time_ns()
        self._on_timer()

    def _on_timer(self) -> None:
        now_ns = time.monotonic_ns()
        self._delays.observe(now_ns - self._due_ns)
        if self._interval_ns == IDLE_INTERVAL_NS or now_ns - self._checked_ns >= IDLE_INTERVAL_NS:
            cpu_ns = time.thread_time_ns()
            self._interval_ns = BUSY_INTERVAL_NS if cpu_ns - self._cpu_ns >= BUSY_CPU_NS else IDLE_INTERVAL_NS
            self._checked_ns, self._cpu_ns = now_ns, cpu_ns
        self._due_ns = now_ns + self._interval_ns
        self._loop.call_later(self._interval_ns / 1e9, self._on_timer)


def stall_metrics(hung: HungDisks) -> Iterator[Metric]:
    yield gauge(
        "kstore_stalled_log_directories",
        "Log directories whose disk hangs, or is on probation after a hang",
        len(hung.stalled_paths),
    )
    yield CounterMetricFamily("kstore_disk_stalls", "Stalls of log directories since the start", value=hung.stalls)
    yield gauge("kstore_left_cluster", "1 while the broker is out of the cluster because of a hung disk", hung.has_left)


def metrics_of_stuck_loop(hung: HungDisks) -> list[Metric]:
    """The metrics that need no event loop, if a disk holds it up. Otherwise none."""
    return list(stall_metrics(hung)) if hung.is_loop_hung else []
