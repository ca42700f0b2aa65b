"""The results as a table to read and as JSON to compare, with the machine described."""

import json
import time
from collections.abc import Mapping
from pathlib import Path
from statistics import median
from typing import Any

from benchmarks.report import ratio_of_pairs
from benchmarks.side_by_side.cells import Figure
from benchmarks.side_by_side.load import Run
from benchmarks.side_by_side.machine import describe
from benchmarks.side_by_side.slow_disk import Disk
from kstore import __version__


def number(value: float) -> str:
    """Three significant digits, without an exponent."""
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.0f}" if rounded >= 1000 else f"{rounded:g}"


def spread(values: list[float]) -> str:
    if not values:
        return "-"
    if len(values) == 1:
        return number(values[0])
    return f"{number(median(values))} ({number(min(values))} - {number(max(values))})"


def verdict(figure: Figure) -> str:
    """How the figure compares with its goals, for the terminal."""
    value = median(figure.kstore) if figure.absolute else ratio_of_pairs(figure.kafka, figure.kstore).median
    if figure.reach is None:
        return f"{figure.name}: {number(value)}"

    def is_met(goal: float | None) -> bool:
        return goal is not None and (value >= goal if figure.is_more_better else value <= goal)

    outcome = "aim reached" if is_met(figure.aim) else "reached" if is_met(figure.reach) else "short"
    aim = "" if figure.aim is None else f", aim {number(figure.aim)}"
    return f"{figure.name}: {number(value)}, {outcome} (to reach {number(figure.reach)}{aim})"


def ratio_text(figure: Figure, *, with_interval: bool = True) -> str:
    if not any(figure.kafka):
        return "-"
    ratio = ratio_of_pairs(figure.kafka, figure.kstore)
    interval = f" [{ratio.low:.2f}, {ratio.high:.2f}]" if with_interval and len(figure.kafka) > 1 else ""
    return f"{ratio.median:.2f}{interval}{', Kafka not warm' if figure.is_kafka_cold else ''}"


def table(figures: list[Figure], other: str) -> list[str]:
    if any(figure.kafka for figure in figures):
        rows = [["figure", "unit", other, "kstore", "ratio"]]
        rows += [[each.title, each.unit, spread(each.kafka), spread(each.kstore), ratio_text(each)] for each in figures]
    else:
        rows = [["figure", "unit", "kstore"], *([each.title, each.unit, spread(each.kstore)] for each in figures)]
    heading, *lines = ("| " + " | ".join(row) + " |" for row in rows)
    return [heading, "|---" * len(rows[0]) + "|", *lines]


def details(name: str, runs: Mapping[str, list[Run]]) -> list[str]:
    found = []
    for side, of_side in runs.items():
        cpu = sum(run.broker_cpu for run in of_side)
        system = sum(run.broker_system for run in of_side)
        seconds = sum(run.seconds for run in of_side)
        gigabytes = sum(run.gigabytes for run in of_side)
        other = sum(run.machine_busy - run.client_cpu for run in of_side)
        latency = [run.latency_us for run in of_side if run.latency_us]
        p50, p99, p999 = (
            (number(median(one[key] for one in latency) / 1000) for key in ("p50", "p99", "p999"))
            if latency
            else ("-", "-", "-")
        )
        rate = number(gigabytes / seconds * 1000) if gigabytes else "-"
        found.append(
            f"| {name} | {side} | {rate} | {cpu / seconds:.2f} "
            f"| {system / cpu * 100 if cpu else 0:.0f} | {other / seconds:.2f} | {p50} | {p99} | {p999} |"
        )
    return found


def markdown(
    name: str, figures: list[Figure], runs: Mapping[str, Mapping[str, list[Run]]], facts: Mapping[str, str]
) -> str:
    other = "Kafka" if facts["kafka"].startswith("kafka-") else "the other kstore"
    ratios = f"The ratio is kstore / {other}: the median of the pairs, with its 95 % interval."
    lines = [
        f"# {name}",
        "",
        *(f"- {key}: {value}" for key, value in facts.items()),
        "",
        "Values are medians (smallest - largest).",
        *([ratios] if any(figure.kafka for figure in figures) else []),
        "",
        *table(figures, other),
        "",
        *(f"- {figure.title}: {figure.notes}" for figure in figures if figure.notes),
    ]
    loads = [row for load, of_cell in runs.items() for row in details(load, of_cell)]
    heading = [
        "",
        "Rates and latencies of the loads above (client and broker share two cores).",
        "`rest of machine` is the number of busy CPUs without the client: the broker, and the kernel's work for it.",
        "",
        "| load | broker | MB/s | broker CPUs | of it kernel % | rest of machine | p50 ms | p99 ms | p99.9 ms |",
        "|---|---|---|---|---|---|---|---|---|",
    ]
    return "\n".join(lines + (heading + loads if loads else [])) + "\n"


def write(
    directory: Path,
    name: str,
    figures: list[Figure],
    runs: Mapping[str, Mapping[str, list[Run]]],
    *,
    kafka: str,
    scale: Mapping[str, float],
    discarded: int,
) -> Path:
    facts = {
        "kafka": kafka,
        "kstore": __version__,
        **describe(),
        **({"disk": "every fsync takes 10 ms"} if Disk.is_slow else {}),
        "scale": ", ".join(f"{key} {value:g}" for key, value in scale.items()),
        "measured": time.strftime("%Y-%m-%d"),
        "runs discarded for stolen time": str(discarded),
    }
    found: dict[str, Any] = {
        "facts": facts,
        "figures": [figure._asdict() for figure in figures],
        "runs": {
            cell: {side: [run._asdict() for run in of_side] for side, of_side in of_cell.items()}
            for cell, of_cell in runs.items()
        },
    }
    (directory / f"{name}.json").write_text(json.dumps(found, indent=1) + "\n")
    path = directory / f"{name}.md"
    path.write_text(markdown(name, figures, runs, facts))
    return path
