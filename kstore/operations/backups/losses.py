"""Compares the source with the previous backup, which may have the only copy of records that the source has lost."""

import os
from collections.abc import Mapping
from itertools import pairwise

from kstore.embedded.reading.places import stored_at
from kstore.embedded.readonly.log import ReadonlyLog
from kstore.embedded.readonly.source import ReadonlySource
from kstore.errors import BackupError
from kstore.log.dirs.contents import partitions_in
from kstore.log.file_table import PARTITION_METADATA
from kstore.log.storage.checkpoint_file import read_file
from kstore.log.storage.directory import offset_of
from kstore.model import LONG_MAX
from kstore.operations.backups.pins import ChangedError, list_segments
from kstore.operations.backups.source import Content, SourceLog


def check_continued(root: str, target: str) -> None:
    """A log that has lost its end, or a new one without a topic id, must not replace the only copy of records."""
    for name in sorted({*partitions_in(target)} & {*partitions_in(root)}):
        with ReadonlyLog(ReadonlySource(target, name)) as old, ReadonlyLog(ReadonlySource(root, name)) as new:
            if read_file(f"{old.path}/{PARTITION_METADATA}") != read_file(f"{new.path}/{PARTITION_METADATA}"):
                continue
            landmarks = filter(None, [*old.read(limit=1), stored_at(old._source, old.end_offset - 1)])
            differs = any(stored_at(new._source, each.offset) not in (None, each) for each in landmarks)
            if differs or new.end_offset < old.end_offset:
                raise BackupError(
                    f"{new.path} does not continue the records in {target}. It was truncated, is damaged, or is"
                    " another source: name a new directory"
                )


def deleted_topics(content: Content, target: str) -> list[str]:
    """The topics that have records in the previous backup, and were deleted or recreated since."""
    topic_ids = {log.name: log.small_files.get(PARTITION_METADATA) for log in content.logs}
    return sorted(
        {
            name.topic
            for name in partitions_in(target)
            if name not in topic_ids or topic_ids[name] != read_file(f"{target}/{name}/{PARTITION_METADATA}")
            if _has_records(f"{target}/{name}", range(LONG_MAX))
        }
    )


def check_segments(log: SourceLog, target: str, previous: Mapping[str, str]) -> None:
    """Raises ChangedError for a gap that no compaction has made. `previous` has the segments of the manifest.

    The cleaner removes a segment only by merging it into the one before it, which becomes a new file.
    """
    directory = f"{target}/{log.name}"
    if not previous or read_file(f"{directory}/{PARTITION_METADATA}") != log.small_files.get(PARTITION_METADATA):
        return
    for pin, following in pairwise(log.pins):
        name = os.path.basename(pin.path)
        version, _, end = previous.get(f"{log.name}/{name}", "").rpartition(" ")
        if not version or following.base_offset <= log.start_offset:
            continue
        if gap := range(int(end), following.base_offset):
            is_lost = version == pin.version and _has_records(directory, gap)
        else:
            is_lost = pin.was_written_since(version) and pin.size < os.path.getsize(f"{directory}/{name}")
        if is_lost:
            text = f"{log.path} has lost records below offset {following.base_offset} that {target} has"
            raise ChangedError(f"{text}: restore them, or name a new directory", patience_s=0)


def _has_records(directory: str, base_offsets: range) -> bool:
    names = (name for name, _ in list_segments(directory) if offset_of(name) in base_offsets)
    return any(os.path.getsize(f"{directory}/{name}") for name in names)
