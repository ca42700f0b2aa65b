"""A group changes its protocol in both directions, with members and offsets."""

import pytest

from kstore.coordinator.group.config import GroupConfig
from kstore.coordinator.group.offsets_core import OffsetToCommit
from kstore.errors import (
    GroupIdNotFoundError,
    InconsistentGroupProtocolError,
    InvalidRequestError,
    NotEnoughReplicasError,
    RebalanceInProgressError,
    UnknownMemberIdError,
)
from tests.coordinator.group.consumer.shard_members import (
    JOIN,
    Member,
    classic_assignment,
    classic_protocols,
    partitions,
    read_assignment,
    with_topics,
)
from tests.fix_groups import DELAY_MS, SESSION_MS

ALL = partitions(0, 1, 2, 3)


def classic_group(config=None, assignment=None, **options):
    coordinator = with_topics(config)
    ticket = coordinator.join(protocols=classic_protocols(), **options)
    coordinator.advance(DELAY_MS)
    member_id = coordinator.response(ticket).member_id
    coordinator.sync(member_id, 1, [(member_id, assignment or classic_assignment(ALL))], protocol_type=None)
    coordinator.commit([OffsetToCommit("t", 0, 7)], member_id=member_id, generation_id=1)
    return coordinator, member_id


def join_again(coordinator, member_id, owned=()):
    """The generation and the partitions of a classic member after JoinGroup and SyncGroup."""
    joined = coordinator.response(coordinator.join(member_id=member_id, protocols=classic_protocols(owned=owned)))
    synced = coordinator.response(coordinator.sync(member_id, joined.generation_id))
    return joined.generation_id, read_assignment(synced.assignment)


def group_type(coordinator):
    return coordinator.shard.describe_group("g").type


def test_cooperative_member_keeps_its_share_through_upgrade_and_downgrade():
    coordinator, classic_id = classic_group()
    new = Member(coordinator, "new")
    assert coordinator.batches()[-1] == "2x 5 3 7 6 8 5 3 7 7 6 8"
    assert (group_type(coordinator), new.epoch, new.owned) == ("consumer", 2, frozenset())
    with pytest.raises(RebalanceInProgressError):
        coordinator.heartbeat(classic_id, 1)
    generation_id, kept = join_again(coordinator, classic_id, ALL)
    assert (generation_id, len(kept), new.beat().assignment) == (1, 2, None)
    assert join_again(coordinator, classic_id, kept) == (2, kept)
    coordinator.restart()
    coordinator.heartbeat(classic_id, 2)
    assert frozenset(new.beat().assignment) == ALL - kept

    new.beat(-1)
    assert coordinator.batches()[-1] == "8x 8x 7x 7x 6x 5x 5x 4x 3x 2"
    assert (group_type(coordinator), coordinator.state()) == ("classic", "PreparingRebalance")
    assert coordinator.committed("t", 0) == 7


def test_group_rebalances_if_the_coordinator_moves_right_after_the_downgrade():
    coordinator, classic_id = classic_group()
    new = Member(coordinator, "new")
    generation_id, _ = join_again(coordinator, classic_id)
    new.beat(-1)
    coordinator.restart()
    coordinator.advance(SESSION_MS - 1)
    coordinator.heartbeat(classic_id, generation_id)
    coordinator.advance(1)
    assert coordinator.state() == "PreparingRebalance"


@pytest.mark.parametrize(
    "options",
    [
        {"config": GroupConfig(may_upgrade=False)},
        {"protocol_type": "connect"},
        {"assignment": classic_assignment(ALL, user_data=b"own")},
        {"assignment": b"no assignment"},
    ],
)
def test_group_that_cannot_be_converted_stays_as_it_is(options):
    coordinator, classic_id = classic_group(**options)
    assert coordinator.error(coordinator.consumer_heartbeat("new", 0, **JOIN)) is GroupIdNotFoundError
    coordinator.heartbeat(classic_id, 1)
    assert coordinator.batches() == ["2", "1"]


