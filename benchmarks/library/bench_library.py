"""How fast is the library: appends by one thread and by four, in batches, reads, scans, a broker's start.

Everything is as a user calls it. `bench_peers.py` has the operations that other databases have too.
"""

import os
import random
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pyarrow as pa
import pytest

import kstore

APPENDS = 5000
VALUE = os.urandom(100)
READ = 200_000
ROUNDS = 15

COMPRESSION = pytest.mark.parametrize("compression", ["none", "lz4", "zstd"])


@pytest.fixture
def measure(measure: Callable[..., Any], benchmark: Any) -> Callable[..., Any]:
    """Reports the CPU time instead of the elapsed time, because these figures are in the manual."""

    def run(function: Callable[[], Any], unit: str, units: float) -> Any:
        seconds: list[float] = []

        def timed() -> Any:
            began = time.process_time()
            result = function()
            seconds.append(time.process_time() - began)
            return result

        result = measure(timed, unit, units, ROUNDS)
        del benchmark.extra_info["per_second"]
        rate = units / statistics.median(seconds[-ROUNDS:])
        benchmark.extra_info["lines"] = [f"{benchmark.name.removeprefix('test_')}: {rate:,.0f} {unit} per second"]
        return result

    return run


@pytest.fixture
def log(tmp_path: Path) -> Iterator[kstore.Log]:
    with kstore.Log.open(tmp_path / "log", durable=False, background=False) as log:
        log.append(b"")
        yield log


# Append


@pytest.mark.benchmark(group="library: append, records of 100 B")
def test_append_with_key_and_headers(measure: Callable[..., Any], log: kstore.Log) -> None:
    headers = [("trace", b"0123456789abcdef")]

    def run() -> None:
        log.truncate_to(1)
        for _ in range(APPENDS):
            log.append(VALUE, key=b"customer-17", headers=headers)

    measure(run, "records", APPENDS)


@pytest.mark.benchmark(group="library: append, records of 100 B")
def test_append_by_four_threads(measure: Callable[..., Any], log: kstore.Log) -> None:
    def work() -> None:
        for _ in range(APPENDS):
            log.append(VALUE)

    def run() -> None:
        log.truncate_to(1)
        in_threads(work)

    measure(run, "records", 4 * APPENDS)


@pytest.mark.benchmark(group="library: append, records of 100 B")
def test_extend_by_100(measure: Callable[..., Any], log: kstore.Log) -> None:
    values = [VALUE] * 100

    def run() -> None:
        log.truncate_to(1)
        for _ in range(APPENDS // 100):
            log.extend(values)

    measure(run, "records", APPENDS)


@pytest.mark.benchmark(group="library: append, records of 100 B")
@COMPRESSION
def test_batch(measure: Callable[..., Any], tmp_path: Path, compression: str) -> None:
    with kstore.Log.open(tmp_path / "log", durable=False, compression=compression, background=False) as log:
        log.append(b"")

        def run() -> None:
            log.truncate_to(1)
            with log.batch() as batch:
                for _ in range(4 * APPENDS):
                    batch.append(VALUE)

        measure(run, "records", 4 * APPENDS)


@pytest.mark.benchmark(group="library: append, records of 100 B")
def test_batch_by_four_threads(measure: Callable[..., Any], log: kstore.Log) -> None:
    def run() -> None:
        log.truncate_to(1)
        with log.batch() as batch:

            def work() -> None:
                for _ in range(APPENDS):
                    batch.append(VALUE)

            in_threads(work)

    measure(run, "records", 4 * APPENDS)


# Read


@pytest.fixture(scope="module")
def written(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, kstore.Log]]:
    logs = {}
    for compression in ("none", "lz4", "zstd"):
        log = logs[compression] = kstore.Log.open(
            tmp_path_factory.mktemp("read") / compression, durable=False, compression=compression, background=False
        )
        with log.batch() as batch:
            for _ in range(READ):
                batch.append(VALUE)
    yield logs
    for log in logs.values():
        log.close()


@pytest.mark.benchmark(group="library: read records of 100 B")
@COMPRESSION
def test_read(measure: Callable[..., Any], written: dict[str, kstore.Log], compression: str) -> None:
    def run() -> None:
        assert sum(1 for _ in written[compression].read()) == READ

    measure(run, "records", READ)


