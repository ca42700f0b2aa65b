"""Batches that the broker itself appends: records of its coordinators, dead letters, and markers of transactions."""

cimport cython
from libc.stdint cimport int64_t

from kstore._native.log.log cimport LogAppendInfo, LogCore
from kstore._native.system_clock cimport now_ms_of
from kstore.replica.partition_core cimport PartitionCore
from kstore.server.waiting.effects_core cimport EffectsCore
from kstore.server.waiting.purgatory_core cimport OffsetWatch
from kstore.server.waiting.watchers cimport Waiter

from kstore._native.log import append_rules
from kstore.errors import DiskWaitError, KafkaError, NotLeaderOrFollowerError, RequestTimedOutError

ALL_REPLICAS = -1
# For writes that have no timeout of their own (request.timeout.ms).
TIMEOUT_MS = 30_000

cdef int all_replicas = ALL_REPLICAS
cdef str COORDINATOR = append_rules.COORDINATOR


cdef class OwnAppend(Waiter):
    """The steps of one append. It may wait for the disk, then for a flush, and then for the high watermark.

    `is_done` becomes true when its records are flushed and committed as `acks` and the topic require, or when it has
    failed with `error`. If the first `attempt` does not get that far, `finish_now` or `finish_soon` is called later.
    """

    cdef int prepare(self, object context, int acks, long long timeout_ms) except -1:
        self.context = context
        self.effects = <EffectsCore?>context.effects
        self.acks = acks
        self.timeout_ms = timeout_ms
        self.base_offset = -1
        return 0

    cdef int attempt(self) except -1:
        cdef PartitionCore partition
        cdef int64_t now_ms = now_ms_of(self.context.clock)
        try:
            partition = self.find_partition()
            if self.needs_disk(partition, now_ms):
                self.context.flusher.when_writable(partition, self.on_writable)
                return 0
            effects = self.append(partition, now_ms)
        except KafkaError as error:
            self.error = error
            self.is_done = True
            return self.on_refusal()
        self.effects.deliver(effects)
        self.partition, self.since_epoch = partition, PartitionCore.require_leader(partition, -1).since_epoch
        if partition.log.needs_flush():
            self.context.flusher.flush_all({partition: self.end_offset}, self.on_flush)
        elif self.is_committed():
            self.is_done = True
        else:
            self.wait_for_commit()
        return 0

    cdef PartitionCore find_partition(self):
        """Raises KafkaError if the batch may not be appended. It is called again after a wait for the disk."""
        replicas = self.context.replicas
        cdef PartitionCore partition = replicas.partitions.get(self.key)
        if partition is None:
            raise replicas.missing_error(*self.key)
        return partition

    cdef bint needs_disk(self, PartitionCore partition, int64_t now_ms) except -1:
        """True if the append has to wait for the disk, or behind earlier appends that do, because order matters."""
        cdef LogCore log = partition.log
        if partition.leader is None or partition.awaits_epoch:
            return False  # The append is refused.
        epoch = partition.leader.epoch
        if self.context.flusher.is_syncing(log):
            return True
        try:
            if self.batch is not None:
                log.check_append(self.batch, now_ms)
            if log._unsynced:
                log.prepare_append(epoch, log.log_end_offset, wait=False)
        except DiskWaitError:
            return True
        return False

    cdef tuple append(self, PartitionCore partition, int64_t now_ms):
        """Appends the batch, notes its offsets, and returns the effects."""
        cdef LogAppendInfo info
        batch, self.batch = self.batch, None
        if batch is None:
            self.base_offset = self.end_offset = partition.log.log_end_offset
            return ()
        info, effects = partition.append_as_leader(
            batch, position=0, size=len(batch), required_acks=self.acks, now_ms=now_ms, wait=True, checked=None,
            origin=COORDINATOR,
        )
        self.base_offset, self.end_offset = info.first_offset, info.last_offset + 1
        return effects

    def on_writable(self, error):
        self.error = error
        if error is None:
            self.attempt()
        else:
            self.on_refusal()
        if error is not None or self.is_done:
            # Not now, because the owner may append records, which must not overtake waiting ones.
            self.is_done = False
            self.finish_soon()

    def on_flush(self, errors):
        """Continues when the records are on disk, as `flush.messages` requires."""
        self.error = errors.get(self.partition)
        if self.error is None and self.has_same_leader() and not self.is_committed():
            self.wait_for_commit()
        else:
            self.error = self.error or self.commit_error()
            self.finish_now()

    # --- the high watermark ---

    cdef bint is_committed(self) except -1:
        """Only while the leader of the write leads."""
        return self.acks != all_replicas or self.partition.log.high_watermark >= self.end_offset

    cdef bint has_same_leader(self) noexcept:
        return self.partition.leader is not None and self.partition.leader.since_epoch == self.since_epoch

    cdef int wait_for_commit(self) except -1:
        """Waits until the records are below the high watermark, or another broker leads."""
        self.watch = OffsetWatch.__new__(OffsetWatch)
        self.watch.waiter, self.watch.end_offset = self, self.end_offset
        self.watch.join(self.effects.produces.watchers_of(self.key))
        return self.effects.produces.begin(self, self.timeout_ms)

    cdef bint is_satisfied(self) except -1:
        return self.watch.watchers is None

    cdef int stop_watching(self) except -1:
        watch, self.watch = self.watch, None
        return (<OffsetWatch>watch).leave()

    cdef int end_wait(self, bint timed_out) except -1:
        self.error = self.commit_error()
        # Not now, because other requests are being completed and the owner may append records.
        return self.finish_soon()

    cdef object commit_error(self):
        """The outcome at the end of the wait."""
        if PartitionCore.has_committed(self.partition, self.since_epoch, self.end_offset):
            return None
        if not self.has_same_leader():
            return NotLeaderOrFollowerError(f"{self.key} has changed its leader since the write")
        if not self.is_committed():
            return RequestTimedOutError(f"{self.key}: a write was not committed in time")
        return None

    # --- for subclasses ---

    cdef int on_refusal(self) except -1:
        """Called as soon as it is known that nothing is appended."""
        return 0

    cdef int finish_now(self) except -1:
        """Reports the outcome to the owner."""
        return self.finish_soon()

    cdef int finish_soon(self) except -1:
        """Reports the outcome to the owner in the next turn."""
        raise NotImplementedError


