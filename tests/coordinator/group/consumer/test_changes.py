"""No response shows a state that is not committed, and memory equals the log after any failed write."""

from kstore.coordinator.group.offsets_core import OffsetToCommit
from kstore.errors import (
    CoordinatorNotAvailableError,
    MessageTooLargeError,
    NotCoordinatorError,
    NotEnoughReplicasError,
    UnknownServerError,
)
from tests.coordinator.group.consumer.shard_members import JOIN, Member, with_topics


def with_held_writes():
    coordinator = with_topics()
    member = Member(coordinator, "a")
    coordinator.hold_writes = True
    return coordinator, member


def test_heartbeat_without_changes_waits_only_while_earlier_changes_are_in_flight():
    coordinator, member = with_held_writes()
    assert not coordinator.waits(member.send())
    tickets = [member.send(rack_id="r"), member.send()]
    assert all(map(coordinator.waits, tickets))
    coordinator.commit_held_writes()
    assert not any(map(coordinator.waits, [*tickets, member.send()]))
    assert coordinator.batches()[1:] == ["5"]


def test_first_heartbeat_after_a_load_waits_until_the_log_is_committed():
    coordinator, member = with_held_writes()
    coordinator.restart()
    assert coordinator.waits(ticket := member.send())
    coordinator.commit_held_writes()
    assert coordinator.response(ticket).member_epoch == member.epoch
    assert len(coordinator.batches()) == 1


def test_refused_write_is_undone_with_the_later_ones():
    coordinator, member = with_held_writes()
    before = coordinator.shard.describe_consumer_group("g")
    join = coordinator.consumer_heartbeat("b", 0, **JOIN)
    later = member.send()
    commit = coordinator.commit([OffsetToCommit("t", 0, 7)], member_id="b", generation_id=3)
    coordinator.fail_next_write(MessageTooLargeError("too large"))
    coordinator.commit_held_writes()
    assert (coordinator.error(join), coordinator.error(later)) == (UnknownServerError, CoordinatorNotAvailableError)
    assert coordinator.response(commit) == [CoordinatorNotAvailableError.code]
    assert coordinator.shard.describe_consumer_group("g") == before
    assert len(coordinator.batches()) == 1


def test_refused_first_join_leaves_no_group_and_no_timer():
    coordinator = with_topics()
    coordinator.hold_writes = True
    coordinator.consumer_heartbeat("a", 0, **JOIN)
    coordinator.fail_next_write(NotEnoughReplicasError("too few"))
    coordinator.advance(coordinator.config.offsets_retention_check_interval_ms)
    assert (coordinator.shard.group_count, coordinator.shard.next_deadline_ms) == (0, None)


def test_write_that_timed_out_stays_and_is_shown_only_after_a_commit():
    coordinator, member = with_held_writes()
    join = coordinator.consumer_heartbeat("b", 0, **JOIN)
    coordinator.time_out_next_write()
    assert coordinator.error(join) is CoordinatorNotAvailableError
    assert coordinator.waits(again := coordinator.consumer_heartbeat("b", 0, **JOIN))
    coordinator.commit_held_writes()
    assert coordinator.response(again).member_epoch == member.epoch + 1


def test_waiting_heartbeat_gets_not_coordinator_when_the_shard_is_unloaded():
    coordinator, member = with_held_writes()
    ticket = member.send(-1)
    coordinator.restart()
    assert coordinator.error(ticket) is NotCoordinatorError
