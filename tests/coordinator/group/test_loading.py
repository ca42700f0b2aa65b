"""State of a shard after the replay of its log (load cases of GroupMetadataManagerTest)."""

from struct import pack

import pytest

from kstore.coordinator.group.classic.records import group_record, read_group_value
from kstore.coordinator.group.config import GroupConfig
from kstore.coordinator.group.offsets_core import OffsetAndMetadata, OffsetToCommit
from kstore.coordinator.group.records import group_tombstone, offset_tombstone
from kstore.coordinator.group.rows import FetchedOffset
from kstore.coordinator.group.shard import GroupShard
from kstore.errors import CorruptRecordError, UnstableOffsetCommitError
from tests.fix_coordinator_log import CoordinatorLog
from tests.fix_groups import DELAY_MS, SESSION_MS, START_MS, Coordinator, offset_record, subscription

T0_AT_5 = [OffsetToCommit("t", 0, 5)]


def empty_shard() -> GroupShard:
    return GroupShard(0, GroupConfig())


def fetched(shard: GroupShard, *, require_stable: bool = False) -> FetchedOffset:
    ((_, (offset,)),) = shard.fetch_offsets("g", [("t", [0])], require_stable=require_stable)
    return offset


def test_a_stable_group_is_restored() -> None:
    coordinator = Coordinator()
    members = coordinator.stable_group(2, protocols=[("range", subscription("t")), ("sticky", b"")])
    before = coordinator.shard.describe_group("g")
    coordinator.restart()
    assert coordinator.shard.describe_group("g") == before
    for member in members:
        coordinator.heartbeat(member.member_id, 1)
    coordinator.commit(T0_AT_5, member_id=members[1].member_id, generation_id=1)
    leader = coordinator.join(member_id=members[0].member_id, protocols=[("range", b"")])
    follower = coordinator.join(member_id=members[1].member_id, protocols=[("range", b"")])
    assert coordinator.response(leader).leader == members[0].member_id
    assert coordinator.response(follower).generation_id == 2


def test_static_members_are_restored() -> None:
    coordinator = Coordinator()
    (old,) = coordinator.stable_static_group("i")
    coordinator.restart()
    new = coordinator.response(coordinator.join(group_instance_id="i"))
    assert new.member_id != old.member_id
    assert coordinator.state() == "Stable"


def test_restored_members_without_heartbeats_are_removed_after_their_session_timeout() -> None:
    coordinator = Coordinator()
    coordinator.stable_group()
    coordinator.restart()
    coordinator.advance(SESSION_MS)
    assert coordinator.state() == "Empty"


def test_the_last_record_of_a_key_counts() -> None:
    shard = empty_shard()
    for position, offset in enumerate((5, 7, 6)):
        shard.replay(*offset_record("g", "t", 0, OffsetAndMetadata(offset, -1, "", START_MS)), offset=position)
    shard.finish_loading(START_MS)
    assert fetched(shard).committed_offset == 6


def test_a_tombstone_removes_an_offset() -> None:
    coordinator = Coordinator()
    coordinator.commit(T0_AT_5)
    coordinator.log.append((1, offset_tombstone("g", "t", 0)))
    coordinator.restart()
    assert coordinator.shard.group_count == 0


def test_the_tombstone_of_a_group_keeps_its_offsets() -> None:
    coordinator = Coordinator()
    (member,) = coordinator.stable_group()
    coordinator.commit(T0_AT_5, member_id=member.member_id, generation_id=1)
    coordinator.log.append((coordinator.end_offset, group_tombstone("g")))
    coordinator.restart()
    description = coordinator.shard.describe_group("g")
    assert (description.state, description.protocol_type, description.members) == ("Empty", "", [])
    assert coordinator.committed("t", 0) == 5


def test_tombstones_without_earlier_records_are_ignored() -> None:
    shard = empty_shard()
    shard.replay(*group_tombstone("g"), offset=0)
    shard.replay(*offset_tombstone("g", "t", 0), offset=1)
    assert shard.finish_loading(START_MS) == ((), ())
    assert shard.group_count == 0
    assert shard.next_deadline_ms is None


