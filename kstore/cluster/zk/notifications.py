"""The change notifications in one directory: a sequential znode for each change of a configuration, an ACL or a user.

Any broker may delete a notification. Kafka and earlier releases of kstore compare its creation time with their own
clock, so one whose clock is ahead deletes it before others have read it. This reader therefore compares no clocks, and
notices a notification that it has missed: ZooKeeper counts the children that were ever created in a directory
(rule missed-notification).

Kafka: ZkNodeChangeNotificationListener.scala.
"""

from collections.abc import Callable
from typing import NamedTuple

from kstore.cluster.zk.pipeline import pipelined
from kstore.cluster.zk.session import Delete, Listing, ZkSession

# How long a notification stays after this broker has first seen it, so that the others can read it too.
KEPT_MS = 15 * 60 * 1000


class Unread(NamedTuple):
    """The data of the new notifications by path. Without `is_complete` anything else may have changed too."""

    notifications: dict[str, bytes]
    is_complete: bool
    listing: Listing
    session_number: int


class Notifications:
    """The coroutines raise SessionLostError and CorruptMetadataError, and may be called again after that."""

    def __init__(self, session: ZkSession, directory: str, on_change: Callable[[], None]) -> None:
        self._session = session
        self.directory = directory
        self._on_change = on_change
        self._last: Unread | None = None
        # The name of each notification that was read -> the monotonic time at which it was first seen.
        self._seen_ms: dict[str, int] = {}
        # `ZkSession.connects` when the watch was set. kazoo would keep each further watcher in memory.
        self._watched_at: int | None = None

    def __len__(self) -> int:
        return len(self._seen_ms)

    async def read(self, *, watches: bool = True) -> Unread:
        """Reads the notifications since the last `mark_read`. With `watches`, the next change calls `on_change`."""
        session_number, last = self._session.expirations, self._last
        listing = await self._list(watches=watches)
        # A new session may be with a ZooKeeper that was restored from a backup, whose counts mean nothing.
        if last is None or (last.session_number, last.listing.created) != (session_number, listing.created):
            return Unread({}, False, listing, session_number)
        paths = [self._path(name) for name in listing.names if name not in self._seen_ms]
        znodes = await self._session.get_all(paths)
        found = {path: znode.data for path, znode in zip(paths, znodes, strict=True) if znode is not None}
        return Unread(found, len(found) == listing.creations - last.listing.creations, listing, session_number)

    def mark_read(self, unread: Unread, monotonic_ms: int) -> None:
        """To be called when the changes have been applied."""
        self._last = unread._replace(notifications={})
        self._seen_ms = {name: self._seen_ms.get(name, monotonic_ms) for name in unread.listing.names}

    async def delete_old(self, monotonic_ms: int) -> None:
        """Several brokers may try to delete the same notification, and the first one succeeds."""
        old = [name for name, seen_ms in self._seen_ms.items() if monotonic_ms - seen_ms > KEPT_MS]
        await pipelined(self._session.multi, [[Delete(self._path(name))] for name in old])

    async def _list(self, *, watches: bool) -> Listing:
        while True:
            connects = self._session.connects
            watcher = self._on_watch if watches and self._watched_at != connects else None
            if watcher is not None:
                self._watched_at = connects  # first, because the watch may fire before this task continues
            listing = None
            try:
                listing = await self._session.listing(self.directory, watcher=watcher)
            finally:
                if listing is None and watcher is not None:
                    self._watched_at = None
            if listing is not None:
                return listing
            await self._session.create(self.directory)  # A missing znode gets no watch.

    def _on_watch(self) -> None:
        self._watched_at = None
        self._on_change()

    def _path(self, name: str) -> str:
        return f"{self.directory}/{name}"
