"""The metric of a blocked event loop. `tests/chaos/test_hung_disk.py` reads those of stalled disks."""

from types import SimpleNamespace

import pytest

from kstore._native.durations import Durations
from kstore.server.metrics import stall_metrics


def test_timer_records_blocked_time_and_is_frequent_only_on_a_busy_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    now, timers, delays = SimpleNamespace(ns=0, cpu_ns=0), [], Durations()
    clocks = SimpleNamespace(monotonic_ns=lambda: now.ns, thread_time_ns=lambda: now.cpu_ns)
    monkeypatch.setattr(stall_metrics, "time", clocks)
    stall_metrics.LoopTimer(SimpleNamespace(call_later=lambda *timer: timers.append(timer)), delays)

    def next_interval_s(*, late_s: float = 0, cpu_s: float = 0) -> float:
        interval_s, callback = timers.pop()
        now.ns += round(1e9 * (interval_s + late_s))
        now.cpu_ns += round(1e9 * cpu_s)
        callback()
        return timers[0][0]

    assert next_interval_s() == 0.5
    assert next_interval_s(cpu_s=0.1) == next_interval_s(late_s=0.25) == 0.02
    assert [next_interval_s() for _ in range(25)][-1] == 0.5
    assert delays.seconds == 0.25
