"""The sides of the benchmarks of flushes, and their report. A load can have goals against several of these sides."""

from collections.abc import Iterator, Mapping, Sequence
from statistics import median
from typing import NamedTuple

from benchmarks.report import Figure, markdown, number, ratio_text, spread_text, verdict
from benchmarks.side_by_side.load import Run

# This kstore with and without flushes, and an earlier release without flushes and with `flush.messages=1`.
DURABLE, UNFLUSHED, RELEASE, RELEASE_FLUSHED = "durable", "unflushed", "release", "release-flushed"
# Kafka with its defaults, and with `flush.messages=1`.
KAFKA, KAFKA_FLUSHED = "kafka", "kafka-flushed"
UNITS = {
    "cpu": "µs for each",
    "p50": "ms",
    "p99": "ms",
    "rate": "in a second",
    "MB/s": "MB/s",
    "client": "cores",
    "time": "ms",
    "written": "MB",
    "bytes": "for each",
}
# Without flushes, no figure may be worse than in the earlier release by more than this part.
TOLERANCE = 0.1

Sample = Mapping[str, float]  # by the keys of `UNITS`
Samples = Mapping[str, Sequence[Sample]]  # by side, in the order of the rounds


class Goal(NamedTuple):
    """Compares a figure of `side` with that of `reference`, or without a reference limits the figure itself."""

    key: str
    reference: str | None
    limit: float | None = None  # Without one, the report only shows the comparison.
    is_difference: bool = False  # in place of a ratio
    side: str = DURABLE


def like_release(*keys: str) -> list[Goal]:
    return [Goal(key, RELEASE, 1 - TOLERANCE if key == "rate" else 1 + TOLERANCE, side=UNFLUSHED) for key in keys]


def sides_for(goals: Sequence[Goal], chosen: Sequence[str]) -> list[str]:
    """Those of the chosen sides that the goals compare."""
    return [side for side in chosen if any(side in (goal.side, goal.reference) for goal in goals)]


def chosen_sides(on: Sequence[str], against: str | None) -> list[str]:
    return [side for side in on if against or side not in (RELEASE, RELEASE_FLUSHED)]


def durability(side: str) -> dict[str, str]:
    return {"kstore.durable": "true" if side == DURABLE else "false"}


def sample_of(run: Run) -> dict[str, float]:
    latencies = {key: run.latency_us[key] / 1000 for key in ("p50", "p99")}
    return {"cpu": run.cpu_us_per_record, **latencies, "rate": run.rate}


def percentiles(times_ms: Sequence[float]) -> dict[str, float]:
    return {"p50": median(times_ms), "p99": sorted(times_ms)[len(times_ms) * 99 // 100]}


def describe(sample: Sample) -> str:
    return ", ".join(f"{key} {number(value)}" for key, value in sample.items())


class Report:
    """One table has the figures of all sides, and another the comparisons with their goals."""

    def __init__(self, sides: Sequence[str]) -> None:
        self._sides = sides
        self._figures: list[list[str]] = []
        self._comparisons: list[list[str]] = []

    def add(self, name: str, samples: Samples, goals: Sequence[Goal]) -> None:
        for key in next(iter(samples.values()))[0]:
            values = {side: [each[key] for each in of_side] for side, of_side in samples.items()}
            cells = [spread_text(values.get(side, ())) for side in self._sides]
            self._figures.append([f"{name} {key}", UNITS[key], *cells])
            self._comparisons += ([f"{name} {key}", *each] for each in comparisons(key, values, goals))

    def __str__(self) -> str:
        figures = markdown(["figure", "unit", *self._sides], self._figures)
        compared = markdown(["figure", "comparison", "result", "goal"], self._comparisons)
        legend = "Values are medians (smallest - largest). A comparison is the median of the rounds' comparisons."
        return f"{figures}\n{compared}\n{legend}"


def comparisons(key: str, values: Mapping[str, Sequence[float]], goals: Sequence[Goal]) -> Iterator[list[str]]:
    for goal in goals:
        if goal.key != key or not {goal.side, goal.reference or goal.side} <= values.keys():
            continue
        own = values[goal.side]
        if goal.reference is None:
            title, result = goal.side, median(own)
            text = f"{number(result)} {UNITS[key]}"
        elif goal.is_difference:
            title = f"{goal.side} - {goal.reference}"
            result = median(ours - theirs for ours, theirs in zip(own, values[goal.reference], strict=True))
            text = f"{number(result)} {UNITS[key]}"
        else:
            figure = Figure(key, UNITS[key], values[goal.reference], own)
            title, result, text = f"{goal.side} / {goal.reference}", figure.ratio.median, ratio_text(figure)
        yield [
            title,
            text,
            "" if goal.limit is None else verdict(result, goal.limit, is_more_better=key in ("rate", "MB/s")),
        ]
