"""The cost of an operation, and the limits for its growth."""

from collections.abc import Sequence
from statistics import median
from typing import NamedTuple

FACTOR = 10
MAX_CPU_RATIO = 12
MAX_SILENCE_S = 0.25
# A smaller CPU time counts as this one, because a timer or a garbage collection of a broker can double it.
MIN_CPU_S = 0.02


class Cost(NamedTuple):
    cpu_s: float
    elapsed_s: float
    silence_s: float


def median_cost(rounds: Sequence[Cost]) -> Cost:
    return Cost(*map(median, zip(*rounds, strict=True)))


def faults(usual: Cost, large: Cost) -> list[str]:
    """The limits that an operation exceeds. `large` is its cost at FACTOR times the usual size."""
    found = []
    if large.cpu_s > MAX_CPU_RATIO * max(usual.cpu_s, MIN_CPU_S):
        found.append("CPU")
    if max(usual.silence_s, large.silence_s) > MAX_SILENCE_S:
        found.append("silence")
    return found