@cython.final
cdef class CoordinatorAppend(OwnAppend):
    """A single append. If it is not done when `start` returns, `on_done` is called later. `on_refusal` is called as
    soon as it is known that nothing is appended."""

    cdef object done_callback, refusal_callback, check, leader_epoch

    def __cinit__(self, context, int acks, long long timeout_ms, *, on_done, on_refusal=None):
        self.prepare(context, acks, timeout_ms)
        self.done_callback = on_done
        self.refusal_callback = on_refusal

    def start(self, key, batch, *, leader_epoch=None, check=None):
        """Appends the batch. With a `leader_epoch`, the append fails in any other epoch. `check` may refuse it with a
        KafkaError, and is called again after a wait for the disk. Without a batch, this only waits until all earlier
        appends are committed."""
        self.key, self.batch, self.leader_epoch, self.check = key, batch, leader_epoch, check
        self.attempt()

    cdef PartitionCore find_partition(self):
        if self.check is not None:
            self.check()
        cdef PartitionCore partition = OwnAppend.find_partition(self)
        if self.leader_epoch is not None and (partition.leader is None or partition.leader.epoch != self.leader_epoch):
            raise NotLeaderOrFollowerError(f"{self.key} has another leader")
        return partition

    cdef int on_refusal(self) except -1:
        if self.refusal_callback is not None:
            self.refusal_callback()
        return 0

    cdef int finish_now(self) except -1:
        self.is_done = True
        self.done_callback()
        self.effects.end_turn()
        return 0

    cdef int finish_soon(self) except -1:
        self.context.loop.call_soon(self.on_next_turn)
        return 0

    def on_next_turn(self):
        self.finish_now()