def test_refused_upgrade_brings_the_classic_group_back():
    coordinator, classic_id = classic_group()
    coordinator.hold_writes = True
    coordinator.consumer_heartbeat("new", 0, **JOIN)
    coordinator.fail_next_write(NotEnoughReplicasError("too few"))
    coordinator.heartbeat(classic_id, 1)
    assert (group_type(coordinator), coordinator.committed("t", 0)) == ("classic", 7)


def test_empty_group_changes_its_protocol_whatever_the_policy():
    coordinator, classic_id = classic_group(GroupConfig(may_upgrade=False, may_downgrade=False))
    coordinator.leave(classic_id)
    Member(coordinator, "new").beat(-1)
    coordinator.stable_group()
    assert coordinator.batches()[3:] == ["2x 5 3 7 6 8", "8x 7x 5x 3 6", "6x 4x 3x", "2"]
    assert coordinator.committed("t", 0) == 7


def test_static_member_that_returns_with_the_classic_protocol_downgrades_without_a_rebalance():
    coordinator = with_topics()
    Member(coordinator, "new", instance_id="i").beat(-2)
    joined = coordinator.response(coordinator.join(group_instance_id="i", protocols=classic_protocols()))
    synced = coordinator.response(coordinator.sync(joined.member_id, joined.generation_id, group_instance_id="i"))
    assert (group_type(coordinator), coordinator.state(), read_assignment(synced.assignment)) == (
        "classic",
        "Stable",
        ALL,
    )


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ({"protocols": classic_protocols(name="other")}, InconsistentGroupProtocolError),
        ({"protocols": classic_protocols(), "protocol_type": "connect"}, InconsistentGroupProtocolError),
        ({"protocols": [("range", b"?")]}, InvalidRequestError),
    ],
)
def test_classic_member_that_does_not_fit_is_refused(options, error):
    coordinator, _ = classic_group()
    Member(coordinator, "new")
    assert coordinator.error(coordinator.join(**options)) is error


def test_cooperative_member_keeps_its_partitions_in_an_upgrade_during_an_interrupted_rebalance():
    coordinator, classic_id = classic_group()
    coordinator.join(protocols=classic_protocols())
    coordinator.join(member_id=classic_id, protocols=classic_protocols(owned=ALL))
    coordinator.join(protocols=classic_protocols())
    assert Member(coordinator, "new").owned == frozenset()


def test_join_with_a_stale_member_id_leaves_an_empty_consumer_group_alone():
    coordinator = with_topics()
    Member(coordinator, "new").beat(-1)
    assert coordinator.error(coordinator.join(member_id="stale")) is UnknownMemberIdError
    assert group_type(coordinator) == "consumer"


def test_static_member_that_downgrades_becomes_the_leader_so_that_it_watches_the_topics():
    coordinator = with_topics()
    Member(coordinator, "new", instance_id="i").beat(-2)
    joined = coordinator.response(coordinator.join(group_instance_id="i", protocols=classic_protocols()))
    assert (joined.leader, joined.skip_assignment, len(joined.members)) == (joined.member_id, True, 1)
    coordinator.restart()
    again = coordinator.join(member_id=joined.member_id, group_instance_id="i", protocols=classic_protocols())
    assert coordinator.response(again).generation_id == joined.generation_id + 1


def test_downgrade_rebalances_if_the_static_member_cannot_lead_without_assigning():
    coordinator = with_topics()
    Member(coordinator, "new", instance_id="i").beat(-2)
    coordinator.join(group_instance_id="i", protocols=classic_protocols(), supports_skip_assignment=False)
    assert (group_type(coordinator), coordinator.state()) == ("classic", "PreparingRebalance")


@pytest.mark.parametrize("name", ["sticky", "cooperative-sticky"])
def test_user_data_of_a_sticky_assignor_does_not_prevent_the_upgrade(name):
    coordinator = with_topics()
    ticket = coordinator.join(protocols=classic_protocols(name=name))
    coordinator.advance(DELAY_MS)
    member_id = coordinator.response(ticket).member_id
    coordinator.sync(member_id, 1, [(member_id, classic_assignment(ALL, user_data=b"earlier"))], protocol_name=name)
    assert Member(coordinator, "new").owned == frozenset()
    assert group_type(coordinator) == "consumer"
