"""Builds and sends response frames for the APIs whose messages are declared as tables."""

from collections.abc import Awaitable, Callable, Coroutine
from typing import TypedDict

from kstore.common.steps import Steps
from kstore.errors import KafkaError
from kstore.errors.kafka_words import client_message
from kstore.protocol.headers import encode_response_header
from kstore.protocol.schema import Message
from kstore.server.connections.connection import PENDING, Request
from kstore.server.context import Context
from kstore.server.responses.failure import fail_request, kept_body
from kstore.server.time_slices import in_slices, run_slice

# An error message may quote several ids, each as long as a string can be.
MAX_MESSAGE_LENGTH = 1000

# Work that ends with a response, or with a coroutine for one.
type ResponseSteps = Steps[Message | Coroutine[object, None, Message]]


class ErrorFields(TypedDict, total=False):
    error_code: int
    error_message: str


def error_fields(error: KafkaError | None) -> ErrorFields:
    return (
        {} if error is None else {"error_code": error.code, "error_message": client_message(error)[:MAX_MESSAGE_LENGTH]}
    )


def respond(request: Request, response: Message, *, version: int | None = None) -> bytes:
    """The whole frame: length, response header, body, in the request's version unless another one is given."""
    if version is None:
        version = request.api_version
    return response.encode_frame(version, encode_response_header(request.api_key, version, request.correlation_id))


def respond_later(context: Context, request: Request, response: Coroutine[object, None, Message]) -> object:
    """Runs the coroutine `response` in a task, and sends its result. Returns PENDING."""

    async def answer() -> None:
        request.complete(respond(request, await response))

    run_for(context, request, answer())
    return PENDING


def respond_after(
    context: Context,
    request: Request,
    waiting: Awaitable[None] | None,
    answer: Callable[[], Message],
    refuse: Callable[[KafkaError], Message],
) -> object:
    """Responds at once if there is nothing to wait for, because a task costs as much as a small request."""
    if waiting is None:
        return respond(request, answer())

    async def later() -> Message:
        try:
            await waiting
        except KafkaError as error:
            return refuse(error)
        return answer()

    return respond_later(context, request, later())


def respond_in_slices(context: Context, request: Request, steps: ResponseSteps, *, is_question: bool = True) -> object:
    """Returns the response if the steps take one slice, else PENDING. The later requests of the connection wait for the
    last step, so that it does not see their effects."""
    finished = run_slice(steps)
    if finished is None:
        request.connection.mute()
        return respond_later(context, request, _after_later_slices(request, steps, is_question))
    [response] = finished
    return respond(request, response) if isinstance(response, Message) else respond_later(context, request, response)


async def _after_later_slices(request: Request, steps: ResponseSteps, is_question: bool) -> Message:
    try:
        response = await in_slices(steps, is_question=is_question)
    finally:
        request.connection.unmute()
    return response if isinstance(response, Message) else await response


def run_for(context: Context, request: Request, work: Coroutine[object, None, None]) -> None:
    """Runs `work`, which responds to `request`. If it fails, the client gets an error or a closed connection, so that
    it does not wait for ever."""
    body = kept_body(request)

    async def guarded() -> None:
        try:
            await work
        except Exception as error:
            fail_request(request, error, body)
        except BaseException:
            request.connection.close("the request failed")
            raise

    context.start_task(guarded())


def complete_request(request: Request, respond: Callable[[], object], body: bytes | None = None) -> None:
    """Completes a request in purgatory with the response from `respond`, which may return PENDING if the request has to
    wait for something else. Never raises, because other requests are completed after it."""
    try:
        response = respond()
        if response is not PENDING:
            request.complete(response)
    except Exception as error:
        fail_request(request, error, body)


def completion(request: Request, respond: Callable[[], object]) -> Callable[[bool], None]:
    """`complete_request` as the callback of a DelayedRequest."""
    body = kept_body(request)
    return lambda _timed_out: complete_request(request, respond, body)
