"""Many calls to ZooKeeper, a limited number at a time."""

import asyncio

import pytest

from kstore.cluster.zk.pipeline import pipelined
from kstore.errors import SessionLostError


def test_calls_overlap_up_to_the_limit_and_results_keep_their_order() -> None:
    running: set[int] = set()
    overlaps = []

    async def double(number: int) -> int:
        running.add(number)
        overlaps.append(len(running))
        for _ in range(10 - number):
            await asyncio.sleep(0)
        running.remove(number)
        return 2 * number

    assert asyncio.run(pipelined(double, range(10), at_once=4)) == list(range(0, 20, 2))
    assert max(overlaps) == 4


def test_error_starts_no_further_calls() -> None:
    started = []

    async def fail(number: int) -> None:
        started.append(number)
        raise SessionLostError("no response")

    with pytest.raises(SessionLostError):
        asyncio.run(pipelined(fail, range(10), at_once=4))
    assert started == [0, 1, 2, 3]


def test_error_cancels_the_next_steps_of_other_calls() -> None:
    async def story() -> None:
        response: asyncio.Future[None] = asyncio.get_running_loop().create_future()

        async def call(number: int) -> None:
            if number:
                raise SessionLostError("no response")
            await response

        with pytest.raises(SessionLostError):
            await pipelined(call, range(2))
        assert response.cancelled()

    asyncio.run(story())
