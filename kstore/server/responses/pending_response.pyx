"""A response that is known at once, or later when other requests have arrived."""

from kstore.server.connections.connection import PENDING
from kstore.server.responses.failure import failure_response, kept_body, reason_to_close
from kstore.server.responses.respond import respond


cdef class PendingResponse:
    """The response to one request. `to_response` creates it from the result or from the KafkaError."""

    def __init__(self, request, to_response):
        self.request, self.to_response = request, to_response

    def complete(self, result):
        """Turns the result into the response.

        Called exactly once. Never raises, because other requests are completed after it.
        """
        try:
            frame = self.frame_of(result)
        except Exception as error:
            frame = failure_response(self.request, error, self.body if self.is_awaited else kept_body(self.request))
            if frame is None:
                self.request.connection.close(reason_to_close(error))
                return
        if self.is_awaited:
            self.request.complete(frame)
        else:
            self.frame = frame

    cdef bytes frame_of(self, object result):
        """The frame of the response. A native subclass may encode it without `to_response`."""
        return respond(self.request, self.to_response(result))

    cpdef object response_or_pending(self):
        """The return value of the handler: the response, or PENDING."""
        if self.frame is not None:
            return self.frame
        self.is_awaited, self.body = True, kept_body(self.request)
        return PENDING
