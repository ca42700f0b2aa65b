"""A partition's files as they are. Opening them as a log could cut off damage, so they are only read."""

import io
import os
from collections.abc import Iterator
from contextlib import closing, suppress

from kstore._native.batches.batch import RecordBatch
from kstore.cli.logs.checks.directory_check import DirectoriesCheck
from kstore.cli.logs.checks.findings import Findings
from kstore.cli.logs.files import CLEAN_SHUTDOWN, directory_names, is_partition_dir
from kstore.cli.terminal.progress import Progress
from kstore.log.checks.batches import walk
from kstore.log.checks.survey import Subject
from kstore.log.partition.leader_epoch import LeaderEpochCache
from kstore.log.storage.checkpoint_file import (
    LOG_START_OFFSET_CHECKPOINT,
    RECOVERY_POINT_CHECKPOINT,
    CorruptCheckpointError,
)
from kstore.log.storage.directory import (
    LOG_SUFFIX,
    PARTITION_METADATA,
    DiskDirectory,
    file_name,
    offset_of,
    parse_partition_dir_name,
    parse_partition_metadata,
    partition_dir_name,
)
from kstore.model import LONG_MAX


class StoredLog:
    """`end_offset` is LONG_MAX if it is not known. Methods raise OSError."""

    def __init__(self, path: str, *, start_offset: int, end_offset: int, is_compacted: bool | None) -> None:
        self.directory = DiskDirectory(path)
        self.name = os.path.basename(path)
        self.start_offset = start_offset
        self.is_compacted = is_compacted
        self.topic_id = parse_partition_metadata(self.directory.read_file(PARTITION_METADATA) or b"")
        epochs = LeaderEpochCache(self.directory)
        with suppress(CorruptCheckpointError):  # The next start rebuilds it.
            epochs.load()
        bases = [offset_of(name) for name in self.directory.names() if name == file_name(offset_of(name), LOG_SUFFIX)]
        bases = [base for base in bases if base <= LONG_MAX]
        self.segments = [
            Subject(
                path, base, end, self.directory.size_of(file_name(base, LOG_SUFFIX)), end < LONG_MAX, epochs.entries
            )
            for base, end in zip(bases, [*bases[1:], end_offset], strict=False)
        ]

    def batches(self, offset: int) -> Iterator[RecordBatch]:
        """The batches with a valid CRC, from the one with this offset on."""
        for segment in [each for each in self.segments if each.end_offset > offset]:
            with closing(
                self.directory.open_records(file_name(segment.base_offset, LOG_SUFFIX), writable=False)
            ) as file:
                for _, found in walk(file):
                    if isinstance(found, RecordBatch) and found.last_offset >= offset and found.is_crc_valid():
                        yield found


def root_of(path: str) -> str:
    return os.path.dirname(os.path.realpath(path)) if is_partition_dir(path) else path


def stored_logs(path: str) -> dict[str, StoredLog]:
    """The partitions of a log directory, or the one at `path`, by name. Raises OSError."""
    root, logs = root_of(path), {}
    facts = DirectoriesCheck(Findings(io.StringIO()), Progress("", 0, enabled=False))
    facts.read_metadata(root)
    starts = facts.read_offsets(root, LOG_START_OFFSET_CHECKPOINT)
    is_clean = os.path.exists(os.path.join(root, CLEAN_SHUTDOWN))
    ends = facts.read_offsets(root, RECOVERY_POINT_CHECKPOINT) if is_clean else {}
    for name in directory_names(root) if root == path else [os.path.basename(os.path.realpath(path))]:
        if (key := parse_partition_dir_name(name)) is not None and name == partition_dir_name(key):
            logs[name] = StoredLog(
                os.path.join(root, name),
                start_offset=starts.get(key, 0),
                end_offset=ends.get(key) or LONG_MAX,
                is_compacted=facts.is_compacted(root, key),
            )
    return logs
