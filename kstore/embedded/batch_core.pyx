"""Adds records to batches. `batch.py` explains the fields, and has the rare steps and the writer.

No lock is taken. From the look at `_filling` to the added record no Python code runs and no container is allocated, so
the thread keeps the GIL.
"""

cimport cython
from cpython.bytes cimport PyBytes_GET_SIZE
from cpython.object cimport PyObject, PyTypeObject
from cpython.ref cimport Py_REFCNT
from libc.stdint cimport int64_t, uint64_t

from kstore._native.batches.builder cimport BatchBuilder, HeldValues
from kstore._native.log.append_rules cimport AppendRulesCore
from kstore._native.monitor cimport Monitor
from kstore.embedded.encoder cimport Encoder, bytes_of, header_pairs
from kstore.replica.partition_core cimport PartitionCore

import time

from kstore._native.monitor import notice_fork
from kstore.embedded.encoder import delayed_headers

# Maximum size of a record without key, value and headers, and of a header without name and value: lengths, timestamp
# and offset (DefaultRecord.java).
cdef enum:
    RECORD_OVERHEAD = 36
    HEADER_OVERHEAD = 10

cdef enum:
    # A smaller value is copied at once, because keeping its object alive would cost more than the copy does.
    SMALLEST_HELD_BYTES = 8192
    # The same for a value that the program keeps anyway, for example in a list.
    SMALLEST_KEPT_BYTES = 256
    # Such a value has more references than the argument and one variable.
    CALL_REFERENCES = 2
    # One held value makes the writer copy all of its batch again. So a lone one among small values is not held.
    KEPT_IN_A_ROW = 4


@cython.final
cdef class Filling:
    """A batch that is not written yet. When it is `done`, it has a `first_offset` or an `error`."""

    cdef readonly BatchBuilder builder
    # The built batch, until it is written.
    cdef public bytearray data
    cdef readonly double due
    # Its size before compression, from the moment that it is full.
    cdef Py_ssize_t full_bytes
    cdef public bint done, is_awaited, is_urgent
    cdef public int64_t first_offset
    cdef public object error
    # A dict keeps the order. It is changed without the lock, because an await can be cancelled at any time.
    cdef public dict callbacks

    def __cinit__(self):
        self.callbacks = {}


@cython.auto_pickle(True)  # for `copy.copy`
cdef class PendingCore:
    cdef readonly object _batch
    cdef readonly Filling _filling
    cdef readonly int64_t _index


cdef inline PendingCore new_pending(type kind):
    """`PendingCore.__new__(kind)` without the look-up of the method and the tuples of its arguments."""
    cdef tuple no_arguments = ()
    return (<PyTypeObject *>kind).tp_new(kind, <PyObject *>no_arguments, NULL)


cdef inline Py_ssize_t size_of(bytes data) noexcept:
    return 0 if data is None else PyBytes_GET_SIZE(data)


cdef inline Py_ssize_t batch_size_of(Filling filling) noexcept:
    return filling.builder._size + filling.builder._held_size


cdef inline bint may_refuse(AppendRulesCore rules, bytes key, int64_t timestamp, int64_t now_ms) noexcept:
    """False if the record needs no closer look, like `AppendRulesCore.may_refuse_records` for a batch."""
    if key is None and rules.compact:
        return True
    if timestamp == now_ms or rules.log_append_time:
        return False
    if timestamp > now_ms:
        return <uint64_t>timestamp - <uint64_t>now_ms > <uint64_t>rules.timestamp_after_max_ms
    return <uint64_t>now_ms - <uint64_t>timestamp > <uint64_t>rules.timestamp_before_max_ms


