"""Handles the requests of a connection until its SASL login is complete.

    ApiVersions, SaslHandshake 1, SaslAuthenticate ...      or      SaslHandshake 0, tokens without a header ...

Only ApiVersions reaches the dispatcher. Any other order ends the connection (KIP-43, KIP-152;
SaslServerAuthenticator.java).
"""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple, Protocol

from kstore.errors import InvalidRequestError, SaslAuthenticationError, UnsupportedSaslMechanismError
from kstore.protocol.api_keys import Api, api_name
from kstore.protocol.framing import LENGTH_SIZE
from kstore.protocol.headers import encode_response_header
from kstore.protocol.messages.sasl_authenticate import SaslAuthenticateRequest, SaslAuthenticateResponse
from kstore.protocol.messages.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse
from kstore.protocol.schema import Message
from kstore.security.sasl import FindCredential, SaslServer
from kstore.server.authentication.secured_listener import SecuredListener
from kstore.server.authentication.secured_listeners import SecuredListeners
from kstore.server.connections.connection import PENDING, Connection, Request

# Time limit for TLS handshake and login together. Java's and librdkafka's clients give up after the same time.
TIMEOUT_MS = 30_000
HANDSHAKE_VERSIONS, AUTHENTICATE_VERSIONS = range(2), range(3)
# ApiVersions requests allowed before the login. A client repeats it if the broker does not know its version.
MAX_API_VERSIONS_REQUESTS = 4
NO_MECHANISM = "none"
LOGGED_CHARACTERS = 20


class LoginOutcomes(Protocol):
    def on_login(self, connection: Connection, user_name: str, lifetime_ms: int) -> None:
        """A lifetime of 0 is unlimited. May raise SaslAuthenticationError, which refuses the login."""

    def on_refusal(self, connection: Connection, reason: str, response: bytes | None = None) -> None:
        """Called when a login is refused. No further frame of the connection is handled."""


class LoginContext(NamedTuple):
    """The parts of the broker that all logins use."""

    listeners: SecuredListeners
    find_credential: FindCredential
    dispatch: Callable[[Request], object]


class LoginGate:
    def __init__(self, context: LoginContext, listener: SecuredListener, outcomes: LoginOutcomes) -> None:
        self.mechanism = NO_MECHANISM
        self._context = context
        self._listener = listener
        self._outcomes = outcomes
        self._server: SaslServer | None = None
        self._lifetime_ms = 0
        # The SaslAuthenticate request that waits for new keys.
        self._waiting: Request | None = None

    @property
    def refusal(self) -> str | None:
        """The reason why a token is refused. Some clients leave before they acknowledge that."""
        return None if self._server is None else self._server.refusal

    def close(self) -> None:
        """Ends a wait for keys without a response."""
        request, self._waiting = self._waiting, None
        if request is not None:
            request.complete(None)

    def __call__(self, request: Request) -> object:
        try:
            return self._handle(request)
        except InvalidRequestError as error:
            self._outcomes.on_refusal(request.connection, self.refusal or str(error))
            return PENDING

    def _handle(self, request: Request) -> object:
        api_key, version = request.api_key, request.api_version
        # Only a re-authentication can be too large here. Before the first login the connection has this limit.
        if request.limit - request.position > (max_bytes := self._listener.source.max_login_bytes):
            raise InvalidRequestError(f"{api_name(api_key)} has more than {max_bytes} bytes during a login")
        if self._server is not None:
            if api_key == Api.SASL_AUTHENTICATE and version in AUTHENTICATE_VERSIONS:
                return self._authenticate(request)
            raise InvalidRequestError(f"unexpected {api_name(api_key)} version {version} after SaslHandshake")
        if api_key == Api.SASL_HANDSHAKE and version in HANDSHAKE_VERSIONS:
            return self._choose_mechanism(request)
        if api_key == Api.API_VERSIONS and request.connection.requests <= MAX_API_VERSIONS_REQUESTS:
            return self._context.dispatch(request)
        raise InvalidRequestError(
            f"unexpected {api_name(api_key)} version {version} before the login; check the client's security.protocol"
        )

    def _choose_mechanism(self, request: Request) -> object:
        asked = SaslHandshakeRequest.decode(request.buffer, request.position, request.limit, request.api_version)
        response = SaslHandshakeResponse(mechanisms=self._listener.mechanisms)
        if asked.mechanism not in self._listener.mechanisms:
            response.error_code = UnsupportedSaslMechanismError.code
            reason = f"the mechanism {asked.mechanism[:LOGGED_CHARACTERS]!r} is not enabled"
            self._outcomes.on_refusal(request.connection, reason, _frame(request, response))
            return PENDING
        self.mechanism = asked.mechanism
        self._begin_exchange()
        if request.api_version == 0:
            request.connection.on_token = partial(self._on_bare_token, request.connection)
        return _frame(request, response)

    def _authenticate(self, request: Request) -> object:
        asked = SaslAuthenticateRequest.decode(request.buffer, request.position, request.limit, request.api_version)
        message = bytes(asked.auth_bytes)
        response = self._step(request, message)
        if response is PENDING or not self._lacks_key:
            return response
        # Kafka refuses the first token of a new key. It waits here, because Java's clients give up after a refusal.
        self._waiting = request
        request.connection.mute()
        self._refresh_keys(partial(self._on_keys, message))
        return PENDING

    def _on_keys(self, message: bytes) -> None:
        request, self._waiting = self._waiting, None
        if request is None:
            return
        request.connection.unmute()
        self._begin_exchange()
        if (response := self._step(request, message)) is not PENDING:
            request.complete(response)

    def _step(self, request: Request, message: bytes) -> object:
        try:
            token = self._respond(request.connection, message)
        except SaslAuthenticationError as error:
            response = SaslAuthenticateResponse(error_code=error.code, error_message=str(error))
            self._outcomes.on_refusal(request.connection, self.refusal or str(error), _frame(request, response))
            return PENDING
        return _frame(request, SaslAuthenticateResponse(auth_bytes=token, session_lifetime_ms=self._lifetime_ms))

    def _on_bare_token(self, connection: Connection, token: bytes) -> bytes | None:
        try:
            token = self._respond(connection, token)
        except SaslAuthenticationError as error:
            self._outcomes.on_refusal(connection, self.refusal or str(error))
            return None
        if self._lacks_key:
            self._refresh_keys(None)  # for the next login, because a bare token has no request that could wait
        return len(token).to_bytes(LENGTH_SIZE) + token

    def _respond(self, connection: Connection, token: bytes) -> bytes:
        assert self._server is not None
        token = self._server.respond(token)
        if self._server.user_name is not None:
            now_ms = self._context.listeners.clock.now_ms()
            self._lifetime_ms = self._listener.session_lifetime_ms(self.mechanism, self._server.expiry_ms, now_ms)
            self._outcomes.on_login(connection, self._server.user_name, self._lifetime_ms)
        return token

    def _begin_exchange(self) -> None:
        context = self._context
        self._server = context.listeners.sasl_server(self._listener, self.mechanism, context.find_credential)

    @property
    def _lacks_key(self) -> bool:
        return self._server is not None and self._server.lacks_key

    def _refresh_keys(self, on_done: Callable[[], None] | None) -> None:
        self._context.listeners.provider_keys[self._listener.name].refresh(on_done)


def _frame(request: Request, response: Message) -> bytes:
    header = encode_response_header(request.api_key, request.api_version, request.correlation_id)
    return response.encode_frame(request.api_version, header)
