"""The answers to consumers that need the archive.

If the store cannot answer, the client gets an error that it retries. It never gets OFFSET_OUT_OF_RANGE or the local
start for that reason, because it would skip records.
"""

import asyncio
from asyncio.tasks import sleep
from collections.abc import Callable, Hashable

from kstore._native.codec.produce_fetch import FetchResult
from kstore.client.stores.archive_files import ArchiveFiles
from kstore.errors import NONE, KafkaError, KafkaStorageError, OffsetNotAvailableError
from kstore.log.checks.epochs import epoch_at
from kstore.log.partition.leader_epoch import EpochEndOffset
from kstore.log.partition.partition_log import TimestampAndOffset
from kstore.model import (
    EARLIEST_PENDING_UPLOAD_TIMESTAMP,
    EARLIEST_TIMESTAMP,
    LATEST_TIERED_TIMESTAMP,
    LONG_MAX,
    MAX_TIMESTAMP,
    NO_PARTITION_LEADER_EPOCH,
    NO_TIMESTAMP,
)
from kstore.remote.outline import Outline
from kstore.replica.partition import Partition
from kstore.server.remote import deleting, local_log
from kstore.server.remote.archive import Archive
from kstore.server.remote.reader import read_served_manifest

# Clients wait 30 s for a response by default.
SEARCH_TIMEOUT_S = 20
# Consumers of the tail check their epoch after each election. They wait this long for the history of epochs.
EPOCH_WAIT_MS = 10_000
CLAIM_CHECK_S = 0.02
MIN_DELETE_TIMEOUT_MS = 1000

# Looks a timestamp up in the tail. The argument says whether it may wait for the disk.
type LocalSearch = Callable[[bool], TimestampAndOffset | None]


# --- Fetch ---


def fetch(
    archive: Archive, offset: int, consumer: Hashable, max_bytes: int, *, min_one_batch: bool, lists_aborted: bool
) -> FetchResult:
    """A fetch that gets no records waits as usual, even with the error of an outage, so that clients do not spin."""
    index, log = archive.topic_partition.partition, archive.log
    try:
        piece = archive.read(offset, max_bytes, consumer=consumer, min_one_batch=min_one_batch)
    except KafkaStorageError as error:
        return FetchResult(index, error.code)
    aborted = [(each.producer_id, each.first_offset) for each in piece.aborted] if piece and lists_aborted else []
    return FetchResult(
        index,
        NONE,
        log.high_watermark,
        log.last_stable_offset,
        archive.start_offset,
        aborted if lists_aborted else None,
        records=None if piece is None else piece.batches,
    )


def should_respond(archive: Archive, offset: int, consumer: Hashable) -> bool:
    try:
        archive.check_offset(offset)
        return archive.reader.is_ready(offset, archive.log.log_start_offset, consumer)
    except KafkaError as error:
        return not isinstance(error, KafkaStorageError)


# --- ListOffsets ---


def _outline_of(archive: Archive) -> Outline:
    try:
        return archive.require_outline()
    except KafkaStorageError as error:
        raise OffsetNotAvailableError(str(error)) from None


def find_bound(archive: Archive, timestamp: int) -> TimestampAndOffset | None:
    """The start of the partition, the last archived offset or the one after it."""
    log = archive.log
    if timestamp == EARLIEST_TIMESTAMP and archive.partition.start_offset == log.log_start_offset:
        return log.offset_for_timestamp(timestamp)
    outline = _outline_of(archive)
    if timestamp != EARLIEST_TIMESTAMP and outline.start_offset == outline.end_offset:
        return None
    offset = {
        EARLIEST_TIMESTAMP: archive.start_offset,
        LATEST_TIERED_TIMESTAMP: outline.end_offset - 1,
        EARLIEST_PENDING_UPLOAD_TIMESTAMP: outline.end_offset,
    }[timestamp]
    epochs = outline.epochs if offset < log.log_start_offset else log.leader_epoch_cache.entries
    return TimestampAndOffset(NO_TIMESTAMP, offset, epoch_at(epochs, offset))


