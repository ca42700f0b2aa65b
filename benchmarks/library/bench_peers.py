"""The library beside sqlite3, lmdb and rocksdict: the tables of docs/performance.md, from `make bench ONLY=peers`.

The engines take turns in short rounds, so that a change in the speed of the machine meets all of them. A rate is the
median of the rounds. The ratio is the median of kstore's rate divided by that of the best peer in the same round.

The time is the CPU time of all threads, except in the rows with an fsync, which mostly wait. Opening and closing are
not measured. All engines get the same warm-up, after which SQLite overwrites its write-ahead log. Until then each of
its fsyncs also commits the file system's journal, and takes up to three times as long.

Rounds without an fsync start with a new directory, so that rocksdict's background threads never run in the time of
another engine. That favours rocksdict, which never pays for writing its tables.
"""

import asyncio
import itertools
import os
import random
import shutil
import sqlite3
import tempfile
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from copy import copy
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

import pytest

import kstore
from benchmarks.library.peers import ENGINES, BareWrite, Engine, keys_of

ROUNDS = 15
APPENDS = 10_000
BATCHED_BYTES = 10_000_000
LOOK_UPS = 20_000
# SQLite's write-ahead log wraps around after 1,000 pages, and each commit writes at least one. So this many appends
# are a complete warm-up, and a round of them includes the periodic work of each engine.
CYCLE_RECORDS = 1024
# The model is slow, and varies little.
DURABLE_ROUNDS = {"local disk": 11, "cloud volume": 5}
DURABLE_BATCHED_BYTES = 30_000_000
TASKS = 3000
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


def interleave[Result](
    benchmark: Any, rounds: Mapping[str, Callable[[], Result]], count: int = ROUNDS
) -> list[dict[str, Result]]:
    """The seconds of each engine in each round. The order changes, and a first round is only a warm-up."""
    order = random.Random(1)

    def run() -> list[dict[str, Result]]:
        return [{name: rounds[name]() for name in order.sample(list(rounds), len(rounds))} for _ in range(1 + count)]

    seconds: list[dict[str, Result]] = benchmark.pedantic(run, rounds=1)
    return seconds[1:]


def compare(benchmark: Any, label: str, records: int, rounds: Mapping[str, Round]) -> None:
    """Reports a row of the table: the ratio, and thousands of records per second for each engine."""
    seconds = interleave(benchmark, rounds)
    best = min(PEERS, key=lambda name: median(each[name] for each in seconds))
    ratio = median(each[best] / each["kstore"] for each in seconds)
    rates = {name: records / median(each[name] for each in seconds) / 1000 for name in rounds}
    cells = ", ".join(f"{name} {float(f'{rate:.3g}'):,g}" for name, rate in rates.items())
    benchmark.extra_info["lines"] = [f"{label}: {ratio:.2f} times {best}; thousands per second: {cells}"]


def compare_with_each(
    benchmark: Any, label: str, records: int, rounds: Mapping[str, Round], count: int = ROUNDS
) -> None:
    """As `compare`, with the ratio of the first entry to each other one."""
    seconds, first = interleave(benchmark, rounds, count), next(iter(rounds))
    ratios = {name: median(each[name] / each[first] for each in seconds) for name in rounds if name != first}
    rates = {name: records / median(each[name] for each in seconds) for name in rounds}
    benchmark.extra_info.setdefault("lines", []).append(
        f"{label}: {', '.join(f'{ratio:.2f} times {name}' for name, ratio in ratios.items())};"
        f" per second: {', '.join(f'{name} {rate:,.0f}' for name, rate in rates.items())}"
    )


def write_round(path: Path, name: str, write: Callable[[Any], object], value: bytes) -> float:
    with closing(WRITERS[name](path, durable=False)) as engine:
        engine.append(value, keys_of(range(CYCLE_RECORDS)))
        seconds = seconds_of(partial(write, engine))
    shutil.rmtree(path)
    return seconds


@pytest.mark.parametrize("value_bytes", [100, 1000])
def test_append(benchmark: Any, tmp_path: Path, value_bytes: int) -> None:
    value, keys = os.urandom(value_bytes), keys_of(range(CYCLE_RECORDS, CYCLE_RECORDS + APPENDS))

    def write(engine: Engine) -> None:
        engine.append(value, keys)

    rounds = {name: partial(write_round, tmp_path / "data", name, write, value) for name in WRITERS}
    compare(benchmark, f"append one by one, {value_bytes:,} B", len(keys), rounds)