def test_an_offset_without_a_group_record_makes_a_group_without_members() -> None:
    shard = empty_shard()
    shard.replay(*offset_record("g", "t", 0, OffsetAndMetadata(5, 2, "note", START_MS)), offset=0)
    shard.finish_loading(START_MS)
    assert fetched(shard) == FetchedOffset(0, 5, 2, "note", 0)
    assert shard.describe_group("g").state == "Empty"


def test_keys_of_unknown_versions_are_ignored() -> None:
    shard = empty_shard()
    for version in (24, 32767, -1):
        shard.replay(pack(">h", version) + b"whatever", b"\xff\xff", offset=0)
    shard.finish_loading(START_MS)
    assert shard.group_count == 0


@pytest.mark.parametrize(
    ("key", "value"),
    [
        (b"", None),
        (b"\x00", None),
        (b"\x00\x01\x00", None),
        (offset_tombstone("g", "t", 0)[0], b""),
        (offset_tombstone("g", "t", 0)[0], b"\x00\x05" + bytes(30)),
        (offset_tombstone("g", "t", 0)[0], b"\x00\x03\x00"),
        (group_tombstone("g")[0], b"\x00\x09"),
        (group_tombstone("g")[0], b"\x00\x03\x00\x01"),
    ],
)
def test_a_corrupt_record_raises_and_the_next_ones_are_loaded(key: bytes, value: bytes | None) -> None:
    shard = empty_shard()
    shard.replay(*offset_record("g", "t", 0, OffsetAndMetadata(5, -1, "", START_MS)), offset=0)
    with pytest.raises(CorruptRecordError):
        shard.replay(key, value, offset=1)
    shard.finish_loading(START_MS)
    assert fetched(shard).committed_offset == 5


def test_a_group_record_with_duplicate_ids_is_corrupt() -> None:
    coordinator = Coordinator()
    coordinator.stable_static_group("one", "two")
    _, (_, value) = coordinator.log[-1]
    assert value is not None
    stored = read_group_value(value)
    for member in stored.members:
        member.group_instance_id = "same"
    assignments = {member.member_id: b"" for member in stored.members}
    twice_an_instance = group_record("g", stored, assignments)
    for member in stored.members:
        member.member_id, member.group_instance_id = "same", None
    twice_an_id = group_record("g", stored, {"same": b""})
    shard = empty_shard()
    for record in (twice_an_instance, twice_an_id):
        with pytest.raises(CorruptRecordError):
            shard.replay(*record, offset=0)
    assert shard.group_count == 0


def test_a_stored_leader_that_is_no_member_is_replaced() -> None:
    coordinator = Coordinator()
    first, second = coordinator.stable_group(2)
    _, (_, value) = coordinator.log[-1]
    assert value is not None
    stored = read_group_value(value)._replace(leader="unknown")
    coordinator.log.append((9, group_record("g", stored, {member.member_id: b"" for member in stored.members})))
    coordinator.restart()
    rejoin = [
        coordinator.join(member_id=first.member_id),
        coordinator.join(member_id=second.member_id, protocols=[("range", b"2")]),
    ]
    assert {coordinator.response(ticket).leader for ticket in rejoin} == {first.member_id}


def test_an_empty_group_keeps_its_generation() -> None:
    coordinator = Coordinator()
    (member,) = coordinator.stable_group()
    coordinator.leave(member.member_id)
    coordinator.restart()
    ticket = coordinator.join()
    coordinator.advance(DELAY_MS)
    assert coordinator.response(ticket).generation_id == 3


def test_the_generation_after_the_highest_int32_is_0() -> None:
    coordinator = Coordinator()
    (member,) = coordinator.stable_group()
    _, (_, value) = coordinator.log[-1]
    assert value is not None
    stored = read_group_value(value)._replace(generation_id=0x7FFFFFFF)
    coordinator.log.append((9, group_record("g", stored, {member.member_id: b""})))
    coordinator.restart()
    joined = coordinator.response(coordinator.join(member_id=member.member_id))
    assert joined.generation_id == 0
    coordinator.assign([joined])
    assert coordinator.state() == "Stable"


