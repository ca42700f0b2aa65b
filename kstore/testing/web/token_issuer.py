"""An OAuth provider for tests: it signs tokens, publishes its keys, and has the client-credentials grant (RFC 6749)."""

import secrets
from base64 import b64decode
from functools import partial
from http import HTTPStatus
from typing import NamedTuple, Self
from urllib.parse import parse_qsl, unquote_plus

from cryptography.hazmat.primitives.asymmetric import ec

from kstore._native.system_clock import SystemClock
from kstore.common.extras import how_to_install
from kstore.security.jaas import OAUTH_MODULE
from kstore.server.config.oauth.classes import SIGNED_HANDLER
from kstore.server.config.oauth.token_rules import HANDLER, JWKS_URL
from kstore.testing.child.threads import start_thread
from kstore.testing.settings import LOOPBACK
from kstore.testing.web.json_server import HttpRequest, JsonResponse, json_server
from kstore.testing.web.listener import listen, url_of

try:
    import jwt
    from jwt.algorithms import ECAlgorithm
except ImportError:
    cure = how_to_install("oauth", "PyJWT")
    raise ImportError(f"TokenIssuer needs PyJWT, which is in kstore's extra `oauth`: {cure}") from None

ALGORITHM = "ES256"
AUDIENCE = "kafka"
CLOSE_CHECK_INTERVAL_S = 0.02


class _Key(NamedTuple):
    key_id: str
    private_key: ec.EllipticCurvePrivateKey


class TokenIssuer:
    """An OAuth token issuer for tests. A test may change `lifetime_s`, `claims` and `is_down` at any time."""

    def __init__(self) -> None:
        """Starts the issuer on a free port of the loopback interface. It serves requests until it is closed."""
        self.lifetime_s: float = 3600
        """How long new tokens are valid, in seconds. The default is one hour."""
        self.claims: dict[str, object] = {}
        """Claims that replace the usual ones in all later tokens. A value of None removes a claim."""
        self.is_down = False
        """While this is true, the issuer responds to every request with HTTP status 503."""
        self.client_secret = "secret"
        """The secret that a client must send to get a token."""
        self._keys: list[_Key] = []
        self.rotate_key()
        with listen("the token issuer", 0) as listener:
            self._server = json_server(listener, self._respond)
        self.url = url_of(self._server.socket)
        """The base URL of the issuer, which brokers expect as the issuer of a token."""
        self.token_url = f"{self.url}/token"
        """The URL at which clients request tokens."""
        self.jwks_url = f"{self.url}/jwks"
        """The URL at which brokers fetch the issuer's public keys."""
        # Under gevent, a `threading.Thread` would not run while librdkafka waits for its token.
        start_thread(partial(self._server.serve_forever, CLOSE_CHECK_INTERVAL_S))

    def broker_config(self) -> dict[str, str]:
        """Returns the configuration for a broker whose listener accepts only tokens from this issuer."""
        return {
            "listeners": f"SASL_PLAINTEXT://{LOOPBACK}:0",
            "sasl.enabled.mechanisms": "OAUTHBEARER",
            "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config": f"{OAUTH_MODULE} required;",
            f"listener.name.sasl_plaintext.{HANDLER}": SIGNED_HANDLER,
            JWKS_URL: self.jwks_url,
            "sasl.oauthbearer.expected.issuer": self.url,
            "sasl.oauthbearer.expected.audience": AUDIENCE,
        }

    def client_config(self, subject: str) -> dict[str, str]:
        """Returns the configuration for a librdkafka client that gets its tokens from this issuer, and logs in as
        `User:subject`.
        """
        return {
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "OAUTHBEARER",
            "sasl.oauthbearer.method": "oidc",
            "sasl.oauthbearer.token.endpoint.url": self.token_url,
            "sasl.oauthbearer.client.id": subject,
            "sasl.oauthbearer.client.secret": self.client_secret,
        }

    def token(self, subject: str, *, lifetime_s: float | None = None, **claims: object) -> str:
        """Returns a signed token for `subject`. Pass a negative `lifetime_s` to get an expired token."""
        now_s = SystemClock().now_ms() / 1000  # the broker's clock, which a test cannot freeze
        expiry_s = round(now_s + (self.lifetime_s if lifetime_s is None else lifetime_s))
        usual = {"iss": self.url, "aud": AUDIENCE, "sub": subject, "iat": int(now_s), "exp": expiry_s}
        payload = {name: value for name, value in (usual | self.claims | claims).items() if value is not None}
        key = self._keys[-1]
        return jwt.encode(payload, jwt.Key.load(key.private_key, ALGORITHM), ALGORITHM, {"kid": key.key_id})

    def rotate_key(self, *, keep_old: bool = True) -> None:
        """Signs all later tokens with a new key. With `keep_old=False`, the issuer stops publishing the old keys."""
        key = _Key(secrets.token_hex(8), ec.generate_private_key(ec.SECP256R1()))
        self._keys = [*self._keys, key] if keep_old else [key]

    def close(self) -> None:
        """Stops the issuer and closes its port."""
        self._server.shutdown()
        self._server.server_close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self.close()

    def _respond(self, request: HttpRequest) -> JsonResponse:
        if self.is_down:
            return HTTPStatus.SERVICE_UNAVAILABLE, {"error": "temporarily_unavailable"}
        if request.route == "GET /jwks":
            return HTTPStatus.OK, {"keys": [_describe(key) for key in self._keys]}
        if request.route == "POST /token":
            return self._grant(request)
        return HTTPStatus.NOT_FOUND, {"error": f"there is no {request.route}"}

    def _grant(self, request: HttpRequest) -> JsonResponse:
        form = dict(parse_qsl(request.body.decode()))
        client_id, secret = form.get("client_id", ""), form.get("client_secret", "")
        scheme, _, credentials = request.headers.get("Authorization", "").partition(" ")
        if scheme.lower() == "basic":
            client_id, _, secret = b64decode(credentials).decode().partition(":")
            client_id = unquote_plus(client_id)
        if form.get("grant_type") != "client_credentials":
            return HTTPStatus.BAD_REQUEST, {"error": "unsupported_grant_type"}
        # Only some clients encode the secret as the RFC asks.
        if not client_id or self.client_secret not in (secret, unquote_plus(secret)):
            return HTTPStatus.UNAUTHORIZED, {"error": "invalid_client"}
        token = self.token(client_id, scope=self.claims.get("scope", form.get("scope")))
        return HTTPStatus.OK, {"access_token": token, "token_type": "Bearer", "expires_in": int(self.lifetime_s)}


def _describe(key: _Key) -> dict[str, object]:
    public = ECAlgorithm.to_jwk(key.private_key.public_key(), as_dict=True)
    return {**public, "kid": key.key_id, "use": "sig", "alg": ALGORITHM}
