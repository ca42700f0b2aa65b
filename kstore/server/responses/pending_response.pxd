cdef class PendingResponse:
    cdef object request, to_response
    # The response, if it is known before the handler returns.
    cdef bytes frame
    # The handler has returned PENDING.
    cdef bint is_awaited
    # The result of `kept_body`, if the request has to wait.
    cdef bytes body

    cdef bytes frame_of(self, object result)
    cpdef object response_or_pending(self)
