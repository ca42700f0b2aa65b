"""The queue in which brokers take turns, in a real ZooKeeper."""

import asyncio
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from kstore.cluster.zk.session import ZkSession
from kstore.cluster.zk.turns import TurnQueue
from tests.judge.kafka import ZooKeeper

pytestmark = pytest.mark.kafka

MAX_TURN_MS = 3000


async def join(stack: AsyncExitStack, connect: str) -> TurnQueue:
    loop = asyncio.get_running_loop()
    session = ZkSession(connect, loop=loop, timeout_ms=30_000, connection_timeout_ms=30_000, changed=lambda _: None)
    stack.push_async_callback(session.close)
    await session.start(makes_chroot=True)
    return TurnQueue(session, "/turn_", max_turn_ms=MAX_TURN_MS)


def test_only_one_broker_gets_the_turn_that_a_dead_one_had(zookeeper: ZooKeeper, tmp_path: Path) -> None:
    async def run() -> None:
        async with AsyncExitStack() as stack:
            dead, second, third = [await join(stack, f"{zookeeper.connect}/{tmp_path.name}") for _ in range(3)]
            assert [await each.try_turn(0) for each in (dead, second, third)] == [True, False, False]
            assert not await second.try_turn(MAX_TURN_MS - 1)
            assert not await second.try_turn(MAX_TURN_MS)
            assert [await each.try_turn(MAX_TURN_MS) for each in (second, third, second)] == [True, False, True]
            await second.leave()
            assert await third.try_turn(MAX_TURN_MS)

    asyncio.run(run())
