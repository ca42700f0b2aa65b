"""The steps of each request to a coordinator: ask the shard, append its records, report their results, respond.

Writes complete in the order of their decisions, and a response that depends on a write is sent after it.
`shard_runner.py` explains the fields, and has loading, shared batches, failures and the timer.
"""

from libc.stdint cimport int64_t

from kstore._native.batches.builder cimport BatchBuilder, plain_builder
from kstore._native.system_clock cimport monotonic_ms_of, now_ms_of
from kstore.coordinator.writes_core cimport Write
from kstore.server.context_fields cimport config_of
from kstore.server.coordinators.coordinator_append cimport OwnAppend

from functools import partial

from kstore.common.isolation import log_failure
from kstore.errors.frames import drop_frames
from kstore.server.coordinators.coordinator_append import ALL_REPLICAS, CoordinatorAppend
from kstore.server.coordinators.markers import marker_batch


cpdef int send_responses(object decision) except -1:
    for pending, result in decision.responses:  # `pending` is what the handler gave as the ticket
        pending.complete(drop_frames(result) if isinstance(result, BaseException) else result)
    return 0


cdef class ShardRunnerCore:
    cdef public object topic_partition, shard, leader_epoch
    cdef public bint is_gone
    cdef public object _context, _settings, _pending, _shared, _timer
    cdef public int64_t _timer_ms
    # The last result of `_settings`, and the broker's configuration at that time.
    cdef object known_settings, known_config
    cdef bint is_settling

    # --- deciding ---

    def decide(self, call):
        """Carries out the decision of `call(shard, monotonic_ms)`."""
        ShardRunnerCore._apply(self, call(self.shard, ShardRunnerCore._set_clock(self)))

    cpdef int _apply(self, object decision) except -1:
        self.carry_out(decision)
        if self.has_result():
            self.settle()
        return ShardRunnerCore._set_timer(self)

    cdef int carry_out(self, object decision) except -1:
        for write in decision.writes:
            self.write(<Write?>write)
        send_responses(decision)
        if markers := getattr(decision, "markers", None):
            self.write_markers(markers)
        return 0

    # --- writing ---

    cdef object settings(self):
        config = config_of(self._context)
        if config is not self.known_config:
            self.known_settings, self.known_config = self._settings(), config
        return self.known_settings

    cdef int write(self, Write write) except -1:
        if self._pending and write.may_share_batch() and self._share(write):
            return 0
        if self._shared is not None:
            self._append_shared()
        settings, marker = self.settings(), write.marker
        acks = settings.acks if marker is None else ALL_REPLICAS
        append = CoordinatorAppend(
            self._context, acks, settings.timeout_ms, on_done=self._on_late_append, on_refusal=write.refuse
        )
        self._pending.append((write, append))
        batch = None
        if marker is not None:
            batch = marker_batch(marker, now_ms_of(self._context.clock))
        elif records := write.records:
            batch = ShardRunnerCore._batch(self, write.producer, records, settings.compression)
        if marker is None and write.producer is None:
            check = write.check
        else:
            check = partial(self._check, write, self._transaction_of(write))
        append.start(self.topic_partition, batch, leader_epoch=self.leader_epoch, check=check)
        return 0

    cpdef bytearray _batch(self, object producer, object records, int compression):
        """With a `producer` the records are part of its transaction."""
        cdef BatchBuilder builder
        if producer is None:
            builder = plain_builder(compression, None)
        else:
            builder = BatchBuilder(
                compression=compression,
                producer_id=producer.id,
                producer_epoch=producer.epoch,
                base_sequence=0,
                is_transactional=True,
            )
        builder.extend_pairs(now_ms_of(self._context.clock), records)
        return builder.build()

    # --- results ---

    def _on_late_append(self):
        if not self.is_gone:
            self.settle()
            ShardRunnerCore._set_timer(self)

    cdef bint has_result(self) except -1:
        return len(self._pending) > 0 and (<OwnAppend?>self._pending[0][1]).is_done

    cdef int settle(self) except -1:
        """Reports the results of the writes to the shard, in order. A result may lead to further writes, whose results
        the same loop reports, so that calls do not nest."""
        if self.is_settling:
            return 0
        self.is_settling = True
        try:
            while self.has_result():
                write, append = self._pending.popleft()
                try:
                    self.report(write, <OwnAppend>append)
                except Exception as error:
                    log_failure(error, "%s: the result of a write", self.topic_partition)
                if self._shared is not None and not self._pending:
                    self._append_shared()
        finally:
            self.is_settling = False
        return 0

    cdef int report(self, object write, OwnAppend append) except -1:
        monotonic_ms = ShardRunnerCore._set_clock(self)
        if append.error is not None:
            return self.carry_out(self._on_failed_write(write, append.error, monotonic_ms))
        return self.carry_out(self.shard.on_committed(write, base_offset=append.base_offset, monotonic_ms=monotonic_ms))

    # --- time ---

    cpdef object _set_clock(self):
        """Gives the shard the wall time, and returns the monotonic time. Each call of the shard needs it, because the
        machine may have slept, or its wall clock may have been changed."""
        clock = self._context.clock
        cdef int64_t monotonic_ms = monotonic_ms_of(clock)
        self.shard.wall_offset_ms = now_ms_of(clock) - monotonic_ms
        return monotonic_ms

    cpdef int _set_timer(self) except -1:
        """Sets the timer to the next deadline. If the deadline moves later, the old timer fires and is set again."""
        deadline_ms = self.shard.next_deadline_ms
        if deadline_ms is not None and not self.is_gone and (self._timer is None or self._timer_ms > deadline_ms):
            self._restart_timer(deadline_ms)
        return 0
