"""Forwards a client's request to the controller, in an Envelope with the client's principal (KIP-590).

The controller authorizes the client. The request is repeated when the controller changes, so it may be done twice. Its
response can arrive before the image of this broker has the change (ForwardingManager.scala).
"""

from asyncio.tasks import sleep

from kstore.errors import (
    BrokerUnreachableError,
    KafkaError,
    NotControllerError,
    RequestTimedOutError,
    UnsupportedVersionError,
    error_of,
)
from kstore.errors.names import error_name
from kstore.protocol.error_responses.building import error_response
from kstore.protocol.headers import encode_request_header, encode_response_header
from kstore.protocol.messages import declared_api_keys, schema
from kstore.protocol.schema import MessageStruct
from kstore.server.backends.kraft.backend import member_of
from kstore.server.backends.kraft.envelope import VERSION, envelope
from kstore.server.backends.kraft.quorum import RETRY_S
from kstore.server.connections.connection import PENDING, Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond, run_for

TIMEOUT_S = 60
LENGTH_BYTES = 4


def handle(context: Context, request: Request) -> object:
    body = bytes(request.buffer[request.position : request.limit])

    async def work() -> None:
        try:
            response = await forward(context, request, body)
        except KafkaError as error:
            refuse(request, body, error)
        else:
            request.complete(len(response).to_bytes(LENGTH_BYTES) + response)

    run_for(context, request, work())
    return PENDING


async def forward(context: Context, request: Request, body: bytes) -> bytes:
    """The header and the body of the controller's response. Raises KafkaError."""
    header = encode_request_header(request.api_key, request.api_version, request.correlation_id, request.client_id)
    member, wrapped = member_of(context), envelope(request.connection, header + body)
    deadline_s = context.loop.time() + TIMEOUT_S
    reason = "this broker is stopping"
    while (left_s := deadline_s - context.loop.time()) > 0 and not member.is_stopping:
        try:
            response = await member.ask_controller(wrapped, VERSION, timeout_ms=round(1000 * left_s))
        except BrokerUnreachableError as error:
            reason = str(error)
        else:
            if not response.error_code:
                return bytes(response.response_data or b"")
            reason = error_name(response.error_code)
            if response.error_code != NotControllerError.code:
                raise error_of(response.error_code, f"the controller refuses the forwarded request with {reason}")
        await sleep(RETRY_S)
    raise RequestTimedOutError(f"no response from the controller: {reason}")


async def forward_changed(context: Context, request: Request, asked: MessageStruct) -> MessageStruct:
    """Forwards `asked` in place of the client's request, and decodes the response. Raises KafkaError."""
    data = await forward(context, request, asked.encode(request.api_version))
    start = len(encode_response_header(request.api_key, request.api_version, request.correlation_id))
    return schema(request.api_key)[1].decode(data, start, len(data), request.api_version)


def refuse(request: Request, body: bytes, error: KafkaError) -> None:
    """After UNSUPPORTED_VERSION the connection is closed, so that the client asks for the versions again."""
    response = None
    if request.api_key in declared_api_keys() and not isinstance(error, UnsupportedVersionError):
        response = error_response(request.api_key, request.api_version, body, error.code)
    if response is None:
        request.connection.close(str(error))
    else:
        request.complete(respond(request, response))
