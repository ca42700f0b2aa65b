"""Retention and DeleteRecords. The manifest gets the new start first, then the log, and the objects are deleted last
(rules start-in-manifest and delete-below-start). The functions raise KafkaError.
"""

import logging
from collections.abc import Callable
from functools import partial

from kstore.log.partition.retention import SegmentFacts
from kstore.remote.claims import may_delete
from kstore.remote.expiry import unarchived
from kstore.remote.manifest import Manifest
from kstore.remote.outline import spans_of
from kstore.server.remote import local_log
from kstore.server.remote.archive import AT_ONCE, NEVER, Archive

logger = logging.getLogger(__name__)

ROWS_PER_STEP = 1000


async def move_start(archive: Archive, offset: int, is_allowed: Callable[[], bool] = lambda: True) -> None:
    """Deletes the records below an offset that is not above the high watermark."""
    last_batch = await local_log.batch_before(archive, offset)
    if offset > archive.log.recovery_point:
        await local_log.flush(archive)

    def decide(manifest: Manifest) -> Manifest:
        return manifest.with_start(offset, last_batch) if is_allowed() else manifest

    try:
        if (await archive.change(decide)).start_offset >= offset and is_allowed():
            archive.deleted_offset = max(archive.deleted_offset, offset)
    finally:
        archive.log.note_change()  # The next round deletes the objects, or finds out what became of the swap.


async def expire(archive: Archive) -> int:
    """Applies retention to both tiers. Returns the time of the next expiry, or AT_ONCE if it has done something."""
    context, limits = archive.context, archive.limits
    if max(limits) < 0:
        return NEVER
    _warn_of_future(archive)
    now_ms = context.clock.now_ms()

    def is_allowed() -> bool:
        """Rule current-retention holds even on a full disk, because releasing frees that."""
        return context.backend.has_current_settings and limits == archive.limits

    def local_spans(wait: bool) -> list[SegmentFacts]:
        log, end_offset = archive.log, archive.require_outline().end_offset
        segments = log.segment_facts(now_ms, limits.max_age_ms >= 0, wait)
        return unarchived(segments, end_offset, local_log.position_of(log, end_offset, wait))

    local = await local_log.when_cached(archive, local_spans)
    outline = archive.require_outline()
    spans = outline.spans + local
    if limits.first_kept_offset(spans, archive.log.high_watermark, now_ms) <= archive.start_offset:
        return limits.next_expiry_ms(spans, now_ms)
    if not is_allowed():
        return now_ms
    manifest = await archive.confirm()
    if manifest.end_offset == outline.end_offset:
        spans = spans_of(manifest.rows, ROWS_PER_STEP) + local
        offset = limits.first_kept_offset(spans, archive.log.high_watermark, now_ms)
        del manifest, spans  # Thousands of partitions may wait here.
        await move_start(archive, offset, is_allowed)
        logger.info("%s: retention applied, start_offset=%d", archive.topic_partition, archive.start_offset)
    return AT_ONCE if archive.start_offset > outline.start_offset else now_ms


def _warn_of_future(archive: Archive) -> None:
    had_warned, archive.has_warned_of_future = archive.has_warned_of_future, archive.has_future_timestamp
    if archive.has_warned_of_future and not had_warned:
        logger.warning(
            "%s: timestamp from the future in the archive, timestamp=%d. Until then retention.ms keeps this record and"
            " all later ones. DeleteRecords and retention.bytes remove them",
            archive.topic_partition,
            archive.require_outline().released_timestamp,
        )


async def delete_objects(archive: Archive) -> None:
    """An object is never deleted merely because it has no row: an upload may be about to add one."""
    start_offset = archive.start_offset
    is_unwanted = partial(may_delete, start_offset=start_offset, claim=archive.claim.number)
    await archive.files.run(lambda files: files.delete_objects(is_unwanted, start_offset), archive.shared.calls.deleter)
