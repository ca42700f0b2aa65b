"""A log, a store and a broker on its own grow old for a year of virtual time. A seed gives the same year each time."""

import gc
import logging
import sys
from collections.abc import Iterator
from pathlib import Path
from random import Random
from types import FunctionType, MethodType, ModuleType

import pytest

import kstore
from kstore.embedded import tending
from kstore.embedded.paths.memory_directory import discard, memory_directory
from kstore.log.cleaner.config import UNLIMITED
from kstore.server.background_tasks import Tasks
from tests.aging.model import DAY, HOUR, MINUTE
from tests.aging.owners import BrokerOwner, Owner, SingleOwner
from tests.aging.seeds import seeds
from tests.aging.topic import Topic, random_options
from tests.marks import amount, first_cases

# Rounds of background work in which a value must go: roll, flush, clean, unlink.
ROUNDS = 4
ROUND_MS = 6 * MINUTE
BUSY = "busy"


class Year:
    def __init__(self, kind: type[Owner], seed: int, path: Path, logged: list[logging.LogRecord]) -> None:
        random = self.random = Random(f"{kind.__name__} {seed}")
        self.clock, self.logged = kstore.ManualClock(), logged
        options = {name: random_options(random) for name in ("a" if kind is SingleOwner else "ab")}
        busy = {} if kind is SingleOwner else {BUSY: {"cleanup_policy": "compact", "segment_bytes": 20_000}}
        self.owner = kind(path, self.clock, options | busy, map_bytes=random.choice([1024, 4096, 1 << 20]))
        self.topics = [Topic(name, self.owner, random) for name in options]
        # Some owners never stop, so that a leak has a year to grow.
        self.restarts = random.random() < 0.75

    def run(self) -> None:
        self.owner.start()
        try:
            memory = size_of(self.owner.manager)
            for _ in range(12):
                self.month()
            self.rest()
            segments = sum(len(log.segments) for log in self.owner.manager.logs.values())
            assert size_of(self.owner.manager) <= memory + 10_000 + 2000 * segments
        finally:
            self.owner.opened.close()
        assert [each.getMessage() for each in self.logged if each.levelno >= logging.ERROR] == []

    def month(self) -> None:
        random, end_ms = self.random, self.clock.now_ms() + 30 * DAY
        batches = {topic: random.choice([0, 1, 15]) for topic in self.topics}
        has_short_runs = self.restarts and not isinstance(self.owner, BrokerOwner) and random.random() < 0.15
        while self.clock.now_ms() < end_ms:
            pause_ms = random.choice([HOUR, DAY, 3 * DAY, 8 * DAY, 20 * DAY])
            if has_short_runs:
                self.short_run(pause_ms)
                continue
            self.clock.advance(pause_ms)
            for topic in self.topics:
                self.use(topic, batches[topic])
            if self.restarts and random.random() < 0.1:
                self.kill()
            self.settle(is_crowded=BUSY in self.owner.topics and random.random() < 0.08)
        for topic in self.topics:
            topic.check_table()

    def use(self, topic: Topic, batches: int) -> None:
        chance = self.random.random
        if chance() < 0.6:
            topic.finish_read()
        if chance() < 0.15:
            topic.begin_read()
        if chance() < 0.12:
            topic.advance_cursor()
        topic.write(batches)
        if chance() < 0.85:
            topic.end_transactions()
        if chance() < 0.05:
            topic.delete_some()
        if chance() < 0.04 and topic.model.config.compact:
            self.owner.compact(topic.name)

    def settle(self, *, is_crowded: bool = False) -> None:
        due_ms = self.clock.now_ms()
        if is_crowded:
            self.crowd()
        else:
            for _ in range(ROUNDS):
                self.clock.advance(ROUND_MS)
                self.owner.opened.tend()
        for topic in self.topics:
            topic.check_deadlines(due_ms)

    def crowd(self) -> None:
        """The cleaner is so slow that another log is the dirtiest again after each cleaning."""
        self.owner.configure_cleaner(io_max_bytes_per_second=50_000)
        for _ in range(ROUNDS * (1 + len(self.topics))):
            for value in (bytes(19_000), None, bytes(19_900)):
                self.owner.logs[BUSY].append(value, key="k")
            self.owner.do(lambda: self.clean_one(sys.maxsize))
        self.owner.configure_cleaner(io_max_bytes_per_second=UNLIMITED)

    def clean_one(self, slices: int) -> None:
        """One round with at most one cleaning, whose pauses pass in virtual time."""
        clock, manager = self.clock, self.owner.manager
        clock.advance(ROUND_MS)
        for piece in manager.tick(clock.now_ms(), clock.monotonic_ms()):
            piece.run()
            piece.complete(clock.now_ms())
        work = manager.cleaner.take(clock.now_ms(), clock.monotonic_ms())
        while work is not None and not work.done and slices:
            work.run()
            work.complete(clock.now_ms(), clock.monotonic_ms())
            clock.advance(work.pause_ms)
            slices -= 1

    def kill(self) -> None:
        """Right after a deletion, or within a cleaning."""
        for topic in self.topics:
            topic.finish_read()
        if self.random.random() < 0.3:
            self.random.choice(self.topics).delete_some()
        else:
            self.owner.do(lambda: self.clean_one(self.random.randrange(6)))
        self.owner.kill()
        self.owner.start()
        for topic in self.topics:
            topic.check_table()

    def short_run(self, pause_ms: int) -> None:
        """A program opens, appends and closes, and no time passes meanwhile."""
        for topic in self.topics:
            topic.finish_read()
            topic.end_transactions()
        self.owner.opened.close()
        self.clock.advance(pause_ms)
        self.owner.start()
        for topic in self.topics:
            topic.write(2)
        if self.random.random() < 0.5:
            self.owner.opened.tend()
        self.owner.opened.close()
        for topic in self.topics:
            topic.model.check_expired(topic.stored_offsets(), topic.now_ms)
        self.owner.start()

    def rest(self) -> None:
        for topic in self.topics:
            topic.finish_read()
            topic.end_transactions()
        for _ in range(5):
            self.clock.advance(days=11)
            self.settle()
        for topic in self.topics:
            topic.check_table()
            topic.advance_cursor()
            topic.check_size()


def size_of(root: object) -> int:
    """The bytes of the objects that `root` keeps alive, without code and loggers."""
    found, todo = {}, [root]
    while todo:
        each = todo.pop()
        if id(each) not in found and not isinstance(
            each, type | ModuleType | FunctionType | MethodType | logging.Logger
        ):
            found[id(each)] = each
            todo += gc.get_referents(each)
    return sum(map(sys.getsizeof, found.values()))


@pytest.fixture
def path(monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A directory in memory. No timer runs in real time, so that the seed decides everything."""
    monkeypatch.setattr(tending, "MAINTENANCE_INTERVAL_S", 3600)
    monkeypatch.setattr(Tasks, "start", lambda _: None)
    directory = memory_directory()
    yield Path(directory) / "data"
    discard(directory)


@pytest.mark.parametrize("seed", first_cases(1, seeds(amount(2, long=10))))
@pytest.mark.parametrize("kind", [SingleOwner, Owner, BrokerOwner], ids=["log", "store", "broker"])
def test_year(kind: type[Owner], seed: int, path: Path, caplog: pytest.LogCaptureFixture) -> None:
    Year(kind, seed, path, caplog.records).run()
