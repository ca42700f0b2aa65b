from libc.stdint cimport int32_t

from kstore._native.system_clock cimport LoopTime
from kstore.client.receive_buffer cimport ReceiveBuffer


cdef class RequestKind:
    cdef object request_type
    cdef int api_key
    cdef int version
    # Its response has a decoder of its own, which leaves out the fields that a follower does not need.
    cdef bint is_follower_fetch
    cdef bytes header
    cdef Py_ssize_t response_header_size


cdef class SeriesCore
cdef class ClientConnectionCore


cdef class Transport:
    cpdef write(self, bytes frame)


cdef class Requester:
    # The series whose next request is postponed, or None.
    cdef SeriesCore paused

    cdef bint is_paused(self) except -1
    cdef int resume(self) except -1
    cpdef object next_request(self, object response)


cdef class SeriesCore:
    cdef public Requester requester
    cdef public int version
    cdef public object transport
    cdef public LoopTime time
    cdef public ClientConnectionCore connection
    # It is called like the receiver of responses if the series ends in `Requester.resume`.
    cdef public object on_end
    # The time of the last request, and the time from which the SASL session has to be renewed first.
    cdef public double sent_s
    cdef public double renewal_due_s
    # The next request, while it waits for that renewal.
    cdef public object unsent
    # The error of `next_request` that has ended the series.
    cdef public object error


cdef class ClientConnectionCore:
    cdef ReceiveBuffer buffer
    cdef Py_ssize_t filled
    # True if earlier responses may still have views of the buffer.
    cdef bint has_response_views
    # The RequestKind of each request without a response. Their correlation ids follow each other.
    cdef list sent
    cdef int32_t last_correlation_id
    cdef dict kinds
    cdef RequestKind last_kind
    # The series that gets the responses, or None.
    cdef public SeriesCore series

    cpdef bytes request(self, request, int version)
    cdef int prepare_buffer(self) except -1
    cdef list take_bytes(self, Py_ssize_t count)
    cdef bint continue_series(self, SeriesCore series, object response) except -1
    cdef Py_ssize_t frame_size(self, Py_ssize_t position) except -1
    cdef object decode_response(self, Py_ssize_t position, Py_ssize_t limit)
    cdef int start_buffer(self, Py_ssize_t position, Py_ssize_t wanted, bint holds_views) except -1
