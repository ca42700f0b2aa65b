"""A cluster in memory with exactly-once applications. It takes random steps between any two reads of its backup.

A source writes transactions into the topic `first`. One stage copies that into `second`, and another one copies
`second` into `third`, and deletes what it has copied, as Kafka Streams does. A plain group reads `third`.
"""

from collections import defaultdict
from itertools import count
from types import SimpleNamespace

from kstore._native.batches.batch import RecordBatch
from kstore._native.batches.builder import BatchBuilder, control_batch
from kstore._native.batches.record import ABORT_MARKER, COMMIT_MARKER
from kstore.cli.backups.leaders import Leader, Leaders
from kstore.coordinator.group.records import encode_part, offset_tombstone, read_key, read_offset_value
from kstore.coordinator.transaction.metadata import (
    COMPLETE_ABORT,
    COMPLETE_COMMIT,
    ONGOING,
    PREPARE_ABORT,
    PREPARE_COMMIT,
    TransactionMetadata,
)
from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.coordinator.transaction.records import transaction_record
from kstore.model import GROUPS_TOPIC, LATEST_TIMESTAMP, TRANSACTIONS_TOPIC
from kstore.protocol.messages.group_records import OffsetCommitValue

PARTITIONS = range(2)
STAGES = {"first": "second", "second": "third"}
KEYS = [(topic, number) for topic in (*STAGES, "third", GROUPS_TOPIC, TRANSACTIONS_TOPIC) for number in PARTITIONS]


class Log:
    """Each batch has one record. `visible` has the committed ones by their offsets."""

    def __init__(self):
        self.batches, self.start, self.open, self.visible = {}, 0, defaultdict(dict), {}
        self.end = 0

    def add(self, content):
        batch = RecordBatch(bytes(content))
        self.batches[batch.base_offset], self.end = batch, batch.next_offset
        if not batch.is_control:
            record = next(batch.records())
            (self.open[batch.producer_id] if batch.is_transactional else self.visible)[record.offset] = record
        elif (records := self.open.pop(batch.producer_id, {})) and batch.control_record()[0] == COMMIT_MARKER:
            self.visible |= records

    def append(self, key, value, producer=(-1, -1)):
        ids = {"producer_id": producer[0], "producer_epoch": producer[1], "is_transactional": producer[0] >= 0}
        builder = BatchBuilder(base_offset=self.end, partition_leader_epoch=0, **ids)
        builder.append(0, key, value)
        self.add(builder.build())

    @property
    def stable_end(self):
        return min((min(each) for each in self.open.values()), default=self.end)

    def values(self, first, end):
        return [bytes(self.visible[each].value) for each in range(first, end) if each in self.visible]


def committed_offsets(logs):
    """By group and partition."""
    records = (each for number in PARTITIONS for _, each in sorted(logs[GROUPS_TOPIC, number].visible.items()))
    return {read_key(bytes(each.key)): read_offset_value(bytes(each.value), 0).offset for each in records}


class Producer:
    def __init__(self, world, producer_id):
        self.world, self.id, self.epoch = world, producer_id, 0
        self.has_new_epochs = world.chance.random() < 0.3

    def note(self, state, partitions):
        metadata = TransactionMetadata(self.id, self.epoch, 1, state, PartitionSet(partitions), 0, 0)
        self.world.logs[TRANSACTIONS_TOPIC, self.id % 2].append(
            *transaction_record(f"id-{self.id}", metadata, self.id % 2)
        )

    def transact(self, writes):
        """Yields after each step. Returns True if it has committed."""
        world, chance = self.world, self.world.chance
        partitions = {key for key, *_ in writes}
        if chance.random() < 0.1:
            partitions.add(("first", chance.choice(PARTITIONS)))  # It may get no record.
        yield self.note(ONGOING, partitions)
        written = []
        for key, *record in writes:
            written.append((key, world.logs[key].end))
            yield world.logs[key].append(*record, (self.id, self.epoch))
        commits = chance.random() < 0.8
        self.epoch += self.has_new_epochs
        if chance.random() < 0.1:  # The coordinator takes this write for failed.
            yield self.note(PREPARE_COMMIT, partitions)
        yield self.note(PREPARE_COMMIT if commits else PREPARE_ABORT, partitions)
        world.committed += [written] * commits
        repeated = [key for key in sorted(partitions) if chance.random() < 0.1]
        for key in chance.sample([*sorted(partitions), *repeated], len(partitions) + len(repeated)):
            ids = {"producer_id": self.id, "producer_epoch": self.epoch, "partition_leader_epoch": 0}
            log = world.logs[key]
            yield log.add(
                control_batch(COMMIT_MARKER if commits else ABORT_MARKER, base_offset=log.end, timestamp=0, **ids)
            )
        yield self.note(COMPLETE_COMMIT if commits else COMPLETE_ABORT, ())
        return commits


