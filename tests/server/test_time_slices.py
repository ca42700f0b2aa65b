"""Long work gives way to other requests."""

import asyncio

import pytest

from kstore.common.steps import Steps
from kstore.server.time_slices import TimeSlices, in_slices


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


def test_loop_runs_between_the_slices_of_different_tasks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kstore.server.time_slices.SLICE_S", -1)
    events: list[str] = []

    def steps(name: str) -> Steps[None]:
        for _ in range(3):
            yield
            events.append(name)
            asyncio.get_running_loop().call_soon(events.append, ".")

    async def story() -> None:
        await asyncio.gather(*(in_slices(steps(name)) for name in "abc"))

    asyncio.run(story())
    assert "".join(events) == "a.b.c." * 3


def named_steps(name: str, count: int, events: list[str]) -> Steps[None]:
    for _ in range(count):
        events.append(name)
        yield


def test_questions_together_have_one_place_in_the_queue(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kstore.server.time_slices.SLICE_S", -1)
    events: list[str] = []

    async def story() -> None:
        questions = [in_slices(named_steps("?", 5, events), is_question=True) for _ in range(20)]
        await asyncio.gather(*questions, in_slices(named_steps("!", 5, events)))

    asyncio.run(story())
    assert (events[:10].count("!"), events.count("?")) == (5, 100)


@pytest.mark.parametrize("is_question", [False, True])
@pytest.mark.parametrize("turns", range(1, 8))
def test_cancelled_task_holds_up_no_other(monkeypatch: pytest.MonkeyPatch, turns: int, is_question: bool) -> None:
    monkeypatch.setattr("kstore.server.time_slices.SLICE_S", -1)
    events: list[str] = []

    async def story() -> None:
        work = [in_slices(named_steps(name, 9, events), is_question=is_question) for name in "abc"]
        first, *others = map(asyncio.ensure_future, work)
        for _ in range(turns):
            await asyncio.sleep(0)
        first.cancel()
        await asyncio.wait_for(asyncio.gather(*others), 60)

    asyncio.run(story())
    assert (events.count("b"), events.count("c")) == (9, 9)
