"""The library beside sqlite3, lmdb and rocksdict: the table of docs/library.md. `make bench ONLY=peers` runs only this.

Each round of a write starts with an empty directory. Opening and closing are not measured.
"""

import os
import random
import shutil
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from benchmarks.peers import ENGINES, BareWrite, Engine

LOOK_UPS = 20_000
DURABLE_RECORDS = 800


class Size(NamedTuple):
    records: int
    value_bytes: int

    def __str__(self) -> str:
        return f"{self.records:,} records of {self.value_bytes:,} B"

    @property
    def rounds(self) -> int:
        return 2 if self.records > 200_000 else 5


SIZES = [Size(100_000, 100), Size(100_000, 1000), Size(1_000_000, 100)]
WRITERS = {**ENGINES, "bare write": BareWrite}


class Fresh:
    """An engine that is replaced by an empty one before each round."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self.engine: Any = None

    def renew(self, name: str, *, durable: bool = False) -> None:
        self.remove()
        self.engine = WRITERS[name](self._path, durable=durable)

    def remove(self) -> None:
        if self.engine is not None:
            self.engine.close()
            shutil.rmtree(self._path)


@pytest.fixture
def fresh(tmp_path: Path) -> Iterator[Fresh]:
    fresh = Fresh(tmp_path / "data")
    yield fresh
    fresh.remove()


@pytest.mark.parametrize("name", WRITERS)
@pytest.mark.parametrize("size", SIZES, ids=str)
def test_append(benchmark: Any, measure: Callable[..., Any], fresh: Fresh, size: Size, name: str) -> None:
    benchmark.group = f"peers: append one by one, {size}"
    value = os.urandom(size.value_bytes)
    run = lambda: fresh.engine.append(value, size.records)  # noqa: E731
    measure(run, "records", size.records, rounds=size.rounds, setup=lambda: fresh.renew(name), warm_up_rounds=0)


@pytest.mark.parametrize("name", ENGINES)
@pytest.mark.parametrize("size", SIZES, ids=str)
def test_batch(benchmark: Any, measure: Callable[..., Any], fresh: Fresh, size: Size, name: str) -> None:
    benchmark.group = f"peers: append in a batch or a transaction, {size}"
    value = os.urandom(size.value_bytes)
    run = lambda: fresh.engine.append_together(value, size.records)  # noqa: E731
    measure(run, "records", size.records, rounds=5, setup=lambda: fresh.renew(name), warm_up_rounds=0)


@pytest.mark.parametrize("name", WRITERS)
@pytest.mark.parametrize("threads", [1, 8])
def test_durable_append(benchmark: Any, measure: Callable[..., Any], fresh: Fresh, threads: int, name: str) -> None:
    benchmark.group = f"peers: append and flush, records of 100 B, threads: {threads}"
    value = os.urandom(100)

    def run() -> None:
        with ThreadPoolExecutor(threads) as pool:
            list(pool.map(lambda _: fresh.engine.append(value, DURABLE_RECORDS // threads), range(threads)))

    measure(run, "records", DURABLE_RECORDS, rounds=5, setup=lambda: fresh.renew(name, durable=True), warm_up_rounds=0)


@pytest.fixture(scope="module", params=[(size, name) for size in SIZES for name in ENGINES], ids="{0[0]}-{0[1]}".format)
def written(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Engine, Size]]:
    size, name = request.param
    fresh = Fresh(tmp_path_factory.mktemp("peers") / "data")
    fresh.renew(name)
    fresh.engine.append(os.urandom(size.value_bytes), size.records)
    yield fresh.engine, size
    fresh.remove()


def test_read_all(benchmark: Any, measure: Callable[..., Any], written: tuple[Engine, Size]) -> None:
    engine, size = written
    benchmark.group = f"peers: read all values, written one by one, {size}"
    assert measure(engine.read_all, "records", size.records, rounds=5) == size.records * size.value_bytes


def test_get(benchmark: Any, measure: Callable[..., Any], written: tuple[Engine, Size]) -> None:
    engine, size = written
    benchmark.group = f"peers: one record by its number, {size}"
    numbers = random.Random(1).choices(range(size.records), k=LOOK_UPS)
    assert measure(lambda: engine.get(numbers), "records", LOOK_UPS, rounds=5) == LOOK_UPS * size.value_bytes
