"""Gets a token from an OAuth provider with the client-credentials grant (RFC 6749, section 4.4; KIP-768).

No message contains the client's secret, a token, or free text of the provider, which could quote either. Redirects are
not followed, because only the configured address is trusted with the secret.
"""

import json
import re
import ssl
import threading
import time
from base64 import b64encode
from collections.abc import Mapping
from dataclasses import dataclass, field
from http import HTTPStatus
from http.client import HTTPException
from typing import NamedTuple
from urllib import request
from urllib.parse import urlencode, urlsplit

from kstore.cli.terminal.errors import ProviderError
from kstore.errors import ConfigError
from kstore.security.tls import describe_error

URL_KEY = "sasl.oauthbearer.token.endpoint.url"
MAX_BYTES = 1024 * 1024
# For a provider that does not tell the lifetime.
DEFAULT_LIFETIME_S = 60
# A token is renewed after this part of its lifetime, because a broker ends the session when the token expires.
USED_FRACTION = 0.5
TOKEN = re.compile(r"[-\w~+/.]+=*", re.ASCII)
ERROR_CODE = re.compile("(invalid|unauthorized|unsupported|access|temporarily|server)_[a-z_]{1,30}")


@dataclass
class TokenSource:
    """Shares one token among all connections and threads. Raises ConfigError for an invalid address."""

    url: str = field(repr=False)
    client_id: str
    client_secret: str = field(repr=False)
    scope: str
    extensions: Mapping[str, str] = field(repr=False)
    tls: ssl.SSLContext

    def __post_init__(self) -> None:
        if not re.fullmatch(r"(?=[!-~]+\Z)https?://(\[[0-9a-f:.]+\]|[-\w.]+)(:\d+)?([/?].*)?", self.url, re.IGNORECASE):
            raise ConfigError(f"{URL_KEY} must begin with https:// or http://, and contain no user or password")
        self._lock = threading.Lock()
        self._token = ""
        self._renewal_due_s = self._expiry_s = 0.0

    def token(self, timeout_s: float) -> str:
        """Raises ProviderError, unless the previous token is still valid."""
        with self._lock:
            if not self._token or time.monotonic() >= self._renewal_due_s:
                try:
                    self._renew(timeout_s)
                except ProviderError:
                    if not self._token or time.monotonic() >= self._expiry_s:
                        raise
            return self._token

    def _renew(self, timeout_s: float) -> None:
        began_s = time.monotonic()
        self._token, lifetime_s = self._parse(*self._post(timeout_s))
        self._renewal_due_s, self._expiry_s = began_s + USED_FRACTION * lifetime_s, began_s + lifetime_s

    def forget_token(self) -> None:
        with self._lock:
            self._token = ""

    def _post(self, timeout_s: float) -> tuple[int, bytes]:
        form = {"grant_type": "client_credentials"} | ({"scope": self.scope} if self.scope else {})
        credentials = b64encode(f"{self.client_id}:{self.client_secret}".encode()).decode()
        headers = {"Authorization": f"Basic {credentials}", "Accept": "application/json", "User-Agent": "kstore"}
        opener = request.OpenerDirector()
        for handler in (request.ProxyHandler(), request.HTTPHandler(), request.HTTPSHandler(context=self.tls)):
            opener.add_handler(handler)
        try:
            with opener.open(request.Request(self.url, urlencode(form).encode(), headers), timeout=timeout_s) as reply:
                return reply.status, reply.read(MAX_BYTES)
        except (HTTPException, OverflowError, ValueError) as error:
            raise self._failure(f"HTTP failed with {type(error).__name__}") from None
        except OSError as error:
            cause = wrapped if isinstance(wrapped := getattr(error, "reason", None), OSError) else error
            if isinstance(cause, ssl.SSLCertVerificationError):
                raise self._failure(f"{describe_error(cause)}; for a private CA, set https.ca.location") from None
            raise self._failure(cause.strerror or str(cause)) from None

    def _parse(self, status: int, body: bytes) -> tuple[str, float]:
        """The token and its lifetime in seconds."""
        try:
            content = json.loads(body)
        except ValueError, RecursionError:
            content = None
        match content:
            case {"access_token": str(token)} if status == HTTPStatus.OK and TOKEN.fullmatch(token):
                lifetime = str(content.get("expires_in"))
                return token, float(lifetime) if lifetime.isdecimal() else DEFAULT_LIFETIME_S
            case {"error": str(code)} if ERROR_CODE.fullmatch(code):
                raise self._failure(f"HTTP status {status}, {code}")
        raise self._failure(f"HTTP status {status}, and no access_token in the response")

    def _failure(self, cause: str) -> ProviderError:
        return ProviderError(f"no OAuth token from {urlsplit(self.url)._replace(query='').geturl()}: {cause}")


class OAuthSecurity(NamedTuple):
    """`tls` is for the brokers."""

    tls: ssl.SSLContext | None
    tokens: TokenSource
