"""The frames of a connection to another broker, without the socket. `connection.py` adds the message tables.

Responses arrive in the order of their requests, each with the correlation id of its request. Anything else ends the
connection.

The caller writes received bytes into `receive_buffer` and reports their number to `bytes_received`. A large response
gets a buffer of its own size, so that it is not copied again. The next response reuses the buffer, unless views of the
previous one still exist.
"""

cimport cython
from cpython.bytes cimport PyBytes_FromStringAndSize
from libc.stdint cimport INT32_MAX, int32_t, int64_t
from libc.string cimport memmove

from kstore._native.buffer cimport load_u32, store_u32
from kstore._native.codec.follower_fetch cimport FollowerFetchRequest, decode_fetch_response
from kstore._native.codec.produce_fetch cimport FETCH_KEY
from kstore._native.lists cimport push, take
from kstore.client.receive_buffer cimport ReceiveBuffer

from kstore.errors import InvalidRequestError

cpdef enum:
    # Size limit of a fetch response, which has up to `replica.fetch.response.max.bytes`, or one larger batch.
    MAX_FETCH = 512 * 1024 * 1024
    # Limit for all other responses. With about 30 bytes per partition it is enough for 2 million partitions.
    MAX_OTHER = 64 * 1024 * 1024
    # Initial size of the receive buffer, enough for most responses.
    BUFFER_SIZE = 64 * 1024

cdef enum:
    LENGTH_SIZE = 4
    # The correlation id follows API key and version.
    CORRELATION_ID = 4
    ID_SIZE = 4

# The result of `next_request` that pauses a series.
LATER = object()


@cython.final
cdef class RequestKind:
    """An API in one version. `header` is that of its requests, with any correlation id."""

    def __cinit__(self, int api_key, int version, bytes header not None, Py_ssize_t response_header_size):
        if len(header) < CORRELATION_ID + ID_SIZE or response_header_size < ID_SIZE:
            raise ValueError("each header has a correlation id")
        self.api_key = api_key
        self.version = version
        self.header = header
        self.response_header_size = response_header_size


cdef class Transport:
    """A transport that native code writes to. Those of asyncio have the same method."""

    cpdef write(self, bytes frame):
        raise NotImplementedError


cdef class Requester:
    """The source of the requests of a series."""

    cpdef object next_request(self, object response):
        """Returns the request that follows the response, or None to end the series.

        After LATER it has to call `resume`, which asks again with None for the response.
        """
        raise NotImplementedError

    cdef bint is_paused(self) except -1:
        """False if the connection was closed during the pause."""
        cdef SeriesCore series = self.paused
        return series is not None and series.connection is not None and series.connection.series is series

    cdef int resume(self) except -1:
        cdef SeriesCore series = self.paused
        cdef bint is_paused = self.is_paused()
        self.paused = None
        if is_paused and not series.connection.continue_series(series, None):
            series.on_end([None])
        return 0


cdef class SeriesCore:
    """Requests of which each is sent as soon as the one before has its response (`broker_client.py`)."""


