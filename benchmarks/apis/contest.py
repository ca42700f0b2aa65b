"""Starts the brokers for the rows and the loads, and gives each of them to the runner."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from itertools import product
from statistics import median
from typing import NamedTuple

from benchmarks.apis.events import event_batch
from benchmarks.apis.loads import repeated
from benchmarks.apis.loads.load import Load, RepeatedLoad, RestartLoad, Round
from benchmarks.apis.producer import KEYED, SMALL, SmallProducer, Traffic
from benchmarks.apis.rows import state
from benchmarks.apis.rows.row import Row
from benchmarks.apis.scene import Scene, Step, agree_on_versions
from benchmarks.apis.stage import Stage, staged
from benchmarks.apis.timing import Runner, Sample, wait_until_quiet
from benchmarks.apis.wire import RefusedError
from benchmarks.report import ratio_of_pairs
from benchmarks.runner import COLD_COMPILER_PART, KSTORE, WarmUp, run_pairs, say
from tests.judge.java import JudgeError

KAFKA = "kafka"
# The files of the rows are in memory, because the wait for an fsync would leave a short run few requests.
MEMORY = "/dev/shm"
# This part of a row's warm-up lies in a first pass over all rows.
FIRST_PASS_PART = 0.3
FAILURES = (AssertionError, JudgeError, OSError, RefusedError)


class Plan(NamedTuple):
    """The times of the runs, and the longest warm-ups of Kafka."""

    rounds: int
    row_s: float
    regular_warm_up_s: float
    rare_warm_up_s: float
    load_s: float
    load_warm_up_s: float
    scale: float = 1
    # How often a row is measured again while Kafka's JIT compilers are still busy.
    cold_repeats: int = 0

    def warm_up_s(self, row: Row) -> float:
        return self.regular_warm_up_s if row.form.is_regular else self.rare_warm_up_s


FULL = Plan(
    rounds=3, row_s=0.3, regular_warm_up_s=4.5, rare_warm_up_s=1.5, load_s=1.5, load_warm_up_s=10, cold_repeats=5
)
SHORT = Plan(rounds=1, row_s=0.3, regular_warm_up_s=1.2, rare_warm_up_s=0.6, load_s=1, load_warm_up_s=2)
TINY = Plan(rounds=1, row_s=0.01, regular_warm_up_s=0, rare_warm_up_s=0, load_s=0, load_warm_up_s=0, scale=0.01)


class Result(NamedTuple):
    """`samples` has the runs of each side. A case that has failed has none."""

    case: Row | Load
    samples: Mapping[str, Sequence[Sample]]
    failure: str = ""

    def median(self, side: str) -> Sample:
        return Sample(*map(median, zip(*self.samples[side], strict=True)))

    def longest_wait_s(self, side: str) -> float:
        """The longest of all runs. A median would hide a stall that happens once."""
        return max(each.longest_wait_s for each in self.samples[side])

    @property
    def ratio(self) -> float | None:
        if KAFKA not in self.samples:
            return None
        return ratio_of_pairs(*([each.cpu_s for each in self.samples[side]] for side in (KAFKA, KSTORE))).median

    @property
    def is_kafka_cold(self) -> bool:
        return KAFKA in self.samples and compiler_part(self.median(KAFKA)) > COLD_COMPILER_PART


def compiler_part(sample: Sample) -> float:
    return sample.compiler_s / (sample.compiler_s + sample.cpu_s)


class Contest(NamedTuple):
    """`kstore` is a name for `make_broker`. `on_result` gets each result at once."""

    plan: Plan
    kstore: str
    has_kafka: bool
    directory: str | None
    producer: SmallProducer
    on_result: Callable[[Result], None]

    def measure_rows(self, rows: Sequence[Row]) -> None:
        with self._staged(state.STAGE, self.directory or MEMORY) as runners:
            for runner in runners.values():
                with runner.scene.turn():
                    state.fill(runner.scene)
            if self.has_kafka:
                self._run_first_pass(rows, runners)
            for runner in runners.values():
                runner.measure_idle_cost(self.plan.row_s)
            for row in rows:
                warm_up_s = (1 - FIRST_PASS_PART) * self.plan.warm_up_s(row)
                self._compare(row, runners, partial(warmed, row.prepare, SMALL, self.plan.row_s, warm_up_s))

    def _run_first_pass(self, rows: Sequence[Row], runners: Mapping[str, Runner]) -> None:
        """Kafka sees all rows before the first measurement, because each new API makes it compile shared code again.

        kstore runs one step of each row, to get the same state. The measurement reports a row that fails.
        """
        say(f"warming up with {len(rows)} rows")
        for row, runner in product(rows, runners.values()):
            with suppress(*FAILURES), runner.scene.turn():
                step = row.prepare(runner.scene)
                warm_up = WarmUp(FIRST_PASS_PART * self.plan.warm_up_s(row) if runner.scene.is_kafka else 0)
                step()
                while not warm_up.is_over:
                    runner.scene.journal.take()
                    step()

    def measure_repeated_loads(self, loads: Sequence[RepeatedLoad]) -> None:
        with self._staged(repeated.STAGE, self.directory) as runners:
            for load in loads:
                times = (self.plan.load_s, self.plan.load_warm_up_s)
                self._compare(load, runners, partial(warmed, load.prepare, load.traffic, *times))

    def measure_restart_load(self, load: RestartLoad) -> None:
        with self._staged(load.stage, self.directory, is_warmed=False) as runners:
            self._compare(load, runners, lambda runner: load.prepare(runner.scene, self.producer))

    @contextmanager
    def _staged(self, stage: Stage, parent: str | None, *, is_warmed: bool = True) -> Iterator[dict[str, Runner]]:
        """The brokers have the topics of the small producer. If `is_warmed`, Kafka has compiled the code for it."""
        versions = ({KAFKA: stage.kafka} if self.has_kafka else {}) | {KSTORE: self.kstore}
        with ExitStack() as stack:
            scenes = {
                side: stack.enter_context(staged(stage, version, self.plan.scale, parent))
                for side, version in versions.items()
            }
            agree_on_versions(scenes.values())
            runners = {side: Runner(scene, self.producer) for side, scene in scenes.items()}
            for side, runner in runners.items():
                say(f"{versions[side]} runs, pid={runner.scene.broker.pid}")
                with runner.scene.turn():
                    for traffic in (SMALL, KEYED):
                        runner.scene.create([traffic.topic], traffic.partitions)
                    if is_warmed:
                        warmed(small_records, SMALL, self.plan.row_s, self.plan.regular_warm_up_s, runner)
            yield runners

    def _compare(self, case: Row | Load, runners: Mapping[str, Runner], prepare: Callable[[Runner], Round]) -> None:
        """A failure ends only this case."""
        rounds: dict[str, Round] = {}
        side = ""  # the one that runs, for the message of a failure

        def run(name: str) -> Sample:
            nonlocal side
            side = name
            return rounds[side]()

        try:
            with ExitStack() as stack:
                for side, runner in runners.items():
                    stack.enter_context(runner.scene.turn())
                    rounds[side] = prepare(runner)
                for _ in range(1 + (self.plan.cold_repeats if isinstance(case, Row) else 0)):
                    result = Result(case, run_pairs(runners, run, self.plan.rounds))
                    if not result.is_kafka_cold:
                        break
        except FAILURES as error:
            self.on_result(Result(case, {}, f"{side}: {type(error).__name__}: {error}"))
        else:
            self.on_result(result)


def small_records(scene: Scene) -> Step:
    return scene.repeat(scene.produce({SMALL.topic: 3}, event_batch()))


def warmed(
    prepare: Callable[[Scene], Step], traffic: Traffic, seconds: float, warm_up_s: float, runner: Runner
) -> Round:
    """Runs the step until the JIT compilers are quiet, or for `warm_up_s`. kstore only has to run it once."""
    topics = len(runner.scene.topic_ids)
    step = prepare(runner.scene)
    runner.run(step, 0, traffic)
    if len(runner.scene.topic_ids) > topics:
        # The first syncs of new partitions would count in some of the runs. `loads/new_partitions.py` has them.
        wait_until_quiet([runner.scene.broker.pid])
    warm_up = WarmUp(warm_up_s if runner.scene.is_kafka else 0)
    while not warm_up.is_over:
        warm_up.record(compiler_part(runner.run(step, seconds, traffic)))
    return partial(runner.run, step, seconds, traffic)
