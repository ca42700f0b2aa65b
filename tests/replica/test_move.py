"""Rule added-replica on one leader, with the eligible leader replicas of a KRaft controller (KIP-966)."""

import random
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest

from kstore.log.config import LogConfig
from kstore.replica.effects import IsrProposed
from kstore.replica.move import Move
from tests.replica.pair import LAG, START, Broker

REPLICAS = (1, 2, 3)


@pytest.mark.parametrize("min_isr", [2, 3])
@pytest.mark.parametrize("adding", [frozenset({3}), frozenset({2, 3})])
def test_every_replica_that_may_be_elected_has_all_committed_records(
    tmp_path: Path, adding: frozenset[int], min_isr: int
) -> None:
    """Proposals, responses and metadata arrive late and in any order."""
    broker, choose = Broker(tmp_path, 1), random.Random(1)
    isr, eligible, epoch = frozenset(REPLICAS) - adding, frozenset[int](), 0
    broker.log.update_config(LogConfig(min_insync_replicas=min_isr))
    broker.lead(0, isr=tuple(isr), replicas=REPLICAS)
    leader, ends, in_flight, now_ms = broker.partition.leader, {2: 0, 3: 0}, [], START
    leader.on_metadata(REPLICAS, isr, epoch, Move(adding, eligible))
    assert leader.has_min_isr()

    def change(new_isr: frozenset[int]) -> None:
        nonlocal isr, eligible, epoch
        eligible = frozenset() if len(new_isr) >= min_isr else (eligible | isr) - new_isr
        isr, epoch = new_isr, epoch + 1
        in_flight.append(partial(leader.on_metadata, REPLICAS, isr, epoch, Move(adding, eligible)))

    def decide(proposed: frozenset[int], known_epoch: int) -> None:
        if known_epoch == epoch:
            change(proposed)
            in_flight.append(partial(leader.on_isr_confirmed, isr, leader_epoch=0, partition_epoch=epoch))

    with closing(broker.log):
        for step in choose.choices(("append", "fetch", "lag", "fence", "deliver"), (3, 3, 2, 1, 5), k=3000):
            follower, effects = choose.choice((2, 3)), ()
            if step == "append":
                broker.append(b"a")
            elif step == "fetch":
                end = ends[follower] = broker.log.log_end_offset
                effects = leader.on_follower_fetch(follower, end, 0, end, 50, now_ms)
            elif step == "lag":
                effects = broker.partition.maybe_shrink_isr(now_ms := now_ms + LAG + 1)
            elif step == "fence":
                change(isr - {follower})
            elif in_flight:
                in_flight.pop(choose.randrange(len(in_flight)))()
            if any(isinstance(each, IsrProposed) for each in effects):
                in_flight.append(partial(decide, leader.isr_state.proposed, leader.partition_epoch))
            assert all(ends[each] >= broker.log.high_watermark for each in (isr | eligible) - {1})
        assert broker.log.high_watermark > 100


@pytest.mark.parametrize(
    ("replicas", "isr", "move", "visible"),
    [
        pytest.param((1,), {1}, Move(), 2, id="only replica"),
        pytest.param((2, 1), {1}, Move(frozenset({2})), 2, id="added replica is being copied"),
        pytest.param((2, 1), {1, 2}, Move(frozenset({2})), 0, id="added replica is in sync"),
        pytest.param((2, 1), {1}, Move(frozenset({2}), frozenset({2})), 0, id="added replica is eligible"),
        pytest.param((2, 1), {1}, Move(), 0, id="original replica has failed"),
    ],
)
def test_full_disk_hides_no_unflushed_records_of_the_only_replica_that_counts(
    tmp_path: Path, replicas: tuple[int, ...], isr: set[int], move: Move, visible: int
) -> None:
    broker = Broker(tmp_path, 1)
    with closing(broker.log) as log:
        log.update_config(LogConfig(flush_messages=1, min_insync_replicas=2))
        broker.lead(0, isr=(1,), replicas=(1,))
        broker.append(b"a", b"b")
        broker.partition.resign()
        assert (log.must_flush, log.high_watermark) == (True, 0)

        log.log_dir.space.is_full = True
        broker.partition.become_leader(
            broker_id=1, epoch=1, replicas=replicas, isr=frozenset(isr), move=move, alive={1, 2}, monotonic_ms=START
        )
        assert log.high_watermark == visible
