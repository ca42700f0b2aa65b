"""The journals of all log directories. Only a standalone broker with `--durable` has any."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from kstore.errors import KafkaStorageError
from kstore.log.partition.log_state import LogState
from kstore.log.storage.log_dir import LogDir
from kstore.model import LONG_MAX

if TYPE_CHECKING:
    from kstore.server.waiting.journal_keeper import JournalKeeper


class Journals:
    def __init__(self) -> None:
        self.keepers: dict[LogDir, JournalKeeper] = {}

    async def retire_all(self) -> None:
        await asyncio.gather(*(keeper.tend(retires_all=True) for keeper in self.keepers.values()))

    def stop(self) -> None:
        for keeper in self.keepers.values():
            keeper.stop()

    @asynccontextmanager
    async def without(self, held: LogState) -> AsyncIterator[None]:
        """Within this context the log has no live entries, so its records may change (rule entries-first).

        Raises KafkaStorageError.
        """
        held.journal_holds += 1
        try:
            if held.journal_start_offset < LONG_MAX and (keeper := self.keepers.get(held.log_dir)) is not None:
                await keeper.tend(retires_all=True)
                if held.journal_start_offset < LONG_MAX:
                    raise KafkaStorageError(f"the journal still has records of {held.topic_partition}")
            yield
        finally:
            held.journal_holds -= 1
