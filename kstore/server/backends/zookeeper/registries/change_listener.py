"""Keeps this broker's copy of configurations, ACLs, users or quotas up to date, by reading their change notifications.

Notifications are listed before the znodes are read, so no change falls between the two. Everything is read again if a
notification may have been missed. A change may also have no notification at all, because Kafka writes the two in
separate steps. So the listener also rereads all znodes in turn, a few at a time (rule missed-notification). Without a
connection the last copy stays in force, as in Kafka.
"""

import asyncio
import logging
import math
from abc import ABC, abstractmethod
from asyncio.tasks import sleep
from collections.abc import Callable, Collection, Coroutine, Iterable

from kstore.clock import Clock
from kstore.cluster.zk.notifications import Notifications, Unread
from kstore.cluster.zk.session import ZkSession
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import CorruptMetadataError, SessionLostError

log = logging.getLogger(__name__)

RETRY_S = 0.5
# A large cluster does not reread more znodes per second than a small one, so its rounds take longer.
REREAD_INTERVAL_S = 30
REREAD_KEYS = 200

type StartTask = Callable[[Coroutine[object, None, None]], asyncio.Task[None]]


def pause_after_listing_s(notifications: int) -> float:
    """The pause before notifications are listed again. ZooKeeper lists all of them, also the known ones, so a burst of
    changes would otherwise cost the square of their number."""
    return min(notifications / 5000, 1)


class ChangeListener[Key](ABC):
    # How often it looks for notifications without a reason.
    _interval_s: float = REREAD_INTERVAL_S

    def __init__(self, session: ZkSession, directories: Iterable[str], clock: Clock, start_task: StartTask) -> None:
        """Creates the listener without reading anything. `directories` contain the notifications."""
        self._session = session
        self._directories = [Notifications(session, directory, self.update_soon) for directory in directories]
        self._clock = clock
        self._start_task = start_task
        self._updating = asyncio.Lock()
        self._is_update_due = self._is_reread_due = False
        self._since_reread_s = 0.0
        # The time of the loop at which the last successful update began.
        self._updated_s = -math.inf
        self._task: asyncio.Task[None] | None = None
        self._timer: asyncio.TimerHandle | None = None
        # The keys that the current round of rereading has not reached yet.
        self._to_reread: list[Key] = []
        # Every round of rereading finds the same damaged or missing znodes.
        self._rarely = RateLimitedLogger(log, seconds=15 * 60)

    @abstractmethod
    async def _all_keys(self) -> Iterable[Key]:
        """The keys in ZooKeeper and those in memory."""

    @abstractmethod
    def _changed_key(self, path: str, data: bytes) -> Key | None:
        """The key that a notification is about, or None if it is for another listener. Raises CorruptMetadataError."""

    @abstractmethod
    async def _reload(self, keys: Collection[Key]) -> None:
        """Reads the values of these keys, and applies them."""

    async def update(self) -> None:
        """Applies all changes so far, and watches for more. Raises SessionLostError, CorruptMetadataError."""
        async with self._updating:
            began_s = asyncio.get_running_loop().time()
            unread = [await each.read() for each in self._directories]
            is_complete = all(each.is_complete for each in unread)
            await self._reload(dict.fromkeys(self._changed_keys(unread) if is_complete else await self._all_keys()))
            self._mark_read(unread)
            self._updated_s = began_s
        if self._timer is None:
            self._set_timer()

    def update_soon(self) -> None:
        """Schedules an update. To be called after a notification and after a new connection."""
        self._is_update_due = True
        if self._task is None and not self._is_stopped:
            self._task = self._start_task(self._update_while_due())

    @property
    def _is_stopped(self) -> bool:
        return self._session.is_closed

    def _log_damage(self, error: CorruptMetadataError, consequence: str) -> None:
        self._rarely.log(str(error), logging.ERROR, "%s; %s", error, consequence)

    def _mark_read(self, unread: Iterable[Unread]) -> None:
        for directory, each in zip(self._directories, unread, strict=True):
            directory.mark_read(each, self._clock.monotonic_ms())

    def _changed_keys(self, unread: Iterable[Unread]) -> Iterable[Key]:
        for each in unread:
            for path, data in each.notifications.items():
                try:
                    if (key := self._changed_key(path, data)) is not None:
                        yield key
                except CorruptMetadataError as error:
                    log.error("%s", error)  # Later notifications are still processed.

    async def _update_while_due(self) -> None:
        directories = ", ".join(each.directory for each in self._directories)
        try:
            while self._is_update_due and not self._is_stopped:
                self._is_update_due = False
                try:
                    await self.update()
                    if self._is_reread_due:
                        await self._reread_some()
                    if self._is_update_due:
                        await sleep(pause_after_listing_s(sum(map(len, self._directories))))
                except SessionLostError as error:
                    log.info("changes in %s not read yet: %s", directories, error)
                    self._is_update_due = True
                    await sleep(RETRY_S)
                except CorruptMetadataError as error:
                    self._log_damage(error, f"changes in {directories} are not read")  # The timer tries again.
        finally:
            self._task = None

    def _set_timer(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(self._interval_s, self._on_timer)

    def _on_timer(self) -> None:
        if not self._is_stopped:
            self._set_timer()
            self._since_reread_s = (self._since_reread_s + self._interval_s) % REREAD_INTERVAL_S
            self._is_reread_due |= not self._since_reread_s
            self.update_soon()

    async def _reread_some(self) -> None:
        """Rereads the next keys, and deletes old notifications."""
        self._is_reread_due = False
        if not self._to_reread:
            self._to_reread = list(dict.fromkeys(await self._all_keys()))
        async with self._updating:
            await self._reload(self._to_reread[-REREAD_KEYS:])
        del self._to_reread[-REREAD_KEYS:]
        for directory in self._directories:
            await directory.delete_old(self._clock.monotonic_ms())
