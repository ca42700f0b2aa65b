"""The state machine against a plain model, and the cases that Kafka 4.3 was seen to decide."""

import random
from dataclasses import dataclass

import pytest

from kstore.errors import InvalidRecordStateError
from kstore.log.queues.deliveries import (
    ACCEPT,
    ACKNOWLEDGED,
    ACQUIRED,
    ARCHIVED,
    AVAILABLE,
    GAP,
    REJECT,
    RELEASE,
    RENEW,
    UNLIMITED,
    Change,
    Deliveries,
)


def by_offset(changes):
    return {
        offset: (each.state, each.count, each.owner, each.until_ms)
        for each in changes
        for offset in range(each.first_offset, each.last_offset + 1)
    }


def unfinished(deliveries):
    return {offset: each for offset, each in by_offset(deliveries.snapshot()).items() if each[0] != ACKNOWLEDGED}


@dataclass
class Model:
    """Each operation yields (offset, (state, count, owner, until)), one record after the other."""

    max_deliveries: int
    lock_ms: int
    delays_ms: tuple
    max_unfinished: int
    max_distance: int

    def __post_init__(self):
        self.open, self.end = {}, 0

    def run(self, steps):
        changes = {}
        for offset, status in steps:
            changes[offset] = self.open[offset] = status
            self.end = max(self.end, offset + 1)
            if status[0] in (ACKNOWLEDGED, ARCHIVED):
                del self.open[offset]
        return changes

    def may_acquire(self, offset, now):
        if offset < self.end:
            return offset in self.open and self.open[offset][0] == AVAILABLE and self.open[offset][3] <= now
        return len(self.open) < self.max_unfinished and offset - min(self.open, default=offset) < self.max_distance

    def released(self, count, now):
        delay = self.delays_ms[min(count, len(self.delays_ms)) - 1]
        return (ARCHIVED, count, 0, 0) if count >= self.max_deliveries else (AVAILABLE, count, 0, delay and now + delay)

    def acquire(self, offsets, owner, now):
        for offset in offsets:
            if self.may_acquire(offset, now):
                yield offset, (ACQUIRED, self.open.get(offset, (0, 0))[1] + 1, owner, now + self.lock_ms)

    def acknowledge(self, offsets, kind, owner, now):
        for offset in offsets:
            count = self.open[offset][1]
            outcomes = {
                ACCEPT: (ACKNOWLEDGED, count, 0, 0),
                RELEASE: self.released(count, now),
                RENEW: (ACQUIRED, count, owner, now + self.lock_ms),
            }
            yield offset, outcomes.get(kind, (ARCHIVED, count, 0, 0))

    def release(self, now, gone=None):
        for offset, (state, count, owner, until) in list(self.open.items()):
            if state == ACQUIRED and (until <= now if gone is None else owner == gone):
                yield offset, self.released(count, now)


def random_step(chance, deliveries, model, now):
    """The changes of the machine, and the steps of the model."""
    first = chance.choice([*model.open, model.end, model.end + chance.randrange(3)])
    last, owner = first + chance.choice([0, 0, 1, 5]), chance.randint(1, 2)
    offsets, kind, action = (
        range(first, last + 1),
        chance.choice([GAP, ACCEPT, RELEASE, REJECT, RENEW]),
        chance.random(),
    )
    if action < 0.4:
        return deliveries.acquire(first, last, owner, now), model.acquire(offsets, owner, now)
    if action < 0.5:
        return deliveries.expire(now), model.release(now)
    if action < 0.53:
        return deliveries.release_owners([owner], now), model.release(now, owner)
    if all(offset in model.open and model.open[offset][2] == owner for offset in offsets):
        return deliveries.acknowledge(first, last, kind, owner, now), model.acknowledge(offsets, kind, owner, now)
    with pytest.raises(InvalidRecordStateError):
        deliveries.acknowledge(first, last, kind, owner, now)
    return [], []


@pytest.mark.parametrize("seed", range(30))
def test_random_operations_follow_the_model_and_can_be_replayed(seed):
    chance = random.Random(seed)
    limits = {
        "max_deliveries": chance.randint(1, 4),
        "lock_ms": chance.choice([5, 50]),
        "delays_ms": chance.choice([(0,), (3,), (0, 20)]),
        "max_unfinished": chance.choice([1, 7, 1000]),
        "max_distance": chance.choice([10, UNLIMITED]),
    }
    deliveries, replayed, model = Deliveries(0, **limits), Deliveries(0, **limits), Model(**limits)
    for now in range(300):
        changes, steps = random_step(chance, deliveries, model, now)
        assert by_offset(changes) == model.run(steps)
        if now % 50 == 0:
            replayed, changes = Deliveries(deliveries.start_offset, **limits), deliveries.snapshot()
        for change in changes:
            replayed.apply(change)
        expected = min((each for each in [*model.open, model.end] if model.may_acquire(each, now)), default=-1)
        for each in (deliveries, replayed):
            assert (unfinished(each), each.end_offset, each.next_offset(now)) == (model.open, model.end, expected)


@pytest.mark.parametrize(("window", "next_offset"), [("max_distance", -1), ("max_unfinished", 2000)])
def test_one_held_record_stops_only_a_window_by_distance(window, next_offset):
    deliveries = Deliveries(0, max_deliveries=5, **{window: 2000})
    [acquired] = deliveries.acquire(0, 5000, 1, 0)
    [accepted] = deliveries.acknowledge(1, acquired.last_offset, ACCEPT, 1, 0)
    assert (accepted.first_offset, accepted.last_offset, deliveries.next_offset(0)) == (1, 1999, next_offset)


@pytest.mark.parametrize("kind", [GAP, REJECT, RELEASE])
def test_archived_record_names_its_cause(kind):
    deliveries = Deliveries(0, max_deliveries=1)
    deliveries.acquire(0, 0, 1, 0)
    [change] = deliveries.acknowledge(0, 0, kind, 1, 0)
    assert (change.state, change.cause) == (ARCHIVED, kind)


@pytest.mark.parametrize(("first", "last"), [(-1, 0), (5, 4), (0, UNLIMITED), (0, UNLIMITED - 1)])
def test_impossible_range_is_refused(first, last):
    deliveries = Deliveries(0, max_deliveries=1)
    with pytest.raises((ValueError, MemoryError)):
        deliveries.apply(Change(first, last, AVAILABLE))
    assert deliveries.end_offset == 0
