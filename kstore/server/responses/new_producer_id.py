"""Responses that may need a new producer id, from a block that may have to be claimed first."""

import logging
from collections.abc import Callable

from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import CoordinatorLoadInProgressError, KafkaError
from kstore.protocol.messages import schema
from kstore.server.connections.connection import PENDING, Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond, run_for

# Rate-limit the log of refusals, because a refused producer asks again ten times a second.
refusals = RateLimitedLogger(logging.getLogger(__name__))


def with_producer_id(context: Context, request: Request, answer: Callable[[], object]) -> object:
    """Calls `answer`, which may take one producer id and returns the response or PENDING."""
    if not context.producer_ids.is_empty:
        return answer()
    run_for(context, request, _claim_and_answer(context, request, answer))
    return PENDING


async def _claim_and_answer(context: Context, request: Request, answer: Callable[[], object]) -> None:
    try:
        while context.producer_ids.is_empty:
            await context.producer_ids.refill()
    except KafkaError as error:
        # A controller that does not respond is part of every failover, so that is not an error of this broker.
        level = logging.WARNING if isinstance(error, CoordinatorLoadInProgressError) else logging.ERROR
        refusals.log("claim", level, "no block of producer ids could be claimed: %s", error)
        # Respond with COORDINATOR_LOAD_IN_PROGRESS whatever the cause is, because the producer retries after it.
        refusal = schema(request.api_key)[1](error_code=CoordinatorLoadInProgressError.code)
        request.complete(respond(request, refusal))
        return
    response = answer()
    context.effects.end_turn()
    if response is not PENDING:
        request.complete(response)
