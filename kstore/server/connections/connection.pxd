"""The parts of a connection for other Cython modules."""

from cpython.object cimport Py_TYPE, PyTypeObject

from kstore.server.connections.frame_buffer cimport EncryptedStream, FrameBuffer
from kstore.server.connections.send_queue cimport SendQueue
from kstore.server.connections.turn_scheduler cimport TurnScheduler, TurnTaker

# connection.pyx draws the transitions of both states.
cdef enum State:
    OPEN
    # The client sends no more bytes. Earlier requests still get their responses.
    INPUT_ENDED
    # The same after `close_after_responses`, but the client may still be sending.
    CLOSING
    # All responses are sent. The connection discards input until the client ends its stream.
    LINGERING
    CLOSED

cdef enum OutputState:
    READY
    # The event loop reports when the socket is writable.
    WAITS_FOR_SOCKET
    # A thread reads the next bytes into the page cache.
    WAITS_FOR_DISK
    # The client can get no more bytes, so responses are dropped.
    UNREACHABLE

# The reasons why a connection takes no further request. Each is a bit, and ends independently of the others.
cdef enum StopReason:
    # From `mute` to `unmute`. The current request may still borrow the buffer.
    MUTED = 1
    # From `hold` to `end_hold`.
    HELD = 2
    # From `pause` until its time is over.
    PAUSED = 4
    # The buffer is full, until the budget may have memory again.
    NO_MEMORY = 8


cdef class Request:
    cdef readonly Connection connection
    cdef readonly int api_key
    cdef readonly int api_version
    cdef readonly int correlation_id
    cdef readonly object client_id
    # Contains the request only during the loop iteration in which it is dispatched.
    cdef readonly object buffer
    # Position of the request's body in `buffer`.
    cdef readonly Py_ssize_t position
    cdef readonly Py_ssize_t limit
    # Bytes of header and body.
    cdef Py_ssize_t size
    # Called if the connection closes before the response is sent.
    cdef public object on_gone
    # Called if `has_client_left` of the connection becomes true before the response is sent, for requests that need not
    # wait any longer. It may complete the request.
    cdef public object on_leaving
    # The last result of `with_body`, which waits in place of this request.
    cdef Request copy
    # Gets the response instead of the connection (see `with_body`).
    cdef object on_response
    cdef object answer
    cdef Py_ssize_t answer_size
    cdef bint answered
    # Start of the request.
    cdef long long started_ns

    cpdef void complete(self, object answer)
    cdef const unsigned char *data(self) except NULL


cdef class Handler:
    cdef object handle(self, Request request)


cdef inline bint is_native(object handler) noexcept:
    """True for a Handler whose class has no `__call__` of its own."""
    return Py_TYPE(handler).tp_call == (<PyTypeObject *>Handler).tp_call


cdef inline object pass_to(object dispatch, Request request):
    """`dispatch(request)`"""
    return (<Handler>dispatch).handle(request) if is_native(dispatch) else dispatch(request)


cdef class Connection(TurnTaker):
    cdef readonly int fd
    cdef readonly object peer
    cdef readonly object client_id
    cdef readonly object listener_name
    # The client's identity, as ACLs name it. "User:ANONYMOUS" unless a certificate or a login has proven another.
    cdef public object principal
    # Number of requests so far.
    cdef readonly long long requests
    # The session of its last full fetch, which the next one uses again. None, or an object with a method `close`.
    cdef object fetch_session

    cdef object sock
    # A TlsStream or None.
    cdef EncryptedStream tls
    cdef object loop
    cdef TurnScheduler turns
    # Threads that read files into the page cache. None is the executor of the loop.
    cdef object readers
    cdef object dispatch
    # If set, frames have no request header (after SaslHandshake 0). It gets each one and returns the response.
    cdef public object on_token
    cdef object on_close
    # Gets the connection and `reported_size` when that changes. May be None.
    cdef object on_unsent
    # Durations by API key.
    cdef list durations

    # A request passes through these three in turn.
    cdef readonly FrameBuffer buffer
    # Requests in the order of their arrival, from the first one without a response on.
    cdef list pending
    cdef SendQueue send_queue
    # Total size of the complete responses in `pending`.
    cdef Py_ssize_t pending_size
    # The memory of all unsent responses after the last attempt to send, or 0 if it was little.
    cdef Py_ssize_t reported_size

    # Only `set_state` and `set_output` change these two.
    cdef State state
    cdef OutputState output
    # A set of StopReason.
    cdef int stops
    # The reason for `close`, if an error has ended the stream.
    cdef object end_reason
    # The timer that ends LINGERING, or None.
    cdef object linger_timer
    # The timer that ends PAUSED, or None, and the time of that end.
    cdef object pause_timer
    cdef long long pause_end_ns

    # Bytes have moved since the last `release_idle`.
    cdef readonly bint progressed
    # The event loop reports when the socket is readable.
    cdef bint is_reading
    # The socket was readable when a common turn had no time for it.
    cdef bint has_deferred_input
    cdef bint is_tls_input_scheduled
    # The current or last turn has used up its budget.
    cdef bint is_out_of_time

    cdef inline bint is_unreachable(self) noexcept:
        return self.output == UNREACHABLE

    cdef inline bint is_leaving(self) noexcept:
        """`has_client_left` for native code."""
        return self.state != OPEN or self.output == UNREACHABLE

    cdef int keep_session(self, object session) except -1

    cdef int set_state(self, State state) except -1
    cdef int set_output(self, OutputState output) except -1
    cdef int set_reading(self, bint is_reading) except -1
    cdef bint is_output_waiting(self) noexcept
    cdef bint is_delayed(self) noexcept
    cdef bint may_handle(self) noexcept
    cdef bint may_receive(self) noexcept
    cdef bint is_finished(self) noexcept

    cpdef int pause(self, int delay_ms) except -1
    cdef int resume(self, StopReason reason) except -1

    cpdef on_readable(self)
    cdef bint receive(self) except -1
    cdef int receive_encrypted(self) except -1
    cdef int update_reading(self) except -1

    cdef int join_common_turn(self) except -1

    cdef int handle_frames(self, long long deadline) except -1
    cdef int handle_frame(self, Py_ssize_t position, Py_ssize_t limit, long long now) except -2
    cdef Request read_header(self, Py_ssize_t position, Py_ssize_t limit, long long now)
    cdef void observe_duration(self, int api_key, long long nanoseconds) noexcept

    cdef int keep_response(self, Request request, object response) except -1
    cdef int queue_responses_in_order(self) except -1
    cdef bint write_to_socket(self) except -1
    cdef int report_unsent(self) except -1
    cdef int wait_for_disk(self) except -1

    cdef int end_input(self, State state) except -1
    cdef int end_output(self) except -1
    cdef int on_send_error(self, str reason) except -1
    cdef int end_waits(self) except -1
    cdef int linger(self) except -1
    cdef int discard_input(self) except -1

    cdef int check_state(self) except -1
    cdef int check_progress(self) except -1
