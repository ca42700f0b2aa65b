"""The shared limits of all moves: the number of concurrent copies, and their rate
(`replica.alter.log.dirs.io.max.bytes.per.second`; KIP-113, ReplicationQuotaManager.scala)."""

import asyncio
from asyncio.tasks import sleep
from typing import TYPE_CHECKING

from kstore.replica.throttle import UNLIMITED, ReplicationQuota

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

# Delay between two checks of an exceeded quota.
RETRY_S = 0.05


class CopyPace:
    """Limits the number and rate of copies. A move holds `copiers` while it copies. `stopping` ends all waiting."""

    def __init__(self, context: CoreContext) -> None:
        config = context.config
        self._context = context
        self.stopping = False
        # Limit simultaneous moves to one per log directory, like Kafka's threads (num.replica.alter.log.dirs.threads).
        self.copiers = asyncio.Semaphore(len(context.replicas.logs.dirs))
        self.quota = ReplicationQuota(
            windows=config.alter_log_dirs_replication_quota_window_num,
            window_ms=1000 * config.alter_log_dirs_replication_quota_window_size_seconds,
        )

    def count(self, size: int) -> None:
        """Counts bytes that were copied."""
        if self._rate() < UNLIMITED:
            self.quota.record(size, self._context.clock.monotonic_ms())

    async def allowance(self) -> None:
        """Waits until the quota allows more bytes to be copied."""
        clock = self._context.clock
        while not self.stopping:
            self.quota.rate = self._rate()  # the rate may be reconfigured meanwhile
            if not self.quota.is_exceeded(clock.monotonic_ms()):
                return
            await sleep(RETRY_S)

    def _rate(self) -> int:
        return self._context.config.replica_alter_log_dirs_io_max_bytes_per_second
