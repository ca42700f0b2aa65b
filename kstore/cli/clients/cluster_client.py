"""Sends requests of administrators over a blocking socket, so that their commands need no librdkafka."""

import argparse
import time
from collections.abc import Callable, Sequence
from types import TracebackType
from typing import TYPE_CHECKING, Protocol, Self

from kstore.cli.clients.broker_connection import Address, BrokerConnection, parse_addresses
from kstore.cli.clients.options import bootstrap_of, client_properties
from kstore.cli.clients.refusals import (
    NO_SUCH_TOPIC,
    NOT_CONTROLLER,
    UNKNOWN_TOPIC,
    no_broker_text,
    reason,
    security_hint,
)
from kstore.cli.terminal.errors import CommandError
from kstore.protocol.messages.metadata import MetadataRequest, MetadataResponse
from kstore.protocol.schema import Message, RequestMessage, ResponseType

if TYPE_CHECKING:
    from kstore.security.client_security import ClientSecurity

METADATA_VERSION = 9
RETRY_S = 0.1


class HasAddress(Protocol):
    @property
    def host(self) -> str: ...
    @property
    def port(self) -> int: ...


class ClusterClient:
    """A client for one cluster. Requests go to any broker, or to the controller."""

    def __init__(self, bootstrap: str, timeout: float, security: "ClientSecurity | None" = None) -> None:
        self._security = security
        self._bootstrap = bootstrap
        self._timeout = timeout
        self._broker = self._connect(parse_addresses(bootstrap))

    @classmethod
    def from_options(cls, options: argparse.Namespace) -> Self:
        """Creates a client from the command line options of `add_connection`."""
        properties = client_properties(options, is_for_librdkafka=False)
        return cls(bootstrap_of(options), options.timeout, None if properties is None else properties.security)

    @property
    def timeout_ms(self) -> int:
        return int(self._timeout * 1000)

    def _connect(self, addresses: Sequence[Address]) -> BrokerConnection:
        failed = "no address is given"
        for address in addresses:
            try:
                return BrokerConnection(address, self._timeout, self._security)
            except UnicodeError:
                failed = f"{address.host!r} is not a valid host name"
            except OSError as error:
                failed = f"{address}: {error.strerror or error}"
            except CommandError as error:
                if self._security is not None:
                    raise
                failed = str(error)  # the response may be an alert of TLS
        raise CommandError(no_broker_text(self._bootstrap, failed, has_security=self._security is not None))

    def supports(self, request: Message, version: int) -> bool:
        return self._broker.supports(request, version)

    def send(self, request: RequestMessage[ResponseType], version: int) -> ResponseType:
        """Sends a request to the bootstrap broker. Raises CommandError."""
        try:
            return self._broker.send(request, version)
        except OSError as error:
            hint = None if self._security else security_hint(self._bootstrap)
            raise CommandError(hint or f"{self._bootstrap}: {error}") from None

    def send_to(self, broker: HasAddress, request: RequestMessage[ResponseType], version: int) -> ResponseType:
        """Sends a request to a broker of a response. Raises CommandError."""
        address = Address(broker.host, broker.port)
        try:
            return self._send_once(address, request, version)
        except OSError as error:
            raise CommandError(f"{address}: {error}") from None

    def metadata(self, topics: Sequence[str] | None = None) -> MetadataResponse:
        """The metadata of these topics, or of all. Raises CommandError, also for a topic that does not exist or has an
        invalid name."""
        wanted = None if topics is None else [MetadataRequest.MetadataRequestTopic(name=name) for name in topics]
        answer = self.send(MetadataRequest(topics=wanted, allow_auto_topic_creation=False), METADATA_VERSION)
        for topic in answer.topics:
            if topic.error_code and not topic.partitions:
                missing = topic.error_code == UNKNOWN_TOPIC
                raise CommandError(f"{topic.name}: {NO_SUCH_TOPIC if missing else reason(topic.error_code, None)}")
        return answer

    def send_to_controller(
        self, request: RequestMessage[ResponseType], version: int, *, codes: Callable[[ResponseType], Sequence[int]]
    ) -> ResponseType:
        """Sends a request to the controller and returns the response. Retries while the controller changes. `codes`
        returns the error codes in a response. Raises CommandError."""
        deadline = time.monotonic() + self._timeout
        while True:
            metadata = self.metadata([])
            controller = next((each for each in metadata.brokers if each.node_id == metadata.controller_id), None)
            if controller is not None:
                address = Address(controller.host, controller.port)
                try:
                    answer = self._send_once(address, request, version)
                except OSError as error:
                    if time.monotonic() > deadline:
                        raise CommandError(f"the controller {address}: {error}") from None
                else:
                    if NOT_CONTROLLER not in codes(answer) or time.monotonic() > deadline:
                        return answer
            elif time.monotonic() > deadline:
                raise CommandError("the cluster has no controller: is ZooKeeper running?")
            time.sleep(RETRY_S)

    def _send_once(self, address: Address, request: RequestMessage[ResponseType], version: int) -> ResponseType:
        link = BrokerConnection(address, self._timeout + 1, self._security)
        try:
            link.check(request, version)
            return link.send(request, version)
        finally:
            link.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._broker.close()
