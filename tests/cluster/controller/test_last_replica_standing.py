"""The last ISR member returns and leads if no other replica has a longer log (rule last-replica-standing)."""

import pytest

from kstore.cluster.controller.last_replica_standing import (
    IsrIntegrity,
    LogEnd,
    elect_longest,
    elect_longest_unclean,
    isr_integrity,
    must_wait_for_silent_replicas,
    needs_log_comparison,
    next_incarnations,
)
from kstore.cluster.image import BrokerImage, PartitionImage

# Broker 1 was the only ISR member, and led in epoch 4.
LOST = PartitionImage((1, 2, 3), isr=(1,), leader=-1, leader_epoch=5, partition_epoch=7)
NOTHING = frozenset[int]()
UNKNOWN = IsrIntegrity(NOTHING, NOTHING)
END = LogEnd(4, 100)


def suspect(*replicas: int) -> IsrIntegrity:
    return IsrIntegrity(NOTHING, frozenset(replicas))


def brokers(**incarnations: str) -> dict[int, BrokerImage]:
    """`b1="a"` is broker 1 with incarnation a and broker epoch 101."""
    return {
        int(name[1:]): BrokerImage(int(name[1:]), (), None, 100 + int(name[1:]), of)
        for name, of in incarnations.items()
    }


def test_unknown_incarnation_needs_comparison_after_restart() -> None:
    assert needs_log_comparison(LOST, electable={1, 2}, restarted={1}, integrity=UNKNOWN)
    assert not needs_log_comparison(LOST, electable={1, 2}, restarted=(), integrity=UNKNOWN)
    assert not needs_log_comparison(LOST, electable={1}, restarted={1}, integrity=UNKNOWN)
    assert not needs_log_comparison(LOST, electable={2, 3}, restarted={2, 3}, integrity=UNKNOWN)
    # Another ISR member never failed.
    assert not needs_log_comparison(LOST._replace(isr=(1, 2)), electable={1, 2, 3}, restarted={1}, integrity=UNKNOWN)


def test_intact_replica_needs_no_comparison() -> None:
    assert not needs_log_comparison(
        LOST, electable={1, 2}, restarted={1}, integrity=IsrIntegrity(frozenset({1}), NOTHING)
    )
    both = LOST._replace(isr=(1, 2))
    assert not needs_log_comparison(
        both, electable={1, 2}, restarted={1, 2}, integrity=IsrIntegrity(frozenset({2}), frozenset({1}))
    )


def test_suspect_replica_always_needs_comparison() -> None:
    assert needs_log_comparison(LOST, electable={1}, restarted=(), integrity=suspect(1))
    assert not needs_log_comparison(LOST, electable={2}, restarted=(), integrity=suspect(1))
    # No other replica could have a longer log.
    assert not needs_log_comparison(LOST._replace(replicas=(1,)), electable={1}, restarted={1}, integrity=suspect(1))


def test_replica_is_intact_if_its_incarnation_is_unchanged() -> None:
    state = LOST._replace(isr=(1, 2, 3), incarnations={1: "a", 2: "b"})
    assert isr_integrity(state, brokers(b1="a", b2="c", b3="d")) == IsrIntegrity(frozenset({1}), frozenset({2}))
    # Kafka brokers register no incarnation, and offline brokers have no registration.
    assert isr_integrity(state, brokers(b2="")) == UNKNOWN


def test_isr_member_keeps_stored_incarnation() -> None:
    before = LOST._replace(leader=1, isr=(1, 2), incarnations={1: "a", 2: "b"})
    after = before._replace(isr=(1, 2, 3))
    # Broker 2 has returned, and the controller has not noticed yet. Broker 3 joins the ISR.
    assert next_incarnations(before, after, brokers(b1="a", b2="x", b3="c")) == {1: "a", 2: "b", 3: "c"}
    elected = before._replace(leader=2, isr=(2,))
    assert next_incarnations(before, elected, brokers(b1="a", b2="x")) == {2: "x"}


def test_incarnation_after_write_of_kafka_controller() -> None:
    before = LOST._replace(leader=1, isr=(1, 2, 3), mzxid=103)
    assert next_incarnations(before, before, brokers(b1="a", b2="b", b3="c")) == {1: "a", 2: "b"}
    assert next_incarnations(before._replace(mzxid=-1), before, brokers(b1="a", b2="b", b3="c")) == {}


