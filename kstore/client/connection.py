"""Encodes requests to a broker and decodes its responses, without the socket.

Responses arrive in the order of their requests, each with the correlation id of its request. Anything else ends the
connection.

The caller writes received bytes into `receive_buffer` and reports their number to `bytes_received`. A large response
gets a buffer of its own size, so that it is not copied again. The next response reuses the buffer, unless views of the
previous one still exist.
"""

from collections import deque
from typing import Any, NamedTuple, TypeAlias

from kstore._native.receive_buffer import ReceiveBuffer
from kstore.client.fetch_response import VERSION as FETCH_VERSION
from kstore.client.fetch_response import decode_fetch_response
from kstore.errors import InvalidRequestError
from kstore.protocol.api_keys import FETCH
from kstore.protocol.framing import LENGTH_SIZE, frame_size
from kstore.protocol.headers import encode_request_header, has_tagged_response_header
from kstore.protocol.messages import schema
from kstore.protocol.schema import Message
from kstore.replica.fetched_data import FollowerFetchResponse

# Size limit of a fetch response, which has up to `replica.fetch.response.max.bytes`, or one batch if that is larger.
MAX_FETCH = 512 * 1024 * 1024
# Limit for all responses except Fetch. With about 30 bytes per partition it is enough for 2 million partitions.
MAX_OTHER = 64 * 1024 * 1024
# Initial size of the receive buffer, enough for most responses.
BUFFER_SIZE = 64 * 1024


# The message of the response, or FollowerFetchResponse. The type depends on the request.
Response: TypeAlias = Any


class SentRequest(NamedTuple):
    correlation_id: int
    api_key: int
    version: int


class ClientConnection:
    def __init__(self, client_id: str) -> None:
        self.client_id = client_id
        self._buffer = ReceiveBuffer(BUFFER_SIZE)
        self._filled = 0
        # True if earlier responses may still have views of the buffer.
        self._has_response_views = False
        self._requests: deque[SentRequest] = deque()
        self._last_correlation_id = 0

    def request(self, request: Message, version: int) -> bytes:
        """The frame of a request."""
        self._last_correlation_id = (self._last_correlation_id + 1) & 0x7FFFFFFF
        api_key = type(request).api_key
        self._requests.append(SentRequest(self._last_correlation_id, api_key, version))
        header = encode_request_header(api_key, version, self._last_correlation_id, self.client_id)
        return request.encode_frame(version, header)

    def receive_buffer(self) -> memoryview:
        """The memory for the next received bytes; never empty."""
        if self._has_response_views:
            self._has_response_views = False
            if self._buffer.has_views:
                self._buffer = ReceiveBuffer(self._buffer.size)
        return memoryview(self._buffer)[self._filled :]

    def bytes_received(self, count: int) -> list[Response]:
        """Returns the responses that the next `count` bytes complete. Raises InvalidRequestError for an invalid one."""
        self._filled += count
        responses: list[Response] = []
        position = 0
        wanted = BUFFER_SIZE
        data = memoryview(self._buffer)
        while self._filled - position >= LENGTH_SIZE:
            size = frame_size(data[position : position + LENGTH_SIZE], self._max_response_size)
            end = position + LENGTH_SIZE + size
            if end > self._filled:
                wanted = max(wanted, _round_up(LENGTH_SIZE + size))
                break
            responses.append(self._decode_response(position + LENGTH_SIZE, end))
            position = end
        if position or wanted > self._buffer.size:
            self._start_buffer(
                position, wanted, holds_views=any(type(each) is FollowerFetchResponse for each in responses)
            )
        return responses

    def feed(self, data: bytes) -> list[Response]:
        """Like `bytes_received`, for bytes in another buffer."""
        responses: list[Response] = []
        left = memoryview(data)
        while left:
            with self.receive_buffer() as free:
                taken = min(len(free), len(left))
                free[:taken] = left[:taken]
            left = left[taken:]
            responses += self.bytes_received(taken)
        return responses

    def _start_buffer(self, position: int, wanted: int, *, holds_views: bool) -> None:
        """Drops the decoded bytes and moves the rest to the front. A large buffer is kept while responses fill at least
        a quarter of it."""
        if 4 * position >= self._buffer.size:
            wanted = max(wanted, self._buffer.size)
        rest = memoryview(self._buffer)[position : self._filled]
        self._filled = len(rest)
        if self._buffer.size != wanted or (holds_views and rest):
            self._buffer = ReceiveBuffer(wanted)
        else:
            self._has_response_views = holds_views
        memoryview(self._buffer)[: len(rest)] = rest

    @property
    def _max_response_size(self) -> int:
        """Maximum size of the next response, because its buffer is allocated before it arrives. Raises
        InvalidRequestError."""
        if not self._requests:
            raise InvalidRequestError("a response arrived without a request")
        return MAX_FETCH if self._requests[0].api_key == FETCH else MAX_OTHER

    def _decode_response(self, position: int, limit: int) -> Response:
        sent = self._requests.popleft()
        header_end = position + (5 if has_tagged_response_header(sent.api_key, sent.version) else 4)
        if header_end > limit:
            raise InvalidRequestError(f"response of {limit - position} bytes to request {sent.correlation_id}")
        correlation_id = int.from_bytes(memoryview(self._buffer)[position : position + 4], "big", signed=True)
        if correlation_id != sent.correlation_id:
            raise InvalidRequestError(f"response to request {correlation_id} arrived, expected {sent.correlation_id}")
        if (sent.api_key, sent.version) == (FETCH, FETCH_VERSION):
            return decode_fetch_response(self._buffer, header_end, limit)
        return schema(sent.api_key)[1].decode(self._buffer, header_end, limit, sent.version)


def _round_up(size: int) -> int:
    """Rounds up to a multiple of BUFFER_SIZE, so that a slightly larger response fits too."""
    return -(-size // BUFFER_SIZE) * BUFFER_SIZE
