"""The rare steps before and after a flush (`_native/log/flush.pyx`), and the syncs that an append waits for.

`begin_sync`, `job.run` and `complete_sync` are the three steps for what an append or a truncation waits for
(DiskWaitError).
"""

from contextlib import suppress

from kstore._native.log.flush import begin_flush, complete_flush
from kstore.errors import DiskWaitError
from kstore.log.file_table import PARTITION_METADATA, TRUNCATION_MARK
from kstore.log.partition.flush_job import FlushJob
from kstore.log.partition.log_state import LogState
from kstore.log.producers.producer_replay import needs_snapshot
from kstore.log.segment.segment import Segment
from kstore.log.storage.directory import LOG_SUFFIX, SWAP_SUFFIX
from kstore.log.storage.files import Directory


def add_segments(log: LogState, job: FlushJob, *, closing: bool, is_awaited: bool) -> None:
    """Adds the files of the segments that are not durable. Raises OSError."""
    active, durability = log._active, log._durability
    if log.recovery_point >= active.base_offset and not durability.sealed:
        segments = [active]
    else:
        segments = log.segments.between(log.recovery_point, job.offset)
        if closing and active not in segments:
            segments.append(active)
        # Also flush a segment that was sealed exactly at the recovery point: it has no new records, but new index
        # entries.
        included = set(segments)
        segments[:0] = [s for s in durability.sealed if log.segments.get(s.base_offset) is s and s not in included]
    for segment in segments:
        if segment is active and (is_awaited or (not closing and _would_read_indexes(log))):
            segment.txn_index.flush()  # Recovery completes the other indexes from their last entries.
        else:
            segment.flush_indexes()
        job.records.append(segment.records)
        if segment is not active or closing:
            job.names += segment.file_names()[1:]
        elif segment.txn_index.exists:
            job.names.append(segment.txn_index.name)
        if segment.txn_index.exists and segment.base_offset != durability.txn_index_base:
            durability.txn_index_base = segment.base_offset
            durability.on_names_changed()


def _would_read_indexes(log: LogState) -> bool:
    """True if a broker would wait for the disk to write the active indexes. `FlushWork` then writes them afterwards."""
    return not log.log_dir.is_of_library and log._active.has_unwritten_entries and log.find_cold_ends() is not None


def snapshot_at_end(log: LogState) -> int:
    """Writes a snapshot at the log end.

    Returns the offset of the previous flush's snapshot, which may be deleted when the new one is durable. -1 if
    there is none, or if it belongs to a segment.
    """
    state = log.producer_state
    previous = max(state.snapshots.offsets, default=-1)
    if not needs_snapshot(state, log.segments) or state.take_snapshot() is None:
        return -1
    return -1 if previous in log.segments else previous


def flush(log: LogState, *, now_ms: int) -> None:
    """Makes all records durable, in this thread. Raises KafkaStorageError."""
    job = begin_flush(log)
    if job is not None:
        job.run()
        complete_flush(log, job, now_ms=now_ms)


def abandon_flush(log: LogState, job: FlushJob) -> bool:
    """Leaves the work of an interrupted job to the next flush. False if the job may have half replaced a file."""
    log._durability.sealed[:0] = job.sealed
    log.producer_state.snapshots.unsynced[:0] = job.snapshots
    return not job.is_writing


def sync_segments(log: LogState) -> None:
    """Makes the records of a log durable whose state in memory cannot be trusted. Its recovery has to follow.

    The checkpoint keeps the old recovery point. Raises KafkaStorageError.
    """
    sync_records(log)
    log.recovery_point = log.log_end_offset
    log.note_change()


def sync_records(log: LogState) -> None:
    """Makes the records durable without their indexes, which needs no free space. Raises KafkaStorageError."""
    log.log_dir.check()
    try:
        sync_record_files(log.directory)
    except OSError as error:
        raise log.log_dir.sync_error(f"flushing {log.topic_partition}", error) from error


