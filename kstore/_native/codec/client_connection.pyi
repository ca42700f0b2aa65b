"""client_connection.pyx has the documentation."""

from typing import Any

from kstore._native.codec.follower_fetch import FollowerFetchRequest
from kstore.protocol.schema import Message

MAX_FETCH: int
MAX_OTHER: int
BUFFER_SIZE: int

class RequestKind:
    def __init__(self, api_key: int, version: int, header: bytes, response_header_size: int) -> None: ...

class ClientConnectionCore:
    def request(self, request: Message | FollowerFetchRequest, version: int) -> bytes: ...
    def receive_buffer(self) -> memoryview: ...
    def bytes_received(self, count: int) -> list[Any]: ...
