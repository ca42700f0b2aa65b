"""A seeded story of one share group, in virtual time. Its checks are the promises of docs/reference/promises.md.

The handlers, sessions, partitions, logs and the share coordinator's shard are real. The story gives them new epochs,
other leaders, lost tails, late settings, lost writes and dying members. A record's value says how members treat it.
"""

from asyncio import sleep
from collections import Counter, defaultdict
from itertools import count
from pathlib import Path
from random import Random
from types import SimpleNamespace as Fake
from typing import NamedTuple

from kstore.cluster.image import GROUP_RESOURCE, TOPIC_RESOURCE, ClusterImage, TopicImage
from kstore.coordinator.share_state.shard import StateConfig, StateShard
from kstore.coordinator.share_state.state import ShareKey, ShareState
from kstore.errors import BrokerUnreachableError, NotCoordinatorError, RequestTimedOutError
from kstore.errors.names import error_name
from kstore.log.config import LogConfig
from kstore.log.partition.partition_log import PartitionLog
from kstore.model import TopicPartition
from kstore.protocol.messages import schema
from kstore.replica.partition import Partition
from kstore.server.config.properties_file import Property
from kstore.server.config.server_config import ServerConfig
from kstore.server.connections.connection import PENDING
from kstore.server.handlers import share_acknowledge, share_fetch
from kstore.server.shares.sessions import Sessions
from kstore.server.shares.state_client import StateClient
from kstore.server.waiting.purgatory_core import FetchPurgatory
from tests.fix_broker import batch, records_in
from tests.server.access.requests import build
from tests.server.shares.share_clients import ACCEPT, REJECT, RELEASE, RENEW
from tests.sim.loop import Process, SimClock, SimLoop

GROUP, TOPIC, LETTERS, TOPIC_ID = "workers", "jobs", "dlq.jobs", b"j" * 16
GOOD, BAD, POISON = b"good", b"bad", b"poison"
HANDLERS = {"ShareFetch": share_fetch, "ShareAcknowledge": share_acknowledge}
VERSION, RESPONSE_BODY_AT = 2, 9
LOCK_S = 30
STEPS = 40


class LateCatalog:
    """`image` gets the `confirmed` configurations late."""

    def __init__(self):
        topics = {name: TopicImage(name, TOPIC_ID, {0: None}) for name in (TOPIC, LETTERS)}
        self.image, self.confirmed, self.is_down = ClusterImage(topics=topics), {}, False

    def name_of(self, _topic_id):
        return TOPIC

    def confirm(self, resource, configs):
        self.confirmed[resource] = self.confirmed.get(resource, {}) | configs

    def apply(self, configs):
        self.image = self.image._replace(configs=self.image.configs | configs)

    async def refresh_configs(self, resources):
        await sleep(0.01)
        if self.is_down:
            raise RequestTimedOutError("the store of the configurations is down")
        self.apply({each: self.confirmed.get(each, {}) for each in resources})


class StateLog:
    """The share coordinator, and the records from which its successor starts."""

    def __init__(self, *, is_kafka):
        self.is_kafka, self._records = is_kafka, []
        self.fail_over()

    def fail_over(self):
        self._shard = StateShard(StateConfig(updates_per_snapshot=7), lambda _key: True)
        for offset, record in enumerate(self._records):
            self._shard.replay(*record, offset=offset)
        self._shard.finish_loading(0)

    def serve(self, operation, key, given):
        if self.is_kafka and operation is StateShard.write:  # Kafka stores the leader epoch only of a read.
            stored, _ = self._shard.summarize(key, given)
            given = given._replace(leader_epoch=min(given.leader_epoch, stored.leader_epoch))
        decision = self._shard.serve(object(), operation, key, given, 0)
        for write in decision.writes:
            decision = self._shard.on_committed(write, base_offset=len(self._records), monotonic_ms=0)
            self._records += write.records
        [(_, result)] = decision.responses
        return result


