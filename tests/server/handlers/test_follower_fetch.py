"""Fetches of followers: which partitions the leader reads, and how changes of idle partitions reach a follower."""

import asyncio
import socket
import sys
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from kstore._native.codec.produce_fetch import FINAL_EPOCH, NO_SESSION
from kstore._native.log.recent_records import RecentRecords
from kstore.clock import ManualClock
from kstore.cluster.image import BrokerEndpoint, BrokerImage, ClusterImage
from kstore.errors import TopicAuthorizationError
from kstore.log.config import LogConfig
from kstore.log.partition.partition_log import PartitionLog
from kstore.model import TopicPartition
from kstore.protocol.headers import encode_request_header
from kstore.protocol.messages.fetch import FetchRequest, FetchResponse
from kstore.replica.manager import ReplicaManager
from kstore.replica.partition import Partition
from kstore.replica.read_replica import RACK_AWARE_SELECTOR
from kstore.server.access.authorizer import Authorizer
from kstore.server.backends.in_cluster import ClusterBackend
from kstore.server.connections.connection import PENDING, Connection, Request
from kstore.server.connections.memory_budget import MemoryBudget
from kstore.server.connections.turn_scheduler import TurnScheduler
from kstore.server.handlers import fetch
from kstore.server.quotas.client_quotas import ClientQuotas
from kstore.server.topic_stats import Traffic
from kstore.server.waiting.effects import Effects
from kstore.server.waiting.fetch_session import EVICTION_MS, FetchSessionCache
from kstore.server.waiting.fetch_session_core import FULL_CHECK_MS, NOT_COMPARED
from kstore.server.waiting.purgatory import DeletePurgatory, ProducePurgatory
from kstore.server.waiting.purgatory_core import FetchPurgatory
from tests.fix_broker import batch

VERSION = 17
# Length, correlation id, no tagged fields.
HEADERS = 4 + 4 + 1
ID = bytes(15) + b"\x07"
EPOCH = 4
OFFSET_OUT_OF_RANGE, NOT_LEADER_OR_FOLLOWER, FENCED_LEADER_EPOCH = 1, 6, 74
MANY = 12
# After this time without a fetch a leader doubts its role, if replica.fetch.wait.max.ms is 500.
NOT_FOLLOWED_MS = 3_000
LAG_MS = 30_000


class Timers:
    def __init__(self) -> None:
        self.callbacks: list[Any] = []

    def start(self, _delay_ms: int, on_timeout: Any, argument: Any) -> Any:
        def callback() -> None:
            on_timeout(argument)

        def cancel() -> None:
            if callback in self.callbacks:  # a timer that is firing has been removed already
                self.callbacks.remove(callback)

        self.callbacks.append(callback)

        return SimpleNamespace(cancel=cancel)


class Leader:
    """Broker 1, which leads all partitions of `orders`; 2 and 3 follow, and are in sync."""

    def __init__(self, directory: Path) -> None:
        self.clock = ManualClock()
        self.timers = Timers()
        logs: Any = SimpleNamespace()
        self.replicas = ReplicaManager(logs, broker_id=1)
        self.partitions = self.replicas.partitions
        for number in range(MANY):
            self.replicas.add(self._open(directory, place(number)))
        self.sessions = FetchSessionCache(10)
        self.fetches = FetchPurgatory(self.timers)
        deletes = DeletePurgatory(self.timers, lambda key: self.partitions[key].low_watermark)
        self.effects = Effects(ProducePurgatory(self.timers), self.fetches, deletes, {})
        self.context: Any = SimpleNamespace(
            clock=self.clock,
            backend=SimpleNamespace(has_other_brokers=True),
            config=SimpleNamespace(
                fetch_max_bytes=1 << 20,
                inter_broker_listener="BROKERS",
                control_plane_listener="BROKERS",
                leader_replication_throttled_rate=0,
                replica_fetch_wait_max_ms=500,
                replica_selector_class=None,
            ),
            effects=self.effects,
            authorizer=Authorizer(),
            fetch_sessions=self.sessions,
            recent_records=RecentRecords(),
            node_id=1,
            quotas=ClientQuotas(self.clock, windows=11, window_ms=1000),
            replicas=self.replicas,
            tiering=None,
            traffic=Traffic(),
            topics=SimpleNamespace(name_of={ID: "orders"}.get, image=ClusterImage()),
        )
        self.handler = fetch.create_handler(self.context)
        self.request = received_request()
        for number in range(MANY):
            self.lead(number, EPOCH)

    def _open(self, directory: Path, key: TopicPartition) -> Partition:
        path = directory / f"orders-{key.partition}"
        path.mkdir()
        log = PartitionLog.open(str(path), key, LogConfig(), now_ms=self.clock.now_ms(), topic_id=ID)
        return Partition(log)

    def close(self) -> None:
        for partition in self.partitions.values():
            partition.log.close()

    def lead(self, number: int, epoch: int) -> None:
        effects = self.partitions[place(number)].become_leader(
            broker_id=1,
            epoch=epoch,
            replicas=(1, 2, 3),
            isr=frozenset({1, 2, 3}),
            alive={1, 2, 3},
            lag_time_max_ms=LAG_MS,
            monotonic_ms=self.clock.monotonic_ms(),
        )
        self.effects.deliver(effects)
        self.effects.end_turn()

    def lagging(self) -> set[int]:
        """Runs the ISR check, and returns the replicas that it proposes to remove from any ISR."""
        backend: Any = SimpleNamespace(_context=self.context, _fetchers=SimpleNamespace(match_config=lambda: None))
        backend._last_turn_s = float("inf")  # the loop has not stood still
        asyncio.run(ClusterBackend.shrink_isrs(backend))
        states = [partition.leader.isr_state for partition in self.replicas if partition.leader is not None]
        return {replica for each in states if each.proposed is not None for replica in each.isr - each.proposed}

    def append(self, number: int, value: bytes = b"new") -> None:
        data = bytearray(batch(value))
        partition = self.partitions[place(number)]
        _, effects = partition.append_as_leader(data, 0, len(data), required_acks=1, now_ms=self.clock.now_ms())
        self.effects.deliver(effects)
        self.effects.end_turn()


