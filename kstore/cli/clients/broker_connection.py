"""A blocking connection to one broker, with TLS and a login."""

import math
import socket
import time
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.client.connection import ClientConnection
from kstore.errors import InvalidRequestError, SaslAuthenticationError
from kstore.protocol.api_keys import api_name
from kstore.protocol.messages.api_versions import ApiVersionsRequest
from kstore.protocol.schema import Message, RequestMessage

if TYPE_CHECKING:
    from kstore.cli.clients.oauth import OAuthSecurity
    from kstore.client.login import LoginRequests
    from kstore.security.client_security import ClientSecurity

type Security = "ClientSecurity | OAuthSecurity"

DEFAULT_PORT = 9092


class UnsupportedRequestError(CommandError):
    pass


class Address(NamedTuple):
    host: str
    port: int

    def __str__(self) -> str:
        return f"{self.host}:{self.port}"


def parse_address(text: str) -> Address:
    """Parses `host`, `host:port` or `[::1]:port`, also after `PLAINTEXT://`. Raises UsageError."""
    text = text.strip().rpartition("://")[2]
    host, colon, port = text.rpartition(":")
    if not colon or text.endswith("]"):
        host, port = text, str(DEFAULT_PORT)
    host = host.strip("[]")
    if not host or not port.isdecimal() or not 0 < int(port) < 65536:
        raise UsageError(f"--bootstrap-server: {text!r} is not HOST:PORT")
    return Address(host, int(port))


def parse_addresses(bootstrap: str) -> list[Address]:
    return [parse_address(text) for text in bootstrap.split(",") if text.strip()]


class BrokerConnection:
    """A connection to one broker. Raises OSError, CommandError."""

    def __init__(self, address: Address, timeout: float, security: Security | None = None) -> None:
        self._name = str(address)
        self._renewal_due_s = math.inf
        self._connection = ClientConnection("kstore-cli")
        self._socket = socket.create_connection(address, timeout)
        with suppress(OSError):  # On macOS it fails after a reset, which the next read reports.
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try:
            if security is not None:
                self._authenticate(address.host, security, timeout)
            self.versions = {
                each.api_key: (each.min_version, each.max_version)
                for each in self.send(ApiVersionsRequest(), 0).api_keys
            }
        except BaseException:
            self.close()
            raise

    def _authenticate(self, host: str, security: Security, timeout: float) -> None:
        import ssl

        from kstore.client.login import BearerClient, LoginRequests
        from kstore.security.client_security import ClientSecurity
        from kstore.security.sasl import SaslClient
        from kstore.security.tls import describe_error

        try:
            if security.tls is not None:
                self._socket = security.tls.wrap_socket(self._socket, server_hostname=host)
            if not isinstance(security, ClientSecurity):
                self._log_in(LoginRequests(BearerClient(security.tokens.token(timeout), security.tokens.extensions)))
            elif security.login is not None:
                self._log_in(LoginRequests(SaslClient(security.mechanism, security.login)))
        except ssl.SSLError as error:
            raise CommandError(f"{self._name}: TLS failed: {describe_error(error)}") from None
        except SaslAuthenticationError as error:
            if not isinstance(security, ClientSecurity):
                security.tokens.forget_token()  # The provider may have replaced its keys.
            raise CommandError(f"{self._name}: login failed: {error}") from None

    def _log_in(self, login: LoginRequests) -> None:
        from kstore.client.login import VERSION

        began_s, response = time.monotonic(), None
        while (request := login.next_request(response)) is not None:
            response = self.send(request, VERSION)
        self._renewal_due_s = began_s + login.renew_after_s

    @property
    def is_session_ending(self) -> bool:
        return time.monotonic() >= self._renewal_due_s

    def send[ResponseType: Message](self, request: RequestMessage[ResponseType], version: int) -> ResponseType:
        try:
            encoded = self._connection.request(request, version)
        except OverflowError as error:
            field = "".join(f" ({note})" for note in getattr(error, "__notes__", ()))
            raise UsageError(f"a value is too large for Kafka's protocol: {error}{field}") from None
        self._socket.sendall(encoded)
        while True:
            data = self._socket.recv(1 << 16)
            if not data:
                raise OSError(f"{self._name} closed the connection")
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

    def best_version(self, request: Message, versions: range) -> int:
        """The highest of `versions` that the broker has. Raises CommandError."""
        version = next((each for each in reversed(versions) if self.supports(request, each)), versions[-1])
        self.check(request, version)
        return version

    def check(self, request: Message, version: int) -> None:
        """Raises CommandError if the broker does not support this version of the API."""
        if not self.supports(request, version):
            raise UnsupportedRequestError(
                f"{self._name} does not support {api_name(type(request).api_key)} version {version}"
            )

    def close(self) -> None:
        self._socket.close()
