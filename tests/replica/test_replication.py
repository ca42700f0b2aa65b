"""A leader and a follower as plain objects: fetches carried by hand, step by step."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from kstore.common.steps import finish
from kstore.errors import NotEnoughReplicasError, NotLeaderOrFollowerError, UnknownLeaderEpochError
from kstore.log.config import LogConfig
from kstore.log.partition.leader_epoch import EpochEndOffset
from kstore.protocol.messages.fetch import FetchResponse
from kstore.protocol.messages.list_offsets import ListOffsetsResponse
from kstore.replica.effects import FollowingBegan, FollowingEnded, IsrProposed, LeadershipEnded
from kstore.replica.leader_core import HighWatermarkAdvanced
from kstore.replica.truncation import truncation_offset
from tests.replica.pair import ID, KEY, LAG, NOW, START, Broker, as_message, as_received, sync_blocked


@pytest.fixture
def one(tmp_path: Path) -> Iterator[Broker]:
    broker = Broker(tmp_path, 1)
    yield broker
    broker.log.close()


@pytest.fixture
def two(tmp_path: Path) -> Iterator[Broker]:
    broker = Broker(tmp_path, 2)
    yield broker
    broker.log.close()


def test_high_watermark_follows_fetch_offset_of_follower(one: Broker, two: Broker) -> None:
    one.lead(0, isr=(1, 2))
    assert two.follow(one, 0) == (FollowingBegan(KEY, 1, 0),)
    one.append(b"a", b"b")
    assert two.fetch(one) == ()
    assert (two.log.log_end_offset, one.log.high_watermark, two.log.high_watermark) == (2, 0, 0)
    assert two.fetch(one) == (HighWatermarkAdvanced(KEY, 2),)
    # The answer held the bound of before.
    assert two.log.high_watermark == 0
    two.fetch(one)
    assert two.log.high_watermark == 2
    assert two.content() == one.content()


def test_follower_with_old_high_watermark_keeps_its_records_as_leader(one: Broker, two: Broker) -> None:
    one.lead(0, isr=(1, 2))
    two.follow(one, 0)
    one.append(b"a")
    one.append(b"b")
    for _ in range(2):
        two.fetch(one)
    assert one.log.high_watermark == 2
    # It restarts before it hears that its second record is committed ...
    two.restart(high_watermark=1)
    two.follow(one, 1)
    # ... and keeps it: nothing is cut but by the leader's word (rule truncate-on-fetch).
    assert two.log.log_end_offset == 2
    # The leader is gone before it can be asked. Nothing is lost.
    two.lead(2, isr=(2,))
    assert (two.log.log_end_offset, two.log.high_watermark) == (2, 2)


def test_records_of_earlier_epoch_are_truncated_to_last_common_offset(one: Broker, two: Broker) -> None:
    one.lead(0, isr=(1, 2))
    two.follow(one, 0)
    one.append(b"a")
    two.fetch(one)
    one.append(b"lost")
    two.lead(1, isr=(2,))
    two.append(b"c")
    assert one.follow(two, 1)[0] == LeadershipEnded(KEY)
    one.fetch(two)
    # Only cut: nothing else in that answer counts.
    assert (one.log.log_end_offset, one.log.latest_epoch) == (1, 0)
    one.fetch(two)
    assert one.content() == two.content()


def test_high_watermark_of_new_leader_waits_for_fetches_in_its_epoch(one: Broker, two: Broker) -> None:
    one.lead(0, isr=(1, 2))
    two.follow(one, 0)
    one.append(b"a")
    two.fetch(one)
    two.lead(1, isr=(1, 2))
    assert two.log.high_watermark == 0
    one.follow(two, 1)
    one.fetch(two)
    assert two.log.high_watermark == 1


def test_reelected_leader_keeps_follower_offsets(one: Broker, two: Broker) -> None:
    one.lead(0, isr=(1, 2))
    two.follow(one, 0)
    one.append(b"a")
    two.fetch(one)
    two.fetch(one)
    leader = one.partition.leader
    assert leader is not None
    one.lead(1, isr=(1, 2))
    assert one.partition.leader is not None
    assert one.partition.leader.followers[2].end_offset == 1


def test_follower_joins_isr_at_high_watermark_and_epoch_start(one: Broker, two: Broker) -> None:
    one.lead(0, isr=(1,))
    one.append(b"a", b"b")
    two.follow(one, 0)
    assert two.fetch(one) == ()
    (proposed,) = two.fetch(one)
    assert proposed == IsrProposed(KEY, ID, 0, 0, ((1, -1), (2, 50)))
    # While it is asked for, the follower counts already (rule maximal-isr), and nothing else is proposed.
    one.append(b"c", acks=-1)
    assert one.log.high_watermark == 2
    two.fetch(one)
    effects = two.fetch(one)
    assert effects == (HighWatermarkAdvanced(KEY, 3),)
    one.partition.on_isr_confirmed(frozenset({1, 2}), leader_epoch=0, partition_epoch=1)
    assert one.partition.leader is not None
    assert (one.partition.leader.isr, one.partition.leader.partition_epoch) == ({1, 2}, 1)


def test_lagging_replica_counts_for_high_watermark_until_isr_shrink_is_confirmed(one: Broker, two: Broker) -> None:
    one.lead(0, isr=(1, 2))
    two.follow(one, 0)
    two.fetch(one)
    one.append(b"a")
    assert one.partition.maybe_shrink_isr(START + LAG) == ()
    (proposed,) = one.partition.maybe_shrink_isr(START + LAG + 1)
    assert proposed.isr == ((1, -1),)
    assert one.partition.maybe_shrink_isr(START + 2 * LAG) == ()
    assert one.log.high_watermark == 0
    assert one.partition.on_isr_confirmed(frozenset({1}), leader_epoch=0, partition_epoch=1) == (
        HighWatermarkAdvanced(KEY, 1),
    )


@pytest.mark.parametrize(
    ("code", "is_pending", "again"), [(107, False, 0), (95, True, 0), (74, True, 0), (-1, True, 1)]
)
def test_isr_proposal_after_each_kind_of_error(
    one: Broker, two: Broker, code: int, is_pending: bool, again: int
) -> None:
    one.lead(0, isr=(1,))
    two.follow(one, 0)
    (proposed,) = two.fetch(one)
    assert len(one.partition.on_isr_refused(code, proposed)) == again
    leader = one.partition.leader
    assert leader is not None
    assert (leader.isr_state.proposed is not None) is is_pending
    assert leader.isr == {1}


@pytest.mark.parametrize("is_alive", [True, False])
def test_high_watermark_stops_waiting_for_a_refused_follower(one: Broker, two: Broker, is_alive: bool) -> None:
    one.lead(0, isr=(1,))
    two.follow(one, 0)
    (proposed,) = two.fetch(one)
    one.append(b"a")
    assert one.log.high_watermark == 0
    if not is_alive:
        one.partition.leader.alive = {1}
    after_refusal = one.partition.on_isr_refused(107, proposed)
    after_lag = one.partition.maybe_shrink_isr(START + 2 * LAG)
    assert (after_lag if is_alive else after_refusal) == (HighWatermarkAdvanced(KEY, 1),)


def test_follower_that_is_always_one_fetch_behind_stays_in_sync(one: Broker, two: Broker) -> None:
    """No fetch asks for the current log end, but each asks for the end at the previous fetch (rule lag-by-time)."""
    one.lead(0, isr=(1, 2))
    two.follow(one, 0)
    fetch_times = range(START, START + 3 * LAG, LAG // 2)
    for monotonic_ms in fetch_times:
        one.append(b"a")
        two.fetch(one, monotonic_ms=monotonic_ms)
        assert one.partition.maybe_shrink_isr(monotonic_ms) == ()
    caught_up_ms = fetch_times[-2]
    assert one.partition.maybe_shrink_isr(caught_up_ms + LAG) == ()
    (proposed,) = one.partition.maybe_shrink_isr(caught_up_ms + LAG + 1)
    assert isinstance(proposed, IsrProposed)


def test_high_watermark_does_not_advance_below_min_insync_replicas(one: Broker, two: Broker) -> None:
    one.log.update_config(LogConfig(min_insync_replicas=2))
    one.lead(0, isr=(1,))
    with pytest.raises(NotEnoughReplicasError):
        one.append(b"a", acks=-1)
    one.append(b"a", acks=1)
    assert one.log.high_watermark == 0


def test_fetch_of_earlier_broker_epoch_or_non_replica_is_refused(one: Broker, two: Broker) -> None:
    one.lead(0, isr=(1,))
    two.follow(one, 0)
    two.fetch(one, broker_epoch=60)
    with pytest.raises(NotLeaderOrFollowerError):
        two.fetch(one, broker_epoch=59)
    leader = one.partition.leader
    assert leader is not None
    with pytest.raises(NotLeaderOrFollowerError):
        leader.check_replica(9, -1)
    # It names our epoch, and may know of an assignment that we do not know yet: it asks again.
    with pytest.raises(UnknownLeaderEpochError):
        leader.check_replica(9, -1, current_leader_epoch=0)


def test_response_of_earlier_leader_epoch_is_ignored(one: Broker, two: Broker) -> None:
    one.lead(0, isr=(1, 2))
    one.append(b"a")
    two.follow(one, 0)
    assert as_message(two.fetcher.fetch_request(broker_epoch=1, monotonic_ms=START)) is not None
    assert two.follow(one, 1)[0] == FollowingEnded(KEY)
    data = FetchResponse.PartitionData(partition_index=0, high_watermark=1, records=one.content())
    two.answer(data)
    assert two.log.log_end_offset == 0


def test_response_is_ignored_if_partition_is_already_in_next_epoch(one: Broker, two: Broker) -> None:
    """A response in flight at an epoch change may hold records that were truncated since (rule no-later-epoch)."""
    one.lead(0, isr=(1, 2))
    one.append(b"a")
    two.follow(one, 0)
    assert as_message(two.fetcher.fetch_request(broker_epoch=1, monotonic_ms=START)) is not None
    two.partition.become_follower(leader_id=3, epoch=1)
    two.answer(FetchResponse.PartitionData(partition_index=0, high_watermark=1, records=one.content()))
    assert two.log.log_end_offset == 0


def test_high_watermark_waits_for_caught_up_follower_about_to_join(one: Broker, two: Broker) -> None:
    """A watermark that ran ahead of it with every append could never be reached (rule maximal-isr)."""
    one.lead(0, isr=(1,))
    two.follow(one, 0)
    one.append(b"a")
    two.fetch(one)
    two.fetch(one)
    leader = one.partition.leader
    assert leader is not None
    leader.isr = frozenset({1})  # the controller has refused it for now
    one.append(b"b")
    assert one.log.high_watermark == 1
    # The high watermark no longer waits for a follower that has lagged for too long.
    one.partition.maybe_shrink_isr(START + LAG + 1)
    one.append(b"c")
    assert one.log.high_watermark == 3


def test_follower_counts_for_high_watermark_while_its_join_is_in_flight(one: Broker, two: Broker) -> None:
    """The controller may accept the proposal at any time, and then elect the follower (rule maximal-isr)."""
    one.lead(0, isr=(1,))
    two.follow(one, 0)
    one.append(b"a")
    two.fetch(one)
    two.fetch(one)  # proposes the ISR (1, 2)
    one.partition.maybe_shrink_isr(START + LAG + 1)  # lagging replicas no longer count as about to join
    one.append(b"b")
    assert one.log.high_watermark == 1


def test_follower_below_epoch_start_does_not_join_isr(one: Broker, two: Broker) -> None:
    """The watermark of a new leader is old: to have reached it says nothing of what was committed (rule
    isr-expansion)."""
    one.lead(0, isr=(1, 2))
    one.append(b"a", b"b")
    # The third replica, in sync too, had acknowledged them; the new leader has yet to hear so.
    one.lead(1, isr=(1, 3), replicas=(1, 2, 3))
    two.follow(one, 1)
    assert one.log.high_watermark == 0
    assert two.fetch(one) == ()
    assert one.partition.leader is not None
    assert one.partition.leader.isr_state.proposed is None
    (proposed,) = two.fetch(one)
    assert [replica for replica, _ in proposed.isr] == [1, 2, 3]


def test_dead_broker_does_not_join_isr(one: Broker, two: Broker) -> None:
    """A fetch of a broker whose registration is gone may still be on its way (rule isr-expansion)."""
    one.lead(0, isr=(1,))
    two.follow(one, 0)
    leader = one.partition.leader
    assert leader is not None
    leader.alive = {1}
    assert two.fetch(one) == ()
    leader.alive = {1, 2}
    assert len(two.fetch(one)) == 1


@pytest.mark.parametrize(("leader_epoch", "partition_epoch"), [(0, 9), (1, 3)], ids=["leader's", "partition's"])
def test_isr_confirmation_of_earlier_epoch_is_ignored(one: Broker, leader_epoch: int, partition_epoch: int) -> None:
    """It may name an ISR that has shrunk since: the watermark would no longer wait for all (rule isr-proposal)."""
    one.lead(0, isr=(1, 2))
    one.append(b"a")
    one.lead(1, isr=(1, 2), partition_epoch=4)
    answer = {"leader_epoch": leader_epoch, "partition_epoch": partition_epoch}
    assert one.partition.on_isr_confirmed(frozenset({1}), **answer) == ()
    assert one.partition.leader is not None
    assert (one.partition.leader.isr, one.log.high_watermark) == ({1, 2}, 0)


def test_fenced_fetcher_stops_and_unknown_epoch_is_retried(one: Broker, two: Broker) -> None:
    two.follow(one, 0)
    as_message(two.fetcher.fetch_request(broker_epoch=1, monotonic_ms=START))
    two.answer(FetchResponse.PartitionData(partition_index=0, error_code=75))
    assert as_message(two.fetcher.fetch_request(broker_epoch=1, monotonic_ms=START)) is None
    assert as_message(two.fetcher.fetch_request(broker_epoch=1, monotonic_ms=START + 1000)) is not None
    two.answer(FetchResponse.PartitionData(partition_index=0, error_code=74))
    assert two.fetcher.fetch_states == {}


@pytest.mark.parametrize(
    ("start", "end", "expected"),
    [(0, 1, (0, 1)), (5, 9, (5, 5)), (1, 9, (0, 2))],
    ids=["the leader ends earlier", "the leader begins later", "it has what comes next"],
)
def test_follower_out_of_range_fits_its_log_to_leader(
    one: Broker, two: Broker, start: int, end: int, expected: tuple[int, int]
) -> None:
    two.lead(0, isr=(2,))
    two.append(b"a")
    two.append(b"b")
    two.follow(one, 1)
    as_message(two.fetcher.fetch_request(broker_epoch=1, monotonic_ms=START))
    two.answer(FetchResponse.PartitionData(partition_index=0, error_code=1))
    assert as_message(two.fetcher.fetch_request(broker_epoch=1, monotonic_ms=START)) is None

    def offsets(offset: int):
        part = ListOffsetsResponse.ListOffsetsPartitionResponse(partition_index=0, offset=offset)
        topic = ListOffsetsResponse.ListOffsetsTopicResponse(name="orders", partitions=[part])
        return ListOffsetsResponse(topics=[topic])

    finish(two.fetcher.on_bounds_in_steps(offsets(start), offsets(end), now_ms=NOW, monotonic_ms=START))
    assert (two.log.log_start_offset, two.log.log_end_offset) == expected
    assert two.fetcher.fetch_states[KEY].offset == expected[1]


def append_as_producer(broker: Broker, count: int) -> None:
    for sequence in range(count):
        broker.append(b"a", producer_id=7, producer_epoch=0, base_sequence=sequence)


@pytest.mark.parametrize("count", [2, 3], ids=["it ends at the start", "it ends later"])
def test_follower_forgets_uncommitted_batches_below_the_leaders_start(one: Broker, two: Broker, count: int) -> None:
    two.lead(0, isr=(1, 2))
    append_as_producer(two, count)
    one.lead(1, isr=(1,))
    for _ in range(4):
        one.append(b"b")
    one.partition.delete_records(2)
    two.follow(one, 1)
    for _ in range(4):
        two.fetch(one)
    assert (two.log.log_start_offset, two.log.high_watermark) == (2, 4)
    two.lead(2, isr=(2,))
    append_as_producer(two, count)
    assert two.log.log_end_offset == 4 + count


def test_follower_keeps_its_log_if_the_leader_continues_its_last_epoch(one: Broker, two: Broker) -> None:
    one.lead(0, isr=(1, 2))
    two.follow(one, 0)
    append_as_producer(one, 2)
    two.fetch(one)
    two.restart(high_watermark=0)
    one.append(b"b")
    one.lead(1, isr=(1,))
    one.partition.delete_records(2)
    two.follow(one, 1)
    two.fetch(one)
    assert (two.log.log_start_offset, two.log.log_end_offset, list(two.log.producer_state.producers)) == (2, 3, [7])


def test_follower_at_the_leaders_start_joins_only_with_that_start(one: Broker) -> None:
    one.lead(1, isr=(1,))
    one.append(b"a", b"b")
    one.partition.delete_records(2)
    for start, should_join in ((0, False), (2, True)):
        effects = one.partition.leader.on_follower_fetch(2, 2, start, 2, 50, START)
        assert (IsrProposed in map(type, effects)) == should_join


@pytest.mark.parametrize("has_election", [False, True])
def test_follower_remembers_committed_batches_below_the_leaders_start(
    one: Broker, two: Broker, has_election: bool
) -> None:
    one.lead(0, isr=(1, 2))
    two.follow(one, 0)
    append_as_producer(one, 2)
    while (two if has_election else one).log.high_watermark < 2:
        two.fetch(one)
    if has_election:
        one.lead(1, isr=(1, 2))
        two.follow(one, 1)
    one.partition.delete_records(2)
    two.fetch(one)
    assert (two.log.log_start_offset, list(two.log.producer_state.producers)) == (2, [7])


@pytest.mark.parametrize(
    ("leader", "own", "expected"),
    [((3, 10), (3, 8), 8), ((3, 5), (3, 8), 5), ((3, 10), (2, 6), 6), ((3, 10), (-1, -1), 9)],
    ids=["own end", "leader's end", "an epoch that is not known here", "no epochs"],
)
def test_truncation_offset(leader: tuple[int, int], own: tuple[int, int], expected: int) -> None:
    assert truncation_offset(EpochEndOffset(*leader), EpochEndOffset(*own), 9) == expected


def test_log_bounds_are_requested_again_after_a_failed_request(tmp_path: Path) -> None:
    """It waited for them, and nothing was fetched any more before the next epoch."""
    leader, follower = Broker(tmp_path, 1), Broker(tmp_path, 2)
    leader.lead(0, isr=(1, 2))
    follower.follow(leader, 0)
    fetcher = follower.fetcher
    assert as_message(fetcher.fetch_request(broker_epoch=1, monotonic_ms=START)) is not None
    part = FetchResponse.PartitionData(partition_index=0, error_code=1, high_watermark=-1, records=b"")
    topic = FetchResponse.FetchableTopicResponse(topic_id=ID, partitions=[part])
    fetcher.on_fetch_response(as_received(FetchResponse(responses=[topic])), now_ms=NOW, monotonic_ms=START)
    assert fetcher.bounds_request(-1) is not None
    assert as_message(fetcher.fetch_request(broker_epoch=1, monotonic_ms=START)) is None
    fetcher.on_request_failed(START)
    assert fetcher.bounds_request(-1) is None
    assert as_message(fetcher.fetch_request(broker_epoch=1, monotonic_ms=START)) is None
    assert as_message(fetcher.fetch_request(broker_epoch=1, monotonic_ms=START + fetcher.limits.backoff_ms)) is not None


def test_partition_with_flush_messages_is_listed_for_flush_before_next_fetch(tmp_path: Path) -> None:
    leader, follower = Broker(tmp_path, 1), Broker(tmp_path, 2)
    leader.lead(0, isr=(1, 2))
    follower.follow(leader, 0)
    follower.log.update_config(LogConfig(flush_messages=2))
    leader.append(b"a")
    follower.fetch(leader)
    assert list(follower.fetcher.take_unflushed()) == []
    leader.append(b"b")
    follower.fetch(leader)
    assert list(follower.fetcher.take_unflushed()) == [follower.partition]
    assert list(follower.fetcher.take_unflushed()) == []


def test_follower_restarts_if_its_records_below_leader_log_start_differ(one: Broker, two: Broker) -> None:
    """Both led, and wrote other batches at the same offsets; what the leader has of them was committed and then deleted
    up to the middle of a batch. The follower cut its log there, and was sent the batch from its beginning on, which it
    could not append: it followed no longer (found by the simulator; Kafka does so too)."""
    one.lead(0, isr=(1, 2))
    two.follow(one, 0)
    one.append(b"a")
    two.fetch(one)
    for value in (b"x", b"y", b"z", b"w"):
        one.append(value)
    two.lead(1, isr=(2,))
    two.append(b"b", b"c", b"d")
    two.log.maybe_increment_log_start_offset(3)
    one.follow(two, 1)
    for _ in range(4):
        one.fetch(two)
    assert (one.log.log_start_offset, one.log.log_end_offset) == (3, two.log.log_end_offset) == (3, 4)
    assert one.log.latest_epoch == 1


def test_follower_fetches_records_again_that_recovery_truncated(one: Broker, two: Broker) -> None:
    one.lead(0, isr=(1, 2))
    two.follow(one, 0)
    for value in (b"first", b"second", b"third"):
        one.append(value)
        two.fetch(one)
    two.log.close()
    (file,) = two.directory.glob("*.log")
    data = bytearray(file.read_bytes())
    data[data.index(b"second")] ^= 1
    file.write_bytes(data)
    two.open(clean_shutdown=False)
    assert two.log.log_end_offset == 1
    two.follow(one, 1)
    one.lead(1, isr=(1, 2))
    for _ in range(2):
        two.fetch(one)
    assert two.content() == one.content()
    assert two.log.log_end_offset == 3


def test_damaged_records_from_leader_are_not_appended(one: Broker, two: Broker) -> None:
    one.lead(0, isr=(1,))
    two.follow(one, 0)
    one.append(b"whole")
    two.fetch(one)
    one.append(b"damaged")
    (file,) = one.directory.glob("*.log")
    data = bytearray(file.read_bytes())
    data[data.index(b"damaged")] ^= 1
    file.write_bytes(data)
    two.fetch(one)
    assert two.log.log_end_offset == 1
    # It is asked for again, in case that it was damaged on its way.
    assert as_message(two.fetcher.fetch_request(broker_epoch=50, monotonic_ms=START)) is None
    two.fetch(one, monotonic_ms=START + two.fetcher.limits.backoff_ms)
    assert two.log.log_end_offset == 1


def test_full_follower_stops_fetching_when_it_has_reported_its_log_start(one: Broker, two: Broker) -> None:
    one.lead(0, isr=(1,))
    two.follow(one, 0)
    two.log.log_dir.space.is_full = True
    two.fetcher.fetch_states[KEY].reports_start = True
    assert as_message(two.fetcher.fetch_request(broker_epoch=1, monotonic_ms=START)) is not None
    two.fetcher.on_fetch_response(as_received(FetchResponse(session_id=7)), now_ms=NOW, monotonic_ms=START)
    assert as_message(two.fetcher.fetch_request(broker_epoch=1, monotonic_ms=START)) is None


def test_records_are_flushed_before_a_new_leader_hears_of_them(one: Broker, two: Broker) -> None:
    two.log.update_config(LogConfig(flush_messages=1))
    one.lead(0, isr=(1, 2))
    two.follow(one, 0)
    one.append(b"a")
    two.fetch(one)
    two.fetcher.remove(KEY)
    two.follow(one, 1)
    assert as_message(two.fetcher.fetch_request(broker_epoch=1, monotonic_ms=START)) is None
    assert list(two.fetcher.take_unflushed()) == [two.partition]


def test_follower_that_the_controller_removes_does_not_hold_the_high_watermark(one: Broker, two: Broker) -> None:
    one.lead(0, isr=(1, 2))
    two.follow(one, 0)
    two.fetch(one)
    one.append(b"a")
    leader = one.partition.leader
    assert leader.on_metadata((1, 2), frozenset({1}), leader.partition_epoch + 1) == (HighWatermarkAdvanced(KEY, 1),)


@pytest.mark.parametrize("is_response_first", [True, False])
def test_response_and_metadata_record_settle_a_proposal_in_any_order(
    one: Broker, two: Broker, is_response_first: bool
) -> None:
    one.lead(0, isr=(1,))
    two.follow(one, 0)
    (proposal,) = two.fetch(one)
    leader, isr, epoch = one.partition.leader, frozenset({1, 2}), proposal.partition_epoch + 1
    steps = [
        lambda: leader.on_isr_confirmed(isr, leader_epoch=0, partition_epoch=epoch),
        lambda: leader.on_metadata((1, 2), isr, epoch),
    ]
    for step in steps if is_response_first else reversed(steps):
        step()
        leader.on_metadata((1, 2), frozenset({1}), epoch - 1)
        assert (leader.isr, leader.partition_epoch, leader.isr_state.proposed) == (isr, epoch, None)


def test_partition_that_is_removed_between_the_steps_keeps_its_log(one: Broker, two: Broker) -> None:
    two.follow(one, 1)
    two.fetcher.fetch_request(broker_epoch=1, monotonic_ms=START)
    two.answer(FetchResponse.PartitionData(partition_index=0, error_code=1))
    part = ListOffsetsResponse.ListOffsetsPartitionResponse(partition_index=0, offset=7)
    topic = ListOffsetsResponse.ListOffsetsTopicResponse(name="orders", partitions=[part])
    bounds = ListOffsetsResponse(topics=[topic])
    steps = two.fetcher.on_bounds_in_steps(bounds, bounds, now_ms=NOW, monotonic_ms=START)
    next(steps)
    two.fetcher.remove(KEY)
    list(steps)
    assert two.log.log_end_offset == 0


def test_partition_that_a_faulty_leader_names_twice_is_appended_once(one: Broker, two: Broker) -> None:
    one.lead(0, isr=(1, 2))
    two.follow(one, 0)
    one.append(b"a")
    assert two.fetcher.fetch_request(broker_epoch=50, monotonic_ms=START) is not None
    data = FetchResponse.PartitionData(partition_index=0, high_watermark=0, log_start_offset=0, records=one.content())
    topic = FetchResponse.FetchableTopicResponse(topic_id=ID, partitions=[data, data])
    two.fetcher.on_fetch_response(as_received(FetchResponse(responses=[topic])), now_ms=NOW, monotonic_ms=START)
    sync_blocked(two.fetcher)
    assert two.content() == one.content()
