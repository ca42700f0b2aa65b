from libc.stdint cimport int64_t

from kstore._native.codec.produce_fetch cimport ProducePayload

cdef bint is_worth_a_thread(ProducePayload payload, bytearray buffer) except -1


cdef class EarlyChecks:
    cdef ProducePayload payload
    cdef bytearray buffer
    cdef int64_t now_ms
    # For each slot, the EarlyCheck of its batch. None if the batch is left to the event loop.
    cdef list checks

    cdef object result_of(self, Py_ssize_t slot)
