"""The connection of one client. Responses are sent in the order of the requests.

    socket --> FrameBuffer --> dispatch --> pending --> SendQueue --> socket

The connection owns this path and its states. The TurnScheduler decides when it may work. `state` is the life of the
connection, and only moves forward:

            the client ends its stream
    OPEN ---------------------------------> INPUT_ENDED ----------------------+
     |                                           |         the responses      |
     |  close_after_responses                    |         are sent           |
     |<------------------------------------------+                            |
     v                                                                        v
    CLOSING -------------------------> LINGERING ------------------------> CLOSED <---- any state, by `close`
            the responses are sent               the client ends its
                                                 stream, or LINGER_S pass

`output` is the direction to the client. It ends separately: responses are sent after the end of the input, and requests
are read after a send has failed.

            the socket is full
    READY <--------------------> WAITS_FOR_SOCKET
     ^                                  |
     |  a file is not cached            |                    any state ------------------> UNREACHABLE
     v                                  |                              the socket fails
    WAITS_FOR_DISK <--------------------+

`stops` is the set of reasons why the connection takes no further request: MUTED, HELD, PAUSED and NO_MEMORY.

Always true (see also `check_invariants`):
- A connection is not read while its client does not read the responses (as Kafka mutes a channel, SocketServer.scala).
- Sending never waits for a disk, because a thread first reads the file pages that are not cached. A handler may still
  wait for one (docs/internals/disks.md, "Disk calls on the event loop").
- `Request.buffer` is only valid during the turn. A handler that responds later has copied what it needs, or has muted
  the connection.
- The socket is read only when the buffer has no complete frame. So the end of the stream is seen after the last request
  before it, and each complete request is handled even if its client has left.
- Handlers and the callbacks of requests may call any public method, including `close`. So the code reads the state
  again after it has called them.
"""

cimport cython
from cpython.bytearray cimport PyByteArray_AS_STRING
from libc.errno cimport EAGAIN, EINTR, errno

from kstore._native.codec.produce_fetch cimport RequestHeader, read_request_header
from kstore._native.libkstore cimport KS_ETRUNCATED
from kstore._native.lists cimport push, take
from kstore._native.system_clock cimport now_ns
from kstore.server.connections.frame_buffer cimport GOT_BYTES, GOT_ERROR, GOT_NOTHING, FrameBuffer
from kstore.server.connections.memory_budget cimport MemoryBudget
from kstore.server.connections.send_queue cimport (
    ALL_SENT,
    FILE_IS_COLD,
    SEND_LATER,
    SOCKET_FAILED,
    SendQueue,
    memory_of,
)
from kstore.server.connections.sockets cimport (
    KS_NO_SIGNAL,
    MSG_DONTWAIT,
    SHUT_WR,
    is_socket_error,
    recv,
    send,
    shutdown,
)
from kstore.server.connections.turn_cost cimport note_new_turn, note_request
from kstore.server.connections.turn_scheduler cimport TurnScheduler, TurnTaker
from kstore.server.durations cimport Durations

from kstore.errors import InvalidRequestError


cdef enum:
    # While more bytes of responses than this are unsent, no further request of the connection is handled.
    MAX_QUEUED = 1024 * 1024
    MAX_PENDING = 128
    # Unsent responses up to this size are not reported to `on_unsent`.
    UNREPORTED_BYTES = 8 * 1024
    # Time for a client to receive the last responses after `close_after_responses`.
    LINGER_S = 5
    DISCARDED_A_TURN = 64 * 1024
    # Not an API key.
    NOT_ANSWERED = -1

cdef dict STATE_NAMES = {
    OPEN: "OPEN", INPUT_ENDED: "INPUT_ENDED", CLOSING: "CLOSING", LINGERING: "LINGERING", CLOSED: "CLOSED",
}
cdef dict OUTPUT_NAMES = {
    READY: "READY", WAITS_FOR_SOCKET: "WAITS_FOR_SOCKET", WAITS_FOR_DISK: "WAITS_FOR_DISK", UNREACHABLE: "UNREACHABLE",
}
cdef dict STOP_NAMES = {MUTED: "MUTED", HELD: "HELD", PAUSED: "PAUSED", NO_MEMORY: "NO_MEMORY"}


