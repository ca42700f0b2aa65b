"""One simulation: a cluster, its clients, the faults, and the outcome."""

import hashlib
import os
import random
import shutil
import traceback
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from kstore.log.partition.partition_log import PartitionLog
from kstore.model import INTERNAL_TOPICS, READ_COMMITTED, TopicPartition
from tests.sim import surroundings
from tests.sim.admin import Admin
from tests.sim.all_disks_full import AllDisksFull
from tests.sim.broker import TIMEOUT_CHECK_MS, SimBroker
from tests.sim.clients import Consumer, Producer
from tests.sim.disk import Disks
from tests.sim.faults import Faults
from tests.sim.invariants import Judge, Violation, batches
from tests.sim.kazoo_client import Wiring
from tests.sim.ledger import Ledger, values
from tests.sim.loop import NOBODY, Process, SimLoop
from tests.sim.monitor import Monitor, stale_setting
from tests.sim.network import Network
from tests.sim.plan import ALL_DISKS_FULL, PATIENCE_S, SCRATCH, TOPIC, Event, Plan
from tests.sim.slow_producers import LEAD_S, SlowProducer, SlowTransactionalProducer
from tests.sim.transactional_producer import TransactionalProducer
from tests.sim.transactions import Transactions
from tests.sim.zookeeper import SimSession, ZooKeeper

# Exists only where there are transactions, which write to both topics.
PAYMENTS, PAYMENT_PARTITIONS = "payments", 2
SAFE_TOPICS = {TOPIC, PAYMENTS, SCRATCH, *INTERNAL_TOPICS}
REPLICAS = 3
LOOK_EVERY_S = 5.0
# How long markers may take to reach all partitions.
MARKERS_S = 5.0
# The transactional ids of slow producers follow those of the others.
FIRST_SLOW_ID = 100


class Outcome(NamedTuple):
    seed: int
    violation: str | None
    trace: str  # the hash of all events
    story: list[str]
    counts: Mapping[str, Any]


