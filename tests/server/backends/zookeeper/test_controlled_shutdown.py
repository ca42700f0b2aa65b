"""The attempts and pauses of a broker that stops, in virtual time."""

import asyncio
from types import SimpleNamespace

import pytest

from kstore.errors import BrokerUnreachableError
from kstore.server.backends.zookeeper import controlled_shutdown
from kstore.server.backends.zookeeper.controlled_shutdown import ControlledShutdown

DONE, LEADING, MOVED, SILENT, LATE = "done", "leading", "moved", "silent", "late"


def stop(monkeypatch, answers, *, tries=3, fetches_until_s=99, zookeeper_until_s=99, controller_id=2):
    """Returns the times of the requests, and that of the end. The last answer is repeated."""
    now, asked = SimpleNamespace(s=0.0), []

    class Follower:
        last_fetch_ms = property(lambda _: 1000 * min(now.s, fetches_until_s))

    async def sleep(seconds):
        now.s += seconds

    async def ask(_request, _version, *, timeout_ms):
        answer = answers[min(len(asked), len(answers) - 1)]
        asked.append(now.s)
        if answer == SILENT:
            raise BrokerUnreachableError("refused")
        if answer == LATE:
            now.s += 6
            await asyncio.Event().wait()
        remaining = [SimpleNamespace(topic_name="t", partition_index=0)] if answer == LEADING else []
        return SimpleNamespace(error_code=11 if answer == MOVED else 0, remaining_partitions=remaining)

    config = SimpleNamespace(
        controlled_shutdown_max_retries=tries,
        controlled_shutdown_retry_backoff_ms=5000,
        replica_fetch_wait_max_ms=500,
        replica_fetch_backoff_ms=1000,
    )
    context = SimpleNamespace(
        config=config,
        node_id=1,
        loop=SimpleNamespace(time=lambda: now.s),
        clock=SimpleNamespace(monotonic_ms=lambda: 1000 * now.s),
        replicas=[SimpleNamespace(leader=SimpleNamespace(followers={2: Follower()}, elected_monotonic_ms=-60_000))],
    )
    image = SimpleNamespace(brokers={1, 2, 3}, controller_id=controller_id)
    member = SimpleNamespace(broker_epoch=10, ask_controller=ask, image=image)
    monkeypatch.setattr(asyncio, "timeout", lambda _seconds: asyncio.timeout_at(0))
    monkeypatch.setattr(controlled_shutdown, "sleep", sleep)
    asyncio.run(ControlledShutdown(context, member, lambda: now.s < zookeeper_until_s).run())
    return asked, now.s


@pytest.mark.parametrize(
    ("tries", "answers", "asked"),
    [(0, [DONE], []), (1, [LEADING], [0]), (3, [LEADING], [0, 5, 10]), (3, [LEADING, DONE], [0, 5])],
)
def test_handover_is_retried_as_configured_while_a_follower_fetches(monkeypatch, tries, answers, asked):
    assert stop(monkeypatch, answers, tries=tries) == (asked, max(asked, default=0))


@pytest.mark.parametrize(("fetches_until_s", "end_s"), [(-10, 0), (0, 2.5)])
def test_stop_does_not_wait_without_a_successor(monkeypatch, fetches_until_s, end_s):
    assert stop(monkeypatch, [LEADING], fetches_until_s=fetches_until_s) == ([0], end_s)


def test_next_controller_is_asked_at_once(monkeypatch):
    assert stop(monkeypatch, [MOVED, SILENT, DONE]) == ([0, 0.25, 0.5], 0.5)


@pytest.mark.parametrize(("answer", "zookeeper_until_s"), [(SILENT, 99), (SILENT, 0), (LATE, 1)])
def test_stop_without_a_controller_leaves_time_to_flush(monkeypatch, answer, zookeeper_until_s):
    assert stop(monkeypatch, [answer], zookeeper_until_s=zookeeper_until_s)[1] == 6


@pytest.mark.parametrize(("controller_id", "asked", "end_s"), [(1, [0, 11], 11), (2, [0, 11], 11), (3, [0], 6)])
def test_late_controller_is_asked_again_only_if_it_shows_signs_of_life(monkeypatch, controller_id, asked, end_s):
    assert stop(monkeypatch, [LATE, DONE], controller_id=controller_id) == (asked, end_s)
