cdef class Write:
    cdef public object records
    # A ProducerEpoch or None.
    cdef public object producer
    # A Marker or None.
    cdef public object marker
    # An earlier write without which this one must not be appended, or None.
    cdef public Write follows
    cdef public bint is_refused

    cpdef bint may_share_batch(self) except -1


cpdef bint is_too_long(str text, Py_ssize_t more_bytes=*) except -1
