"""The pool for the commands of administrators, which send each request in one version."""

from collections.abc import Callable, Sequence
from typing import Protocol

from kstore.cli.clients.broker_connection import Address, UnsupportedRequestError
from kstore.cli.clients.pool import Pool, SilenceError
from kstore.protocol.schema import Message, RequestMessage


class HasAddress(Protocol):
    @property
    def host(self) -> str: ...
    @property
    def port(self) -> int: ...


class ClusterClient(Pool):
    """All methods raise CommandError."""

    def send[ResponseType: Message](self, request: RequestMessage[ResponseType], version: int) -> ResponseType:
        """Sends to any broker. A silent one may still make the change, so no other broker gets the request then."""
        return self.ask_any(request, _only(version), final=(SilenceError, UnsupportedRequestError))

    def send_to[ResponseType: Message](
        self, broker: HasAddress, request: RequestMessage[ResponseType], version: int
    ) -> ResponseType:
        return self.ask(Address(broker.host, broker.port), request, _only(version), may_repeat=False)

    def send_to_controller[ResponseType: Message](
        self, request: RequestMessage[ResponseType], version: int, *, codes: Callable[[ResponseType], Sequence[int]]
    ) -> ResponseType:
        return self.ask_controller(request, _only(version), codes=codes)


def _only(version: int) -> range:
    return range(version, version + 1)
