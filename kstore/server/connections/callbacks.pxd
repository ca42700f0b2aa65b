cdef class Callback:
    # asyncio reads these, as those of its own Handle.
    cdef readonly object _callback, _source_traceback
    cdef readonly bint _cancelled
    cdef tuple arguments
    cdef object context, loop

    cpdef _run(self)


cdef class Callbacks:
    cdef object loop
    # asyncio's deque, and its methods.
    cdef object ready, append, popleft
    cdef public bint is_closed

    cdef int run_queued(self) except -1
