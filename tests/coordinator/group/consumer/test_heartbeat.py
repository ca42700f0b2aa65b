"""Members of the consumer protocol join, move partitions, and leave."""

import pytest

from kstore.coordinator.group.config import GroupConfig, Timing
from kstore.errors import (
    FencedInstanceIdError,
    FencedMemberEpochError,
    GroupIdNotFoundError,
    GroupMaxSizeReachedError,
    InvalidRegularExpressionError,
    InvalidRequestError,
    UnknownMemberIdError,
    UnreleasedInstanceIdError,
    UnsupportedAssignorError,
)
from tests.coordinator.group.consumer.shard_members import JOIN, Member, partitions, settle, with_topics
from tests.fix_groups import REBALANCE_MS

SESSION_MS = Timing().session_timeout_ms
ALL = partitions(0, 1, 2, 3)


def member_ids(coordinator):
    return [member.member_id for member in coordinator.shard.describe_group("g").members]


def test_join_and_leave_write_one_batch_each_in_kafkas_order():
    coordinator = with_topics()
    member = Member(coordinator, "a")
    assert (member.epoch, member.owned) == (2, ALL)
    assert member.beat().assignment is None
    member.beat(-1)
    assert coordinator.batches() == ["5 3 7 6 8", "8x 7x 5x 3 6"]
    assert coordinator.state() == "Empty"


def test_partition_moves_only_after_its_owner_has_confirmed():
    coordinator = with_topics()
    first, second = Member(coordinator, "a"), Member(coordinator, "b")
    first.beat()
    assert (first.epoch, len(first.owned), coordinator.state()) == (2, 2, "Reconciling")
    for unconfirmed in (None, ALL):
        first.beat(owned=unconfirmed)
        second.beat()
        assert (first.epoch, second.epoch, second.owned) == (2, 3, frozenset())
    first.beat()
    second.beat()
    assert (first.epoch, second.owned, coordinator.state()) == (3, ALL - first.owned, "Stable")


