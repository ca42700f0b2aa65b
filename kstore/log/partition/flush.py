"""Flushing a log, in three steps so that the fsyncs can run in another thread (LocalLog.flush, UnifiedLog.flush).

    job = log.begin_flush()       owner of the log: selects the files and writes buffered index entries
    job.run()                     any thread: fsync
    log.complete_flush(job)       owner of the log: raises the recovery point

Recovery does not check records below the recovery point, so it is raised only after the fsync, and only when leader
epochs and sealed segments are durable with their indexes and file names (rule epoch-before-recovery-point). Offset and
time index of the active segment are not synced, because recovery checks them. Its transaction index is, because
recovery rebuilds only entries above the recovery point.

`begin_sync` and `complete_sync` are the same steps for what an append or a truncation waits for (DiskWaitError).
"""

from contextlib import suppress

from kstore.errors import DiskWaitError
from kstore.log.partition.flush_job import FlushJob
from kstore.log.partition.log_state import LogState
from kstore.log.producers.producer_replay import needs_snapshot
from kstore.log.storage.directory import TRUNCATION_MARK

# A flush that a response waits for writes a producer snapshot only after this many records. Recovery reads the batch
# headers behind the last snapshot.
RECORDS_PER_SNAPSHOT = 10_000


def begin_flush(
    log: LogState, *, up_to: int | None = None, closing: bool = False, is_awaited: bool = False
) -> FlushJob | None:
    """A job that makes all records below `up_to`, or below the log end, durable. None if they already are.

    A flush that `is_awaited` is one of many small ones (`flush.messages`). Raises KafkaStorageError.
    """
    log.log_dir.check()
    end_offset = log.log_end_offset
    offset = end_offset if up_to is None else min(up_to, end_offset)
    if offset <= log.recovery_point and not closing:
        return None
    durability, state = log.durability, log.producer_state
    job = FlushJob(log, offset)
    if closing:
        job.cut_segment = durability.cut_segment  # It is the active segment, which this job syncs.
    try:
        _add_segments(log, job, closing=closing, is_awaited=is_awaited)
        is_due = not is_awaited or offset - state.snapshot_offset >= RECORDS_PER_SNAPSHOT
        if is_due and offset == end_offset == state.map_end_offset:
            # Write a producer snapshot, so that recovery can start here instead of at the segment's base offset.
            job.obsolete_snapshot = _snapshot_at_end(log)
    except OSError as error:
        raise log.log_dir.io_error(f"flushing {log.topic_partition}", error) from error
    if state.snapshots.unsynced:
        job.snapshots = state.snapshots.unsynced
        job.names += state.snapshots.take_unsynced()
        durability.on_names_changed()
    if durability.sealed:
        job.sealed, durability.sealed = durability.sealed, []
    epochs = log.leader_epoch_cache
    job.epochs = epochs.begin_last_write(end_offset) if closing else epochs.begin_write(end_offset)
    # The names are synced if they have changed. A deleted segment must not reappear below the recovery point, because
    # recovery would not check it.
    job.changes = durability.changes
    return job


def _add_segments(log: LogState, job: FlushJob, *, closing: bool, is_awaited: bool) -> None:
    """Adds the files of the segments that are not durable. Raises OSError."""
    active, durability = log._active, log.durability
    if log.recovery_point >= active.base_offset and not durability.sealed:
        segments = [active]
    else:
        segments = log.segments.between(log.recovery_point, job.offset)
        if closing and active not in segments:
            segments.append(active)
        # Also flush a segment that was sealed exactly at the recovery point: it has no new records, but new index
        # entries.
        segments[:0] = [s for s in durability.sealed if log.segments.get(s.base_offset) is s and s not in segments]
    for segment in segments:
        if segment is active and is_awaited:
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


def _snapshot_at_end(log: LogState) -> int:
    """Writes a snapshot at the log end.

    Returns the offset of the previous flush's snapshot, which may be deleted when the new one is durable. -1 if
    there is none, or if it belongs to a segment.
    """
    state = log.producer_state
    previous = max(state.snapshots.offsets, default=-1)
    if not needs_snapshot(state, log.segments) or state.take_snapshot() is None:
        return -1
    return -1 if previous in log.segments else previous


def complete_flush(log: LogState, job: FlushJob, *, now_ms: int) -> None:
    """Raises the recovery point after a job has run. Raises KafkaStorageError if the job has failed."""
    if job.error is not None:
        log.durability.sealed[:0] = job.sealed
        log.producer_state.snapshots.unsynced[:0] = job.snapshots
    complete_sync(log, job)
    log.last_flush_ms = now_ms
    if job.truncations == log._truncations and job.offset > log.recovery_point:
        log.recovery_point = min(job.offset, log.log_end_offset)
        for segment in job.sealed:
            segment.release_descriptors(is_durable=True)
    if job.obsolete_snapshot >= 0:
        try:
            log.producer_state.snapshots.delete(job.obsolete_snapshot)
        except OSError as error:
            log.log_dir.io_error(f"deleting a producer snapshot of {log.topic_partition}", error)


def flush(log: LogState, *, now_ms: int) -> None:
    """Makes all records durable, in this thread. Raises KafkaStorageError."""
    job = begin_flush(log)
    if job is not None:
        job.run()
        complete_flush(log, job, now_ms=now_ms)


def begin_sync(log: LogState, *, with_new_epochs: bool = True) -> FlushJob | None:
    """A job for all that an append or a truncation waits for. None if there is nothing to do.

    No append waits for new epochs, so a job that is awaited leaves them out. Raises KafkaStorageError.
    """
    log.log_dir.check()
    durability = log.durability
    job = FlushJob(log, 0)
    if with_new_epochs or durability.has_stale_epochs:
        job.epochs = log.leader_epoch_cache.begin_write(log.log_end_offset, is_stale=durability.has_stale_epochs)
    cut = job.cut_segment = durability.cut_segment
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
    return job if job.changes or job.epochs is not None or job.checkpoints or cut is not None else None


def complete_sync(log: LogState, job: FlushJob) -> None:
    """Takes the result of a job. Raises KafkaStorageError. After a failed fsync the directory stays offline."""
    if job.error is not None:
        report = log.log_dir.io_error if job.is_writing else log.log_dir.sync_error
        raise report(f"flushing {log.topic_partition}", job.error) from job.error
    if job.epochs is not None:
        log.leader_epoch_cache.complete_write(job.epochs)
    if job.cut_segment is not None and job.truncations == log._truncations:
        log.durability.cut_segment = None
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
    epochs, durability = log.leader_epoch_cache, log.durability
    log._unsynced = True
    if leader_epoch >= 0:
        # An attempt that had to wait for the disk may have recorded the epochs of later batches.
        epochs.truncate_from_end(first_offset + 1)
        epochs.assign(leader_epoch, first_offset)
    if epochs.has_stale_entries(log.log_end_offset):
        durability.has_stale_epochs = True
        wait_for_disk(log, wait)
    elif durability.is_blocking or durability.cut_segment is not None:
        wait_for_disk(log, wait)
    log._unsynced = False
    if epochs.dirty:
        # Recovery rebuilds the new epoch from its records, so no append waits for the file.
        log.log_dir.unsynced_partitions[log.topic_partition] = None
