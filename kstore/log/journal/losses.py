"""Notes in the partitions what only a journal proves to be lost, before the replay removes it (rule known-loss)."""

import os
from contextlib import suppress

from kstore.log.file_table import LOG_START_OFFSET_CHECKPOINT, TIERED_FILE
from kstore.log.journal.contents import Contents
from kstore.log.journal.fit import JournaledLog
from kstore.log.partition.gaps import store_interrupted_start
from kstore.log.partition.known_loss import mark_removed
from kstore.log.partition.leader_epoch import LeaderEpochCache
from kstore.log.recoveries import raise_flushed_offset
from kstore.log.storage.cached_file import stored_offset
from kstore.log.storage.checkpoint_file import CorruptCheckpointError
from kstore.log.storage.directory import (
    DIR_SUFFIXES,
    LOG_SUFFIX,
    SWAP_SUFFIX,
    DiskDirectory,
    offset_of,
    parse_partition_dir_name,
)
from kstore.model import METADATA_TOPIC


def note_losses(root: str, contents: Contents, misfits: list[JournaledLog]) -> None:
    """A copy proves nothing, because its files may be from different times. Raises OSError."""
    if contents.is_copy or contents.is_outdated:
        return
    for log in misfits:
        if log.runs:
            raise_flushed_offset(log.directory, log.runs[-1].end_offset)
    for entry in list(os.scandir(root)) if contents.has_stored_starts else ():
        is_partition = parse_partition_dir_name(entry.name) is not None and not entry.name.endswith(DIR_SUFFIXES)
        if is_partition and entry.is_dir():
            _note_removed_head(DiskDirectory(entry.path))


def _note_removed_head(directory: DiskDirectory) -> None:
    """The broker that wrote the journal has kept rule start-before-unlink, so retention explains no higher start."""
    names = directory.names()
    bases = [offset_of(name) for name in names if name.endswith((LOG_SUFFIX, LOG_SUFFIX + SWAP_SUFFIX))]
    first_base_offset = min(bases, default=0)
    if first_base_offset <= 0 or TIERED_FILE in names or directory.path.endswith(f"/{METADATA_TOPIC}-0"):
        return
    store_interrupted_start(directory, names)
    epochs = LeaderEpochCache(directory)
    with suppress(CorruptCheckpointError):  # Loading rebuilds the file.
        epochs.load()
    if epochs.may_start_below(first_base_offset):
        start_offset = max(epochs.entries[0].start_offset, stored_offset(directory.path, LOG_START_OFFSET_CHECKPOINT))
        if start_offset < first_base_offset:
            mark_removed(directory, start_offset)
