"""Holds the requests of clients back until the controller has sent the first metadata (rule first-metadata).

A broker that has just registered knows no topic. It would call every topic unknown, and many clients give up then.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress

from kstore.cluster.image import BROKER_RESOURCE
from kstore.errors import InvalidRequestError, UnsupportedVersionError
from kstore.protocol.api_keys import Api
from kstore.protocol.messages.describe_configs import DescribeConfigsRequest
from kstore.server.connections.connection import PENDING, Request
from kstore.server.dispatch_core import Gate

# After this time a held request is given up and its connection closed, so that the client asks another broker.
HOLD_S = 5
# A new Kafka controller sends the brokers first, and the topics with its next request. If that does not come in this
# time, all topics were deleted since the registration.
TOPICS_FOLLOW_S = 20

WITHOUT_METADATA = frozenset(
    (
        Api.LEADER_AND_ISR,
        Api.STOP_REPLICA,
        Api.UPDATE_METADATA,
        Api.CONTROLLED_SHUTDOWN,
        Api.ALTER_PARTITION,
        Api.API_VERSIONS,
        Api.SASL_HANDSHAKE,
        Api.SASL_AUTHENTICATE,
    )
)

type Dispatch = Callable[[Request], object]


class FirstMetadata:
    """`has_topics` is true if ZooKeeper had topics before the registration, apart from those being deleted."""

    def __init__(self, loop: asyncio.AbstractEventLoop, end_turn: Callable[[], None]) -> None:
        self._loop = loop
        self._end_turn = end_turn
        self.has_arrived = False
        self.has_topics = False
        # One request of each waiting connection -> how it is dispatched, and its timeout.
        self._held: dict[Request, tuple[Callable[[], None], asyncio.TimerHandle]] = {}

    def before(self, dispatch: Dispatch) -> Dispatch:
        """`dispatch` for requests that wait for the first metadata if they need it."""

        def hold_or_dispatch(request: Request) -> object:
            gate.is_open = self.has_arrived
            if self.has_arrived or not needs_metadata(request):
                return dispatch(request)
            self._hold(request, dispatch)
            return PENDING

        gate = Gate(dispatch, hold_or_dispatch)
        return gate

    def on_update(self, *, has_topics: bool) -> None:
        """To be called after each UpdateMetadata request was applied."""
        if not self.has_arrived:
            self._loop.call_later(0 if has_topics or not self.has_topics else TOPICS_FOLLOW_S, self._release)

    def _hold(self, request: Request, dispatch: Dispatch) -> None:
        connection = request.connection
        copy = request.with_body(bytes(request.buffer[request.position : request.limit]), request.complete)

        def on_gone() -> None:
            if (held := self._held.pop(request, None)) is not None:
                held[1].cancel()
            elif copy.on_gone is not None:
                copy.on_gone()

        def resume() -> None:
            # The connection continues in a later callback, so the order of its requests is kept.
            connection.unmute()
            try:
                response = dispatch(copy)
            except InvalidRequestError as error:
                connection.close(str(error))
                return
            if response is not PENDING:
                request.complete(response)

        request.on_gone = on_gone
        connection.mute()
        timeout = self._loop.call_later(HOLD_S, connection.close, "the controller has sent no metadata yet")
        self._held[request] = resume, timeout

    def _release(self) -> None:
        self.has_arrived = True
        while self._held:
            resume, timeout = self._held.pop(next(iter(self._held)))
            timeout.cancel()
            resume()
        self._end_turn()


def needs_metadata(request: Request) -> bool:
    if request.api_key == Api.DESCRIBE_CONFIGS:
        # Brokers that join the cluster ask for this broker's configuration (peer_check.py).
        with suppress(InvalidRequestError, UnsupportedVersionError):
            asked = DescribeConfigsRequest.decode(request.buffer, request.position, request.limit, request.api_version)
            return any(each.resource_type != BROKER_RESOURCE for each in asked.resources)
    return request.api_key not in WITHOUT_METADATA
