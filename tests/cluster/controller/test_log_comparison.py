"""When a comparison of logs may elect, and which log leads (rule last-replica-standing)."""

import pytest

from kstore.cluster.controller.log_comparison import LogComparison, LogEnd, elect_longest_unclean
from kstore.cluster.image import BrokerImage, PartitionImage
from kstore.cluster.zk.restore import restored_state

JOINED_IN = {number: f"lineage-{number}-boot-1" for number in (1, 2, 3, 4, 5)}
# All three were in sync at the power cut. Broker 1 led in epoch 4.
CUT = PartitionImage((1, 2, 3), (1, 2, 3), leader=-1, leader_epoch=5, partition_epoch=7, incarnations=JOINED_IN)
# Broker 3 left the ISR first, and then broker 2.
SHRUNK = CUT._replace(isr=(1,), former_isr={3: 4, 2: 5})
# An earlier release has written this state.
WITHOUT_HISTORY = CUT._replace(isr=(1,), incarnations={1: JOINED_IN[1]})
END = (4, 100)


def compare(partition, ends, *, lossy=(), silent=(), min_isr=2):
    """The brokers with `ends` and the `silent` ones have rebooted. The `lossy` ones know that they may lack records."""
    brokers = {
        id: BrokerImage(id, (), incarnation="a-new-lineage" if id in lossy else f"lineage-{id}-boot-2")
        for id in (*ends, *silent)
    }
    return LogComparison(partition, {id: LogEnd(*end) for id, end in ends.items()}, brokers, min_isr)


def waits(partition, answered, **options):
    return compare(partition, dict.fromkeys(answered, END), **options).must_wait


def leader_of(partition, ends, **options):
    elected = compare(partition, ends, **options).elect()
    assert (elected.isr, elected.leader_epoch) == ((elected.leader,), partition.leader_epoch + 1)
    return elected.leader


@pytest.mark.parametrize("min_isr", [-1, 1, 2])
@pytest.mark.parametrize("returned", [(1, 2), (1, 3), (2, 3)])
def test_two_intact_members_do_not_wait_for_the_third(returned, min_isr):
    assert not waits(CUT, returned, min_isr=min_isr)


@pytest.mark.parametrize("min_isr", [1, 2])
def test_one_member_waits_because_it_may_be_a_restored_snapshot(min_isr):
    assert waits(CUT, [1], min_isr=min_isr)


def test_min_isr_of_three_tolerates_two_faulty_disks():
    assert waits(CUT, [1, 2], min_isr=3)


@pytest.mark.parametrize("lossy", [(1,), (1, 2)])
def test_members_that_may_have_lost_records_wait_for_all_members(lossy):
    assert waits(CUT, [1, 2], lossy=lossy)
    assert not waits(CUT, [1, 2, 3], lossy=lossy)


def test_empty_replacement_does_not_lead_while_the_others_are_silent():
    assert waits(CUT, [3], lossy=[3], silent=[1, 2])
    assert waits(CUT, [3], lossy=[1, 2, 3], silent=[1, 2])


def test_silent_replacement_holds_nobody_up_and_does_not_lead():
    first = CUT._replace(replicas=(3, 1, 2))
    assert not waits(first, [1, 2], lossy=[3], silent=[3])
    assert leader_of(first, {1: END, 2: END}, lossy=[3], silent=[3]) == 1


@pytest.mark.parametrize("min_isr", [0, 1, 2])
def test_nobody_leads_before_an_isr_member_has_reported(min_isr):
    comparison = compare(SHRUNK, {2: END, 3: END}, silent=[1], min_isr=min_isr)
    assert comparison.must_wait
    assert comparison.elect() is None


def test_last_member_waits_only_for_the_replica_that_left_last():
    assert not waits(SHRUNK, [1, 2])
    assert not waits(SHRUNK, [1, 2], lossy=[1])
    assert waits(SHRUNK, [1, 3])
    assert not waits(SHRUNK._replace(former_isr={2: 5, 3: 5}), [1, 3])


def test_last_member_waits_for_all_if_no_holder_is_known_to_be_intact():
    assert waits(SHRUNK, [1, 2], lossy=[1, 2])
    assert waits(WITHOUT_HISTORY, [1, 2])
    assert not waits(WITHOUT_HISTORY, [1, 2, 3])


@pytest.mark.parametrize("min_isr", [0, 1])
def test_only_copy_waits_for_nobody(min_isr):
    assert not waits(WITHOUT_HISTORY, [1], lossy=[1], min_isr=min_isr)


def test_topic_that_allows_unclean_elections_waits_for_no_member():
    assert not waits(CUT, [1], lossy=[1], min_isr=0)


