"""The figures of all comparisons: medians, the ratio of the pairs with its interval, and the table that shows them."""

import random
from collections.abc import Callable, Iterable, Mapping, Sequence
from operator import attrgetter
from statistics import median
from typing import NamedTuple

from benchmarks.runner import KSTORE, PEER
from kstore import __version__

# A cost may be at most so many times that of the last release.
RELEASE_GOAL = 1.1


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
    bound: float | None = None  # a goal for the median of kstore's own values

    @property
    def ratio(self) -> Ratio:
        return ratio_of_pairs(self.peer, self.kstore)


def figure_of[Result](
    name: str,
    unit: str,
    results: Mapping[str, Sequence[Result]],
    value: Callable[[Result], float],
    goal: float | None = None,
) -> Figure:
    """Takes one value from each of the results of `run_pairs`."""
    peer, kstore = ([value(each) for each in results.get(side, ())] for side in (PEER, KSTORE))
    return Figure(name, unit, peer, kstore, goal)


def figures_of(
    name: str,
    results: Mapping[str, Sequence[object]],
    units: Mapping[str, str],
    goals: Mapping[str, float] | None = None,
    bounds: Mapping[str, float] | None = None,
) -> list[Figure]:
    """One figure for each attribute of the results that is a key of `units`. Goals and bounds have the same keys."""
    goals, bounds = goals or {}, bounds or {}
    figures = {key: figure_of(f"{name}-{key}", unit, results, attrgetter(key)) for key, unit in units.items()}
    return [figure._replace(goal=goals.get(key), bound=bounds.get(key)) for key, figure in figures.items()]


def number(value: float) -> str:
    """Three significant digits, without an exponent."""
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.0f}" if rounded >= 1000 else f"{rounded:g}"


def spread_text(values: Sequence[float]) -> str:
    if len(values) < 2:
        return number(values[0]) if values else ""
    return f"{number(median(values))} ({number(min(values))} - {number(max(values))})"


def ratio_text(figure: Figure) -> str:
    if not any(figure.peer):
        return ""
    ratio = figure.ratio
    interval = f" [{ratio.low:.2f}, {ratio.high:.2f}]" if len(figure.peer) > 1 else ""
    return f"{ratio.median:.2f}{interval}{', Kafka not warm' if figure.is_kafka_cold else ''}"


def verdict(value: float, goal: float, *, is_more_better: bool = False) -> str:
    is_met = value >= goal if is_more_better else value <= goal
    return f"{number(goal)}, {'met' if is_met else 'not met'}"


def goal_text(figure: Figure) -> str:
    if figure.bound is not None:
        side = "at least" if figure.is_more_better else "at most"
        return f"{side} {verdict(median(figure.kstore), figure.bound, is_more_better=figure.is_more_better)}"
    if figure.goal is None or not any(figure.peer):
        return ""
    return verdict(figure.ratio.median, figure.goal, is_more_better=figure.is_more_better)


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
