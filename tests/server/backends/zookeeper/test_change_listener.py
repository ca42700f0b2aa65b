"""A broker's copy follows ZooKeeper, whatever happens to the notifications (rule missed-notification)."""

import asyncio
from collections.abc import Collection
from unittest.mock import patch

import pytest

from kstore.clock import ManualClock
from kstore.cluster.zk.notifications import KEPT_MS
from kstore.cluster.zk.session import Create, Delete
from kstore.errors import SessionLostError
from kstore.server.backends.zookeeper.registries import change_listener
from kstore.server.backends.zookeeper.registries.change_listener import REREAD_KEYS, ChangeListener
from tests.cluster.zk.memory_session import memory_session


class Listener(ChangeListener[str]):
    """`stored` stands for the znodes. A notification contains its key."""

    def __init__(self, keys: int = 2) -> None:
        self.session, self.clock = memory_session(), ManualClock()
        super().__init__(self.session, ["/changes"], self.clock, asyncio.ensure_future)
        self.stored = {str(number): "old" for number in range(keys)}
        self.copy: dict[str, str] = {}
        self.reads = self.failures = 0

    async def _all_keys(self) -> list[str]:
        return list(self.stored)

    def _changed_key(self, path: str, data: bytes) -> str:
        return data.decode()

    async def _reload(self, keys: Collection[str]) -> None:
        if self.failures:
            self.failures -= 1
            raise SessionLostError("no response")
        self.reads += len(keys)
        self.copy |= {key: self.stored[key] for key in keys}

    async def change(self, key: str, *then: Delete) -> None:
        self.stored[key] = "new"
        await self.session.multi([Create("/changes/n", key.encode(), sequential=True), *then])

    async def finish(self) -> None:
        """Waits for the update that a watch or the timer has started."""
        while self._task is not None:
            await self._task

    async def tick(self) -> None:
        self._on_timer()
        await self.finish()


def notification(number: int) -> Delete:
    return Delete(f"/changes/n{number:010}")


def story(test):
    """Runs the test with a listener that has read everything once."""

    async def run() -> None:
        listener = Listener()
        await listener.update()
        listener.reads = 0
        await test(listener)

    return lambda: asyncio.run(run())


@story
async def test_notification_reads_only_its_key(listener: Listener) -> None:
    await listener.change("0")
    await listener.finish()
    await listener.session.multi([notification(0)])
    await listener.finish()
    assert (listener.copy, listener.reads) == ({"0": "new", "1": "old"}, 1)


@story
async def test_notification_that_is_deleted_at_once_is_not_missed(listener: Listener) -> None:
    await listener.change("0", notification(0))
    await listener.finish()
    assert listener.copy == {"0": "new", "1": "old"}


@story
async def test_notification_that_is_deleted_after_the_listing_is_not_missed(listener: Listener) -> None:
    get_all = listener.session.get_all

    async def delete_first(paths):
        await listener.session.multi([notification(0)])
        return await get_all(paths)

    with patch.object(listener.session, "get_all", delete_first):
        await listener.change("0")
        await listener.finish()
    assert listener.copy == {"0": "new", "1": "old"}


@story
async def test_new_directory_repeats_names_and_counts(listener: Listener) -> None:
    await listener.change("0")
    await listener.finish()
    listener.stored["1"] = "new"
    again = [Create("/changes", b""), Create("/changes/n", b"1", sequential=True)]
    await listener.session.multi([notification(0), Delete("/changes"), *again])
    await listener.finish()
    assert listener.copy == {"0": "new", "1": "new"}


@story
async def test_new_session_reads_everything(listener: Listener) -> None:
    listener.stored["1"] = "restored"
    listener.session.expirations += 1
    await listener.update()
    assert listener.copy == listener.stored


@story
async def test_notification_stays_unread_until_its_change_is_applied(listener: Listener) -> None:
    listener.failures = 2
    with patch.object(change_listener, "RETRY_S", 0):
        await listener.change("0")
        await listener.finish()
    assert listener.copy == {"0": "new", "1": "old"}


@story
async def test_notification_is_deleted_by_its_age_on_this_machine(listener: Listener) -> None:
    await listener.change("0")
    await listener.finish()
    listener.clock.step_wall(100 * KEPT_MS)
    await listener.tick()
    assert len(await listener.session.children("/changes")) == 1
    listener.clock.advance(KEPT_MS + 1)
    await listener.tick()
    assert await listener.session.children("/changes") == []


@story
async def test_only_a_burst_of_notifications_is_listed_with_pauses(listener: Listener) -> None:
    with patch.object(change_listener, "sleep") as sleep:
        await listener.change("0")
        await listener.finish()
        sleep.assert_not_awaited()
        await listener.session.multi([Create("/changes/n", b"0", sequential=True)] * 998)
        await listener.change("1")
        await listener.change("1")
        await listener.finish()
    assert sleep.await_args[0][0] == pytest.approx(0.2, abs=0.01)


def test_change_without_a_notification_is_found_a_few_keys_at_a_time() -> None:
    async def run() -> None:
        listener = Listener(keys=2 * REREAD_KEYS + 1)
        await listener.update()
        listener.stored, listener.reads = dict.fromkeys(listener.stored, "new"), 0
        await listener.tick()
        assert listener.reads == REREAD_KEYS
        await listener.tick()
        await listener.tick()
        assert listener.copy == listener.stored

    asyncio.run(run())
