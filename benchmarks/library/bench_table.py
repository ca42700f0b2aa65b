"""`log.table()` with a million keys of 16 B and values of 100 B, beside sqlite3: `make bench ONLY=table`.

The rounds of `get` are paired as in `bench_peers`, in CPU time. Each has new keys. A new process measures each opening.
sqlite3 takes a lock for each SELECT. A log with one owner does not, so its second peer has `locking_mode=EXCLUSIVE`.
The rounds in the order of writing read a part of a smaller log, for each codec, by key and by offset.
"""

import random
import shutil
import sqlite3
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any

import pytest

import kstore
from benchmarks.library.bench_peers import compare_with_each, read_round

KEYS = 1_000_000
LOOK_UPS = 5000
ORDERED_KEYS = 100_000
VALUE_BYTES = 100

# Chooses the keys or offsets of a round.
Choose = Callable[[random.Random], Sequence[Any]]
# Returns the size of their values.
GetAll = Callable[[Sequence[Any]], int]
Peers = dict[str, sqlite3.Connection]

OPEN = """
import mmap, pathlib, sys, time, kstore
def resident():
    return int(pathlib.Path("/proc/self/statm").read_text().split()[1]) * mmap.PAGESIZE
with kstore.Log.open(sys.argv[1], durable=False, shared=sys.argv[2] == "True") as log:
    before, began = resident(), time.process_time()
    table = log.table()
    print(time.process_time() - began, (resident() - before) / 1e6, len(table))
"""


def key_of(number: int) -> bytes:
    return b"%016d" % number


def value_of(number: int) -> bytes:
    """JSON that compresses to about a quarter."""
    name = number * 0x9E3779B97F4A7C15 % 2**64
    return (b'{"id": %d, "name": "%x", "state": "paid", "note": ""}' % (number, name)).ljust(VALUE_BYTES)


@pytest.fixture(scope="module")
def peers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Peers]:
    path = tmp_path_factory.mktemp("table") / "table.db"
    with closing(sqlite3.connect(path)) as database:
        database.executescript(
            "PRAGMA journal_mode=WAL; CREATE TABLE t (key BLOB PRIMARY KEY, value) WITHOUT ROWID;"
            "CREATE TABLE log (id INTEGER PRIMARY KEY, value)"
        )
        with database:
            database.executemany("INSERT INTO t VALUES (?, ?)", ((key_of(n), value_of(n)) for n in range(KEYS)))
            database.executemany("INSERT INTO log VALUES (?, ?)", ((n, value_of(n)) for n in range(ORDERED_KEYS)))
        database.execute("PRAGMA wal_checkpoint(TRUNCATE)")  # Reads are slower while the pages are in that log.
        with closing(sqlite3.connect(shutil.copy(path, path.with_name("exclusive.db")))) as exclusive:
            exclusive.execute("PRAGMA locking_mode=EXCLUSIVE")
            yield {"sqlite3": database, "exclusive sqlite3": exclusive}


def write(log: kstore.Log, keys: int, batch_records: int) -> None:
    for first in range(0, keys, batch_records):
        log.extend([kstore.Message(value_of(number), key_of(number)) for number in range(first, first + batch_records)])


@pytest.fixture(scope="module", params=[1, 1000])
def written(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    with kstore.Log.open(
        path := tmp_path_factory.mktemp(f"{request.param} in a batch", numbered=False), durable=False
    ) as log:
        write(log, KEYS, request.param)
    return path


def random_keys(chance: random.Random) -> list[bytes]:
    return [key_of(number) for number in chance.choices(range(KEYS), k=LOOK_UPS)]


def ordered_offsets(chance: random.Random) -> range:
    first = chance.randrange(ORDERED_KEYS - LOOK_UPS)
    return range(first, first + LOOK_UPS)


def ordered_keys(chance: random.Random) -> list[bytes]:
    return [key_of(number) for number in ordered_offsets(chance)]


def compare_gets(benchmark: Any, label: str, choose: Choose, ours: GetAll, peers: Peers, query: str) -> None:
    def get_round(chance: random.Random, get_all: GetAll) -> float:
        return read_round(partial(get_all, choose(chance)), LOOK_UPS * VALUE_BYTES)

    def selecting(database: sqlite3.Connection) -> GetAll:
        select = partial(database.execute, query)
        return lambda keys: sum(len(select((key,)).fetchone()[0]) for key in keys)

    engines = {"kstore": ours, **{name: selecting(database) for name, database in peers.items()}}
    rounds = {name: partial(get_round, random.Random(1), get_all) for name, get_all in engines.items()}
    compare_with_each(benchmark, label, LOOK_UPS, rounds)


def compare_tables(benchmark: Any, label: str, choose: Choose, table: kstore.Table, peers: Peers) -> None:
    query = "SELECT value FROM t WHERE key = ?"
    compare_gets(benchmark, label, choose, lambda keys: sum(len(table[key]) for key in keys), peers, query)


@pytest.mark.parametrize("shared", [False, True])
def test_table(benchmark: Any, peers: Peers, written: Path, shared: Any) -> None:
    command = [sys.executable, "-c", OPEN, str(written), str(shared)]
    openings = [map(float, subprocess.check_output(command).split()) for _ in range(3)]
    seconds, megabytes, count = map(median, zip(*openings, strict=True))
    assert count == KEYS
    with kstore.Log.open(written, durable=False, shared=shared) as log:
        label = f"{written.name}, shared={shared}: opens in {seconds:.2f} s, keeps {megabytes:.0f} MB; at random"
        compare_tables(benchmark, label, random_keys, log.table(), {"sqlite3": peers["sqlite3"]} if shared else peers)


@pytest.fixture(scope="module", params=["none", "gzip", "snappy", "lz4", "zstd"])
def compressed(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[kstore.Log]:
    with kstore.Log.open(
        tmp_path_factory.mktemp(request.param, numbered=False), durable=False, compression=request.param
    ) as log:
        write(log, ORDERED_KEYS, 1000)
        yield log


def test_keys_in_order(benchmark: Any, peers: Peers, compressed: kstore.Log) -> None:
    label = f"table[key] in the order of writing, 1000 in a batch, {Path(compressed.path).parent.name}"
    compare_tables(benchmark, label, ordered_keys, compressed.table(), peers)


def test_offsets_in_order(benchmark: Any, peers: Peers, compressed: kstore.Log) -> None:
    def get_all(offsets: Sequence[int]) -> int:
        return sum(len(compressed[offset].value) for offset in offsets)

    label = f"log[n] in the order of writing, 1000 in a batch, {Path(compressed.path).parent.name}"
    compare_gets(benchmark, label, ordered_offsets, get_all, peers, "SELECT value FROM log WHERE id = ?")
