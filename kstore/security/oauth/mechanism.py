"""The server's side of SASL/OAUTHBEARER (RFC 7628, KIP-255; OAuthBearerSaslServer.java). ^A is the byte 1.

    accepted   client: n,,^Aauth=Bearer TOKEN^A^A      server: nothing
    refused    client: n,,^Aauth=Bearer TOKEN^A^A      server: {"status":"invalid_token"}
               client: ^A                              server: an error

The client does not learn why its token is refused. The reason is for the broker's log, and never has the token.
"""

import re
from collections.abc import Callable
from typing import NamedTuple

from kstore.errors import SaslAuthenticationError
from kstore.security.sasl import SaslServer

FIRST_MESSAGE = re.compile(rb"n,(?:a=(?P<identity>[^,]++))?,(?P<pairs>\x01(?:[A-Za-z]++=[ -~\t\r\n]++\x01)*+)\x01")
BEARER = re.compile(rb"\x01auth=(?i:bearer) ++(?P<token>[-\w~+/.]++=*+)\x01")
INVALID_TOKEN = '{"status":"invalid_token"}'


class TokenError(Exception):
    """A token is refused."""


class UnknownKeyError(TokenError):
    """The token may pass with newer keys."""


class Identity(NamedTuple):
    user_name: str
    expiry_ms: int


class BearerServer(SaslServer):
    def __init__(self, validate: Callable[[bytes], Identity]) -> None:
        """`validate` raises TokenError."""
        self._validate = validate

    def respond(self, token: bytes) -> bytes:
        if self.refusal is not None:
            raise SaslAuthenticationError(INVALID_TOKEN)
        message = FIRST_MESSAGE.fullmatch(token)
        if message is None or (bearer := BEARER.search(message["pairs"])) is None:
            raise SaslAuthenticationError("Authentication failed: Invalid OAUTHBEARER client first message")
        try:
            identity = self._validate(bearer["token"])
        except TokenError as error:
            self.refusal, self.lacks_key = f"invalid token: {error}", isinstance(error, UnknownKeyError)
            return INVALID_TOKEN.encode()
        if message["identity"] not in (None, identity.user_name.replace("=", "=3D").replace(",", "=2C").encode()):
            raise SaslAuthenticationError(
                "Authentication failed: Client requested an authorization id that is different from the token's"
                " principal name"
            )
        self.user_name, self.expiry_ms = identity
        return b""
