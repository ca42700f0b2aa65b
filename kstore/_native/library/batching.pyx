"""Adds a record to the batch that is being filled. `embedded/batch.py` explains the fields, and starts each batch.

No lock is taken. From the look at `_filling` to the added record no Python code runs and no container is allocated, so
the thread keeps the GIL.
"""

cimport cython
from cpython.bytes cimport PyBytes_GET_SIZE
from cpython.object cimport PyObject, PyTypeObject
from cpython.ref cimport Py_REFCNT
from libc.stdint cimport int64_t

from kstore._native.batches.builder cimport BatchBuilder
from kstore._native.library.encoder cimport Encoder, bytes_of, header_pairs
from kstore._native.monitor cimport Monitor

from kstore._native.library.encoder import delayed_headers

# Maximum size of a record without key, value and headers, and of a header without name and value: lengths, timestamp
# and offset (DefaultRecord.java).
cdef enum:
    RECORD_OVERHEAD = 36
    HEADER_OVERHEAD = 10


cdef class FillingCore:
    cdef public BatchBuilder builder


@cython.auto_pickle(True)  # for `copy.copy`
cdef class PendingCore:
    cdef readonly object _batch
    cdef readonly FillingCore _filling
    cdef readonly int64_t _index


cdef inline PendingCore new_pending(type kind):
    """`PendingCore.__new__(kind)` without the look-up of the method and the tuples of its arguments."""
    cdef tuple no_arguments = ()
    return (<PyTypeObject *>kind).tp_new(kind, <PyObject *>no_arguments, NULL)


cdef inline Py_ssize_t size_of(bytes data) noexcept:
    return 0 if data is None else PyBytes_GET_SIZE(data)


cdef class BatchCore:
    cdef public Encoder _encoder
    cdef public Monitor _guard
    cdef public object _unwritten
    cdef public object _error
    cdef public FillingCore _filling
    cdef public Py_ssize_t _limit
    cdef public type _pending_type
    # The result of the last append. Most programs drop it, and the next append then uses it again.
    cdef public PendingCore _last_pending

    def _add(self, FillingCore filling not None, FillingCore full):
        """Makes `filling` the batch after `full`, in one step that no signal handler comes between.

        Adds it to `_unwritten`. False if the batch is closed, or another one than `full` is being filled.
        """
        if self._guard.refusal is not None or (self._filling is not None and self._filling is not full):
            return False
        if full is not None:  # This batch will probably get full too, and so is not copied while it grows.
            filling.builder.reserve(self._limit - filling.builder._size)
        self._unwritten.append(filling)
        self._filling = filling if filling.builder._size < self._limit else None
        self._guard.notify_all()
        return True

    def append(self, value, *, key=None, headers=(), timestamp_ms=None, not_before=None):
        """Adds a record to the batch, which is written soon, and returns its Pending.

        Raises KstoreError if an earlier batch could not be written, MessageTooLargeError, RuntimeError if the writer
        thread cannot be started.
        """
        cdef bint is_usable
        cdef FillingCore filling
        cdef int64_t timestamp = self._encoder.timestamp_of(timestamp_ms, self._encoder.now_ms())
        cdef bytes key_bytes = bytes_of("key", key), value_bytes = bytes_of("value", value)
        if not_before is not None:
            headers = delayed_headers(headers, not_before, self._encoder.now_ms())
        cdef list pairs = header_pairs(headers)
        cdef Py_ssize_t size = RECORD_OVERHEAD + size_of(key_bytes) + size_of(value_bytes)
        if pairs is not None:
            for name, content in pairs:
                size += HEADER_OVERHEAD + size_of(name) + size_of(content)
        cdef PendingCore pending = self._last_pending
        # The last one is used again if only the field and this variable refer to it, so the program has dropped it.
        if pending is None or Py_REFCNT(pending) > 2:
            pending = self._last_pending = new_pending(self._pending_type)
        pending._batch, pending._filling, pending._index = self, None, 0
        while pending._filling is None:
            is_usable = self._guard.refusal is None and self._error is None
            filling = self._filling
            if is_usable and filling is not None and filling.builder._size + size < self._limit:
                pending._filling = filling
                pending._index = filling.builder._count
                filling.builder.add_next(timestamp, key_bytes, value_bytes, pairs)
            else:
                pending._filling = self._begin_filling(filling, timestamp, key_bytes, value_bytes, pairs or ())
        return pending
