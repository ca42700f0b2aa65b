"""Reassignments add replicas before they remove others (the table of KafkaController.onPartitionReassignment), and
refuse invalid targets."""

import pytest

from kstore.cluster.image import PartitionImage
from kstore.cluster.reassignment import (
    check_target,
    complete_reassignment,
    is_reassigning,
    original_replicas,
    start_reassignment,
    target_replicas,
)
from kstore.errors import InvalidReplicaAssignmentError

ALL = frozenset(range(1, 7))


def partition(**fields: object) -> PartitionImage:
    known = PartitionImage((1, 2, 3), (1, 2, 3), 1, leader_epoch=4, partition_epoch=7)
    return known._replace(**fields)  # type: ignore[arg-type]


def test_reassignment_lists_target_replicas_first() -> None:
    moving = start_reassignment(partition(), (4, 5, 6), electable=ALL)
    assert moving.replicas == (4, 5, 6, 1, 2, 3)
    assert (moving.adding_replicas, moving.removing_replicas) == ((4, 5, 6), (1, 2, 3))
    assert (moving.leader, moving.isr, moving.leader_epoch) == (1, (1, 2, 3), 5)
    assert (target_replicas(moving), original_replicas(moving)) == ((4, 5, 6), (1, 2, 3))
    assert is_reassigning(moving)


def test_reassignment_completes_when_all_targets_are_in_sync() -> None:
    moving = start_reassignment(partition(), (4, 5), electable=ALL)
    assert complete_reassignment(moving._replace(isr=(1, 2, 3, 4)), online=ALL, electable=ALL) is None
    done = complete_reassignment(moving._replace(isr=(1, 2, 3, 4, 5)), online=ALL, electable=ALL)
    assert done is not None
    assert (done.replicas, done.isr, done.leader, done.leader_epoch) == ((4, 5), (4, 5), 4, 6)
    assert not is_reassigning(done)


def test_remaining_leader_keeps_leadership() -> None:
    moving = start_reassignment(partition(), (4, 1), electable=ALL)
    done = complete_reassignment(moving._replace(isr=(1, 2, 4)), online=ALL, electable=ALL)
    assert done is not None
    assert (done.leader, done.isr) == (1, (1, 4))


def test_completion_waits_for_electable_target() -> None:
    moving = start_reassignment(partition(), (4,), electable=ALL)._replace(isr=(1, 2, 3, 4))
    assert complete_reassignment(moving, online={1, 2, 3}, electable={1, 2, 3}) is None
    assert complete_reassignment(moving, online=ALL, electable=ALL - {4}) is None


def test_cancellation_restores_original_replicas() -> None:
    moving = start_reassignment(partition(), (4, 5), electable=ALL)._replace(isr=(1, 2, 3, 4))
    back = start_reassignment(moving, original_replicas(moving), electable=ALL)
    assert (back.replicas, back.isr, back.leader) == ((1, 2, 3), (1, 2, 3), 1)
    assert not is_reassigning(back)


def test_second_target_replaces_first() -> None:
    moving = start_reassignment(partition(), (4, 5), electable=ALL)._replace(isr=(1, 2, 3, 4))
    other = start_reassignment(moving, (5, 6), electable=ALL)
    assert other.replicas == (5, 6, 1, 2, 3)
    assert (other.adding_replicas, other.removing_replicas, other.isr) == ((5, 6), (1, 2, 3), (1, 2, 3))


def test_cancellation_cannot_cause_unclean_election() -> None:
    moving = start_reassignment(partition(), (4,), electable=ALL)._replace(isr=(4,), leader=4)
    with pytest.raises(InvalidReplicaAssignmentError, match="could lead"):
        start_reassignment(moving, original_replicas(moving), electable=ALL)


@pytest.mark.parametrize("target", [(), (1, 1), (1, -1), (1, 9)])
def test_invalid_targets_are_refused(target: tuple[int, ...]) -> None:
    with pytest.raises(InvalidReplicaAssignmentError):
        check_target(partition(), target, live=ALL)


def test_dead_broker_may_keep_its_replica() -> None:
    check_target(partition(), (4, 3), live={1, 2, 4})


@pytest.mark.parametrize(
    ("target", "isr", "expected"),
    [
        ((1, 4, 3), (1, 2, 4), (1, (1, 4))),
        ((3, 4, 2), (1, 2, 4), (4, (2, 4))),
        ((1, 2, 3, 4), (1, 4), (1, (1, 4))),
        ((1, 4, 3), (1, 2), None),
        ((1, 3), (1, 2), None),
        ((1, 3), (1,), None),
    ],
)
def test_replica_that_stays_may_lag_if_no_record_loses_a_copy(
    target: tuple[int, ...], isr: tuple[int, ...], expected: object
) -> None:
    moving = start_reassignment(partition(), target, electable=ALL)._replace(isr=isr)
    done = complete_reassignment(moving, online=ALL, electable=ALL)
    assert (done and (done.leader, done.isr)) == expected