def test_member_that_keeps_revoked_partitions_is_removed_after_its_rebalance_timeout():
    coordinator = with_topics()
    first, second = Member(coordinator, "a"), Member(coordinator, "b")
    for _ in range(2):
        first.beat(owned=ALL)
        second.beat()
        coordinator.advance(REBALANCE_MS // 2)
    second.beat()
    assert (member_ids(coordinator), second.owned) == (["b"], ALL)


@pytest.mark.parametrize("restarts", [False, True])
def test_silent_member_is_removed_after_the_session_timeout(restarts):
    coordinator = with_topics()
    member = Member(coordinator, "a")
    if restarts:
        coordinator.advance(1000)
        coordinator.restart()
    coordinator.advance(SESSION_MS - 1)
    assert member_ids(coordinator) == ["a"]
    coordinator.advance(1)
    assert coordinator.error(member.send()) is UnknownMemberIdError


def test_previous_epoch_is_accepted_only_with_assigned_partitions():
    coordinator = with_topics()
    first, second = Member(coordinator, "a"), Member(coordinator, "b")
    settle(first, second)
    assert first.beat(2).member_epoch == 3
    for epoch, owned in [(2, ALL), (2, None), (1, first.owned), (4, first.owned)]:
        assert coordinator.error(first.send(epoch, owned=owned)) is FencedMemberEpochError


def test_joins_within_the_assignment_interval_share_one_target_assignment():
    coordinator = with_topics()
    coordinator.metadata.times = Timing(assignment_interval_ms=1000)
    members = [Member(coordinator, name) for name in "abcd"]
    assert coordinator.state() == "Assigning"
    coordinator.advance(1000)
    settle(*members)
    assert " ".join(coordinator.batches()).split().count("6") == 2
    assert [len(member.owned) for member in members] == [1, 1, 1, 1]


def test_assignment_follows_new_partitions_and_deleted_topics():
    coordinator = with_topics(t=1, u=1)
    member = Member(coordinator, "a", topics=["t", "u"])
    coordinator.metadata.set_topics(t=2, other=5)
    settle(member)
    assert member.owned == partitions(0, 1)
    epoch = member.epoch
    coordinator.metadata.set_topics(t=2)
    assert member.beat().member_epoch == epoch


def test_most_members_choose_the_assignor():
    coordinator = with_topics()
    members = [Member(coordinator, name, assignor=assignor) for name, assignor in [("b", "range"), ("a", None)]]
    settle(*members)
    assert [member.owned for member in members] == [partitions(2, 3), partitions(0, 1)]


# --- patterns ---


def test_pattern_matches_whole_names_of_present_and_future_topics():
    coordinator = with_topics(t1=1, xt2=1)
    member = Member(coordinator, "a", topics=None, pattern="t[0-9]")
    assert member.owned == partitions(0, topic="t1")
    coordinator.metadata.set_topics(t3=1, xt2=1)
    settle(member)
    assert member.owned == partitions(0, topic="t3")
    member.beat(-1)
    assert coordinator.batches()[-1] == "8x 7x 5x 16x 3 6"


def test_pattern_follows_the_rights_of_its_member_after_the_refresh_interval():
    coordinator = with_topics(GroupConfig(pattern_refresh_interval_ms=10_000), t1=1, t2=1)
    member = Member(coordinator, "a", topics=None, pattern="t.", may_describe="t1".__eq__)
    member.beat(may_describe="t2".__eq__)
    assert member.owned == partitions(0, topic="t1")
    coordinator.advance(10_000)
    for _ in range(2):
        member.beat(may_describe="t2".__eq__)
    assert member.owned == partitions(0, topic="t2")


def test_slow_pattern_is_matched_over_several_heartbeats(monkeypatch):
    monkeypatch.setattr("kstore.coordinator.patterns.LONGEST_TURN_S", 0)
    coordinator = with_topics(t1=1, t2=1, t3=1)
    member = Member(coordinator, "a", topics=None, pattern="t.")
    for count in (1, 2, 3, 3):
        assert len(member.owned) == count
        member.beat()


# --- static members ---


def test_successor_of_a_static_member_gets_its_partitions_without_a_new_epoch():
    coordinator = with_topics()
    static, other = Member(coordinator, "a", instance_id="i"), Member(coordinator, "b")
    settle(static, other)
    assert (
        coordinator.error(coordinator.consumer_heartbeat("c", 0, instance_id="i", **JOIN)) is UnreleasedInstanceIdError
    )
    static.beat(-2)
    assert other.beat().assignment is None
    successor = Member(coordinator, "c", instance_id="i")
    assert (successor.epoch, successor.owned) == (other.epoch, static.owned)
    assert coordinator.error(static.send(other.epoch)) is FencedInstanceIdError


# --- refusals ---


@pytest.mark.parametrize(
    ("member_id", "epoch", "fields", "error"),
    [
        (" ", 0, {}, InvalidRequestError),
        ("b", 0, {"group_id": ""}, InvalidRequestError),
        ("b", 0, {"instance_id": ""}, InvalidRequestError),
        ("b", 0, {"rack_id": ""}, InvalidRequestError),
        ("b", 0, {"rebalance_timeout_ms": -1}, InvalidRequestError),
        ("b", 0, {"owned": None}, InvalidRequestError),
        ("b", 0, {"owned": ALL}, InvalidRequestError),
        ("b", 0, {"topics": None}, InvalidRequestError),
        ("b", 0, {"topics": ["t" * 40_000]}, InvalidRequestError),
        ("a", -2, {}, InvalidRequestError),
        ("a", -3, {}, InvalidRequestError),
        ("b", 0, {"assignor": "sticky"}, UnsupportedAssignorError),
        ("a", 2, {"pattern": "t(?=x)"}, InvalidRegularExpressionError),
        ("b", 0, {"group_id": "new", "pattern": "["}, InvalidRegularExpressionError),
        ("b", 0, {}, GroupMaxSizeReachedError),
        ("b", -1, {}, UnknownMemberIdError),
        ("a", 2, {"group_id": "other"}, GroupIdNotFoundError),
    ],
)
def test_refused_heartbeat_changes_nothing(member_id, epoch, fields, error):
    coordinator = with_topics(GroupConfig(consumer_max_size=1))
    Member(coordinator, "a")
    before = coordinator.shard.describe_consumer_group("g"), coordinator.batches(), 1
    assert coordinator.error(coordinator.consumer_heartbeat(member_id, epoch, **JOIN | fields)) is error
    shard = coordinator.shard
    assert (shard.describe_consumer_group("g"), coordinator.batches(), shard.group_count) == before


def test_coordinator_makes_the_member_id_in_version_0():
    coordinator = with_topics()
    result = coordinator.response(coordinator.consumer_heartbeat("", 0, requires_member_id=False, **JOIN))
    assert member_ids(coordinator) == [result.member_id] == ["id1"]


def test_static_member_that_missed_the_response_joins_again():
    coordinator = with_topics()
    first = Member(coordinator, "a", instance_id="i")
    again = Member(coordinator, "a", instance_id="i")
    assert (again.epoch, again.owned, member_ids(coordinator)) == (first.epoch, ALL, ["a"])


def test_successor_of_a_static_member_has_its_place_in_a_full_group():
    coordinator = with_topics(GroupConfig(consumer_max_size=1))
    Member(coordinator, "a", instance_id="i").beat(-2)
    assert Member(coordinator, "b", instance_id="i").owned == ALL
    with pytest.raises(GroupMaxSizeReachedError):
        Member(coordinator, "c", instance_id="other")


@pytest.mark.parametrize(
    ("before", "after"), [({"topics": None, "pattern": "t"}, {"topics": ["u"]}), ({}, {"topics": None, "pattern": "u"})]
)
def test_successor_of_a_static_member_inherits_no_subscription(before, after):
    coordinator = with_topics(t=4, u=1)
    static, other = Member(coordinator, "a", instance_id="i", **before), Member(coordinator, "b", **before)
    settle(static, other)
    static.beat(-2)
    successor = Member(coordinator, "c", instance_id="i", **after)
    settle(successor, other)
    assert (successor.owned, other.owned) == (partitions(0, topic="u"), ALL)
