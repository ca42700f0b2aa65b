"""The metric of a blocked event loop. `tests/chaos/test_hung_disk.py` reads those of stalled disks."""

from types import SimpleNamespace

from kstore.server.connections.loop_timer import LoopTimer
from kstore.server.durations import Durations


def test_timer_records_blocked_time_and_is_frequent_only_on_a_busy_loop() -> None:
    cpu, delays = SimpleNamespace(ns=0), Durations()
    timer = LoopTimer(delays, 0, lambda: cpu.ns)

    def next_interval_s(*, late_s: float = 0, cpu_s: float = 0) -> float:
        now_ns = timer.due_ns + round(1e9 * late_s)
        cpu.ns += round(1e9 * cpu_s)
        timer.on_due(now_ns)
        return (timer.due_ns - now_ns) / 1e9

    assert next_interval_s() == 0.5
    assert next_interval_s(cpu_s=0.1) == next_interval_s(late_s=0.25) == 0.02
    assert [next_interval_s() for _ in range(25)][-1] == 0.5
    assert delays.seconds == 0.25
