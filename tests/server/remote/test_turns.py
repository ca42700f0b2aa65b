"""The order in which partitions get their turns."""

import asyncio

import pytest

from kstore.server.remote.turns import Turns


async def order_of(urgencies, cancelled=None):
    turns, order = Turns(1), []

    async def work(urgency):
        async with turns.take(urgency):
            order.append(urgency)

    async with turns.take():
        tasks = {each: asyncio.create_task(work(each)) for each in urgencies}
        await asyncio.sleep(0)
        assert not order
    if cancelled is not None:
        tasks[cancelled].cancel()
    await asyncio.wait(tasks.values(), timeout=30)
    return order


def test_urgent_and_old_waiters_alternate():
    assert asyncio.run(order_of([1, 2, 3, 8, 9])) == [9, 1, 8, 2, 3]


@pytest.mark.parametrize("cancelled", [1, 9])
def test_cancelled_waiter_loses_no_turn(cancelled):
    assert set(asyncio.run(order_of([1, 2, 9], cancelled))) == {1, 2, 9} - {cancelled}