def test_replica_outside_a_full_isr_is_not_waited_for():
    two = CUT._replace(isr=(1, 2), former_isr={3: 4})
    assert not waits(two, [1, 2], lossy=[1, 2])
    assert waits(two, [1, 2], lossy=[1, 2], min_isr=3)
    assert waits(two, [1, 3])


def test_added_replica_outside_the_isr_is_no_witness():
    moving = SHRUNK._replace(adding_replicas=(2, 3), former_isr={2: 5, 3: 5})
    assert waits(moving, [1, 2])


@pytest.mark.parametrize("min_isr", [-1, 2])
def test_only_copy_does_not_wait_for_replicas_that_are_being_added(min_isr):
    growing = SHRUNK._replace(adding_replicas=(2, 3), former_isr={})
    assert not waits(growing, [1, 2], min_isr=min_isr)


def test_kafka_brokers_are_not_waited_for():
    assert not waits(CUT._replace(isr=(1,), incarnations={}), [1, 2])


@pytest.mark.parametrize(
    ("ends", "leader"),
    [
        ({1: END, 2: END}, 1),
        ({1: (4, 90), 2: END}, 2),
        ({1: (3, 50), 2: (4, 60, {3: 50})}, 2),
        # The logs have diverged, so both have all committed records.
        ({1: (3, 120), 2: (4, 60)}, 2),
        ({1: (-1, 0), 2: (0, 10)}, 2),
        # Broker 2 has deleted records that the snapshot of broker 1 still has.
        ({1: (0, 10), 2: (-1, 500)}, 2),
        ({1: (0, 500), 2: (-1, 500)}, 2),
        ({1: (0, 500), 2: (0, 500, {}, 400)}, 2),
        ({1: (0, 501), 2: (-1, 500)}, 1),
        # Epoch 5 had no leader, so a log end in it says nothing.
        ({1: END, 2: (5, 120)}, 1),
        # Records without epochs cannot be compared.
        ({1: (-2, 50), 2: END}, 1),
    ],
)
def test_most_complete_member_leads(ends, leader):
    assert leader_of(CUT, ends) == leader


@pytest.mark.parametrize("lossy", [(), (1,), (1, 2, 3)])
def test_later_epoch_of_a_stale_replica_does_not_win(lossy):
    """Broker 3 has appended in epoch 3, and broker 1 has then committed the records of epoch 2."""
    assert leader_of(SHRUNK, {1: (2, 6), 2: (2, 6), 3: (3, 2, {2: 1})}, lossy=lossy) in (1, 2)
    assert leader_of(SHRUNK, {1: (2, 6), 2: (2, 6), 3: (3, 9, {2: 1})}, lossy=lossy) in (1, 2)
    assert leader_of(SHRUNK, {1: (-1, 0), 2: (2, 6), 3: (3, 9, {2: 1})}, lossy=lossy) == 2


def test_restored_member_with_a_later_epoch_does_not_win():
    assert leader_of(CUT, {1: (3, 9, {2: 1}), 2: (2, 6), 3: (2, 6)}, lossy=[1]) == 2


@pytest.mark.parametrize(
    ("other", "leader"),
    [
        ((2, 9), 2),
        ((3, 9, {2: 6}), 2),
        ((3, 9, {2: 7}), 2),
        ((3, 9, {2: 5}), 1),
        ((3, 9), 1),
        ((-2, 9), 1),
        ((2, 6), 1),
    ],
)
def test_replica_outside_the_isr_leads_only_if_it_continues_the_log(other, leader):
    assert leader_of(WITHOUT_HISTORY, {1: (2, 6), 2: other}) == leader


@pytest.mark.parametrize("stale_end", [10, 500, 600])
def test_stale_replica_brings_no_deleted_records_back(stale_end):
    assert leader_of(SHRUNK, {1: (-1, 500), 2: (-1, 500), 3: (0, stale_end)}) == 1


def test_log_whose_segments_were_removed_loses_at_any_offset():
    assert leader_of(SHRUNK, {1: (-1, 500), 2: (0, 490), 3: (0, 10)}, lossy=[1]) == 2


def test_restored_zookeeper_waits_for_all_and_trusts_no_isr():
    state = restored_state(SHRUNK, now_ms=0)
    assert waits(state, [1, 2], min_isr=0)
    assert leader_of(state, {1: (4, 120), 2: END, 3: (8, 110)}) == 3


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
    elected = elect_longest_unclean(WITHOUT_HISTORY, told, electable={2, 3})
    assert elected is not None
    assert (elected.leader, elected.isr, elected.leader_epoch) == (leader, (leader,), 6)
    assert elected.leader_recovery_state == 1
    assert elect_longest_unclean(WITHOUT_HISTORY, told, electable=set()) is None
