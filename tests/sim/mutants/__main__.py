"""Runs the simulator over seeds until each mutant is found, and writes the table."""

import argparse
import os
import sys
import time
from concurrent.futures import Future
from concurrent.futures.process import BrokenProcessPool
from pathlib import Path
from typing import NamedTuple

from tests.sim.kinds import FLUSHING, ORDINARY, OUTAGES, TIERED
from tests.sim.mutants.checks import failing_test, violation_of
from tests.sim.mutants.journal_rules import JOURNAL_MUTANTS
from tests.sim.mutants.mutant import Mutant, StartProcesses
from tests.sim.mutants.outage_rules import OUTAGE_MUTANTS
from tests.sim.mutants.rules import MUTANTS
from tests.sim.mutants.tiered_rules import TIERED_MUTANTS

TABLE = Path("tests/sim/mutants/table.md")
FIRST_SEED = 1


class Found(NamedTuple):
    mutant: Mutant
    seed: int | None
    seeds: int
    violation: str
    seconds: float


def search(mutant: Mutant, start: StartProcesses, *, most: int, jobs: int) -> Found:
    began = time.monotonic()
    kinds = ((TIERED, TIERED_MUTANTS), (FLUSHING, JOURNAL_MUTANTS), (OUTAGES, OUTAGE_MUTANTS))
    kind = next((kind for kind, mutants in kinds if mutant in mutants), ORDINARY)
    with start(jobs) as processes:
        runs = [processes.submit(violation_of, FIRST_SEED + number, kind) for number in range(most)]
        for number, run in enumerate(runs):
            violation = result_of(run)
            if violation is not None:
                processes.shutdown(cancel_futures=True)
                return Found(mutant, FIRST_SEED + number, number + 1, violation, time.monotonic() - began)
    return Found(mutant, None, most, "", time.monotonic() - began)


def result_of(check: Future[str] | Future[str | None]) -> str | None:
    """Broken native code can crash its process, which also reveals the mutant."""
    try:
        return check.result()
    except BrokenProcessPool:
        return "the process crashed"


# The tests that run for a mutant that names none.
TESTS = (
    "tests/replica",
    "tests/cluster",
    "tests/log/partition/test_leader_epoch.py",
    "tests/log/partition/test_partition_log.py",
)


def ask_named_tests(mutant: Mutant, start: StartProcesses) -> str | None:
    with start(1) as process:
        return result_of(process.submit(failing_test, mutant.named_tests or TESTS))


def row(found: Found, start: StartProcesses) -> str:
    mutant = found.mutant
    if found.seed is not None:
        first_line = found.violation.splitlines()[0].replace("|", "/")
        by, seeds = f"the simulator: {first_line[:110]}", str(found.seeds)
    else:
        test = ask_named_tests(mutant, start)
        by, seeds = f"`{test}`" if test else "nobody", f"not in {found.seeds}" if found.seeds else "-"
    return f"| {mutant.rule} | {mutant.broken} | {by} | {seeds} |"


def read_rows(path: Path) -> dict[str, str]:
    if not path.exists():
        return {}
    rows = [line for line in path.read_text().splitlines() if line.startswith("| ") and not line.startswith("| rule")]
    return {line.split("|")[1].strip(): line for line in rows}


def write_table(path: Path, rows: dict[str, str]) -> None:
    order = {mutant.rule: number for number, mutant in enumerate(MUTANTS)}
    lines = [rows[rule] for rule in sorted(rows, key=lambda rule: order.get(rule, len(order))) if rule in order]
    head = "| rule | broken so that | found by | seeds needed |\n| --- | --- | --- | --- |\n"
    path.write_text(head + "\n".join(lines) + "\n")


def main(arguments: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.sim.mutants", description=__doc__)
    parser.add_argument("rules", nargs="*", help="names of rules in docs/internals; all without any")
    parser.add_argument("--most", type=int, default=40, help="seeds for each, before the unit tests are asked")
    parser.add_argument("--jobs", type=int, default=os.cpu_count() or 1)
    parser.add_argument("--table", type=Path, default=TABLE)
    options = parser.parse_args(arguments)
    wanted = [
        each for each in MUTANTS if not options.rules or {each.rule, each.rule.partition("/")[0]} & set(options.rules)
    ]
    rows = read_rows(options.table)
    missed = 0
    for mutant in wanted:
        with mutant.prepared() as start:
            found = search(mutant, start, most=options.most, jobs=options.jobs)
            rows[mutant.rule] = row(found, start)
        missed += "| nobody |" in rows[mutant.rule]
        print(f"{rows[mutant.rule]} {found.seconds:.0f} s", flush=True)
        write_table(options.table, rows)
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
