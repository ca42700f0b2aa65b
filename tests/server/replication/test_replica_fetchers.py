"""Tests of the table that assigns followed partitions to fetchers, by leader."""

import asyncio
import time
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from kstore.clock import ManualClock
from kstore.errors import BrokerUnreachableError
from kstore.log.config import LogConfig
from kstore.log.partition.partition_log import PartitionLog
from kstore.model import TopicPartition
from kstore.replica.partition import Partition
from kstore.replica.throttle import ReplicationQuotas
from kstore.server.replication.replica_fetchers import ADDING_MS, FetcherKey, FetchTask, ReplicaFetchers, fetcher_number


class Replica:
    def __init__(self, topic_partition: TopicPartition) -> None:
        self.topic_partition = topic_partition
        self.leader_epoch = 0
        self.is_adding = False
        self.unstamped_truncations = 0
        self.log = SimpleNamespace(log_end_offset=0, must_flush=False, copy_mark=None)


def test_partitions_that_a_fetcher_gave_up_can_be_removed() -> None:
    """A fetcher drops fenced partitions itself. Their removal must work even after that fetcher has stopped."""
    keys = [TopicPartition("orders", number) for number in range(3)]
    limits = ("max_bytes", "response_max_bytes", "min_bytes", "wait_max_ms", "backoff_ms")
    stopped: list[bool] = []

    def start(work: Any) -> Any:
        work.close()
        return SimpleNamespace(cancel=lambda: stopped.append(True))

    config = {f"replica_fetch_{name}": 1 for name in limits} | {"num_replica_fetchers": 1}
    context: Any = SimpleNamespace(
        replicas=SimpleNamespace(partitions={key: Replica(key) for key in keys}, quotas=None),
        config=SimpleNamespace(**config),
        node_id=1,
        start_task=start,
        clock=None,
        effects=None,
        loop=SimpleNamespace(call_soon=lambda call, key: call(key), time=time.monotonic),
        flusher=None,
    )
    member: Any = SimpleNamespace()
    fetchers = ReplicaFetchers(context, member)
    for key in keys:
        fetchers.add(key, 2)
    for key in keys:
        fetchers._tasks[FetcherKey(2, 0)].fetcher.remove(key)
    for key in keys:
        fetchers.remove(key)
    assert stopped == [True]
    fetchers.add(keys[0], 2)
    assert list(fetchers._tasks) == [FetcherKey(2, 0)]
    fetchers.stop()
    fetchers.add(keys[1], 2)  # a late request of the controller starts no fetcher
    assert list(fetchers._tasks) == []


def test_partitions_are_spread_over_fetchers_as_kafka_spreads_them() -> None:
    # Utils.abs(31 * topic.hashCode + partition) % fetchers, in 32 bits.
    assert [fetcher_number(TopicPartition("orders", number), 4) for number in range(5)] == [1, 0, 3, 2, 1]
    assert fetcher_number(TopicPartition("orders", 3), 1) == 0


@pytest.mark.parametrize("can_connect", [True, False])
def test_other_fetchers_take_over_when_their_number_changes(monkeypatch: pytest.MonkeyPatch, can_connect: bool) -> None:
    keys = [TopicPartition("orders", number) for number in range(8)]
    limits = ("max_bytes", "response_max_bytes", "min_bytes", "wait_max_ms", "backoff_ms")
    config = SimpleNamespace(**{f"replica_fetch_{name}": 1 for name in limits}, num_replica_fetchers=1)

    def start(work: Any) -> Any:
        if work.__name__ == "_distribute":
            asyncio.run(work)
        work.close()
        return SimpleNamespace(cancel=lambda: None)

    async def connect(_task: FetchTask) -> None:
        if not can_connect:
            raise BrokerUnreachableError("the certificate has expired")

    monkeypatch.setattr(FetchTask, "connect", connect)
    context: Any = SimpleNamespace(
        replicas=SimpleNamespace(partitions={key: Replica(key) for key in keys}, quotas=None),
        config=config,
        node_id=1,
        start_task=start,
        clock=None,
        effects=None,
        loop=SimpleNamespace(call_soon=lambda call, key: call(key), time=time.monotonic),
        flusher=None,
    )
    member: Any = SimpleNamespace()
    fetchers = ReplicaFetchers(context, member)
    for key in keys:
        fetchers.add(key, 2)
    assert len(fetchers._tasks) == 1
    config.num_replica_fetchers, config.replica_fetch_max_bytes = 4, 77
    fetchers.match_config()
    assert sorted(fetchers._tasks) == [FetcherKey(2, number) for number in range(4 if can_connect else 1)]
    assert sorted(key for fetcher in fetchers for key in fetcher.fetch_states) == keys
    fetchers.match_config()
    assert {fetcher.limits.max_bytes for fetcher in fetchers} == {77}


