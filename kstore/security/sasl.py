"""Both sides of the SASL mechanisms PLAIN (RFC 4616) and SCRAM (RFC 5802), without I/O.

    PLAIN   client: authorization id, 0, user name, 0, password
    SCRAM   client: n,,n=user,r=nonce           server: r=longer nonce,s=salt,i=iterations
            client: c=biws,r=nonce,p=proof      server: v=signature

A failure raises SaslAuthenticationError. The server's messages are Kafka's, because clients show them
(PlainSaslServer.java, ScramSaslServer.java).
"""

import hashlib
import hmac
import re
import secrets
from abc import ABC, abstractmethod
from base64 import b64decode, b64encode
from collections.abc import Callable, Mapping
from functools import lru_cache

from kstore.errors import ConfigError, SaslAuthenticationError
from kstore.security.jaas import Login
from kstore.security.scram_credential import HASHES, MIN_ITERATIONS, ScramCredential, salt_password

PLAIN = "PLAIN"
OAUTHBEARER = "OAUTHBEARER"
CLIENT_MECHANISMS = (PLAIN, *HASHES)
SERVER_MECHANISMS = (*CLIENT_MECHANISMS, OAUTHBEARER)
NONCE_BYTES = 18
# Limit on the SCRAM iterations that a client accepts, so that a server cannot keep it busy for minutes.
MAX_CLIENT_ITERATIONS = 1_000_000
OTHER_IDENTITY = "Authentication failed: Client requested an authorization id that is different from username"

_NAME = rb"(?:[^\0=,\x80-\xff]++|=2C|=3D)++"
_NONCE = rb"r=(?P<nonce>[!-+\--~]++)"
_BASE64 = rb"(?:[A-Za-z0-9+/]{4})*+(?:[A-Za-z0-9+/]{3}=|[A-Za-z0-9+/]{2}==)?"
_EXTENSIONS = rb"(?P<extensions>(?:,[A-Za-z]++=[^\0,]++){0,16})"
CLIENT_FIRST = re.compile(
    rb"n,(?:a=(?P<identity>%b))?,(?P<bare>n=(?P<name>%b),%b%b)" % (_NAME, _NAME, _NONCE, _EXTENSIONS)
)
SERVER_FIRST = re.compile(rb"%b,s=(?P<salt>%b),i=(?P<iterations>[0-9]{1,9})%b" % (_NONCE, _BASE64, _EXTENSIONS))
CLIENT_FINAL = re.compile(rb"(?P<signed>c=%b,%b%b),p=(?P<proof>%b)" % (_BASE64, _NONCE, _EXTENSIONS, _BASE64))
# Size limit of a SCRAM message, because the server keeps the first one until the login ends.
MAX_SCRAM_BYTES = 4096

# (user name, mechanism) -> the stored credential, or None.
type FindCredential = Callable[[str, str], ScramCredential | None]

# Cache salted passwords, because hashing takes milliseconds and all connections of a broker need the same result.
_salt_password_once = lru_cache(maxsize=4)(salt_password)


def check_mechanism(key: str, mechanism: str | None, known: tuple[str, ...] = CLIENT_MECHANISMS) -> str:
    """Returns the mechanism if kstore has it. Raises ConfigError."""
    if mechanism is None or mechanism not in known:
        fact = "is not set, which means GSSAPI (Kerberos)" if mechanism is None else f"has {mechanism or 'no name'}"
        purpose = " for its own logins" if mechanism == OAUTHBEARER else ""
        raise ConfigError(f"{key} {fact}; kstore supports only {', '.join(known)}{purpose}")
    return mechanism


class SaslServer(ABC):
    # The user name; None until the client has proven it.
    user_name: str | None = None
    # The wall-clock time at which that proof ends, if it does.
    expiry_ms: int | None = None
    # The reason for the log, if the last response was a refusal that the client still has to acknowledge.
    refusal: str | None = None
    # That refusal might not happen with newer signing keys.
    lacks_key = False

    @abstractmethod
    def respond(self, token: bytes) -> bytes: ...


class PlainServer(SaslServer):
    def __init__(self, passwords: Mapping[str, str]) -> None:
        self._passwords = passwords

    def respond(self, token: bytes) -> bytes:
        parts = token.decode(errors="replace").split("\0", 3)
        if len(parts) != 3:
            raise SaslAuthenticationError(f"Invalid SASL/PLAIN response: expected 3 tokens, got {len(parts)}")
        identity, name, password = parts
        if not name or not password:
            raise SaslAuthenticationError(f"Authentication failed: {'password' if name else 'username'} not specified")
        if not hmac.compare_digest(self._passwords.get(name, "").encode(errors="surrogatepass"), password.encode()):
            raise SaslAuthenticationError("Authentication failed: Invalid username or password")
        if identity not in ("", name):
            raise SaslAuthenticationError(OTHER_IDENTITY)
        self.user_name = name
        return b""


