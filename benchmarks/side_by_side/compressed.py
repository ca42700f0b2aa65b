"""Producers send compressed batches of JSON to one broker, which has to decompress them to check their records.

The client sends prepared frames, because a real one would need several cores to compress that much. Sizes and rates
count the JSON before its compression.
"""

import select
import socket
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from statistics import median
from typing import Any, NamedTuple

import zstandard

from benchmarks.json_events import json_events
from benchmarks.report import Figure, figure_of
from benchmarks.runner import COLD_COMPILER_PART, PEER, WarmUp, run_pairs
from benchmarks.side_by_side.brokers import Broker, batches_frame, exactly, topic, warm_up_seconds
from benchmarks.side_by_side.load import Run, compiler_part, measured, undisturbed
from benchmarks.side_by_side.partitions.counters import compiler_seconds
from benchmarks.side_by_side.setup import Setup
from benchmarks.side_by_side.wire import connect
from benchmarks.side_by_side.workloads import records_in
from kstore._native.batches.batch import HEADER_SIZE
from kstore._native.batches.builder import finish_packed
from kstore._native.compression import compress
from kstore._native.compression_types import GZIP, LZ4, ZSTD
from tests.judge.wire_client import batch

TOPIC = "compressed"
PRODUCERS, IN_FLIGHT = 4, 2
SEND_BUFFER_BYTES = 2 << 20
# A run is short, so that the disk does not set the rate.
RUN_S, MAX_WARM_UP_S, SHORT_WARM_UP_S = 0.5, 90, 2


class Load(NamedTuple):
    codec: int
    batch_bytes: int
    rate_goal: float = 1
    batches_per_request: int = 1
    cpu_goal: float = 1


# Small batches come first, because their many requests warm Kafka up for the others too.
LOADS = {
    "zstd-16k": Load(ZSTD, 16_000),
    "gzip-16k": Load(GZIP, 16_000, rate_goal=1.1),
    "lz4-16k": Load(LZ4, 16_000),
    "zstd-16k-wide": Load(ZSTD, 16_000, batches_per_request=30),
    "gzip-900k": Load(GZIP, 900_000, rate_goal=1.1),
    "lz4-900k": Load(LZ4, 900_000, rate_goal=1.05, cpu_goal=0.8),
    "zstd-900k": Load(ZSTD, 900_000, rate_goal=1.15),
}
NAMES = tuple(LOADS)


def compressed_batch(values: Sequence[bytes], codec: int) -> bytes:
    """The frames have no content size, like those of Java's producer."""
    plain = batch([(int(time.time() * 1000), None, value) for value in values])
    records = plain[HEADER_SIZE:]
    without_size = zstandard.ZstdCompressor(write_content_size=False)
    packed = without_size.compress(records) if codec == ZSTD else compress(codec, records)
    return bytes(finish_packed(bytearray(plain[:HEADER_SIZE]) + packed, codec))


class Producers:
    def __init__(self, load: Load) -> None:
        values, count = json_events(load.batch_bytes), load.batches_per_request
        data = compressed_batch(values, load.codec)
        self._partitions = max(PRODUCERS, count)
        self._frames = [
            batches_frame(TOPIC, {(producer + index) % self._partitions: data for index in range(count)})
            for producer in range(PRODUCERS)
        ]
        self._request_records, self._request_bytes = count * len(values), count * sum(map(len, values))

    def run(self, broker: Broker, seconds: float, records_per_s: float = float("inf")) -> Run:
        """Each run has a new topic, so that no run pays for writing the previous one to the disk."""
        with topic(broker, TOPIC, self._partitions), self._connected(broker) as frames:
            written = self._send(frames, seconds / 10, records_per_s)["records"]
            compiler_s = compiler_seconds([broker.pid])
            run = measured(broker, lambda: self._send(frames, seconds, records_per_s))
            run = run._replace(compiler_cpu=max(0, compiler_seconds([broker.pid]) - compiler_s))
            assert records_in(broker, TOPIC, self._partitions) == written + run.records, "records are missing"
        return run

    @contextmanager
    def _connected(self, broker: Broker) -> Iterator[Mapping[socket.socket, bytes]]:
        with ExitStack() as stack:
            connections = [stack.enter_context(each) for each in connect(broker.port, PRODUCERS)]
            for connection in connections:
                connection.setblocking(True)  # A timeout would add a system call to each send and receive.
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER_BYTES)
            yield dict(zip(connections, self._frames, strict=True))

    def _send(self, frames: Mapping[socket.socket, bytes], seconds: float, records_per_s: float) -> dict[str, Any]:
        free, requests = IN_FLIGHT * list(frames), 0
        began, cpu_s = time.monotonic(), time.process_time()
        while (elapsed_s := time.monotonic() - began) < seconds or len(free) < IN_FLIGHT * PRODUCERS:
            assert elapsed_s < seconds + 60, "the broker does not respond"
            due_s = requests * self._request_records / records_per_s
            if free and due_s <= elapsed_s < seconds:
                connection, requests = free.pop(0), requests + 1
                connection.sendall(frames[connection])
                continue
            for connection in select.select(frames, [], [], due_s - elapsed_s if due_s > elapsed_s else 1)[0]:
                exactly(connection, int.from_bytes(exactly(connection, 4)))
                free.append(connection)
        return {
            "records": requests * self._request_records,
            "bytes": requests * self._request_bytes,
            "seconds": elapsed_s,
            "client_cpu_seconds": time.process_time() - cpu_s,
        }


def measure(setup: Setup, names: Sequence[str]) -> list[Figure]:
    with setup.brokers() as brokers:
        return [figure for name in names for figure in compare(setup, name, brokers)]


def megabytes_per_s(run: Run) -> float:
    return 1000 * run.gigabytes / run.seconds


def cpu_per_gb(run: Run) -> float:
    """Leaves out the JVM's compilers."""
    return (run.broker_cpu - run.compiler_cpu) / run.gigabytes


def summary(run: Run) -> str:
    return f"{megabytes_per_s(run):.0f} MB/s, {cpu_per_gb(run):.2f} s/GB; others used {run.other_cpus:.1f} CPUs"


def compare(setup: Setup, name: str, brokers: Mapping[str, Broker]) -> list[Figure]:
    """Beside another kstore, it also compares the CPU time at half of that one's highest rate."""
    load = LOADS[name]
    producers = Producers(load)

    def pairs(title: str, records_per_s: float = float("inf")) -> dict[str, list[Run]]:
        def run_side(side: str) -> Run:
            return undisturbed(lambda: producers.run(brokers[side], RUN_S, records_per_s))

        return run_pairs(brokers, run_side, setup.pairs(9), title=title, describe=summary)

    for broker in brokers.values():
        warm_up = WarmUp(warm_up_seconds(broker, SHORT_WARM_UP_S if setup.is_short else MAX_WARM_UP_S))
        while not warm_up.is_over:
            warm_up.record(compiler_part([producers.run(broker, warm_up_seconds(broker, 3))]))
    runs = pairs(name)
    figures = [
        figure_of(f"{name}-rate", "MB/s", runs, megabytes_per_s, load.rate_goal)._replace(is_more_better=True),
        figure_of(name, "s of CPU per GB", runs, cpu_per_gb, load.cpu_goal),
    ]
    if not setup.is_peer_kafka:
        at_half = pairs(f"{name}-half", median(run.rate for run in runs[PEER]) / 2)
        figures.append(figure_of(f"{name}-half", "s of CPU per GB", at_half, cpu_per_gb))
    return [each._replace(is_kafka_cold=compiler_part(runs[PEER]) > COLD_COMPILER_PART) for each in figures]
