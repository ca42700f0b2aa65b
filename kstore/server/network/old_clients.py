"""Logs clients that use the protocol of Kafka 0.10 or earlier: one line per client, with the setting to change.

Like Kafka 4, kstore does not support the API versions of such clients (KIP-896). They do not send ApiVersions, so they
cannot see why the connection is closed, and keep reconnecting.
"""

from kstore.errors import InvalidRequestError
from kstore.protocol.api_keys import Api, api_name
from kstore.server.connections.connection import Request

ADVICE = (
    "the client is set to the protocol of Kafka 0.10 or earlier, which kstore and Kafka 4 do not speak; set it to 0.11"
    " or later (kafka-python: leave out api_version; Burrow: kafka-version; Sarama: Config.Version)"
)
# Maximum number of remembered clients. Above it all are forgotten, and logged again.
MOST_CLIENTS = 1000


class OldClientError(InvalidRequestError):
    """A request in a version that only clients of Kafka 0.10 or earlier use."""


def unsupported_version(request: Request, lowest: int, highest: int) -> InvalidRequestError:
    """Why a connection is closed after `request`, whose version is not in [lowest, highest]."""
    reason = f"{api_name(request.api_key)} version {request.api_version} is not in [{lowest}, {highest}]"
    if request.api_version < lowest and request.api_key in (Api.PRODUCE, Api.FETCH, Api.LIST_OFFSETS):
        return OldClientError(f"{reason}: {ADVICE}")
    return InvalidRequestError(reason)


class OldClients:
    """Clients that the log has named, by address and client id."""

    def __init__(self) -> None:
        self._named: set[tuple[str, str]] = set()

    def add(self, ip: str, client_id: str) -> bool:
        """Remembers a client. Returns whether it is a new one, which the log has still to name."""
        client = (ip, client_id)
        if client in self._named:
            return False
        if len(self._named) >= MOST_CLIENTS:
            self._named.clear()
        self._named.add(client)
        return True
