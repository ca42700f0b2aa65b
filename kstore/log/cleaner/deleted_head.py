"""Records below the log start that share their segment with later ones.

Retention deletes only whole segments, so in Kafka they may stay in the file for ever. Here the cleaner trims such a
segment `segment.ms` after the first deletion in it. Most segments are gone by then, and a program that deletes every
minute causes one copy in that time. The time is in the log's `cleaner_notes`, so that restarts do not put it off.
"""

from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.cleaner_notes import TRIMMED
from kstore.model import LONG_MAX


def note(log: PartitionLog, now_ms: int) -> bool:
    """Starts the time if the log start has moved into a segment. True if that has written the notes."""
    if due_ms(log) <= now_ms + log.config.segment_ms:
        return False
    notes, segment = log.cleaner_notes, log.segments.floor(log.log_start_offset)
    if segment is None or segment.base_offset == log.log_start_offset or not segment.size:
        return False
    if notes.deleted_offset == log.log_start_offset and notes.deleted_ms == TRIMMED:
        return False
    log.store_cleaner_notes(notes._replace(deleted_offset=log.log_start_offset, deleted_ms=now_ms))
    return True


def due_ms(log: PartitionLog) -> int:
    """The time at which the segment with the log start is to be trimmed, or LONG_MAX."""
    notes = log.cleaner_notes
    segment = None if notes.deleted_ms == TRIMMED else log.segments.floor(log.log_start_offset)
    is_waiting = segment is not None and segment.base_offset < notes.deleted_offset <= log.log_start_offset
    return notes.deleted_ms + log.config.segment_ms if is_waiting else LONG_MAX


def on_trimmed(log: PartitionLog, log_start_offset: int) -> None:
    log.store_cleaner_notes(log.cleaner_notes._replace(deleted_offset=log_start_offset, deleted_ms=TRIMMED))
