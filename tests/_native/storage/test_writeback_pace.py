"""The steps and the kept backlog of even writeback, on models of disks."""

import pytest

from kstore._native.storage.writeback_pace import Pace


def run_steps(pace, latency_ms, mb_per_s, count=200):
    """Returns pairs of bytes and milliseconds."""
    steps = []
    for _ in range(count):
        size = pace.next_bytes()
        steps.append((size, latency_ms + size / mb_per_s / 1000))
        pace.on_step(size, int(steps[-1][1] * 1e6))
    return steps


@pytest.mark.parametrize(("latency_ms", "mb_per_s"), [(0.05, 3000), (0.7, 125), (1.5, 1000), (12, 150), (5, 60)])
def test_steps_are_short_and_keep_any_disk_busy(latency_ms, mb_per_s):
    written, durations_ms = zip(*run_steps(Pace(), latency_ms, mb_per_s)[100:], strict=True)
    assert sum(written) / sum(durations_ms) / 1000 > 0.85 * mb_per_s
    assert max(durations_ms) < 10 + 8 * latency_ms


def test_only_a_disk_that_is_fast_now_keeps_a_backlog():
    pace = Pace()
    assert pace.kept_bytes() == 0
    run_steps(pace, 0.05, 2000)
    assert 1500e6 < pace.kept_bytes() < 2000e6
    run_steps(pace, 0.7, 250, count=6)
    assert pace.kept_bytes() == 0


def test_a_few_steps_without_dirty_pages_do_not_make_a_disk_fast():
    pace = Pace()
    run_steps(pace, 0.7, 125)
    run_steps(pace, 0.001, 1e6, count=3)
    assert pace.kept_bytes() == 0
