cdef class Deferral:
    # (signal, the program's handler)
    cdef list replaced
    # Signal -> the frame in which it arrived.
    cdef dict arrived
    cdef bint is_over

    cdef int begin(self) except -1
    cdef int end(self) except -1
    cdef int restore(self, list errors) except -1


cdef Deferral defer_signals()
