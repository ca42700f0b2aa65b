"""Encodes requests to a broker and decodes its responses with the message tables, without the socket.

`connection_core.pyx` has the frames, the receive buffer, and the Fetch responses of a follower.
"""

from typing import Any, override

from kstore.client.connection_core import ClientConnectionCore, RequestKind
from kstore.client.receive_buffer import ReceiveBuffer
from kstore.errors import UnsupportedVersionError
from kstore.protocol.api_keys import Api
from kstore.protocol.framing import frame_size
from kstore.protocol.headers import encode_request_header, has_tagged_response_header
from kstore.protocol.messages import schema

# The message of the response, or FollowerFetchResponse. The type depends on the request.
type Response = Any
UNKNOWN_VERSION = UnsupportedVersionError.code.to_bytes(2)


class ClientConnection(ClientConnectionCore):
    __slots__ = ("client_id",)

    def __init__(self, client_id: str) -> None:
        self.client_id = client_id

    @override
    def request_kind(self, api_key: int, version: int) -> RequestKind:
        header = encode_request_header(api_key, version, 0, self.client_id)
        return RequestKind(api_key, version, header, 5 if has_tagged_response_header(api_key, version) else 4)

    @override
    def refuse_frame(self, prefix: bytes, max_size: int) -> None:
        """Raises InvalidRequestError for a length that is out of range."""
        frame_size(prefix, max_size)

    @override
    def decode(self, api_key: int, version: int, buffer: ReceiveBuffer, position: int, limit: int) -> Response:
        if api_key == Api.API_VERSIONS and memoryview(buffer)[position : position + 2] == UNKNOWN_VERSION:
            version = 0  # KIP-511
        return schema(api_key)[1].decode(buffer, position, limit, version)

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