class ScramServer(SaslServer):
    def __init__(self, mechanism: str, find_credential: FindCredential) -> None:
        self._mechanism = mechanism
        self._find_credential = find_credential
        self._claimed_name = ""
        self._nonce = b""
        self._first_messages = b""

    def respond(self, token: bytes) -> bytes:
        message = (CLIENT_FINAL if self._nonce else CLIENT_FIRST).fullmatch(token[:MAX_SCRAM_BYTES])
        if message is None or len(token) > MAX_SCRAM_BYTES:
            raise self._refusal()
        return self._verify(message) if self._nonce else self._challenge(message)

    def _challenge(self, first: re.Match[bytes]) -> bytes:
        if b"tokenauth=true" in first["extensions"].lower().split(b","):
            raise SaslAuthenticationError("Authentication failed: kstore has no delegation tokens")
        self._claimed_name = first["name"].decode().replace("=2C", ",").replace("=3D", "=")
        credential = self._credential()
        if first["identity"] not in (None, first["name"]):
            raise SaslAuthenticationError(OTHER_IDENTITY)
        self._nonce = first["nonce"] + _new_nonce()
        challenge = b"r=%b,s=%b,i=%d" % (self._nonce, b64encode(credential.salt), credential.iterations)
        self._first_messages = b"%b,%b," % (first["bare"], challenge)
        return challenge

    def _verify(self, final: re.Match[bytes]) -> bytes:
        credential, digest = self._credential(), HASHES[self._mechanism]
        signed = self._first_messages + final["signed"]
        proof, signature = b64decode(final["proof"]), hmac.digest(credential.stored_key, signed, digest)
        # librdkafka before 2.6.1 repeats its own nonce in front of the server's.
        if not final["nonce"].endswith(self._nonce) or len(proof) != len(signature):
            raise self._refusal()
        if not hmac.compare_digest(hashlib.new(digest, _xor(proof, signature)).digest(), credential.stored_key):
            raise self._refusal()
        self.user_name = self._claimed_name
        return b"v=" + b64encode(hmac.digest(credential.server_key, signed, digest))

    def _credential(self) -> ScramCredential:
        credential = self._find_credential(self._claimed_name, self._mechanism)
        if credential is None or credential.iterations < MIN_ITERATIONS:
            raise self._refusal()
        return credential

    def _refusal(self) -> SaslAuthenticationError:
        return SaslAuthenticationError(
            "Authentication failed during authentication due to invalid credentials with SASL mechanism"
            f" {self._mechanism}"
        )


class SaslClient:
    """One login: send `first_token()`, and pass each token of the server to `respond` until that returns None."""

    def __init__(self, mechanism: str, login: Login) -> None:
        self.mechanism = mechanism
        self._login = login
        self._nonce = _new_nonce()
        self._server_final = b""

    def first_token(self) -> bytes:
        if self.mechanism == PLAIN:
            return f"\0{self._login.username}\0{self._login.password}".encode()
        return b"n,,n=%b,r=%b" % (self._login.username.replace("=", "=3D").replace(",", "=2C").encode(), self._nonce)

    def respond(self, token: bytes) -> bytes | None:
        if self.mechanism == PLAIN:
            return None
        if not self._server_final:
            return self._prove(token)
        if not hmac.compare_digest(token.partition(b",")[0], self._server_final):
            raise SaslAuthenticationError("the broker has not proven that it knows the user's credential")
        return None

    def _prove(self, token: bytes) -> bytes:
        challenge = SERVER_FIRST.fullmatch(token)
        if challenge is None or not challenge["nonce"].startswith(self._nonce):
            raise SaslAuthenticationError("the broker's SCRAM challenge is invalid")
        salt, iterations, digest = b64decode(challenge["salt"]), int(challenge["iterations"]), HASHES[self.mechanism]
        if not MIN_ITERATIONS <= iterations <= MAX_CLIENT_ITERATIONS:
            raise SaslAuthenticationError(f"the broker asks for {iterations} SCRAM iterations")
        salted_password = _salt_password_once(self.mechanism, self._login.password, salt, iterations)
        credential = ScramCredential.from_salted_password(self.mechanism, salted_password, salt, iterations)
        final = b"c=biws,r=" + challenge["nonce"]
        signed = b",".join((self.first_token().removeprefix(b"n,,"), token, final))
        self._server_final = b"v=" + b64encode(hmac.digest(credential.server_key, signed, digest))
        client_key = hmac.digest(salted_password, b"Client Key", digest)
        return final + b",p=" + b64encode(_xor(client_key, hmac.digest(credential.stored_key, signed, digest)))


def _new_nonce() -> bytes:
    return secrets.token_hex(NONCE_BYTES).encode()


def _xor(left: bytes, right: bytes) -> bytes:
    assert len(left) == len(right)
    return (int.from_bytes(left) ^ int.from_bytes(right)).to_bytes(len(left))
