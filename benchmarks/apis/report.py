"""The results as Markdown tables, and the verdict: no regular row may cost more CPU than on Kafka."""

from collections.abc import Iterable, Sequence

from benchmarks.apis.contest import KAFKA, Result
from benchmarks.apis.rows.row import Row
from benchmarks.report import markdown, number, verdict
from benchmarks.runner import KSTORE

# The report names a row if the responses of one side are so many times larger, because the work may then differ too.
MAX_SIZE_RATIO = 1.25
COLD_NOTE = "\\* Kafka's JIT compilers still took more than a tenth of its CPU time, which favours kstore."
COMMON_HEADER = ("CPU: Kafka", "kstore", "ratio")
WAIT_HEADER = ("longest wait, ms: Kafka", "kstore")


def time_text(seconds: float) -> str:
    if seconds >= 1:
        return f"{number(seconds)} s"
    return f"{number(seconds * 1e3)} ms" if seconds >= 1e-3 else f"{number(seconds * 1e6)} us"


def cpu_cells(result: Result) -> list[str]:
    times = [time_text(result.median(side).cpu_s) if side in result.samples else "" for side in (KAFKA, KSTORE)]
    return [*times, "" if result.ratio is None else f"{result.ratio:.2f}{'*' if result.is_kafka_cold else ''}"]


def wait_cells(result: Result) -> list[str]:
    sides = (KAFKA, KSTORE)
    return [f"{1000 * result.longest_wait_s(side):.0f}" if side in result.samples else "" for side in sides]


def progress_line(result: Result) -> str:
    if result.failure:
        return f"{result.case.name}: failed on {result.failure}"
    *times, ratio = cpu_cells(result)
    cpu, waits = (" / ".join(filter(None, cells)) for cells in (times, wait_cells(result)))
    return f"{result.case.name}: CPU {cpu}{f', ratio {ratio}' if ratio else ''}, longest wait {waits} ms"


def measured_rows(results: Iterable[Result]) -> list[Result]:
    """The worst comes first: by the ratio, or without Kafka by the CPU time."""
    rows = [result for result in results if isinstance(result.case, Row) and not result.failure]
    return sorted(rows, key=lambda result: result.ratio or result.median(KSTORE).cpu_s, reverse=True)


def measured_loads(results: Iterable[Result]) -> list[Result]:
    return [result for result in results if not isinstance(result.case, Row) and not result.failure]


def row_table(rows: Iterable[Result]) -> str:
    def line(result: Result) -> list[str]:
        name, form = result.case.name, result.case.form
        return [name, form.title, "regular" if form.is_regular else "rare", *cpu_cells(result), *wait_cells(result)]

    return markdown(("row", "one request or sequence", "sent", *COMMON_HEADER, *WAIT_HEADER), map(line, rows))


def goal_cells(result: Result) -> list[str]:
    """The CPU has no verdict if kstore ran alone."""
    values = result.ratio, 1000 * result.longest_wait_s(KSTORE), result.median(KSTORE).peak_mb
    pairs = zip(values, result.case.goals, strict=True)
    return [verdict(value, goal) if goal and value is not None else "" for value, goal in pairs]


def load_table(loads: Iterable[Result]) -> str:
    def line(result: Result) -> list[str]:
        ratio_goal, wait_goal, memory_goal = goal_cells(result)
        sides = [result.median(side) for side in result.samples]
        elapsed = " / ".join(time_text(each.elapsed_s) for each in sides)
        memory = " / ".join(f"{each.peak_mb:.0f}" for each in sides if each.peak_mb)
        figures = [*cpu_cells(result), ratio_goal, *wait_cells(result), wait_goal, elapsed, memory, memory_goal]
        return [result.case.name, result.case.title, *figures]

    header = ("load", "one step", *COMMON_HEADER, "goal", *WAIT_HEADER, "goal", "time", "peak memory, MB", "goal")
    return markdown(header, map(line, loads))


def costlier_rows(results: Iterable[Result], *, is_regular: bool) -> list[str]:
    rows = [result for result in measured_rows(results) if result.case.form.is_regular == is_regular]
    return [result.case.name for result in rows if (result.ratio or 0) > result.case.form.max_ratio]


def unequal_responses(results: Iterable[Result]) -> list[str]:
    found = []
    for result in results:
        sizes = [result.median(side).response_bytes for side in result.samples]
        if sizes and max(sizes) > MAX_SIZE_RATIO * min(sizes):
            found.append(f"{result.case.name} ({sizes[0]:,.0f} / {sizes[1]:,.0f} bytes)")
    return found


def has_passed(results: Sequence[Result]) -> bool:
    return not any(result.failure for result in results) and not costlier_rows(results, is_regular=True)


def report(results: Sequence[Result]) -> str:
    rows, loads = measured_rows(results), measured_loads(results)
    parts = [table(found) for table, found in ((row_table, rows), (load_table, loads)) if found]
    if any(result.is_kafka_cold for result in results):
        parts.append(f"{COLD_NOTE}\n")
    findings = {
        "Responses that differ in size, Kafka / kstore": unequal_responses(results),
        "Rare rows that cost more than on Kafka": costlier_rows(results, is_regular=False),
        "Regular rows that cost more than on Kafka": costlier_rows(results, is_regular=True),
    }
    parts += [f"{title}: {', '.join(names)}.\n" for title, names in findings.items() if names]
    parts += [f"{progress_line(result)}\n" for result in results if result.failure]
    return "\n".join(parts)