class _Marker:
    __slots__ = ("_name",)

    def __init__(self, name):
        self._name = name

    def __repr__(self):
        return self._name


PENDING = _Marker("PENDING")
# The reason for closing a connection after a MemoryError.
OUT_OF_MEMORY = "the system has no memory left for its request or response"


@cython.final
@cython.freelist(64)
cdef class Request:
    """One request: its header, the position of its body, and `complete` for its response."""

    cpdef void complete(self, object answer):
        """Sends the response if the handler returned PENDING: bytes of a frame, a list of parts, or None."""
        if self.answered:
            return
        self.on_gone = self.on_leaving = self.copy = None
        if self.on_response is not None:
            self.answered = True
            self.on_response(answer)
            return
        self.connection.keep_response(self, answer)
        self.connection.observe_duration(self.api_key, now_ns() - self.started_ns)
        self.connection.queue_responses_in_order()

    cdef const unsigned char *data(self) except NULL:
        """The address of `buffer`, which has `limit` bytes or more."""
        if type(self.buffer) is not bytearray or len(<bytearray>self.buffer) < self.limit:
            raise ValueError("the buffer of a request is only valid while it is dispatched")
        return <const unsigned char *>PyByteArray_AS_STRING(self.buffer)

    def with_body(self, bytes body not None, on_response not None):
        """A request with the same header and its own buffer, whose `complete` calls `on_response` and sends nothing.

        The connection does not know the copy, so the caller has to call its `on_gone`.
        """
        cdef Request copy = Request.__new__(Request)
        copy.connection = self.connection
        copy.api_key = self.api_key
        copy.api_version = self.api_version
        copy.correlation_id = self.correlation_id
        copy.client_id = self.client_id
        copy.started_ns = now_ns()
        copy.buffer = bytearray(body)
        copy.limit = len(body)
        copy.size = self.size
        copy.on_response = on_response
        self.copy = copy
        return copy


cdef class Handler:
    """A step on the way of a request, which native code calls without Python's machinery (`pass_to`)."""

    def __call__(self, *arguments):
        """The last argument is the request."""
        return self.handle(<Request?>arguments[len(arguments) - 1])

    cdef object handle(self, Request request):
        raise NotImplementedError


cdef class UnsentLimit:
    """The part of the limit on all unsent responses that a connection knows."""

    # While this is true, a connection calls `delay_request` before each request.
    cdef public bint is_exceeded

    def on_change(self, connection, size):
        """Gets the memory of the responses that the connection's socket has not taken, whenever that changes."""
        raise NotImplementedError

    def delay_request(self, connection, api_key):
        """May call `hold` of the connection, which then leaves the request in its buffer."""
        raise NotImplementedError


