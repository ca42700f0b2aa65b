"""`make bench NAME=durable`: one broker with `--durable` on a cloud volume, with Java clients.

The other sides are kstore without flushes, and Kafka and an earlier release (`FROM`) with `flush.messages=1`. Each run
has a new volume and a new broker. A load has goals for its ratios to one of these sides, and runs beside that one.
Three loads also get short runs on the other sides.
"""

import json
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from statistics import median
from typing import NamedTuple
from urllib.request import urlopen

from confluent_kafka import Producer

from benchmarks.cloud_volume.volume import Volume, cloud_volume, local_disk
from benchmarks.report import Figure, goal_text, markdown, ratio_text, spread_text
from benchmarks.runner import WarmUp, run_pairs
from benchmarks.side_by_side.brokers import CHECKOUT, KAFKA, Broker, first_ack_seconds, running, topic
from benchmarks.side_by_side.load import Run
from benchmarks.side_by_side.machine import description, process_times
from benchmarks.side_by_side.partitions.clients import JavaClients, JavaProcess
from benchmarks.side_by_side.partitions.counters import compiler_seconds
from benchmarks.side_by_side.setup import prepared
from tests.judge import home
from tests.judge.java import QUICK_JVM, free_port, java_command, wait_until
from tests.judge.kstore import KstoreServer
from tests.judge.topics import create_topic
from tests.judge.wire_client import WireClient

DURABLE, UNFLUSHED, RELEASE, KAFKA_SIDE = "durable", "unflushed", "release", "kafka"
FLUSHED = {"log.flush.interval.messages": "1"}
VOLUME_GB = 8
# A long run includes two periodic flushes.
LONG_S, SHORT_S, LEAD_IN_S, WARM_UP_S = 125, 10, 2, 60
UNITS = {"p50": "ms", "p99": "ms", "rate": "in a second", "cpu": "µs for each"}
Sample = Mapping[str, float]


class Load(NamedTuple):
    partitions: int
    rate: int  # records in a second, or 0 for no limit
    reference: str
    goals: Mapping[str, float]
    seconds: float = SHORT_S
    settings: Mapping[str, object] = {"buffer.memory": 8 << 20}
    is_local: bool = False


LARGE_BATCHES = {"batch.size": 900_000, "linger.ms": 100, "buffer.memory": 8 << 20}
LOADS = {
    "steady-16": Load(16, 10_000, UNFLUSHED, {"p50": 1.6, "p99": 2}, LONG_S),
    "steady-120": Load(120, 10_000, UNFLUSHED, {"p50": 1.6, "p99": 2}, LONG_S),
    "steady-1000": Load(1000, 10_000, UNFLUSHED, {"p50": 2, "p99": 5}, LONG_S),
    "peak-120": Load(120, 0, UNFLUSHED, {"rate": 0.75, "cpu": 1.8}),
    "transactions": Load(24, 0, RELEASE, {"rate": 2}),
    "steady-1": Load(1, 10_000, RELEASE, {"p99": 1}, 20),
    "peak-1": Load(1, 0, RELEASE, {"rate": 1, "p99": 1}),
    "large-batches": Load(1, 0, RELEASE, {"rate": 1, "p99": 1}, settings=LARGE_BATCHES),
    "steady-local": Load(120, 10_000, RELEASE, {"p99": 1}, 20, is_local=True),
    "peak-local": Load(120, 0, RELEASE, {"rate": 1, "p99": 1}, is_local=True),
}
LOADS_ON_ALL_SIDES = ("steady-120", "peak-120", "transactions")
START = "start"
CHOICES = {"only": (*LOADS, START), "on": (UNFLUSHED, RELEASE, KAFKA_SIDE)}
WORKERS, TRANSACTIONS_OF_EACH = 16, 60
# Both files of a journal have entries only during a checkpoint.
FULL_RATIO = 0.5
REPLAY_GOAL_S = 3


