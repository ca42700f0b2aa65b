"""The calls of clients' requests while ZooKeeper does not respond."""

import asyncio

import pytest

from kstore.cluster.zk import client_calls
from kstore.cluster.zk.client_calls import MAX_RUNNING_CALLS, TIMEOUT_S, is_for_client, zookeeper_call
from kstore.cluster.zk.session import CONNECTED, SUSPENDED, ZkSession
from kstore.errors import RequestTimedOutError
from kstore.testing.znodes.kazoo_calls import Result
from tests.cluster.zk.memory_session import memory_session


def silence(session: ZkSession) -> list[str]:
    """Returns the paths of the calls that reach kazoo from now on. None of them gets a response."""
    paths: list[str] = []
    session._client._call = lambda operation, _watcher: paths.append(operation.path) or Result()
    return paths


async def ask(session: ZkSession) -> bool:
    async with zookeeper_call():
        return await session.exists("/")


async def start(work):
    task = asyncio.ensure_future(work)
    await asyncio.sleep(0)
    return task


def test_clients_wait_in_limited_numbers_and_do_not_hold_up_the_broker(monkeypatch) -> None:
    monkeypatch.setattr(client_calls, "MAX_CALLS", 1000)

    async def run() -> None:
        session = memory_session()
        sent = silence(session)
        waiting = await start(asyncio.gather(*(ask(session) for _ in range(1000))))
        with pytest.raises(RequestTimedOutError, match="1000 calls of other requests are already waiting"):
            await ask(session)
        own = await start(session.exists("/controller"))
        assert sent == [*["/"] * MAX_RUNNING_CALLS, "/controller"]
        waiting.cancel()
        await asyncio.gather(waiting, return_exceptions=True)
        later = await start(ask(session))
        assert not any(task.done() for task in (own, later))

    asyncio.run(run())


def test_small_request_does_not_wait_for_a_wide_one() -> None:
    async def ask_widely(session) -> None:
        async with zookeeper_call():
            await asyncio.gather(*(session.exists("/wide") for _ in range(200)))

    async def run() -> None:
        session = memory_session()
        sent = silence(session)
        wide = await start(ask_widely(session))
        small = await start(ask(session))
        assert (sent.count("/wide"), sent[-1]) == (client_calls.FIRST_CALLS + MAX_RUNNING_CALLS, "/")
        assert not any(task.done() for task in (wide, small))

    asyncio.run(run())


def test_call_waits_for_the_connection_and_leaves_with_its_request() -> None:
    async def run() -> None:
        session = memory_session()
        sent = silence(session)
        session._on_state_change(SUSPENDED)
        impatient, patient = await start(ask(session)), await start(ask(session))
        impatient.cancel()
        assert sent == []
        session._on_state_change(CONNECTED)
        await asyncio.wait([impatient])
        assert (sent, patient.done()) == (["/"], False)

    asyncio.run(run())


def test_calls_fail_without_waiting_once_the_outage_is_long() -> None:
    async def run() -> None:
        session = memory_session()
        session.client_calls.on_disconnected(asyncio.get_running_loop().time() - TIMEOUT_S)
        with pytest.raises(RequestTimedOutError, match="no connection for more than 10 s"):
            await ask(session)
        session._on_state_change(CONNECTED)
        assert await ask(session)

    asyncio.run(run())


def test_background_task_of_a_request_makes_the_brokers_own_calls() -> None:
    async def work() -> bool:
        return is_for_client()

    async def run() -> list[bool]:
        async with zookeeper_call():
            within, later = await asyncio.ensure_future(work()), asyncio.ensure_future(work())
        return [within, await later]

    assert asyncio.run(run()) == [True, False]
