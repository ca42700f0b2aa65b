"""The runner of all comparisons: it warms the sides up, and lets them take turns.

The speed of a host drifts, so a figure is only compared with the one that was measured right before or after it. Such
a round has one run of each side. With two sides it is called a pair.
"""

import sys
import time
from collections.abc import Callable, Iterable
from statistics import median

# The peer is usually Kafka, or the kstore of another checkout.
PEER, KSTORE = "peer", "kstore"
SIDES = (PEER, KSTORE)
# Kafka is warm when its JIT compilers take less than this part of its CPU time, in so many runs in a row.
WARM_COMPILER_PART, WARM_RUNS = 0.05, 2
# A report marks the row if they took more than this part in the measured runs.
COLD_COMPILER_PART = 0.1
# A figure is steady when the median of its last runs is within the tolerance of the median of the runs before them.
STEADY_WINDOW, STEADY_TOLERANCE, MAX_STEADY_RUNS = 3, 0.05, 20


def say(text: str) -> None:
    """Shows the progress. The standard output is reserved for the report."""
    print(f"{time.strftime('%H:%M:%S')} {text}", file=sys.stderr, flush=True)


def run_pairs[Result](
    sides: Iterable[str],
    run: Callable[[str], Result],
    rounds: int,
    *,
    title: str | None = None,
    describe: Callable[[Result], str] = str,
    swaps: bool = True,
) -> dict[str, list[Result]]:
    """Runs each side once in each round, and returns the results of each side in the order of the rounds.

    The order is A B B A, so that no side always follows the other. Without `swaps` it is A B A B. With a `title`, each
    run gets a line of progress.
    """
    results: dict[str, list[Result]] = {side: [] for side in sides}
    for number in range(rounds):
        for side in reversed(results) if swaps and number % 2 else results:
            results[side].append(run(side))
            if title:
                say(f"{title} {number + 1}/{rounds}: {side} {describe(results[side][-1])}")
    return results


class WarmUp:
    """Tells a loop when to end: after `max_s`, or earlier if the loop records that the JIT compilers are quiet."""

    def __init__(self, max_s: float) -> None:
        self._deadline = time.monotonic() + max_s
        self._warm_runs = 0

    @property
    def left_s(self) -> float:
        return max(0.0, self._deadline - time.monotonic())

    @property
    def is_over(self) -> bool:
        return self._warm_runs >= WARM_RUNS or not self.left_s

    def record(self, compiler_part: float) -> None:
        """Takes the compilers' part of the CPU time of the last run."""
        self._warm_runs = self._warm_runs + 1 if compiler_part < WARM_COMPILER_PART else 0


def warm_up_until_steady(run: Callable[[], float]) -> bool:
    """Repeats a run until its figure is steady. Returns False if the figure still changes after the last attempt."""
    values: list[float] = []
    while len(values) < MAX_STEADY_RUNS:
        values.append(run())
        earlier, last = values[-2 * STEADY_WINDOW : -STEADY_WINDOW], values[-STEADY_WINDOW:]
        if len(earlier) == STEADY_WINDOW and abs(median(last) / median(earlier) - 1) <= STEADY_TOLERANCE:
            return True
    return False