class LossyClient(StateClient):
    """Loses requests to other brokers, and their responses."""

    def __init__(self, model):
        others = Fake(leader_of=lambda _key: 2, ask=self._produce)
        super().__init__(model.context, Fake(is_stopping=False), others)
        self._model = model

    def send(self, call):
        self.context.loop.call_later(self._model.random.expovariate(50), self._arrive, call)

    def _is_lost(self):
        model = self._model
        return self.is_stopping or model.loop.now < model.cut_until_s or model.random.random() < 0.1

    def _arrive(self, call):
        result = None if self._is_lost() else self._model.states.serve(call.api.operation, call.key, call.given)
        call.complete(NotCoordinatorError("lost") if result is None or self._is_lost() else result)

    async def _produce(self, _broker_id, request, _version):
        await sleep(self._model.random.expovariate(10))
        if self._is_lost():
            raise BrokerUnreachableError("lost")
        for letter in records_in(request.topic_data[0].partition_data[0].records):
            self._model.letters.add(letter.value)
        return Fake(responses=[Fake(partition_responses=[Fake(error_code=0)])])


class Job(NamedTuple):
    partition: int
    offset: int
    value: bytes
    count: int


class Member:
    """One life of a worker. It is its own connection. Only a first delivery fails by chance."""

    has_client_left, listener_name = False, "PLAINTEXT"

    def __init__(self, model):
        self.closed = False
        self._model, self._id, self._epochs = model, str(next(model.numbers)), count()

    async def live(self):
        model, random = self._model, self._model.random
        while not self.closed:
            if not (jobs := await self._fetch()):
                await sleep(1)
                continue
            may_fail = all(job.count == 1 for job in jobs) and random.random() < 0.4
            await sleep(random.choice((0, 0.1, 3, LOCK_S + 5 if may_fail else 0)))
            if any(job.value.startswith(POISON) for job in jobs) or (may_fail and random.random() < 0.3):
                break
            if may_fail and random.random() < 0.3:
                await self._answer(dict.fromkeys(jobs, RENEW))
                await sleep(LOCK_S - 2)
            kinds = (ACCEPT, RELEASE) if may_fail else (ACCEPT,)
            await self._answer({job: REJECT if job.value.startswith(BAD) else random.choice(kinds) for job in jobs})
        self.closed = True
        model.context.shares.sessions.on_connection_closed(self)

    async def _ask(self, api, batches, on_result, **fields):
        """Calls `on_result` for each partition at the moment of the response."""
        parts = [{"partition_index": index, "acknowledgement_batches": each} for index, each in batches.items()]
        fields |= {"group_id": GROUP, "member_id": self._id, "share_session_epoch": next(self._epochs)}
        asked = build(api, VERSION, fields | {"topics": [{"topic_id": TOPIC_ID, "partitions": parts}]})
        body, done = asked.encode(VERSION), self._model.loop.create_future()

        def complete(frame):
            response = schema(asked.api_key)[1].decode(frame, RESPONSE_BODY_AT, len(frame), VERSION)
            self.closed |= bool(response.error_code)
            for topic in response.responses:
                for part in topic.partitions:
                    on_result(part)
            done.set_result(None)

        header = {"api_key": asked.api_key, "api_version": VERSION, "correlation_id": 0}
        request = Fake(buffer=body, position=0, limit=len(body), connection=self, complete=complete, **header)
        if (frame := HANDLERS[api].handle(self._model.context, request)) is not PENDING:
            complete(frame)
        await done

    async def _fetch(self):
        model, jobs = self._model, []

        def take(part):
            values = {record.offset: record.value for record in records_in(part.records or b"")}
            for each in part.acquired_records:
                for offset in range(each.first_offset, each.last_offset + 1):
                    jobs.append(Job(part.partition_index, offset, values[offset], each.delivery_count))
                    model.on_delivery(jobs[-1], self)

        fields = {name: model.random.choice((1, 4, 500, 500)) for name in ("max_records", "batch_size")}
        fields |= {"share_acquire_mode": model.random.randrange(2), "max_wait_ms": 5000}
        await self._ask("ShareFetch", {index: [] for index in range(len(model.partitions))}, take, **fields)
        return jobs

    async def _answer(self, answers):
        model, batches = self._model, defaultdict(list)
        late = {job.partition for job in answers if model.holder_of(job) is not self}
        terms = model.terms.copy()
        for job, kind in answers.items():
            offsets = {"first_offset": job.offset, "last_offset": job.offset}
            batches[job.partition].append(offsets | {"acknowledge_types": [kind]})
            model.on_answer(job, kind, self)

        def check(part):
            index, error = part.partition_index, error_name(part.error_code)
            if index in late:
                return
            if error == "NONE":
                model.confirmed |= {job.value for job in answers if (job.partition, answers[job]) == (index, ACCEPT)}
            elif error != "COORDINATOR_NOT_AVAILABLE" and terms[index] == model.terms[index]:
                model.broken.add("the answer for a locked record is refused")

        await self._ask("ShareAcknowledge", batches, check, is_renew_ack=RENEW in answers.values())


