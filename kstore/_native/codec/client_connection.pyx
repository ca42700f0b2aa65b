"""The frames of a connection to another broker, without the socket. `client/connection.py` adds the message tables.

Responses arrive in the order of their requests, each with the correlation id of its request. Anything else ends the
connection.

The caller writes received bytes into `receive_buffer` and reports their number to `bytes_received`. A large response
gets a buffer of its own size, so that it is not copied again. The next response reuses the buffer, unless views of the
previous one still exist.
"""

cimport cython
from cpython.bytes cimport PyBytes_FromStringAndSize
from libc.stdint cimport INT32_MAX, int32_t
from libc.string cimport memmove

from kstore._native.buffer cimport load_u32, store_u32
from kstore._native.codec.follower_fetch cimport FollowerFetchRequest, decode_fetch_response
from kstore._native.codec.produce_fetch cimport FETCH_KEY
from kstore._native.receive_buffer cimport ReceiveBuffer

from collections import deque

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


@cython.final
cdef class RequestKind:
    """An API in one version. `header` is that of its requests, with any correlation id."""

    cdef int api_key
    cdef int version
    # Its response has a decoder of its own, which leaves out the fields that a follower does not need.
    cdef bint is_follower_fetch
    cdef bytes header
    cdef Py_ssize_t response_header_size

    def __cinit__(self, int api_key, int version, bytes header not None, Py_ssize_t response_header_size):
        if len(header) < CORRELATION_ID + ID_SIZE or response_header_size < ID_SIZE:
            raise ValueError("each header has a correlation id")
        self.api_key = api_key
        self.version = version
        self.header = header
        self.response_header_size = response_header_size


cdef class ClientConnectionCore:
    cdef ReceiveBuffer buffer
    cdef Py_ssize_t filled
    # True if earlier responses may still have views of the buffer.
    cdef bint has_response_views
    # (correlation id, RequestKind) of the requests without a response.
    cdef object sent
    cdef int32_t last_correlation_id
    cdef dict kinds

    def __cinit__(self):
        self.buffer = ReceiveBuffer(BUFFER_SIZE)
        self.sent = deque()
        self.kinds = {}

    def request(self, request, int version):
        """The frame of a request."""
        key = (type(request), version)
        cdef RequestKind kind = self.kinds.get(key)
        if kind is None:
            kind = self.kinds[key] = self.request_kind(type(request).api_key, version)
            kind.is_follower_fetch = isinstance(request, FollowerFetchRequest)
        self.last_correlation_id = 0 if self.last_correlation_id == INT32_MAX else self.last_correlation_id + 1
        cdef bytes header = PyBytes_FromStringAndSize(kind.header, len(kind.header))
        store_u32(<unsigned char *>header + CORRELATION_ID, self.last_correlation_id)
        frame = request.encode_frame(version, header)
        self.sent.append((self.last_correlation_id, kind))
        return frame

    def receive_buffer(self):
        """The memory for the next received bytes; never empty."""
        if self.has_response_views:
            self.has_response_views = False
            if self.buffer._views:
                self.buffer = ReceiveBuffer(self.buffer.size)
        view = memoryview(self.buffer)
        return view[self.filled :] if self.filled else view

    def bytes_received(self, Py_ssize_t count):
        """Returns the responses that the next `count` bytes complete. Raises InvalidRequestError for an invalid one."""
        cdef list responses = []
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
            holds_views |= (<RequestKind>self.sent[0][1]).is_follower_fetch
            responses.append(self.decode_response(position + LENGTH_SIZE, position + size))
            position += size
        if position or wanted > self.buffer.size:
            self.start_buffer(position, wanted, holds_views)
        return responses

    cdef Py_ssize_t frame_size(self, Py_ssize_t position) except -1:
        """The size of the next response. It is limited, because its buffer is allocated before it arrives."""
        cdef int32_t size = <int32_t>load_u32(self.buffer._data + position)
        if not self.sent:
            raise InvalidRequestError("a response arrived without a request")
        cdef RequestKind kind = self.sent[0][1]
        cdef Py_ssize_t max_size = MAX_FETCH if kind.api_key == FETCH_KEY else MAX_OTHER
        if not 0 <= size <= max_size:
            self.refuse_frame(self.buffer._data[position : position + LENGTH_SIZE], max_size)
        return size

    cdef object decode_response(self, Py_ssize_t position, Py_ssize_t limit):
        cdef RequestKind kind
        cdef int32_t expected, correlation_id
        expected, kind = self.sent.popleft()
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
