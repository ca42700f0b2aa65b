"""A response that is known at once, or later when other requests have arrived."""

from collections.abc import Callable
from typing import Any

from kstore.protocol.schema import Message
from kstore.server.connections.connection import PENDING, Request
from kstore.server.responses.failure import failure_response, kept_body, reason_to_close
from kstore.server.responses.respond import respond


class PendingResponse:
    """The response to one request. `to_response` creates it from the result or from the KafkaError."""

    __slots__ = ("_body", "_frame", "_is_awaited", "_request", "_to_response")

    def __init__(self, request: Request, to_response: Callable[[Any], Message]) -> None:
        self._request = request
        self._body: bytes | None = None  # a copy, if the request has to wait
        self._to_response = to_response
        self._frame: bytes | None = None
        self._is_awaited = False

    def complete(self, result: Any) -> None:
        """Turns the result into the response.

        Called exactly once. Never raises, because other requests are completed after it.
        """
        try:
            frame: bytes | None = respond(self._request, self._to_response(result))
        except Exception as error:
            frame = failure_response(self._request, error, self._body if self._is_awaited else kept_body(self._request))
            if frame is None:
                self._request.connection.close(reason_to_close(error))
                return
        if self._is_awaited:
            self._request.complete(frame)
        else:
            self._frame = frame

    def response_or_pending(self) -> object:
        """The return value of the handler: the response, or PENDING."""
        if self._frame is not None:
            return self._frame
        self._is_awaited, self._body = True, kept_body(self._request)
        return PENDING
