"""Sends requests that librdkafka does not support, such as elections and reassignments, over a blocking socket."""

import argparse
import socket
import time
from collections.abc import Callable, Sequence
from types import TracebackType
from typing import TYPE_CHECKING, NamedTuple, Protocol, Self

from kstore.cli.connection import NO_SUCH_TOPIC
from kstore.cli.errors import CommandError, UsageError
from kstore.client.connection import ClientConnection
from kstore.errors import InvalidRequestError, SaslAuthenticationError
from kstore.protocol.api_keys import api_name
from kstore.protocol.messages.api_versions import ApiVersionsRequest
from kstore.protocol.messages.metadata import MetadataRequest, MetadataResponse
from kstore.protocol.schema import Message, RequestMessage, ResponseType

if TYPE_CHECKING:
    from kstore.security.client_security import ClientSecurity

DEFAULT_PORT = 9092
METADATA_VERSION = 9
UNKNOWN_TOPIC = 3
NOT_CONTROLLER = 41
RETRY_S = 0.1

# Messages for error codes without one in the response (Errors.java).
REASONS = {
    UNKNOWN_TOPIC: "there is no such partition",
    7: "no result within --timeout; the change may still happen",
    17: "invalid topic name",
    29: "not authorized",
    31: "not authorized",
    39: "invalid replica assignment",
    NOT_CONTROLLER: "the broker is not the controller",
    60: "a reassignment is in progress",
    80: "its preferred replica is not live or not in sync",
    83: "no live replica may become the leader",
    84: "no election is needed",
    85: "no reassignment is in progress",
}


def reason(code: int, message: str | None) -> str:
    known = REASONS.get(code)
    if known and message and message.lower().rstrip(".") != known:
        return f"{known} ({message})"
    return known or message or f"error {code}"


class HasError(Protocol):
    @property
    def error_code(self) -> int: ...
    @property
    def error_message(self) -> str | None: ...


class HasAddress(Protocol):
    @property
    def host(self) -> str: ...
    @property
    def port(self) -> int: ...


def raise_if_refused(*results: HasError) -> None:
    """Raises CommandError for the first of these parts of a response that has an error."""
    for result in results:
        if result.error_code:
            raise CommandError(reason(result.error_code, result.error_message))


class Address(NamedTuple):
    host: str
    port: int

    def __str__(self) -> str:
        return f"{self.host}:{self.port}"


def parse_address(text: str) -> Address:
    """Parses `host`, `host:port` or `[::1]:port`. Raises UsageError."""
    host, colon, port = text.strip().rpartition(":")
    if not colon or text.endswith("]"):
        host, port = text.strip(), str(DEFAULT_PORT)
    host = host.strip("[]")
    if not host or not port.isdecimal() or not 0 < int(port) < 65536:
        raise UsageError(f"--bootstrap-server: {text!r} is not HOST:PORT")
    return Address(host, int(port))


class BrokerConnection:
    """A connection to one broker. Raises OSError, CommandError."""

    def __init__(self, address: Address, timeout: float, security: "ClientSecurity | None" = None) -> None:
        self._name = str(address)
        self._connection = ClientConnection("kstore-cli")
        self._socket = socket.create_connection(address, timeout)
        try:
            if security is not None:
                self._authenticate(address.host, security)
            self.versions = {
                each.api_key: (each.min_version, each.max_version)
                for each in self.send(ApiVersionsRequest(), 0).api_keys
            }
        except BaseException:
            self.close()
            raise

    def _authenticate(self, host: str, security: "ClientSecurity") -> None:
        import ssl

        from kstore.client.login import VERSION, LoginRequests
        from kstore.security.tls import describe_error

        try:
            if security.tls is not None:
                self._socket = security.tls.wrap_socket(self._socket, server_hostname=host)
            if security.login is not None:
                login, response = LoginRequests(security.mechanism, security.login), None
                while (request := login.next_request(response)) is not None:
                    response = self.send(request, VERSION)
        except ssl.SSLError as error:
            raise CommandError(f"{self._name}: TLS failed: {describe_error(error)}") from None
        except SaslAuthenticationError as error:
            raise CommandError(f"{self._name}: login failed: {error}") from None

    def send(self, request: RequestMessage[ResponseType], version: int) -> ResponseType:
        self._socket.sendall(self._connection.request(request, version))
        while True:
            data = self._socket.recv(1 << 16)
            if not data:
                raise OSError(f"{self._name} closed the connection; a listener with TLS or a login needs --config")
            try:
                answers = self._connection.feed(data)
            except InvalidRequestError as error:
                raise CommandError(f"invalid response from {self._name}: {error}") from None
            if answers:
                response: ResponseType = answers[0]
                return response

    def supports(self, request: Message, version: int) -> bool:
        lowest, highest = self.versions.get(type(request).api_key, (0, -1))
        return lowest <= version <= highest

    def check(self, request: Message, version: int) -> None:
        """Raises CommandError if the broker does not support this version of the API."""
        if not self.supports(request, version):
            raise CommandError(f"{self._name} does not support {api_name(type(request).api_key)} version {version}")

    def close(self) -> None:
        self._socket.close()


class ClusterClient:
    """A client for one cluster. Requests go to any broker, or to the controller."""

    def __init__(self, bootstrap: str, timeout: float, security: "ClientSecurity | None" = None) -> None:
        self._security = security
        self._bootstrap = bootstrap
        self._timeout = timeout
        self._broker = self._connect([parse_address(text) for text in bootstrap.split(",") if text.strip()])

    @classmethod
    def from_options(cls, options: argparse.Namespace) -> Self:
        """Creates a client from the command line options of `add_connection`."""
        if options.client_config is None:
            return cls(options.bootstrap_server, options.timeout)
        from kstore.cli.client_config import ClientProperties

        properties = ClientProperties(options.client_config, is_for_librdkafka=False)
        return cls(options.bootstrap_server, options.timeout, properties.security)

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
        raise CommandError(
            f"no broker answers at {self._bootstrap} ({failed}): start one there, or give another address with"
            " --bootstrap-server"
        )

    def supports(self, request: Message, version: int) -> bool:
        return self._broker.supports(request, version)

    def send(self, request: RequestMessage[ResponseType], version: int) -> ResponseType:
        """Sends a request to the bootstrap broker. Raises CommandError."""
        try:
            return self._broker.send(request, version)
        except OSError as error:
            raise CommandError(f"{self._bootstrap}: {error}") from None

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
