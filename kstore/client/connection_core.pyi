from abc import abstractmethod
from collections.abc import Callable
from typing import Any

from kstore._native.codec.follower_fetch import FollowerFetchRequest
from kstore._native.system_clock import LoopTime
from kstore.client.connection import Response
from kstore.client.receive_buffer import ReceiveBuffer
from kstore.protocol.schema import Message

MAX_FETCH: int
MAX_OTHER: int
BUFFER_SIZE: int
LATER: object

class RequestKind:
    def __init__(self, api_key: int, version: int, header: bytes, response_header_size: int) -> None: ...

class Transport: ...

class Requester:
    def next_request(self, response: Response) -> Message | FollowerFetchRequest | None: ...

class SeriesCore:
    requester: Requester
    version: int
    transport: object
    connection: ClientConnectionCore | None
    on_end: Callable[[list[Response]], object] | None
    time: LoopTime
    sent_s: float
    renewal_due_s: float
    unsent: Message | FollowerFetchRequest | None
    error: Exception | None

class ClientConnectionCore:
    series: SeriesCore | None
    def request(self, request: Message | FollowerFetchRequest, version: int) -> bytes: ...
    def receive_buffer(self) -> memoryview: ...
    def bytes_received(self, count: int) -> list[Any]: ...

    # The steps that `ClientConnection` in `connection.py` adds:

    @abstractmethod
    def request_kind(self, api_key: int, version: int) -> RequestKind:
        """The header and the response's header size for requests of this API and version."""

    @abstractmethod
    def refuse_frame(self, prefix: bytes, max_size: int) -> None:
        """Raises InvalidRequestError for a length that is out of range."""

    @abstractmethod
    def decode(self, api_key: int, version: int, buffer: ReceiveBuffer, position: int, limit: int) -> Response:
        """Decodes the body of a response."""
