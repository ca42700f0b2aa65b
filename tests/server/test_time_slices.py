"""Long work gives way to other requests."""

import asyncio

import pytest

from kstore.server.time_slices import TimeSlices, in_slices
from kstore.steps import Steps


def test_map_lets_the_loop_run_between_slices(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kstore.server.time_slices.SLICE_S", -1)
    events: list[object] = []

    def double(number: int) -> int:
        events.append(number)
        return 2 * number

    async def story() -> list[int]:
        asyncio.get_running_loop().call_soon(events.append, "other request")
        return await TimeSlices().map(double, [1, 2])

    assert asyncio.run(story()) == [2, 4]
    assert events == [1, "other request", 2]


def test_steps_let_the_loop_run_and_give_their_result(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kstore.server.time_slices.SLICE_S", -1)
    events: list[str] = []

    def steps() -> Steps[list[str]]:
        events.append("first")
        yield
        return [*events, "second"]

    async def story() -> list[str]:
        asyncio.get_running_loop().call_soon(events.append, "other request")
        return await in_slices(steps())

    assert asyncio.run(story()) == ["first", "other request", "second"]
