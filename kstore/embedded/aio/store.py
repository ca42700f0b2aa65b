"""Stores for asyncio."""

from __future__ import annotations  # `inspect.signature` must not evaluate the names that are imported late.

import os
from collections.abc import Iterable, Iterator
from types import TracebackType
from typing import TYPE_CHECKING, Literal, Self, overload

from kstore.clock import Clock
from kstore.common.times import Time
from kstore.embedded.aio.log import AsyncLog, AsyncReadonlyLog
from kstore.embedded.aio.threads import Opening, Threads, openers, readers, tenders, writers
from kstore.embedded.reading.isolation import READ_COMMITTED, Isolation
from kstore.embedded.reading.views.scan import Offsets, Scan
from kstore.embedded.readonly.store import ReadonlyStore
from kstore.embedded.store import LogStore

if TYPE_CHECKING:
    from typing import Unpack

    from kstore.embedded.options import LogOptions


class AsyncReadonlyStore:
    """Reads a store from asyncio. Open one with `AsyncLogStore.open(path, readonly=True)`, or wrap an open store of any
    kind with `AsyncReadonlyStore(store)`.
    """

    def __init__(self, store: LogStore | ReadonlyStore) -> None:
        self._readable = store
        self._writers = Threads(writers.pool)
        self.path = store.path
        """The directory of the store."""

    def __repr__(self) -> str:
        return f"<{type(self).__name__} of {self._readable!r}>"

    @property
    def topics(self) -> dict[str, int]:
        """The number of partitions of each topic."""
        return self._readable.topics

    def __contains__(self, topic: object) -> bool:
        return topic in self._readable

    def __iter__(self) -> Iterator[str]:
        return iter(self._readable)

    def log(self, topic: str, partition: int = 0) -> AsyncReadonlyLog:
        """Returns the log of one partition. Raises UnknownTopicOrPartitionError if it does not exist."""
        return AsyncReadonlyLog(self._readable.log(topic, partition))

    async def scan(
        self,
        topic: str,
        *,
        partitions: Iterable[int] | None = None,
        offset: Offsets = None,
        until: Offsets = None,
        since: Time | None = None,
        before: Time | None = None,
        isolation: Isolation = READ_COMMITTED,
    ) -> Scan:
        """Returns the records for a data frame, like `LogStore.scan`. Build the data frame in a thread, so that it does
        not block the event loop.
        """
        return await readers.run(
            self._readable.scan,
            topic,
            partitions=partitions,
            offset=offset,
            until=until,
            since=since,
            before=before,
            isolation=isolation,
        )

    async def close(self) -> None:
        """Closes the underlying store, like `LogStore.close`."""
        await self._writers.close_after(self._readable.close)

    async def __aenter__(self) -> Self:
        self._readable.__enter__()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()


class AsyncLogStore(AsyncReadonlyStore):
    """A `LogStore` for asyncio. Open one with `AsyncLogStore.open(path)`, or wrap an open store with
    `AsyncLogStore(store)`.
    """

    def __init__(self, store: LogStore) -> None:
        super().__init__(store)
        self._store = store

    @overload
    @classmethod
    def open(
        cls,
        path: str | os.PathLike[str],
        *,
        readonly: Literal[False] = False,
        durable: bool = True,
        clock: Clock | None = None,
        background: bool = True,
    ) -> Opening[Self]: ...
    @overload
    @classmethod
    def open(
        cls,
        path: str | os.PathLike[str],
        *,
        readonly: Literal[True],
        endpoint: str | None = None,
        region: str | None = None,
    ) -> Opening[AsyncReadonlyStore]: ...

    @classmethod
    def open(
        cls,
        path: str | os.PathLike[str],
        *,
        readonly: bool = False,
        durable: bool = True,
        clock: Clock | None = None,
        background: bool = True,
        endpoint: str | None = None,
        region: str | None = None,
    ) -> Opening[Self] | Opening[AsyncReadonlyStore]:
        """Opens or creates a store, like `LogStore.open`. Use the result with `await` or `async with`."""

        def open_store() -> AsyncReadonlyStore:
            store = LogStore.open(  # type: ignore[call-overload]
                path,
                readonly=readonly,
                durable=durable,
                clock=clock,
                background=background,
                endpoint=endpoint,
                region=region,
            )
            return AsyncReadonlyStore(store) if readonly else cls(store)

        return Opening(openers.run_to_end(open_store, lambda store: store._readable.close()))

    async def create(
        self, topic: str, *, partitions: int | None = None, exist_ok: bool = False, **options: Unpack[LogOptions]
    ) -> None:
        """Creates a topic, like `LogStore.create`."""
        await self._writers.run(self._store.create, topic, partitions=partitions, exist_ok=exist_ok, **options)

    async def configure(self, topic: str, **options: Unpack[LogOptions]) -> None:
        """Changes options of a topic, like `LogStore.configure`."""
        await self._writers.run(self._store.configure, topic, **options)

    async def grow(self, topic: str, partitions: int, *, force: bool = False) -> None:
        """Adds partitions to a topic, like `LogStore.grow`."""
        await self._writers.run(self._store.grow, topic, partitions, force=force)

    async def delete(self, topic: str) -> None:
        """Deletes a topic, like `LogStore.delete`."""
        await self._writers.run(self._store.delete, topic)

    def log(
        self, topic: str, partition: int = 0, *, compression: str = "none", compression_level: int | None = None
    ) -> AsyncLog:
        """Returns the log of one partition, like `LogStore.log`."""
        log = AsyncLog(self._store.log(topic, partition, compression=compression, compression_level=compression_level))
        log._writers = self._writers  # The close of the store waits for its appends.
        return log

    def partition_for(self, topic: str, key: bytes | str) -> int:
        """Returns the partition to which Kafka's producers send a record with this key."""
        return self._store.partition_for(topic, key)

    async def flush(self) -> None:
        """Makes all earlier appends to all logs durable."""
        await self._writers.run(self._store.flush)

    async def tend(self) -> None:
        """Runs the background work that is due, like `LogStore.tend`."""
        await tenders.run(self._store.tend)