def test_a_restart_during_a_rebalance_restores_the_last_generation() -> None:
    coordinator = Coordinator()
    leader, follower = coordinator.stable_group(2)
    coordinator.join(member_id=leader.member_id)
    coordinator.restart()
    assert coordinator.state() == "Stable"
    coordinator.heartbeat(follower.member_id, 1)
    tickets = [coordinator.join(member_id=leader.member_id), coordinator.join(member_id=follower.member_id)]
    assert [coordinator.response(ticket).generation_id for ticket in tickets] == [2, 2]


# --- transactions and damage ---


def at(offset: int) -> tuple[bytes, bytes | None]:
    return offset_record("g", "t", 0, OffsetAndMetadata(offset, -1, "", START_MS))


DAMAGED = at(0)[0], b"\x00\x63"


def loaded(log: CoordinatorLog) -> GroupShard:
    shard = log.load_into(empty_shard())
    shard.finish_loading(START_MS)
    return shard


@pytest.fixture
def log() -> CoordinatorLog:
    return CoordinatorLog()


def test_offsets_of_a_committed_transaction_are_returned(log) -> None:
    log.add(at(5))
    log.add(at(6), producer_id=9)
    log.end(9, commit=True)
    assert fetched(loaded(log), require_stable=True).committed_offset == 6


def test_offsets_of_an_aborted_transaction_are_dropped(log) -> None:
    log.add(at(6), producer_id=9)
    log.end(8, commit=True)
    log.end(9, commit=False)
    assert loaded(log).group_count == 0


def test_offsets_of_an_open_transaction_are_not_stable(log) -> None:
    log.add(at(5))
    log.add(at(6), producer_id=9)
    assert fetched(loaded(log)).committed_offset == 5
    assert fetched(loaded(log), require_stable=True).error_code == UnstableOffsetCommitError.code


def test_a_commit_wins_over_an_earlier_record_of_a_transaction_that_ends_later(log) -> None:
    log.add(at(6), producer_id=9)
    log.add(at(7))
    log.end(9, commit=True)
    assert fetched(loaded(log)).committed_offset == 7


def test_a_tombstone_in_a_transaction_removes_only_offsets_of_that_transaction(log) -> None:
    log.add(at(6), producer_id=9)
    log.add(at(8), producer_id=10)
    log.add(offset_tombstone("g", "t", 0), producer_id=9)
    log.end(9, commit=True)
    assert loaded(log).offset_count == 0
    log.end(10, commit=True)
    assert fetched(loaded(log)).committed_offset == 8


def test_a_tombstone_removes_an_offset_whose_key_has_version_0(log) -> None:
    key, value = at(5)
    log.add((b"\0\0" + key[2:], value))
    assert fetched(loaded(log)).committed_offset == 5
    log.add(offset_tombstone("g", "t", 0))
    assert loaded(log).group_count == 0


@pytest.mark.parametrize("sound_producer", [None, 8])
@pytest.mark.parametrize("damaged_producer", [None, 8, 9])
def test_the_record_before_a_damaged_one_counts(log, sound_producer, damaged_producer) -> None:
    for record, producer_id in ((at(4), sound_producer), (at(5), sound_producer), (DAMAGED, damaged_producer)):
        log.add(record, producer_id=producer_id)
    log.end(8, commit=True)
    log.end(9, commit=True)
    assert fetched(loaded(log), require_stable=True) == FetchedOffset(0, 5)
    assert len(log.errors) == 1


def test_transactions_with_damaged_offsets_keep_the_last_sound_one(log) -> None:
    for record in (at(5), DAMAGED, DAMAGED, (DAMAGED[0], at(6)[1] + b"!")):
        log.add(record, producer_id=9)
        log.end(9, commit=True)
    log.add(DAMAGED, producer_id=9)
    assert fetched(loaded(log), require_stable=True) == FetchedOffset(0, 5)
    assert len(log.errors) == 1