cdef class ClientConnectionCore:
    def __cinit__(self):
        self.buffer = ReceiveBuffer(BUFFER_SIZE)
        self.sent = []
        self.kinds = {}

    cpdef bytes request(self, request, int version):
        """The frame of a request."""
        cdef RequestKind kind = self.last_kind
        if kind is None or kind.request_type is not type(request) or kind.version != version:
            key = (type(request), version)
            if key not in self.kinds:
                self.kinds[key] = self.request_kind(type(request).api_key, version)
            kind = self.last_kind = self.kinds[key]
            kind.request_type, kind.is_follower_fetch = type(request), isinstance(request, FollowerFetchRequest)
        cdef int32_t correlation_id = (<int64_t>self.last_correlation_id + 1) & INT32_MAX
        cdef bytes header = PyBytes_FromStringAndSize(kind.header, len(kind.header))
        store_u32(<unsigned char *>header + CORRELATION_ID, correlation_id)
        if kind.is_follower_fetch:
            frame = (<FollowerFetchRequest>request).encode_frame(version, header)
        else:
            frame = request.encode_frame(version, header)
        self.last_correlation_id = correlation_id
        push(self.sent, kind)
        return frame

    cdef int prepare_buffer(self) except -1:
        """Afterwards the next received bytes go to `buffer`, from `filled` on."""
        if self.has_response_views:
            self.has_response_views = False
            if self.buffer._views:
                self.buffer = ReceiveBuffer(self.buffer.size)
        return 0

    def receive_buffer(self):
        """The memory for the next received bytes; never empty."""
        self.prepare_buffer()
        view = memoryview(self.buffer)
        return view[self.filled :] if self.filled else view

    def bytes_received(self, Py_ssize_t count):
        """Returns the responses that the next `count` bytes complete, except one after which a series goes on.

        Raises InvalidRequestError for an invalid one.
        """
        return self.take_bytes(count) or []

    cdef list take_bytes(self, Py_ssize_t count):
        """`bytes_received`, with None for no responses."""
        cdef list responses = None
        cdef object response = None
        cdef Py_ssize_t size, position = 0, wanted = BUFFER_SIZE
        cdef bint holds_views = False
        if not 0 <= count <= self.buffer.size - self.filled:
            raise ValueError(f"{count} bytes do not fit into the receive buffer")
        self.filled += count
        while self.filled - position >= LENGTH_SIZE:
            size = LENGTH_SIZE + self.frame_size(position)
            if position + size > self.filled:
                # Round up, so that a slightly larger response fits too.
                wanted = (size + BUFFER_SIZE - 1) // BUFFER_SIZE * BUFFER_SIZE
                break
            holds_views |= (<RequestKind>self.sent[0]).is_follower_fetch
            if response is not None:
                responses = responses or []
                responses.append(response)
            response = self.decode_response(position + LENGTH_SIZE, position + size)
            position += size
        if position or wanted > self.buffer.size:
            self.start_buffer(position, wanted, holds_views)
        if response is None or (self.series is not None and self.continue_series(self.series, response)):
            return responses
        return [*(responses or ()), response]

    cdef bint continue_series(self, SeriesCore series, object response) except -1:
        """Sends the next request of a series, or pauses it. False if there is none."""
        try:
            request = series.requester.next_request(response)
        except Exception as error:
            series.error = error
            return False
        if request is None or self.series is not series:
            return False
        if request is LATER:
            series.requester.paused = series
            return True
        series.sent_s = series.time.now()
        if series.sent_s >= series.renewal_due_s:
            series.unsent = request
            return False
        frame = self.request(request, series.version)
        if isinstance(series.transport, Transport):
            (<Transport>series.transport).write(frame)
        else:
            series.transport.write(frame)
        return True

    cdef Py_ssize_t frame_size(self, Py_ssize_t position) except -1:
        """The size of the next response. It is limited, because its buffer is allocated before it arrives."""
        cdef int32_t size = <int32_t>load_u32(self.buffer._data + position)
        if not self.sent:
            raise InvalidRequestError("a response arrived without a request")
        cdef RequestKind kind = self.sent[0]
        cdef Py_ssize_t max_size = MAX_FETCH if kind.api_key == FETCH_KEY else MAX_OTHER
        if not 0 <= size <= max_size:
            self.refuse_frame(self.buffer._data[position : position + LENGTH_SIZE], max_size)
        return size

    cdef object decode_response(self, Py_ssize_t position, Py_ssize_t limit):
        cdef int32_t correlation_id, expected = (self.last_correlation_id - len(self.sent) + 1) & INT32_MAX
        cdef RequestKind kind = take(self.sent, 0)
        cdef Py_ssize_t body = position + kind.response_header_size
        if body > limit:
            raise InvalidRequestError(f"response of {limit - position} bytes to request {expected}")
        correlation_id = <int32_t>load_u32(self.buffer._data + position)
        if correlation_id != expected:
            raise InvalidRequestError(f"response to request {correlation_id} arrived, expected {expected}")
        if kind.is_follower_fetch:
            return decode_fetch_response(self.buffer, body, limit)
        return self.decode(kind.api_key, kind.version, self.buffer, body, limit)

    cdef int start_buffer(self, Py_ssize_t position, Py_ssize_t wanted, bint holds_views) except -1:
        """Drops the decoded bytes and moves the rest to the front. A large buffer is kept while responses fill at least
        a quarter of it."""
        cdef ReceiveBuffer old = self.buffer
        if 4 * position >= old.size:
            wanted = max(wanted, old.size)
        self.filled -= position
        wanted = max(wanted, self.filled + 1)
        if old.size != wanted or (holds_views and self.filled):
            self.buffer = ReceiveBuffer(wanted)
        else:
            self.has_response_views = holds_views
        memmove(self.buffer._data, old._data + position, self.filled)
        return 0
