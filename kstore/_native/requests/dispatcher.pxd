cdef class DispatcherCore:
    cdef readonly object context
    # API key -> (handler, lowest version, highest version), for the handlers loaded so far.
    cdef readonly dict handlers
