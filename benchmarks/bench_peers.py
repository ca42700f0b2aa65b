"""The library beside sqlite3, lmdb and rocksdict: the tables of docs/library.md, from `make bench ONLY=peers`.

The engines take turns in short rounds, so that a change in the speed of the machine meets all of them. A rate is the
median of the rounds. The ratio is the median of kstore's rate divided by that of the best peer in the same round.

The time is the CPU time of all threads, except in the rows with an fsync, which mostly wait. Each round of a write
starts with a new directory. Opening, the first write and closing are not measured.
"""

import asyncio
import os
import random
import shutil
import sqlite3
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from copy import copy
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

import pytest

import kstore
from benchmarks.peers import ENGINES, BareWrite, Engine, keys_of

ROUNDS = 15
APPENDS = 10_000
BATCHED_BYTES = 10_000_000
LOOK_UPS = 20_000
DURABLE_RECORDS = 400
COMMITS = 5000

WRITERS = {**ENGINES, "bare write": BareWrite}
PEERS = [name for name in ENGINES if name != "kstore"]

# Runs one round of an engine, and returns its seconds.
Round = Callable[[], float]


class Size(NamedTuple):
    records: int
    value_bytes: int

    def __str__(self) -> str:
        return f"{self.records:,} records of {self.value_bytes:,} B"


def seconds_of(work: Callable[[], object], clock: Callable[[], float] = time.process_time) -> float:
    began = clock()
    work()
    return clock() - began


def interleave(benchmark: Any, rounds: Mapping[str, Round]) -> list[dict[str, float]]:
    """The seconds of each engine in each round. The order changes, and a first round only warms the caches."""
    order = random.Random(1)

    def run() -> list[dict[str, float]]:
        return [{name: rounds[name]() for name in order.sample(list(rounds), len(rounds))} for _ in range(1 + ROUNDS)]

    seconds: list[dict[str, float]] = benchmark.pedantic(run, rounds=1)
    return seconds[1:]


def compare(benchmark: Any, label: str, records: int, rounds: Mapping[str, Round]) -> None:
    """Reports a row of the table: the ratio, and thousands of records per second for each engine."""
    seconds = interleave(benchmark, rounds)
    best = min(PEERS, key=lambda name: median(each[name] for each in seconds))
    ratio = median(each[best] / each["kstore"] for each in seconds)
    rates = {name: records / median(each[name] for each in seconds) / 1000 for name in rounds}
    cells = ", ".join(f"{name} {float(f'{rate:.3g}'):,g}" for name, rate in rates.items())
    benchmark.extra_info["lines"] = [f"{label}: {ratio:.2f} times {best}; thousands per second: {cells}"]


def compare_with_each(benchmark: Any, label: str, records: int, rounds: Mapping[str, Round]) -> None:
    """As `compare`, with the ratio of the first entry to each other one."""
    seconds, first = interleave(benchmark, rounds), next(iter(rounds))
    ratios = {name: median(each[name] / each[first] for each in seconds) for name in rounds if name != first}
    rates = {name: records / median(each[name] for each in seconds) for name in rounds}
    benchmark.extra_info.setdefault("lines", []).append(
        f"{label}: {', '.join(f'{ratio:.2f} times {name}' for name, ratio in ratios.items())};"
        f" per second: {', '.join(f'{name} {rate:,.0f}' for name, rate in rates.items())}"
    )


def write_round(path: Path, name: str, write: Callable[[Any], object], *, durable: bool = False) -> float:
    with closing(WRITERS[name](path, durable=durable)) as engine:
        engine.append(b"first", keys_of([0]))
        seconds = seconds_of(partial(write, engine), time.perf_counter if durable else time.process_time)
    shutil.rmtree(path)
    return seconds


@pytest.mark.parametrize("value_bytes", [100, 1000])
def test_append(benchmark: Any, tmp_path: Path, value_bytes: int) -> None:
    value, keys = os.urandom(value_bytes), keys_of(range(1, 1 + APPENDS))

    def write(engine: Engine) -> None:
        engine.append(value, keys)

    rounds = {name: partial(write_round, tmp_path / "data", name, write) for name in WRITERS}
    compare(benchmark, f"append one by one, {value_bytes:,} B", len(keys), rounds)


