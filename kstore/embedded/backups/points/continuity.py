"""Refuses a source that does not continue the newest point, because its points would displace better ones."""

import os
from collections.abc import Mapping

from kstore.embedded.backups.pins import ChangedError
from kstore.embedded.backups.points.layout import File, LogEntry
from kstore.embedded.backups.source import Content, Source, SourceLog
from kstore.embedded.reading.reader import batch_from
from kstore.embedded.readonly.log import ReadonlyLog
from kstore.log.file_table import LOG_ID_FILE, RESTORED_FILE
from kstore.log.recoveries import Kind
from kstore.log.storage.checkpoint_file import read_file

NEW_PREFIX = "The backup was not changed. To back this source up too, name a new prefix"


class NotContinuedError(ChangedError):
    """A compaction that has just replaced a segment may look the same, so the backup is tried again for a moment."""

    def __init__(self, text: str) -> None:
        super().__init__(f"{text}. {NEW_PREFIX}", patience_s=1)


def identity_of(source: Source, content: Content) -> str:
    """A restored directory differs from its original, so that the two never write the same backup."""
    if source.owner is not None:
        words = ["cluster", source.owner.cluster_id]
    else:
        words = ["log", content.logs[0].small_files.get(LOG_ID_FILE, b"").decode("latin-1").strip()]
    for mark in filter(None, (read_file(f"{root}/{RESTORED_FILE}") for root in source.roots)):
        words += ["after restore", mark.decode("latin-1").strip()]
    return " ".join(words)


def check_continued(log: SourceLog, before: LogEntry, segments: Mapping[str, File], address: str) -> None:
    """For a log whose last segments are no longer those of the newest point. Raises NotContinuedError."""
    known_ids = {each.id for each in before.recoveries}
    was_truncated = any(each.kind == Kind.LOSS and each.id not in known_ids for each in log.recoveries)
    if was_truncated and os.stat(log.path).st_ino == before.inode:
        return
    end_offset = max(each.next_offset for each in segments.values())
    last = max((each for each in segments.values() if each.size), key=lambda each: each.next_offset, default=None)
    with ReadonlyLog(log.root, log.name) as found:
        start_offset, found_end = found._bounds_of_files()
        is_continued = found_end >= end_offset
        # Compaction and the removal of deleted records rewrite batches.
        if is_continued and last is not None and last.next_offset > max(start_offset, log.clean_offset):
            batch = batch_from(found._fetch, last.next_offset - 1)
            is_continued = batch is not None and (batch.crc == last.last_crc or batch.base_offset <= start_offset > 0)
    if not is_continued:
        raise NotContinuedError(
            f"{log.path} does not continue the records in {address}, which end at offset {end_offset}. It is an older"
            " copy, is damaged, or has lost records"
        )
