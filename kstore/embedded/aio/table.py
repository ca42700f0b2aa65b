"""Tables for asyncio. Each call runs in a thread, because it may wait for the disk."""

from collections.abc import AsyncIterator

from kstore._native.batches.record import Record
from kstore.common.times import Time
from kstore.embedded.aio.iterator import LogIterator
from kstore.embedded.aio.threads import Threads, readers
from kstore.embedded.message import Data, Headers
from kstore.embedded.reading.views.table import Table


class AsyncTable:
    """A `Table` for asyncio, whose methods you await. Created by `AsyncLog.table`."""

    def __init__(self, table: Table, writers: Threads | None = None) -> None:
        """`writers` are those of the log, whose `close` waits for them. None if it is read-only."""
        self._table = table
        self._writers = writers

    def __repr__(self) -> str:
        return f"<AsyncTable of {self._table!r}>"

    async def get(self, key: bytes | str, default: bytes | None = None) -> bytes | None:
        """Returns the latest value of a key, or `default` if the key is absent."""
        return await readers.run(lambda: self._table.get(key, default))

    async def latest(self, key: bytes | str) -> Record | None:
        """Returns the record that holds the key's current value, like `Table.latest`."""
        return await readers.run(self._table.latest, key)

    async def put(
        self,
        key: bytes | str,
        value: Data,
        *,
        replaces: Record | None,
        headers: Headers = (),
        timestamp_ms: Time | None = None,
    ) -> int:
        """Appends a record if the key's latest record is still `replaces`, like `Table.put`.

        If the task is cancelled, the record may still be appended.
        """
        if self._writers is None:
            raise ValueError("put() needs the table of an AsyncLog, but this one belongs to a read-only log")
        put = self._table.put
        return await self._writers.run(put, key, value, replaces=replaces, headers=headers, timestamp_ms=timestamp_ms)

    async def count(self) -> int:
        """Returns the number of keys."""
        return await readers.run(len, self._table)

    async def items(self) -> AsyncIterator[tuple[bytes, bytes]]:
        """Returns the keys and values as they are at the time of the call. Use it as
        `async for key, value in await table.items()`.
        """
        selection, progress = await readers.run(self._table._select)
        return LogIterator(progress, selection.items_of)
