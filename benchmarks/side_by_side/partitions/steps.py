"""Three steps that make many partitions wait for a slow disk at once: their creation, their rolls, and new leaders.

Each round starts a new cluster, because a restarted JVM would be cold. Only one cluster runs at a time.
"""

import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from typing import NamedTuple

from benchmarks.side_by_side.brokers import ask, connected, framed
from benchmarks.side_by_side.cells import Figure
from benchmarks.side_by_side.cluster import IDS, PATIENCE_S, Cluster, rotated
from benchmarks.side_by_side.load import BROKER_CPU, Placement, load
from benchmarks.side_by_side.machine import pin
from benchmarks.side_by_side.prober import Prober
from benchmarks.side_by_side.slow_disk import SyncCounter
from benchmarks.side_by_side.workloads import SIDES
from tests.judge.java import wait_until

PARTITIONS = 250
REHEARSED_PARTITIONS = 6
ROLLS = 6
PAUSE_S = 1.0
PING_INTERVAL_S = 0.005
API_VERSIONS = framed(18, 0, b"")
LONGEST_SILENCE_MS = 150
HOUR_MS = 3_600_000
# A segment rolls only when a record's timestamp jumps ahead, and retention deletes every segment but the active one.
TOPIC_CONFIG = {"segment.ms": str(HOUR_MS), "retention.bytes": "1"}
BROKER_SETTINGS = {"log.retention.check.interval.ms": "1000", "log.initial.task.delay.ms": "1000"}


class Step(NamedTuple):
    title: str
    reach_seconds: float


STEPS = {
    "step-create": Step(f"create a topic of {PARTITIONS} partitions, and write to each", 4),
    "step-roll": Step(f"{ROLLS} rolls of all partitions with retention, {ROLLS + 1} s of pauses included", 12),
    "step-stop": Step("a broker stops in order, 1 s of pause included", 3),
}


class Outcome(NamedTuple):
    """The counts and the silence are the largest among the brokers that keep running."""

    seconds: float
    syncs: int
    loop_syncs: int
    silence_ms: float

    def __str__(self) -> str:
        return (
            f"{self.seconds:.1f} s, {self.syncs} fsyncs ({self.loop_syncs} on the main thread), "
            f"longest silence {self.silence_ms:.0f} ms"
        )


class SlowCluster:
    """A cluster on the slow disk, with the topic of the steps."""

    def __init__(self, version: str, directory: Path) -> None:
        self.cluster = Cluster(version, directory)
        self._counters = {number: SyncCounter(directory / f"syncs-{number}") for number in IDS}
        for number, broker in self.cluster.brokers.items():
            broker.overrides |= BROKER_SETTINGS
            broker.environment = {**(broker.environment or {}), **self._counters[number].environment}
        self._timestamp_ms = int(time.time() * 1000) - 72 * HOUR_MS

    def warm_up(self, seconds: float) -> None:
        """Runs the code of the steps on a few partitions, and then a load."""
        with self.cluster.topic("rehearsal", rotated(REHEARSED_PARTITIONS), **TOPIC_CONFIG) as topic:
            for _ in range(2):
                self._roll_once(topic, REHEARSED_PARTITIONS)
            deadline = time.monotonic() + seconds
            while time.monotonic() < deadline:
                options = {"partitions": REHEARSED_PARTITIONS, "acks": "all", "linger__ms": 0, "rate": 2000}
                load("produce", self.cluster, topic=topic, records=4000, size=100, **options)

    def run_steps(self, wanted: Sequence[str]) -> Iterator[tuple[str, Outcome]]:
        """The creation always runs, because the other steps need its topic."""
        yield "step-create", self._observe(self._create, IDS)
        self.cluster.wait_for_isr("steps")
        if "step-roll" in wanted:
            yield "step-roll", self._observe(self._roll, IDS)
            wait_until(self._has_only_last_segments, timeout=PATIENCE_S, what="retention has ended", interval=0.5)
        if "step-stop" in wanted:
            controller = self.cluster.controller()
            stopped = max(number for number in IDS if number != controller)
            yield "step-stop", self._observe(lambda: self._stop(stopped), [each for each in IDS if each != stopped])

    def _create(self) -> None:
        self.cluster.create_topic("steps", rotated(PARTITIONS), **TOPIC_CONFIG)
        self._write_to_all("steps", PARTITIONS)

    def _roll(self) -> None:
        for _ in range(ROLLS):
            time.sleep(PAUSE_S)
            self._roll_once("steps", PARTITIONS)
        time.sleep(PAUSE_S)

    def _stop(self, number: int) -> None:
        self.cluster.brokers[number].stop(PATIENCE_S)
        time.sleep(PAUSE_S)
        self._write_to_all("steps", PARTITIONS, away=number)

    def _roll_once(self, topic: str, partitions: int) -> None:
        self._timestamp_ms += 2 * HOUR_MS
        self._write_to_all(topic, partitions)

    def _write_to_all(self, topic: str, partitions: int, away: int | None = None) -> None:
        """Has one request in flight for the partitions of each preferred leader."""

        def write(first: int) -> None:
            with closing(Prober(self.cluster, topic, self._timestamp_ms, PATIENCE_S)) as prober:
                prober.away = away
                prober.first_acks(list(range(first, partitions, len(IDS))))

        with ThreadPoolExecutor(len(IDS)) as pool:
            list(pool.map(write, range(len(IDS))))

    def _has_only_last_segments(self) -> bool:
        """Proves that all replicas have rolled at each write, and that retention has deleted the older segments."""
        segments = (file for directory in self.cluster.files("steps") for file in directory.glob("*.log"))
        return all(int(file.stem) >= ROLLS for file in segments)

    def _observe(self, step: Callable[[], None], numbers: Sequence[int]) -> Outcome:
        before = {number: self._counters[number].read() for number in numbers}
        ended = threading.Event()
        with ThreadPoolExecutor(len(numbers)) as pool:
            silences = [pool.submit(self._longest_silence, number, ended) for number in numbers]
            started = time.monotonic()
            try:
                step()
                seconds = time.monotonic() - started
            finally:
                ended.set()
        syncs = [self._counters[number].since(before[number]) for number in numbers]
        return Outcome(
            seconds,
            max(each.all_threads for each in syncs),
            max(each.main_thread for each in syncs),
            1000 * max(silence.result() for silence in silences),
        )

    def _longest_silence(self, number: int, ended: threading.Event) -> float:
        """The longest time that an ApiVersions request waits for its response."""
        broker, longest = self.cluster.brokers[number], 0.0
        with connected(broker.port, broker, time.monotonic()) as connection:
            while not ended.wait(PING_INTERVAL_S):
                sent = time.monotonic()
                ask(connection, API_VERSIONS)
                longest = max(longest, time.monotonic() - sent)
        return longest


