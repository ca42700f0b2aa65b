"""`log.table()` with a million keys of 16 B and values of 100 B, beside sqlite3: `make bench ONLY=table`.

The rounds of `get` are paired as in `bench_peers`, in CPU time. Each has new keys. A new process measures each opening.
"""

import os
import random
import sqlite3
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any

import pytest

import kstore
from benchmarks.bench_peers import compare_with_each, read_round

KEYS = 1_000_000
LOOK_UPS = 5000
VALUE = os.urandom(100)

OPEN = """
import mmap, pathlib, sys, time, kstore
def resident():
    return int(pathlib.Path("/proc/self/statm").read_text().split()[1]) * mmap.PAGESIZE
with kstore.Log.open(sys.argv[1], shared=sys.argv[2] == "True") as log:
    before, began = resident(), time.process_time()
    table = log.table()
    print(time.process_time() - began, (resident() - before) / 1e6, len(table))
"""


def key_of(number: int) -> bytes:
    return b"%016d" % number


@pytest.fixture(scope="module")
def database(tmp_path_factory: pytest.TempPathFactory) -> Iterator[sqlite3.Connection]:
    with closing(sqlite3.connect(tmp_path_factory.mktemp("table") / "table.db")) as database:
        database.executescript("PRAGMA journal_mode=WAL; CREATE TABLE t (key BLOB PRIMARY KEY, value) WITHOUT ROWID")
        with database:
            database.executemany("INSERT INTO t VALUES (?, ?)", ((key_of(number), VALUE) for number in range(KEYS)))
        yield database


@pytest.fixture(scope="module", params=[1, 1000])
def written(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    with kstore.Log.open(path := tmp_path_factory.mktemp(f"{request.param} in a batch", numbered=False)) as log:
        for first in range(0, KEYS, request.param):
            log.extend([kstore.Message(VALUE, key_of(number)) for number in range(first, first + request.param)])
    return path


def get_round(chance: random.Random, get_all: Callable[[list[bytes]], int]) -> float:
    keys = [key_of(number) for number in chance.choices(range(KEYS), k=LOOK_UPS)]
    return read_round(partial(get_all, keys), LOOK_UPS * len(VALUE))


@pytest.mark.parametrize("shared", [False, True])
def test_table(benchmark: Any, database: sqlite3.Connection, written: Path, shared: Any) -> None:
    command = [sys.executable, "-c", OPEN, str(written), str(shared)]
    openings = [map(float, subprocess.check_output(command).split()) for _ in range(3)]
    seconds, megabytes, count = map(median, zip(*openings, strict=True))
    assert count == KEYS
    with kstore.Log.open(written, shared=shared) as log:
        get, select = log.table().get, partial(database.execute, "SELECT value FROM t WHERE key = ?")
        engines = {
            "kstore": lambda keys: sum(len(get(key)) for key in keys),
            "sqlite3": lambda keys: sum(len(select((key,)).fetchone()[0]) for key in keys),
        }
        rounds = {name: partial(get_round, random.Random(1), get_all) for name, get_all in engines.items()}
        label = f"{written.name}, shared={shared}: opens in {seconds:.2f} s, keeps {megabytes:.0f} MB; get"
        compare_with_each(benchmark, label, LOOK_UPS, rounds)