@pytest.mark.parametrize("value_bytes", [100, 1000])
def test_batch(benchmark: Any, tmp_path: Path, value_bytes: int) -> None:
    value, keys = os.urandom(value_bytes), keys_of(range(CYCLE_RECORDS, CYCLE_RECORDS + BATCHED_BYTES // value_bytes))

    def write(engine: Engine) -> None:
        engine.append_together(value, keys)

    rounds = {name: partial(write_round, tmp_path / "data", name, write, value) for name in ENGINES}
    compare(benchmark, f"append in a batch or a transaction, {value_bytes:,} B", len(keys), rounds)


@pytest.mark.parametrize("threads", [1, 8])
def test_durable_append(benchmark: Any, disk: Path, threads: int) -> None:
    """The engines stay open, so the first round is their warm-up."""
    value, firsts = os.urandom(100), itertools.count(step=CYCLE_RECORDS)

    def write(engine: Engine) -> float:
        first = next(firsts)
        shares = [keys_of(range(first + number, first + CYCLE_RECORDS, threads)) for number in range(threads)]
        return seconds_of(lambda: list(pool.map(partial(engine.append, value), shares)), time.perf_counter)

    with ExitStack() as stack, ThreadPoolExecutor(threads) as pool:
        rounds = {
            name: partial(write, stack.enter_context(closing(kind(disk / name, durable=True))))
            for name, kind in ENGINES.items()
        }
        label = f"an fsync for each record of 100 B, {disk.name}, threads: {threads}"
        compare_with_each(benchmark, label, CYCLE_RECORDS, rounds, DURABLE_ROUNDS[disk.name])


@pytest.mark.parametrize("value_bytes", [100, 1000])
def test_durable_batch(benchmark: Any, disk: Path, value_bytes: int) -> None:
    """The bare write of the values with one fsync shows the rate of the disk."""
    value, count = os.urandom(value_bytes), DURABLE_BATCHED_BYTES // value_bytes
    keys = keys_of(range(CYCLE_RECORDS, CYCLE_RECORDS + count))

    def write(name: str) -> float:
        with closing(ENGINES[name](disk / name, durable=True)) as engine:
            engine.append_together(value, keys_of(range(CYCLE_RECORDS)))
            seconds = seconds_of(partial(engine.append_together, value, keys), time.perf_counter)
        shutil.rmtree(disk / name)
        return seconds

    def write_bare() -> float:
        with tempfile.TemporaryFile(buffering=0, dir=disk) as file:
            data = value * count
            return seconds_of(lambda: (file.write(data), os.fsync(file.fileno())), time.perf_counter)

    rounds = {name: partial(write, name) for name in ENGINES} | {"the disk": write_bare}
    label = f"a durable batch or transaction, {value_bytes:,} B, {disk.name}"
    compare_with_each(benchmark, label, count, rounds, DURABLE_ROUNDS[disk.name])


@pytest.mark.parametrize("shared", [False, True])
def test_durable_tasks(benchmark: Any, disk: Path, shared: bool) -> None:
    """Each task writes one record. The peers would block the event loop, so they run in its default threads."""
    value, firsts = os.urandom(100), itertools.count(step=TASKS)

    def write(append: Callable[[bytes], Awaitable[object]]) -> float:
        async def run_tasks() -> None:
            await asyncio.gather(*map(append, keys))

        keys = keys_of(range(first := next(firsts), first + TASKS))
        return seconds_of(lambda: runner.run(run_tasks()), time.perf_counter)

    def in_thread(engine: Engine, key: bytes) -> Awaitable[None]:
        return asyncio.to_thread(engine.append, value, [key])

    with ExitStack() as stack, asyncio.Runner() as runner:
        log = kstore.AsyncLog(stack.enter_context(kstore.Log.open(disk / "kstore", shared=shared)))  # type: ignore[call-overload]
        rounds = {"kstore": partial(write, lambda _key: log.append(value))}
        for name in PEERS:
            engine = stack.enter_context(closing(ENGINES[name](disk / name, durable=True)))
            rounds[name] = partial(write, partial(in_thread, engine))
        label = f"{TASKS:,} asyncio tasks with a durable record each, {disk.name}, shared={shared}"
        compare_with_each(benchmark, label, TASKS, rounds, 3)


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
        kstore.Log.open(tmp_path / "log", durable=False) as log,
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
