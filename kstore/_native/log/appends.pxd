from kstore._native.log.log cimport Append

cdef enum:
    # A request with more appends makes several rounds, so that the arrays have a fixed size.
    MAX_APPENDS = 64

cdef int write_together(Append *appends, int count) except -1