cdef class BatchCore:
    # The rules of a shared log, or else the partition, whose rules change with the configuration of its topic.
    cdef public object _rules_source
    cdef public Encoder _encoder
    cdef public Monitor _guard
    cdef public object _unwritten, _unbuilt
    cdef public object _error
    cdef public Filling _filling
    cdef public object _writer
    cdef public bint _holds_values
    cdef Py_ssize_t _kept_in_a_row
    cdef public double _linger_s
    cdef public Py_ssize_t _limit, _surely_fits, _buffer_bytes
    # The size of the full batches in `_unwritten`.
    cdef readonly Py_ssize_t _full_bytes
    cdef public type _pending_type
    # The result of the last append. Most programs drop it, and the next append then uses it again.
    cdef public PendingCore _last_pending

    cpdef bint _has_room(self) except -1:
        """The size of the next record plays no part, so one that is larger than the buffer gets in too."""
        return self._full_bytes <= self._buffer_bytes

    cdef BatchBuilder builder_with(self, int64_t timestamp, bytes key, bytes value, list headers):
        cdef BatchBuilder builder = self._encoder.new_builder()
        if self._holds_values:
            builder._held = HeldValues.__new__(HeldValues)
            builder._held.smallest_bytes = SMALLEST_HELD_BYTES
        builder.add_next(timestamp, key, value, headers)
        return builder

    cdef Filling begin_filling(self, Filling full, int64_t timestamp, bytes key, bytes value, list headers):
        """Starts the batch after `full` with this record. None if another thread has started one meanwhile."""
        cdef Filling filling = Filling.__new__(Filling)
        filling.builder = self.builder_with(timestamp, key, value, headers)
        if batch_size_of(filling) > self._surely_fits:
            self._check_size(self.builder_with(timestamp, key, value, headers))
        notice_fork()
        if self._writer is None or not self.is_usable() or not BatchCore._has_room(self):
            return filling if self._add_rarely(filling, full) else None
        if not BatchCore._add(self, filling, full):
            return None
        self._write_if_no_writer()
        return filling

    cdef inline AppendRulesCore current_rules(self):
        if isinstance(self._rules_source, PartitionCore):
            return (<PartitionCore>self._rules_source).log._rules
        return <AppendRulesCore?>self._rules_source

    cdef inline bint is_usable(self) noexcept:
        return self._guard.refusal is None and self._error is None

    cpdef bint _add(self, Filling filling, Filling full) except -1:
        """Makes `filling` the batch after `full`, in one step that no signal handler comes between.

        Adds it to both queues. False if the batch is closed, or another one than `full` is being filled.
        """
        (<Filling?>filling).due = <double>time.monotonic() + self._linger_s
        if self._guard.refusal is not None or (self._filling is not None and self._filling is not full):
            return False
        if full is not None and not full.builder._held_size and not filling.builder._held_size:
            # This batch will probably get full of small values too, and so is not copied while it grows.
            filling.builder.reserve(self._limit - filling.builder._size)
        self._unbuilt.append(filling)
        self._unwritten.append(filling)
        BatchCore._end_filling(self, full)
        self._filling = filling
        if batch_size_of(filling) >= self._limit:
            BatchCore._end_filling(self, filling)
        self._guard.notify_all()
        return True

    cpdef int _end_filling(self, Filling filling) except -1:
        """Adds no more records to `filling`, which then counts as full."""
        if filling is not None and self._filling is filling:
            self._filling = None
            filling.full_bytes = batch_size_of(filling)
            self._full_bytes += filling.full_bytes
        return 0

    def _drop_first(self):
        """Frees the room of the first batch, which is written or has failed."""
        cdef Filling filling = self._unwritten.popleft()
        self._full_bytes -= filling.full_bytes

    def _build_next(self):
        """Gives the next full batch its `data` or an `error`. False if there is none. Threads may call it together."""
        if not self._unbuilt or self._unbuilt[0] is self._filling:
            return False
        cdef Filling filling = self._unbuilt.popleft()
        try:
            filling.data = filling.builder.build()
        except BaseException as error:
            filling.error = error
        return True

    def append(self, value, *, key=None, headers=(), timestamp_ms=None, not_before=None):
        """Adds a record to the batch, which is written soon, and returns its Pending.

        Raises KstoreError if an earlier batch could not be written, RuntimeError if the writer thread cannot be
        started, and the errors of `_check_size` and `_check_record`.
        """
        cdef Filling filling
        cdef bint is_kept = type(value) is bytes and Py_REFCNT(value) > CALL_REFERENCES
        self._kept_in_a_row = self._kept_in_a_row + 1 if is_kept and size_of(value) >= SMALLEST_KEPT_BYTES else 0
        cdef bint holds = self._kept_in_a_row >= KEPT_IN_A_ROW
        cdef int64_t now_ms = self._encoder.now_ms()
        cdef int64_t timestamp = self._encoder.timestamp_of(timestamp_ms, now_ms)
        cdef bytes key_bytes = bytes_of("key", key), value_bytes = bytes_of("value", value)
        if not_before is not None:
            headers = delayed_headers(headers, not_before, now_ms)
        cdef list pairs = header_pairs(headers)
        cdef AppendRulesCore rules = self.current_rules()
        if may_refuse(rules, key_bytes, timestamp, now_ms):
            self._check_record(rules, self.builder_with(timestamp, key_bytes, None, None), now_ms)
        cdef Py_ssize_t size = RECORD_OVERHEAD + size_of(key_bytes) + size_of(value_bytes)
        if pairs is not None:
            self._encoder.check_delay(pairs, timestamp, now_ms)
            for name, content in pairs:
                size += HEADER_OVERHEAD + size_of(name) + size_of(content)
        cdef PendingCore pending = self._last_pending
        # The last one is used again if only the field and this variable refer to it, so the program has dropped it.
        if pending is None or Py_REFCNT(pending) > 2:
            pending = self._last_pending = new_pending(self._pending_type)
        pending._batch, pending._filling, pending._index = self, None, 0
        while pending._filling is None:
            filling = self._filling
            if self.is_usable() and filling is not None and batch_size_of(filling) + size < self._limit:
                pending._filling = filling
                pending._index = filling.builder._count
                if filling.builder._held is not None:
                    filling.builder._held.smallest_bytes = SMALLEST_KEPT_BYTES if holds else SMALLEST_HELD_BYTES
                filling.builder.add_next(timestamp, key_bytes, value_bytes, pairs)
            else:
                pending._filling = self.begin_filling(filling, timestamp, key_bytes, value_bytes, pairs)
        return pending
