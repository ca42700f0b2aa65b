"""Four brokers with a topic of each cleanup policy, and the steps of which the months are made.

The wall clock jumps over days. Between two jumps the brokers get some seconds for their background work.
"""

import asyncio
import random
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from kstore.log.cleaner.cleaner import CleaningWork
from kstore.log.partition.partition_log import PartitionLog
from kstore.model import TRANSACTIONS_TOPIC, TopicPartition
from tests.aging.model import DAY, HOUR, Model
from tests.sim.broker import SimBroker
from tests.sim.invariants import Violation
from tests.sim.loop import PROCESS, SimLoop
from tests.sim.plan import PATIENCE_S, Plan
from tests.sim.world import REPLICAS, World
from tests.sim.year.checks import check_size, check_table, committed_table, stored_offsets
from tests.sim.year.writer import Writer

POLICIES = {"table": "compact", "window": "compact,delete", "events": "delete"}
TABLE, TRANSACTIONS = TopicPartition("table", 0), TopicPartition(TRANSACTIONS_TOPIC, 0)
# The time for a roll, a flush, a question and a cleaning.
WORK_S = 2.5

PROPERTIES = {
    "auto.leader.rebalance.enable": "false",
    "log.cleaner.enable": "true",
    "log.cleaner.threads": "3",
    "log.cleaner.backoff.ms": "450",
    "log.cleaner.dedupe.buffer.size": str(3 << 20),
    "log.cleaner.max.compaction.lag.ms": str(2 * DAY),
    "log.retention.check.interval.ms": "900",
    "log.segment.delete.delay.ms": "100",
    "producer.id.expiration.check.interval.ms": "900",
    "replica.fetch.max.bytes": "300",
    "transaction.remove.expired.transaction.cleanup.interval.ms": "2000",
    "zookeeper.session.timeout.ms": "4000",
}


