"""Recognizes the files of a log directory by their names, and reads the small ones.

<log directory>/                 meta.properties, checkpoints, bootstrap.checkpoint
    <topic>-<partition>/         segments, indexes, snapshots, leader-epoch-checkpoint, partition.metadata
    <topic>-<n>.<id>-delete/     partitions being deleted (-delete), moved in (-future) or stray (-stray)
"""

import os
from collections.abc import Iterator
from typing import NamedTuple

from kstore.errors import CorruptRecordError
from kstore.log.file_table import (
    BOOTSTRAP_CHECKPOINT,
    CLEAN_SHUTDOWN_FILE,
    CLEANER_OFFSET_CHECKPOINT,
    HIGH_WATERMARK_CHECKPOINT,
    INCARNATION_FILE,
    LEADER_EPOCH_CHECKPOINT,
    LOG_START_OFFSET_CHECKPOINT,
    META_PROPERTIES,
    PARTITION_METADATA,
    QUORUM_STATE,
    RECOVERY_POINT_CHECKPOINT,
    is_desktop_file,
)
from kstore.log.segment.transaction_index import ENTRY as TXN_ENTRY
from kstore.log.segment.transaction_index import AbortedTxn
from kstore.log.storage.checkpoint_file import TXN_INDEX_SUFFIX
from kstore.log.storage.directory import (
    CLEANED_SUFFIX,
    DAMAGED_SUFFIX,
    DELETED_SUFFIX,
    LOG_SUFFIX,
    OFFSET_INDEX_SUFFIX,
    SNAPSHOT_SUFFIX,
    SWAP_SUFFIX,
    TIME_INDEX_SUFFIX,
    offset_of,
    parse_partition_dir_name,
)
from kstore.model import TopicPartition

KRAFT_SNAPSHOT_SUFFIX = ".checkpoint"

# Kinds of files, with the names for `--only`.
SEGMENT = "log"
OFFSET_INDEX = "index"
TIME_INDEX = "timeindex"
TXN_INDEX = "txnindex"
PRODUCER_SNAPSHOT = "snapshot"
KRAFT_SNAPSHOT = "checkpoint"
LEADER_EPOCHS = "epochs"
OFFSETS = "offsets"
PROPERTIES = "properties"
OTHER = "other"

KINDS = {
    LOG_SUFFIX: SEGMENT,
    OFFSET_INDEX_SUFFIX: OFFSET_INDEX,
    TIME_INDEX_SUFFIX: TIME_INDEX,
    TXN_INDEX_SUFFIX: TXN_INDEX,
    SNAPSHOT_SUFFIX: PRODUCER_SNAPSHOT,
    KRAFT_SNAPSHOT_SUFFIX: KRAFT_SNAPSHOT,
}
KINDS_BY_NAME = {
    LEADER_EPOCH_CHECKPOINT: LEADER_EPOCHS,
    RECOVERY_POINT_CHECKPOINT: OFFSETS,
    LOG_START_OFFSET_CHECKPOINT: OFFSETS,
    HIGH_WATERMARK_CHECKPOINT: OFFSETS,
    CLEANER_OFFSET_CHECKPOINT: OFFSETS,
    META_PROPERTIES: PROPERTIES,
    PARTITION_METADATA: PROPERTIES,
    QUORUM_STATE: PROPERTIES,
    CLEAN_SHUTDOWN_FILE: OTHER,
    INCARNATION_FILE: PROPERTIES,
    BOOTSTRAP_CHECKPOINT: KRAFT_SNAPSHOT,
}
ALL_KINDS = (*dict.fromkeys((*KINDS.values(), *KINDS_BY_NAME.values())),)
# Suffixes of rewritten and deleted files (LogFileUtils.java), and of a damaged end that was set aside.
STATES = (DELETED_SUFFIX, CLEANED_SUFFIX, SWAP_SUFFIX, DAMAGED_SUFFIX)
# Enough for a snapshot of five million producers. No valid file is larger.
SMALL_FILE_BYTES = 256 * 1024 * 1024
USUAL_BYTES = 64 * 1024


class LogFile(NamedTuple):
    """One file: its path, its name in the output, and the parts of its name."""

    path: str
    label: str
    kind: str
    base_offset: int  # -1 if the name has none
    state: str  # "" or one of STATES
    partition: TopicPartition | None


def describe_file(path: str, label: str, partition: TopicPartition | None = None) -> LogFile:
    """Describes the file at `path` by its name."""
    name = os.path.basename(path)
    state = next((suffix for suffix in STATES if name.endswith(suffix)), "")
    plain = name.removesuffix(state)
    kind = KINDS_BY_NAME.get(plain)
    base_offset = offset_of(plain)
    if kind is None:
        kind = KINDS.get(os.path.splitext(plain)[1], OTHER)
        if kind == KRAFT_SNAPSHOT:
            digits = plain.split("-", 1)[0]
            base_offset = int(digits) if digits.isdecimal() and digits.isascii() else -1
        if base_offset < 0:
            kind = OTHER
    return LogFile(path, label, kind, base_offset, state, partition)


def file_names(directory: str) -> list[str]:
    with os.scandir(directory) as entries:
        names = [entry.name for entry in entries if not entry.is_dir(follow_symlinks=False)]
    return sorted(name for name in names if not is_desktop_file(name))


def directory_names(directory: str) -> list[str]:
    """The partition directories in `directory`, ordered by topic and partition."""
    with os.scandir(directory) as entries:
        names = [entry.name for entry in entries if entry.is_dir()]
    found = [(partition, name) for name in names if (partition := parse_partition_dir_name(name)) is not None]
    return [name for _, name in sorted(found)]


def is_partition_dir(path: str) -> bool:
    """True for a partition's directory. A log directory may have such a name too, but contains partitions or
    meta.properties."""
    if parse_partition_dir_name(os.path.basename(os.path.realpath(path))) is None:
        return False
    return not directory_names(path) and META_PROPERTIES not in file_names(path)


def is_log_dir(path: str) -> bool:
    return bool(directory_names(path)) or any(name in KINDS_BY_NAME for name in file_names(path))


def partition_files(directory: str, prefix: str = "") -> list[LogFile]:
    """The files of a partition, ordered by segment."""
    partition = parse_partition_dir_name(os.path.basename(os.path.realpath(directory)))
    files = [
        describe_file(os.path.join(directory, name), os.path.join(prefix, name), partition)
        for name in file_names(directory)
    ]
    order = {kind: number for number, kind in enumerate(ALL_KINDS)}
    return sorted(files, key=lambda file: (file.base_offset, order[file.kind], file.label))


def read_small_file(path: str) -> bytes:
    """Reads a file. Raises CorruptRecordError if it is too large, OSError."""
    with open(path, "rb") as file:
        content = file.read(USUAL_BYTES)  # A read allocates all that it asks for.
        if len(content) == USUAL_BYTES:
            content += file.read(SMALL_FILE_BYTES)
    if len(content) > SMALL_FILE_BYTES:
        raise CorruptRecordError(f"more than {SMALL_FILE_BYTES} bytes, too large for this kind of file")
    return content


def txn_index_entries(path: str) -> Iterator[tuple[int, AbortedTxn]]:
    """Each entry with its version. Raises CorruptRecordError after the last whole entry if bytes remain, OSError."""
    content = read_small_file(path)
    whole = len(content) - len(content) % TXN_ENTRY.size
    for version, *fields in TXN_ENTRY.iter_unpack(content[:whole]):
        yield version, AbortedTxn(*fields)
    if whole < len(content):
        raise CorruptRecordError(f"{len(content) - whole} bytes at the end are an incomplete entry")
