"""Frees the local disk: the leader raises its local start past archived segments (rule release-last).

Followers adopt that start like any other, and each replica then deletes its segments below it.
"""

import logging
from functools import partial

from kstore.client.stores.archive_files import ArchiveFiles
from kstore.log.config import LogConfig
from kstore.log.partition.retention import SegmentFacts
from kstore.remote.envelope import DamagedArchiveError
from kstore.remote.expiry import local_limits
from kstore.remote.manifest import Manifest
from kstore.remote.rows import Row
from kstore.server.remote import local_log
from kstore.server.remote.archive import AT_ONCE, NEVER, Alarm, Archive

logger = logging.getLogger(__name__)

# One step checks about this many objects, so that a failure does not undo much work.
OBJECTS_PER_STEP = 32
# A quiet partition closes a tiny segment every hour, and would never reach its byte limit. It keeps a week of them.
SMALL_SEGMENTS = 7 * 24


def needs_space(archive: Archive, archived_offset: int) -> bool:
    """A quick look for archived records that the size of the log does not allow."""
    log = archive.log
    bound_offset = min(archived_offset, log.high_watermark)
    if bound_offset <= max(log.log_start_offset, archive.start_offset):
        return False
    if archive.may_have_full_disk:
        return True
    max_bytes = local_limits(log.config).max_bytes
    first, *later = log.segments.starting_from(log.log_start_offset)
    return log.end_of(first) <= bound_offset and 0 <= max_bytes <= sum(segment.size for segment in later)


async def release(archive: Archive) -> int:
    """Takes one step. Returns the time of the next one, or AT_ONCE if it has done something. Raises KafkaError."""
    bound_offset = min(archive.require_outline().end_offset, archive.log.high_watermark)
    if bound_offset <= max(archive.log.log_start_offset, archive.start_offset):
        return NEVER
    limits = local_limits(archive.log.config)
    segments = await local_log.segments_by_local_age(archive, with_times=limits.max_age_ms >= 0)
    segments = [each for each in segments if each.end_offset > archive.log.log_start_offset]
    now_ms, is_full = archive.context.clock.now_ms(), archive.may_have_full_disk
    offset = bound_offset if is_full else limits.first_kept_offset(segments, bound_offset, now_ms)
    offset = max(offset, _end_of_surplus(segments, archive.log.config, bound_offset))
    if offset <= max(archive.log.log_start_offset, archive.start_offset):
        return limits.next_expiry_ms(segments, now_ms)
    await release_up_to(archive, offset)
    return AT_ONCE


def _end_of_surplus(segments: list[SegmentFacts], config: LogConfig, bound_offset: int) -> int:
    """`local.retention.bytes` also limits the number of segments. Those that close by size are at least half full."""
    if config.local_retention_bytes < 0:
        return 0
    max_count = SMALL_SEGMENTS + 2 * config.local_retention_bytes // config.segment_bytes
    return max((each.end_offset for each in segments[:-max_count] if each.end_offset <= bound_offset), default=0)


async def release_up_to(archive: Archive, offset: int) -> None:
    rows = (await archive.confirm()).rows.between(archive.log.log_start_offset, offset, OBJECTS_PER_STEP)
    if not rows:
        return
    for row in rows:
        try:
            await archive.files.run(partial(_verify, row), archive.shared.calls.uploader)
        except DamagedArchiveError as error:
            if row.end_offset <= archive.start_offset:  # Its records were deleted meanwhile.
                continue
            await archive.change(partial(_cut_before, row))
            archive.forget_cached()
            archive.raise_alarm(Alarm.CUT, f"{error}; its local records are uploaded again")
            raise
    # The checks take a while, in which another leader may have cut these rows.
    manifest = await archive.confirm()
    archive.raise_local_start(rows[-1].end_offset)
    archive.adopt(manifest)
    logger.info("%s: released, local_start_offset=%d", archive.topic_partition, archive.log.log_start_offset)


def _verify(row: Row, files: ArchiveFiles) -> None:
    files.verify(row, in_full=not files.store.has_tls)


def _cut_before(row: Row, manifest: Manifest) -> Manifest:
    """The same records are uploaded again, so the producers stay."""
    return manifest.cut(max(row.first_offset, manifest.start_offset))._replace(producers=manifest.producers)
