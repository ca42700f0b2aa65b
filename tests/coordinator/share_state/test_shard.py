"""The share coordinator, with a list as its log."""

from contextlib import suppress
from random import Random

import pytest

from kstore.coordinator.share_state.shard import StateConfig, StateShard
from kstore.coordinator.share_state.state import Range, ShareKey, ShareState, combine
from kstore.errors import (
    CoordinatorNotAvailableError,
    CorruptRecordError,
    FencedLeaderEpochError,
    FencedStateEpochError,
    InvalidRequestError,
    NotEnoughReplicasError,
)

KEY, OTHER = (ShareKey("g", b"t" * 16, index) for index in (0, 1))


class Coordinator:
    def __init__(self):
        self.log, self.start, self.existing, self.refuses = [], 0, {KEY, OTHER}, False
        self.restart()
        for key in (KEY, OTHER):
            self.ask("initialize", key, state_epoch=3)
            self.ask("read", key, leader_epoch=0)

    def restart(self):
        self.shard = StateShard(StateConfig(updates_per_snapshot=4), lambda key: key in self.existing)
        for offset, (key, value) in enumerate(self.log[self.start :], self.start):
            with suppress(CorruptRecordError):
                self.shard.replay(key, value, offset=offset)
        self.shard.finish_loading(0)

    def carry_out(self, decision):
        responses = list(decision.responses)
        for write in decision.writes:
            if self.refuses:
                responses += self.shard.on_append_failed(write, NotEnoughReplicasError(""), 0).responses
            else:
                responses += self.shard.on_committed(write, base_offset=len(self.log), monotonic_ms=0).responses
                self.log += write.records
        return [result if isinstance(result, ShareState) else type(result) for _, result in responses]

    def ask(self, name, key=KEY, **fields):
        given = ShareState(**{"state_epoch": 3, "leader_epoch": 0} | fields)
        [result] = self.carry_out(self.shard.serve("ticket", getattr(StateShard, name), key, given, 0))
        return result

    def clean(self):
        self.carry_out(self.shard.tick(0))
        self.start = max(self.start, self.shard.redundant_offset)


def random_ranges(random):
    firsts = random.choices(range(40), k=random.randrange(6))
    return [
        Range(first, first + random.randrange(9), random.choice((0, 2, 4)), random.randrange(3)) for first in firsts
    ]


def test_higher_count_wins_an_overlap_and_then_the_higher_state():
    for random in map(Random, range(500)):
        ranges, start, expected = random_ranges(random), random.randrange(20), {}
        for first, last, state, count in ranges:
            for offset in range(max(first, start), last + 1):
                expected[offset] = max(expected.get(offset, (0, 0)), (count, state))
        found = [
            (at, (count, state))
            for first, last, state, count in combine(ranges, start)
            for at in range(first, last + 1)
        ]
        assert found == sorted(expected.items())


@pytest.mark.parametrize("seed", range(10))
def test_state_that_was_read_survives_refusals_cleaning_and_restarts(seed):
    random, coordinator = Random(seed), Coordinator()
    for _ in range(200):
        key, coordinator.refuses = random.choice((KEY, OTHER)), random.random() < 0.2
        [name] = random.choices(("write", "read", "initialize", "delete"), (10, 3, 2, 1))
        coordinator.ask(name, key, start_offset=random.randrange(20), state_batches=random_ranges(random))
        if random.random() < 0.3:
            coordinator.clean()
        coordinator.refuses = False
        if random.random() < 0.1:
            before = coordinator.ask("summarize", key), coordinator.ask("read", key)
            coordinator.restart()
            assert coordinator.ask("read", key) == before[1]
    assert coordinator.start > 0


def test_old_leaders_and_old_states_are_fenced():
    coordinator = Coordinator()
    coordinator.ask("read", leader_epoch=2)
    coordinator.restart()
    assert coordinator.ask("write", leader_epoch=1) is coordinator.ask("read", leader_epoch=1) is FencedLeaderEpochError
    assert coordinator.ask("write", leader_epoch=2, state_epoch=2) is FencedStateEpochError
    assert coordinator.ask("initialize", state_epoch=2) is FencedStateEpochError
    coordinator.ask("delete")
    assert coordinator.ask("write", leader_epoch=2) is InvalidRequestError
    coordinator.ask("initialize", state_epoch=1)
    assert coordinator.ask("write", leader_epoch=2, start_offset=9) is FencedStateEpochError


def test_repeated_initialization_keeps_the_chosen_start():
    coordinator = Coordinator()
    coordinator.ask("write", start_offset=7)
    coordinator.ask("initialize")
    assert coordinator.ask("read").start_offset == 7


def test_request_behind_a_refused_write_fails_too():
    shard = Coordinator().shard
    [reset], [read] = (
        shard.serve("ticket", each, KEY, ShareState(3, 0, 5), 0).writes
        for each in (StateShard.initialize, StateShard.read)
    )
    shard.on_append_failed(reset, NotEnoughReplicasError(""), 0)
    [(_, result)] = shard.on_committed(read, base_offset=9, monotonic_ms=0).responses
    assert isinstance(result, CoordinatorNotAvailableError)


def test_log_of_idle_and_deleted_partitions_shrinks_and_then_rests():
    coordinator = Coordinator()
    for offset in range(50):
        coordinator.ask("write", start_offset=offset)
    coordinator.existing.remove(OTHER)
    for _ in range(9):
        coordinator.clean()
    coordinator.restart()
    assert (len(coordinator.log[coordinator.start :]), coordinator.shard.contents) == (3, "1 share states")


def test_no_damaged_record_moves_the_start_forward():
    coordinator = Coordinator()
    coordinator.ask("write", start_offset=30, state_batches=[Range(35, 39, 2, 1)])
    coordinator.ask("initialize", start_offset=10)
    for _ in range(2):
        whole = coordinator.log
        for index, (key, value) in enumerate(whole):
            for damaged in ((key[:5], value), (key, value[:5])):
                coordinator.log = [*whole[:index], damaged, *whole[index + 1 :]]
                coordinator.restart()
                found = coordinator.ask("read")
                assert (found.start_offset, found.state_batches) in ((0, ()), (10, ()))
        coordinator.log = whole
        coordinator.restart()
        coordinator.ask("read")
