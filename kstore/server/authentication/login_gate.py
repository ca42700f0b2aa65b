"""Handles the requests of a connection until its SASL login is complete.

    ApiVersions, SaslHandshake 1, SaslAuthenticate ...      or      SaslHandshake 0, tokens without a header ...

Only ApiVersions reaches the dispatcher. Any other order ends the connection (KIP-43, KIP-152;
SaslServerAuthenticator.java).
"""

from collections.abc import Callable
from functools import partial
from typing import Protocol

from kstore._native.network.connection import PENDING, Connection, Request
from kstore.errors import InvalidRequestError, SaslAuthenticationError, UnsupportedSaslMechanismError
from kstore.protocol.api_keys import Api, api_name
from kstore.protocol.framing import LENGTH_SIZE
from kstore.protocol.headers import encode_response_header
from kstore.protocol.messages.sasl_authenticate import SaslAuthenticateRequest, SaslAuthenticateResponse
from kstore.protocol.messages.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse
from kstore.protocol.schema import Message
from kstore.security.sasl import FindCredential, SaslServer
from kstore.server.authentication.secured_listener import SecuredListener

HANDSHAKE_VERSIONS, AUTHENTICATE_VERSIONS = range(2), range(3)
# ApiVersions requests allowed before the login. A client repeats it if the broker does not know its version.
MAX_API_VERSIONS_REQUESTS = 4
NO_MECHANISM = "none"
LOGGED_CHARACTERS = 20


class LoginOutcomes(Protocol):
    def on_login(self, connection: Connection, user_name: str) -> None: ...

    def on_refusal(self, connection: Connection, reason: str, response: bytes | None = None) -> None:
        """Called when a login is refused. No further frame of the connection is handled."""


class LoginGate:
    def __init__(
        self,
        listener: SecuredListener,
        find_credential: FindCredential,
        dispatch: Callable[[Request], object],
        outcomes: LoginOutcomes,
    ) -> None:
        self.mechanism = NO_MECHANISM
        self._listener = listener
        self._find_credential = find_credential
        self._dispatch = dispatch
        self._outcomes = outcomes
        self._server: SaslServer | None = None

    def __call__(self, request: Request) -> object:
        try:
            return self._handle(request)
        except InvalidRequestError as error:
            self._outcomes.on_refusal(request.connection, str(error))
            return PENDING

    def _handle(self, request: Request) -> object:
        api_key, version = request.api_key, request.api_version
        if self._server is not None:
            if api_key == Api.SASL_AUTHENTICATE and version in AUTHENTICATE_VERSIONS:
                return self._authenticate(request)
        elif api_key == Api.SASL_HANDSHAKE and version in HANDSHAKE_VERSIONS:
            return self._choose_mechanism(request)
        elif api_key == Api.API_VERSIONS and request.connection.requests <= MAX_API_VERSIONS_REQUESTS:
            return self._dispatch(request)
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
        self._server = self._listener.sasl_server(self.mechanism, self._find_credential)
        if request.api_version == 0:
            request.connection.on_token = partial(self._on_bare_token, request.connection)
        return _frame(request, response)

    def _authenticate(self, request: Request) -> object:
        asked = SaslAuthenticateRequest.decode(request.buffer, request.position, request.limit, request.api_version)
        try:
            token = self._respond(request.connection, bytes(asked.auth_bytes))
        except SaslAuthenticationError as error:
            response = SaslAuthenticateResponse(error_code=error.code, error_message=str(error))
            self._outcomes.on_refusal(request.connection, str(error), _frame(request, response))
            return PENDING
        return _frame(request, SaslAuthenticateResponse(auth_bytes=token))

    def _on_bare_token(self, connection: Connection, token: bytes) -> bytes | None:
        try:
            token = self._respond(connection, token)
        except SaslAuthenticationError as error:
            self._outcomes.on_refusal(connection, str(error))
            return None
        return len(token).to_bytes(LENGTH_SIZE) + token

    def _respond(self, connection: Connection, token: bytes) -> bytes:
        assert self._server is not None
        token = self._server.respond(token)
        if self._server.user_name is not None:
            self._outcomes.on_login(connection, self._server.user_name)
        return token


def _frame(request: Request, response: Message) -> bytes:
    header = encode_response_header(request.api_key, request.api_version, request.correlation_id)
    return response.encode_frame(request.api_version, header)
