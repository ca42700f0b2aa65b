"""Sends each API, in a small and a wide form, to kstore and to Kafka. Fails if a regular row costs more on kstore."""

import argparse
import signal
import sys
from collections.abc import Collection

from benchmarks.apis.contest import FULL, SHORT, TINY, Contest, Plan, Result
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


def parse_arguments() -> argparse.Namespace:
    families = dict.fromkeys(case.family if isinstance(case, Row) else case.name for case in CASES)
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks.apis", description=__doc__, epilog=f"Rows and loads: {', '.join(families)}."
    )
    parser.add_argument(
        "--only",
        nargs="+",
        default=["rows"],
        metavar="NAME",
        help="a load, a row with or without -small or -wide, or one of: rows (default), regular, rare, loads",
    )
    parser.add_argument("--rounds", type=int, help=f"pairs of runs; default: {FULL.rounds}")
    parser.add_argument("--seconds", type=float, help="the time of each run, for example for a profile")
    parser.add_argument("--short", action="store_true", help="one round, and a warm-up that leaves Kafka cold")
    parser.add_argument("--tiny", action="store_true", help="only tries the requests, at a hundredth of the sizes")
    parser.add_argument("--kstore-only", action="store_true", help="without Kafka")
    parser.add_argument("--checkout", help="run the kstore of another clone, built there")
    parser.add_argument("--directory", help="the place of all files; default: memory for rows, the disk for loads")
    options = parser.parse_args()
    if unknown := set(options.only).difference(*map(names_of, CASES)):
        parser.error(f"no such row or load: {', '.join(sorted(unknown))}")
    options.is_whole_run = vars(options) == vars(parser.parse_args([]))
    return options


def plan_of(options: argparse.Namespace) -> Plan:
    plan = TINY if options.tiny else SHORT if options.short else FULL
    if options.seconds:
        plan = plan._replace(row_s=options.seconds, load_s=options.seconds)
    return plan._replace(rounds=options.rounds or plan.rounds)


def measure(contest: Contest, names: Collection[str]) -> None:
    def is_wanted(case: Row | Load) -> bool:
        return not names_of(case).isdisjoint(names)

    if rows := list(filter(is_wanted, ROWS)):
        contest.measure_rows(rows)
    if loads := list(filter(is_wanted, repeated.LOADS)):
        contest.measure_repeated_loads(loads)
    for load in filter(is_wanted, WITH_OWN_BROKERS):
        contest.measure_restart_load(load)


def main() -> int:
    options = parse_arguments()
    if not options.kstore_only and (why_not := home.why_kafka_cannot_run()):
        sys.exit(f"bench-apis: {why_not}")
    allow_all_open_files()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # This also ends the brokers.
    results: list[Result] = []

    def on_result(result: Result) -> None:
        results.append(result)
        say(progress_line(result))

    with small_producer() as producer:
        kstore, has_kafka = kstore_version(options.checkout), not options.kstore_only
        measure(Contest(plan_of(options), kstore, has_kafka, options.directory, producer, on_result), options.only)
    print(report(results))
    if options.is_whole_run and not any(result.failure for result in results):
        renew_page(results)
        say(f"the worst regular row is in {PAGE}")
    return 0 if has_passed(results) else 1


if __name__ == "__main__":
    sys.exit(main())
