"""Flushing a log, in three steps so that the fsyncs can run in another thread (LocalLog.flush, UnifiedLog.flush).

    job = log.begin_flush(scope)  owner of the log: selects the files and writes buffered index entries
    job.run()                     any thread: fsync
    job.complete(now_ms)          owner of the log: takes the result, and raises the error of a failed job

Every sync of a log's files is such a job, and its `Scope` says which files it covers.

Recovery does not check records below the recovery point, so it is raised only after the fsync, and only when leader
epochs and sealed segments are durable with their indexes and file names (rule epoch-before-recovery-point). Offset and
time index of the active segment are not synced, because recovery checks them. Its transaction index is, because
recovery rebuilds only entries above the recovery point.

With `flush.messages` most flushes sync only the records of the active segment. `log/partition/flush_job.py` and
`flush.py` have the steps for all other files.
"""

from libc.stdint cimport int64_t

from kstore._native.log.log cimport LogCore
from kstore._native.log.segment cimport SegmentCore
from kstore._native.storage.file_records cimport FileRecords

import errno

cdef enum:
    # A flush that a response waits for writes a producer snapshot only after this many records. Recovery reads the
    # batch headers behind the last snapshot.
    RECORDS_PER_SNAPSHOT = 10_000


cdef class FlushJobCore:
    def __init__(self, LogCore log not None, Scope scope):
        self.log, self.scope = log, scope
        self.directory = log.directory
        self.log_dir = log.log_dir
        self.durability = log._durability
        self.truncations = log._truncations
        self.offset, self.segment, self.position = log.log_end_offset, log._active, log._active.size
        self.records = []
        self.names = []
        self.checkpoints = self.sealed = self.snapshots = ()
        self.obsolete_snapshot = -1

    def run(self):
        durability = self.durability
        if self.cold_file is not None:
            self.cold_file.warm_end()
        with durability.lock:
            if self.log_dir.failure is not None:
                self.error = OSError(errno.EIO, self.log_dir.failure)
                return
            try:
                self.sync_records()
                if self.scope == Scope.RECORD_FILES:
                    self._sync_record_files()
                for name in self.names:
                    self.directory.sync_file(name)
                if self.epochs is not None or self.checkpoints or durability.topic_id_file is not None:
                    self._replace_files()
                if self.changes > durability.synced:
                    self._sync_names()
                if self.note is not None:
                    self.note()
            except OSError as error:
                self._on_error(error)

    cdef int sync_records(self) except -1:
        for number, records in enumerate(self.records, 1):
            try:
                records.flush()
            except FileNotFoundError:
                # The segment was deleted or renamed since. Make that durable instead.
                self.directory.sync()
            if number < len(self.records) and isinstance(records, FileRecords):
                records.release_unwritten()  # It may have been opened with the last descriptor, which the indexes need.
        return 0

    def complete(self, now_ms):
        """Raises KafkaStorageError if the job has failed."""
        if self.error is not None:
            self._raise_error()
        if self.epochs is not None or self.truncated_segment is not None or self.cold_file is not None:
            self._complete_files()
        if self.prepares_first_round and self.truncations == self.log._truncations:
            LogCore.mark_durable(self.log, 0, self.segment, 0)
        for records in self.records:
            if records.is_missing:
                self.log.on_missing_file(records)
        if self.scope <= Scope.CLOSING:
            self.raise_recovery_point(now_ms)

    cdef int raise_recovery_point(self, object now_ms) except -1:
        cdef LogCore log = self.log
        log.last_flush_ms = now_ms
        LogCore.note_change(log)
        if isinstance(log._active._records, FileRecords):
            (<FileRecords>log._active._records).count_flush(may_add_zeros(log), now_ms)
        if self.truncations == log._truncations and self.offset > log.recovery_point:
            log.recovery_point = min(self.offset, log.log_end_offset)
            LogCore.mark_durable(log, log.recovery_point, self.segment, self.position)
            for segment in self.sealed:
                segment.release_descriptors(is_durable=True)
        if self.obsolete_snapshot >= 0:
            try:
                log.producer_state.snapshots.delete(self.obsolete_snapshot)
            except OSError as error:
                log.log_dir.io_error(f"deleting a producer snapshot of {log.topic_partition}", error)
        return 0


def begin_flush(LogCore log not None, Scope scope=Scope.EVERYTHING):
    """A job that makes the files of this scope durable. None if they already are. Raises KafkaStorageError."""
    log.check_online()
    if scope > Scope.CLOSING:
        return log._begin_partial_flush(scope)
    cdef bint closing = scope == Scope.CLOSING, is_awaited = scope == Scope.RECORDS
    cdef int64_t end_offset = log.log_end_offset
    if end_offset <= log.recovery_point and not closing:
        return None
    durability, state, epochs = log._durability, log.producer_state, log.leader_epoch_cache
    cdef SegmentCore active = log._active
    cdef FlushJobCore job = log._job_type(log, scope)
    cdef bint is_due = not is_awaited or (
        # A full disk would refuse the snapshot, and so the flush that commits and markers wait for.
        end_offset - <int64_t>state.snapshot_offset >= RECORDS_PER_SNAPSHOT and not log.log_dir.space.is_short
    )
    cdef bint has_sealed = bool(durability.sealed) or log.recovery_point < active.base_offset
    try:
        # An awaited flush leaves out the offset and time index, because recovery completes them.
        if closing or not is_awaited or log._has_aborted or has_sealed:
            log._add_segments(job, closing=closing, is_awaited=is_awaited)
        else:
            job.records.append(active.records if active._records is None else active._records)
        if is_due and end_offset == log.producer_state.map_end_offset:
            # Write a producer snapshot, so that recovery can start here instead of at the segment's base offset.
            job.obsolete_snapshot = log._snapshot_at_end()
    except OSError as error:
        raise log.log_dir.io_error(f"flushing {log.topic_partition}", error) from error
    if state.snapshots.unsynced:
        job.snapshots = state.snapshots.unsynced
        job.names += state.snapshots.take_unsynced()
        durability.on_names_changed()
    if log.flush_messages == 1 and not closing and log.durable_end() < end_offset and log.log_dir.notes_flushes:
        job.note = durability.flush_note.begin_raising(log.directory, end_offset, not log.log_dir.space.is_short)
    if durability.sealed:
        job.sealed, durability.sealed = durability.sealed, []
    if closing:
        job.truncated_segment = durability.truncated_segment  # It is the active segment, which this job syncs.
        job.epochs = epochs.begin_last_write(end_offset)
    elif epochs.dirty or epochs._writes:
        job.epochs = epochs.begin_write(end_offset)
    # The names are synced if they have changed. A deleted segment must not reappear below the recovery point, because
    # recovery would not check it.
    job.changes = durability.changes
    return job


cdef bint may_add_zeros(LogCore log) except -1:
    """A broker's files end with zeros only where Kafka's would (rule zeros-ahead)."""
    return not log.log_dir.space.is_full and (log.log_dir.policy.adds_zeros_ahead or log.log_config.preallocate)
