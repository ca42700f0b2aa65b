"""Tables for asyncio. Each call runs in a thread, because it may read from the disk."""

from collections.abc import AsyncIterator

from kstore.embedded.aio.iterator import LogIterator
from kstore.embedded.aio.threads import readers
from kstore.embedded.reading.views.table import Table


class AsyncTable:
    """A `Table` with `await`. Created by `AsyncLog.table`."""

    def __init__(self, table: Table) -> None:
        self._table = table

    def __repr__(self) -> str:
        return f"<AsyncTable of {self._table!r}>"

    async def get(self, key: bytes | str, default: bytes | None = None) -> bytes | None:
        """The latest value of a key."""
        return await readers.run(lambda: self._table.get(key, default))

    async def count(self) -> int:
        """The number of keys."""
        return await readers.run(len, self._table)

    async def items(self) -> AsyncIterator[tuple[bytes, bytes]]:
        """The keys and values at the time of the call: `async for key, value in await table.items()`."""
        selection, progress = await readers.run(self._table._select)
        return LogIterator(progress, selection.items_of)
