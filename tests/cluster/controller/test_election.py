"""Leader and ISR as brokers and log directories fail and return."""

import pytest

from kstore.cluster.controller.election import (
    RECOVERING,
    elect_preferred,
    elect_unclean,
    next_state,
    remove_follower,
)
from kstore.cluster.image import PartitionImage


def partition(**fields: object) -> PartitionImage:
    known = PartitionImage((1, 2, 3), (1, 2, 3), 1, leader_epoch=4, partition_epoch=7)
    return known._replace(**fields)  # type: ignore[arg-type]


def state_after(
    before: PartitionImage, *online: int, shutting_down: tuple[int, ...] = (), restarted: tuple[int, ...] = ()
):
    electable = set(online) - set(shutting_down)
    after = next_state(before, online=online, electable=electable, restarted=restarted)
    return None if after is None else (after.leader, after.isr, after.leader_epoch)


def test_state_stays_if_leader_and_isr_are_online() -> None:
    assert state_after(partition(), 1, 2, 3) is None
    # Failures of a replica outside the ISR change nothing.
    assert state_after(partition(isr=(1, 2)), 1, 2) is None
    assert state_after(partition(leader=-1, isr=(3,)), 1, 2) is None


def test_offline_replica_leaves_isr_and_leadership() -> None:
    assert state_after(partition(), 1, 3) == (1, (1, 3), 5)
    assert state_after(partition(), 2, 3) == (2, (2, 3), 5)


def test_isr_is_never_empty() -> None:
    assert state_after(partition(isr=(1, 2)), 3) == (-1, (1, 2), 5)
    assert state_after(partition(leader=-1, isr=(1, 2)), 2, 3) == (2, (2,), 5)


def test_restarted_leader_is_replaced() -> None:
    assert state_after(partition(), 1, 2, 3, restarted=(1,)) == (2, (2, 3), 5)
    # As the only ISR member it leads again, in a new epoch.
    assert state_after(partition(isr=(1,)), 1, 2, 3, restarted=(1,)) == (1, (1,), 5)


def test_replica_that_shuts_down_is_not_elected() -> None:
    assert state_after(partition(isr=(1,)), 1, 2, 3, shutting_down=(1,)) is None
    assert state_after(partition(isr=(1, 2)), 2, 3, shutting_down=(2,)) == (-1, (1, 2), 5)
    assert state_after(partition(), 2, 3, shutting_down=(2,)) == (3, (3,), 5)


def test_preferred_leader_must_be_electable_and_in_sync() -> None:
    away = partition(leader=2)
    elected = elect_preferred(away, electable={1, 2})
    assert elected is not None
    assert (elected.leader, elected.isr, elected.leader_epoch) == (1, (1, 2, 3), 5)
    assert elect_preferred(away, electable={2, 3}) is None
    assert elect_preferred(partition(leader=2, isr=(2, 3)), electable={1, 2, 3}) is None


def test_unclean_leader_is_alone_in_isr_and_recovers() -> None:
    lost = partition(leader=-1, isr=(1,))
    elected = elect_unclean(lost, electable={2, 3})
    assert elected is not None
    assert (elected.leader, elected.isr, elected.leader_epoch) == (2, (2,), 5)
    assert elected.leader_recovery_state == RECOVERING
    assert elect_unclean(lost, electable=set()) is None


def test_added_replica_is_last_choice_of_unclean_election() -> None:
    lost = partition(replicas=(4, 1, 2), isr=(1,), leader=-1, adding_replicas=(4,))
    for electable, leader in (({4, 2}, 2), ({4}, 4)):
        elected = elect_unclean(lost, electable=electable)
        assert elected is not None
        assert elected.leader == leader


@pytest.mark.parametrize(("isr", "left"), [((1, 2), (1,)), ((1, 3), None)])
def test_follower_that_shuts_down_leaves_isr(isr: tuple[int, ...], left: tuple[int, ...] | None) -> None:
    after = remove_follower(partition(isr=isr), 2)
    assert (None if after is None else after.isr) == left
