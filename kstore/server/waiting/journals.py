"""The journals of all log directories. A broker with `--no-durable` has none."""

import asyncio
from typing import TYPE_CHECKING

from kstore.log.storage.log_dir import LogDir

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

    async def close(self) -> None:
        for keeper in self.keepers.values():
            await keeper.close()