# Durations do not depend on changes of the wall clock

BACKOFF_MS = 1000


class Fetching(FetchTask):
    """A fetch task that the test runs one turn at a time. Its leader is unreachable."""

    def __init__(self, partition: Partition) -> None:
        self.clock = ManualClock()
        self.asked = 0
        limits = ("max_bytes", "response_max_bytes", "min_bytes", "wait_max_ms")
        context: Any = SimpleNamespace(
            clock=self.clock,
            config=SimpleNamespace(
                **{f"replica_fetch_{name}": 1 for name in limits},
                replica_fetch_backoff_ms=BACKOFF_MS,
                follower_replication_throttled_rate=10,
            ),
            effects=None,
            flusher=None,
            loop=SimpleNamespace(time=time.monotonic),
            node_id=1,
            replicas=SimpleNamespace(partitions={partition.topic_partition: partition}, quotas=ReplicationQuotas(1)),
            start_task=lambda work: work.close(),
        )
        member: Any = SimpleNamespace(broker_epoch=5)
        super().__init__(context, member, FetcherKey(2, 0))
        self.quota = context.replicas.quotas.follower
        self.fetcher.add(partition)

    async def _fetch_series(self, first: Any) -> Any:
        self.asked += 1
        raise BrokerUnreachableError("nobody is there")

    async def _pause(self, delay_ms: int) -> None: ...

    def turn(self) -> bool:
        """Runs one turn. Returns True if it sent a request to the leader."""
        before = self.asked
        asyncio.run(self._fetch_once())
        return self.asked > before


@pytest.fixture
def fetching(tmp_path: Path) -> Iterator[Fetching]:
    directory = tmp_path / "orders-0"
    directory.mkdir()
    log = PartitionLog.open(str(directory), TopicPartition("orders", 0), LogConfig(), now_ms=0, topic_id=bytes(16))
    partition = Partition(log)
    partition.become_follower(leader_id=2, epoch=0)
    yield Fetching(partition)
    log.close()


@pytest.mark.parametrize("step_ms", [-3_600_000, 3_600_000])
def test_setting_the_wall_clock_does_not_change_a_back_off(fetching: Fetching, step_ms: int) -> None:
    assert fetching.turn()
    fetching.clock.step_wall(step_ms)
    fetching.clock.advance(BACKOFF_MS - 1)
    assert not fetching.turn()
    fetching.clock.advance(1)
    assert fetching.turn()


@pytest.mark.parametrize("step_ms", [-3_600_000, 3_600_000])
def test_setting_the_wall_clock_does_not_change_the_follower_throttle(fetching: Fetching, step_ms: int) -> None:
    (partition,) = fetching._context.replicas.partitions.values()
    partition.log.update_config(LogConfig(follower_replication_throttled_replicas=("*",)))
    fetching.quota.record(10_000, fetching.clock.monotonic_ms())
    fetching.clock.step_wall(step_ms)
    assert not fetching.turn()
    fetching.clock.advance(seconds=12)
    assert fetching.turn()


def test_many_new_partitions_cancel_one_request(fetching: Fetching) -> None:
    timers, closed = [], []
    fetcher, clock = fetching.fetcher, fetching.clock
    (partition,) = fetching._context.replicas.partitions.values()
    fetching._context.start_task = lambda work: timers.append(work) or work
    fetching._broker.endpoint_of = lambda _broker_id: None
    fetching._new_client = lambda _endpoint: SimpleNamespace(connect=lambda: asyncio.sleep(0))
    fetching._close = lambda: closed.append(True)
    fetcher.limits = fetcher.limits._replace(wait_max_ms=500)
    fetching._is_fetching = True
    for _ in range(50):
        fetcher.fetch_request(broker_epoch=5, monotonic_ms=clock.monotonic_ms())
        for _ in range(3):
            fetcher.add(partition)
            fetching.wake()
        while timers:
            asyncio.run(timers.pop())
        clock.advance(100)
    assert (len(closed), fetcher.has_long_wait) == (1, False)
    clock.advance(ADDING_MS)
    fetcher.fetch_request(broker_epoch=5, monotonic_ms=clock.monotonic_ms())
    assert fetcher.has_long_wait
