"""After random operations, a shard that is loaded from the log has the same state as the one that wrote it."""

import random
from contextlib import suppress

import pytest

from kstore.coordinator.group.config import GroupConfig
from kstore.coordinator.group.offsets_core import OffsetToCommit
from kstore.coordinator.group.requests import CommitRequest
from kstore.coordinator.group.shard import GroupShard
from kstore.coordinator.transaction.metadata import LAST_EPOCH_OF_PRODUCERS, PREPARED
from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.coordinator.transaction.shard import TransactionShard
from kstore.coordinator.writes import Marker, ProducerEpoch
from kstore.errors import KafkaError, NotEnoughReplicasError
from kstore.model import TopicPartition
from tests.coordinator.transaction import harness
from tests.fix_coordinator_log import CoordinatorLog
from tests.fix_groups import Coordinator

SEEDS = range(40)
STEPS = 80
GROUPS, TOPICS = ("g", "h"), ("t", "u")
DAY_MS = 24 * 60 * 60 * 1000


class Groups(Coordinator):
    def __init__(self, choose):
        self.choose, self.batches = choose, CoordinatorLog()
        super().__init__(GroupConfig(offsets_retention_check_interval_ms=DAY_MS))
        self.hold_writes = True

    def commit_next_write(self):
        write = self.held_writes.pop(0)
        self.apply(self.shard.on_committed(write, base_offset=self.batches.append(write), monotonic_ms=self.now_ms))

    def take_step(self):
        choose = self.choose
        group, topic, producer = choose.choice(GROUPS), choose.choice(TOPICS), ProducerEpoch(choose.randrange(2), 0)
        offsets = [OffsetToCommit(topic, choose.randrange(2), choose.randrange(1000))]
        in_transaction = CommitRequest(group, "", None, -1, offsets)._replace(producer=producer)
        marker = Marker(producer, 0, is_commit=choose.random() < 0.7)
        steps = [
            lambda: self.commit(offsets, group_id=group),
            lambda: self.apply(self.shard.commit_offsets(self._ticket("commit"), in_transaction, self.now_ms)),
            lambda: self.apply(self.shard.end_transaction(self._ticket("end"), marker, self.now_ms)),
            lambda: self.delete_offsets((topic, offsets[0].partition), group_id=group),
            lambda: self.delete_groups(group),
            lambda: self.on_topics_deleted(topic),
            lambda: self.join(group),
            lambda: self.advance(choose.choice((5000, 60_000, 4 * DAY_MS))),
            lambda: self.held_writes and self.fail_next_write(NotEnoughReplicasError("refused")),
        ]
        choose.choices(steps, (3, 4, 2, 1, 1, 1, 1, 2, 1))[0]()


def offsets_of(shard):
    everything = [(topic, [0, 1]) for topic in TOPICS]
    return [shard.fetch_offsets(group, everything, require_stable=each) for group in GROUPS for each in (False, True)]


@pytest.mark.parametrize("seed", SEEDS)
def test_loaded_groups_have_the_same_offsets(seed):
    live = Groups(random.Random(seed))
    for step in range(STEPS):
        live.take_step()
        if live.choose.random() < 0.6:
            live.commit_held_writes()
            loaded = live.batches.load_into(GroupShard(0, live.config))
            loaded.finish_loading(live.now_ms)
            assert offsets_of(loaded) == offsets_of(live.shard), f"step {step}"


class Transactions(harness.Coordinator):
    def __init__(self, choose):
        self.choose, self.batches = choose, CoordinatorLog()
        super().__init__(version=choose.choice((0, 1, 2)), expiry_check_interval_ms=DAY_MS)

    def finish_writes(self):
        while self.held:
            write = self.held.pop(0)
            # A refused fence raises the epoch in memory only, on purpose.
            if self.choose.random() < 0.1 and not getattr(write, "is_fence", False):
                self.carry_out(self.shard.on_append_failed(write, NotEnoughReplicasError("refused"), self.now_ms))
            else:
                base_offset = self.batches.append(write)
                self.carry_out(self.shard.on_committed(write, base_offset=base_offset, monotonic_ms=self.now_ms))

    def take_step(self):
        choose = self.choose
        name = choose.choice(("a", "b"))
        known = dict(self.shard.listed()).get(name)
        producer = known.producer if known else ProducerEpoch(0, 0)
        end = self.end_and_continue if self.version == 2 else self.end
        steps = [
            lambda: self.init(name, expected=choose.choice((None, producer)), timeout_ms=choose.randrange(1, 9000)),
            lambda: self.add(producer, PartitionSet([TopicPartition("t", choose.randrange(3))]), name),
            lambda: end(producer, commit=choose.random() < 0.5, name=name),
            self.mark_all,
            lambda: self.advance(choose.choice((100, 20_000, 8 * DAY_MS))),
            lambda: known and self.use_up_epochs(name, known),
        ]
        with suppress(KafkaError):
            choose.choices(steps, (2, 4, 3, 3, 2, 1))[0]()

    def use_up_epochs(self, name, known):
        if known.state not in PREPARED and known.producer_epoch < LAST_EPOCH_OF_PRODUCERS:
            transaction = self.shard._transactions[name]
            transaction.metadata = known._replace(producer_epoch=LAST_EPOCH_OF_PRODUCERS - 1)
            try:
                self.init(name)
            finally:
                if transaction.metadata.producer_epoch == LAST_EPOCH_OF_PRODUCERS - 1:  # the write was refused
                    transaction.metadata = known


def stored_state(shard):
    """Kafka's records have no previous epoch, version 0 no previous id, and none says which markers are written."""
    return {
        name: each._replace(
            previous_producer_epoch=None,
            previous_producer_id=each.previous_producer_id if shard.version() else None,
            partitions=None if each.state in PREPARED else each.partitions,
        )
        for name, each in shard.listed()
    }


@pytest.mark.parametrize("seed", SEEDS)
def test_loaded_transactions_have_the_same_state(seed):
    live = Transactions(random.Random(seed))
    for step in range(STEPS):
        live.take_step()
        loaded = live.batches.load_into(TransactionShard(0, live.config, lambda: live.version))
        loaded.finish_loading(live.now_ms)
        assert stored_state(loaded) == stored_state(live.shard), f"step {step}"
