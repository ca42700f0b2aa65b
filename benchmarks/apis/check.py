"""Sends each API, in a small and a wide form, to kstore and to Kafka. Fails if a regular row costs more on kstore.

`--only` takes a load, a row with or without -small or -wide, or one of: rows (the default), regular, rare, loads. The
files of the rows are in memory, and those of the loads on the disk.
"""

import sys
from collections.abc import Collection

from benchmarks.apis.contest import FULL, SHORT, TINY, Contest, Result
from benchmarks.apis.loads import new_partitions, repeated, restarts
from benchmarks.apis.loads.load import Load
from benchmarks.apis.page import PAGE, renew_page
from benchmarks.apis.producer import small_producer
from benchmarks.apis.report import has_passed, progress_line, report
from benchmarks.apis.rows.catalog import ROWS
from benchmarks.apis.rows.row import Row
from benchmarks.growth.site import allow_all_open_files, kstore_version
from benchmarks.runner import say
from tests.judge import home

WITH_OWN_BROKERS = [*new_partitions.LOADS, *restarts.LOADS]
CASES = [*ROWS, *repeated.LOADS, *WITH_OWN_BROKERS]


def names_of(case: Row | Load) -> set[str]:
    """The words of `--only` that select it."""
    if isinstance(case, Row):
        return {case.name, case.family, "rows", "regular" if case.form.is_regular else "rare"}
    return {case.name, "loads"}


CHOICES = {"only": sorted(set().union(*map(names_of, CASES)))}


def measure(contest: Contest, names: Collection[str]) -> None:
    def is_wanted(case: Row | Load) -> bool:
        return not names_of(case).isdisjoint(names)

    if rows := list(filter(is_wanted, ROWS)):
        contest.measure_rows(rows)
    if loads := list(filter(is_wanted, repeated.LOADS)):
        contest.measure_repeated_loads(loads)
    for load in filter(is_wanted, WITH_OWN_BROKERS):
        contest.measure_restart_load(load)


def main(
    only: Collection[str] = ("rows",),
    short: bool = False,
    tiny: bool = False,
    alone: bool = False,
    checkout: str | None = None,
    directory: str | None = None,
    rounds: int | None = None,
    seconds: float | None = None,
) -> bool:
    if not alone and (why_not := home.why_kafka_cannot_run()):
        sys.exit(f"bench-apis: {why_not}")
    allow_all_open_files()
    plan = TINY if tiny else SHORT if short else FULL
    plan = plan._replace(rounds=rounds or plan.rounds, row_s=seconds or plan.row_s, load_s=seconds or plan.load_s)
    results: list[Result] = []

    def on_result(result: Result) -> None:
        results.append(result)
        say(progress_line(result))

    with small_producer() as producer:
        measure(Contest(plan, kstore_version(checkout), not alone, directory, producer, on_result), only)
    print(report(results))
    is_whole_run = list(only) == ["rows"] and not any((short, tiny, alone, checkout, directory, rounds, seconds))
    if is_whole_run and not any(result.failure for result in results):
        renew_page(results)
        say(f"the worst regular row is in {PAGE}")
    return not has_passed(results)