@pytest.mark.parametrize(
    ("answered", "lost", "min_in_sync", "waits"),
    [
        # Broker 3 may have the only remaining copy of an acknowledged record.
        ((1, 2), 1, 2, True),
        ((1, 2, 3), 1, 2, False),
        ((2, 3), 1, 2, True),
        # With min.insync.replicas=1, this log had the only copy.
        ((1, 2), 1, 1, False),
        ((1, 2), 1, 0, False),
        # As many logs are suspect as there were copies, so no replica is worth waiting for.
        ((1, 2), 2, 2, False),
        ((1, 2), 2, 3, True),
        # Kafka brokers have an unknown incarnation.
        ((1, 2), 0, 2, False),
    ],
)
def test_possible_only_holder_is_waited_for(
    answered: tuple[int, ...], lost: int, min_in_sync: int, waits: bool
) -> None:
    assert (
        must_wait_for_silent_replicas(LOST, dict.fromkeys(answered, END), suspects=lost, min_isr=min_in_sync) is waits
    )


@pytest.mark.parametrize(("min_in_sync", "waits"), [(2, True), (1, True), (0, False)])
def test_silent_isr_member_is_waited_for_however_many_have_lost_data(min_in_sync: int, waits: bool) -> None:
    state = LOST._replace(isr=(1, 2, 3))
    assert must_wait_for_silent_replicas(state, {1: END, 2: END}, suspects=2, min_isr=min_in_sync) is waits


def test_two_replicas_cannot_have_three_copies() -> None:
    state = LOST._replace(replicas=(1, 2), isr=(1, 2))
    assert not must_wait_for_silent_replicas(state, {1: END}, suspects=2, min_isr=3)


@pytest.mark.parametrize(
    ("ends", "leader", "isr"),
    [
        ({1: (4, 100), 2: (4, 90), 3: (3, 200)}, 1, (1,)),
        # An equal log is not longer.
        ({1: (4, 100), 2: (4, 100)}, 1, (1,)),
        ({1: (4, 100), 2: (4, 120), 3: (4, 110)}, 2, (2,)),
        # Records at the end of an earlier epoch may be uncommitted.
        ({1: (3, 50), 2: (2, 500), 3: (4, 40)}, 3, (3,)),
        ({1: (-1, 0), 2: (0, 10)}, 2, (2,)),
        # A silent replica counts as empty, but silent ISR members have to be compared.
        ({2: (4, 120)}, 1, (1,)),
        ({}, 1, (1,)),
        # Epoch 5 had no leader, so a log end in it says nothing.
        ({1: (4, 100), 2: (5, 120)}, 1, (1,)),
        # Records without epochs cannot be compared. An empty log is the shortest, at any start offset.
        ({1: (4, 100), 2: (-2, 120)}, 1, (1,)),
        ({1: (-1, 500), 2: (0, 10)}, 2, (2,)),
    ],
)
def test_the_longest_log_leads(ends: dict[int, tuple[int, int]], leader: int, isr: tuple[int, ...]) -> None:
    told = {replica: LogEnd(*end) for replica, end in ends.items()}
    elected = elect_longest(LOST, told, electable={1, 2, 3})
    assert elected is not None
    assert (elected.leader, elected.isr, elected.leader_epoch) == (leader, isr, 6)


def test_longest_isr_member_is_alone_in_new_isr() -> None:
    both = LOST._replace(isr=(1, 2))
    elected = elect_longest(both, {1: LogEnd(4, 90), 2: LogEnd(4, 100), 3: LogEnd(4, 95)}, electable={1, 2, 3})
    assert elected is not None
    assert (elected.leader, elected.isr) == (2, (2,))


@pytest.mark.parametrize(
    ("ends", "leader"),
    [
        ({2: (4, 90), 3: (4, 100)}, 3),
        ({2: (3, 500), 3: (4, 100)}, 3),
        # With equal logs, the first replica is elected.
        ({2: (4, 90), 3: (4, 90)}, 2),
        ({2: (-1, 500), 3: (-1, 0)}, 2),
        # A replica that has not replied may have records.
        ({2: (-1, 0)}, 3),
        ({3: (0, 1)}, 3),
        ({2: (-1, 7), 3: (-2, 120)}, 3),
        ({}, 2),
    ],
)
def test_longest_log_leads_after_unclean_election(ends: dict[int, tuple[int, int]], leader: int) -> None:
    told = {replica: LogEnd(*end) for replica, end in ends.items()}
    elected = elect_longest_unclean(LOST, told, electable={2, 3})
    assert elected is not None
    assert (elected.leader, elected.isr, elected.leader_epoch) == (leader, (leader,), 6)
    assert elected.leader_recovery_state == 1
    assert elect_longest_unclean(LOST, told, electable=set()) is None
