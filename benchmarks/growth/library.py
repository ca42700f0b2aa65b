"""Scenarios of the library. It runs in this process, and has no event loop that could be silent."""

import gc
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import kstore
from benchmarks.growth.verdict import Cost

SEGMENT_MS = 3_600_000


class Program:
    def __init__(self, directory: Path) -> None:
        self.path = directory / "data"
        self.costs: dict[str, Cost] = {}

    @contextmanager
    def measure(self, operation: str) -> Iterator[None]:
        gc.collect()  # so that an operation does not pay for the garbage of earlier ones
        cpu_before_s, began = time.process_time(), time.monotonic()
        yield
        self.costs[operation] = Cost(time.process_time() - cpu_before_s, time.monotonic() - began, 0.0)


class LibraryScenario(NamedTuple):
    run: Callable[[Program, int], None]
    usual_size: int


def partitions(program: Program, size: int) -> None:
    use_store(program, ["large"], size)


def topics(program: Program, size: int) -> None:
    use_store(program, [f"topic-{number}" for number in range(size)], 1)


def use_store(program: Program, names: Sequence[str], partitions_per_topic: int) -> None:
    keys = [(name, index) for name in names for index in range(partitions_per_topic)]
    store = kstore.LogStore.open(program.path, durable=False, background=False)
    with program.measure("create"):
        for name in names:
            store.create(name, partitions=partitions_per_topic)
    with program.measure("append"):
        for key in keys:
            store.log(*key).append(b"value")
    with program.measure("flush"):
        store.flush()
    with program.measure("configure"):
        for name in names:
            store.configure(name, retention_bytes=1 << 30)
    with program.measure("tend"):
        store.tend()
    with program.measure("close"):
        store.close()
    with program.measure("read without the lock"), kstore.LogStore.open(program.path, readonly=True) as readonly:
        assert all(len(list(readonly.log(*key))) == 1 for key in keys)
    with program.measure("open"):
        store = kstore.LogStore.open(program.path, durable=False, background=False)
    with store, program.measure("delete"):
        for name in names:
            store.delete(name)


def segments(program: Program, size: int) -> None:
    clock = kstore.ManualClock()
    log = kstore.Log.open(program.path, durable=False, clock=clock, background=False, segment_ms=SEGMENT_MS)
    with program.measure("roll"):
        for _ in range(size):
            log.append(b"value")
            clock.advance(hours=2)
    with program.measure("close"):
        log.close()
    assert len(list(program.path.rglob("*.log"))) >= size
    with program.measure("read without the lock"), kstore.Log.open(program.path, readonly=True) as readonly:
        assert len(list(readonly)) == size
    with program.measure("open"):
        log = kstore.Log.open(program.path, durable=False, clock=clock, background=False)
    with log:
        with program.measure("read"):
            assert len(list(log)) == size
        with program.measure("read each by offset"):
            assert all(log[offset].value for offset in range(size))
        with program.measure("truncate"):
            log.truncate_to(size // 2)
        with program.measure("delete records"):
            log.delete_before(size // 2)
            log.tend()


def records(program: Program, size: int) -> None:
    with kstore.LogStore.open(program.path, durable=False, background=False) as store:
        store.create("orders", partitions=1)
        with program.measure("append through the store"):
            for _ in range(size):
                store.log("orders", 0).append(b"value")
        with program.measure("read and commit each"):
            cursor = store.log("orders", 0).cursor("reader")
            for _ in cursor.read():
                cursor.commit()


SCENARIOS = {
    "partitions": LibraryScenario(partitions, 200),
    "topics": LibraryScenario(topics, 200),
    "segments": LibraryScenario(segments, 300),
    "records": LibraryScenario(records, 1000),
}
