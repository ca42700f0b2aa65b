"""Makes new and deleted replicas durable before a broker of a cluster confirms or shows them (rule durable-topics)."""

import asyncio
import logging
from collections.abc import Iterable
from typing import TYPE_CHECKING

from kstore.log.dirs.background_work import Work
from kstore.model import TopicPartition

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)

# The controller's next decisions wait meanwhile, and they are what moves the leaders away from a hung disk.
MAX_WAIT_S = 3.0


async def sync_replica_directories(context: CoreContext, deleted: Iterable[TopicPartition] = ()) -> None:
    """Syncs each log directory in which a replica was created or deleted since the last call.

    It also removes the checkpoints of the `deleted` partitions, whose names a new topic may get afterwards. After a
    crash, a partition that has a checkpoint and no directory would count as lost.
    """
    if not context.config.is_durable:
        return
    logs = context.replicas.logs
    pieces: dict[str, list[Work]] = {}
    for removal in logs.begin_checkpoint_removal(deleted):
        pieces.setdefault(removal.log_dir.path, []).append(removal)
    for sync in logs.begin_directory_syncs():
        pieces.setdefault(sync.log_dir.path, []).append(sync)
    syncs = {
        context.start_task(context.disk_threads.run_in_order(work, context.clock)): path
        for path, work in pieces.items()
    }
    if syncs:
        _, running = await asyncio.wait(syncs, timeout=MAX_WAIT_S)
        for task in running:
            log.warning("%s: continuing without the sync of new and deleted replicas, the disk is slow", syncs[task])
