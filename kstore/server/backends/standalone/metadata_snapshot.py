"""Writes snapshots of the metadata log without blocking the event loop."""

import asyncio
import contextlib

from kstore.clock import Clock
from kstore.cluster.metadata_log.metadata_log import MetadataLog
from kstore.errors import KafkaStorageError


async def write_snapshot(metadata: MetadataLog, clock: Clock) -> None:
    """Writes a metadata snapshot in a thread.

    Does nothing if there is nothing new, or if a snapshot is being written.
    """
    snapshot = metadata.begin_snapshot(now_ms=clock.now_ms())
    if snapshot is not None:
        await asyncio.get_running_loop().run_in_executor(None, snapshot.run)
        if (cold_ends := metadata.find_cold_ends()) is not None:  # The log rolls after a snapshot.
            await asyncio.get_running_loop().run_in_executor(None, cold_ends.warm_end)
        with contextlib.suppress(KafkaStorageError):  # already logged
            metadata.complete_snapshot(snapshot, now_ms=clock.now_ms())
