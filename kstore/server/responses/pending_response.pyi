from collections.abc import Callable
from typing import Any

from kstore.protocol.schema import Message
from kstore.server.connections.connection import Request

class PendingResponse:
    def __init__(self, request: Request, to_response: Callable[[Any], Message]) -> None: ...
    def complete(self, result: Any) -> None: ...
    def response_or_pending(self) -> object: ...
