"""`make bench NAME=durable`: what flushes cost one broker on a cloud volume.

`librdkafka` is an idempotent producer with 10,000 keyed records a second in 120 partitions. `start` has the time to
the first acknowledgement, and the bytes that this start and a stop write. `bytes-ext4` and `bytes-btrfs` count the
bytes that the device writes for each record of 100 bytes, at 20 a second. These four run by default. The loads with
Java clients, and `replay`, a start with a full journal, run only by name and need 40 minutes together.

The sides are kstore with and without flushes, and an earlier release (`FROM`) without flushes and with
`flush.messages=1`. Each run has a new volume and a new broker.
"""

import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import cache, partial
from pathlib import Path
from typing import Any, NamedTuple
from urllib.request import urlopen

from confluent_kafka import KafkaError, KafkaException, Message, Producer

from benchmarks.cloud_volume.sides import (
    DURABLE,
    RELEASE,
    RELEASE_FLUSHED,
    UNFLUSHED,
    Goal,
    Report,
    Sample,
    chosen_sides,
    describe,
    durability,
    like_release,
    percentiles,
    sample_of,
    sides_for,
)
from benchmarks.cloud_volume.volume import Volume, cloud_volume, local_disk
from benchmarks.runner import WarmUp, run_pairs
from benchmarks.side_by_side.brokers import CHECKOUT, first_ack_seconds, make_broker, topic
from benchmarks.side_by_side.machine import description, process_times
from benchmarks.side_by_side.partitions.clients import JavaClients
from benchmarks.side_by_side.partitions.counters import compiler_seconds
from benchmarks.side_by_side.setup import prepared
from tests.judge.java import free_port
from tests.judge.kstore import KstoreServer
from tests.judge.topics import create_topic
from tests.judge.wire_client import WireClient

VOLUME_GB = 8
PARTITIONS, RATE, VALUE_BYTES = 120, 10_000, 500
SMALL_RATE, SMALL_VALUE_BYTES = 20, 100
# A long run includes two periodic flushes, and a run that counts bytes includes two checkpoints of the journal.
LONG_S, COUNTED_S, SHORT_S, LEAD_IN_S, WARM_UP_S = 125, 30, 10, 2, 60
# The start is short and noisy, so it gets this many runs for each round.
STARTS = 3
SMALL_BUFFER = {"buffer.memory": 8 << 20}
LARGE_BATCHES = {"batch.size": 900_000, "linger.ms": 100, **SMALL_BUFFER}
# Both files of a journal have entries only during a checkpoint.
FULL_RATIO = 0.5


