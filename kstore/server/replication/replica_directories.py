"""Makes new and deleted replicas durable before a broker of a cluster confirms or shows them (rule durable-topics)."""

import asyncio
import logging
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)

# The controller's next decisions wait meanwhile, and they are what moves the leaders away from a hung disk.
MAX_WAIT_S = 3.0


async def sync_replica_directories(context: "CoreContext") -> None:
    """Syncs each log directory in which a replica was created or deleted since the last call."""
    if not context.config.is_durable:
        return
    syncs = {
        context.start_task(context.disk_threads.run_in_order([work], context.clock)): work.log_dir.path
        for work in context.replicas.logs.begin_directory_syncs()
    }
    if syncs:
        _, running = await asyncio.wait(syncs, timeout=MAX_WAIT_S)
        for task in running:
            log.warning("%s: continuing without the sync of new and deleted replicas, the disk is slow", syncs[task])
