"""The journals of all log directories. A broker with `--no-durable` has none."""

import asyncio
from typing import TYPE_CHECKING

from kstore.log.storage.log_dir import LogDir

if TYPE_CHECKING:
    from kstore.server.waiting.journal_keeper import JournalKeeper


class Journals:
    def __init__(self) -> None:
        self.keepers: dict[LogDir, JournalKeeper] = {}

    def count_rounds(self, log_dirs: set[LogDir]) -> int:
        """All rounds of these directories so far, of their journals and of syncs."""
        keepers = [keeper for log_dir, keeper in self.keepers.items() if log_dir in log_dirs]
        return sum(keeper.journal.rounds + keeper.sync_rounds.count for keeper in keepers)

    async def retire_all(self) -> None:
        await asyncio.gather(*(keeper.tend(retires_all=True) for keeper in self.keepers.values()))

    def stop(self) -> None:
        for keeper in self.keepers.values():
            keeper.stop()

    async def close(self) -> None:
        for keeper in self.keepers.values():
            await keeper.close()
