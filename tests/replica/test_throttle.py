"""Rates of replicas that are moved."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from kstore.log.config import LogConfig
from kstore.replica.move import Move
from kstore.replica.throttle import UNLIMITED, ReplicationQuota, ReplicationQuotas, is_listed
from tests.replica.pair import START, Broker


def test_rate_covers_the_configured_windows() -> None:
    quota = ReplicationQuota(rate=1000, windows=3, window_ms=1000)
    assert not quota.is_exceeded(START)
    quota.record(1000, START)
    assert quota.measured(START) == 1000
    assert not quota.is_exceeded(START)
    quota.record(1, START + 10)
    assert quota.is_exceeded(START + 10)
    # Spread over the time since the oldest window.
    assert quota.measured(START + 2000) == 500.5
    quota.record(100, START + 2500)
    assert quota.measured(START + 3001) == 100 * 1000 / 1000
    assert quota.measured(START + 10_000) == 0


def test_quota_without_rate_is_never_exceeded() -> None:
    quota = ReplicationQuota()
    quota.record(UNLIMITED, START)
    assert not quota.is_exceeded(START)


def test_only_listed_replicas_of_this_broker_are_throttled() -> None:
    assert is_listed(("*",), 5, 1)
    assert is_listed(("5:1", "6:2"), 5, 1)
    assert not is_listed(("5:1", "6:2"), 6, 1)
    assert not is_listed((), 5, 1)


@pytest.fixture
def one(tmp_path: Path) -> Iterator[Broker]:
    broker = Broker(tmp_path, 1)
    broker.lead(0, isr=(1,), replicas=(1, 2, 3))
    broker.append(b"a")
    yield broker
    broker.log.close()


def throttle(broker: Broker, senders: tuple[str, ...], receivers: tuple[str, ...], adding: tuple[int, ...]) -> None:
    broker.partition.adding = adding
    broker.partition.leader.on_metadata((1, 2, 3), frozenset({1}), 0, Move(frozenset(adding)))
    broker.log.update_config(
        LogConfig(leader_replication_throttled_replicas=senders, follower_replication_throttled_replicas=receivers)
    )


@pytest.mark.parametrize(
    ("senders", "receivers", "adding", "limited"),
    [
        (("0:1",), (), (), [2, 3]),
        (("0:2",), (), (3,), []),
        (("0:1",), ("0:3",), (), [3]),
        (("0:1",), ("0:2",), (3,), [3]),
        (("*",), ("0:3",), (), [2, 3]),
        (("*",), ("*",), (3,), [3]),
    ],
)
def test_followers_that_a_leader_limits(one: Broker, senders, receivers, adding, limited) -> None:
    throttle(one, senders, receivers, adding)
    assert [each for each in (2, 3) if ReplicationQuotas(1).limits_sending(one.partition, each, START)] == limited


def test_replica_that_has_arrived_does_not_compete_with_running_moves(one: Broker) -> None:
    quotas = ReplicationQuotas(3)
    throttle(one, (), ("0:3",), adding=(3,))
    assert quotas.limits_fetching(one.partition, 5, START)
    throttle(one, (), ("0:3",), adding=())
    assert not quotas.limits_fetching(one.partition, 5, START + 1000)
    assert quotas.limits_fetching(one.partition, 5, START + 60_000)


def test_added_replica_is_not_limited_once_commits_wait_for_it(one: Broker) -> None:
    throttle(one, ("*",), (), adding=(3,))
    for offset in (0, 1):
        assert ReplicationQuotas(1).limits_sending(one.partition, 3, START)
        one.partition.leader.on_follower_fetch(3, offset, 0, one.log.log_end_offset, 50, START)
        one.append(b"b")
    assert not ReplicationQuotas(1).limits_sending(one.partition, 3, START)