def begin_records_sync(log: LogState, segment: Segment) -> FlushJob:
    """A job that syncs the `.log` file of one segment, and leaves the recovery point as it is. Raises OSError."""
    job = FlushJob(log, 0)
    if segment.is_removed:
        job.changes = log._durability.changes  # A power cut must not bring it back without its end.
    else:
        job.records.append(segment.records)
    return job


def sync_record_files(directory: Directory) -> None:
    """Any thread may call it. Raises OSError."""
    for name in directory.names():
        if name.removesuffix(SWAP_SUFFIX).endswith(LOG_SUFFIX) or name == PARTITION_METADATA:
            directory.sync_file(name)
    directory.sync()
    directory.sync_parent()


def begin_sync(log: LogState, *, with_new_epochs: bool = True) -> FlushJob | None:
    """A job for all that an append or a truncation waits for. None if there is nothing to do.

    No append waits for new epochs, so a job that is awaited leaves them out. Raises KafkaStorageError.
    """
    log.log_dir.check()
    durability = log._durability
    job = FlushJob(log, 0)
    job.cold_file = log.cold_file
    if with_new_epochs or durability.has_stale_epochs:
        job.epochs = log.leader_epoch_cache.begin_write(log.log_end_offset, is_stale=durability.has_stale_epochs)
    cut = job.truncated_segment = durability.truncated_segment
    if cut is not None and log.segments.get(cut.base_offset) is cut:
        # Sync the truncation, or a power loss could bring old records back beside new segments and new epochs.
        try:
            job.records.append(cut.records)
        except OSError as error:
            raise log.log_dir.io_error(f"flushing {log.topic_partition}", error) from error
    job.checkpoints, durability.checkpoints = durability.checkpoints, []
    durability.has_stale_epochs = False
    if durability.is_blocking:
        job.changes = durability.changes
    return job if job.changes or job.epochs is not None or job.checkpoints or cut is not None or job.cold_file else None


def complete_sync(log: LogState, job: FlushJob) -> None:
    """Takes the result of a job. Raises KafkaStorageError. After a failed fsync the directory stays offline."""
    if job.error is not None:
        job.records.clear()  # The traceback keeps the job, and its open files would keep their space on a full disk.
        report = log.log_dir.io_error if job.is_writing else log.log_dir.sync_error
        raise report(f"flushing {log.topic_partition}", job.error) from job.error
    if job.cold_file is not None:
        log.on_end_warmed()
    if job.epochs is not None:
        log.leader_epoch_cache.complete_write(job.epochs)
    if job.truncated_segment is not None and job.truncations == log._truncations:
        log._durability.truncated_segment = None
        with suppress(OSError):  # A mark that stays costs the next start one fsync.
            log.directory.delete(TRUNCATION_MARK)


def wait_for_disk(log: LogState, wait: bool) -> None:
    """Runs the job of `begin_sync` in this thread. Without `wait` it raises DiskWaitError instead."""
    if not wait:
        raise DiskWaitError(f"{log.topic_partition} has to wait for the disk")
    job = begin_sync(log, with_new_epochs=False)
    if job is not None:
        job.run()
        complete_sync(log, job)


def prepare_append(log: LogState, leader_epoch: int, first_offset: int, wait: bool = True) -> None:
    """Records the epoch of the next batch, and waits for the files that must be durable before its records.

    An append calls it if `_unsynced` is set or the epoch is not the latest one. After it has returned, it does not
    wait for later epochs of the same append. Raises KafkaStorageError, and without `wait` DiskWaitError.
    """
    epochs, durability = log.leader_epoch_cache, log._durability
    log._unsynced = True
    if leader_epoch >= 0:
        # An attempt that had to wait for the disk may have recorded the epochs of later batches.
        epochs.truncate_from_end(first_offset + 1)
        epochs.assign(leader_epoch, first_offset)
    if epochs.has_stale_entries(log.log_end_offset):
        durability.has_stale_epochs = True
        wait_for_disk(log, wait)
    elif durability.is_blocking or durability.truncated_segment is not None:
        wait_for_disk(log, wait)
    log._unsynced = False
    if epochs.dirty:
        # Recovery rebuilds the new epoch from its records, so no append waits for the file.
        log.sync_soon()