class Bench:
    """Each of its loads is a method that runs one side once."""

    def __init__(self, top: Path, stack: ExitStack, against: str | None, file_system: str, seconds: float | None):
        self._against = against
        self._file_system = file_system
        self._seconds = seconds
        self._clients = cache(lambda: stack.enter_context(JavaClients(top / "clients.log")))

    @contextmanager
    def _broker(self, side: str, file_system: str | None = None) -> Iterator[tuple[KstoreServer, Volume]]:
        """The broker has not started yet."""
        file_system = file_system or self._file_system
        version = "kstore" if side in (DURABLE, UNFLUSHED) else f"{CHECKOUT}{self._against}"
        flushes = {"log.flush.interval.messages": "1"} if side == RELEASE_FLUSHED else {}
        with (
            local_disk() if file_system == "local" else cloud_volume(VOLUME_GB, file_system) as volume,
            tempfile.TemporaryDirectory() as outputs,
        ):
            broker = make_broker(version, volume.path / "data", durability(side) | flushes)
            assert isinstance(broker, KstoreServer)
            broker.log_file = Path(outputs, "server.log")  # Its lines must not count as bytes on the volume.
            try:
                yield broker, volume
            finally:
                broker.kill()

    def librdkafka(self, side: str) -> Sample:
        with self._broker(side) as (broker, _):
            producer = start_with_producer(broker, PARTITIONS, {"enable.idempotence": True})
            send_paced(producer, RATE, LEAD_IN_S, VALUE_BYTES)
            cpu_s = process_times(broker.pid).total
            times_ms = send_paced(producer, RATE, self._seconds or SHORT_S, VALUE_BYTES)
            return {"cpu": 1e6 * (process_times(broker.pid).total - cpu_s) / len(times_ms), **percentiles(times_ms)}

    def start(self, side: str) -> Sample:
        with self._broker(side) as (broker, volume):
            volume.sync()
            before = volume.written_bytes()
            seconds = first_ack_seconds(broker, "first")
            broker.wait_until_settled()  # A journal may be created in the background.
            broker.stop()
            volume.sync()
            return {"time": 1000 * seconds, "written": (volume.written_bytes() - before) / 1e6}

    def bytes_of_record(self, side: str, file_system: str) -> Sample:
        with self._broker(side, file_system) as (broker, volume):
            producer = start_with_producer(broker, 1, {"linger.ms": 0})
            send_paced(producer, SMALL_RATE, LEAD_IN_S, SMALL_VALUE_BYTES)
            volume.sync()
            before = volume.written_bytes()
            count = len(send_paced(producer, SMALL_RATE, self._seconds or COUNTED_S, SMALL_VALUE_BYTES))
            volume.sync()
            return {"bytes": (volume.written_bytes() - before) / count}

    def java(
        self,
        side: str,
        partitions: int,
        rate: int,
        seconds: float = SHORT_S,
        settings: Mapping[str, object] = SMALL_BUFFER,
        file_system: str | None = None,
    ) -> Sample:
        clients = self._clients()
        with self._broker(side, file_system) as (broker, _):
            broker.start()
            with (
                topic(broker, "load", partitions),
                clients.connected("load", partitions, {"bootstrap.servers": broker.bootstrap, **settings}),
            ):
                warm_up(clients.pid, partial(clients.run, broker, LEAD_IN_S, rate))
                return sample_of(clients.run(broker, self._seconds or seconds, rate))

    def replay(self, side: str) -> Sample:
        """The time that a power cut adds to the start after a kill."""
        return {"time": 1000 * (self._restart_seconds(side, has_cut=True) - self._restart_seconds(side, has_cut=False))}

    def _restart_seconds(self, side: str, *, has_cut: bool) -> float:
        with self._broker(side) as (broker, volume):
            broker.options = ["--metrics-port", str(metrics_port := free_port())]
            producer = start_with_producer(broker, PARTITIONS, {})
            while journal_fill(metrics_port) < FULL_RATIO:
                for number in range(20 * PARTITIONS):
                    producer.produce("load", bytes(VALUE_BYTES), partition=number % PARTITIONS)
                producer.flush()
            if has_cut:
                volume.cut_power()
            broker.kill()
            if has_cut:
                volume.mount_again()
            return first_ack_seconds(broker, "load")


def start_with_producer(broker: KstoreServer, partitions: int, settings: Mapping[str, object]) -> Producer:
    broker.start()
    broker.wait_until_settled()
    with WireClient(broker.port) as client:
        create_topic(client, "load", partitions)
    producer = Producer({"bootstrap.servers": broker.bootstrap, "log_level": 0, **settings})
    producer.list_topics("load", timeout=30)
    return producer


def send_paced(producer: Producer, rate: int, seconds: float, value_bytes: int) -> list[float]:
    """Sends keyed records, and returns the milliseconds until the acknowledgement of each."""

    def on_delivery(error: KafkaError | None, message: Message) -> None:
        if error is not None:
            raise KafkaException(error)
        times_ms.append(1000 * (message.latency() or 0))

    times_ms, value, began = list[float](), bytes(value_bytes), time.monotonic()
    for number in range(round(rate * seconds)):
        if (early_s := began + number / rate - time.monotonic()) > 0:
            producer.poll(0)
            time.sleep(max(early_s, 0.001))
        producer.produce("load", value, b"%d" % number, on_delivery=on_delivery)
    producer.flush()
    return times_ms


def warm_up(pid: int, run: Callable[[], object]) -> None:
    """Repeats a run until the compilers of this JVM are quiet."""
    warming = WarmUp(WARM_UP_S)
    while not warming.is_over:
        compilers_s, cpu_s = compiler_seconds([pid]), process_times(pid).total
        run()
        warming.record((compiler_seconds([pid]) - compilers_s) / (process_times(pid).total - cpu_s))