@pytest.mark.benchmark(group="library: read records of 100 B")
def test_read_of_a_readonly_log(measure: Callable[..., Any], written: dict[str, kstore.Log]) -> None:
    reader = kstore.Log.open(written["none"].path, readonly=True)

    def run() -> None:
        assert sum(1 for _ in reader.read()) == READ

    measure(run, "records", READ)


@pytest.mark.benchmark(group="library: read records of 100 B")
def test_read_batches(measure: Callable[..., Any], written: dict[str, kstore.Log]) -> None:
    def run() -> None:
        assert sum(batch.count for batch in written["none"].read_batches()) == READ

    measure(run, "records", READ)


@pytest.mark.benchmark(group="library: read records of 100 B")
def test_read_one_anywhere(measure: Callable[..., Any], written: dict[str, kstore.Log]) -> None:
    log = written["none"]
    offsets = range(7, READ, READ // 200)

    def run() -> None:
        for offset in offsets:
            assert next(log.read(offset)).offset == offset

    measure(run, "look-ups", len(offsets))


@pytest.fixture(scope="module", params=[1, 1000], ids="{} in a batch".format)
def filled(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[kstore.Log]:
    with kstore.Log.open(tmp_path_factory.mktemp("filled"), durable=False, background=False) as log:
        for _ in range(READ // request.param):
            log.extend([VALUE] * request.param)
        yield log


@pytest.fixture(params=["Log", "ReadonlyLog"])
def readable(request: pytest.FixtureRequest, filled: kstore.Log) -> kstore.Log | kstore.ReadonlyLog:
    return filled if request.param == "Log" else kstore.Log.open(filled.path, readonly=True)


@pytest.mark.benchmark(group="library: one record of 100 B by its offset")
def test_get(measure: Callable[..., Any], readable: kstore.Log) -> None:
    offsets = random.Random(1).choices(range(READ), k=2000)
    measure(lambda: [readable[offset] for offset in offsets], "look-ups", len(offsets))


@pytest.mark.benchmark(group="library: records of 100 B for a data frame")
def test_scan(measure: Callable[..., Any], readable: kstore.Log) -> None:
    assert measure(lambda: pa.table(readable.scan()).num_rows, "records", READ) == READ


@pytest.mark.benchmark(group="library: records of 100 B for a data frame")
def test_tuples_of_read(measure: Callable[..., Any], readable: kstore.Log) -> None:
    def run() -> int:
        return len([(each.offset, each.timestamp, each.key, each.value, each.headers) for each in readable.read()])

    assert measure(run, "records", READ) == READ


# Follow

FOLLOWER = """
import sys, time, kstore
records = kstore.Log.open(sys.argv[1], readonly=True).follow()
print(flush=True)
for record in records:
    print(time.monotonic() - float(record.value), flush=True)
"""


@pytest.mark.benchmark(group="library: a reader in another process")
def test_delay_of_a_follower(benchmark: Any, log: kstore.Log) -> None:
    """Each record comes after a pause, in which the reader has gone to sleep."""
    delays_s: list[float] = []
    with subprocess.Popen([sys.executable, "-c", FOLLOWER, log.path], stdout=subprocess.PIPE) as follower:
        lines = follower.stdout
        assert lines is not None
        lines.readline()

        def run() -> None:
            log.append(str(time.monotonic()))
            delays_s.append(float(lines.readline()))

        benchmark.pedantic(run, setup=lambda: time.sleep(random.uniform(0.05, 0.25)), rounds=100)
        follower.kill()
    percentiles = statistics.quantiles(delays_s, n=100)
    unit = f"(median {1000 * percentiles[49]:.2f} ms, 95th percentile {1000 * percentiles[94]:.2f} ms)"
    benchmark.extra_info.update(unit=unit, per_second=f"{1 / percentiles[49]:,.0f}")


# Broker


@pytest.mark.benchmark(group="library: a broker in this process")
def test_start_and_stop(measure: Callable[..., Any]) -> None:
    measure(lambda: kstore.Broker().close(), "brokers", 1)


@pytest.mark.benchmark(group="library: a broker in this process")
def test_append_to_a_broker(measure: Callable[..., Any]) -> None:
    with kstore.Broker() as broker:
        log = broker.log("orders")

        def run() -> None:
            for _ in range(1000):
                log.append(VALUE)

        measure(run, "records", 1000)


def in_threads(work: Callable[[], None], count: int = 4) -> None:
    threads = [threading.Thread(target=work) for _ in range(count)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
