from libc.stdint cimport int64_t

from kstore._native.codec.produce_fetch cimport ProducePayload
from kstore._native.requests.turn_changes cimport TurnChanges


cdef class OrdinaryProduces:
    cdef object partitions
    cdef object traffic
    cdef TurnChanges deliver
    cdef object closed_topics
    cdef object clock
    cdef object is_allowed
    cdef bint is_in_cluster
    cdef object is_in_transaction
    cdef readonly object respond_otherwise

    cdef tuple append(
        self, ProducePayload payload, object topic, object index, object buffer, Py_ssize_t position, Py_ssize_t size,
        int64_t now_ms
    )
