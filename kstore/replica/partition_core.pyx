"""Appends to one partition in the role that this broker has, and the checks before a read (Partition.scala).

Requests carry the leader epoch that their sender knows. A request with another epoch is refused before anything is read
(rule epoch-fencing, KIP-320). `partition.py` explains the fields, and has the changes of the role.
"""

from libc.stdint cimport int32_t, int64_t

from kstore._native.log.fields cimport DiskSpaceCore
from kstore._native.log.log cimport Append, LogCore
from kstore.replica.leader_core cimport LeaderCore

from kstore import model
from kstore._native.log.append_rules import CLIENT, COORDINATOR
from kstore.errors import (
    FencedLeaderEpochError,
    KafkaError,
    KafkaStorageError,
    NotLeaderOrFollowerError,
    OffsetOutOfRangeError,
    UnknownLeaderEpochError,
)

cdef int READ_COMMITTED = model.READ_COMMITTED

cdef enum:
    # A request that waits through more changes of the leader gets an error, and is sent again.
    MAX_ENDED_TERMS = 8


cdef class ArchiveCore:
    """The fields of `server/remote/archive.py` that each request of a tiered partition looks at."""

    def __cinit__(self):
        self.start_offset = -1


cdef class PartitionCore:
    @property
    def start_offset(self):
        """The first offset for clients, including archived records. It is -1 if this broker does not know it."""
        return start_for_clients(self)

    cdef int64_t start_of_tiers(self) except -2:
        if self.archive is None and not self.log.config.remote_storage_enable:
            return self.log.log_start_offset
        if self.archive is not None and self.archive.start_offset >= 0:
            return self.archive.start_offset
        return 0 if self.log.log_start_offset == 0 else -1

    cpdef tuple append_as_leader(
        self, object buffer, Py_ssize_t position, Py_ssize_t size, int required_acks, int64_t now_ms, bint wait=True,
        object checked=None, str origin=CLIENT,
    ):
        """Appends one batch (see Leader.append). Raises NotLeaderOrFollowerError if this broker is not the leader."""
        cdef LeaderCore leader = self.leader_for_append(origin)
        if origin == COORDINATOR and self.log.log_dir.space.is_short:
            with self.log.log_dir.space.loan_for_append(size):
                return leader.append(buffer, position, size, required_acks, now_ms, wait, checked, origin)
        return leader.append(buffer, position, size, required_acks, now_ms, wait, checked, origin)

    cdef LeaderCore leader_for_append(self, str origin):
        """Raises NotLeaderOrFollowerError, and KafkaStorageError if a full disk allows no append."""
        cdef LeaderCore leader = self.require_leader(-1) if self.leader is None else self.leader
        if self.awaits_epoch:
            raise KafkaStorageError(f"{self.topic_partition} needs a new leader epoch, but the disk is full")
        if self.archive is not None and self.archive.checks_appends:
            self.archive.check_append(-1)
        cdef DiskSpaceCore space = self.log.log_dir.space
        if (space.is_full or self.full_replicas is not None) and origin != COORDINATOR:
            self.require_space(leader)
        return leader

    cdef int plan_as_follower(
        self, Append *append, Py_buffer *records, Py_ssize_t position, Py_ssize_t size, int32_t leader_epoch,
        int64_t log_start_offset, int64_t now_ms,
    ) except -1:
        """Plans the append of records that were fetched in `leader_epoch` (rule no-later-epoch).

        Raises CorruptRecordError, UnexpectedAppendOffsetError, KafkaStorageError and DiskWaitError.
        """
        try:
            return self.log.plan_as_follower(append, records, position, size, leader_epoch, now_ms, wait=False)
        except KafkaError as error:
            if not self.restart_log_for(error, log_start_offset, now_ms):
                raise
        return self.log.plan_as_follower(append, records, position, size, leader_epoch, now_ms, wait=False)

    cdef bint take_offsets(self, int64_t high_watermark, int64_t log_start_offset) except -1:
        """Takes over the leader's high watermark and log start, in this order and after its records (rules
        watermark-moves-forward and offset-order). True if the high watermark has moved."""
        cdef LogCore log = self.log
        cdef int64_t old_high_watermark = log.high_watermark
        LogCore.update_high_watermark(log, high_watermark)
        if log.log_start_offset < log_start_offset <= log.high_watermark:
            log.maybe_increment_log_start_offset(log_start_offset)
        return log.high_watermark != old_high_watermark

    def on_flush(self):
        """Advances the high watermark after a flush, because it may have waited for the flush. Returns the effects."""
        return () if self.leader is None else self.leader.advance_high_watermark()

    def end_term(self):
        """Ends the leadership, and remembers what it has committed."""
        if self.leader is None:
            return
        self.ended_terms = self.ended_terms or {}
        self.ended_terms[self.leader.since_epoch] = self.log.high_watermark
        if len(self.ended_terms) > MAX_ENDED_TERMS:
            del self.ended_terms[min(self.ended_terms)]
        self.leader = None

    cpdef bint has_committed(self, int32_t since_epoch, int64_t end_offset) except -1:
        """True if the term that began with `since_epoch` has committed the records below `end_offset`. Later changes of
        the leader or the ISR do not undo that (rule acks-all)."""
        if self.leader is not None and self.leader.since_epoch == since_epoch:
            return self.log.high_watermark >= end_offset
        return self.ended_terms is not None and self.ended_terms.get(since_epoch, -1) >= end_offset

    cpdef int check_epoch(self, int32_t current_leader_epoch) except -1:
        """Refuses a request with another leader epoch than ours; -1 is no epoch (rule epoch-fencing)."""
        if current_leader_epoch not in (-1, self.leader_epoch):
            facts = f"{self.topic_partition} is in epoch {self.leader_epoch}, the request has {current_leader_epoch}"
            if current_leader_epoch < self.leader_epoch:
                raise FencedLeaderEpochError(facts)
            raise UnknownLeaderEpochError(facts)
        return 0

    cpdef int check_can_read(self, int32_t current_leader_epoch, bint leader_only) except -1:
        """As `check_epoch`. Any replica may respond (KIP-392); with `leader_only` others raise
        NotLeaderOrFollowerError."""
        PartitionCore.check_epoch(self, current_leader_epoch)
        if leader_only and self.leader is None:
            raise NotLeaderOrFollowerError(f"this broker does not lead {self.topic_partition}")
        return 0

    cpdef LeaderCore require_leader(self, int32_t current_leader_epoch):
        PartitionCore.check_can_read(self, current_leader_epoch, True)
        return self.leader

    cpdef int64_t last_fetchable_offset(self, int isolation_level) except? -1:
        return self.log.stable_offset() if isolation_level == READ_COMMITTED else self.log.high_watermark

    cpdef bint is_end_known(self) except -1:
        """False until the high watermark of a leader reaches the start of its epoch. Before that, the end for consumers
        could go back (rule new-leader-watermark)."""
        return self.leader is None or self.log.high_watermark >= <int64_t>self.leader.epoch_start_offset

    def epoch_end_offset(self, epoch, int32_t current_leader_epoch, int32_t replica_id=-1):
        """The end of the largest epoch that is not above `epoch` (OffsetForLeaderEpoch, rule truncation-point).

        A consumer has a negative `replica_id`.
        """
        cdef LeaderCore leader = PartitionCore.require_leader(self, current_leader_epoch)
        if replica_id >= 0:
            leader.check_replica(replica_id, broker_epoch=-1, current_leader_epoch=current_leader_epoch)
        return self.log.epoch_end_offset(epoch)

    cpdef object diverging_epoch(self, int64_t fetch_offset, int32_t last_fetched_epoch):
        """The end of the last epoch that the reader's log has in common with ours, None if it has not diverged (rule
        divergence-check).

        Raises OffsetOutOfRangeError for an unknown epoch (Partition.scala, readRecords).
        """
        cdef LogCore log = self.log
        if last_fetched_epoch < 0:
            return None
        cdef int32_t latest_epoch = log.leader_epoch_cache.latest_epoch
        if last_fetched_epoch == latest_epoch and log.log_start_offset <= fetch_offset <= log.log_end_offset:
            return None  # The latest epoch ends at the log end.
        end = log.epoch_end_offset(last_fetched_epoch)
        if end.epoch < 0 or end.end_offset < 0:
            raise OffsetOutOfRangeError(f"{self.topic_partition} has no end offset for epoch {last_fetched_epoch}")
        if fetch_offset < log.log_start_offset:
            raise OffsetOutOfRangeError(
                f"offset {fetch_offset} of {self.topic_partition} is before its start, {log.log_start_offset}"
            )
        if end.epoch < last_fetched_epoch or end.end_offset < fetch_offset:
            return end
        return None
