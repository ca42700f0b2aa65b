"""Selects the files of rare flush jobs (`_native/log/flush.pyx`), and runs jobs in the calling thread."""

from contextlib import nullcontext

from kstore._native.log.flush import Scope, begin_flush
from kstore.errors import DiskWaitError, KafkaStorageError, KstoreError
from kstore.log.partition.flush_job import FlushJob
from kstore.log.partition.log_state import LogState
from kstore.log.producers.producer_replay import needs_snapshot
from kstore.log.storage.disk_space import MAX_MARGIN_BYTES, FileSystemSize


def add_segments(log: LogState, job: FlushJob, *, closing: bool, is_awaited: bool) -> None:
    """Adds the files of the segments that are not durable. Raises OSError."""
    space = log.log_dir.space
    # Commits and markers wait for such a flush, so a full disk must not refuse its indexes.
    with space.loan_for_append(0) if is_awaited and space.is_short else nullcontext():
        _add_segments(log, job, closing=closing, is_awaited=is_awaited)


def _add_segments(log: LogState, job: FlushJob, *, closing: bool, is_awaited: bool) -> None:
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
    if log.log_dir.policy.may_wait_for_disk:
        return False
    return log._active.has_unwritten_entries and log.find_cold_ends() is not None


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


def flush(log: LogState, scope: Scope = Scope.EVERYTHING, *, now_ms: int = 0) -> None:
    """Runs a job in this thread. Only the scopes that raise the recovery point need the time.

    Raises KafkaStorageError.
    """
    if (job := begin_flush(log, scope)) is not None:
        job.run()
        job.complete(now_ms)


def save_records(log: LogState) -> None:
    """Makes the records of a log durable whose state in memory cannot be trusted. Its recovery has to follow.

    The checkpoint keeps the old recovery point. Raises KafkaStorageError.
    """
    flush(log, Scope.RECORD_FILES)
    log.recovery_point = log.log_end_offset
    log.note_change()


def begin_partial_flush(log: LogState, scope: Scope) -> FlushJob | None:
    """Raises KafkaStorageError."""
    job = FlushJob(log, scope)
    try:
        if scope == Scope.JOURNALED_SEGMENT:
            return job if _add_journaled_segment(log, job) else None
        return job if scope == Scope.RECORD_FILES or _add_pending_files(log, job) else None
    except OSError as error:
        raise log.log_dir.io_error(f"flushing {log.topic_partition}", error) from error


def _add_journaled_segment(log: LogState, job: FlushJob) -> bool:
    """False if a flush has synced the records of all entries."""
    if (segment := log.durable_segment) is None or log.journal_end_offset <= log.recovery_point:
        return False
    if segment.is_removed:
        job.changes = log._durability.changes  # A power cut must not bring it back without its end.
    else:
        job.records.append(segment.records)
        # Without the entries, `verify` and `repair` need a note of the log's end. It also vouches for the epochs' file.
        epochs, has_space = log.leader_epoch_cache, not log.log_dir.space.is_short
        has_new_epochs = epochs.dirty or epochs._writes
        if not log.log_dir.is_in_cluster and (has_space or not has_new_epochs):
            job.epochs = epochs.begin_write(log.log_end_offset) if has_new_epochs else None
            job.note = log._durability.flush_note.begin_raising(log.directory, log.durable_offset, has_space)
    return True


def _add_pending_files(log: LogState, job: FlushJob) -> bool:
    """False if there are none. Raises OSError."""
    durability = log._durability
    job.cold_file = log.cold_file
    if job.scope == Scope.PENDING_FILES or durability.has_stale_epochs:
        job.epochs = log.leader_epoch_cache.begin_write(log.log_end_offset, is_stale=durability.has_stale_epochs)
    cut = job.truncated_segment = durability.truncated_segment
    if cut is not None and log.segments.get(cut.base_offset) is cut:
        # Sync the truncation, or a power loss could bring old records back beside new segments and new epochs.
        job.records.append(cut.records)
    job.checkpoints, durability.checkpoints = durability.checkpoints, []
    durability.has_stale_epochs = False
    if durability.is_blocking:
        job.changes = durability.changes
        if log.log_dir.journal is not None and log.topic_id is not None and not log.log_end_offset:
            job.prepares_first_round = True
            job.names.append(log._active.file_names()[0])
    return bool(job.changes or job.epochs is not None or job.checkpoints or cut is not None or job.cold_file)


def wait_for_disk(log: LogState, wait: bool) -> None:
    """Syncs the files that an append or a truncation waits for. Without `wait` it raises DiskWaitError instead."""
    if not wait:
        raise DiskWaitError(f"{log.topic_partition} has to wait for the disk")
    flush(log, Scope.BLOCKING_FILES)


def _store_epoch_if_short(log: LogState, wait: bool) -> None:
    """On a nearly full disk, writes the epoch before its first record. So the append fails, and not only its flush.

    Otherwise that is left to the flush, which holds up no reader. Raises KafkaStorageError, DiskWaitError.
    """
    if not log.leader_epoch_cache.dirty or FileSystemSize(log.log_dir.path).available >= MAX_MARGIN_BYTES:
        return
    if not wait:
        raise DiskWaitError(f"{log.topic_partition} has to wait for the disk")
    job, end_after_append = FlushJob(log, Scope.BLOCKING_FILES), log.log_end_offset + 1
    job.epochs = log.leader_epoch_cache.begin_write(end_after_append)
    if job.epochs is not None:
        job.run()
        job.complete(0)


def void_pending_error(log: LogState, wait: bool) -> KstoreError:
    """Only the event loop can write a void entry, so a caller that would block it gets KafkaStorageError."""
    if wait:
        return KafkaStorageError(f"{log.topic_partition} cannot change yet, because its journal would undo that")
    return DiskWaitError(f"{log.topic_partition} has to wait for the journal")


def prepare_append(log: LogState, leader_epoch: int, first_offset: int, wait: bool = True) -> None:
    """Records the epoch of the next batch, and waits for the files that must be durable before its records.

    An append calls it if `_unsynced` is set or the epoch is not the latest one. After it has returned, it does not
    wait for later epochs of the same append. Raises KafkaStorageError, and without `wait` DiskWaitError.
    """
    epochs, durability = log.leader_epoch_cache, log._durability
    log._unsynced = True
    if (journal := log.log_dir.journal) is not None and journal.awaits_void(log):
        raise void_pending_error(log, wait)
    if leader_epoch >= 0:
        # An attempt that had to wait for the disk may have recorded the epochs of later batches.
        epochs.truncate_from_end(first_offset + 1)
        epochs.assign(leader_epoch, first_offset)
    if epochs.has_stale_entries(log.log_end_offset):
        durability.has_stale_epochs = True
        wait_for_disk(log, wait)
    elif durability.is_blocking or durability.truncated_segment is not None:
        wait_for_disk(log, wait)
    if leader_epoch >= 0 and log.config.flush_messages == 1 and log.log_dir.policy.stores_epoch_first:
        _store_epoch_if_short(log, wait)
    log._unsynced = False
    if epochs.dirty:
        # Recovery rebuilds the new epoch from its records, so the append need not wait for the file.
        log.sync_soon(is_slow=journal is not None)