@cython.final
cdef class Connection(TurnTaker):
    """Reads and writes a non-blocking socket in callbacks of the event loop."""

    def __cinit__(
        self, *, sock, peer, listener_name, loop, dispatch, TurnScheduler turns not None, on_close,
        MemoryBudget budget not None, Py_ssize_t max_frame, readers=None, list durations=None, tls=None,
        UnsentLimit on_unsent=None,
    ):
        """Wraps an accepted socket. All connections of an event loop should have the same `turns`.

        `loop` may be a Poller, which then calls the connection instead of the event loop.

        `dispatch` returns the response (bytes of a frame, or a list of bytes and slices), None if the request has
        none, or PENDING. It raises InvalidRequestError to close the connection.

        `readers` are threads that read files into the page cache; the default is the executor of the loop. `durations`
        has a histogram of the response times for each API key.
        """
        self.fd = sock.fileno()
        self.peer = peer
        self.listener_name = listener_name
        self.principal = "User:ANONYMOUS"
        self.sock = sock
        self.tls = tls
        self.loop = loop
        self.turns = turns
        self.readers = readers
        self.dispatch = dispatch
        self.on_close = on_close
        self.on_unsent = on_unsent
        self.durations = durations if durations is not None else []
        self.buffer = FrameBuffer.__new__(FrameBuffer, budget, max_frame)
        self.pending = []
        self.send_queue = SendQueue.__new__(SendQueue)
        self.state = OPEN
        self.output = READY
        self.progressed = True

    def open(self):
        """Starts to read."""
        self.update_reading()

    def hand_over(self, *, dispatch, MemoryBudget budget not None, Py_ssize_t max_frame):
        """Replaces the handler and the limits from the next frame on, before and after a login. Clears `on_token`."""
        self.buffer.change_limits(budget, max_frame)
        self.dispatch = dispatch
        self.on_token = None

    def leave_unsent_limit(self):
        """For another broker, whose connection is never delayed or closed because of unsent responses."""
        if self.reported_size:
            self.on_unsent.on_change(self, 0)
        self.on_unsent, self.reported_size = None, 0

    cdef int keep_session(self, object session) except -1:
        """Replaces `fetch_session`, and closes the old one."""
        old, self.fetch_session = self.fetch_session, session
        if old is not None and old is not session:
            old.close()
        return 0

    def release_idle(self):
        """Frees memory if no bytes have moved since the last call. True if the buffer contains a part of a frame."""
        cdef bint is_idle = not self.progressed and not self.stops & MUTED
        self.progressed = False
        if not is_idle:
            return False
        if not self.buffer.is_empty():
            return not self.is_delayed()
        if self.buffer.capacity:
            self.buffer.release()
        self.keep_session(None)
        return False

    # States

    cdef int set_state(self, State state) except -1:
        if state <= self.state or (state == LINGERING and self.state != CLOSING):
            raise AssertionError(f"a connection cannot go from {STATE_NAMES[self.state]} to {STATE_NAMES[state]}")
        self.state = state
        return 0

    cdef int set_output(self, OutputState output) except -1:
        """Also lets the event loop watch the socket, exactly during WAITS_FOR_SOCKET."""
        cdef OutputState old = self.output
        if output == old:
            return 0
        if old == UNREACHABLE or (old == WAITS_FOR_DISK and output == WAITS_FOR_SOCKET):
            raise AssertionError(f"the output cannot go from {OUTPUT_NAMES[old]} to {OUTPUT_NAMES[output]}")
        self.output = output
        if old == WAITS_FOR_SOCKET:
            self.loop.remove_writer(self.fd)
        elif output == WAITS_FOR_SOCKET:
            self.loop.add_writer(self.fd, self.on_writable)
        return 0

    cdef int set_reading(self, bint is_reading) except -1:
        if is_reading != self.is_reading:
            self.is_reading = is_reading
            if is_reading:
                self.loop.add_reader(self.fd, self.on_readable)
            else:
                self.loop.remove_reader(self.fd)
        return 0

    @property
    def closed(self):
        return self.state == CLOSED

    @property
    def has_client_left(self):
        """True if the client sends no more requests or gets no more responses. Its earlier ones are still handled."""
        return self.is_leaving()

    @property
    def sent_bytes(self):
        return self.send_queue.total_sent

    @property
    def holds_part(self):
        """True if the buffer has an incomplete request, or one that is not dispatched yet."""
        return not self.buffer.is_empty()

    @property
    def is_waited_for(self):
        """True if the client has to wait for the broker: for a response, for memory, a turn or the end of a pause."""
        if self.is_delayed():
            return True
        if self.state != OPEN:
            return False  # It may have closed its socket, so the limit for idle connections applies.
        if self.output == WAITS_FOR_DISK or self.stops & NO_MEMORY:
            return True
        return len(self.pending) > 0 and self.output != WAITS_FOR_SOCKET

    cdef bint is_output_waiting(self) noexcept:
        return self.output == WAITS_FOR_SOCKET or self.output == WAITS_FOR_DISK

    cdef bint is_delayed(self) noexcept:
        """True if the broker makes the client wait for a reason other than its own requests."""
        return self.stops & (HELD | PAUSED) != 0 or self.waits_for_turn

    cdef bint may_handle(self) noexcept:
        """True if the connection takes a further request: it is open, not stopped, and few responses are unsent."""
        if self.state != OPEN or self.stops:
            return False
        return self.send_queue.size + self.pending_size <= MAX_QUEUED and len(self.pending) < MAX_PENDING

    cdef bint may_receive(self) noexcept:
        return self.may_handle() and not self.buffer.has_frame()

    cdef bint is_finished(self) noexcept:
        """True if the last request is handled, and no response is left that the client may get."""
        if self.state == OPEN or self.stops & MUTED:
            return False
        if self.output == UNREACHABLE:
            return True
        return self.output == READY and len(self.pending) == 0 and self.send_queue.is_empty()

    # Reasons to stop

    def mute(self):
        """Handles no further request until `unmute`, so that the requests of a client are handled in order.

        The buffer of the current request does not change.
        """
        self.stops |= MUTED

    def unmute(self):
        self.resume(MUTED)

    def hold(self):
        """A pause that lasts until `end_hold`."""
        self.stops |= HELD

    def end_hold(self):
        self.progressed = True  # The hold does not count as idle time of the client.
        self.resume(HELD)

    cpdef int pause(self, int delay_ms) except -1:
        """Handles no further request for this time, whether the connection is muted or not. Responses are sent.

        `unmute` and a shorter pause do not end the pause.
        """
        cdef long long end_ns = now_ns() + delay_ms * 1000000LL
        if self.state == CLOSED or end_ns <= self.pause_end_ns:
            return 0
        if self.pause_timer is not None:
            self.pause_timer.cancel()
        self.pause_end_ns = end_ns
        self.pause_timer = self.loop.call_later(delay_ms / 1000.0, self.end_pause)
        self.stops |= PAUSED
        return 0

    def end_pause(self):
        self.pause_timer, self.pause_end_ns = None, 0
        self.progressed = True  # The pause does not count as idle time of the client.
        self.resume(PAUSED)

    def on_memory(self):
        self.progressed = True  # The wait does not count as idle time of the client.
        self.resume(NO_MEMORY)

    cdef int resume(self, StopReason reason) except -1:
        """Removes one reason to stop, and asks for a turn, because requests may already be in the buffer."""
        self.stops &= ~reason
        if self.state != CLOSED:
            self.turns.enqueue(self, is_late=self.is_out_of_time)
        return 0

    # Receiving

    cpdef on_readable(self):
        if self.state == LINGERING:
            self.discard_input()
        elif not self.may_receive():
            self.choose_next_step()
        elif not self.turns.is_in_common_turn:
            if self.receive():
                self.turns.run_solo_turn(self)
        elif self.turns.is_behind or now_ns() > self.turns.deadline:
            self.has_deferred_input = True
            if self.requests == 0 and not self.waits_for_turn:
                self.receive()  # Only its first request shows which turns a new connection belongs in.
            self.turns.enqueue(self, is_late=True)
        elif self.receive():
            self.join_common_turn()

    def on_tls_input(self):
        """Reads bytes that had no room in the buffer. The socket does not report them again."""
        self.is_tls_input_scheduled = False
        if self.is_reading:
            self.on_readable()

    cdef bint receive(self) except -1:
        """Reads the socket once. True if bytes have arrived, or the stream has ended."""
        cdef int result
        cdef bint has_room
        try:
            has_room = self.buffer.make_room()
        except MemoryError:
            self.close(OUT_OF_MEMORY)
            return False
        if not has_room:
            self.stops |= NO_MEMORY
            self.buffer.has_known_client = self.requests > 0
            self.buffer.wait_for_memory(self.on_memory)
            self.set_reading(False)
            return False
        result = self.buffer.receive(self.fd) if self.tls is None else self.receive_encrypted()
        if result == GOT_NOTHING:
            return False
        self.progressed = True
        if result == GOT_ERROR:
            self.end_output()
        if result != GOT_BYTES:
            self.end_input(INPUT_ENDED)
        return True

    cdef int receive_encrypted(self) except -1:
        try:
            return self.buffer.receive_encrypted(self.tls)
        except OSError as error:
            if not is_socket_error(error.errno):
                self.end_reason = f"TLS: {error}"
            return GOT_ERROR

    cdef int update_reading(self) except -1:
        """Watches the socket while the connection takes requests and its responses are not held up."""
        cdef bint is_wanted = self.may_handle() and not self.is_output_waiting()
        if self.tls is not None and is_wanted and not self.is_tls_input_scheduled and self.tls.has_input():
            self.is_tls_input_scheduled = True
            self.loop.call_soon(self.on_tls_input)
        return 0 if is_wanted == self.is_reading else self.set_reading(is_wanted)

    # Turns (see TurnTaker)

    cdef int handle_and_send(self, long long deadline) except -1:
        """Handles requests and sends the responses, alternately as long as there are more requests in the buffer."""
        self.is_out_of_time = False
        while True:
            self.handle_frames(deadline)
            if self.state == CLOSED or not self.write_to_socket():
                return 0
            if self.is_out_of_time or not (self.buffer.has_frame() and self.may_handle()):
                return 0

    cdef int join_common_turn(self) except -1:
        """Handles requests, and leaves their responses for `send_deferred_responses`."""
        self.is_out_of_time = False
        self.handle_frames(self.turns.deadline)
        return 0 if self.state == CLOSED else self.turns.defer_responses(self)

    cdef int take_queued_turn(self) except -1:
        cdef bint has_input = self.has_deferred_input
        self.has_deferred_input = False
        if has_input and self.is_reading and self.may_receive():
            self.receive()
        return self.join_common_turn()

    cdef int send_deferred_responses(self) except -1:
        if self.state != CLOSED:
            self.write_to_socket()
            self.choose_next_step()
        return 0

    cdef int choose_next_step(self) except -1:
        """Closes a finished connection. Any other asks for a turn if it has a request, and reads if it may."""
        if self.reported_size or self.send_queue.size + self.pending_size > UNREPORTED_BYTES:
            self.report_unsent()
        if self.state == CLOSED:
            return 0
        if self.is_finished():
            if self.state == INPUT_ENDED or self.output == UNREACHABLE:
                self.close()
            elif self.state == CLOSING:
                self.linger()
            return 0
        if self.buffer.has_frame() and self.may_handle():
            self.turns.enqueue(self, is_late=self.is_out_of_time)
        self.buffer.recycle(is_borrowed=self.stops & MUTED)
        return self.update_reading()

    cdef bint has_much_to_send(self) noexcept:
        return self.send_queue.is_expensive()

    cdef int next_api_key(self) noexcept:
        """The API of the request in the buffer. Without one, the client is expected to repeat the last API."""
        return self.buffer.peek_api_key(default=self.cost.last_api_key)

    # Handling requests

    cdef int handle_frames(self, long long deadline) except -1:
        """Handles the complete frames in the buffer, until the connection has to stop or `deadline` has passed."""
        cdef Py_ssize_t length, position
        cdef long long started, now = now_ns(), began = now
        cdef int answered_key
        while True:
            length = self.buffer.frame_length()
            if length == KS_ETRUNCATED or self.is_out_of_time or not self.may_handle():
                return 0
            if length < 0:
                self.close(self.buffer.describe_invalid_frame())
                return 0
            if self.on_unsent is not None and (<UnsentLimit>self.on_unsent).is_exceeded and self.on_token is None:
                self.on_unsent.delay_request(self, self.next_api_key())
                if self.stops:
                    return 0
            position = self.buffer.take_frame(length)
            self.requests += 1
            if now == began:
                note_new_turn(&self.cost)
            answered_key = self.handle_frame(position, position + length, now)
            started, now = now, now_ns()
            if answered_key != NOT_ANSWERED:
                self.observe_duration(answered_key, now - started)
            # Checked after the frame, so that every turn handles at least one.
            self.is_out_of_time = now > deadline
            self.cost.spent_ns = now - began

    cdef int handle_frame(self, Py_ssize_t position, Py_ssize_t limit, long long now) except -2:
        """Handles one request.

        Returns the API key if the request has its response, NOT_ANSWERED if it waits or has failed.
        """
        cdef Request request
        try:
            if self.on_token is not None:
                self.send_queue.add(self.on_token(bytes(self.buffer.data[position:limit])))
                return NOT_ANSWERED
            request = self.read_header(position, limit, now)
            response = pass_to(self.dispatch, request)
        except InvalidRequestError as error:
            self.close(error)
            return NOT_ANSWERED
        except MemoryError:
            self.close(OUT_OF_MEMORY)
            return NOT_ANSWERED
        request.buffer = None
        if self.state == CLOSED:
            forget(request)
            return NOT_ANSWERED
        if response is PENDING:
            push(self.pending, request)
            return NOT_ANSWERED
        if self.pending:
            push(self.pending, request)
            self.keep_response(request, response)
        else:
            self.send_queue.add(response)
        return request.api_key

    cdef Request read_header(self, Py_ssize_t position, Py_ssize_t limit, long long now):
        cdef RequestHeader header = read_request_header(
            <const unsigned char *>PyByteArray_AS_STRING(self.buffer.data), position, limit
        )
        cdef Request request = Request.__new__(Request)
        note_request(&self.cost, header.api_key)
        request.connection = self
        request.started_ns = now
        request.api_key = header.api_key
        request.api_version = header.api_version
        request.correlation_id = header.correlation_id
        request.client_id = self.client_id = header.client_id
        request.buffer = self.buffer.data
        request.position = header.body_position
        request.limit = limit
        request.size = limit - position
        return request

    cdef void observe_duration(self, int api_key, long long nanoseconds) noexcept:
        if 0 <= api_key < len(self.durations):
            (<Durations>self.durations[api_key]).observe(nanoseconds)

    # Responding

    cdef int keep_response(self, Request request, object response) except -1:
        """Stores the response of a request in `pending`, because earlier requests may have none yet."""
        request.answer = response
        request.answered = True
        request.answer_size = memory_of(response)
        self.pending_size += request.answer_size
        return 0

    cdef int queue_responses_in_order(self) except -1:
        """Moves the responses at the head of `pending` to the send queue."""
        cdef Request request
        if self.state == CLOSED:
            return 0
        while self.pending and (<Request>self.pending[0]).answered:
            request = <Request>take(self.pending, 0)
            self.pending_size -= request.answer_size
            self.send_queue.add(request.answer)
            request.answer = None
        # Even without bytes to send, the connection may now be finished, may read again, or has memory to report.
        if not self.send_queue.is_empty() or self.state != OPEN or not self.is_reading or self.pending_size:
            self.turns.defer_responses(self)
        return 0

    cdef bint write_to_socket(self) except -1:
        """Sends the queued responses, or arranges to continue later. True if they are all sent or dropped."""
        cdef long long sent_before = self.send_queue.total_sent
        cdef int result
        if self.output == UNREACHABLE:
            self.send_queue.clear()
            return True
        if self.output == WAITS_FOR_DISK:
            return False
        try:
            result = self.send_queue.send(self.fd) if self.tls is None else self.send_queue.send_encrypted(self.tls)
        except MemoryError:
            self.close(OUT_OF_MEMORY)
            return False
        self.progressed |= self.send_queue.total_sent > sent_before
        if result == ALL_SENT:
            self.set_output(READY)
        elif result == SEND_LATER:
            self.set_output(WAITS_FOR_SOCKET)
        elif result == FILE_IS_COLD:
            self.wait_for_disk()
        elif result == SOCKET_FAILED:
            self.on_send_error(self.send_queue.failure)
        else:
            self.close(self.send_queue.failure)
        return result == ALL_SENT or result == SOCKET_FAILED

    cdef int report_unsent(self) except -1:
        cdef Py_ssize_t size = self.send_queue.size + self.pending_size
        if size <= UNREPORTED_BYTES or self.state == CLOSED:
            size = 0
        if size != self.reported_size and self.on_unsent is not None:
            self.reported_size = size
            self.on_unsent.on_change(self, size)
        return 0

    def on_writable(self):
        if self.waits_for_turn:
            return
        if self.turns.is_in_common_turn:
            self.turns.defer_responses(self)
        elif self.state != CLOSED:
            self.turns.run_solo_turn(self)

    cdef int wait_for_disk(self) except -1:
        self.set_output(WAITS_FOR_DISK)
        self.send_queue.warm(self.loop, self.readers).add_done_callback(self.on_warm)
        return 0

    def on_warm(self, future):
        if self.state == CLOSED:
            return
        if future.exception() is not None:
            self.close(f"cannot read the records to send: {future.exception()}")
        elif self.output == WAITS_FOR_DISK:
            self.set_output(READY)
            self.send_queue.is_warmed = True
            self.turns.run_solo_turn(self)

    # Ending

    def close(self, reason=None):
        """Closes the socket. Waiting requests get no response. May be called twice."""
        if self.state == CLOSED:
            return
        self.set_state(CLOSED)
        self.set_reading(False)
        if self.is_output_waiting():
            self.set_output(READY)
        for timer in (self.pause_timer, self.linger_timer):
            if timer is not None:
                timer.cancel()
        self.pause_timer = self.linger_timer = None
        self.stops = 0
        if self.tls is not None:
            self.tls.close()
        # OpenSSL's memory and an unfinished login must not wait for the garbage collector.
        self.tls = self.dispatch = self.on_token = None
        self.sock.close()
        pending, self.pending = self.pending, []
        for request in pending:
            forget(request)
        self.keep_session(None)
        self.send_queue.clear()
        self.report_unsent()
        self.buffer.close()
        self.on_close(self, self.end_reason if reason is None else reason)

    def close_with(self, bytes response):
        """Sends a last frame if the socket takes it at once, and closes the connection."""
        if self.state != CLOSED:
            self.send_queue.add(response)
            self.write_to_socket()
            self.close()

    def close_after_responses(self, reason=None):
        """Handles no further request, and closes the connection when the earlier ones have their responses."""
        if self.state != CLOSED:
            self.end_reason = reason
            self.end_input(CLOSING)
            self.turns.defer_responses(self)

    cdef int end_input(self, State state) except -1:
        """Moves to INPUT_ENDED or CLOSING, unless the connection is already further. Unhandled bytes are dropped."""
        if self.state < state:
            self.set_state(state)
        self.buffer.discard()
        return self.end_waits()

    cdef int end_output(self) except -1:
        """Drops the responses from now on, because the client cannot get them."""
        self.send_queue.clear()
        if self.output != UNREACHABLE:
            self.set_output(UNREACHABLE)
            self.end_waits()
        return 0

    cdef int on_send_error(self, str reason) except -1:
        """Ends the responses. A client that is still there sees the end of the stream, and `reason` is logged.

        An empty send tells the two cases apart, because the error may have come from a file or from a lack of memory.
        """
        if send(self.fd, b"", 0, MSG_DONTWAIT | KS_NO_SIGNAL) == 0 or not is_socket_error(errno):
            self.end_reason = reason
        shutdown(self.fd, SHUT_WR)
        return self.end_output()

    cdef int end_waits(self) except -1:
        """Tells the waiting requests that their client is leaving."""
        cdef Request request
        for request in list(self.pending):
            while request.copy is not None:
                request = request.copy
            on_leaving, request.on_leaving = request.on_leaving, None
            if on_leaving is not None:
                on_leaving()
        return 0

    cdef int linger(self) except -1:
        """Ends the stream to the client, and waits until the client ends its own.

        Closing a socket with unread bytes resets it, and the system then drops the responses that are on their way.
        """
        self.set_state(LINGERING)
        if self.tls is not None:
            self.tls.close()
            self.tls = None
        shutdown(self.fd, SHUT_WR)
        self.linger_timer = self.loop.call_later(LINGER_S, self.close)
        return self.set_reading(True)

    cdef int discard_input(self) except -1:
        cdef char discarded[DISCARDED_A_TURN]
        cdef Py_ssize_t received = recv(self.fd, discarded, sizeof(discarded), MSG_DONTWAIT)
        if received == 0 or (received < 0 and errno != EAGAIN and errno != EINTR):
            self.close()
        return 0

    # For tests

    def state_names(self):
        """The names of `state`, of `output` and of each reason in `stops`."""
        stops = [name for reason, name in STOP_NAMES.items() if self.stops & reason]
        return [STATE_NAMES[self.state], OUTPUT_NAMES[self.output], *stops]

    def check_invariants(self):
        """Raises AssertionError if the connection contradicts itself, or if no event could make it continue.

        The invariants hold after `open`, between the callbacks of the event loop.
        """
        try:
            self.buffer.check_invariants()
            self.send_queue.check_invariants(is_encrypted=self.tls is not None)
            self.turns.check_invariants(self)
            self.check_state()
            if self.state != CLOSED:
                self.check_progress()
        except AssertionError as error:
            error.add_note(f"the connection is {', '.join(self.state_names())}")
            raise

    cdef int check_state(self) except -1:
        """The states agree with the timers, the buffer and the requests."""
        cdef Request request
        cdef Py_ssize_t pending_size = 0
        assert (self.state == LINGERING) == (self.linger_timer is not None), "LINGERING and its timer disagree"
        assert (self.stops & PAUSED != 0) == (self.pause_timer is not None), "PAUSED and its timer disagree"
        assert (self.stops & NO_MEMORY != 0) == (self.buffer.on_memory is not None), "NO_MEMORY and the buffer disagree"
        assert self.state == OPEN or self.buffer.is_empty(), "bytes are left after the end of the input"
        assert self.output != WAITS_FOR_DISK or not self.send_queue.is_empty(), "a thread reads for an empty queue"
        if self.state >= LINGERING:
            assert not self.pending and self.send_queue.is_empty(), "responses are left after the end of the output"
            assert self.tls is None and not self.is_output_waiting(), "the output has not ended"
        if self.state == CLOSED:
            assert not self.is_reading and self.buffer.capacity == 0, "a closed connection still receives"
            return 0
        for request in self.pending:
            pending_size += request.answer_size
        assert self.pending_size == pending_size, f"`pending_size` is {self.pending_size}, not {pending_size}"
        assert len(self.pending) <= MAX_PENDING, "too many requests are pending"
        assert not (self.pending and (<Request>self.pending[0]).answered), "the next response is not in the send queue"
        assert not (self.is_reading and self.is_output_waiting()), "the socket is read although responses are held up"
        return 0

    cdef int check_progress(self) except -1:
        """Unless a callback is due, the connection has no work left that it could do now."""
        if self.waits_for_turn or self.has_deferred_responses or self.is_output_waiting():
            return 0
        assert self.send_queue.is_empty(), "no callback sends the responses"
        assert self.state == LINGERING or not self.is_finished(), "no callback closes the finished connection"
        if self.may_handle():
            assert not self.buffer.has_frame(), "no callback handles the next request"
            assert self.is_reading, "no callback reads the socket"
        return 0


cdef int forget(Request request) except -1:
    """Tells the handler of a waiting request that the connection is closed."""
    on_gone, request.on_gone = request.on_gone, None
    request.on_leaving = request.copy = request.answer = None
    if on_gone is not None and not request.answered:
        on_gone()
    return 0
