cdef class RequestDispatcher:
    cdef readonly object context
    # API key -> (handler, lowest version, highest version).
    cdef readonly dict handlers
