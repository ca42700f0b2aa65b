"""Tests of the simulator itself: it passes seeds, is deterministic, finds broken rules, and shrinks failing plans."""

import io
import json
import os
import random
import subprocess
import sys
from pathlib import Path

import pytest

from tests.marks import amount, first_cases
from tests.sim import __main__ as command
from tests.sim.mutants.checks import first_violation
from tests.sim.mutants.rules import MUTANTS
from tests.sim.plan import Event, Plan, plan_of
from tests.sim.shrink import shrink
from tests.sim.world import Outcome, simulate

# `make sim` runs more seeds.
SEEDS = int(os.environ.get("KSTORE_SIM_SEEDS", amount(4, long=24)))
GROUP = 2
HERE = Path(__file__).resolve().parents[2]


@pytest.mark.parametrize("first", first_cases(1, range(0, SEEDS, GROUP)))
def test_nothing_is_violated_whatever_goes_wrong(first: int) -> None:
    for seed in range(first, first + GROUP):
        outcome = simulate(plan_of(seed))
        assert outcome.violation is None, "\n".join([f"seed {seed}", *outcome.story])
        assert outcome.counts["simulated_s"] >= 120
        assert outcome.counts["acknowledged"] > 100


def trace_in_another_process(seed: int, hash_seed: str) -> str:
    code = (
        "from tests.sim.plan import plan_of; from tests.sim.world import simulate;"
        f"print(simulate(plan_of({seed})).trace)"
    )
    run = subprocess.run(
        [sys.executable, "-c", code],
        cwd=HERE,
        env={**os.environ, "PYTHONHASHSEED": hash_seed, "PYTHONPATH": str(HERE)},
        capture_output=True,
        text=True,
        timeout=120,
        check=True,
    )
    return run.stdout.strip()


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "transactional_ids"), [(5, 0), (0, 2)])
def test_the_same_seed_gives_the_same_trace_with_any_hash_seed(seed: int, transactional_ids: int) -> None:
    assert plan_of(seed).transactional_ids == transactional_ids
    here = simulate(plan_of(seed))
    assert len(here.trace) == 32
    assert {trace_in_another_process(seed, hash_seed) for hash_seed in ("1", "2")} == {here.trace}
    assert simulate(plan_of(6)).trace != here.trace


def scattered(chance: random.Random) -> list[bytearray]:
    """Fragments the heap, so that later objects get other addresses in another order."""
    found = [bytearray(chance.choice((30, 60, 100, 200, 300, 400, 500))) for _ in range(20_000)]
    return [each for each in found if chance.random() < 0.5]


@pytest.mark.slow
def test_the_same_seed_gives_the_same_trace_with_any_object_addresses() -> None:
    """The iteration order of a set of objects depends on their addresses."""
    traces = set()
    held = []
    for number in range(5):
        held.append(scattered(random.Random(number)))
        traces.add(simulate(plan_of(5)).trace)
    assert len(traces) == 1


def broken(rule: str, seeds: range) -> str | None:
    """Returns the first violation with the mutant of a rule. A child process keeps the mutant out of other tests."""
    (mutant,) = [each for each in MUTANTS if each.rule == rule]
    with mutant.prepared() as start, start(1) as process:
        return process.submit(first_violation, seeds).result()


@pytest.mark.extended
def test_a_broken_rule_is_found() -> None:
    """The mutant is a new leader that treats its whole log as committed (rule new-leader-watermark)."""
    found = broken("new-leader-watermark/1", range(12))
    assert found is not None
    assert "committed" in found


@pytest.mark.slow
def test_slow_producers_find_a_batch_that_overtakes_a_refused_one() -> None:
    found = broken("refused-batch-first", range(12, 200))
    assert found is not None
    assert "which is idempotent, lies at []" in found


@pytest.mark.parametrize("mutant", MUTANTS, ids=[mutant.rule for mutant in MUTANTS])
def test_every_mutant_matches_the_source(mutant: object) -> None:
    assert mutant.made() is not None  # type: ignore[attr-defined]


def test_a_failing_plan_is_shrunk_to_the_faults_that_cause_the_failure() -> None:
    plan = plan_of(2)._replace(
        events=tuple(Event(float(number), "kill" if number in (3, 11) else "slow", "b1") for number in range(16))
    )

    def fails(candidate: Plan) -> Outcome | None:
        kills = sum(event.kind == "kill" for event in candidate.events)
        return Outcome(2, "two kills", "", [], {}) if kills == 2 else None

    small = shrink(plan, fails)
    assert [event.kind for event in small.events] == ["kill", "kill"]
    assert (small.brokers, small.log_dirs, small.partitions, len(small.producers)) == (3, 1, 1, 1)


def test_an_interrupted_run_resumes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    run: list[int] = []

    def run_chunk(_kind: object, seeds: list[int]) -> list[tuple[int, str | None, str, float, float, dict[str, int]]]:
        run.extend(seeds)
        return [(seed, "bad" if seed == 23 else None, "", 120.0, 0.5, {"kill": 1}) for seed in seeds]

    monkeypatch.setattr(command, "run_chunk", run_chunk)
    path = tmp_path / "state.json"
    command.run_many(range(10, 20), jobs=1, state_path=path, most_failures=5, out=io.StringIO())
    state = command.run_many(range(10, 30), jobs=1, state_path=path, most_failures=5, out=io.StringIO())
    assert run == list(range(10, 30))
    assert state.failed == {23: "bad"}
    assert json.loads(path.read_text())["done"] == [[10, 30]]
    assert json.loads(path.read_text())["faults"] == {"kill": 20}