@contextmanager
def slow_cluster(version: str, directory: Path) -> Iterator[SlowCluster]:
    slow = SlowCluster(version, directory)
    try:
        slow.cluster.start()
        if Placement.is_pinned:
            for pid in slow.cluster.pids:
                pin(pid, BROKER_CPU)
        yield slow
    finally:
        slow.cluster.end()


def measure(
    kafka: str,
    workplace: Path,
    wanted: Sequence[str],
    *,
    rounds: int,
    warm_up_seconds: float,
    say: Callable[[str], None],
) -> list[Figure]:
    versions = {"kafka": kafka, "kstore": "kstore"}
    outcomes: dict[str, dict[str, list[Outcome]]] = {name: {side: [] for side in SIDES} for name in STEPS}
    for number in range(rounds):
        for side in SIDES if number % 2 == 0 else reversed(SIDES):
            with slow_cluster(versions[side], workplace / f"steps-{side}") as slow:
                slow.warm_up(warm_up_seconds if versions[side].startswith("kafka-") else 0)
                for name, outcome in slow.run_steps(wanted):
                    outcomes[name][side].append(outcome)
                    say(f"{name} {number + 1}/{rounds}: {side} {outcome}")
    has_loop = not kafka.startswith("kafka-")
    return [figure for name in STEPS if name in wanted for figure in figures(name, outcomes[name], has_loop)]


def figures(name: str, outcomes: Mapping[str, list[Outcome]], other_has_loop: bool) -> list[Figure]:
    def figure(suffix: str, title: str, unit: str, value: Callable[[Outcome], float], reach: float | None) -> Figure:
        kafka, kstore = ([value(each) for each in outcomes[side]] for side in SIDES)
        return Figure(f"{name}{suffix}", title, unit, kafka, kstore, reach, None, absolute=True)

    step = STEPS[name]
    on_loop = figure("-loop-syncs", "the same: fsyncs on its event loop", "calls", lambda each: each.loop_syncs, 0)
    return [
        figure("", f"Slow disk: {step.title}", "s", lambda each: each.seconds, step.reach_seconds),
        figure("-syncs", "the same: fsyncs of one broker", "calls", lambda each: each.syncs, None),
        on_loop if other_has_loop else on_loop._replace(kafka=[]),
        figure("-silence", "the same: its longest silence", "ms", lambda each: each.silence_ms, LONGEST_SILENCE_MS),
    ]