class AgingCluster(World):
    def __init__(self, seed: int, story: Callable[[AgingCluster], None]) -> None:
        self.choose = random.Random(f"year {seed}")
        super().__init__(Plan(seed, REPLICAS + 1, 1, 0, (), 0, ()), overrides=PROPERTIES)
        self.models: dict[TopicPartition, Model] = {}
        self.writer = Writer(self, self.models)
        self._story = story
        self._map_bytes = self.choose.choice((600, 1 << 20))
        self._held_cleaners: dict[str, asyncio.Event] = {}
        self.loop.run_in_executor = self._run_in_thread  # type: ignore[method-assign]

    def is_safe(self, topic: str) -> bool:
        """The judge compares no batches, because compaction changes them."""
        return False

    @property
    def safe_keys(self) -> list[TopicPartition]:
        return list(self.judge.assignments)

    def _run(self) -> None:
        self.settle()
        for name, policy in POLICIES.items():
            self.admin.make(name, 1, REPLICAS, self._choose_config(policy))
        self.admin.start()
        self.until(lambda: len(self.judge.states) == len(POLICIES), "topics")
        self.settle()
        self.models.update({key: Model(self.logs(key)[0].config) for key in self.safe_keys})
        self._story(self)

    def _choose_config(self, policy: str) -> dict[str, str]:
        choices = {
            "segment.bytes": (1024, 4096, 1 << 20),
            "segment.ms": (DAY, 7 * DAY),
            "retention.ms": (7 * DAY, 45 * DAY),
            "delete.retention.ms": (HOUR, DAY),
            "min.compaction.lag.ms": (0, 0, HOUR),
            "min.cleanable.dirty.ratio": (0.1, 0.5, 0.99),
        }
        return {"cleanup.policy": policy} | {key: str(self.choose.choice(each)) for key, each in choices.items()}

    # --- time ---

    def until(self, condition: Callable[[], bool], what: str) -> None:
        is_met = self.loop.run_until(self.loop.now + PATIENCE_S, lambda: self.violation is not None or condition())
        if self.violation is not None or not is_met:
            raise Violation(f"waited in vain for {what}")

    def do(self, work: Coroutine[Any, Any, None]) -> None:
        task = self.writer.process.context.run(self.loop.create_task, work)
        self.until(task.done, work.__name__)
        task.result()

    def age(self, *days: float) -> None:
        for each in days:
            for broker in self.brokers:
                if broker.app is not None and broker.has_started:
                    # The configuration refuses a map that is this small.
                    cleaner = broker.app.logs.cleaner
                    cleaner.reconfigure(cleaner.config._replace(dedupe_buffer_size=self._map_bytes))
            self.loop.skipped_ms += int(each * DAY)
            self.trace(f"day {self.loop.skipped_ms // DAY}")
            self._pass(self.loop.now + WORK_S)

    def settle(self) -> None:
        """Starts all brokers, and waits until all replicas are in sync."""
        for broker in self.brokers:
            broker.start()
        if not self._wait(self._missing, "all brokers were started"):
            raise Violation("not settled")

    # --- replicas ---

    def replicas(self, key: TopicPartition = TABLE) -> list[SimBroker]:
        return [self.broker(f"b{number}") for number in self.judge.assignments[key]]

    def logs(self, key: TopicPartition) -> list[PartitionLog]:
        return [partition.log for broker in self.replicas(key) if (partition := broker.partition(key))]

    def leader(self) -> SimBroker:
        return self.broker(f"b{self.judge.states[TABLE].leader}")

    def follower(self) -> SimBroker:
        return self.choose.choice([each for each in self.replicas() if each is not self.leader()])

    def take_down(self, broker: SimBroker) -> None:
        is_killed = broker.name in self._held_cleaners or self.choose.random() < 0.3
        self.trace(f"{broker.name} is {'killed' if is_killed else 'stopped'}")
        (broker.kill if is_killed else broker.stop)()
        states = self.judge.states.values()
        self.until(lambda: not broker.is_alive and all(each.leader != broker.id for each in states), "new leaders")

    def elect(self, broker: SimBroker) -> None:
        self.admin.reassign(TABLE, [broker.id, *(each.id for each in self.replicas() if each is not broker)])
        self.until(lambda: self.replicas()[0] is broker, "the preferred replica")
        self.admin.elect_preferred(TABLE)
        self.until(lambda: self.leads(broker.name, TABLE), "the election")

    @contextmanager
    def slow_cleaner(self, broker: SimBroker) -> Iterator[None]:
        """The cleanings of the broker begin, and make no progress."""
        self._held_cleaners[broker.name] = asyncio.Event()
        yield
        self._held_cleaners.pop(broker.name).set()

    def _run_in_thread(self, executor: object, function: Callable[..., Any], *args: Any) -> asyncio.Future[Any]:
        is_cleaning = isinstance(getattr(function, "__self__", None), CleaningWork)
        if not is_cleaning or (released := self._held_cleaners.get(repr(PROCESS.get()))) is None:
            return SimLoop.run_in_executor(self.loop, executor, function, *args)

        async def run() -> None:
            await released.wait()
            function(*args)

        return self.loop.create_task(run())

    # --- checks ---

    def check_tables(self) -> None:
        def is_stable() -> bool:
            return all(log.last_stable_offset == log.log_end_offset for key in self.models for log in self.logs(key))

        self.settle()
        self.until(is_stable, "the marker of a transaction")
        for key, model in self.models.items():
            for log in self.logs(key):
                if found := self._failure(log.directory.path, check_table, log, model, self.writer.clock.now_ms()):
                    raise Violation(found)
        self._expect(self._different_transactions)

    def check_deadlines(self) -> None:
        """To be called after `age`, with all replicas in sync."""
        due_ms = self.writer.clock.now_ms() - int(1000 * WORK_S)

        def failures() -> Iterator[str | None]:
            for key, model in self.models.items():
                for broker in self.brokers:
                    offsets = stored_offsets(Path(self.disks.root, broker.name), key.topic)
                    now_ms = self.writer.clock.now_ms()
                    # The time of a tombstone counts from its cleaning, which may wait for a flush after a kill.
                    overdue = [offset for offset in offsets if model.records[offset].cleaned_by_ms < due_ms]
                    if overdue and (replica := broker.partition(key)):
                        clean_offset = max(replica.log.first_dirty_offset, replica.log.log_start_offset)
                        if max(overdue) >= clean_offset:
                            yield f"{broker.name} {key}: the tombstone at {max(overdue)} was not cleaned"
                    yield self._failure(f"{broker.name} {key}", model.check_deadlines, offsets, due_ms, now_ms)

        self._expect(failures)

    def check_sizes(self) -> None:
        def failures() -> Iterator[str | None]:
            for key in self.safe_keys:
                for log in self.logs(key):
                    live_records = len(self.models[key].table()) if key == TABLE else 0
                    yield self._failure(log.directory.path, check_size, log, live_records)

        self._expect(failures)

    def _different_transactions(self) -> Iterator[str]:
        first, *others = map(committed_table, self.logs(TRANSACTIONS))
        return (f"the replicas of {TRANSACTIONS} have different tables" for other in others if other != first)

    def _expect(self, failures: Callable[[], Iterator[str | None]]) -> None:
        if not self._wait(lambda: next(filter(None, failures()), None), "the last jump"):
            raise Violation("a check has failed")

    def _failure(self, place: str, check: Callable[..., None], *arguments: object) -> str | None:
        try:
            check(*arguments)
        except AssertionError as error:
            return f"{place.removeprefix(self.disks.root)}: {error}"
        return None