class Asking:
    """A request, which the handler answers now or later."""

    def __init__(self, request: Any, through: Request) -> None:
        self.request = through.with_body(request.encode(VERSION), self.complete)
        self.answer: Any = None

    def on_gone(self) -> None:
        self.request.on_gone()

    def complete(self, parts: Any) -> None:
        frame = b"".join(part if isinstance(part, bytes) else part.read() for part in parts)
        self.answer = FetchResponse.decode(frame, HEADERS, len(frame), VERSION)


def received_request() -> Request:
    """A Fetch request that has arrived on the listener of the brokers."""
    ours, theirs = socket.socketpair()
    requests: list[Request] = []
    with ours, theirs:
        connection = Connection(
            sock=ours,
            peer=("here", 0),
            listener_name="BROKERS",
            loop=Mock(),
            dispatch=requests.append,
            turns=TurnScheduler(loop=Mock(), end_turn=lambda: None),
            on_close=None,
            budget=MemoryBudget(0),
            max_frame=100,
        )
        header = encode_request_header(1, VERSION, 1, None)
        theirs.sendall(len(header).to_bytes(4, "big") + header)
        connection.on_readable()
    return requests[0]


class Follower:
    def __init__(self, leader: Leader, number: int) -> None:
        self.leader = leader
        self.number = number
        self.epoch = 70
        self.known_epoch = self.last_epoch = EPOCH
        self.session_id = 0
        self.session_epoch = 0
        self.ends = dict.fromkeys(range(MANY), 0)
        self.moved: list[int] = list(range(MANY))

    def ask(self, *, forget: tuple[int, ...] = (), final: bool = False, max_wait_ms: int = 500) -> Asking:
        """Sends an incremental fetch that names only the partitions whose fetch offset has changed."""
        parts = [
            FetchRequest.FetchPartition(
                partition=number,
                current_leader_epoch=self.known_epoch,
                fetch_offset=self.ends[number],
                last_fetched_epoch=self.last_epoch if self.ends[number] else -1,
                log_start_offset=0,
                partition_max_bytes=1 << 20,
            )
            for number in self.moved
        ]
        self.moved = []
        asking = Asking(
            FetchRequest(
                replica_state=FetchRequest.ReplicaState(replica_id=self.number, replica_epoch=self.epoch),
                max_wait_ms=max_wait_ms,
                min_bytes=1,
                max_bytes=10 << 20,
                session_id=self.session_id,
                session_epoch=FINAL_EPOCH if final else self.session_epoch,
                topics=[FetchRequest.FetchTopic(topic_id=ID, partitions=parts)] if parts else [],
                forgotten_topics_data=[FetchRequest.ForgottenTopic(topic_id=ID, partitions=list(forget))]
                if forget
                else [],
            ),
            self.leader.request,
        )
        answered = self.leader.handler(self.leader.context, asking.request)
        self.session_epoch += 1
        if answered is not PENDING:
            asking.complete(answered)
        self.leader.effects.end_turn()
        return asking

    def told(self, asking: Asking) -> dict[int, Any]:
        """Returns the partitions of the response by index, and advances the follower's log ends by their records."""
        assert asking.answer is not None, "the request waits"
        assert asking.answer.error_code == 0
        self.session_id = asking.answer.session_id
        found = {each.partition_index: each for topic in asking.answer.responses for each in topic.partitions}
        for number, each in found.items():
            if each.records:
                self.ends[number] += 1
                self.moved.append(number)
        return found

    def fetch(self) -> dict[int, Any]:
        """Fetches without waiting."""
        return self.told(self.ask(max_wait_ms=0))


def place(number: int) -> TopicPartition:
    return TopicPartition("orders", number)


@pytest.fixture
def leader(tmp_path: Path) -> Any:
    found = Leader(tmp_path)
    yield found
    found.close()


