"""The figures of all comparisons: medians, the ratio of the pairs with its interval, and the table that shows them."""

import random
from collections.abc import Callable, Iterable, Mapping, Sequence
from operator import attrgetter
from statistics import median
from typing import NamedTuple

from benchmarks.runner import KSTORE, PEER, Result
from kstore import __version__


class Ratio(NamedTuple):
    """kstore's figure divided by the peer's: the median of the pairs' ratios, and its 95 % bootstrap interval."""

    median: float
    low: float
    high: float


def ratio_of_pairs(peer: Sequence[float], kstore: Sequence[float]) -> Ratio:
    """The values at the same index belong to one pair."""
    ratios = [ours / theirs for theirs, ours in zip(peer, kstore, strict=True) if theirs > 0]
    dice = random.Random(1)
    medians = sorted(median(dice.choices(ratios, k=len(ratios))) for _ in range(2000))
    return Ratio(median(ratios), medians[50], medians[-51])


class Figure(NamedTuple):
    """One row of a report, with the value of each side in each round. `peer` is empty if kstore ran alone."""

    name: str
    unit: str
    peer: Sequence[float]
    kstore: Sequence[float]
    goal: float | None = None  # for the ratio
    is_more_better: bool = False
    is_kafka_cold: bool = False
    limit: str = ""  # the best value that the clients or the machine allow
    notes: str = ""

    @property
    def ratio(self) -> Ratio:
        return ratio_of_pairs(self.peer, self.kstore)


def figure_of(
    name: str,
    unit: str,
    results: Mapping[str, Sequence[Result]],
    value: Callable[[Result], float],
    goal: float | None = None,
) -> Figure:
    """Takes one value from each of the results of `run_pairs`."""
    peer, kstore = ([value(each) for each in results.get(side, ())] for side in (PEER, KSTORE))
    return Figure(name, unit, peer, kstore, goal)


def figures_of(name: str, results: Mapping[str, Sequence[object]], units: Mapping[str, str]) -> list[Figure]:
    """One figure for each attribute of the results that is a key of `units`."""
    return [figure_of(f"{name}-{field}", unit, results, attrgetter(field)) for field, unit in units.items()]


def number(value: float) -> str:
    """Three significant digits, without an exponent."""
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.0f}" if rounded >= 1000 else f"{rounded:g}"


def spread_text(values: Sequence[float]) -> str:
    if len(values) < 2:
        return number(values[0]) if values else ""
    return f"{number(median(values))} ({number(min(values))} - {number(max(values))})"


def ratio_text(figure: Figure, *, with_interval: bool = True) -> str:
    if not any(figure.peer):
        return ""
    ratio = figure.ratio
    interval = f" [{ratio.low:.2f}, {ratio.high:.2f}]" if with_interval and len(figure.peer) > 1 else ""
    return f"{ratio.median:.2f}{interval}{', Kafka not warm' if figure.is_kafka_cold else ''}"


def goal_text(figure: Figure) -> str:
    if figure.goal is None or not any(figure.peer):
        return ""
    ratio = figure.ratio.median
    is_met = ratio >= figure.goal if figure.is_more_better else ratio <= figure.goal
    return f"{number(figure.goal)}, {'met' if is_met else 'not met'}"


def markdown(header: Sequence[str], lines: Iterable[Sequence[str]]) -> str:
    return "".join(f"| {' | '.join(line)} |\n" for line in (header, ["---"] * len(header), *lines))


def report(figures: Sequence[Figure], peer: str = "Kafka") -> str:
    """The table of the figures and their notes. It leaves out the columns that are empty in all rows."""
    columns = {
        "figure": [each.name for each in figures],
        "unit": [each.unit for each in figures],
        peer: [spread_text(each.peer) for each in figures],
        "kstore": [spread_text(each.kstore) for each in figures],
        f"kstore / {peer}": [ratio_text(each) for each in figures],
        "goal": [goal_text(each) for each in figures],
        "limit": [each.limit for each in figures],
    }
    shown = {title: cells for title, cells in columns.items() if any(cells)}
    legend = f"kstore {__version__}. Values are medians (smallest - largest)."
    if peer in shown:
        legend += " A ratio is the median of the pairs' ratios, with its 95 % interval."
    notes = [f"- {each.name}: {each.notes}" for each in figures if each.notes]
    return "\n".join([markdown(list(shown), zip(*shown.values(), strict=True)), legend, *notes])