class Bench:
    def __init__(self, top: Path, stack: ExitStack, against: str | None, file_system: str) -> None:
        self._file_system = file_system
        self._brokers = {
            DURABLE: ("kstore", {"kstore.durable": "true"}),
            UNFLUSHED: ("kstore", {}),
            RELEASE: (f"{CHECKOUT}{against}", FLUSHED),
            KAFKA_SIDE: (KAFKA, FLUSHED),
        }
        source = Path(__file__).parents[1] / "secured/Workers.java"
        command = [*java_command(home.KAFKA_4, heap="512m", flags=QUICK_JVM), str(source)]
        self._workers = stack.enter_context(JavaProcess(command, top / "workers.log"))
        self._clients = stack.enter_context(JavaClients(top / "clients.log"))

    @contextmanager
    def _running(self, side: str, *, is_local: bool = False) -> Iterator[tuple[Broker, Volume]]:
        version, overrides = self._brokers[side]
        is_local = is_local or self._file_system == "local"
        with (
            local_disk() if is_local else cloud_volume(VOLUME_GB, self._file_system) as volume,
            running(version, volume.path / "data", overrides) as broker,
        ):
            if side == DURABLE:
                wait_until(lambda: "the journal is ready" in broker.log_text(), timeout=60, what="the journal")
            yield broker, volume

    def measure(self, name: str, side: str, seconds: float | None) -> Sample:
        load = LOADS[name]
        seconds = seconds or (load.seconds if side in (DURABLE, load.reference) else SHORT_S)
        with self._running(side, is_local=load.is_local) as (broker, _):
            if name == "transactions":
                return self._transactions(broker, load, side)
            settings = {"bootstrap.servers": broker.bootstrap, **load.settings}

            @contextmanager
            def connected(topic_name: str) -> Iterator[Callable[[float], Run]]:
                with (
                    topic(broker, topic_name, load.partitions),
                    self._clients.connected(topic_name, load.partitions, settings),
                ):
                    yield lambda length_s: self._clients.run(broker, length_s, load.rate)

            if side == KAFKA_SIDE:
                with connected("warm-up") as run:
                    warm_up(broker.pid, partial(run, LEAD_IN_S))
            with connected("load") as run:
                warm_up(self._clients.pid, partial(run, LEAD_IN_S))
                found = run(seconds)
        latencies = {key: found.latency_us[key] / 1000 for key in ("p50", "p99")}
        return latencies | {"rate": found.rate, "cpu": found.cpu_us_per_record}

    def _transactions(self, broker: Broker, load: Load, side: str) -> Sample:
        def run(count: int) -> list[int]:
            return sorted(json.loads(self._workers.ask(f"{broker.bootstrap} transactions {WORKERS} {count} 0")))

        with WireClient(broker.port) as client:
            for name in ("app-in", "app-out"):
                create_topic(client, name, load.partitions)
        run(TRANSACTIONS_OF_EACH // 4)
        if side == KAFKA_SIDE:
            warm_up(broker.pid, partial(run, TRANSACTIONS_OF_EACH // 4))
        began, cpu_s = time.monotonic(), process_times(broker.pid).total
        times_ns = run(TRANSACTIONS_OF_EACH)
        seconds, cpu_s = time.monotonic() - began, process_times(broker.pid).total - cpu_s
        self._workers.ask(f"{broker.bootstrap} close")
        count = len(times_ns)
        latencies = {"p50": median(times_ns) / 1e6, "p99": times_ns[count * 99 // 100] / 1e6}
        return latencies | {"rate": count / seconds, "cpu": 1e6 * cpu_s / count}

    def start_seconds(self, ending: str) -> float:
        """From the start of the process to its first acknowledgement, with a full journal."""
        with self._running(DURABLE) as (broker, volume):
            assert isinstance(broker, KstoreServer)
            broker.stop()
            broker.options = ["--metrics-port", str(metrics_port := free_port())]
            broker.start()
            with WireClient(broker.port) as client:
                create_topic(client, "load", 120)
            producer = Producer({"bootstrap.servers": broker.bootstrap, "log_level": 0, "linger.ms": 5})
            while journal_fill(metrics_port) < FULL_RATIO:
                for number in range(2400):
                    producer.produce("load", bytes(500), partition=number % 120)
                producer.flush()
            if ending == "power cut":
                volume.cut_power()
            broker.kill()
            if ending == "power cut":
                volume.mount_again()
            return first_ack_seconds(broker, "load")


def warm_up(pid: int, run: Callable[[], object]) -> None:
    """Repeats a run until the compilers of this JVM are quiet."""
    warming = WarmUp(WARM_UP_S)
    while not warming.is_over:
        compilers_s, cpu_s = compiler_seconds([pid]), process_times(pid).total
        run()
        warming.record((compiler_seconds([pid]) - compilers_s) / (process_times(pid).total - cpu_s))


def journal_fill(port: int) -> float:
    with urlopen(f"http://127.0.0.1:{port}/metrics", timeout=30) as page:
        return next(float(line.split()[-1]) for line in page if line.startswith(b"kstore_journal_fill_ratio"))


def rows_of(name: str, sides: Sequence[str], samples: Mapping[str, Sequence[Sample]]) -> Iterator[list[str]]:
    load = LOADS[name]
    for key, unit in UNITS.items():
        values = {side: [each[key] for each in samples.get(side, ())] for side in (*sides, load.reference)}
        figure = Figure(name, unit, values[load.reference], values[DURABLE], load.goals.get(key), key == "rate")
        ratio = ratio_text(figure) and f"{ratio_text(figure)} of {load.reference}"
        if key in load.goals or (load.rate and key != "rate") or (not load.rate and key == "cpu"):
            yield [f"{name} {key}", unit, *(spread_text(values[side]) for side in sides), ratio, goal_text(figure)]


def main(
    only: Sequence[str] = CHOICES["only"],
    on: Sequence[str] = CHOICES["on"],
    against: str | None = None,
    file_system: str = "ext4",
    rounds: int = 3,
    seconds: float | None = None,
) -> None:
    sides = [DURABLE, *(side for side in on if against or side != RELEASE)]
    rows, starts = list[list[str]](), {}
    with prepared() as top, ExitStack() as stack:
        bench = Bench(top, stack, against, file_system)
        for name in (each for each in only if each != START):
            run = partial(bench.measure, name, seconds=seconds)
            used = [side for side in sides if name in LOADS_ON_ALL_SIDES or side in (DURABLE, LOADS[name].reference)]
            rows += rows_of(name, sides, run_pairs(used, run, rounds, title=name))
        if START in only:
            starts = run_pairs(("kill", "power cut"), bench.start_seconds, rounds, title=START)
    print(markdown(["figure", "unit", *sides, "ratio", "goal"], rows))
    for ending, values in starts.items():
        print(f"A start after a {ending} with a full journal takes {spread_text(values)} s.")
    if starts:
        replay_s = median(starts["power cut"]) - median(starts["kill"])
        verdict = "met" if replay_s <= REPLAY_GOAL_S else "not met"
        print(f"The power cut adds {replay_s:.1f} s. Goal: {REPLAY_GOAL_S} s, {verdict}.")
    print(f"Values are medians (smallest - largest). File system: {file_system}. {description()}.")
