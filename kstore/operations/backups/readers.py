"""Keeps the queues and cursors of a backup from being ahead of its logs.

After a power cut a reader's file may name records that the log has lost, until the reader next runs. The backup has no
list of recoveries from which the reader could learn that, so its copy gets the place at which it would continue.
"""

import os
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

from kstore.embedded.queues.finished import reader_files
from kstore.embedded.queues.stored_queue import read_queue
from kstore.embedded.reading.cursor_commit import cursor_lines
from kstore.embedded.reading.cursor_file import parse_commit
from kstore.embedded.reading.places import place_at
from kstore.embedded.readonly.source import ReadonlySource
from kstore.log.recoveries import NO_RECOVERY, Kind, Recovery, lost_offset
from kstore.log.storage.directory import DiskDirectory
from kstore.log.storage.reader_files import QUEUE_MAGIC
from kstore.model import TopicPartition


def forget_lost_records(directory: str, name: TopicPartition, recoveries: Sequence[Recovery]) -> None:
    """`directory` is the complete new copy, and `recoveries` are those of the source. Raises KstoreError, OSError."""
    if not recoveries:
        return
    with closing(ReadonlySource(directory, name)) as source:
        for path in reader_files(source):
            if (changed := _without_lost_records(path, recoveries, source)) is not None:
                Path(path).write_bytes(changed)
                DiskDirectory(os.path.dirname(path)).sync_file(os.path.basename(path))


def _without_lost_records(path: str, recoveries: Sequence[Recovery], source: ReadonlySource) -> bytes | None:
    """None if the file needs no change."""
    stored, name = Path(path).read_bytes(), str(source.topic_partition)
    if stored.split(b" ", 3)[2:3] != [name.encode()]:
        return None
    if stored.startswith(QUEUE_MAGIC):
        queue = read_queue(path, source)
        if (offset := _lost_offset(recoveries, source, queue.recovery_id, queue.deliveries.end_offset)) is None:
            return None
        queue.cut_at(offset)
        return queue.content
    commit = parse_commit(stored, path, name)
    if commit is None or (offset := _lost_offset(recoveries, source, commit.recovery_id, commit.place.offset)) is None:
        return None
    return cursor_lines(name, *place_at(source, offset), NO_RECOVERY)


def _lost_offset(
    recoveries: Sequence[Recovery], source: ReadonlySource, recovery_id: int, end_offset: int
) -> int | None:
    """The end of the backup counts as one more crash, because the source may not have been recovered yet."""
    own = recoveries[-1]._replace(id=-1, kind=Kind.CRASH, end_offset=source.bounds()[1])
    return lost_offset([*recoveries, own], recovery_id, end_offset)