class World:
    consumer_type = Consumer
    # True if the brokers flush, so that a power cut takes no record that they have reported.
    flushes = False

    def __init__(self, plan: Plan, *, overrides: Mapping[str, str] | None = None) -> None:
        seed = plan.seed
        self.plan = plan
        self.settings = {"min.insync.replicas": "2", **dict(plan.settings)}
        self.loop = SimLoop()
        self.network = Network(self.loop, random.Random(f"network {seed}"))
        self.zookeeper = ZooKeeper(self.loop)
        self.wiring = Wiring(self.zookeeper, self.network, random.Random(f"sessions {seed}"))
        root = surroundings.room()
        shutil.rmtree(root, ignore_errors=True)
        os.makedirs(root)
        self.disks = Disks(root)
        self.choose_disk = random.Random(f"disk {seed}")
        self.processes: list[Process] = []
        self._hash = hashlib.blake2b(digest_size=16)
        self.story: list[str] = []
        self.violation: str | None = None
        self.is_quiet = False
        # The sum of the pauses between the death of a transactional producer and its restart.
        self.producer_downtime_s = 0.0
        self._reachable_since_s = 0.0
        self.brokers = [SimBroker(self, number, overrides or {}) for number in range(1, plan.brokers + 1)]
        self.broker_names = [broker.name for broker in self.brokers]
        self._by_name = {broker.name: broker for broker in self.brokers}
        self.judge = Judge(self._member, lambda number: f"b{number}", self.is_safe, self.trace)
        self.ledger = Ledger(self.judge)
        self.transactions = Transactions()
        self.faults = Faults(self)
        self.admin = Admin(self, random.Random(f"admin {seed}"))
        self.producers: list[Producer | TransactionalProducer] = []
        self.consumers: list[Consumer] = []
        delays = random.Random(f"threads {seed}")
        self.loop.executor_delay = lambda: (0.0003 * delays.random(), 0.003 * delays.random())
        self.loop.failed = self._failed
        self.loop.looked_at = self._look
        self.zookeeper.on_write = self._written

    # --- queries for clients and faults ---

    def is_safe(self, topic: str) -> bool:
        """True if the acknowledged records of a topic must never be lost."""
        return topic in SAFE_TOPICS

    @property
    def keys(self) -> list[TopicPartition]:
        return [TopicPartition(TOPIC, index) for index in range(self.plan.partitions)]

    @property
    def transaction_keys(self) -> list[TopicPartition]:
        return self.keys + [TopicPartition(PAYMENTS, index) for index in range(PAYMENT_PARTITIONS)]

    @property
    def safe_keys(self) -> list[TopicPartition]:
        """All partitions that exist and whose acknowledged records must never be lost."""
        return self.keys + [key for key in self.judge.assignments if key.topic != TOPIC and self.is_safe(key.topic)]

    def leads(self, name: str, key: TopicPartition) -> bool:
        """Whether a broker leads, in the epoch that ZooKeeper has."""
        partition, state = self._member(name, key), self.judge.states.get(key)
        leader = None if partition is None else partition.leader
        return leader is not None and state is not None and leader.epoch == state.epoch

    def offset_of(self, name: str, key: TopicPartition, value: bytes) -> int:
        """Returns the offset of a value in a broker's log, or -1 if it is not there."""
        partition = self._member(name, key)
        log = {} if partition is None else values(content(partition.log, 0))
        return next((offset for offset, held in log.items() if held == value), -1)

    def broker(self, name: str) -> SimBroker:
        return self._by_name[name]

    def later(self, delay_s: float, callback: Callable[..., Any], *arguments: Any) -> None:
        """Schedules a callback that belongs to no process, so it runs even if brokers are killed or paused."""
        self.loop.call_later(delay_s, callback, *arguments, context=NOBODY)

    def trace(self, text: str) -> None:
        self.story.append(f"{self.loop.now:8.3f}  {text}")
        self.trace_only(text)

    def trace_only(self, *what: object) -> None:
        self._hash.update(f"{self.loop.now:.6f} {what}\n".encode())

    def fail(self, reason: str) -> None:
        if self.violation is None:
            self.violation = reason
            self.trace(f"VIOLATION: {reason}")

    # --- what the judge sees ---

    def _member(self, name: str, key: TopicPartition) -> Any:
        return self._by_name[name].partition(key)

    def _look(self) -> None:
        touched, self.loop.touched = list(self.loop.touched), {}
        for log in touched:
            name = self._owner(log)
            if not self._by_name[name].is_alive:
                continue
            try:
                self._judge_log(name, log)
                self._by_name[name].check_fetchers()
                self.transactions.follow(
                    log.topic_partition, self.judge.history_of(*log.topic_partition), self.loop.now
                )
            except Violation as error:
                self.fail(str(error))
            except Exception as error:
                self.fail(f"the judge cannot look at {name} {log}: {error!r}")
            self.trace_only(
                name,
                log.topic_partition,
                log.log_start_offset,
                log.high_watermark,
                log.log_end_offset,
                log.latest_epoch,
            )

    def _judge_log(self, name: str, log: PartitionLog) -> None:
        self.judge.look(name, log)

    def _owner(self, log: PartitionLog) -> str:
        return log.log_dir.path[len(self.disks.root) + 1 :].partition("/")[0]

    def _written(self, path: str, data: bytes | None, session: SimSession | None) -> None:
        self.trace_only("zk", path, data, None if session is None else session.owner)
        try:
            self.judge.written(path, data)
        except Violation as error:
            self.fail(str(error))
        if path == "/controller":
            who = "nobody" if data is None or session is None else session.owner
            self.trace(f"the controller is {who}")

    def _failed(self, context: dict[str, Any]) -> None:
        error = context.get("exception")
        if isinstance(error, Violation):
            self.fail(str(error))
        elif error is not None:
            where = "".join(traceback.format_exception(error)[-3:])
            self.fail(f"{context.get('message')}: {error!r}\n{where}")

    def complain(self, message: str, error: BaseException) -> None:
        if isinstance(error, Violation):
            self.fail(str(error))
            return
        if self.faults.excuses(error):
            return
        where = "".join(traceback.format_exception(error)[-4:])
        self.fail(f"logged as an error: {message}: {error!r}\n{where}")

    # --- running ---

    def run(self, *, shows_log: bool = False) -> Outcome:
        with surroundings.simulated(
            self.loop,
            self.plan.seed,
            wiring=self.wiring,
            disks=self.disks,
            complain=self.complain,
            shows_log=shows_log,
        ):
            try:
                self._run()
            except Violation as error:
                self.fail(str(error))
            finally:
                self._end()
        counts = {
            "simulated_s": self.loop.now,
            "callbacks": self.loop.handled,
            "looks": self.judge.looks,
            "sent": self.ledger.sent,
            **self.ledger.counts(),
            "transactions": self.transactions.counts,
            "faults": self.faults.counts,
        }
        return Outcome(self.plan.seed, self.violation, self._hash.hexdigest(), self.story, counts)

    def _run(self) -> None:
        plan = self.plan
        for number, broker in enumerate(self.brokers):
            self.later(0.05 * number, broker.start)
        self.admin.start()
        self.admin.make(TOPIC, plan.partitions, REPLICAS, self.settings)
        for number, (acks, idempotent) in enumerate(plan.producers):
            choose = random.Random(f"producer {plan.seed} {number}")
            key = self.keys[number % len(self.keys)]
            producer = Producer(self, f"p{number}", choose, key, acks=acks, idempotent=idempotent)
            self.producers.append(producer)
            self.later(2.0, producer.start)
        for number in range(plan.consumers):
            choose = random.Random(f"consumer {plan.seed} {number}")
            consumer = self.consumer_type(self, f"c{number}", choose, self.keys[number % len(self.keys)])
            self.consumers.append(consumer)
            self.later(2.0, consumer.start)
        if plan.transactional_ids:
            self._start_transactions()
        if any(event.other == SCRATCH for event in plan.events):
            self._start_scratch()
        if plan.is_monitored:
            self.later(2.0, Monitor(self, TOPIC).start)
        for number, event in enumerate(plan.events):
            self.later(event.at_s, self.faults.apply, event)
            if plan.has_slow_producers:
                self.later(event.at_s - LEAD_S, self._start_slow_producers, number)
        self.later(LOOK_EVERY_S, self._look_around)
        if not self._pass(plan.quiet_at_s):
            return
        self.trace("no more faults")
        self.is_quiet = True
        self.faults.mend_all()
        if not self._wait(self._missing, "the last fault") or (plan.closing and not self._close()):
            return
        self._compare()
        self._pass(max(plan.end_s, self.loop.now))

    def _start_scratch(self) -> None:
        self.admin.make(SCRATCH, 1, 1, self.settings)
        key, choose = TopicPartition(SCRATCH, 0), random.Random(f"scratch {self.plan.seed}")
        self.producers.append(producer := Producer(self, "ps", choose, key, acks=-1, idempotent=True))
        self.consumers.append(consumer := self.consumer_type(self, "cs", choose, key))
        self.later(2.0, producer.start)
        self.later(2.0, consumer.start)

    def _start_transactions(self) -> None:
        self.admin.make(PAYMENTS, PAYMENT_PARTITIONS, REPLICAS, self.settings)
        for number in range(self.plan.transactional_ids):
            self.later(2.0, self.start_transactional_producer, f"t{number}", 0)
        for number, key in enumerate(self.transaction_keys):
            choose = random.Random(f"reader {self.plan.seed} {number}")
            reader = self.consumer_type(self, f"r{number}", choose, key, isolation_level=READ_COMMITTED)
            self.consumers.append(reader)
            self.later(2.0, reader.start)

    def start_transactional_producer(
        self, transactional_id: str, number: int, *, transactions: int | None = None
    ) -> TransactionalProducer:
        producer = TransactionalProducer(self, transactional_id, number, transactions=transactions)
        self.producers.append(producer)
        producer.start()
        return producer

    def _start_slow_producers(self, number: int) -> None:
        started: list[Producer | TransactionalProducer] = [SlowProducer(self, f"slow{number}")]
        if self.plan.transactional_ids:
            started.append(SlowTransactionalProducer(self, f"t{FIRST_SLOW_ID + number}"))
        for producer in started:
            self.producers.append(producer)
            producer.start()

    def _look_around(self) -> None:
        """Checks periodically that all replicas are in sync when there has been no fault for a long time."""
        if self.is_quiet or self.violation is not None:
            return
        if self.faults.calm_s > PATIENCE_S and (missing := self._out_of_sync()) is not None:
            self.fail(f"{self.faults.calm_s:.0f} s after the last fault: {missing}")
        self._look_at_open_transactions()
        self.later(LOOK_EVERY_S, self._look_around)

    def _look_at_open_transactions(self) -> None:
        """Checks that, without an outage, an open transaction blocks its readers only for a limited time."""
        is_starting = any(not broker.has_started for broker in self.brokers)
        if self.faults.calm_s == 0 or is_starting or self._out_of_sync() is not None:
            self._reachable_since_s = self.loop.now
        # A short fault may begin and end between two checks.
        self._reachable_since_s = max(self._reachable_since_s, self.faults.last_outage_s)
        grace_s = TIMEOUT_CHECK_MS / 1000 + MARKERS_S
        blocking = self.transactions.blocking(self.loop.now, self._reachable_since_s, grace_s)
        if blocking is not None:
            self.fail(blocking)

    def _out_of_sync(self) -> str | None:
        for key in self.safe_keys:
            state, replicas = self.judge.states.get(key), self.judge.assignments.get(key)
            if state is None or replicas is None:
                return f"{key} has no state"
            if state.leader < 0 or set(state.isr) != set(replicas):
                return f"{key}: leader {state.leader}, in sync {state.isr} of {replicas}"
        return None

    def _close(self) -> bool:
        """Checks that the cluster accepts writes while one broker is away, and recovers when it returns."""
        if self.plan.closing == ALL_DISKS_FULL:
            return AllDisksFull(self).run()
        choose = random.Random(f"closing {self.plan.seed}")
        candidates = self.brokers
        if self.plan.closing == "isolate":
            # Leaders and the controller are not isolated: a leader with a live session stays the leader, and must reach
            # the controller. Preferred replicas are excluded too, because they may be elected at any moment.
            leaders = {self.judge.states[key].leader for key in self.keys}
            leaders |= {self.judge.assignments[key][0] for key in self.keys}
            candidates = [each for each in self.brokers if each.id not in leaders and not each.controls]
            if not candidates:
                return True
        victim = choose.choice(candidates)
        self.is_quiet = False
        self.faults.apply(Event(self.loop.now, self.plan.closing, victim.name, 4 * PATIENCE_S))
        self.is_quiet = True
        last: list[Producer | TransactionalProducer] = []
        for number, key in enumerate(self.keys):
            producer = Producer(self, f"last{number}", choose, key, acks=-1, idempotent=True, batches=4)
            self.producers.append(producer)
            last.append(producer)
            producer.start()
        if self.plan.transactional_ids and self.plan.closing != "isolate":
            # An isolated leader stays the leader, and would not get the transaction markers.
            last.append(self.start_transactional_producer(f"t{self.plan.transactional_ids}", 0, transactions=4))

        def waiting() -> str | None:
            return next((f"{each.name} waits for its last answer" for each in last if not each.is_done), None)

        if not self._wait(waiting, f"{victim.name} went away"):
            return False
        self.faults.mend_all()
        return self._wait(self._missing, f"{victim.name} came back")

    def _wait(self, missing: Callable[[], str | None], since: str) -> bool:
        """Waits until nothing is missing. The downtime of producers that die meanwhile does not count."""
        deadline = self.loop.now + PATIENCE_S
        earlier_downtime_s = self.producer_downtime_s
        while (found := missing()) is not None:
            if self.loop.now >= deadline + (self.producer_downtime_s - earlier_downtime_s):
                self.fail(f"{PATIENCE_S:.0f} s after {since}: {found}")
                return False
            if not self._pass(self.loop.now + 0.5):
                return False
        return True

    def _pass(self, until: float) -> bool:
        """Lets time pass; False when something went wrong."""
        self.loop.run_until(until, lambda: self.violation is not None)
        return self.violation is None

    def _missing(self) -> str | None:
        """Returns the reason why the cluster has not fully recovered yet, or None."""
        for broker in self.brokers:
            if not broker.is_alive or not broker.has_started:
                return f"{broker.name} is not there"
        for producer in self.producers:
            if not producer.is_done:
                return f"{producer.name} waits for its last answer"
        if (lacking := self._out_of_sync()) is not None:
            return lacking
        if self.plan.is_monitored and (stale := stale_setting(self, TOPIC)) is not None:
            return stale
        for key in self.safe_keys:
            ends = set()
            for number in self.judge.assignments[key]:
                partition = self.broker(f"b{number}").partition(key)
                if partition is None:
                    return f"b{number} does not hold {key}"
                log = partition.log
                if log.high_watermark != log.log_end_offset:
                    return f"b{number} {key}: high watermark {log.high_watermark}, end {log.log_end_offset}"
                ends.add(log.log_end_offset)
            if len(ends) > 1:
                return f"{key} ends at {sorted(ends)}"
            for consumer in self.consumers:
                if consumer.key == key and consumer.position < min(ends):
                    return f"{consumer.name} has read {key} up to {consumer.position} of {min(ends)}"
        return None

    def _compare(self) -> None:
        """Checks that all replicas of a partition are equal byte for byte, and hold every acknowledged record."""
        for key in self.safe_keys:
            logs = {}
            for number in self.judge.assignments[key]:
                partition = self.broker(f"b{number}").partition(key)
                assert partition is not None
                logs[f"b{number}"] = partition.log
            start = max(log.log_start_offset for log in logs.values())
            contents = {name: content(log, start) for name, log in logs.items()}
            first, *others = contents
            for other in others:
                if contents[other] != contents[first]:
                    here, there = batches(contents[first]), batches(contents[other])
                    differ = next((pair for pair in zip(here, there, strict=False) if pair[0] != pair[1]), None)
                    raise Violation(
                        f"{key} is not the same on {first} and {other}: {differ and [b[:4] for b in differ]}"
                    )
            self.ledger.compare(key, values(contents[first]), start)
        self.transactions.check_committed()

    def _end(self) -> None:
        self.loop.touched.clear()
        for broker in self.brokers:
            if broker.is_alive:
                broker.kill()
        self.loop.end(self.processes)
        self.disks.failed.clear()
        shutil.rmtree(self.disks.root, ignore_errors=True)


def content(log: PartitionLog, start: int) -> bytes:
    """Returns the bytes of the batches that end at or after `start`, read from the segment files."""
    found = b""
    for segment in log.segments:
        with open(segment.records.path, "rb") as file:
            found += file.read()
    return b"".join(batch.content for batch in batches(found) if batch.last >= start)


def simulate(plan: Plan, *, shows_log: bool = False, overrides: Mapping[str, str] | None = None) -> Outcome:
    return World(plan, overrides=overrides).run(shows_log=shows_log)