async def search(archive: Archive, timestamp: int, search_tail: LocalSearch) -> TimestampAndOffset | None:
    """Searches both tiers by time, or for the largest timestamp. Raises KafkaError."""
    try:
        async with asyncio.timeout(SEARCH_TIMEOUT_S):
            found = await _search(archive, timestamp, search_tail)
    except TimeoutError, KafkaStorageError:
        raise OffsetNotAvailableError(f"the remote storage of {archive.topic_partition} does not respond") from None
    archive.check_current()
    if archive.outline is None:
        return found
    if found is None:
        offset = archive.outline.before_holes(end_offset := archive.log.high_watermark)
        hole = TimestampAndOffset(max(timestamp, NO_TIMESTAMP), offset, NO_PARTITION_LEADER_EPOCH)
        return hole if offset < end_offset else None
    if found.offset < archive.start_offset and timestamp != MAX_TIMESTAMP:
        raise OffsetNotAvailableError(f"offset {found.offset} of {archive.topic_partition} is being deleted")
    return found._replace(offset=archive.outline.before_holes(max(found.offset, archive.start_offset)))


async def _search(archive: Archive, timestamp: int, search_tail: LocalSearch) -> TimestampAndOffset | None:
    # The tail comes first, because records may leave it during a search of the archive.
    local = await local_log.when_cached(archive, search_tail)
    local_start = archive.log.log_start_offset
    if archive.partition.start_offset == local_start:
        return local
    least = timestamp if timestamp != MAX_TIMESTAMP else local.timestamp if local else 0
    if _outline_of(archive).released_timestamp < least:
        return local

    def search_archive(files: ArchiveFiles) -> TimestampAndOffset | None:
        manifest = read_served_manifest(files)
        if manifest.end_offset < local_start:
            raise KafkaStorageError(f"the manifest of {files.folder} has been replaced")
        rows = manifest.rows.between(0, local_start)
        return files.find_largest_timestamp(rows) if timestamp == MAX_TIMESTAMP else files.find_timestamp(rows, least)

    found = await archive.files.run(search_archive, archive.shared.calls.readers)
    return found if found is not None and found.timestamp >= least else local


# --- OffsetForLeaderEpoch ---


def epoch_end_offset(archive: Archive, epoch: int, local: EpochEndOffset) -> EpochEndOffset:
    """Corrects the tail's answer, which lets all older epochs end at the local start. Raises KafkaStorageError."""
    log = archive.log
    first_epoch = next((entry.epoch for entry in log.leader_epoch_cache.entries), LONG_MAX)
    is_overdue = archive.outline is None and archive.context.clock.monotonic_ms() >= archive.began_ms + EPOCH_WAIT_MS
    if not archive.holds_clients and (not 0 <= epoch < first_epoch or log.log_start_offset == 0 or is_overdue):
        return local
    return archive.require_outline().epoch_end_offset(epoch, local.end_offset)


# --- DeleteRecords ---


async def delete_records(partition: Partition, offset: int, timeout_ms: int) -> None:
    """Moves the start of the archive, if the partition turns out to have one. Raises KafkaError."""
    since_epoch = partition.require_leader(-1).since_epoch
    try:
        async with asyncio.timeout(max(timeout_ms, MIN_DELETE_TIMEOUT_MS) / 1000):
            while (archive := partition.archive) is not None and _awaits_first_round(archive):
                await sleep(CLAIM_CHECK_S)
            if partition.require_leader(-1).since_epoch != since_epoch:
                raise KafkaStorageError(f"{partition.topic_partition} has had another leader")
            if archive is not None:
                await deleting.move_start(archive, offset)
    except TimeoutError:
        raise KafkaStorageError(f"the remote storage of {partition.topic_partition} does not respond") from None


def _awaits_first_round(archive: Archive) -> bool:
    return not (archive.claim.is_held or archive.is_stopped or archive.has_ended) and archive.failure is None
