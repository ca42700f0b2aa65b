"""The response to a request whose handler has raised an unexpected exception: UNKNOWN_SERVER_ERROR, as from Kafka
(RequestHandlerHelper.handleError). If the response has no place for the error, the connection is closed."""

import logging
from contextlib import suppress

from kstore.errors import InvalidRequestError, UnknownServerError
from kstore.protocol.api_keys import Api, api_name
from kstore.protocol.headers import encode_response_header
from kstore.server.connections.connection import OUT_OF_MEMORY, Request

log = logging.getLogger(__name__)

# A request that waits keeps a body up to this size, because most responses repeat the names of their request.
KEPT_BYTES = 16 * 1024
PRODUCE = Api.PRODUCE  # The members of an enum are slow to look up.
# Controllers and coordinators repeat these requests after a closed connection, but not after an error.
REPEATED_BY_BROKERS = (Api.LEADER_AND_ISR, Api.STOP_REPLICA, Api.UPDATE_METADATA, Api.WRITE_TXN_MARKERS)


def kept_body(request: Request) -> bytes | None:
    """A copy of the body, if its handler still runs. None for Produce, which waits mostly after its records are in
    the log: the closed connection makes an idempotent producer find that out."""
    if request.buffer is None or request.api_key == PRODUCE or request.limit - request.position > KEPT_BYTES:
        return None
    return bytes(request.buffer[request.position : request.limit])


def failure_response(request: Request, error: Exception, body: bytes | None) -> bytes | None:
    """Logs the exception, and returns the frame with the error if there is one."""
    if isinstance(error, MemoryError):
        return None  # Closing the connection frees memory, and its log line has a limited rate.
    # Import late, because a broker needs this only after a fault of its own.
    from kstore.protocol.error_responses.building import error_response

    api_key, version = request.api_key, request.api_version
    log.error("%s version %d failed", api_name(api_key), version, exc_info=error)
    if api_key in REPEATED_BY_BROKERS:
        return None
    with suppress(InvalidRequestError):  # the body cannot be decoded
        response = error_response(api_key, version, body, UnknownServerError.code)
        if response is not None:
            request.connection.unmute()
            return response.encode_frame(version, encode_response_header(api_key, version, request.correlation_id))
    return None


def reason_to_close(error: Exception) -> str:
    """For a failed request that has no `failure_response`."""
    return OUT_OF_MEMORY if isinstance(error, MemoryError) else f"internal error: {error}"


def fail_request(request: Request, error: Exception, body: bytes | None = None) -> None:
    """Ends a request that has waited. `body` is from `kept_body`."""
    frame = failure_response(request, error, body)
    if frame is None:
        request.connection.close(reason_to_close(error))
    else:
        request.complete(frame)
