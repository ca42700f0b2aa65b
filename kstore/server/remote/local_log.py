"""Reads and flushes the tail for the background work, without making the event loop wait for the disk.

The functions raise KafkaError.
"""

from collections.abc import Callable
from functools import partial

from kstore._native.batches.batch import RecordBatch
from kstore._native.log.flush import Scope
from kstore._native.storage.file_records import FileSlice
from kstore.errors import CorruptRecordError, KafkaStorageError, NotCachedError, UnsupportedForMessageFormatError
from kstore.log.checks.epochs import epoch_at
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.partition.retention import SegmentFacts
from kstore.log.segment.damaged_range import AwaitsRepairError
from kstore.log.segment.page_cache_warmup import warm_page_cache
from kstore.log.storage.directory import LOG_SUFFIX, file_name
from kstore.remote.objects import BatchId, identify
from kstore.server.remote.archive import Archive

DAMAGE = (CorruptRecordError, AwaitsRepairError, UnsupportedForMessageFormatError)


async def when_cached[Result](archive: Archive, attempt: Callable[[bool], Result]) -> Result:
    """Calls `attempt(wait)`. If it needs the disk, a thread reads the pages before a second attempt."""
    try:
        return attempt(False)
    except NotCachedError as error:
        warmup = error.warmup
    await archive.context.loop.run_in_executor(archive.context.cold_reads, warm_page_cache, warmup)
    archive.check_current()
    return attempt(True)


def bytes_of(records: bytes | FileSlice) -> bytes:
    """Runs in a thread."""
    try:
        return records if isinstance(records, bytes) else records.read()
    except OSError as error:
        raise KafkaStorageError(f"cannot read a local segment: {error}") from None


async def batch_before(archive: Archive, end_offset: int) -> BatchId:
    """Identifies the batch with the offset before `end_offset`, as far as the log has it intact."""
    offset, context = end_offset - 1, archive.context
    if not archive.log.log_start_offset <= offset < archive.log.log_end_offset:
        return BatchId()
    epoch = epoch_at(archive.log.leader_epoch_cache.entries, offset)

    def read(records: bytes | FileSlice) -> BatchId:
        batch = RecordBatch(bytes_of(records))
        return identify(batch, epoch) if batch.base_offset <= offset else BatchId()

    def find(wait: bool) -> bytes | FileSlice:
        return archive.log.read(offset, 1, wait=wait).records if offset >= archive.log.log_start_offset else b""

    try:
        records = await when_cached(archive, find)
        return await context.loop.run_in_executor(context.cold_reads, read, records) if records else BatchId()
    except DAMAGE:
        return BatchId(epoch)


def position_of(log: PartitionLog, offset: int, wait: bool) -> int:
    """The bytes before the offset in its segment. At damage, all of them count."""
    segment = log.segments.floor(offset)
    if segment is None or segment.base_offset == offset:
        return 0
    try:
        found = log.read(offset, 1, wait=wait)
    except DAMAGE:
        return segment.size
    return found.position if found.segment_base_offset == segment.base_offset else segment.size


async def segments_by_local_age(archive: Archive, *, with_times: bool) -> list[SegmentFacts]:
    """A segment is at least as old as its file, so that a timestamp from the future cannot fill the disk."""
    context = archive.context
    now_ms = context.clock.now_ms()
    segments = await when_cached(archive, lambda wait: archive.log.segment_facts(now_ms, with_times, wait))
    if not with_times:
        return segments
    return await context.loop.run_in_executor(context.cold_reads, partial(_with_file_times, archive.log, segments))


def _with_file_times(log: PartitionLog, segments: list[SegmentFacts]) -> list[SegmentFacts]:
    def aged(segment: SegmentFacts) -> SegmentFacts:
        try:
            modified_ms = log.directory.modified_ms(file_name(segment.base_offset, LOG_SUFFIX))
        except OSError:  # It was deleted or replaced meanwhile.
            return segment
        return segment._replace(largest_timestamp=min(segment.largest_timestamp, modified_ms))

    return list(map(aged, segments))


async def flush(archive: Archive) -> None:
    """Precedes each rise of the archive's end, so that no power cut takes a record or a marker that it relies on."""
    context = archive.context
    try:
        await context.flusher.flush(archive.partition, archive.log.log_end_offset)
    except KafkaStorageError:
        archive.check_current()
        if not archive.log.log_dir.space.is_short:
            raise
        # A full disk refuses the indexes, and only an upload can free it.
        if (job := archive.log.begin_flush(Scope.RECORD_FILES)) is not None:
            await context.loop.run_in_executor(context.cold_reads, job.run)
            job.complete(context.clock.now_ms())