def journal_fill(port: int) -> float:
    with urlopen(f"http://127.0.0.1:{port}/metrics", timeout=30) as page:
        return next((float(line.split()[-1]) for line in page if line.startswith(b"kstore_journal_fill_ratio")), 0)


class Load(NamedTuple):
    run: Callable[[Bench, str], Sample]
    goals: Sequence[Goal]
    runs_in_round: int = 1
    is_parallel: bool = False  # Its figures do not depend on the speed, so all runs take place at the same time.


def java(goals: Sequence[Goal], **options: Any) -> Load:
    return Load(partial(Bench.java, **options), goals)


def steady(partitions: int, p50: float, p99: float) -> Load:
    goals = [Goal("p50", UNFLUSHED, p50), Goal("p99", UNFLUSHED, p99)]
    return java(goals, partitions=partitions, rate=RATE, seconds=LONG_S)


def like_direct_flushes(*keys: str) -> list[Goal]:
    return [Goal(key, RELEASE_FLUSHED, 1) for key in keys]


DEFAULT_LOADS = {
    "librdkafka": Load(Bench.librdkafka, [Goal("p99", None, 60), *like_release("cpu", "p50", "p99")]),
    "start": Load(
        Bench.start,
        [Goal("time", UNFLUSHED, 30, is_difference=True), Goal("written", None, 4), *like_release("time", "written")],
        runs_in_round=STARTS,
    ),
    "bytes-ext4": Load(
        partial(Bench.bytes_of_record, file_system="ext4"),
        [Goal("bytes", None, 5500), Goal("bytes", RELEASE_FLUSHED), *like_release("bytes")],
        is_parallel=True,
    ),
    "bytes-btrfs": Load(
        partial(Bench.bytes_of_record, file_system="btrfs"),
        [*like_direct_flushes("bytes"), *like_release("bytes")],
        is_parallel=True,
    ),
}
LOADS = DEFAULT_LOADS | {
    "steady-120": steady(PARTITIONS, 1.6, 2),
    "steady-1000": steady(1000, 2, 5),
    "peak-120": java([Goal("rate", UNFLUSHED, 0.75), Goal("cpu", UNFLUSHED, 1.8)], partitions=PARTITIONS, rate=0),
    "steady-1": java(like_direct_flushes("p99"), partitions=1, rate=RATE),
    "peak-1": java(like_direct_flushes("rate", "p99"), partitions=1, rate=0),
    "large-batches": java(like_direct_flushes("rate", "p99"), partitions=1, rate=0, settings=LARGE_BATCHES),
    "steady-local": java(like_direct_flushes("p99"), partitions=PARTITIONS, rate=RATE, file_system="local"),
    "peak-local": java(like_direct_flushes("rate", "p99"), partitions=PARTITIONS, rate=0, file_system="local"),
    "replay": Load(Bench.replay, [Goal("time", None, 3000)]),
}
CHOICES = {"only": tuple(LOADS), "on": (DURABLE, UNFLUSHED, RELEASE, RELEASE_FLUSHED)}


def compare(bench: Bench, name: str, sides: Sequence[str], rounds: int) -> dict[str, list[Sample]]:
    load = LOADS[name]
    if not load.is_parallel:
        return run_pairs(sides, partial(load.run, bench), rounds * load.runs_in_round, title=name, describe=describe)
    with ThreadPoolExecutor(len(sides) * rounds) as threads:
        runs = run_pairs(sides, lambda side: threads.submit(load.run, bench, side), rounds)
    return {side: [each.result() for each in of_side] for side, of_side in runs.items()}


def main(
    only: Sequence[str] = tuple(DEFAULT_LOADS),
    on: Sequence[str] = CHOICES["on"],
    against: str | None = None,
    file_system: str = "ext4",
    rounds: int = 3,
    seconds: float | None = None,
) -> None:
    chosen = chosen_sides(on, against)
    report = Report(chosen)
    with prepared() as top, ExitStack() as stack:
        bench = Bench(top, stack, against, file_system, seconds)
        for name in only:
            if sides := sides_for(LOADS[name].goals, chosen):
                report.add(name, compare(bench, name, sides, rounds), LOADS[name].goals)
    print(report, f"File system: {file_system}. {description()}.", sep="\n")
