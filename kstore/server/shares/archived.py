"""The reads of share groups below the local start of a tiered partition.

They wait for the store, because a record that a group passes over is lost to it. The functions import `server/remote`
only when they have an archive.
"""

from asyncio.tasks import sleep
from collections.abc import Hashable
from contextlib import suppress
from typing import TYPE_CHECKING

from kstore.errors import KafkaStorageError, OffsetNotAvailableError
from kstore.log.partition.partition_log import TimestampAndOffset
from kstore.replica.partition import Partition

if TYPE_CHECKING:
    from kstore.server.remote.archive import Archive

RETRY_S = 0.25
DOWNLOAD_CHECK_S = 0.02


def archive_with(partition: Partition, offset: int) -> Archive | None:
    """The archive, if the offset may be in it."""
    archive = partition.archive
    if archive is None or max(offset, archive.start_offset) >= partition.log.log_start_offset:
        return None
    return archive


def is_ready(archive: Archive, offset: int, group: Hashable) -> bool:
    """True if a read has a result. Otherwise waiting fetches are woken when it has."""
    from kstore.server.remote.serving import should_respond

    return should_respond(archive, offset, group)


async def wait_for_start(partition: Partition) -> int:
    while (archive := partition.archive) is not None and partition.start_offset < 0:
        archive.check_current()
        await sleep(RETRY_S)
        partition.require_leader(-1)
    return partition.start_offset


def epoch_end_offset(partition: Partition, epoch: int) -> int:
    """Returns the offset at which a leader epoch ends, even if its records are only in the archive.

    The local log knows no older epochs than its own, and would let them all end at its start. So this asks the
    archive's manifest too, if that is loaded.
    """
    found = partition.log.epoch_end_offset(epoch)
    if partition.archive is not None:
        from kstore.server.remote import serving

        with suppress(KafkaStorageError):
            found = serving.epoch_end_offset(partition.archive, epoch, found)
    return found.end_offset


async def wait_for_epoch(partition: Partition, epoch: int) -> None:
    """Waits for the manifest if the epoch has ended before the tail."""
    if partition.log.epoch_end_offset(epoch).end_offset == partition.log.log_start_offset:
        await wait_for_start(partition)


async def find_timestamp(archive: Archive, timestamp: int) -> TimestampAndOffset | None:
    from kstore.server.remote.serving import search

    def search_tail(wait: bool) -> TimestampAndOffset | None:
        return archive.log.offset_for_timestamp(timestamp, wait=wait)

    while True:
        with suppress(OffsetNotAvailableError):
            return await search(archive, timestamp, search_tail)
        await sleep(RETRY_S)
        archive.check_current()


async def read(archive: Archive, offset: int, max_bytes: int) -> bytes:
    """Waits for the download. Raises KafkaError."""
    while (piece := archive.read(offset, max_bytes)) is None:
        await sleep(DOWNLOAD_CHECK_S)
        archive.check_current()
    return piece.batches