@pytest.mark.parametrize("value_bytes", [100, 1000])
def test_batch(benchmark: Any, tmp_path: Path, value_bytes: int) -> None:
    value, keys = os.urandom(value_bytes), keys_of(range(1, 1 + BATCHED_BYTES // value_bytes))

    def write(engine: Engine) -> None:
        engine.append_together(value, keys)

    rounds = {name: partial(write_round, tmp_path / "data", name, write) for name in ENGINES}
    compare(benchmark, f"append in a batch or a transaction, {value_bytes:,} B", len(keys), rounds)


@pytest.mark.parametrize("threads", [1, 8])
def test_durable_append(benchmark: Any, tmp_path: Path, threads: int) -> None:
    value, keys = os.urandom(100), keys_of(range(1, 1 + DURABLE_RECORDS))
    shares = [keys[first::threads] for first in range(threads)]

    def write(engine: Engine) -> None:
        with ThreadPoolExecutor(threads) as pool:
            list(pool.map(partial(engine.append, value), shares))

    rounds = {name: partial(write_round, tmp_path / "data", name, write, durable=True) for name in WRITERS}
    compare(benchmark, f"an fsync for each record of 100 B, threads: {threads}", len(keys), rounds)


class Written(NamedTuple):
    engines: dict[str, Engine]
    size: Size


@pytest.fixture(
    scope="module", params=[Size(100_000, 100), Size(100_000, 1000), Size(1_000_000, 100)], ids="{0[0]}x{0[1]}B".format
)
def written(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Written]:
    size, directory = request.param, tmp_path_factory.mktemp("peers")
    value, keys = os.urandom(size.value_bytes), keys_of(range(size.records))
    with ExitStack() as stack:
        stack.callback(shutil.rmtree, directory)
        engines = {
            name: stack.enter_context(closing(kind(directory / name, durable=False))) for name, kind in ENGINES.items()
        }
        for engine in engines.values():
            engine.append(value, keys)
        yield Written(engines, size)


def read_round(read: Callable[[], int], expected_bytes: int) -> float:
    def check() -> None:
        assert read() == expected_bytes

    return seconds_of(check)


def test_read_all(benchmark: Any, written: Written) -> None:
    engines, size = written
    total = size.records * size.value_bytes
    rounds = {name: partial(read_round, engine.read_all, total) for name, engine in engines.items()}
    compare(benchmark, f"read all values, written one by one, {size}", size.records, rounds)


def test_get(benchmark: Any, written: Written) -> None:
    engines, size = written
    numbers = random.Random(1).choices(range(size.records), k=LOOK_UPS)
    keys, total = keys_of(numbers), LOOK_UPS * size.value_bytes
    rounds = {name: partial(read_round, partial(engine.get, numbers, keys), total) for name, engine in engines.items()}
    compare(benchmark, f"one record by its number, {size}", LOOK_UPS, rounds)


def test_get_readonly(benchmark: Any, written: Written) -> None:
    writer: Any = written.engines["kstore"]
    reader = copy(writer)
    reader.log = kstore.Log.open(writer.log.path, readonly=True)
    numbers = random.Random(1).choices(range(written.size.records), k=LOOK_UPS)
    engines, total = {"the writer": writer, "read-only": reader}, LOOK_UPS * written.size.value_bytes
    rounds = {name: partial(read_round, partial(engine.get, numbers, ()), total) for name, engine in engines.items()}
    compare_with_each(benchmark, f"one record by its number, {written.size}", LOOK_UPS, rounds)


def commit_each(log: kstore.Log) -> float:
    cursor = log.cursor("worker")
    cursor.reset()

    def work() -> None:
        for _ in cursor:
            cursor.commit()

    return seconds_of(work)


def commit_each_with_asyncio(log: kstore.Log) -> float:
    log.cursor("worker").reset()

    async def work() -> None:
        cursor = kstore.AsyncLog(log).cursor("worker")
        async for _ in cursor:
            await cursor.commit()

    return seconds_of(lambda: asyncio.run(work()))


def update_each(database: sqlite3.Connection, places: Sequence[int]) -> float:
    def work() -> None:
        for place in places:
            database.execute("UPDATE cursors SET place = ? WHERE name = 'worker'", (place,))

    return seconds_of(work)


def test_commit(benchmark: Any, tmp_path: Path) -> None:
    """kstore's time includes the read of the record."""
    with (
        kstore.Log.open(tmp_path / "log") as log,
        closing(sqlite3.connect(tmp_path / "cursors.db", isolation_level=None)) as database,
    ):
        for _ in range(COMMITS):
            log.append(os.urandom(100))
        database.executescript(
            "PRAGMA journal_mode=WAL; PRAGMA synchronous=OFF;"
            "CREATE TABLE cursors (name TEXT PRIMARY KEY, place INTEGER); INSERT INTO cursors VALUES ('worker', -1)"
        )
        rounds = {
            "kstore": partial(commit_each, log),
            "with asyncio": partial(commit_each_with_asyncio, log),
            "sqlite3": partial(update_each, database, range(COMMITS)),
        }
        seconds = interleave(benchmark, rounds)
    cells = ", ".join(f"{name} {1e6 * median(each[name] for each in seconds) / COMMITS:.1f}" for name in rounds)
    benchmark.extra_info["lines"] = [f"commit a place, microseconds: {cells}"]