def offset_record(group, key, offset):
    return offset_tombstone(group, *key)[0], encode_part(OffsetCommitValue(offset=offset), 3)


class World:
    def __init__(self, chance):
        self.chance, self.logs = chance, {key: Log() for key in KEYS}
        # The places of the records of each transaction, in the order of their decisions.
        self.committed = []
        ids, self._values = count(), count()
        self._actors = [self._write(Producer(self, next(ids))) for _ in range(2)]
        self._actors += (
            self._copy(Producer(self, next(ids)), (topic, each)) for topic in STAGES for each in PARTITIONS
        )
        self._actors += (self._read(("third", each)) for each in PARTITIONS)
        self._weights = [chance.choice([1, 3, 10]) for _ in self._actors]

    def step(self, steps):
        for actor in self.chance.choices(self._actors, self._weights, k=steps):
            next(actor)

    def _write(self, producer):
        while True:
            numbers = self.chance.choices(PARTITIONS, k=self.chance.randint(1, 3))
            yield from producer.transact([(("first", each), None, b"%d" % next(self._values)) for each in numbers])

    def _copy(self, producer, key):
        log, offset = self.logs[key], 0
        while True:
            if (end := min(log.stable_end, offset + 6)) == offset:
                yield
                continue
            writes = [((STAGES[key[0]], int(each) % 2), None, each) for each in log.values(offset, end)]
            writes.append(((GROUPS_TOPIC, key[1]), *offset_record("stage", key, end)))
            if (yield from producer.transact(self.chance.sample(writes, len(writes)))):
                offset = end
                if key[0] == "second" and self.chance.random() < 0.05:
                    log.start = offset

    def _read(self, key):
        offset = 0
        while True:
            if offset < (offset := self.logs[key].stable_end):
                yield
                self.logs[GROUPS_TOPIC, 0].append(*offset_record("plain", key, offset))
            yield


class SimulatedLeaders(Leaders):
    def __init__(self, world):
        self.world, self.partitions, self.given_up, self._failing_since_s = world, {}, {}, {}
        self.survey, self.restore_id = SimpleNamespace(cluster_id="simulated"), ""

    def _in_turn(self, keys):
        """Most reads follow each other at once, and a few are delayed for several transactions."""
        chance = self.world.chance
        for key in chance.sample(sorted(keys), len(keys)):
            self.world.step(chance.choices([0, 2, 15, 150], [60, 25, 12, 3])[0])
            yield key, self.world.logs[key]

    def _read_partitions(self):
        return {key: Leader(key[0].encode().ljust(16)[:16], 0, 1) for key in KEYS}

    def offsets(self, keys, timestamp):
        return {key: log.end if timestamp == LATEST_TIMESTAMP else log.start for key, log in self._in_turn(keys)}

    def epoch_ends(self, epochs):
        return {key: log.end for key, log in self._in_turn(epochs)}

    def fetch(self, offsets, max_bytes):
        def content(log, first):
            return b"".join(log.batches[each].memoryview() for each in range(first, min(log.end, first + 200)))

        return {
            key: None if offsets[key] < log.start else content(log, offsets[key]) for key, log in self._in_turn(offsets)
        }