class Lock(NamedTuple):
    member: Member
    term: int
    until_s: float


class Model:
    def __init__(self, directory: Path, seed: int):
        self.random, self.loop, self.numbers = Random(seed), SimLoop(), count()
        self.states, self.catalog, self._process = StateLog(is_kafka=seed % 3 == 0), LateCatalog(), Process("all")
        self.partitions = [self._open(directory, index) for index in range(self.random.randint(1, 3))]
        self.values = [[] for _ in self.partitions]
        self._base_offsets = [[] for _ in self.partitions]
        self.terms = Counter()  # partition -> changes of its leader
        self.cut_until_s = 0
        self.limit, self._is_limit_late = self.random.choice((2, 3, 5)), False
        self._has_letters = False
        self._locks, self._members = {}, []
        # Values of records. An `excused` one may have failed before the group had a dead-letter topic.
        self.delivered, self.done, self.confirmed, self.letters, self.excused = (set() for _ in range(5))
        self.broken = set()
        self.loop.failed = lambda what: self.broken.add(repr(what))
        self.context = self._new_context()
        self.context.shares.sessions = Sessions(self.context, LossyClient(self))

    def _open(self, directory, index):
        key = TopicPartition(TOPIC, index)
        (path := directory / str(key)).mkdir(parents=True)
        self.states.serve(StateShard.initialize, ShareKey(GROUP, TOPIC_ID, index), ShareState(1))
        log = PartitionLog.open(str(path), key, LogConfig(), clean_shutdown=True, now_ms=0, topic_id=TOPIC_ID)
        return Partition(log)

    def _new_context(self):
        timers = Fake(start=lambda delay_ms, *call: self.loop.call_later(delay_ms / 1000, *call))
        by_key = {each.topic_partition: each for each in self.partitions}
        return Fake(
            authorizer=Fake(require=lambda *_: None),
            backend=Fake(share_version=2, has_other_brokers=True, may_share_with_kafka=self.states.is_kafka),
            clock=SimClock(self.loop, self._process),
            cold_reads=None,
            config=ServerConfig([Property("log.dirs", "unused", "model")]),
            effects=Fake(fetches=FetchPurgatory(timers)),
            loop=self.loop,
            node_id=1,
            quotas=Fake(fetch=Fake(is_enabled=False)),
            replicas=Fake(partitions=by_key, get=lambda *key: by_key[key]),
            shares=Fake(check_enabled=lambda: None),
            start_task=self._start_task,
            topics=self.catalog,
            traffic={TOPIC: Fake(bytes_out=0)},
        )

    def _start_task(self, work):
        task = self.loop.create_task(work, context=self._process.context.copy())
        task.add_done_callback(lambda _: task.result())
        return task

    # --- the story ---

    def run(self) -> set[str]:
        """Returns the promises that were broken."""
        story = self._start_task(self._story())
        assert self.loop.run_until(10_000, story.done)
        self.loop.end([self._process])
        for partition in self.partitions:
            partition.log.close()
        return self.broken | self._unfinished()

    async def _story(self):
        random, catalog = self.random, self.catalog
        for index in range(len(self.partitions)):
            self._move_leader(index)
            self._produce(index)
        settings = {"share.auto.offset.reset": "earliest", "share.delivery.count.limit": str(self.limit)}
        catalog.confirm((GROUP_RESOURCE, GROUP), settings)
        if random.random() < 0.5:
            catalog.apply(catalog.confirmed)
        else:
            self._is_limit_late = True
        catalog.is_down = random.random() < 0.3
        for _ in range(random.randint(1, 3)):
            self._start_task(self._work())
        await sleep(random.uniform(0, 10))
        catalog.is_down = False
        await sleep(1)
        events = {self._produce: 8, self._renew_epoch: 5, self._move_leader: 1, self._cut_off: 1}
        events |= {self._change_settings: 3, self._change_limit: random.randrange(2)}
        events[self._lose_tail] = 0 if self.states.is_kafka else 0.4  # docs/internals/coordinators.md
        for event in random.choices(list(events), events.values(), k=STEPS):
            event(random.randrange(len(self.partitions)))
            await sleep(random.expovariate(0.5))
        end_s = self.loop.now + 30 * LOCK_S
        while self._unfinished() and self.loop.now < end_s:
            await sleep(LOCK_S)

    async def _work(self):
        while True:
            self._members.append(member := Member(self))
            await member.live()
            await sleep(0.1)

    def _produce(self, index):
        kinds = self.random.choices((GOOD, BAD, POISON), (20, 1, 1), k=self.random.choice((1, 2, 8)))
        values = [b"%s %d" % (kind, next(self.numbers)) for kind in kinds]
        data = bytearray(batch(*values))
        self.partitions[index].append_as_leader(data, 0, len(data), required_acks=1, now_ms=1000)
        self._base_offsets[index].append(len(self.values[index]))
        self.values[index] += values

    def _renew_epoch(self, index, step=1):
        partition = self.partitions[index]
        partition.become_leader(broker_id=1, epoch=partition.leader_epoch + step, replicas=(1,), isr=frozenset({1}))
        self.context.effects.fetches.on_leader_change(partition.topic_partition)

    def _move_leader(self, index):
        """Another broker has led for one epoch."""
        self.terms[index] += 1
        self._renew_epoch(index, step=2)

    def _lose_tail(self, index):
        """The machine crashes, and new records take the offsets of lost ones."""
        shares, log = self.context.shares, self.partitions[index].log
        self.terms.update(range(len(self.partitions)))
        for member in self._members:
            member.closed = True
        shares.sessions.client.coordinator.is_stopping = True
        shares.sessions.stop()
        shares.sessions = Sessions(self.context, LossyClient(self))
        for _ in range(min(self.random.randrange(4), len(self._base_offsets[index]))):
            log.truncate_to(self._base_offsets[index].pop(), now_ms=1000)
        del self.values[index][log.log_end_offset :]
        self.confirmed -= set(self.values[index])  # A cut that is interrupted forgets the ranges.
        for each in range(len(self.partitions)):
            self._move_leader(each)
        self._produce(index)

    def _cut_off(self, _index):
        self.states.fail_over()
        self.cut_until_s = self.loop.now + self.random.choice((0, 2, 25))

    def _change_settings(self, _index):
        """The group gets dead letters. Later the broker hears of that, and may lose the store for good."""
        catalog = self.catalog
        if self._has_letters:
            catalog.apply(catalog.confirmed)
            catalog.is_down |= self.random.random() < 0.2
        settings = {"errors.deadletterqueue.topic.name": LETTERS, "errors.deadletterqueue.copy.record.enable": "true"}
        catalog.confirm((TOPIC_RESOURCE, LETTERS), {"errors.deadletterqueue.group.enable": "true"})
        catalog.confirm((GROUP_RESOURCE, GROUP), settings)
        self._has_letters = True

    def _change_limit(self, _index):
        limit = self.random.choice((2, 3, 5))
        self.catalog.confirm((GROUP_RESOURCE, GROUP), {"share.delivery.count.limit": str(limit)})
        self.limit = max(self.limit, limit)

    # --- the promises ---

    def holder_of(self, job):
        lock = self._locks.get(job.value)
        is_held = lock and lock.term == self.terms[job.partition] and self.loop.now < lock.until_s
        return lock.member if is_held and not lock.member.closed else None

    def _lock(self, job, member):
        self._locks[job.value] = Lock(member, self.terms[job.partition], self.loop.now + LOCK_S - 0.01)

    def on_delivery(self, job, member):
        if self.holder_of(job) is not None:
            self.broken.add("a locked record goes to a second member")
        if job.value in self.confirmed:
            self.broken.add("a record returns after its confirmed acceptance")
        # A broker that has not learned of the limit yet has none.
        if job.count > self.limit and not self._is_limit_late:
            self.broken.add("a record is delivered too often")
        if not self._has_letters:
            self.excused.add(job.value)
        self.delivered.add(job.value)
        self._lock(job, member)

    def on_answer(self, job, kind, member):
        if kind == ACCEPT:
            self.done.add(job.value)
        if self.holder_of(job) is member:
            del self._locks[job.value]
            if kind == RENEW:
                self._lock(job, member)

    def _unfinished(self):
        found = set()
        for value in set().union(*self.values) - self.done:
            if value not in self.delivered:
                found.add("a record is skipped")
            elif value.startswith(GOOD):
                found.add("a good record fails with another one")
            elif value not in self.letters and value not in self.excused:
                found.add("a failed record has no letter")
        return found
