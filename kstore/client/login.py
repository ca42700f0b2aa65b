"""The requests of a SASL login, without the socket (KIP-152; SaslClientAuthenticator.java)."""

import math
from collections.abc import Mapping

from kstore.errors import NONE, SaslAuthenticationError
from kstore.errors.names import error_name
from kstore.protocol.messages.sasl_authenticate import SaslAuthenticateRequest, SaslAuthenticateResponse
from kstore.protocol.messages.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse
from kstore.protocol.schema import RequestMessage
from kstore.security.sasl import OAUTHBEARER, SaslClient

# Version of SaslHandshake and SaslAuthenticate. Kafka has it since 2.2.
VERSION = 1
# A session is renewed after this part of its lifetime, so that a request on its way still arrives in time (KIP-368).
RENEWAL_FRACTION = 0.8
# A broker refuses a re-authentication that follows another one sooner.
MIN_RENEWAL_INTERVAL_MS = 1000

type LoginResponse = SaslHandshakeResponse | SaslAuthenticateResponse


class BearerClient:
    """The client's side of OAUTHBEARER, whose messages `security/oauth/mechanism.py` shows."""

    mechanism = OAUTHBEARER

    def __init__(self, token: str, extensions: Mapping[str, str]) -> None:
        self._pairs = {"auth": f"Bearer {token}", **extensions}

    def first_token(self) -> bytes:
        return ("n,,\1" + "".join(f"{key}={value}\1" for key, value in self._pairs.items()) + "\1").encode()

    def respond(self, token: bytes) -> bytes | None:
        """A broker that refuses the token sends its error after the client's acknowledgement."""
        return b"\1" if token else None


class LoginRequests:
    def __init__(self, client: SaslClient | BearerClient) -> None:
        self._client = client
        # The time from the last request of the login until the session has to be renewed.
        self.renew_after_s = math.inf

    def next_request(self, response: LoginResponse | None) -> RequestMessage[LoginResponse] | None:
        """Returns the login request that follows `response`.

        `response` is None at first. Returns None when the login is complete. Raises SaslAuthenticationError.
        """
        mechanism = self._client.mechanism
        if response is None:
            return SaslHandshakeRequest(mechanism=mechanism)
        if isinstance(response, SaslHandshakeResponse):
            if response.error_code != NONE:
                enabled = ", ".join(response.mechanisms) or "no SASL"
                raise SaslAuthenticationError(f"{mechanism} is not enabled; the listener has {enabled}")
            return SaslAuthenticateRequest(auth_bytes=self._client.first_token())
        if response.error_code != NONE:
            raise SaslAuthenticationError(response.error_message or error_name(response.error_code))
        if response.session_lifetime_ms > 0:
            self.renew_after_s = RENEWAL_FRACTION * response.session_lifetime_ms / 1000
        token = self._client.respond(bytes(response.auth_bytes))
        return None if token is None else SaslAuthenticateRequest(auth_bytes=token)
