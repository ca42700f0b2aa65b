"""Reads the metadata log when a broker starts: the newest snapshot, then the records behind it.

A crash may leave an incomplete batch at the end. It is removed, because it was never acknowledged. Damage anywhere else
stops the start, because recovery would truncate committed records (KafkaMetadataLog.scala, LogLoader.scala). So does
an end below the flushed offset that the broker has noted in `.kstore_recoveries`.
"""

import mmap
import os
from contextlib import closing

from kstore._native.batches.batch import HEADER_SIZE, LOG_OVERHEAD, iter_batches
from kstore._native.storage.file_records import FileRecords
from kstore.cluster.image import ClusterImage
from kstore.cluster.metadata_log.metadata_replay import MetadataReplay
from kstore.cluster.metadata_log.quorum_state import read_quorum_state
from kstore.cluster.metadata_log.snapshot import find_snapshots, read_batches
from kstore.errors import CorruptRecordError
from kstore.log.file_table import RECOVERIES_FILE
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.recoveries import read_flushed_offset

READ_BYTES = 1024 * 1024
MAGIC_AT = 16  # position of a batch's magic byte, which is 2


def load(log: PartitionLog, replay: MetadataReplay, *, now_ms: int) -> int:
    """Reads the newest snapshot and the log behind it. Returns the size of the batches that are in no snapshot.

    Raises CorruptRecordError, UnsupportedVersionError, ConfigError, KafkaStorageError.
    """
    snapshots = find_snapshots(log.directory.path)
    offset = 0
    if snapshots:
        newest = snapshots[-1]
        offset = newest.offset
        for batch in read_batches(os.path.join(log.directory.path, newest.name)):
            replay.batch(batch)
        replay.offset, replay.epoch = newest.offset - 1, newest.epoch
        if newest > (max(0, log.latest_epoch), log.log_end_offset):
            # Finish replacing the log by this snapshot, which a crash interrupted (KafkaMetadataLog.scala).
            log.truncate_fully_and_start_at(newest.offset, now_ms=now_ms)
    if offset < log.log_start_offset:
        raise CorruptRecordError(
            f"{log.directory.path}: the log begins at {log.log_start_offset}, its newest snapshot ends at {offset}"
        )
    size = 0
    while offset < log.log_end_offset:
        found = log.read(offset, max_bytes=READ_BYTES)
        data = found.records if isinstance(found.records, bytes) else found.records.read()
        for batch in iter_batches(data, allow_partial_tail=True):
            if batch.last_offset >= offset:
                batch.ensure_valid()
                replay.batch(batch)
                offset = batch.next_offset
                size += batch.size_in_bytes
    log.update_high_watermark(log.log_end_offset)
    return size


def mentions(directory: str, text: bytes) -> bool:
    """True if a segment or snapshot has these bytes. It is much faster than `read_image`. Raises OSError."""
    for name in os.listdir(directory):
        path = os.path.join(directory, name)
        if name.endswith((".log", ".checkpoint")) and os.path.getsize(path):
            # FUSE with direct_io refuses a shared mapping.
            with open(path, "rb") as file, mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE, mmap.PROT_READ) as content:
                if content.find(text) >= 0:
                    return True
    return False


def read_image(directory: str, node_id: int | None = None) -> ClusterImage:
    """The image that `load` would give, without a change to the files. Raises the errors of `load`, OSError.

    With `node_id`, that node must be able to start: it is the only voter, and the log has its flushed end.
    """
    check_for_damage(directory, needs_flushed_end=node_id is not None)
    replay = MetadataReplay(directory, node_id=node_id)
    if node_id is not None and (quorum := read_quorum_state(directory)):
        replay.check_voters(quorum.voters)
    for newest in find_snapshots(directory)[-1:]:
        for batch in read_batches(os.path.join(directory, newest.name)):
            replay.batch(batch)
        replay.offset = newest.offset - 1
    for name in _segment_names(directory):
        with closing(FileRecords(os.path.join(directory, name), writable=False)) as records:
            position = 0
            for header in records.check():
                if header.last_offset > replay.offset:
                    replay.batch(next(iter_batches(records.read(position, header.size_in_bytes))))
                position += header.size_in_bytes
    return replay.image()


def _segment_names(directory: str) -> list[str]:
    return sorted(name for name in os.listdir(directory) if name.endswith(".log") and name[:-4].isdecimal())


def check_for_damage(directory: str, *, needs_flushed_end: bool = False) -> None:
    """Raises CorruptRecordError with file and position if the log is damaged, so that recovery truncates no committed
    record.

    An incomplete batch at the end is no damage, because a crash leaves one. Invalid bytes before a valid batch are
    damage. So is a gap between offsets, or an epoch below the previous one, because the CRC does not cover these
    fields.
    """
    flushed_offset = read_flushed_offset(directory) if needs_flushed_end else 0  # First, because a broker may append.
    names = _segment_names(directory)
    offset, epoch = int(names[0][:-4]) if names else 0, 0
    for name in names:
        path = os.path.join(directory, name)
        records = FileRecords(path, writable=False)
        try:
            checked = records.check()
            for batch in checked:
                if batch.base_offset != offset or batch.partition_leader_epoch < epoch:
                    raise CorruptRecordError(
                        f"{path} is damaged: the batch that ends at position {checked.valid_bytes} has offset"
                        f" {batch.base_offset} and epoch {batch.partition_leader_epoch}, not {offset} and {epoch}"
                        " or above"
                    )
                offset, epoch = batch.next_offset, batch.partition_leader_epoch
            if checked.error is None:
                continue
            position = checked.valid_bytes
            if name != names[-1] or has_batch_after(records, position):
                raise CorruptRecordError(f"{path} is damaged at position {position}: {checked.error}")
        finally:
            records.close()
    if offset < flushed_offset:
        _refuse_lost_end(directory, range(offset, flushed_offset))


def _refuse_lost_end(directory: str, lost: range) -> None:
    """Rule known-loss. It does not apply if a snapshot has the records."""
    proof = os.path.join(directory, RECOVERIES_FILE)
    if any(each.offset >= lost.stop for each in find_snapshots(directory)):
        return
    raise CorruptRecordError(
        f"{directory} has lost offsets {lost.start} to {lost.stop - 1}, the latest changes to topics, settings, users"
        " or ACLs. Put its files back, or restore that directory from a backup. To start without these changes"
        f" instead, delete {proof}"
    )


def has_batch_after(records: FileRecords, position: int) -> bool:
    """True if a valid batch begins anywhere after `position`."""
    size = records.size_in_bytes
    for start in range(position + 1, size, READ_BYTES):
        window = records.read(start, READ_BYTES + MAGIC_AT)
        at = window.find(b"\x02", MAGIC_AT)
        while at >= 0:
            begin = start + at - MAGIC_AT
            length = int.from_bytes(window[at - 8 : at - 4], "big")
            is_possible = HEADER_SIZE <= LOG_OVERHEAD + length <= size - begin
            if is_possible and any(records.check(begin, chunk_size=READ_BYTES)):
                return True
            at = window.find(b"\x02", at + 1)
    return False
