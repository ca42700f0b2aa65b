"""Records below the log start that share their segment with later ones.

Retention deletes only whole segments, so in Kafka they may stay in the file for ever. Here the cleaner trims such a
segment `segment.ms` after the first deletion in it. Most segments are gone by then, and a program that deletes every
minute causes one copy in that time. The time is stored without an fsync, so that restarts do not put it off:

    .kstore_deleted     log start offset, space, time in ms; the time is -1 after the trim
"""

from contextlib import suppress

from kstore.log.partition.log_state import DeletedHead, LogState
from kstore.log.storage.directory import DELETED_HEAD_FILE
from kstore.model import LONG_MAX

TRIMMED = -1
NO_HEAD = DeletedHead(0, TRIMMED)


def note(log: LogState, now_ms: int) -> bool:
    """Starts the time if the log start has moved into a segment. True if that has written the file."""
    segment = log.segments.floor(log.log_start_offset)
    if segment is None or segment.base_offset == log.log_start_offset or not segment.size:
        return False
    if log.deleted_head is None:
        log.deleted_head = _read(log)
    is_trimmed = log.deleted_head == (log.log_start_offset, TRIMMED)
    if is_trimmed or (_is_waiting(log, log.deleted_head) and log.deleted_head.since_ms <= now_ms):
        return False
    _store(log, DeletedHead(log.log_start_offset, now_ms))
    return True


def due_ms(log: LogState) -> int:
    """The time at which the segment with the log start is to be trimmed, or LONG_MAX."""
    head = log.deleted_head
    return head.since_ms + log.config.segment_ms if head is not None and _is_waiting(log, head) else LONG_MAX


def on_trimmed(log: LogState, log_start_offset: int) -> None:
    _store(log, DeletedHead(log_start_offset, TRIMMED))


def _is_waiting(log: LogState, head: DeletedHead) -> bool:
    segment = log.segments.floor(log.log_start_offset)
    return (
        head.since_ms != TRIMMED and segment is not None and segment.base_offset < head.offset <= log.log_start_offset
    )


def _read(log: LogState) -> DeletedHead:
    try:
        offset, since_ms = map(int, (log.directory.read_file(DELETED_HEAD_FILE) or b"").split())
    except (OSError, ValueError):
        return NO_HEAD
    return DeletedHead(offset, since_ms)


def _store(log: LogState, head: DeletedHead) -> None:
    log.deleted_head = head
    with suppress(OSError):  # the time then starts again with the next process
        log.directory.write_file(DELETED_HEAD_FILE, b"%d %d\n" % head)