@pytest.fixture
def looks(leader: Leader, monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Records the partitions that the sessions pass to the fetch handler."""
    found: list[int] = []
    open_session = FetchSessionCache.open

    def noted(*arguments: Any) -> Any:
        opened = open_session(*arguments)
        found.extend(each.partition for each in opened.active())
        return opened

    monkeypatch.setattr(FetchSessionCache, "open", noted)
    return found


def settled(leader: Leader, number: int) -> Follower:
    """A follower that has caught up, so that all partitions of its session are idle."""
    follower = Follower(leader, number)
    assert len(follower.fetch()) == MANY
    assert follower.fetch() == {}
    return follower


def test_idle_partitions_are_not_examined(leader: Leader, looks: list[int]) -> None:
    follower = settled(leader, 2)
    looks.clear()
    leader.append(7)
    assert list(follower.fetch()) == [7]
    assert list(follower.fetch()) == []
    leader.append(7)
    assert list(follower.fetch()) == [7]
    assert set(looks) == {7}


def test_records_wake_a_fetch_whose_partitions_are_idle(leader: Leader) -> None:
    follower = settled(leader, 2)
    asking = follower.ask()
    assert asking.answer is None
    assert len(leader.fetches) == 1
    leader.append(7)
    assert list(follower.told(asking)) == [7]
    assert len(leader.fetches) == 0
    assert leader.timers.callbacks == []


def test_each_waiting_fetch_of_a_session_is_woken_by_records(leader: Leader) -> None:
    follower = settled(leader, 2)
    for number in (7, 8, 7):
        asking = follower.ask()
        assert asking.answer is None
        leader.append(number)
        assert list(follower.told(asking)) == [number]


def test_a_fetch_that_has_waited_counts_at_its_arrival_time(leader: Leader) -> None:
    """The end of the wait is not a new fetch by the follower (rule fetch-counts-once)."""
    follower = settled(leader, 2)
    follower.moved = [7]
    asking, asked_ms = follower.ask(), leader.clock.monotonic_ms()
    leader.clock.advance(400)
    leader.append(7)
    assert list(follower.told(asking)) == [7]
    partition = leader.partitions[place(7)]
    assert partition.leader is not None
    assert partition.leader.followers[2].last_fetch_ms == asked_ms


def test_a_fetch_without_new_records_completes_at_its_timeout(leader: Leader) -> None:
    follower = settled(leader, 2)
    asking = follower.ask()
    leader.timers.callbacks.pop()()
    assert follower.told(asking) == {}
    assert len(leader.fetches) == 0


def test_a_new_high_watermark_reaches_a_follower_that_has_all_records(leader: Leader) -> None:
    first, second = settled(leader, 2), settled(leader, 3)
    leader.append(7)
    assert list(first.fetch()) == list(second.fetch()) == [7]
    assert first.fetch() == {}
    # This fetch shows that all replicas have the record.
    assert {number: each.high_watermark for number, each in second.fetch().items()} == {7: 1}
    assert {number: each.high_watermark for number, each in first.fetch().items()} == {7: 1}
    assert (first.fetch(), second.fetch()) == ({}, {})


def test_a_log_start_that_a_client_moved_is_in_the_next_response(leader: Leader) -> None:
    first, second = settled(leader, 2), settled(leader, 3)
    leader.append(7)
    for _ in range(3):
        first.fetch(), second.fetch()
    leader.effects.deliver(leader.partitions[place(7)].delete_records(1)[1])
    assert {number: each.log_start_offset for number, each in first.fetch().items()} == {7: 1}


def test_a_log_start_that_retention_moved_reaches_the_follower_soon(leader: Leader) -> None:
    first, second = settled(leader, 2), settled(leader, 3)
    leader.append(7)
    for _ in range(3):
        first.fetch(), second.fetch()
    leader.partitions[place(7)].log.maybe_increment_log_start_offset(1)
    leader.clock.advance(FULL_CHECK_MS)
    assert {number: each.log_start_offset for number, each in first.fetch().items()} == {7: 1}


# Durations do not depend on changes of the wall clock


@pytest.fixture(params=[-3_600_000, 3_600_000], ids=["back", "forward"])
def step_ms(request: pytest.FixtureRequest) -> int:
    """The step by which the wall clock is changed."""
    return int(request.param)


def test_setting_the_wall_clock_does_not_change_the_isr(leader: Leader, step_ms: int) -> None:
    first, _ = settled(leader, 2), settled(leader, 3)
    leader.append(7)
    leader.clock.step_wall(step_ms)
    assert leader.lagging() == set()
    leader.clock.advance(LAG_MS)
    for _ in range(2):
        first.fetch()
    assert leader.lagging() == set()
    leader.clock.advance(1)
    assert leader.lagging() == {3}


def test_setting_the_wall_clock_does_not_move_the_full_check(leader: Leader, looks: list[int], step_ms: int) -> None:
    follower = settled(leader, 2)
    looks.clear()
    leader.clock.step_wall(step_ms)
    leader.clock.advance(FULL_CHECK_MS - 1)
    follower.fetch()
    assert looks == []
    leader.clock.advance(1)
    follower.fetch()
    assert len(looks) == MANY


def test_setting_the_wall_clock_does_not_change_the_age_of_a_session(leader: Leader, step_ms: int) -> None:
    leader.sessions.max_sessions = 1
    kept = settled(leader, 2).session_id
    leader.clock.step_wall(step_ms)
    leader.clock.advance(EVICTION_MS)
    other = Follower(leader, 3)
    other.fetch()
    assert (other.session_id, list(leader.sessions.sessions)) == (NO_SESSION, [kept])
    leader.clock.advance(1)
    other.session_epoch, other.moved = 0, list(range(MANY))
    other.fetch()
    assert list(leader.sessions.sessions) == [other.session_id]


def test_setting_the_wall_clock_does_not_change_the_leader_throttle(leader: Leader, step_ms: int) -> None:
    follower = settled(leader, 2)
    partition = leader.partitions[place(7)]
    assert partition.leader is not None
    partition.leader.isr = frozenset({1, 3})
    partition.log.update_config(LogConfig(leader_replication_throttled_replicas=("*",)))
    leader.context.config.leader_replication_throttled_rate = 10
    leader.append(7)
    assert follower.fetch()[7].records
    leader.append(7)
    leader.clock.step_wall(step_ms)
    assert not any(each.records for each in follower.fetch().values())
    leader.clock.advance(seconds=12)
    assert follower.fetch()[7].records


def test_a_follower_whose_partitions_are_idle_stays_in_sync(leader: Leader) -> None:
    follower = settled(leader, 2)
    for _ in range(20 * LAG_MS // 10_000):
        leader.clock.advance(500)
        follower.fetch()
    for _ in range(2):  # another partition gets records in between
        leader.clock.advance(FULL_CHECK_MS - 1)
        leader.append(7)
        follower.fetch()
    # From here on the follower sends no fetch.
    leader.append(8)
    partition = leader.partitions[place(8)]
    assert partition.leader is not None
    leader.clock.advance(LAG_MS - 2 * FULL_CHECK_MS)
    partition.maybe_shrink_isr(leader.clock.monotonic_ms())
    assert partition.leader.isr_state.proposed == frozenset({1, 2})  # 3 has never fetched
    leader.clock.advance(2 * FULL_CHECK_MS + 1)
    partition.leader.isr = frozenset({1, 2})
    partition.maybe_shrink_isr(leader.clock.monotonic_ms())
    assert partition.leader.isr_state.proposed == frozenset({1})


def test_a_new_epoch_reaches_a_fetch_whose_partitions_are_idle(leader: Leader) -> None:
    follower = settled(leader, 2)
    asking = follower.ask()
    leader.lead(7, EPOCH + 1)
    told = follower.told(asking)
    assert {number: each.error_code for number, each in told.items()} == {7: FENCED_LEADER_EPOCH}


def test_a_removed_partition_is_reported_to_a_fetch_whose_partitions_are_idle(leader: Leader) -> None:
    follower = settled(leader, 2)
    asking = follower.ask()
    effects = leader.partitions[place(7)].resign()
    leader.replicas.remove(place(7)).log.close()
    leader.effects.deliver(effects)
    assert {number: each.error_code for number, each in follower.told(asking).items()} == {7: 3}


def test_a_new_broker_epoch_is_recorded_for_all_partitions_at_once(leader: Leader) -> None:
    follower = settled(leader, 2)
    follower.epoch += 1
    follower.fetch()
    for partition in leader.partitions.values():
        assert partition.leader is not None
        assert partition.leader.followers[2].broker_epoch == follower.epoch


def test_records_of_a_lost_response_are_sent_again(leader: Leader, looks: list[int]) -> None:
    follower = settled(leader, 2)
    leader.append(7)
    looks.clear()
    asking = follower.ask(max_wait_ms=0)
    assert asking.answer is not None  # the follower never gets this response
    follower.session_epoch, follower.moved = 0, list(range(MANY))
    assert list(follower.fetch()) == list(range(MANY))
    assert follower.ends[7] == 1


def heard_of(leader: Leader) -> set[int]:
    return {number for (_, number), watchers in leader.fetches.watchers.items() if len(watchers)}


def test_a_session_subscribes_to_its_partitions_until_it_ends(leader: Leader) -> None:
    follower = settled(leader, 2)
    assert heard_of(leader) == set(range(MANY))
    follower.told(follower.ask(forget=(3, 4), max_wait_ms=0))
    assert heard_of(leader) == set(range(MANY)) - {3, 4}
    follower.ask(final=True, max_wait_ms=0)
    assert heard_of(leader) == set()
    assert leader.sessions.sessions == {}


def test_a_replaced_session_loses_its_subscriptions(leader: Leader) -> None:
    follower = settled(leader, 2)
    follower.session_epoch, follower.moved = 0, [5]
    follower.fetch()
    assert follower.fetch() == {}
    assert heard_of(leader) == {5}
    leader.append(7)
    assert follower.fetch() == {}


def test_a_fetch_whose_session_has_ended_leaves_nothing(leader: Leader) -> None:
    follower = settled(leader, 2)
    leader.append(7)
    follower.fetch()
    asking = follower.ask()
    assert asking.answer is None
    again = Follower(leader, 2)
    again.session_id, again.moved = follower.session_id, [5]
    again.ends[5] = 0
    again.fetch()
    leader.timers.callbacks.pop()()
    assert asking.answer is not None
    assert heard_of(leader) <= {5}


def test_a_fetch_whose_follower_has_gone_waits_no_longer(leader: Leader) -> None:
    follower = settled(leader, 2)
    asking = follower.ask()
    assert asking.on_gone is not None
    asking.on_gone()
    assert len(leader.fetches) == 0
    assert leader.timers.callbacks == []
    leader.append(7)
    assert asking.answer is None


def test_a_partition_can_be_idle_whatever_the_epoch_of_its_last_record(leader: Leader, looks: list[int]) -> None:
    """An empty log has no such epoch, and after an election it is older than the leader's epoch."""
    follower = settled(leader, 2)
    leader.append(7)
    follower.fetch(), follower.fetch()
    for number in range(MANY):
        leader.lead(number, EPOCH + 1)
    follower.known_epoch, follower.moved = EPOCH + 1, list(range(MANY))
    follower.fetch(), follower.fetch()
    looks.clear()
    assert follower.fetch() == {}
    assert looks == []


def test_a_follower_that_asks_with_another_epoch_is_compared_again(leader: Leader) -> None:
    """The fetch offset is still the log end, but the leader has no record of that epoch (rule divergence-check)."""
    first, second = settled(leader, 2), settled(leader, 3)
    leader.append(7)
    for _ in range(3):
        first.fetch(), second.fetch()
    first.last_epoch, first.moved = EPOCH - 1, [7]
    assert {number: each.diverging_epoch.end_offset for number, each in first.fetch().items()} == {7: 0}


# Each entry breaks one of the conditions for an idle partition. It gets the follower, the partition, and the entry of
# the session.
NEWS: dict[str, Callable[[Follower, Partition, Any], object]] = {
    "it is led no more": lambda follower, partition, want: partition.resign(),
    "there are records": lambda follower, partition, want: follower.leader.append(7),
    "the epoch is not ours": lambda follower, partition, want: setattr(partition.leader, "epoch", EPOCH + 1),
    "the watermark is not told": lambda follower, partition, want: setattr(want, "sent_high_watermark", -1),
    "the log's start is not told": lambda follower, partition, want: setattr(want, "sent_log_start_offset", -1),
    "it is not in sync": lambda follower, partition, want: setattr(partition.leader, "isr", frozenset({1, 3})),
    "its end is not known": lambda follower, partition, want: setattr(partition.leader.followers[2], "end_offset", -1),
    "it began anew": lambda follower, partition, want: setattr(partition.leader.followers[2], "broker_epoch", 69),
    "its log's start is not known": lambda follower, partition, want: setattr(
        partition.leader.followers[2], "log_start_offset", 3
    ),
    "the logs are not compared": lambda follower, partition, want: setattr(want, "compared_epoch", NOT_COMPARED),
    "the disk is gone": lambda follower, partition, want: setattr(partition.log.log_dir, "failure", "gone"),
}


@pytest.mark.parametrize("news", [*NEWS, None])
def test_a_partition_is_idle_only_if_nothing_has_changed(leader: Leader, news: str | None) -> None:
    """A read of the partition shows in the response, or in the leader's time of the last activity."""
    follower = settled(leader, 2)
    ((_, session),) = leader.sessions.sessions.items()
    partition, state = leader.partitions[place(7)], leader.partitions[place(7)].leader
    if news is not None:
        NEWS[news](follower, partition, session.partitions[7])
    leader.clock.advance(FULL_CHECK_MS)
    is_read = 7 in follower.fetch() or state.last_activity_ms == leader.clock.monotonic_ms()
    assert is_read == (news is not None)


def test_throttle_holds_back_only_the_partition_that_is_out_of_sync(
    leader: Leader,
) -> None:
    follower = settled(leader, 2)
    partition = leader.partitions[place(7)]
    partition.log.update_config(LogConfig(leader_replication_throttled_replicas=("7:1",)))
    leader.context.config.leader_replication_throttled_rate = 100
    leader.context.replicas.quotas.leader.record(10_000, leader.clock.monotonic_ms())
    leader.append(7)
    assert follower.fetch()[7].records, "in sync it is never held back"
    assert partition.leader is not None
    partition.leader.isr = frozenset({1, 3})
    leader.append(7)
    leader.append(8)
    assert [number for number, each in follower.fetch().items() if each.records] == [8]
    # Throttled records do not wake a waiting fetch either.
    asking = follower.ask()
    assert asking.answer is None
    leader.append(7)
    assert asking.answer is None
    leader.clock.advance(60_000)
    leader.append(7)
    assert follower.told(asking)[7].records


# --- consumers ---


class Reader:
    """A consumer in rack b with a fetch session. Its responses name a preferred read replica."""

    def __init__(self, leader: Leader) -> None:
        self.leader = leader
        self.session_id = self.session_epoch = 0
        leader.context.config.replica_selector_class = RACK_AWARE_SELECTOR

    def fetch(self) -> dict[int, int]:
        """Returns the preferred read replica of each partition in the response."""
        parts = [FetchRequest.FetchPartition(partition=7, fetch_offset=0, partition_max_bytes=1 << 20)]
        topics = [FetchRequest.FetchTopic(topic_id=ID, partitions=parts)] if self.session_id == 0 else []
        asking = Asking(
            FetchRequest(
                max_wait_ms=0,
                min_bytes=1,
                max_bytes=10 << 20,
                session_id=self.session_id,
                session_epoch=self.session_epoch,
                topics=topics,
                rack_id="b",
            ),
            self.leader.request,
        )
        asking.complete(self.leader.handler(self.leader.context, asking.request))
        self.session_id, self.session_epoch = asking.answer.session_id, self.session_epoch + 1
        return {
            each.partition_index: each.preferred_read_replica
            for topic in asking.answer.responses
            for each in topic.partitions
        }


def in_racks(**racks: str) -> ClusterImage:
    """`b2="a"` is broker 2 in rack a."""
    endpoints = (BrokerEndpoint("BROKERS", "h", 9092),)
    return ClusterImage(
        brokers={int(name[1:]): BrokerImage(int(name[1:]), endpoints, rack) for name, rack in racks.items()}
    )


def test_each_response_of_a_session_names_the_preferred_read_replica(leader: Leader) -> None:
    """The partition must be in the response even if nothing else has changed, or the consumer would stall."""
    settled(leader, 2), settled(leader, 3)
    reader = Reader(leader)
    leader.context.topics.image = in_racks(b1="a", b2="b", b3="a")
    assert [reader.fetch() for _ in range(3)] == [{7: 2}] * 3
    leader.context.topics.image = in_racks(b1="a", b2="a", b3="b")
    assert [reader.fetch() for _ in range(2)] == [{7: 3}] * 2


# --- a leader that was replaced and has not heard of it ---


def consumer_is_told(leader: Leader, number: int, offset: int) -> int:
    """The error code of a fetch by a client that knows of no leader epochs."""
    wanted = FetchRequest.FetchPartition(partition=number, fetch_offset=offset, partition_max_bytes=1 << 20)
    topic = FetchRequest.FetchTopic(topic_id=ID, partitions=[wanted])
    asking = Asking(
        FetchRequest(max_wait_ms=0, min_bytes=1, max_bytes=1 << 20, session_epoch=FINAL_EPOCH, topics=[topic]),
        leader.request,
    )
    asking.complete(leader.handler(leader.context, asking.request))
    found: int = asking.answer.responses[0].partitions[0].error_code
    return found


def test_paused_leader_does_not_answer_offset_out_of_range(leader: Leader) -> None:
    """The new leader may have served that offset, and the error would make the consumer reset its position."""
    follower = settled(leader, 2)
    leader.append(7)
    follower.fetch()
    follower.fetch()
    assert consumer_is_told(leader, 7, 9) == OFFSET_OUT_OF_RANGE
    before = follower.ask(max_wait_ms=0)
    leader.clock.advance(NOT_FOLLOWED_MS + 1)
    assert consumer_is_told(leader, 7, 9) == NOT_LEADER_OR_FOLLOWER
    # A fetch that was sent before the pause does not prove that this broker is still the leader.
    follower.told(before)
    follower.fetch()
    assert consumer_is_told(leader, 7, 9) == NOT_LEADER_OR_FOLLOWER
    # Offsets within the log can still be read.
    assert consumer_is_told(leader, 7, 1) == 0
    follower.fetch()
    leader.clock.advance(FULL_CHECK_MS)
    follower.fetch()
    assert consumer_is_told(leader, 7, 9) == OFFSET_OUT_OF_RANGE


@pytest.mark.parametrize(("selector", "code"), [(None, NOT_LEADER_OR_FOLLOWER), ("by rack", OFFSET_OUT_OF_RANGE)])
def test_follower_leaves_an_offset_beyond_its_log_to_the_leader(
    leader: Leader, selector: str | None, code: int
) -> None:
    """A former leader may come back with an empty log, before its consumers know of the new one."""
    leader.context.config.replica_selector_class = selector
    leader.partitions[place(7)].become_follower(leader_id=2, epoch=EPOCH + 1)
    assert consumer_is_told(leader, 7, 9) == code


def test_followers_with_a_long_fetch_wait_still_confirm_the_leader(leader: Leader) -> None:
    """Otherwise the leader would always doubt its role, and never return OFFSET_OUT_OF_RANGE."""
    leader.context.config.replica_fetch_wait_max_ms = 5000
    follower = settled(leader, 2)
    for _ in range(3):
        leader.clock.advance(5000)
        follower.fetch()
    assert consumer_is_told(leader, 7, 9) == OFFSET_OUT_OF_RANGE


def test_a_leader_alone_in_the_isr_returns_offset_out_of_range(leader: Leader) -> None:
    partition = leader.partitions[place(7)]
    assert partition.leader is not None
    assert consumer_is_told(leader, 7, 9) == NOT_LEADER_OR_FOLLOWER
    partition.leader.isr = frozenset({1})
    assert consumer_is_told(leader, 7, 9) == OFFSET_OUT_OF_RANGE


class Consumer:
    """Reads all partitions from offset 0 in a session, until they are idle."""

    def __init__(self, leader: Leader) -> None:
        self.leader = leader
        self.session_id = self.session_epoch = 0
        parts = [FetchRequest.FetchPartition(partition=number, partition_max_bytes=1 << 20) for number in range(MANY)]
        self.session_id = self.ask(topics=[FetchRequest.FetchTopic(topic_id=ID, partitions=parts)]).answer.session_id
        assert self.ask().answer.responses == []

    def ask(self, **fields: Any) -> Asking:
        session = {"session_id": self.session_id, "session_epoch": self.session_epoch}
        asking = Asking(FetchRequest(**{"min_bytes": 1, "max_wait_ms": 0, **session, **fields}), self.leader.request)
        self.session_epoch += 1
        response = self.leader.handler(self.leader.context, asking.request)
        if response is not PENDING:
            asking.complete(response)
        return asking


def commit(leader: Leader, number: int) -> None:
    """Appends one record that needs no follower, and does not end the turn."""
    partition, data = leader.partitions[place(number)], bytearray(batch(b"new"))
    partition.leader.isr, partition.leader.alive = frozenset({1}), {1}
    leader.effects.deliver(
        partition.append_as_leader(data, 0, len(data), required_acks=1, now_ms=leader.clock.now_ms())[1]
    )


def with_records(asking: Asking) -> list[int]:
    return [each.partition_index for topic in asking.answer.responses for each in topic.partitions if each.records]


def test_consumer_session_reads_only_the_partition_that_changed(leader: Leader, looks: list[int]) -> None:
    consumer = Consumer(leader)
    looks.clear()
    commit(leader, 7)
    assert with_records(consumer.ask()) == [7]
    assert looks == [7]


@pytest.mark.parametrize("is_evicted", [False, True])
def test_waiting_consumer_gets_records_of_an_idle_partition(leader: Leader, is_evicted: bool) -> None:
    consumer = Consumer(leader)
    asking = consumer.ask(max_wait_ms=500)
    if is_evicted:
        leader.sessions.close(consumer.session_id)
    assert (asking.answer, len(leader.fetches)) == (None, 1)
    commit(leader, 7)
    leader.effects.end_turn()
    assert with_records(asking) == [7]
    assert (len(leader.fetches), leader.timers.callbacks) == (0, [])
    assert heard_of(leader) == (set() if is_evicted else set(range(MANY)))


def test_waiting_consumer_gets_records_if_its_session_ends_in_the_turn_of_their_commit(leader: Leader) -> None:
    consumer = Consumer(leader)
    asking = consumer.ask(max_wait_ms=500)
    commit(leader, 7)
    leader.sessions.close(consumer.session_id)
    leader.effects.end_turn()
    assert with_records(asking) == [7]


def test_uncommitted_records_leave_the_partition_of_a_consumer_idle(leader: Leader) -> None:
    consumer = Consumer(leader)
    leader.append(7)
    assert leader.sessions.sessions[consumer.session_id].active() == []


def test_abandoned_session_of_a_consumer_keeps_no_partition_that_has_resigned(leader: Leader) -> None:
    partition = leader.partitions[place(7)]
    references = sys.getrefcount(partition)
    consumer = Consumer(leader)
    leader.clock.advance(FULL_CHECK_MS)
    consumer.ask()
    leader.effects.deliver(partition.resign())
    assert sys.getrefcount(partition) == references


def test_consumer_waits_until_its_partitions_together_have_min_bytes(leader: Leader) -> None:
    asking = Consumer(leader).ask(max_wait_ms=500, min_bytes=len(batch(b"new")) + 1)
    for number in (3, 7):
        assert asking.answer is None
        commit(leader, number)
        leader.effects.end_turn()
    assert with_records(asking) == [3, 7]


def test_full_check_denies_the_idle_partitions_of_a_consumer_without_read(leader: Leader) -> None:
    leader.context.authorizer = Mock(is_enabled=True)
    rules = leader.context.authorizer.acl_registry().rules = SimpleNamespace(version=1)
    leader.handler = fetch.create_handler(leader.context)
    consumer = Consumer(leader)
    rules.version, leader.context.authorizer.allows.return_value = 2, False
    leader.context.authorizer.require.side_effect = TopicAuthorizationError("denied")
    leader.clock.advance(FULL_CHECK_MS)
    (topic,) = consumer.ask().answer.responses
    assert [each.error_code for each in topic.partitions] == [TopicAuthorizationError.code] * MANY


def test_session_whose_client_is_gone_stops_watching_and_still_gets_all_records(leader: Leader) -> None:
    """So that it costs later appends nothing."""
    consumer = Consumer(leader)
    commit(leader, 7)
    commit(leader, 7)
    assert heard_of(leader) == set(range(MANY)) - {7}
    assert with_records(consumer.ask()) == [7]
    assert heard_of(leader) == set(range(MANY))


def test_change_reaches_each_session_that_is_left(leader: Leader) -> None:
    consumers = [Consumer(leader) for _ in range(5)]
    for closed in (consumers.pop(0), consumers.pop(1), consumers.pop()):
        leader.sessions.close(closed.session_id)
    commit(leader, 7)
    assert [with_records(each.ask()) for each in consumers] == [[7], [7]]


def test_removed_partition_leaves_no_list_of_watchers(leader: Leader) -> None:
    follower = settled(leader, 2)
    leader.append(7)
    log = leader.partitions[place(7)].log
    leader.effects.deliver(leader.replicas.stop(place(7)))
    log.close()
    assert follower.fetch()[7].error_code
    assert place(7) not in {*leader.fetches.watchers, *leader.effects.produces.watchers}


def test_partition_is_returned_again_when_its_error_is_gone(leader: Leader) -> None:
    follower = settled(leader, 2)
    follower.known_epoch, follower.moved = EPOCH - 1, [7]
    assert follower.fetch()[7].error_code == FENCED_LEADER_EPOCH
    follower.known_epoch, follower.moved = EPOCH, [7]
    assert follower.fetch()[7].error_code == 0
    assert follower.fetch() == {}


def test_partitions_take_turns_in_responses_that_have_room_for_one(leader: Leader) -> None:
    consumer = Consumer(leader)
    for number in (5, 3, 7):
        commit(leader, number)
    served = [number for _ in range(6) for number in with_records(consumer.ask(max_bytes=1))]
    assert sorted(served[:3]) == [3, 5, 7]
    assert served[3:] == served[:3]


LAGGING, BATCH_BYTES = range(1, MANY), 300_000


def catching_up(leader: Leader, batch_bytes: int = BATCH_BYTES) -> Follower:
    """Broker 2 is in sync only in partition 0. Each other partition has five batches that it lacks."""
    leader.context.config.fetch_max_bytes = 10 << 20
    leader.handler = fetch.create_handler(leader.context)
    follower = settled(leader, 2)
    for number in LAGGING:
        for _ in range(5):
            leader.append(number, bytes(batch_bytes))
        leader.partitions[place(number)].log.update_high_watermark(5)
    return follower


def sizes_in(response: dict[int, Any]) -> dict[int, int]:
    return {number: len(each.records) for number, each in response.items() if each.records}


def test_partitions_that_catch_up_leave_room_and_time_for_those_in_sync(leader: Leader) -> None:
    follower = catching_up(leader)
    leader.append(0)
    sizes = sizes_in(follower.fetch())
    assert 0 in sizes
    assert BATCH_BYTES < sum(sizes.values()) < 1.1 * 2**20


def test_slow_link_gets_larger_responses_while_it_catches_up(leader: Leader) -> None:
    follower = catching_up(leader)
    leader.clock.advance(milliseconds=80)
    follower.session_id = follower.session_epoch = 0
    follower.moved = list(range(MANY))
    follower.fetch()
    leader.clock.advance(milliseconds=80)
    assert sum(sizes_in(follower.fetch()).values()) > 5_000_000


def test_follower_catches_up_although_producers_write_more_than_the_limit(leader: Leader) -> None:
    follower, logs = catching_up(leader), [leader.partitions[place(number)].log for number in LAGGING]
    for _ in range(60):
        leader.clock.advance(milliseconds=1000)
        for number, log in zip(LAGGING, logs, strict=True):
            leader.append(number, bytes(BATCH_BYTES))
            log.update_high_watermark(log.log_end_offset)
        for number, each in follower.fetch().items():
            follower.ends[number] += max(0, len(each.records or b"") // BATCH_BYTES - 1)
    assert sum(log.log_end_offset - follower.ends[number] for number, log in zip(LAGGING, logs, strict=True)) < 30


def test_lag_that_grows_only_for_a_moment_does_not_raise_the_limit(leader: Leader) -> None:
    follower = catching_up(leader)
    for _ in range(6):
        leader.clock.advance(milliseconds=5)
        for number in LAGGING:
            leader.append(number, bytes(BATCH_BYTES))
            (log := leader.partitions[place(number)].log).update_high_watermark(log.log_end_offset)
        assert sum(sizes_in(follower.fetch()).values()) < 1.1 * 2**20


def test_each_partition_that_catches_up_gets_its_turn_with_large_batches(leader: Leader) -> None:
    follower = catching_up(leader, 700_000)
    assert {number for _ in LAGGING for number in sizes_in(follower.fetch())} == set(LAGGING)
