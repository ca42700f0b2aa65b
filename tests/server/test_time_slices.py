"""Long work gives way to other requests."""

import asyncio

import pytest

from kstore.server.time_slices import TimeSlices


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
