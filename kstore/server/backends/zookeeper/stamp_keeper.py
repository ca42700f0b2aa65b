"""Keeps the stamp of this broker's directories in ZooKeeper (rule newest-copy).

The stamp also rises while the broker runs and when it stops, so that it also outdates a snapshot of a running broker.
"""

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
    def __init__(self, context: "CoreContext", session: ZkSession) -> None:
        self._context = context
        self._session = session
        self._stamp = NO_STAMP
        # The `change_round` of each directory when the stamp last rose.
        self._rounds: list[int] = []
        self._is_raising = False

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
        """A failure only leaves the old stamp in ZooKeeper."""
        context, log_dirs = self._context, self._context.replicas.logs.live_dirs
        rounds = [each.collect_changes() for each in log_dirs]
        if self._is_raising or rounds == self._rounds or not log_dirs:
            return
        self._is_raising, self._stamp = True, self._stamp + 1
        try:
            for log_dir in log_dirs:
                await context.loop.run_in_executor(context.cold_reads, write_stamp, log_dir, self._stamp)
            await self.publish(self._stamp)
            self._rounds = rounds
        except (OSError, SessionLostError, CorruptMetadataError) as error:
            log.debug("the stamp of the log directories is not raised: %s", error)
        finally:
            self._is_raising = False
