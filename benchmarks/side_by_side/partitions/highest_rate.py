"""Searches the highest rate at which a load keeps its limit for the p99 of the acknowledgements.

The latency counts from the producer's schedule, so a rate that the cluster cannot sustain fails too. A rate fails
only if two runs fail, because one pause of a JVM or of the host spoils a short run.
"""

import math
from collections.abc import Callable

from benchmarks.side_by_side.load import Run

FIRST_STEP = 1.2
MAX_STEP = 3
RESOLUTION = 1.1
LOWEST_RATE = 100
TRIES = 2
# A run lasts until the consumer has all records, so it falls below its rate if the consumer lags.
MIN_ACHIEVED = 0.95


def passing_run(run_at: Callable[[int], Run], rate: int, max_p99_ms: int) -> Run | None:
    for _ in range(TRIES):
        run = run_at(rate)
        if run.latency_us["p99"] < 1000 * max_p99_ms and run.records >= MIN_ACHIEVED * rate * run.seconds:
            return run
    return None


def highest_run(run_at: Callable[[int], Run], first_rate: float, max_p99_ms: int) -> Run:
    """The fastest run within the limit. Growing steps find a rate on each side of it, and a bisection follows."""
    rate, step = first_rate, FIRST_STEP
    passed, failed, best = 0.0, math.inf, None
    while best is None or failed > RESOLUTION * passed:
        if rate < LOWEST_RATE:
            raise RuntimeError(f"the p99 is above {max_p99_ms} ms even at {failed:.0f} records/s")
        if run := passing_run(run_at, round(rate), max_p99_ms):
            passed, best = rate, run
        else:
            failed = rate
        if best is None:
            rate /= step
        else:
            rate = rate * step if failed == math.inf else math.sqrt(passed * failed)
        step = min(step * step, MAX_STEP)
    return best
