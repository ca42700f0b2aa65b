"""Requests while a shard is loaded and when it is unloaded, and descriptions of groups."""

import pytest

from kstore.coordinator.group.config import GroupConfig
from kstore.coordinator.group.offsets_core import OffsetToCommit
from kstore.coordinator.group.shard import GroupShard, random_id
from kstore.errors import (
    CoordinatorLoadInProgressError,
    InvalidGroupIdError,
    NotCoordinatorError,
    RebalanceInProgressError,
)
from tests.fix_groups import DELAY_MS, SESSION_MS, Coordinator

T0_AT_5 = [OffsetToCommit("t", 0, 5)]


def loading_coordinator() -> Coordinator:
    coordinator = Coordinator()
    coordinator.shard = GroupShard(0, GroupConfig())
    return coordinator


def test_one_member_joins_syncs_heartbeats_commits_fetches_and_leaves() -> None:
    coordinator = Coordinator()
    member_id = coordinator.response(coordinator.join(requires_known_member_id=True)).member_id
    joined = coordinator.join(member_id=member_id, requires_known_member_id=True)
    coordinator.advance(DELAY_MS)
    assert coordinator.response(joined).generation_id == 1
    assert coordinator.response(coordinator.sync(member_id, 1, [(member_id, b"all")])).assignment == b"all"
    coordinator.heartbeat(member_id, 1)
    assert coordinator.response(coordinator.commit(T0_AT_5, member_id=member_id, generation_id=1)) == [0]
    assert coordinator.committed("t", 0) == 5
    assert coordinator.response(coordinator.leave(member_id)).members[0].error_code == 0
    assert coordinator.state() == "Empty"


# --- loading ---


def test_while_loading_heartbeats_succeed_and_other_requests_must_be_retried() -> None:
    coordinator = loading_coordinator()
    coordinator.heartbeat("m", 1)
    assert coordinator.error(coordinator.sync("m", 1)) is RebalanceInProgressError
    for ticket in (
        coordinator.join(),
        coordinator.leave("m"),
        coordinator.commit(T0_AT_5),
        coordinator.delete_offsets(("t", 0)),
    ):
        assert coordinator.error(ticket) is CoordinatorLoadInProgressError
    assert coordinator.response(coordinator.delete_groups("g")) == [CoordinatorLoadInProgressError.code]
    for call in (
        lambda: coordinator.shard.fetch_offsets("g", None),
        lambda: coordinator.shard.describe_group("g"),
        coordinator.shard.list_groups,
    ):
        with pytest.raises(CoordinatorLoadInProgressError):
            call()


def test_an_invalid_group_id_is_refused_while_loading() -> None:
    coordinator = loading_coordinator()
    with pytest.raises(InvalidGroupIdError):
        coordinator.heartbeat("m", 1, group_id="")
    assert coordinator.error(coordinator.sync("m", 1, group_id="")) is InvalidGroupIdError


def test_an_empty_shard_has_no_deadline() -> None:
    coordinator = Coordinator()
    assert coordinator.shard.next_deadline_ms is None


# --- describing and listing ---


def test_an_unknown_group_is_described_as_dead() -> None:
    coordinator = Coordinator()
    description = coordinator.shard.describe_group("g")
    assert (description.state, description.protocol_type, description.protocol) == ("Dead", "", "")
    assert not description.members


def test_a_stable_group_is_described_with_metadata_and_assignments() -> None:
    coordinator = Coordinator()
    (joined,) = coordinator.stable_group()
    description = coordinator.shard.describe_group("g")
    assert (description.state, description.protocol_type, description.protocol) == ("Stable", "consumer", "range")
    (member,) = description.members
    assert member.member_id == joined.member_id
    assert (member.client_id, member.client_host, member.member_metadata) == ("c0", "/127.0.0.1", b"range metadata")
    assert member.member_assignment == joined.member_id.encode()


def test_a_rebalancing_group_is_described_without_protocol_and_metadata() -> None:
    coordinator = Coordinator()
    coordinator.join()
    description = coordinator.shard.describe_group("g")
    assert (description.state, description.protocol_type, description.protocol) == (
        "PreparingRebalance",
        "consumer",
        "",
    )
    assert [(member.member_metadata, member.member_assignment) for member in description.members] == [(b"", b"")]


def test_groups_are_listed_by_state_and_type() -> None:
    coordinator = Coordinator()
    coordinator.stable_group(group_id="stable")
    coordinator.commit(T0_AT_5, group_id="simple")

    def listed(*args: tuple[str, ...]) -> list[tuple[str, ...]]:
        return sorted(tuple(group) for group in coordinator.shard.list_groups(*args))

    both = [("simple", "", "Empty", "classic"), ("stable", "consumer", "Stable", "classic")]
    assert listed() == both
    assert listed(("stable",)) == both[1:]
    assert listed(("stable", "empty"), ("classic",)) == both
    assert listed((), ("consumer",)) == []
    assert listed(("dead", "nonsense")) == []


# --- unloading and restarts ---


def test_waiting_requests_get_not_coordinator_when_the_shard_is_unloaded() -> None:
    coordinator = Coordinator()
    coordinator.commit(T0_AT_5, group_id="to delete")
    tickets = [coordinator.join("syncing"), coordinator.join("syncing")]
    coordinator.advance(2 * DELAY_MS)
    leader, follower = [coordinator.response(ticket).member_id for ticket in tickets]
    coordinator.hold_writes = True
    waiting = [
        coordinator.join("joining"),
        coordinator.sync(follower, 1, group_id="syncing"),
        coordinator.sync(leader, 1, group_id="syncing"),
        coordinator.commit(T0_AT_5, group_id="committing"),
        coordinator.delete_groups("to delete"),
    ]
    assert all(coordinator.waits(ticket) for ticket in waiting)
    held = list(coordinator.held_writes)
    coordinator.apply(coordinator.shard.unload())
    assert {coordinator.error(ticket) for ticket in waiting} == {NotCoordinatorError}
    for write in held:
        assert coordinator.shard.on_committed(write, base_offset=0, monotonic_ms=coordinator.now_ms) == ((), ())
    assert coordinator.shard.next_deadline_ms is None


def test_every_session_restarts_after_loading() -> None:
    coordinator = Coordinator()
    first, second = coordinator.stable_group(2)
    coordinator.advance(SESSION_MS - 1)
    coordinator.restart()
    coordinator.advance(SESSION_MS - 1)
    coordinator.heartbeat(first.member_id, 1)
    coordinator.advance(1)
    assert {member.member_id for member in coordinator.shard.describe_group("g").members} == {first.member_id}
    assert second.member_id != first.member_id


def test_random_ids_are_different_uuids() -> None:
    ids = {random_id() for _ in range(100)}
    assert len(ids) == 100
    assert {(len(text), text[14], text.count("-")) for text in ids} == {(36, "4", 4)}
