"""Keeps the stamp of this broker's directories in ZooKeeper (rule newest-copy).

The stamp also rises while the broker runs and when it stops, so that it also outdates a snapshot of a running broker.
It rises after each truncation too. A snapshot that goes unnoticed is therefore a prefix of each log, on which the
comparison of logs relies (rule last-replica-standing).
"""

import asyncio
import logging
from typing import TYPE_CHECKING

from kstore.cluster.zk.session import ZkSession
from kstore.cluster.zk.znodes import STAMPS
from kstore.errors import CorruptMetadataError, SessionLostError
from kstore.log.dirs.stamp import NO_STAMP, parse_stamp, write_stamp

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)

RAISE_MS = 60_000
# A stop waits no longer for the disks and ZooKeeper to take the last stamp.
LAST_STAMP_S = 1.0


class StampKeeper:
    def __init__(self, context: CoreContext, session: ZkSession) -> None:
        self._context = context
        self._session = session
        self._stamp = NO_STAMP
        # The `change_round` of each directory when the stamp last rose.
        self._rounds: list[int] = []
        self._raising = asyncio.Lock()

    @property
    def _path(self) -> str:
        return f"{STAMPS}/{self._context.node_id}"

    async def read(self) -> int:
        """Raises SessionLostError, CorruptMetadataError."""
        found = await self._session.get(self._path)
        return NO_STAMP if found is None else parse_stamp(found.data)

    async def publish(self, stamp: int) -> None:
        """For a registered broker whose directories have this stamp. Raises SessionLostError, CorruptMetadataError."""
        self._stamp, content = stamp, b"%d" % stamp
        if await self._session.set(self._path, content, -1) is None:
            await self._session.create(self._path, content)

    async def raise_if_changed(self) -> None:
        """Raises the stamp if a log has changed since it last rose. A failure only leaves the old one in ZooKeeper."""
        if not self._raising.locked() and self._change_rounds() != self._rounds:
            await self.raise_now()

    async def raise_now(self) -> bool:
        """Raises the stamp, and returns false if ZooKeeper is unreachable.

        A disk that refuses the stamp is no reason to try again, because a broker has to work on a full disk.
        """
        async with self._raising:
            context, log_dirs, rounds = self._context, self._context.replicas.logs.live_dirs, self._change_rounds()
            if not log_dirs:
                return True
            self._stamp += 1
            try:
                for log_dir in log_dirs:
                    await context.loop.run_in_executor(context.cold_reads, write_stamp, log_dir, self._stamp)
                await self.publish(self._stamp)
            except (OSError, SessionLostError, CorruptMetadataError) as error:
                log.debug("the stamp of the log directories is not raised: %s", error)
                return not isinstance(error, SessionLostError)
            self._rounds = rounds
            return True

    def _change_rounds(self) -> list[int]:
        return [each.collect_changes() for each in self._context.replicas.logs.live_dirs]
