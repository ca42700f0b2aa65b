"""Calls the handler of each request, and turns its errors into responses.

`apis.py` names the handler modules, which are imported by `preloading.py` or with their first request.
`handle(context, request)` returns the response frame (bytes or a list of parts), None for no response, or PENDING if
`request.complete(response)` follows.
"""

import logging
from collections.abc import Callable
from importlib import import_module
from typing import override

from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import ClusterAuthorizationError, InvalidRequestError, UnsupportedVersionError
from kstore.protocol.api_keys import Api, api_name
from kstore.protocol.messages import schema
from kstore.server.apis import CLUSTER_APIS, QUESTIONS
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.dispatch_core import DispatcherCore
from kstore.server.network.inter_broker_listener import require_broker
from kstore.server.network.old_clients import unsupported_version
from kstore.server.responses.failure import failure_response, reason_to_close
from kstore.server.responses.respond import respond

log = logging.getLogger(__name__)
refusals = RateLimitedLogger(log)

Handler = Callable[[Context, Request], object]

# The most frequent requests have a handler in Cython.
NATIVE_APIS = (Api.PRODUCE, Api.FETCH, Api.LIST_OFFSETS, Api.OFFSET_COMMIT)


def for_brokers_only(handler: Handler) -> Handler:
    """Accepts requests only from other brokers. Other clients get CLUSTER_AUTHORIZATION_FAILED."""

    def guarded(context: Context, request: Request) -> object:
        try:
            require_broker(context, request)
        except ClusterAuthorizationError as error:
            refusals.log(request.connection.peer[0], logging.WARNING, "%s:%d: %s", *request.connection.peer[:2], error)
            return respond(request, schema(request.api_key)[1](error_code=error.code))
        return handler(context, request)

    return guarded


class Dispatcher(DispatcherCore):
    @override
    def load(self, api_key: int) -> tuple[Handler, int, int, bool]:
        apis = self.context.backend.apis
        if api_key not in apis:
            raise InvalidRequestError(f"{api_name(api_key)} is not an API that this broker speaks")
        module, lowest, highest = apis[api_key]
        handlers = import_module(f"kstore.server.{module}")
        handler = handlers.create_handler(self.context) if api_key in NATIVE_APIS else handlers.handle
        if api_key in CLUSTER_APIS:
            handler = for_brokers_only(handler)
        return handler, lowest, highest, api_key in QUESTIONS

    @override
    def unsupported_version(self, request: Request, lowest: int, highest: int) -> InvalidRequestError:
        return unsupported_version(request, lowest, highest)

    @override
    def on_failure(self, request: Request, error: Exception) -> bytes:
        if isinstance(error, UnsupportedVersionError):
            raise InvalidRequestError(str(error)) from error
        frame = failure_response(request, error, bytes(request.buffer[request.position : request.limit]))
        if frame is None:
            raise InvalidRequestError(reason_to_close(error)) from error
        return frame
