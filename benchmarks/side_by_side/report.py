"""The results as a table to read and as JSON to compare, with the machine described."""

import json
import time
from collections.abc import Mapping
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from benchmarks.side_by_side.acl_cost import FIGURES as ACL_FIGURES
from benchmarks.side_by_side.cells import FIGURES, Figure
from benchmarks.side_by_side.growth import FIGURES as GROWTH_FIGURES
from benchmarks.side_by_side.load import Run
from benchmarks.side_by_side.machine import describe
from benchmarks.side_by_side.partitions.contest import FIGURES as LOAD_FIGURES
from benchmarks.side_by_side.partitions.steps import FIGURES as STEP_FIGURES
from benchmarks.side_by_side.slow_disk import Disk
from benchmarks.side_by_side.statistics import ratio_of_pairs
from benchmarks.side_by_side.workloads import FIGURES as WORKLOAD_FIGURES

ALL_FIGURES = (*FIGURES, *WORKLOAD_FIGURES, *GROWTH_FIGURES, *ACL_FIGURES, *LOAD_FIGURES, *STEP_FIGURES)
ORDER = {name: place for place, name in enumerate(ALL_FIGURES)}


class Page(NamedTuple):
    subject: str
    shows: str
    how_to_compare: str = (
        "Compare only the values within a row, because other rows and pages have other clients, runs or machines."
    )


ONE_BROKER = Page(
    "One busy client", "This page shows the CPU time, start and memory of one broker under one client at full speed."
)
# By a word of the file's name.
PAGES = {
    "workloads": Page("Ordinary clients", "This page shows CPU time and latency under clients with their defaults."),
    "clusters": Page(
        "Three brokers", "This page shows the cost of replication, and how long a change of leader takes."
    ),
    "tls": Page(
        "TLS",
        "This page shows the CPU time of one broker whose client uses TLS.",
        "The row without TLS is from the same run. Other pages have other clients, runs or machines.",
    ),
    "acls": Page("ACLs", "This page shows what 1,000 ACLs add to the CPU time of a request in kstore."),
    "partitions": Page(
        "Many partitions", "This page shows the cost of keyed records in many partitions, and of a slow disk."
    ),
    "busy": Page(
        "Busy clusters",
        "This page shows the CPU time and latency of three brokers that are kept busy.",
    ),
}
# The names of the figures that explain the CPU time of a load. They have a table of their own.
PARTS_OF_CPU = ("-compiled", "-user", "-system", "-requests", "-calls")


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


def ratio_text(figure: Figure) -> str:
    if not any(figure.kafka):
        return "-"
    ratio = ratio_of_pairs(figure.kafka, figure.kstore)
    interval = f" [{ratio.low:.3f}, {ratio.high:.3f}]" if len(figure.kafka) > 1 else ""
    return f"{ratio.median:.3f}{interval}"


def table(figures: list[Figure], other: str) -> list[str]:
    if any(figure.kafka for figure in figures):
        rows = [["figure", "unit", other, "kstore", "ratio"]]
        rows += [[each.title, each.unit, spread(each.kafka), spread(each.kstore), ratio_text(each)] for each in figures]
    else:
        rows = [["figure", "unit", "kstore"], *([each.title, each.unit, spread(each.kstore)] for each in figures)]
    heading, *lines = ("| " + " | ".join(row) + " |" for row in rows)
    return [heading, "|---" * len(rows[0]) + "|", *lines]


def is_part_of_cpu(figure: Figure) -> bool:
    return figure.name in LOAD_FIGURES and figure.name.endswith(PARTS_OF_CPU)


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
    subject, shows, how_to_compare = next((PAGES[word] for word in name.split("-") if word in PAGES), ONE_BROKER)
    sides = "kstore with and without them" if subject == "ACLs" else f"{facts['kafka']} and kstore side by side"
    parts = [figure for figure in figures if is_part_of_cpu(figure)]
    ratios = f"The ratio is kstore / {other}: the median of the pairs, with its 95 % interval."
    lines = [
        f"# {subject}: {sides}",
        "",
        shows,
        how_to_compare,
        "",
        *(f"- {key}: {value}" for key, value in facts.items()),
        "",
        "Values are medians (smallest - largest).",
        *([ratios] if any(figure.kafka for figure in figures) else []),
        "",
        *table([figure for figure in figures if not is_part_of_cpu(figure)], other),
        "",
        *(["The parts of the CPU time:", "", *table(parts, other), ""] if parts else []),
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
    """Cells that were measured before at the same scale on the same machine, and not now, stay as they were."""
    facts = {
        "kafka": kafka,
        **describe(),
        **({"disk": "every fsync takes 10 ms"} if Disk.is_slow else {}),
        "scale": ", ".join(f"{key} {value:g}" for key, value in scale.items()),
    }
    directory.mkdir(parents=True, exist_ok=True)
    dates = dict.fromkeys((figure.name for figure in figures), time.strftime("%Y-%m-%d"))
    # By the first figure of each call, so that a repeated call replaces its count.
    discards = {figures[0].name: discarded}
    record = directory / f"{name}.json"
    earlier = json.loads(record.read_text()) if record.exists() else {}
    if earlier.get("facts") == facts:
        known = [Figure(**figure) for figure in earlier["figures"]]
        figures = sorted(
            [*(figure for figure in known if figure.name not in dates), *figures], key=lambda figure: ORDER[figure.name]
        )
        runs = {
            **{
                cell: {side: [Run(**run) for run in of_side] for side, of_side in of_cell.items()}
                for cell, of_cell in earlier["runs"].items()
            },
            **runs,
        }
        dates = {**earlier["dates"], **dates}
        discards = {**earlier.get("discards", {}), **discards}
    found: dict[str, Any] = {
        "facts": facts,
        "dates": dates,
        "discards": discards,
        "figures": [figure._asdict() for figure in figures],
        "runs": {
            cell: {side: [run._asdict() for run in of_side] for side, of_side in of_cell.items()}
            for cell, of_cell in runs.items()
        },
    }
    record.write_text(json.dumps(found, indent=1) + "\n")
    path = directory / f"{name}.md"
    measured = {
        "measured": ", ".join(sorted(set(dates.values()))),
        "runs discarded for stolen time": str(sum(discards.values())),
    }
    path.write_text(markdown(name, figures, runs, facts | measured))
    return path
