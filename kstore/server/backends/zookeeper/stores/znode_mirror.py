"""Keeps a copy of znodes in memory, by watching their change notifications (ZkNodeChangeNotificationListener.scala).

Everything is read at the start and after each new connection, because notifications may have been deleted meanwhile.
Notifications are listed before the znodes are read, so no change falls between the two. Without a connection the last
copy stays in force, as in Kafka.
"""

import asyncio
import logging
from abc import ABC, abstractmethod
from asyncio.tasks import sleep
from collections.abc import Callable, Collection, Coroutine, Iterable
from functools import partial
from typing import Generic, TypeVar

from kstore.clock import Clock
from kstore.cluster.zk.configs import CHANGES_KEPT_MS, pause_after_listing_s
from kstore.cluster.zk.pipeline import pipelined
from kstore.cluster.zk.session import Delete, Session
from kstore.errors import CorruptMetadataError, SessionLostError

log = logging.getLogger(__name__)

RETRY_S = 0.5

Key = TypeVar("Key")
Value = TypeVar("Value")
StartTask = Callable[[Coroutine[object, None, None]], asyncio.Task[None]]


class ZnodeMirror(ABC, Generic[Key, Value]):
    def __init__(self, session: Session, directories: Collection[str], clock: Clock, start_task: StartTask) -> None:
        """Creates the mirror without reading anything. `directories` contain the notifications."""
        self._session = session
        self._directories = directories
        self._clock = clock
        self._start_task = start_task
        # Path of each processed notification -> its creation time.
        self._seen_ms: dict[str, int] = {}
        # `Session.connects` when everything was last read; None before the first time.
        self._read_at_connect: int | None = None
        self._updating = asyncio.Lock()
        # Directory -> `Session.connects` when its watch was set. kazoo would keep each further watcher in memory.
        self._watched: dict[str, int] = {}
        self._is_due = False
        self._task: asyncio.Task[None] | None = None

    @abstractmethod
    async def _all_keys(self) -> Iterable[Key]:
        """The keys in ZooKeeper and those in memory."""

    @abstractmethod
    def _changed_key(self, path: str, data: bytes) -> Key | None:
        """The key that a notification is about. Raises CorruptMetadataError."""

    @abstractmethod
    async def _read(self, key: Key) -> Value:
        """Reads the value of a key from ZooKeeper. Raises CorruptMetadataError."""

    @abstractmethod
    def _apply(self, key: Key, value: Value) -> None: ...

    async def update(self) -> None:
        """Applies all changes so far, and watches for more. Raises SessionLostError. The first call also raises
        CorruptMetadataError; later a damaged znode is logged, and its last value stays."""
        async with self._updating:
            connects = self._session.connects
            seen_ms, keys = await self._read_notifications()
            if connects != self._read_at_connect:
                keys.update(await self._all_keys())
            values = await pipelined(self._read_if_valid, keys)
            # All values are applied in one turn of the event loop, so no request sees half of a full read.
            for key, value in zip(keys, values, strict=True):
                if value is not None:
                    self._apply(key, value)
            self._seen_ms, self._read_at_connect = seen_ms, connects
        oldest_ms = self._clock.now_ms() - CHANGES_KEPT_MS
        await pipelined(self._session.multi, [[Delete(path)] for path, ms in seen_ms.items() if ms < oldest_ms])

    def update_soon(self) -> None:
        """Schedules an update. To be called after a notification and after a new connection."""
        self._is_due = True
        if self._task is None:
            self._task = self._start_task(self._update_while_due())

    async def _update_while_due(self) -> None:
        try:
            while self._is_due and not self._session.is_closed:
                self._is_due = False
                try:
                    await self.update()
                    if self._is_due:
                        await sleep(pause_after_listing_s(len(self._seen_ms)))
                except SessionLostError as error:
                    log.info("changes in %s not read yet: %s", ", ".join(self._directories), error)
                    self._is_due = True
                    await sleep(RETRY_S)
        finally:
            self._task = None

    async def _read_notifications(self) -> tuple[dict[str, int], set[Key]]:
        """The creation times of all notifications, and the keys in the new ones."""
        paths = [
            f"{directory}/{name}" for directory in self._directories for name in await self._list_and_watch(directory)
        ]
        seen_ms = {path: self._seen_ms[path] for path in paths if path in self._seen_ms}
        new = [path for path in paths if path not in seen_ms]
        keys: set[Key] = set()
        for path, znode in zip(new, await self._session.get_all(new), strict=True):
            if znode is None:
                continue
            seen_ms[path] = znode.created_ms
            try:
                if (key := self._changed_key(path, znode.data)) is not None:
                    keys.add(key)
            except CorruptMetadataError as error:
                log.error("%s", error)
        return seen_ms, keys

    async def _list_and_watch(self, directory: str) -> list[str]:
        if self._watched.get(directory) == self._session.connects:
            return await self._session.children(directory)
        self._watched[directory] = self._session.connects
        try:
            if not await self._session.exists(directory):
                await self._session.create(directory)  # create it, because a missing znode gets no watch
            return await self._session.children(directory, watcher=partial(self._on_notification, directory))
        except BaseException:
            self._watched.pop(directory, None)
            raise

    def _on_notification(self, directory: str) -> None:
        self._watched.pop(directory, None)
        self.update_soon()

    async def _read_if_valid(self, key: Key) -> Value | None:
        try:
            return await self._read(key)
        except CorruptMetadataError as error:
            if self._read_at_connect is None:
                raise
            log.error("%s; its last valid content stays in force", error)
            return None
