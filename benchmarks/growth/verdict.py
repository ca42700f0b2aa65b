"""The cost of an operation, and the limits for its growth."""

from collections.abc import Callable, Mapping, Sequence
from statistics import mean, median
from typing import NamedTuple

FACTOR = 10
# Linear work reaches 12 through noise and caches. A square has 100.
MAX_CPU_RATIO = 15
MAX_SILENCE_S = 0.25
# A smaller CPU time counts as this one, because a timer or a garbage collection of a broker can double it.
MIN_CPU_S = 0.02
ROUNDS_IN_DOUBT = 3


class Cost(NamedTuple):
    cpu_s: float
    elapsed_s: float
    silence_s: float


# The cost of each operation at the usual size, and at the large one.
Round = Sequence[Mapping[str, Cost]]


def median_cost(rounds: Sequence[Cost]) -> Cost:
    return Cost(*map(median, zip(*rounds, strict=True)))


def means(runs: Sequence[Mapping[str, Cost]]) -> dict[str, Cost]:
    return {name: Cost(*map(mean, zip(*(run[name] for run in runs), strict=True))) for name in runs[0]}


def medians(rounds: Sequence[Round]) -> dict[str, list[Cost]]:
    """The usual and the large cost of each operation."""
    by_size = list(zip(*rounds, strict=True))
    return {name: [median_cost([run[name] for run in runs]) for runs in by_size] for name in rounds[0][0]}


def run_rounds(run: Callable[[], Round], count: int | None) -> list[Round]:
    """Without a `count`, only a round that exceeds a limit is repeated, because noise does not hide a square."""
    first = run()
    if count is None:
        count = ROUNDS_IN_DOUBT if any(faults(*costs) for costs in medians([first]).values()) else 1
    return [first, *(run() for _ in range(count - 1))]


def silence_s(waited_s: float, *, loop_cpu_s: float, queued_s: float) -> float:
    """The part of a wait for a response that the broker has caused.

    `queued_s` is the time in which threads waited for a core. That of all threads is left out, because the loop waits
    for a thread that has the GIL. These times overlap, so the work of the loop itself always counts.
    """
    return max(waited_s - queued_s, min(loop_cpu_s, waited_s))


def faults(usual: Cost, large: Cost) -> list[str]:
    """The limits that an operation exceeds. `large` is its cost at FACTOR times the usual size."""
    found = []
    if large.cpu_s > MAX_CPU_RATIO * max(usual.cpu_s, MIN_CPU_S):
        found.append("CPU")
    if max(usual.silence_s, large.silence_s) > MAX_SILENCE_S:
        found.append("silence")
    return found
