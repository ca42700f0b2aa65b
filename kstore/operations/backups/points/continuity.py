"""Refuses a source that does not continue the newest point, because its points would displace better ones."""

import os
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress

from kstore.embedded.reading.reader import batch_from
from kstore.embedded.readonly.source import ReadonlySource
from kstore.log.dirs.contents import partitions_in
from kstore.log.dirs.meta_properties import read_meta_properties
from kstore.log.file_table import LOG_ID_FILE, PARTITION_METADATA
from kstore.log.log_id import keep_log_id, read_log_id, read_restore_id
from kstore.log.recoveries import Kind
from kstore.log.storage.cleaner_notes import read_notes
from kstore.log.storage.directory import DiskDirectory
from kstore.operations.backups.pins import ChangedError
from kstore.operations.backups.points.layout import File, LogEntry
from kstore.operations.backups.source import SourceLog
from kstore.operations.forwarding.sender import keep_sender_id

NEW_PREFIX = "The backup was not changed. To back this source up too, name a new prefix"
AFTER_RESTORE, OVER_THE_NETWORK = "after restore", "over the network"


class NotContinuedError(ChangedError):
    """A compaction that has just replaced a segment may look the same, so the backup is tried again for a moment."""

    def __init__(self, text: str) -> None:
        super().__init__(f"{text}. {NEW_PREFIX}", patience_s=1)


def identity_of(roots: Sequence[str]) -> str:
    """A restored directory differs from its original, so that the two never write the same backup."""
    if (owner := next(filter(None, map(read_meta_properties, roots)), None)) is not None:
        words = ["cluster", owner.cluster_id]
    else:
        words = ["log", *(_own_id(f"{roots[0]}/{name}") for name in partitions_in(roots[0])[:1])]
    for restore_id in filter(None, map(read_restore_id, roots)):
        words += [AFTER_RESTORE, restore_id]
    return " ".join(words)


def _own_id(path: str) -> str:
    """Empty for a partition that was copied out of a broker's directory."""
    is_partition = os.path.exists(f"{path}/{PARTITION_METADATA}") and not os.path.exists(f"{path}/{LOG_ID_FILE}")
    return "" if is_partition else read_log_id(path) or ""


def original_of(identity: str) -> str:
    """The part of an identity that a restore keeps."""
    return identity.partition(f" {AFTER_RESTORE} ")[0].removesuffix(f" {OVER_THE_NETWORK}")


def keep_identity(roots: Sequence[str]) -> None:
    """The id of a single log would otherwise change after many crashes. Only the log's owner writes into it."""
    for root in () if any(map(read_meta_properties, roots)) else roots:
        for path in (f"{root}/{name}" for name in partitions_in(root)):
            with suppress(OSError):
                if os.stat(path).st_uid == os.geteuid():
                    if not os.path.exists(f"{path}/{PARTITION_METADATA}"):
                        keep_sender_id(path)  # A forwarder would otherwise use the stored id, which clones share.
                    keep_log_id(path)


def entry_of(log: SourceLog, before: LogEntry | None) -> LogEntry:
    inode, is_truncating = os.stat(log.path).st_ino, _has_new_truncation(log, before)
    return LogEntry(log.start_offset, log.clean_offset, inode, tuple(log.recoveries), is_truncating)


def _has_new_truncation(log: SourceLog, before: LogEntry | None) -> bool:
    known = before.recoveries if before else ()
    return any(each.kind == Kind.TRUNCATION and each not in known for each in log.recoveries)


def check_continued(log: SourceLog, before: LogEntry, segments: Mapping[str, File], address: str) -> None:
    """For a log whose last segments are no longer those of the newest point. Raises NotContinuedError."""
    was_truncating = before.is_truncating and before.recoveries[-1] in log.recoveries
    if (was_truncating or _has_new_truncation(log, before)) and os.stat(log.path).st_ino == before.inode:
        return
    # The checkpoint learns of a compaction only later.
    clean_offset = max(log.clean_offset, read_notes(DiskDirectory(log.path)).clean_offset)
    end_offset = max(each.next_offset for each in segments.values())
    last = max((each for each in segments.values() if each.size), key=lambda each: each.next_offset, default=None)
    with closing(ReadonlySource(log.root, log.name)) as found:
        start_offset, found_end = found.bounds_of_files()
        is_continued = found_end >= end_offset
        # Compaction and the removal of deleted records rewrite batches.
        if is_continued and last is not None and last.next_offset > max(start_offset, clean_offset):
            batch = batch_from(found.fetch, last.next_offset - 1)
            is_continued = batch is not None and (batch.crc == last.last_crc or batch.base_offset <= start_offset > 0)
    if not is_continued:
        raise NotContinuedError(
            f"{log.path} does not continue the records in {address}, which end at offset {end_offset}. It is an older"
            " copy, is damaged, or has lost records"
        )
